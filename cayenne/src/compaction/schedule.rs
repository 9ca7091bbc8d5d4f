//! When the runner looks at which partition. No change costs a walk over all of them.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::AbortHandle;
use tokio::time::Instant;

use crate::options::tuning::Tuning;
use crate::partition::{Inner, Partition};

/// Writes that follow each other faster than this are looked at together.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Schedule {
    pub(super) entries: HashMap<usize, Entry>,
    /// The entries that have a time, in its order.
    pub(super) queue: BTreeSet<(Instant, usize)>,
    /// Entries that were left when closed partitions were last forgotten.
    living: usize,
}

impl Schedule {
    /// Changes an entry and its place in the queue. Answers whether it has become the first, or earlier as the first.
    pub(super) fn update(&mut self, key: usize, change: impl FnOnce(&mut Entry)) -> bool {
        let Some(entry) = self.entries.get_mut(&key) else { return false };
        change(entry);
        let (former, due) = (entry.at, entry.due());
        if former == due {
            return false;
        }
        entry.at = due;
        let first = self.queue.first().map(|(at, _)| *at);
        if let Some(at) = former {
            self.queue.remove(&(at, key));
        }
        self.queue.extend(due.map(|at| (at, key)));
        due.is_some_and(|at| first.is_none_or(|first| at < first))
    }

    pub(super) fn remove(&mut self, key: usize) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        if let Some(at) = entry.at {
            self.queue.remove(&(at, key));
        }
        Some(entry)
    }

    /// Forgets closed partitions each time that the entries have doubled.
    pub(super) fn forget_closed(&mut self) {
        if self.entries.len() > 2 * self.living {
            self.entries.retain(|_, entry| entry.partition.strong_count() > 0);
            self.queue.retain(|(_, key)| self.entries.contains_key(key));
            self.living = self.entries.len();
        }
    }
}

/// A state of a partition in which there is nothing to do, however much time passes.
pub(super) struct Rest {
    generation: u64,
    tuning: Arc<Tuning>,
}

impl Rest {
    pub(super) fn of(partition: &Partition) -> Option<Self> {
        // Before the checks: what changes meanwhile ends the rest.
        let generation = partition.inner.state.lock().current().generation;
        let rest = Self { generation, tuning: partition.tuning() };
        (!partition.may_compact_later().ok()? && !partition.lacks_keys().ok()?).then_some(rest)
    }

    fn lasts(&self, partition: &Partition) -> bool {
        let generation = partition.inner.state.lock().current().generation;
        generation == self.generation
            && Arc::ptr_eq(&self.tuning, &partition.tuning())
            && matches!(partition.lacks_indexes(), Ok(false))
    }
}

pub(super) struct Entry {
    pub(super) partition: Weak<Inner>,
    /// Its place in the queue.
    at: Option<Instant>,
    /// What the last look found, if it left nothing to do.
    pub(super) rest: Option<Rest>,
    pub(super) running: Option<AbortHandle>,
    /// Held while the partition is worked on.
    pub(super) busy: Arc<tokio::sync::Mutex<()>>,
    /// When it was looked at last, or added.
    pub(super) looked: Instant,
    /// Written to since.
    pub(super) written: bool,
    /// The last look left work undone.
    pub(super) behind: bool,
    /// Its turn has come, or is waited for.
    pub(super) queued: bool,
}

impl Entry {
    pub(super) fn new(partition: &Partition) -> Self {
        Self {
            partition: Arc::downgrade(&partition.inner),
            at: None,
            rest: None,
            running: None,
            busy: Arc::default(),
            looked: Instant::now(),
            written: false,
            behind: false,
            queued: false,
        }
    }

    pub(super) fn is_at_rest(&self) -> bool {
        let rest = self.rest.as_ref().filter(|_| !self.written);
        rest.zip(self.partition.upgrade()).is_some_and(|(rest, inner)| rest.lasts(&Partition { inner }))
    }

    fn due(&self) -> Option<Instant> {
        if self.queued || self.partition.strong_count() == 0 {
            return None;
        }
        if self.written {
            return Some(if self.behind { self.looked } else { self.looked + SHORTEST_PAUSE });
        }
        let interval = self.partition.upgrade()?.tuning().compaction.interval?;
        Some(self.looked + interval)
    }
}
