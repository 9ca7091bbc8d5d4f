//! The partitions that a table had before a swap.
//!
//! They stay on their executors as a hidden table, for running queries, open transactions and time travel. After that their
//! journals are kept like those of a dropped table.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    ids::{ExecutorId, TableId},
};
use serde::{Deserialize, Serialize};

use super::FORMER_SCHEMA;
use crate::state::{
    ClusterState, Liveness, Table,
    undo::{Point, Stamp},
};

/// As long as owners keep a superseded version.
const KEEP_MS: u64 = 600_000;

/// A swap of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::state) struct LayoutChange {
    at: Stamp,
    /// Has the partitions of before, unless it has expired.
    former: TableId,
}

impl ClusterState {
    /// The version that a table's last swap made; 0 without one.
    #[must_use]
    pub fn layout_since(&self, table: TableId) -> u64 {
        self.layout_changes(table).last().map_or(0, |change| change.at.version)
    }

    /// How many of a table's versions swaps have made, as far as these are remembered.
    #[must_use]
    pub fn swap_count(&self, table: TableId) -> u64 {
        self.layout_changes(table).len() as u64
    }

    /// The former layouts of a table that are kept, on executors or in a store.
    #[must_use]
    pub fn former_layouts(&self, table: TableId) -> Vec<Arc<Table>> {
        self.layout_changes(table).iter().filter_map(|change| self.live_or_dropped(change.former)).cloned().collect()
    }

    /// The former layout that a table had at a point, and when that ended; `None` if it had its present one.
    ///
    /// # Errors
    /// `NotFound` if it is not kept.
    pub fn layout_at(&self, table: &Table, point: Point) -> Result<Option<(&Arc<Table>, u64)>> {
        let next = self.layout_changes(table.id).iter().find(|change| change.at.is_after(point));
        let Some(next) = next else { return Ok(None) };
        let former = self.live_or_dropped(next.former).ok_or_else(|| {
            Error::not_found(format!(
                "that version of table {} has expired: the table was repartitioned at version {}",
                table.name, next.at.version
            ))
        })?;
        Ok(Some((former, next.at.at_ms)))
    }

    /// The former layouts on executors, each with the time at which it is to be released.
    pub fn held_layouts(&self) -> impl Iterator<Item = (TableId, u64)> {
        self.objects.layouts.values().flatten().filter_map(|change| {
            let is_lost = self.is_lost_layout(self.tables.get(&change.former)?);
            Some((change.former, if is_lost { 0 } else { change.at.at_ms.saturating_add(KEEP_MS) }))
        })
    }

    /// Nobody should have to recover it, or wait for it to remove an executor.
    fn is_lost_layout(&self, former: &Table) -> bool {
        let has_left = |id: &ExecutorId| {
            self.executors.get(id).is_none_or(|owner| owner.liveness == Liveness::Down)
                && self.listed().all(|table| table.partitions.count_owned_by(id) == 0)
        };
        let has_damage = |id: &ExecutorId| {
            let mut hindered = self.executors.get(id).into_iter().flat_map(|owner| owner.hindered.keys());
            hindered.any(|partition| former.partitions.get(partition).is_some_and(|p| self.reports_damage(id, p)))
        };
        former.partitions.owners().any(|(id, _)| has_left(id) || has_damage(id))
    }

    fn layout_changes(&self, table: TableId) -> &[LayoutChange] {
        self.objects.layouts.get(&table).map(Vec::as_slice).unwrap_or_default()
    }

    pub(in crate::state) fn retire_layout(&mut self, old: &Table, at: Stamp) {
        self.next_table += 1;
        let id = TableId(self.next_table);
        // With the next schema version, owners refuse the writes that are still on their way as stale.
        let (name, schema_version) = (old.hidden_name(FORMER_SCHEMA), old.schema_version + 1);
        self.tables.insert(id, Arc::new(Table { id, name, schema_version, dataset: None, ..old.clone() }));
        if let Some(backup) = self.backup(old.id).filter(|backup| backup.version >= self.layout_since(old.id)) {
            let backup = Arc::new(Table { id, ..Table::clone(backup) });
            self.backups.stored.tables.insert(id, backup);
        }

        let mut layouts = std::mem::take(&mut self.objects_mut().layouts);
        layouts.retain(|table, _| self.live_or_dropped(*table).is_some());
        let changes = layouts.entry(old.id).or_default();
        // The last expired one marks where the history ends.
        let expired = changes.iter().take_while(|change| self.live_or_dropped(change.former).is_none()).count();
        changes.drain(..expired.saturating_sub(1));
        changes.push(LayoutChange { at, former: id });
        self.objects_mut().layouts = layouts;
    }

    /// Frees the executors of a former layout.
    pub(in crate::state) fn release_layout(&mut self, id: TableId) {
        let Some(former) = self.tables.get(&id).filter(|table| table.is_former_layout()).cloned() else { return };
        let change = self.objects.layouts.values().flatten().find(|change| change.former == id).copied();
        if let Some(change) = change.filter(|_| former.is_journaled() && self.keeps_history(&former)) {
            self.keep_journals(&former, change.at.at_ms);
        }
        self.remove_table(id);
    }

    /// Removes all copies and former layouts from the executors, so that a restore does not look for their rows.
    pub(in crate::state) fn release_all_layouts(&mut self) {
        let hidden = self.tables.values().filter(|table| table.layout_owner().is_some());
        for id in hidden.map(|table| table.id).collect::<Vec<_>>() {
            self.release_layout(id);
            self.remove_table(id);
        }
        self.relayouts = Default::default();
    }
}
