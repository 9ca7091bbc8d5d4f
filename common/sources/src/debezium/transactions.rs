//! Finds the places in a stream of changes at which no source transaction is half applied.
//!
//! With transaction metadata, a transaction is whole once all the events that its END counts are there. Without, it is
//! taken to be whole when an event of another one follows, or when the topic has gone quiet.
use std::collections::{HashMap, HashSet};

use roaring::RoaringTreemap;

use super::message::{Change, End};

/// A transaction is abandoned after so long without an event: compaction has removed some, or they were a repeated part.
const PATIENCE_MS: i64 = 60_000;
/// The most transactions that are waited for, and the most ENDs that wait for their events.
const MAX_TRACKED: usize = 100_000;
const EXPIRY_INTERVAL_MS: u64 = 1000;

#[derive(Debug, Default)]
struct Progress {
    /// The ordinals of its events. A connector that restarts sends some of them twice.
    received: RoaringTreemap,
    expected: Option<u64>,
    last_ms: i64,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    topic: String,
    has_metadata: bool,
    /// The table's name, once an event has told it.
    collection: Option<String>,
    /// The time of the last event, and the transactions of that millisecond.
    last_ms: i64,
    recent: HashSet<String>,
    /// The last event belongs to a transaction whose end is not announced.
    is_unbounded: bool,
    open: HashMap<String, Progress>,
    /// Those whose END came before any of their events.
    announced: HashMap<String, Progress>,
    expired_ms: i64,
}

impl Transactions {
    pub(super) fn new(topic: &str, has_metadata: bool) -> Self {
        Self { topic: topic.to_owned(), has_metadata, ..Self::default() }
    }

    pub(super) fn change(&mut self, change: &Change, time_ms: i64) {
        if time_ms != self.last_ms {
            self.last_ms = time_ms;
            self.recent.clear();
        }
        self.recent.extend(change.transaction.clone());
        let counted = change.transaction.as_ref().zip(change.ordinal).filter(|_| self.has_metadata);
        self.is_unbounded = counted.is_none();
        let Some((id, ordinal)) = counted else { return };
        self.collection = Some(change.collection.clone());
        let announced = self.announced.remove(id);
        let progress = self.open.entry(id.clone()).or_insert_with(|| announced.unwrap_or_default());
        progress.received.insert(ordinal);
        progress.last_ms = time_ms;
        self.close_if_whole(id);
    }

    pub(super) fn end(&mut self, end: &End, time_ms: i64) {
        let own = end.data_collections.iter().flatten().find(|counted| self.is_own(&counted.data_collection));
        let Some(expected) = own.map(|counted| counted.event_count) else { return };
        if let Some(progress) = self.open.get_mut(&end.id) {
            (progress.expected, progress.last_ms) = (Some(expected), time_ms);
            self.close_if_whole(&end.id);
            return;
        }
        if self.announced.len() >= MAX_TRACKED {
            self.announced.clear();
        }
        let progress = Progress { expected: Some(expected), last_ms: time_ms, ..Progress::default() };
        self.announced.insert(end.id.clone(), progress);
    }

    /// Whether the stream can be cut before this event.
    pub(super) fn ends_before(&mut self, next: &Change, time_ms: i64) -> bool {
        // Within a millisecond, the order of partitions is not certain.
        let continues = time_ms == self.last_ms || next.transaction.as_ref().is_some_and(|id| self.recent.contains(id));
        !continues && self.are_whole(time_ms)
    }

    /// Whether the stream can be cut at the end of the topic, which `is_quiet` if nothing has come for a while.
    pub(super) fn ends_now(&mut self, now_ms: i64, is_quiet: bool) -> bool {
        (is_quiet || !self.is_unbounded) && self.are_whole(now_ms)
    }

    /// A name may have the database in front. By default, a topic's name ends with that of its table.
    fn is_own(&self, name: &str) -> bool {
        let ends_with = |long: &str, short: &str| {
            long.strip_suffix(short).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        self.collection.as_ref().map_or_else(|| ends_with(&self.topic, name), |own| ends_with(name, own))
    }

    fn close_if_whole(&mut self, id: &str) {
        if self.open.get(id).is_some_and(|open| open.expected.is_some_and(|count| open.received.len() >= count)) {
            self.open.remove(id);
        }
    }

    fn are_whole(&mut self, now_ms: i64) -> bool {
        if now_ms.abs_diff(self.expired_ms) >= EXPIRY_INTERVAL_MS || self.open.len() > MAX_TRACKED {
            self.expired_ms = now_ms;
            self.expire(now_ms);
        }
        self.open.is_empty()
    }

    fn expire(&mut self, now_ms: i64) {
        let is_recent = |progress: &Progress| now_ms.saturating_sub(progress.last_ms) < PATIENCE_MS;
        let before = self.open.len();
        // If ENDs do not come at all, there would always be newer transactions to wait for.
        if before > MAX_TRACKED || self.open.values().any(|open| open.expected.is_none() && !is_recent(open)) {
            self.open.clear();
        }
        self.open.retain(|_, progress| is_recent(progress));
        self.announced.retain(|_, progress| is_recent(progress));
        let transactions = before - self.open.len();
        if transactions > 0 {
            tracing::warn!(topic = self.topic, transactions, "applying transactions that lack events or their END");
        }
    }
}
