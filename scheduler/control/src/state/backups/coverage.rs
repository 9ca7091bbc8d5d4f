//! What a lost disk, or the loss of all nodes, would do to a table. Pure.
use ancho_core::{durability::Durability, release::ClusterVersion};
use serde::Serialize;

use crate::state::{ClusterState, Partition, Table};

/// A journal that lags by more does not count as a second copy.
const TOLERATED_LAG_MS: u64 = 30_000;

/// How a table is protected, as the cluster's status shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Coverage {
    /// The fewest executors that hold one of its partitions.
    pub copies: usize,
    pub journal: JournalMode,
    /// The age of the oldest commit that an asynchronous journal lacks.
    pub lag_ms: Option<u64>,
    pub restores: Restores,
    /// The rows that come back from the store.
    pub restorable_rows: u64,
    /// The loss of one executor's disk would lose rows.
    pub at_risk: bool,
    /// Why it is at risk, and what to do.
    pub advice: Option<&'static str>,
}

/// When a table's commits reach the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalMode {
    Sync,
    Async,
    None,
}

/// What a restore from the store alone brings back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Restores {
    /// The current commit.
    All,
    /// An earlier commit.
    Earlier,
    /// A dataset that is loaded again.
    Source,
    /// Some partitions.
    Partial,
    /// No rows.
    Nothing,
}

impl ClusterState {
    /// Whether the catalog is kept in an object store.
    #[must_use]
    pub fn stores_catalog(&self) -> bool {
        self.snapshots.location.is_some() && self.cluster_version() >= ClusterVersion::V2
    }

    /// The age of the oldest commit of a table that the store lacks; `None` unless its journal is asynchronous.
    #[must_use]
    pub fn journal_lag_ms(&self, table: &Table, now_ms: u64) -> Option<u64> {
        if !self.journals_async(table) {
            return None;
        }
        if self.saved_backup(table.id).is_some_and(|saved| saved.version == table.version) {
            return Some(0);
        }
        // Commits from before the store was set were not noted.
        let last_commit = || table.partitions.values().filter_map(|p| p.commits.last()).map(|c| c.at_ms).max();
        let noted = self.backups.progress.get(&table.id).and_then(|progress| progress.behind_since_ms);
        Some(noted.or_else(last_commit).map_or(0, |since| now_ms.saturating_sub(since)))
    }

    /// Whether the loss of one executor's disk would lose more of a table than the lag of a healthy journal.
    #[must_use]
    pub fn is_at_risk(&self, table: &Table, now_ms: u64) -> bool {
        let is_followed = self.saved_backup(table.id).is_some()
            && self.journal_lag_ms(table, now_ms).is_some_and(|lag| lag <= TOLERATED_LAG_MS);
        let is_expendable = table.name.is_temporary() || table.name.is_pinned_copy() || table.is_reloadable();
        let has_one_copy = |p: &Partition| p.rows > 0 && p.owners.len() < 2 && !self.is_restorable(table, p);
        !is_followed && !is_expendable && table.partitions.values().any(has_one_copy)
    }

    /// How a table is protected.
    #[must_use]
    pub fn coverage(&self, table: &Table, now_ms: u64) -> Coverage {
        let lag_ms = self.journal_lag_ms(table, now_ms);
        let journal = match lag_ms {
            Some(_) => JournalMode::Async,
            None if table.asks_for(Durability::ObjectStore) => JournalMode::Sync,
            None => JournalMode::None,
        };
        let (restores, restorable_rows) = self.restorable(table, journal);
        let copies = table.partitions.values().map(|p| p.owners.len()).min().unwrap_or_else(|| table.replicas());
        let at_risk = self.is_at_risk(table, now_ms);
        let advice = at_risk.then(|| self.protection_advice(table, journal));
        Coverage { copies, journal, lag_ms, restores, restorable_rows, at_risk, advice }
    }

    fn restorable(&self, table: &Table, journal: JournalMode) -> (Restores, u64) {
        if !self.stores_catalog() || table.name.is_temporary() {
            return (Restores::Nothing, 0);
        }
        if let Some(saved) = self.saved_backup(table.id).filter(|_| journal == JournalMode::Async) {
            return (if saved.version == table.version { Restores::All } else { Restores::Earlier }, saved.rows);
        }
        let location = self.snapshots.location_for(&table.params);
        let is_stored = |partition: &&Partition| match &partition.journal {
            // The stored catalog may not name an asynchronous one yet.
            Some(stored) => journal != JournalMode::Async && location.as_ref() == Some(&stored.location),
            None => partition.version == 0 || self.is_restorable(table, partition),
        };
        let stored = table.partitions.values().filter(is_stored);
        let (count, rows) = stored.fold((0, 0), |(count, rows), partition| (count + 1, rows + partition.rows));
        if count == table.partitions.len() {
            (Restores::All, rows)
        } else if table.is_reloadable() {
            (Restores::Source, 0)
        } else if rows > 0 {
            (Restores::Partial, rows)
        } else {
            (Restores::Nothing, 0)
        }
    }

    fn protection_advice(&self, table: &Table, journal: JournalMode) -> &'static str {
        if journal != JournalMode::None {
            "the journal has not caught up; if that lasts, check the object store and the leader's log"
        } else if table.replicas() > 1 {
            "a replica is missing; add an executor, or wait for the copy"
        } else if self.snapshots.location.is_none() {
            "one replica and no journal; set replicas = 2, or runtime.state.location"
        } else if table.asks_for(Durability::Local) {
            "one replica and durability = 'local'; set it to DEFAULT, or set replicas = 2"
        } else {
            "one replica and no journal; finalize the upgrade, or set durability = 'object_store'"
        }
    }
}
