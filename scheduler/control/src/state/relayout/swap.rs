//! The one entry with which a table takes the partitions of its copy.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::Error,
    ids::{PartitionId, TableId},
};

use super::RelayoutPhase;
use crate::state::{ClusterState, Outcome, SnapshotPart, Table, apply::Applied, undo::Stamp};

impl ClusterState {
    /// Whether a snapshot of a table is being made. After a swap it could not be recorded.
    #[must_use]
    pub fn is_publishing(&self, table: TableId, now_ms: u64) -> bool {
        self.snapshots.leases.get(&table).is_some_and(|lease| lease.holder.is_some() && lease.lasts_at(now_ms))
    }

    pub(super) fn swap(
        &mut self,
        id: TableId,
        copy: &Table,
        version: u64,
        uploaded: BTreeMap<PartitionId, SnapshotPart>,
        now_ms: u64,
    ) -> Applied {
        let old = Arc::clone(self.existing_table(id)?);
        if !old.is_defined_as(copy) {
            return Err(Error::conflict(format!("table {} was altered while it was copied", old.name)));
        }
        // Once the hold is over, an ingest may have begun that the leader does not know of.
        if old.version != version || self.commit_hold(id, now_ms).is_none() || self.is_publishing(id, now_ms) {
            return Ok(Outcome::Outdated { parts: Vec::new() });
        }
        if old.rows() != copy.rows() {
            return Err(Error::internal(format!(
                "table {} has {} rows, and its copy {}",
                old.name,
                old.rows(),
                copy.rows()
            )));
        }
        if !copy.partitions.values().all(|partition| partition.version == 0 || self.owners_are_ready(partition)) {
            return Ok(Outcome::Outdated { parts: Vec::new() });
        }

        let at = Stamp { version: version + 1, at_ms: now_ms };
        self.tables.remove(&copy.id);
        self.tables.insert(id, Arc::new(with_layout_of(&old, copy, at)));
        self.retire_layout(&old, at);
        if let Some(newest) = self.snapshots.published.get_mut(&id).and_then(|published| published.last_mut()) {
            Arc::make_mut(newest).partitions = uploaded;
        }
        self.log_commit(id, now_ms, std::iter::empty());
        self.enter_phase(id, RelayoutPhase::Done, now_ms, |job| (job.rows_copied, job.error) = (copy.rows(), None));
        Ok(Outcome::Done)
    }
}

/// Epochs stay, so the owners go on serving.
fn with_layout_of(old: &Table, copy: &Table, at: Stamp) -> Table {
    let mut table = Table {
        partition_spec: copy.partition_spec.clone(),
        partitions: copy.partitions.clone(),
        columns: copy.columns.clone(),
        version: at.version,
        schema_version: old.schema_version + 1,
        ..old.clone()
    };
    // In the table's history, the swap has written all of them.
    for commit in table.partitions.values_mut().flat_map(|partition| &mut partition.commits) {
        (commit.table_version, commit.at_ms) = (at.version, at.at_ms);
    }
    if let Some(dataset) = table.dataset.as_mut().filter(|dataset| dataset.loaded_version == old.version) {
        dataset.loaded_version = at.version;
    }
    table
}
