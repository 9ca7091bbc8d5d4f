//! The versions that a partition's journal has had, each with the commits between which it was current.
//!
//! A superseded version is queued here until the leader has written it to the object store. Since each says when it began and
//! ended, a reader notices any gap.
use std::sync::Arc;

use ancho_core::{
    durability::Durability,
    ids::{PartitionId, TableId},
    snapshot::SnapshotLocation,
};
use serde::{Deserialize, Serialize};

use crate::state::{Checkpoint, ClusterState, Journal, JournalEntry, Partition, Table};

/// Most runs in a queue; the oldest gives way. Reached only if executors can write to the store and the leader cannot.
pub(super) const MAX_RUNS: usize = 1024;

/// A commit of a table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// The version of the table that it made.
    pub version: u64,
    /// When, in milliseconds since the epoch.
    pub at_ms: u64,
}

impl Stamp {
    /// The end of a version that is current.
    pub const NEVER: Self = Self { version: u64::MAX, at_ms: u64::MAX };

    fn of(partition: &Partition) -> Self {
        let last = partition.commits.last();
        last.map(|commit| Self { version: commit.table_version, at_ms: commit.at_ms }).unwrap_or_default()
    }

    /// Whether a table at that point does not have this commit yet.
    #[must_use]
    pub fn is_after(self, point: Point) -> bool {
        match point {
            Point::Version(version) => self.version > version,
            Point::Time(at_ms) => self.at_ms > at_ms,
        }
    }
}

/// A point in the history of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    /// A version of the table.
    Version(u64),
    /// Milliseconds since the epoch.
    Time(u64),
}

/// One version of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Of the partition.
    pub version: u64,
    /// Its rows.
    pub rows: u64,
    /// The commit that made it.
    pub from: Stamp,
    /// The next commit that the journal had.
    pub until: Stamp,
}

/// Versions that are replayed from the same checkpoint.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// `None` before the first commit.
    pub checkpoint: Option<Checkpoint>,
    /// What leads to the last of them.
    pub entries: Vec<JournalEntry>,
    /// Oldest first.
    pub spans: Vec<Span>,
}

impl Run {
    /// The version that a partition has, if the store has it too. One that does not exist is empty.
    #[must_use]
    pub fn of(partition: Option<&Partition>, until: Stamp) -> Option<Self> {
        let Some(partition) = partition.filter(|partition| partition.version > 0) else {
            let spans = vec![Span { version: 0, rows: 0, from: Stamp::default(), until }];
            return Some(Self { checkpoint: None, entries: Vec::new(), spans });
        };
        let journal = partition.journal.as_ref()?;
        let spans = vec![Span { version: partition.version, rows: partition.rows, from: Stamp::of(partition), until }];
        Some(Self { checkpoint: Some(journal.checkpoint.clone()), entries: journal.entries.clone(), spans })
    }

    /// When its last version was superseded.
    #[must_use]
    pub fn until(&self) -> Stamp {
        self.spans.last().map(|span| span.until).unwrap_or_default()
    }

    /// The journal up to a version, or to its last.
    #[must_use]
    pub fn journal(&self, location: &SnapshotLocation, version: Option<u64>) -> Option<Journal> {
        let checkpoint = self.checkpoint.clone()?;
        let count = version.unwrap_or(u64::MAX).saturating_sub(checkpoint.version);
        let entries = self.entries.iter().take(usize::try_from(count).unwrap_or(usize::MAX)).cloned().collect();
        Some(Journal { location: location.clone(), checkpoint, entries, former: None })
    }
}

/// The superseded versions of a partition that only the cluster state has.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    /// The partition's table.
    pub table: TableId,
    /// Oldest first.
    pub runs: Vec<Arc<Run>>,
}

impl Queue {
    fn push(&mut self, mut run: Run) {
        if let Some(last) = self.runs.pop_if(|last| last.checkpoint == run.checkpoint) {
            run.spans = [last.spans.as_slice(), run.spans.as_slice()].concat();
        } else if self.runs.len() >= MAX_RUNS {
            self.runs.remove(0);
        }
        self.runs.push(Arc::new(run));
    }
}

