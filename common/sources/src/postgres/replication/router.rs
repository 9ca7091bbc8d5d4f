//! Hands the messages of one slot to the decoders of its tables. A transaction costs only the tables that it changes.
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use ancho_core::error::{Error, Result};

use super::{
    Stop,
    connection::MAX_MESSAGE_BYTES,
    decoder::Decoder,
    pgoutput::{Message, RelationColumn, Transaction, Value},
    wire::{Lsn, malformed},
};
use crate::changes::Event;

/// A batch is full at this many bytes of messages, or this many messages.
pub(super) const BATCH_BYTES: usize = 1 << 20;
const BATCH_MESSAGES: usize = 8192;

pub(super) struct Table {
    pub decoder: Decoder,
    /// The partitions whose changes it has taken.
    pub changed_partitions: Vec<u32>,
    /// It takes no more messages.
    stop: Option<Stop>,
}

/// What a message concerns.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Address {
    Table(u32),
    Prefix(String),
}

/// What has been read since the start.
#[derive(Default)]
struct Progress {
    start: Lsn,
    /// All transactions up to here have been decoded.
    received: Lsn,
    transaction: Option<Transaction>,
    relations: HashMap<u32, Arc<[RelationColumn]>>,
    /// The first change of a partition comes under its ancestor's name, right after its own `Relation`.
    last_relation: Option<u32>,
    /// The commit of the last change of each table, whether or not it is attached, and that of the last emitted message.
    changed: HashMap<u32, Lsn>,
    emitted: Lsn,
    /// The tables with changes in the open transaction, and with events to take.
    touched: BTreeSet<usize>,
    due: BTreeSet<usize>,
    /// The whole transactions of this batch.
    committed: Vec<u32>,
    messages: usize,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Router {
    tables: HashMap<usize, Table>,
    addressees: HashMap<Address, Vec<usize>>,
    progress: Progress,
}

impl Router {
    pub(super) fn add(&mut self, id: usize, decoder: Decoder) {
        for address in
            decoder.prefixes().map(Address::Prefix).into_iter().chain([Address::Table(decoder.columns.table)])
        {
            self.addressees.entry(address).or_default().push(id);
        }
        self.tables.insert(id, Table { decoder, changed_partitions: Vec::new(), stop: None });
    }

    pub(super) fn remove(&mut self, id: usize) -> Option<Table> {
        let table = self.tables.remove(&id)?;
        self.addressees.retain(|_, ids| {
            ids.retain(|other| *other != id);
            !ids.is_empty()
        });
        Some(table)
    }

    pub(super) fn table(&mut self, id: usize) -> Option<&mut Table> {
        self.tables.get_mut(&id)
    }

    /// The same, unless it has stopped.
    pub(super) fn running(&mut self, id: usize) -> Option<&mut Table> {
        self.tables.get_mut(&id).filter(|table| table.stop.is_none())
    }

    pub(super) fn positions(&self) -> Vec<(usize, Lsn)> {
        self.tables.iter().map(|(id, table)| (*id, table.decoder.token.lsn)).collect()
    }

    pub(super) fn oids(&self) -> Vec<(usize, u32)> {
        self.tables.iter().map(|(id, table)| (*id, table.decoder.columns.table)).collect()
    }

    /// The transactions that have ended since the last call.
    pub(super) fn take_committed(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.progress.committed)
    }

    pub(super) fn start(&mut self, start: Lsn) {
        self.progress = Progress { start, received: start, ..Progress::default() };
    }

    pub(super) fn received(&self) -> Lsn {
        self.progress.received
    }

    /// Whether changes of a table after this position may have gone by.
    pub(super) fn has_passed(&self, table: u32, position: Lsn) -> bool {
        let Progress { start, changed, emitted, .. } = &self.progress;
        position < *start || *emitted >= position || changed.get(&table).is_some_and(|commit| *commit >= position)
    }

    pub(super) fn is_full(&self) -> bool {
        self.progress.bytes >= BATCH_BYTES || self.progress.messages >= BATCH_MESSAGES
    }

    /// Ends a table where it was last finished, since the cause has no known place in the log.
    pub(super) fn stop(&mut self, id: usize, stop: Stop) {
        if let Some(table) = self.running(id) {
            table.decoder.discard();
            table.stop = Some(stop);
            self.progress.due.insert(id);
        }
    }

