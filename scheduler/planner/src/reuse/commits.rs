//! What a distributed plan has taken from the rows of its tables, and whether commits have changed that.
use std::sync::Arc;

use ancho_control::state::Table;
use ancho_core::ids::PartitionId;
use ancho_exec::plan::{
    host::ScanPartition,
    scan::{PlacedPartition, ScanSource},
    template::Versions,
};
use datafusion::physical_plan::{ExecutionPlan, filter::FilterExec};

/// Most partitions of a table that a run compares. Planning may not have to look at all of them.
const MAX_PARTITIONS: usize = 1024;
/// What a scan may gain or lose, besides a quarter. Sizes decide what is cached or broadcast, and that cannot spill.
const SLACK_ROWS: u64 = 1000;
const SLACK_BYTES: u64 = 1 << 20;

/// Whether two versions have the same definition, and the same partitions have been written. A plan leaves the others out.
pub(super) fn have_same_layout(then: &Table, now: &Table) -> bool {
    (then.schema_version, then.params_version) == (now.schema_version, now.params_version)
        && then.partition_spec == now.partition_spec
        && now.load.is_none()
        && now.partitions.len() <= MAX_PARTITIONS
        && written(then) == written(now)
}

fn written(table: &Table) -> Vec<PartitionId> {
    table.partitions.values().filter(|partition| partition.version > 0).map(|partition| partition.id).collect()
}

/// Whether the partitions of a scan are about as large in both versions.
pub(super) fn have_similar_size(scan: &ScanSource, then: &Table, now: &Table) -> bool {
    let size = |table: &Table| {
        let read = scan.partitions.iter().filter_map(|placed| table.partitions.get(&placed.scan.partition));
        read.fold((0_u64, 0_u64), |(rows, bytes), partition| (rows + partition.rows, bytes + partition.bytes))
    };
    let (then, now) = (size(then), size(now));
    is_near(then.0, now.0, SLACK_ROWS) && is_near(then.1, now.1, SLACK_BYTES)
}

fn is_near(then: u64, now: u64, slack: u64) -> bool {
    then.abs_diff(now) <= then / 4 + slack
}

/// Whether a plan has a filter that no scan has taken. If the bounds of a column leave one value that passes it, DataFusion
/// takes the column for a constant, and drops sorts and shuffles by it.
pub(super) fn uses_bounds(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let mut open = vec![plan];
    while let Some(node) = open.pop() {
        if node.is::<FilterExec>() {
            return true;
        }
        open.extend(node.children());
    }
    false
}

/// Whether the bounds that a scan gave the planner are unchanged.
pub(super) fn have_same_bounds(scan: &ScanSource, then: &Table, now: &Table) -> bool {
    scan.statistics.column_statistics.iter().enumerate().all(|(column, given)| {
        let both = then.columns.get(column).zip(now.columns.get(column));
        (given.min_value.get_value().is_none() && given.max_value.get_value().is_none())
            || both.is_some_and(|(then, now)| then.min == now.min && then.max == now.max)
    })
}

/// The reads of `now` that differ from those of `then`. `None` if they differ in more than their commits.
pub(super) fn new_versions(then: &[PlacedPartition], now: &[PlacedPartition]) -> Option<Versions> {
    if then.len() != now.len() {
        return None;
    }
    let mut versions = Versions::new();
    for (then, now) in then.iter().zip(now).filter(|(then, now)| then != now) {
        let committed = ScanPartition { version: now.scan.version, write_id: now.scan.write_id, ..then.scan };
        // Executors cache a small table under its write IDs.
        if committed != now.scan || committed.write_id.is_none() || then.owner != now.owner || then.bucket != now.bucket
        {
            return None;
        }
        versions.insert(committed.partition, committed);
    }
    Some(versions)
}

#[cfg(test)]
mod tests {
    use ancho_core::ids::WriteId;
    use ancho_exec::plan::scan::Slot;

    use super::*;

    fn placed(id: u64, epoch: u64, version: u64, owner: &str) -> PlacedPartition {
        let write_id = Some(WriteId::new());
        PlacedPartition {
            scan: ScanPartition { partition: PartitionId(id), epoch, version, write_id, staged: None },
            owner: Slot { executor: owner.to_owned(), url: owner.to_owned() },
            bucket: None,
        }
    }

    #[test]
    fn only_commits_are_bound_into_a_plan() {
        let then = [placed(1, 1, 1, "a"), placed(2, 1, 1, "b")];
        let after = |second: PlacedPartition| new_versions(&then, &[then[0].clone(), second]);
        assert_eq!(after(then[1].clone()), Some(Versions::new()));
        let committed = placed(2, 1, 2, "b");
        assert_eq!(after(committed.clone()), Some(Versions::from([(PartitionId(2), committed.scan)])));

        let mut unnamed = committed;
        unnamed.scan.write_id = None;
        for other in [placed(3, 1, 1, "b"), placed(2, 2, 2, "b"), placed(2, 1, 2, "a"), unnamed] {
            assert_eq!(after(other.clone()), None, "{other:?}");
        }
        assert_eq!(new_versions(&then, &then[..1]), None);
    }
}