impl ClusterState {
    /// Whether superseded versions of a table are kept in an object store.
    #[must_use]
    pub fn keeps_history(&self, table: &Table) -> bool {
        self.has_journals(table) && !self.undo_retention(table).is_zero()
    }

    /// A table, which may be dropped, at the newest commit that its journals have.
    #[must_use]
    pub fn stored_table(&self, id: TableId) -> Option<&Arc<Table>> {
        let lags = |table: &Arc<Table>| table.durability() != Durability::ObjectStore && !is_leaving(table);
        let backup = self.backup(id).filter(|_| self.tables.get(&id).is_some_and(lags));
        backup.or_else(|| self.live_or_dropped(id))
    }

    /// Where the history of a partition is: beside its journal.
    #[must_use]
    pub fn history_location(&self, table: TableId, partition: PartitionId) -> Option<SnapshotLocation> {
        let stored = self.stored_table(table)?;
        match stored.partitions.get(&partition).and_then(|partition| partition.journal.as_ref()) {
            Some(journal) => Some(journal.location.clone()),
            None => self.journal_location(&stored.params).ok()?.or_else(|| self.snapshots.location.clone()),
        }
    }

    /// All queues.
    pub fn history_queues(&self) -> impl Iterator<Item = (PartitionId, &Queue)> {
        self.undo.queues.iter().map(|(id, queue)| (*id, queue))
    }

    /// What is queued of a partition, oldest first.
    #[must_use]
    pub fn queued_history(&self, partition: PartitionId) -> &[Arc<Run>] {
        self.undo.queues.get(&partition).map(|queue| queue.runs.as_slice()).unwrap_or_default()
    }

    pub(super) fn stored_tables(&self, only: Option<TableId>) -> Vec<Arc<Table>> {
        let has_store = self.snapshots.location.is_some();
        let stored = |table: &Arc<Table>| {
            let is_stored = has_store || table.durability() == Durability::ObjectStore;
            if is_stored { self.stored_table(table.id).cloned() } else { None }
        };
        match only {
            Some(id) => self.tables.get(&id).and_then(stored).into_iter().collect(),
            None => self.tables.values().filter_map(stored).collect(),
        }
    }

    /// Queues the versions that the journals of a table had `before`, and have no more.
    pub(in crate::state) fn queue_superseded(&mut self, before: &Table) {
        let Some(now) = self.stored_table(before.id).filter(|now| now.version > before.version).cloned() else {
            return;
        };
        if !self.tables.get(&before.id).is_some_and(|table| self.keeps_history(table)) {
            return;
        }
        let changes = now.partitions.changes_since(&before.partitions).into_iter();
        let advanced: Vec<(Option<&Partition>, &Partition)> = changes
            .filter_map(|(_, old, new)| Some((old, new?)))
            .filter(|(old, new)| new.version > old.map_or(0, |old| old.version))
            .collect();
        // One stamp for all, so that any point finds all partitions at the same commit.
        let Some(until) = advanced.iter().map(|(_, new)| Stamp::of(new)).max() else { return };
        for (old, new) in advanced {
            let journals = old.and_then(|old| old.journal.as_ref()).zip(new.journal.as_ref());
            if journals.is_some_and(|(old, new)| old.location != new.location) {
                self.undo.queues.remove(&new.id);
            } else if let Some(run) = Run::of(old, until) {
                self.undo.queues.get_or_insert_with(new.id, || Queue { table: now.id, runs: Vec::new() }).push(run);
            }
        }
    }

    pub(super) fn dequeue(&mut self, partition: PartitionId, through: u64) {
        let Some(queue) = self.undo.queues.get_mut(&partition) else { return };
        queue.runs.retain(|run| run.until().version > through);
        if let Some(first) = queue.runs.first_mut() {
            Arc::make_mut(first).spans.retain(|span| span.until.version > through);
        } else {
            self.undo.queues.remove(&partition);
        }
    }
}

/// It is dropped and gets no further backup, although a change of columns may have put it ahead of the last one.
fn is_leaving(table: &Table) -> bool {
    table.is_dropped() && table.is_journaled()
}
