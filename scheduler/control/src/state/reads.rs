//! The state machine's part of serializable commits: it refuses those whose reads were validated on older versions, and
//! keeps the reservations of writers that lose too often.
use std::ops::Bound;

use ancho_core::{
    error::Error,
    ids::{PartitionId, TableId},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use xxhash_rust::xxh64::xxh64;

use super::{
    apply::Applied,
    cluster::{ClusterState, TableName},
    command::{Command, CommittedPart, Outcome},
    views::View,
};

/// Longest reservation.
pub const MAX_RESERVATION_MS: u64 = 10_000;

/// The versions of a table at which a transaction's reads are known to hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadVersions {
    /// Which.
    pub table: TableId,
    /// Its version. If that is still current, so is everything else.
    pub version: u64,
    /// Its [`schema_version`](super::Table::schema_version).
    pub schema_version: u64,
    /// The partitions that were read; `None` for all.
    pub partitions: Option<Vec<CommittedPart>>,
    /// Its newest partition. A later one may hold rows that would have been read.
    pub newest_partition: PartitionId,
}

/// The definition of a view that a transaction has used.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ViewRead {
    /// Which.
    pub name: TableName,
    /// A hash of all that decides its rows. Every release must compute the same one.
    pub digest: u64,
}

impl ViewRead {
    /// A read of this definition.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let columns = view.columns.0.fields().iter().map(|field| field.name());
        let bindings = view.bindings.iter().flat_map(|(name, schema)| [name, schema]);
        let parts = [&view.sql].into_iter().chain(columns).chain(&view.outputs).chain(bindings);
        Self { name: view.name.clone(), digest: parts.fold(0, |seed, part| xxh64(part.as_bytes(), seed)) }
    }

    /// Whether the view has this definition in `state`.
    #[must_use]
    pub fn holds_in(&self, state: &ClusterState) -> bool {
        state.view(&self.name).is_some_and(|view| Self::of(view) == *self)
    }
}

/// Asks other writers of a table to wait. Schedulers honor it; no command is refused for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// Chosen by the writer that made it.
    pub holder: Uuid,
    /// When it expires, in milliseconds since the epoch.
    pub until_ms: u64,
}

impl ClusterState {
    /// The reservation of a table, unless it has expired.
    #[must_use]
    pub fn reservation(&self, table: TableId, now_ms: u64) -> Option<Reservation> {
        self.reservations.get(&table).filter(|reservation| reservation.until_ms > now_ms).copied()
    }

    pub(super) fn reserve(&mut self, holder: Uuid, tables: &[TableId], length_ms: u64, now_ms: u64) -> Applied {
        if tables.iter().any(|table| self.reservation(*table, now_ms).is_some_and(|held| held.holder != holder)) {
            return Err(Error::conflict("another writer has reserved one of the tables"));
        }
        self.reservations.retain(|_, held| held.holder != holder && held.until_ms > now_ms);
        let reservation = Reservation { holder, until_ms: now_ms.saturating_add(length_ms.min(MAX_RESERVATION_MS)) };
        self.reservations.extend(tables.iter().map(|table| (*table, reservation)));
        Ok(Outcome::Done)
    }

    pub(super) fn commit_with_reads(
        &mut self,
        command: Command,
        reads: &[ReadVersions],
        views: &[ViewRead],
        now_ms: u64,
    ) -> Applied {
        let holds = reads.iter().all(|read| self.is_current(read)) && views.iter().all(|view| view.holds_in(self));
        // A commit that is sent again has outdated its own reads, and must get its first answer.
        if self.is_repeated_commit(&command)? || holds {
            return self.execute(command, now_ms);
        }
        Ok(Outcome::Outdated { parts: Vec::new() })
    }

    fn is_current(&self, read: &ReadVersions) -> bool {
        let table = self.existing_table(read.table).ok().filter(|table| table.schema_version == read.schema_version);
        let Some(table) = table else { return false };
        if table.version == read.version {
            return true;
        }
        let Some(partitions) = &read.partitions else { return false };
        let later = (Bound::Excluded(read.newest_partition), Bound::Unbounded);
        partitions.iter().all(|part| table.partitions.get(&part.partition).is_some_and(|p| p.version == part.version))
            && table.partitions.range(later).all(|(_, partition)| partition.version == 0)
    }
}