    /// Takes the next message, which had so many bytes.
    pub(super) fn push(&mut self, message: Message<'_>, bytes: usize) -> Result<()> {
        self.progress.messages += 1;
        self.progress.bytes += bytes;
        let described = self.progress.last_relation.take();
        match message {
            Message::Begin(transaction) => self.progress.transaction = Some(transaction),
            Message::Commit { end, time_ms } => {
                self.progress.committed.extend(self.progress.transaction.map(|transaction| transaction.xid));
                for id in std::mem::take(&mut self.progress.touched) {
                    if let Some(table) = self.running(id) {
                        table.decoder.commit(end, time_ms);
                        self.progress.due.insert(id);
                    }
                }
                (self.progress.transaction, self.progress.received) = (None, self.progress.received.max(end));
            }
            // The server starts reading at the slot's position, which can be before ours.
            Message::Keepalive { end } if self.progress.transaction.is_none() => {
                self.progress.received = self.progress.received.max(end);
            }
            Message::Keepalive { .. } | Message::Other => self.progress.last_relation = described,
            Message::Relation { table, columns } => {
                self.progress.relations.insert(table, columns.into());
                self.progress.last_relation = Some(table);
            }
            Message::Row { table, is_update, old, new } => {
                self.row(table, described.filter(|oid| *oid != table), is_update, old.as_deref(), new.as_deref())?;
            }
            Message::Oversized { table } => self.route(&Address::Table(table), |_, _| {
                Err(Error::out_of_range(format!("a changed row exceeds the limit of {} MiB", MAX_MESSAGE_BYTES >> 20))
                    .into())
            })?,
            Message::Truncate { tables } => {
                for table in tables {
                    self.route(&Address::Table(table), |table, _| {
                        table.decoder.truncate();
                        Ok(())
                    })?;
                }
            }
            Message::Emitted { prefix, content } => self.route(&Address::Prefix(prefix.clone()), |table, _| {
                table.decoder.emitted(&prefix, content);
                Ok(())
            })?,
        }
        Ok(())
    }

    fn row(
        &mut self,
        oid: u32,
        partition: Option<u32>,
        is_update: bool,
        old: Option<&[Value<'_>]>,
        new: Option<&[Value<'_>]>,
    ) -> Result<()> {
        let fits = |width: usize| old.is_none_or(|row| row.len() == width) && new.is_none_or(|row| row.len() == width);
        let relation = self.progress.relations.get(&oid).filter(|relation| fits(relation.len())).cloned();
        let relation = relation.ok_or_else(|| malformed("a row does not match its relation"))?;
        self.route(&Address::Table(oid), |table, xid| {
            if is_update && old.is_none() && !table.decoder.columns.has_key() {
                return Err(Stop::SchemaChanged("the replica identity is no longer `FULL`".to_owned()));
            }
            if table.decoder.columns.is_partitioned {
                table.changed_partitions.extend(partition);
            }
            table.decoder.row(&relation, xid, old, new)
        })
    }

    /// Gives a part of the open transaction to the tables that it concerns, and that do not have it yet.
    fn route(&mut self, address: &Address, mut give: impl FnMut(&mut Table, u32) -> Result<(), Stop>) -> Result<()> {
        let progress = &mut self.progress;
        let transaction = progress.transaction.ok_or_else(|| malformed("a change is outside of a transaction"))?;
        match address {
            Address::Table(oid) => *progress.changed.entry(*oid).or_default() = transaction.commit,
            Address::Prefix(_) => progress.emitted = transaction.commit,
        }
        for id in self.addressees.get(address).into_iter().flatten() {
            let Some(table) = self.tables.get_mut(id) else { continue };
            if table.stop.is_some() || table.decoder.token.covers(transaction) {
                continue;
            }
            progress.touched.insert(*id);
            progress.due.insert(*id);
            if let Err(stop) = give(table, transaction.xid) {
                table.decoder.progress(progress.received);
                table.decoder.abandon();
                table.stop = Some(stop);
            }
        }
        Ok(())
    }

    /// Ends the batch, and returns the tables to [`finish`](Self::finish).
    pub(super) fn due(&mut self, idle: bool) -> Vec<usize> {
        (self.progress.messages, self.progress.bytes) = (0, 0);
        let due = std::mem::take(&mut self.progress.due);
        if idle { self.tables.keys().copied().collect() } else { due.into_iter().collect() }
    }

    /// The events of a table, and what ends it. `computed` is the outcome of its generated columns.
    pub(super) fn finish(&mut self, id: usize, computed: Result<()>) -> (Vec<Event>, Option<Stop>) {
        let Some(table) = self.tables.get_mut(&id) else { return (Vec::new(), None) };
        if table.stop.is_none() {
            table.decoder.progress(self.progress.received);
        }
        let events = computed.and_then(|()| table.decoder.finish()).unwrap_or_else(|error| {
            table.stop.get_or_insert(Stop::Failed(error));
            Vec::new()
        });
        let has_stopped = table.stop.is_some();
        (events, if has_stopped { self.remove(id).and_then(|table| table.stop) } else { None })
    }
}
