//! Turns the changes of one table into events. Consecutive transactions share one Arrow batch, and each gets a slice of it.
mod columns;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ancho_core::error::Result;
use arrow::array::RecordBatch;

pub(super) use self::columns::{Columns, Source};
use super::{
    Stop,
    pgoutput::{RelationColumn, Value},
    position::Token,
    wire::Lsn,
};
use crate::{
    changes::{Changes, Event, Operation, Unchanged},
    postgres::kept,
    writes::Receipt,
};

/// An event whose rows are still in the builders.
enum Pending {
    Changes {
        operations: Vec<Operation>,
        unchanged: Vec<Unchanged>,
    },
    Other(Event),
    /// It has a time if it ends changes.
    Commit {
        end: Lsn,
        time_ms: Option<i64>,
    },
}

pub(super) struct Decoder {
    pub columns: Columns,
    /// The position of the last commit or progress.
    pub token: Token,
    /// The prefix of the messages that are receipts.
    subscriber: String,
    pending: Vec<Pending>,
    /// How many of those belong to whole transactions.
    whole: usize,
    /// A part of the open transaction has been handed out.
    is_partial: bool,
}

impl Decoder {
    pub(super) fn new(columns: Columns, token: Token, subscriber: &str) -> Self {
        Self { columns, token, subscriber: subscriber.to_owned(), pending: Vec::new(), whole: 0, is_partial: false }
    }

    /// Forgets all after a position.
    pub(super) fn rewind(&mut self, lsn: Lsn) -> Result<()> {
        self.pending.clear();
        (self.token.lsn, self.whole, self.is_partial) = (lsn, 0, false);
        self.columns.clear()
    }

    /// The prefixes of the emitted messages that concern it.
    pub(super) fn prefixes(&self) -> [String; 2] {
        [self.subscriber.clone(), kept::prefix(&self.subscriber)]
    }

    pub(super) fn emitted(&mut self, prefix: &str, content: &[u8]) {
        let event = match prefix == self.subscriber {
            true => Some(Event::Receipt(Receipt::decode(content))),
            false => self.columns.kept.decode(content).map(|(entry, changes)| Event::Kept { entry, changes }),
        };
        self.pending.extend(event.map(Pending::Other));
    }

    pub(super) fn truncate(&mut self) {
        self.pending.push(Pending::Other(Event::Truncate));
    }

    /// After an error, only [`abandon`](Self::abandon) and [`finish`](Self::finish) may follow.
    pub(super) fn row(
        &mut self,
        relation: &Arc<[RelationColumn]>,
        xid: u32,
        old: Option<&[Value<'_>]>,
        new: Option<&[Value<'_>]>,
    ) -> Result<(), Stop> {
        self.columns.locate(relation)?;
        let (mut operations, mut unchanged) = match self.pending.pop() {
            Some(Pending::Changes { operations, unchanged }) => (operations, unchanged),
            other => {
                self.pending.extend(other);
                (Vec::new(), Vec::new())
            }
        };
        let mut old_key_row = None;
        if let Some(old) = old.filter(|old| new.is_none_or(|new| self.columns.key_differs(old, new))) {
            self.columns.delete(old, xid)?;
            old_key_row = Some(operations.len());
            operations.push(Operation::Delete);
        }
        if let Some(new) = new {
            let columns = self.columns.upsert(old, new, xid)?;
            if !columns.is_empty() {
                unchanged.push(Unchanged { row: operations.len(), columns, old_key_row });
            }
            operations.push(Operation::Upsert);
        }
        self.pending.push(Pending::Changes { operations, unchanged });
        Ok(())
    }

    pub(super) fn commit(&mut self, end: Lsn, time_ms: i64) {
        if self.is_partial || self.pending.len() > self.whole {
            self.pending.push(Pending::Commit { end, time_ms: Some(time_ms) });
            (self.token.lsn, self.whole, self.is_partial) = (end, self.pending.len(), false);
        }
    }

    /// Notes that the whole transactions so far are all up to `end`.
    pub(super) fn progress(&mut self, end: Lsn) {
        if end > self.token.lsn && !self.is_partial {
            self.pending.insert(self.whole, Pending::Commit { end, time_ms: None });
            (self.token.lsn, self.whole) = (end, self.whole + 1);
        }
    }

    /// Drops what it has of the open transaction.
    pub(super) fn abandon(&mut self) {
        self.pending.truncate(self.whole);
    }

    /// Drops all that it has not handed out.
    pub(super) fn discard(&mut self) {
        self.whole = 0;
        self.abandon();
    }

    /// The events since the last call.
    pub(super) fn finish(&mut self) -> Result<Vec<Event>> {
        let rows = |pending: &Pending| match pending {
            Pending::Changes { operations, .. } => operations.len(),
            _ => 0,
        };
        let batch: Option<RecordBatch> = match self.pending.iter().map(rows).sum::<usize>() {
            0 => None,
            rows => Some(self.columns.finish(rows)?),
        };
        self.is_partial |= self.pending.len() > self.whole;
        self.whole = 0;
        let (token, mut offset) = (&self.token, 0);
        let events = self.pending.drain(..).filter_map(|pending| match pending {
            Pending::Changes { operations, unchanged } => {
                let rows = batch.as_ref()?.slice(offset, operations.len());
                offset += operations.len();
                Some(Event::Changes(Changes { rows, operations, unchanged, cascades: Vec::new() }))
            }
            Pending::Other(event) => Some(event),
            Pending::Commit { end, time_ms } => {
                Some(Event::Commit { position: token.position_at(end), source_time_ms: time_ms })
            }
        });
        Ok(events.collect())
    }
}
