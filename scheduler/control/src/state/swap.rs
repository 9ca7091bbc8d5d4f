//! A table takes the definition and the rows of its copy, and keeps its ID. From cluster version 4 on.
//!
//! The copy is a pending table. Its step gives it the table's name and hides the original, so that the transaction's later
//! writes and steps concern an ordinary new table. At the end of the commit the original takes over what the copy has by
//! then, and its own partitions become a former layout, which serves its history.
use std::sync::Arc;

use ancho_core::{
    alter::ColumnChange,
    error::{Error, Result},
    ids::{TableId, WriteId},
    table_options::cold::is_of_cold_tier,
};
use serde::{Deserialize, Serialize};

use super::{
    Alteration, ClusterState, KEEP_COMMITS, Table, TableName,
    definitions::{Step, is_pending_schema, pending_schema},
    undo::Stamp,
};

/// The parameter of an uncommitted copy that has the ID of its original. It is not a table option.
pub const COPY_OF: &str = "__ancho_copy_of";

/// Puts a pending copy in the place of a table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TableSwap {
    pub copy: TableId,
    /// The table that was copied, which may be an earlier copy.
    pub former: TableId,
    /// Those of `former` when it was copied.
    pub schema_version: u64,
    pub params_version: u64,
    /// What became of its columns. No owner makes this change.
    pub change: ColumnChange,
    /// Names the change in the table's history.
    pub write_id: WriteId,
}

impl Table {
    /// The ID that it has once its transaction has committed.
    #[must_use]
    pub fn committed_id(&self) -> TableId {
        self.params.get(COPY_OF).and_then(|id| id.parse().ok()).map_or(self.id, TableId)
    }
}

impl ClusterState {
    pub(super) fn swap_in(&mut self, swap: &TableSwap) -> Result<()> {
        let former = Arc::clone(self.existing_table(swap.former)?);
        if (former.schema_version, former.params_version) != (swap.schema_version, swap.params_version) {
            return Err(Error::conflict(format!("table {} was altered while it was copied", former.name)));
        }
        let copy = self.tables.get_mut(&swap.copy).filter(|copy| is_pending_schema(&copy.name.schema));
        let copy = copy.ok_or_else(|| Error::conflict(format!("the copy of table {} has expired", former.name)))?;
        Arc::make_mut(copy).name = former.name.clone();
        // The original is needed again if the copy is dropped.
        let name = TableName { schema: pending_schema("replaced", false), table: former.name.table.clone() };
        self.tables.insert(former.id, Arc::new(Table { name, ..Table::clone(&former) }));
        self.move_table_objects(former.id, swap.copy);
        for part in swap.change.parts() {
            self.follow_column(swap.copy, &part);
        }
        Ok(())
    }

    /// Gives one table what is stored under the ID of another.
    fn move_table_objects(&mut self, from: TableId, to: TableId) {
        self.forget_comments(to);
        let comments = self.objects.comments.get(&from).cloned();
        self.objects_mut().comments.extend(comments.map(|comments| (to, comments)));
        self.move_foreign_keys(from, to);
    }

    /// Gives the originals of a transaction what their last copies have. `before` is the state without its commit.
    pub(super) fn settle_swaps(&mut self, before: &Self, steps: &[Step], now_ms: u64) -> Result<()> {
        let swaps: Vec<&TableSwap> =
            steps.iter().filter_map(|step| if let Step::Swap(swap) = step { Some(&**swap) } else { None }).collect();
        for first in swaps.iter().filter(|swap| swaps.iter().all(|earlier| earlier.copy != swap.former)) {
            let (id, mut last, mut changes) = (first.former, first.copy, vec![first.change.clone()]);
            while let Some(swap) = swaps.iter().find(|swap| swap.former == last) {
                changes.extend(self.existing_table(last)?.alterations.iter().map(|made| made.change.clone()));
                changes.push(swap.change.clone());
                self.remove_table(last);
                last = swap.copy;
            }
            let committed = before.existing_table(id)?;
            let original = Arc::new(Table { name: committed.name.clone(), ..Table::clone(self.existing_table(id)?) });
            let Ok(copy) = self.existing_table(last).cloned() else {
                self.forget_table(last);
                self.tables.insert(id, original);
                self.retire_table(id);
                continue;
            };
            if self.is_publishing(id, now_ms) {
                return Err(Error::conflict(format!("a snapshot of table {} is being made", original.name)));
            }
            // The transaction may have written to the original before it copied it.
            self.tables.insert(id, Arc::clone(&original));
            if let Some(stored) = before.stored_table(id) {
                self.queue_superseded(stored);
            }
            self.take_copy(&original, &copy, (ColumnChange::list(changes), first.write_id), now_ms);
        }
        Ok(())
    }

    fn take_copy(&mut self, old: &Table, copy: &Table, (change, write_id): (ColumnChange, WriteId), now_ms: u64) {
        let (id, at) = (old.id, Stamp { version: old.version + 1, at_ms: now_ms });
        let mut table = Table {
            id,
            version: at.version,
            schema_version: old.schema_version.max(copy.schema_version) + 1,
            params_version: old.params_version.max(copy.params_version) + 1,
            alterations: old.alterations.clone(),
            ..copy.clone()
        };
        table.params.remove(COPY_OF);
        // The copy had no cold tier, since the files would have landed in the directory of another ID.
        for (name, value) in old.params.iter().filter(|(name, _)| is_of_cold_tier(name)) {
            table.params.entry(name.clone()).or_insert_with(|| value.clone());
        }
        table.remember_alteration(Alteration { version: at.version, write_id, change, before: old.schema.clone() });
        // Owners may still have to make those of the copy.
        for later in copy.alterations.iter().rev().take(KEEP_COMMITS - 1).rev() {
            table.remember_alteration(Alteration { version: at.version, ..later.clone() });
        }
        // In the table's history, the swap has written all partitions.
        for commit in table.partitions.values_mut().flat_map(|partition| &mut partition.commits) {
            (commit.table_version, commit.at_ms) = (at.version, at.at_ms);
        }
        self.forget_relayout(id);
        self.move_table_objects(copy.id, id);
        self.forget_comments(copy.id);
        let position = self.positions.remove(&copy.id);
        self.positions.remove(&id);
        self.positions.extend(position.map(|position| (id, position)));
        self.tables.remove(&copy.id);
        self.tables.insert(id, Arc::new(table));
        self.retire_layout(old, at);
        if let Some(newest) = self.snapshots.published.get_mut(&id).and_then(|published| published.last_mut()) {
            Arc::make_mut(newest).partitions.clear();
        }
        self.log_commit(id, now_ms, std::iter::empty());
        if copy.partitions.values().any(|partition| partition.version > 0) {
            self.record_first_write(id, now_ms);
        }
    }
}
