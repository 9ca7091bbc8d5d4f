//! The statistics that a scheduler has collected, and who is collecting which. No I/O, no clock.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::Table;
use ancho_core::ids::TableId;
use moka::policy::EvictionPolicy;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::{needs::Needs, table::TableStatistics};

/// Beyond this size the least recently used tables are evicted.
const CAPACITY: u64 = 64 << 20;
/// What an entry counts without its statistics.
const ENTRY_BYTES: usize = 4096;
/// Tables that are read at a time.
const CONCURRENCY: usize = 4;
/// How long a table is left alone after a failure.
pub(super) const BACKOFF: Duration = Duration::from_secs(30);

/// Shared by all statements of a scheduler.
#[derive(Debug)]
pub(crate) struct Cache {
    entries: moka::sync::Cache<TableId, Arc<Mutex<Entry>>>,
    pub(super) permits: Semaphore,
}

#[derive(Debug, Default)]
struct Entry {
    statistics: Option<Arc<TableStatistics>>,
    failed: Option<Instant>,
    /// The latest collection, and until when statements wait for it. Its channel closes when it ends.
    collection: Option<(watch::Receiver<()>, Instant)>,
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
    /// Plan with what is cached, and collect these columns again for later statements.
    Refresh(watch::Sender<()>, Needs),
}

impl Default for Cache {
    fn default() -> Self {
        Self::with_capacity(CAPACITY)
    }
}

impl Cache {
    pub(super) fn with_capacity(capacity: u64) -> Self {
        let entries = moka::sync::Cache::builder().weigher(move |_, entry: &Arc<Mutex<Entry>>| {
            let bytes = entry.lock().statistics.as_ref().map_or(0, |statistics| statistics.bytes());
            // A table that did not fit would be read again by every query.
            ((ENTRY_BYTES + bytes) as u64).min(capacity / 2).try_into().unwrap_or(u32::MAX)
        });
        let entries = entries.max_capacity(capacity).eviction_policy(EvictionPolicy::lru()).build();
        Self { entries, permits: Semaphore::new(CONCURRENCY) }
    }

    /// The statistics of a table, even if they are stale.
    pub(super) fn get(&self, table: &Table) -> Option<Arc<TableStatistics>> {
        self.entries.get(&table.id)?.lock().statistics.clone().filter(|statistics| statistics.fits(table))
    }

    /// Decides for a statement that waits until `deadline` at most.
    pub(super) fn next_step(&self, table: &Table, needs: &Needs, now: Instant, deadline: Instant) -> Step {
        let shared = self.entries.get_with(table.id, Arc::default);
        let mut entry = shared.lock();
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
        // Statistics that are only old serve until new ones are here.
        let aged = entry
            .statistics
            .clone()
            .filter(|known| known.fits(table) && known.has_size_of(table) && needs.missing_from(known).is_empty());
        if let Some((running, until)) = &entry.collection
            && running.has_changed().is_ok()
        {
            return if aged.is_some() { Step::Proceed } else { Step::Wait(running.clone(), deadline.min(*until)) };
        }
        let (sender, receiver) = watch::channel(());
        entry.collection = Some((receiver, deadline));
        drop(entry);
        match aged {
            // With the columns of other statements, which would each wait for theirs.
            Some(old) => {
                let (keys, filtered) = (old.distinct.keys().copied().collect(), old.sampled_columns().collect());
                let paths = old.paths.0.keys().cloned().collect();
                Step::Refresh(sender, Needs { keys, filtered, paths }.collectable(table))
            }
            None => Step::Collect(sender, Arc::unwrap_or_clone(base)),
        }
    }

    /// Records the outcome of a collection; `None` is a failure.
    pub(super) fn finish(&self, table: TableId, collected: Option<TableStatistics>, now: Instant) {
        let shared = self.entries.get_with(table, Arc::default);
        let mut entry = shared.lock();
        entry.failed = collected.is_none().then_some(now);
        if let Some(new) = collected
            && entry.statistics.as_ref().is_none_or(|old| old.version <= new.version)
        {
            entry.statistics = Some(Arc::new(new));
        }
        drop(entry);
        // Weighs it again.
        self.entries.insert(table, shared);
        self.entries.run_pending_tasks();
    }
}
