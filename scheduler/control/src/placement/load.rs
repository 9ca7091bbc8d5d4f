//! What each live executor holds, kept up to date while partitions are being given out.
use std::collections::BTreeMap;

use ancho_core::ids::ExecutorId;

use crate::state::{ClusterState, Table};

/// Bytes that a partition weighs at least. Partitions just made hold nothing yet; without this, all of them would go
/// to whichever executor holds a few bytes less than the others.
pub(super) const LEAST_WEIGHT: u64 = 1 << 20;

/// In a table with more partitions than this each counts with their average size, so that none is looked at.
const WEIGHED_SINGLY: usize = 256;

/// Load by executor, in order of executor id.
#[derive(Debug, Clone)]
pub(super) struct Load {
    executors: BTreeMap<ExecutorId, Held>,
}

#[derive(Debug, Clone, Default)]
struct Held {
    /// Partitions of the table in hand.
    of_table: u64,
    /// Bytes of all partitions.
    weight: u64,
    /// Partitions of all tables.
    partitions: u64,
}

impl Load {
    /// Of the live executors, but for those that are being emptied, and those without disk space unless all are.
    pub(super) fn of(state: &ClusterState) -> Self {
        let mut executors: BTreeMap<ExecutorId, Held> =
            state.executors.values().filter(|e| e.may_take()).map(|e| (e.id.clone(), Held::default())).collect();
        if executors.keys().any(|id| state.has_room(id, 0)) {
            executors.retain(|id, _| state.has_room(id, 0));
        }
        let mut add = |owner: &ExecutorId, partitions: u64, bytes: u64| {
            if let Some(held) = executors.get_mut(owner) {
                held.weight = held.weight.saturating_add(partitions.saturating_mul(bytes.max(LEAST_WEIGHT)));
                held.partitions += partitions;
            }
        };
        for table in state.tables.values().filter(|table| !table.is_former_layout()) {
            if table.partitions.len() > WEIGHED_SINGLY {
                let average = table.bytes() / table.partitions.len() as u64;
                for (owner, count) in table.partitions.owners() {
                    add(owner, count as u64, average);
                }
                continue;
            }
            for partition in table.partitions.values() {
                for owner in &partition.owners {
                    add(owner, 1, partition.bytes);
                }
            }
        }
        Self { executors }
    }

    /// Turns to a table, and counts its primaries.
    pub(super) fn start_table(&mut self, table: &Table) {
        let has_followers = table.replicas() > 1;
        for (id, held) in &mut self.executors {
            held.of_table = if has_followers { 0 } else { table.partitions.count_owned_by(id) as u64 };
        }
        if has_followers {
            for primary in table.partitions.values().filter_map(|partition| partition.owners.first()) {
                if let Some(held) = self.executors.get_mut(primary) {
                    held.of_table += 1;
                }
            }
        }
    }

    pub(super) fn is_live(&self, executor: &ExecutorId) -> bool {
        self.executors.contains_key(executor)
    }

    /// Adds a new partition of the table in hand.
    pub(super) fn add_new(&mut self, executor: &ExecutorId) {
        if let Some(held) = self.executors.get_mut(executor) {
            held.of_table += 1;
            held.weight = held.weight.saturating_add(LEAST_WEIGHT);
            held.partitions += 1;
        }
    }

    /// The executor that gets this bucket of a new table.
    pub(super) fn in_turn(&self, bucket: u32) -> Option<ExecutorId> {
        self.executors.keys().nth((bucket as usize).checked_rem(self.executors.len())?).cloned()
    }

    /// The executor with the fewest partitions of the table in hand; the first by id among equals.
    pub(super) fn least_of_table(&self) -> Option<ExecutorId> {
        self.executors.iter().min_by_key(|(_, held)| held.of_table).map(|(id, _)| id.clone())
    }

    /// As [`Self::least_of_table`], among equals the one with the least weight, then with the fewest partitions.
    pub(super) fn least(&self) -> Option<ExecutorId> {
        self.executors
            .iter()
            .min_by_key(|(_, held)| (held.of_table, held.weight, held.partitions))
            .map(|(id, _)| id.clone())
    }
}
