//! How many partitions share what is given to a table, or to all. Pure.
use std::collections::HashMap;

use ancho_core::ids::{PartitionId, TableId};

use super::{Assignment, Duty};

/// Counts of the partitions that this executor owns.
#[derive(Debug, Clone, Default)]
pub(super) struct Shares {
    /// The table of each, and whether it counts as keyed.
    members: HashMap<PartitionId, (TableId, bool)>,
    of_table: HashMap<TableId, usize>,
    keyed: usize,
    /// Members that came or went since all were given their shares.
    turnover: usize,
}

impl Shares {
    /// Counts a partition as it is assigned now.
    pub(super) fn set(&mut self, id: PartitionId, assignment: Option<&Assignment>) {
        let member = assignment.filter(|assignment| assignment.duty == Duty::Hold).map(|assignment| {
            let keyed = !assignment.settings.primary_key.is_empty();
            (assignment.table_id, keyed && assignment.tuning.key_memory_bytes.is_none())
        });
        if self.members.get(&id) == member.as_ref() {
            return;
        }
        self.turnover += 1;
        if let Some((table, keyed)) = self.members.remove(&id) {
            self.keyed -= usize::from(keyed);
            if let Some(count) = self.of_table.remove(&table).filter(|count| *count > 1) {
                self.of_table.insert(table, count - 1);
            }
        }
        if let Some((table, keyed)) = member {
            self.members.insert(id, (table, keyed));
            self.keyed += usize::from(keyed);
            *self.of_table.entry(table).or_default() += 1;
        }
    }

    /// The partitions of a table; at least one.
    pub(super) fn of_table(&self, table: TableId) -> usize {
        self.of_table.get(&table).copied().unwrap_or(1)
    }

    /// Whether it owns a partition of a table.
    pub(super) fn holds(&self, table: TableId) -> bool {
        self.of_table.contains_key(&table)
    }

    /// Partitions that keep an index of keys and have no memory of their own for it.
    pub(super) fn keyed(&self) -> usize {
        self.keyed
    }

    /// Whether more than one in `one_in` came or went. If so, the caller gives all their shares anew.
    pub(super) fn take_turnover(&mut self, one_in: usize) -> bool {
        let due = self.turnover > self.members.len() / one_in;
        if due {
            self.turnover = 0;
        }
        due
    }
}
