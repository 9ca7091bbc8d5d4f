//! The one reader that the collections of a database share. The events of a transaction have one cluster time.
use std::{collections::BTreeMap, mem};

use ancho_core::error::{Error, Result};
use ancho_macros::async_trait;
use futures::{
    StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use mongodb::{Database, bson::Document};

use super::{
    feed::{self, Change, Item},
    follower::Table,
};
use crate::{
    changes::{
        Event,
        shared_log::{Attached, Follower, LogReader},
    },
    mongo::server::{Collection, Source, collections, last_write, of_client, order, refusal, timestamp},
};

const BATCH_BYTES: usize = 1 << 20;
/// About what an event takes besides its document.
const EVENT_BYTES: usize = 512;

struct Reader {
    database: Database,
    listed: Vec<Collection>,
    /// The oldest and the newest time that the oplog is known to have.
    known: (u64, u64),
    feed: BoxStream<'static, Result<Item>>,
    start: Option<u64>,
    transactions: Transactions,
}

#[derive(Default)]
struct Transactions {
    tables: BTreeMap<usize, Table>,
    /// The time up to which the tables have all changes.
    reached: u64,
    /// That of the last event.
    open: u64,
    /// Rows have been read as of this time, so nothing commits before it.
    read_at: u64,
    time_ms: Option<i64>,
    bytes: usize,
    taken: Vec<(usize, Result<Vec<Event>>)>,
}

pub(super) fn open(follower: Follower) -> BoxFuture<'static, Result<Box<dyn LogReader>>> {
    Box::pin(async move {
        let database = Source::open(&follower.remote).await?.database;
        let listed = collections(&database, Document::new()).await?;
        let (known, feed, transactions) = ((u64::MAX, 0), stream::empty().boxed(), Transactions::default());
        Ok(Box::new(Reader { database, listed, known, feed, start: None, transactions }) as Box<dyn LogReader>)
    })
}

#[async_trait]
impl LogReader for Reader {
    async fn attach(&mut self, id: usize, follower: &Follower) -> Result<Attached> {
        // The server filters by the collections of the start.
        if self.start.is_some() {
            return Ok(Attached::Behind);
        }
        let table = Table::new(follower)?;
        let is_same = |listed: &Collection| {
            listed.name == table.collection && listed.uuid.as_ref() == Some(&table.token.collection)
        };
        if !self.listed.iter().any(is_same) {
            self.listed = collections(&self.database, Document::new()).await?;
        }
        if !self.listed.iter().any(is_same) {
            return Ok(Attached::SchemaChanged("the collection was dropped, renamed or replaced".to_owned()));
        }
        let time = table.token.time;
        if time > self.known.1 {
            self.known.1 = last_write(&self.database).await?.map_err(refusal)?;
        }
        if time > self.known.1 {
            return Err(Error::corrupt("the server lacks changes that the table has; it was replaced or restored"));
        }
        // If the oplog has lost the position, that must fail this table alone.
        if time < self.known.0 {
            drop(
                self.database
                    .watch()
                    .start_at_operation_time(timestamp(time))
                    .batch_size(1)
                    .await
                    .map_err(of_client)?,
            );
            self.known.0 = time;
        }
        self.transactions.tables.insert(id, table);
        Ok(Attached::Yes)
    }

    fn detach(&mut self, id: usize) {
        self.transactions.tables.remove(&id);
    }

    async fn start(&mut self) -> Result<()> {
        let start = self.transactions.tables.values().map(|table| table.token.time).min().unwrap_or(self.known.1);
        let names = self.transactions.tables.values().map(|table| table.collection.clone()).collect();
        self.feed = feed::open(self.database.clone(), names, start).await?;
        (self.start, self.transactions.reached) = (Some(start), start);
        Ok(())
    }

    async fn read(&mut self) -> Result<bool> {
        match self.feed.try_next().await?.ok_or_else(|| Error::unavailable("the change stream has ended"))? {
            Item::Reached(time) => self.transactions.reach(time),
            Item::Change(change) if Some(order(change.cluster_time)) <= self.start => {}
            Item::Change(change) => self.transactions.push(&change)?,
        }
        Ok(self.transactions.bytes >= BATCH_BYTES)
    }

    async fn take(&mut self, idle: bool) -> Vec<(usize, Result<Vec<Event>>)> {
        self.transactions.take(idle)
    }
}

impl Transactions {
    fn push(&mut self, change: &Change) -> Result<()> {
        let time = order(change.cluster_time);
        if time <= self.reached {
            return Err(Error::corrupt("MongoDB sent a change of a transaction that had ended"));
        }
        if time > self.open {
            self.reach(self.open);
        }
        (self.open, self.read_at) = (time, self.read_at.max(change.read_at));
        self.time_ms = change.wall_time.map(|time| time.timestamp_millis());
        self.bytes += EVENT_BYTES + change.full_document.as_ref().map_or(0, |document| document.as_bytes().len());
        let reached = self.reached;
        self.each(|table| {
            let is_own = table.token.time < time && [&change.ns.coll, &change.to.coll].contains(&&table.collection);
            if !is_own {
                return Ok(None);
            }
            // The others must be able to commit what came before, however long this transaction is.
            table.advance(reached)?;
            table.apply(change)
        });
        Ok(())
    }

    /// All events up to `time` have come.
    fn reach(&mut self, time: u64) {
        let (end, time_ms) = (self.open.max(self.read_at), self.time_ms);
        if time >= end {
            self.each(|table| if table.is_touched { table.commit(end, time_ms).map(|()| None) } else { Ok(None) });
            self.reached = self.reached.max(time);
        }
    }

    fn take(&mut self, idle: bool) -> Vec<(usize, Result<Vec<Event>>)> {
        let reached = self.reached;
        self.each(|table| {
            if idle {
                table.advance(reached)?;
            }
            table.flush().map(|()| None)
        });
        let busy = self.tables.iter_mut().filter(|(_, table)| !table.events.is_empty());
        self.taken.extend(busy.map(|(id, table)| (*id, Ok(mem::take(&mut table.events)))));
        self.bytes = 0;
        mem::take(&mut self.taken)
    }

    /// Ends the tables for which `visit` gives an error, or a change of the schema.
    fn each(&mut self, mut visit: impl FnMut(&mut Table) -> Result<Option<String>>) {
        self.tables.retain(|id, table| {
            let Some(end) = visit(table).transpose() else { return true };
            self.taken.push((*id, Ok(mem::take(&mut table.events))));
            self.taken.push((*id, end.map(|detail| vec![Event::SchemaChanged { detail }])));
            false
        });
    }
}
