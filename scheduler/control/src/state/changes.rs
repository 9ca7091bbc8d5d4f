//! Which tables and partitions differ between two states, at the cost of the difference.
use std::sync::Arc;

use ancho_core::ids::{PartitionId, TableId};

use super::cluster::{ClusterState, Partition, Table};

/// A table that was created, dropped or touched.
#[derive(Debug, Clone, Copy)]
pub struct TableChange<'a> {
    /// Which.
    pub id: TableId,
    /// As it was; `None` if it is new.
    pub before: Option<&'a Arc<Table>>,
    /// As it is; `None` if it was dropped.
    pub after: Option<&'a Arc<Table>>,
}

impl<'a> TableChange<'a> {
    /// The partitions that differ, by id, each as it was and as it is.
    #[must_use]
    pub fn partitions(&self) -> Vec<(&'a PartitionId, Option<&'a Partition>, Option<&'a Partition>)> {
        match (self.before, self.after) {
            (Some(before), Some(after)) => after.partitions.changes_since(&before.partitions),
            (Some(before), None) => before.partitions.iter().map(|(id, p)| (id, Some(p), None)).collect(),
            (None, Some(after)) => after.partitions.iter().map(|(id, p)| (id, None, Some(p))).collect(),
            (None, None) => Vec::new(),
        }
    }
}

impl ClusterState {
    /// The tables that the two states do not share. One of them may still be equal in both.
    #[must_use]
    pub fn tables_changed_since<'a>(&'a self, former: &'a Self) -> Vec<TableChange<'a>> {
        let mut changes = Vec::new();
        let mut old = former.tables.iter().peekable();
        let dropped =
            |(id, table): (&TableId, &'a Arc<Table>)| TableChange { id: *id, before: Some(table), after: None };
        for (id, table) in &self.tables {
            while let Some(gone) = old.next_if(|(other, _)| *other < id) {
                changes.push(dropped(gone));
            }
            let before = old.next_if(|(other, _)| *other == id).map(|(_, table)| table);
            if before.is_none_or(|before| !Arc::ptr_eq(before, table)) {
                changes.push(TableChange { id: *id, before, after: Some(table) });
            }
        }
        changes.extend(old.map(dropped));
        changes
    }
}
