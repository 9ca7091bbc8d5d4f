//! The statistics that a scheduler has collected, and who is collecting which. No I/O, no clock.
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_common::ids::TableId;
use ancho_control::state::Table;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::{needs::Needs, table::TableStatistics};

/// Beyond this size the least recently used tables are evicted.
const CAPACITY: usize = 64 << 20;
/// What an entry counts without its statistics.
const ENTRY_BYTES: usize = 4096;
/// Tables that are read at a time.
const CONCURRENCY: usize = 4;
/// How long a table is left alone after a failure.
pub(super) const BACKOFF: Duration = Duration::from_secs(30);

/// Shared by all statements of a scheduler.
#[derive(Debug)]
pub(crate) struct Cache {
    entries: Mutex<HashMap<TableId, Entry>>,
    capacity: usize,
    pub(super) permits: Semaphore,
}

#[derive(Debug)]
struct Entry {
    statistics: Option<Arc<TableStatistics>>,
    used: Instant,
    failed: Option<Instant>,
    /// The latest collection, and until when statements wait for it. Its channel closes when it ends.
    collection: Option<(watch::Receiver<()>, Instant)>,
}

impl Entry {
    fn new(now: Instant) -> Self {
        Self { statistics: None, used: now, failed: None, collection: None }
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.statistics.as_ref().map_or(0, |statistics| statistics.bytes())
    }
}

/// What a statement does about a table.
#[derive(Debug)]
pub(super) enum Step {
    /// Plan with what is cached.
    Proceed,
    /// Wait until the channel closes, at most until the deadline, and ask again.
    Wait(watch::Receiver<()>, Instant),
    /// Add what is missing to these statistics. Others wait until the sender is dropped.
    Collect(watch::Sender<()>, TableStatistics),
}

impl Default for Cache {
    fn default() -> Self {
        Self::with_capacity(CAPACITY)
    }
}

impl Cache {
    pub(super) fn with_capacity(capacity: usize) -> Self {
        Self { entries: Mutex::default(), capacity, permits: Semaphore::new(CONCURRENCY) }
    }

    /// The statistics of a table, even if they are stale.
    pub(super) fn get(&self, table: &Table) -> Option<Arc<TableStatistics>> {
        self.entries.lock().get(&table.id)?.statistics.clone().filter(|statistics| statistics.fits(table))
    }

    /// Decides for a statement that waits until `deadline` at most.
    pub(super) fn next_step(&self, table: &Table, needs: &Needs, now: Instant, deadline: Instant) -> Step {
        let mut entries = self.entries.lock();
        let entry = entries.entry(table.id).or_insert_with(|| Entry::new(now));
        entry.used = now;
        let base = match &entry.statistics {
            // A transaction's older snapshot must not displace what is known of the newer table.
            Some(known) if known.version > table.version => return Step::Proceed,
            Some(known) if known.fits(table) && !known.is_stale(table, now) => Arc::clone(known),
            _ => Arc::new(TableStatistics::empty(table, now)),
        };
        let backs_off = entry.failed.is_some_and(|failed| now < failed + BACKOFF);
        if backs_off || needs.missing_from(&base).is_empty() {
            return Step::Proceed;
        }
        if let Some((running, until)) = &entry.collection
            && running.has_changed().is_ok()
        {
            return Step::Wait(running.clone(), deadline.min(*until));
        }
        let (sender, receiver) = watch::channel(());
        entry.collection = Some((receiver, deadline));
        drop(entries);
        Step::Collect(sender, Arc::unwrap_or_clone(base))
    }

    /// Records the outcome of a collection; `None` is a failure.
    pub(super) fn finish(&self, table: TableId, collected: Option<TableStatistics>, now: Instant) {
        let mut entries = self.entries.lock();
        let entry = entries.entry(table).or_insert_with(|| Entry::new(now));
        entry.used = now;
        entry.failed = collected.is_none().then_some(now);
        if let Some(new) = collected
            && entry.statistics.as_ref().is_none_or(|old| old.version <= new.version)
        {
            entry.statistics = Some(Arc::new(new));
        }
        let mut bytes: usize = entries.values().map(Entry::bytes).sum();
        while bytes > self.capacity
            && let Some(oldest) =
                entries.iter().filter(|(id, _)| **id != table).min_by_key(|(_, entry)| entry.used).map(|(id, _)| *id)
        {
            bytes -= entries.remove(&oldest).map_or(0, |evicted| evicted.bytes());
        }
    }
}
