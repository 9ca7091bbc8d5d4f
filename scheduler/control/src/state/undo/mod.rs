//! What lets a mistake be undone: dropped tables, superseded versions of journals, and how long both are kept.
mod dropped;
mod grants;
mod history;
mod lineage;
mod readers;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ancho_core::{
    durability::Durability,
    ids::{PartitionId, TableId},
    release::ClusterVersion,
    table_options::undo::{UNDO_RETENTION, parse_retention},
};
use serde::{Deserialize, Serialize};

use self::lineage::Lineage;
pub use self::{
    dropped::DroppedTable,
    history::{Point, Queue, Run, Span, Stamp},
    readers::FormerReaders,
};
use super::{
    apply::Applied,
    cluster::{ClusterState, Table, TableName},
    command::{Command, Outcome},
    schemas::is_internal_schema,
    shared_map::SharedMap,
};

const DEFAULT_RETENTION: Duration = Duration::from_secs(24 * 3600);

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Undo {
    /// The cluster's setting.
    pub(super) retention: Option<Duration>,
    pub(super) dropped: SharedMap<TableId, DroppedTable>,
    /// Superseded versions that are not in the object store yet.
    pub(super) queues: SharedMap<PartitionId, Queue>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    lineages: SharedMap<TableId, Lineage>,
}

impl Undo {
    pub(super) fn is_empty(&self) -> bool {
        self.retention.is_none() && self.dropped.is_empty() && self.queues.is_empty() && self.lineages.is_empty()
    }

    /// The part that is in the stored catalog. The queues reach the store on their own.
    pub(super) fn stored(&self) -> Self {
        Self { queues: SharedMap::new(), ..self.clone() }
    }

    pub(super) fn since(&self, former: &Self) -> Option<UndoDiff> {
        let (dropped, lineages) = (changes(&former.dropped, &self.dropped), changes(&former.lineages, &self.lineages));
        let differs = !dropped.is_empty() || !lineages.is_empty() || self.retention != former.retention;
        differs.then_some(UndoDiff { retention: self.retention, dropped, lineages })
    }

    pub(super) fn advance(&mut self, diff: UndoDiff) {
        self.retention = diff.retention;
        apply_changes(&mut self.dropped, diff.dropped);
        apply_changes(&mut self.lineages, diff.lineages);
    }
}

/// The entries that differ, as they are `later`.
fn changes<V: Clone + PartialEq>(
    former: &SharedMap<TableId, V>,
    later: &SharedMap<TableId, V>,
) -> Vec<(TableId, Option<V>)> {
    later.changes_since(former).into_iter().map(|(id, _, now)| (*id, now.cloned())).collect()
}

fn apply_changes<V: Clone>(map: &mut SharedMap<TableId, V>, changes: Vec<(TableId, Option<V>)>) {
    for (id, now) in changes {
        match now {
            Some(now) => map.insert(id, now),
            None => map.remove(&id),
        };
    }
}

/// What leads from [`Undo`] in one stored catalog to that in a later one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct UndoDiff {
    retention: Option<Duration>,
    dropped: Vec<(TableId, Option<DroppedTable>)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    lineages: Vec<(TableId, Option<Lineage>)>,
}

/// A command about what can be undone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoChange {
    /// Sets or resets the cluster's retention.
    SetRetention { retention: Option<Duration> },
    /// Brings a dropped table back under a name.
    Undrop { table: TableId, name: TableName },
    /// Makes the drop of these tables final.
    Purge { tables: Vec<TableId> },
    /// The same for those whose retention is over.
    Expire,
    /// The store has what was superseded in each of these partitions up to a version of its table.
    Archived { through: Vec<(PartitionId, u64)> },
    /// No statement may read the versions of a table before this one.
    PurgeHistory { table: TableId, before: u64 },
}

impl ClusterState {
    /// How long the drop of a table, and a version in its journals, is kept.
    #[must_use]
    pub fn undo_retention(&self, table: &Table) -> Duration {
        let is_internal = is_internal_schema(&table.name.schema) && !table.is_dropped() && !table.is_former_layout();
        if self.cluster_version() < ClusterVersion::V3 || table.name.is_temporary() || is_internal {
            return Duration::ZERO;
        }
        let own = table.params.get(UNDO_RETENTION).and_then(|text| parse_retention(text).ok());
        // Without journals a dropped table takes local disk, so that has to be asked for.
        own.or(self.undo.retention).unwrap_or(if self.has_journals(table) { DEFAULT_RETENTION } else { Duration::ZERO })
    }

    pub(crate) fn has_journals(&self, table: &Table) -> bool {
        table.durability() == Durability::ObjectStore || self.journals_async(table)
    }

    /// Executes a command, and keeps what it supersedes. `written`: it only changes rows of this table.
    pub(super) fn execute_keeping(&mut self, command: Command, written: Option<TableId>, now_ms: u64) -> Applied {
        if self.cluster_version() < ClusterVersion::V3 {
            return self.execute(command, now_ms);
        }
        // What these put in place does not follow from what was there.
        let is_break = matches!(command, Command::Restore(_) | Command::AcceptLoss { .. });
        let before = if is_break { Vec::new() } else { self.stored_tables(written) };
        let outcome = self.execute(command, now_ms)?;
        for table in &before {
            self.queue_superseded(table);
        }
        if written.is_none() {
            self.settle_dropped(now_ms);
        }
        Ok(outcome)
    }

    pub(super) fn change_undo(&mut self, change: UndoChange, now_ms: u64) -> Applied {
        match change {
            UndoChange::SetRetention { retention } => self.undo.retention = retention,
            UndoChange::Undrop { table, name } => return self.undrop(table, name),
            UndoChange::Purge { tables } => tables.into_iter().for_each(|id| self.forget_table(id)),
            UndoChange::PurgeHistory { table, before } => self.record_purge(table, before),
            UndoChange::Expire => {
                let expired = self.dropped_tables().filter(|dropped| dropped.expires_ms() <= now_ms);
                let expired: Vec<TableId> = expired.map(|dropped| dropped.table.id).collect();
                expired.into_iter().for_each(|id| self.forget_table(id));
            }
            UndoChange::Archived { through } => {
                through.into_iter().for_each(|(partition, version)| self.dequeue(partition, version));
            }
        }
        Ok(Outcome::Done)
    }
}
