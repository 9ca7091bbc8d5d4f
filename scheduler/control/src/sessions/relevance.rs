//! Whether a state differs from a former one in anything that a duty of the leader depends on. Each answer costs what
//! changed, so that a commit makes no duty walk all partitions. Pure.
use std::sync::Arc;

use ancho_core::ids::TableId;

use crate::state::{ClusterState, Partition, Table};

/// Writes count for the balance once they have changed this part of all bytes, or of a mebibyte per partition.
const DRIFT: u64 = 64;

/// Executors or moves differ.
pub(super) fn moves_differ(former: &ClusterState, state: &ClusterState) -> bool {
    state.moves != former.moves
        || state.rooms != former.rooms
        || state.departures != former.departures
        || !state.executors.changes_since(&former.executors).is_empty()
}

/// Anything differs that decides who should own a partition.
pub(super) fn layout_differs(former: &ClusterState, state: &ClusterState) -> bool {
    let same_table = |before: &Table, after: &Table| {
        before.params == after.params
            && before.schema_version == after.schema_version
            && before.load.is_some() == after.load.is_some()
    };
    let same_partition = |before: &Partition, after: &Partition| {
        before.epoch == after.epoch
            && before.owners == after.owners
            && before.eligible == after.eligible
            // An asynchronous journal comes and goes with the writes, and matters only once nobody serves.
            && (before.journal.is_some() == after.journal.is_some() || state.serving_owner(after).is_some())
    };
    moves_differ(former, state)
        || state.cluster_version() != former.cluster_version()
        || state.tables.keys().any(|table| snapshot_differs(former, state, *table))
        || state.tables_changed_since(former).iter().any(|change| {
            !change.before.zip(change.after).is_some_and(|(before, after)| same_table(before, after))
                || !change.partitions().into_iter().all(|(_, a, b)| a.zip(b).is_some_and(|(a, b)| same_partition(a, b)))
        })
}

/// The layout differs, or the sizes of partitions by enough to call for moves.
pub(super) fn balance_differs(former: &ClusterState, state: &ClusterState) -> bool {
    if layout_differs(former, state) {
        return true;
    }
    let bytes = |partition: Option<&Partition>| partition.map_or(0, |partition| partition.bytes);
    let changes = state.tables_changed_since(former);
    let drift = changes.iter().flat_map(|change| change.partitions()).map(|(_, a, b)| bytes(a).abs_diff(bytes(b)));
    let all = state.tables.values().map(|table| table.bytes().max((table.partitions.len() as u64) << 20));
    drift.fold(0, u64::saturating_add) > all.fold(0, u64::saturating_add) / DRIFT
}

/// The newest snapshot of a table is another one, or was edited.
pub(super) fn snapshot_differs(former: &ClusterState, state: &ClusterState, table: TableId) -> bool {
    former.snapshots.newest(table).map(Arc::as_ptr) != state.snapshots.newest(table).map(Arc::as_ptr)
}

#[cfg(test)]
mod tests {
    use ancho_core::ids::WriteId;

    use super::*;
    use crate::state::{
        Command,
        testing::{Cluster, id, new_table, write},
    };

    #[test]
    fn a_small_commit_gives_no_duty_anything_to_do() {
        let mut cluster = Cluster::with_executors(&["a", "b"]);
        let empty = cluster.0.clone();
        let table = cluster.create(new_table("t", 4, &["a", "b"]));
        assert!(layout_differs(&empty, &cluster.0));
        let former = cluster.0.clone();
        let differs = |state: &ClusterState| {
            [moves_differ, layout_differs, balance_differs].map(|differs| differs(&former, state))
        };
        cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
        assert_eq!(differs(&cluster.0), [false, false, false]);
        cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 1 << 20)]));
        assert_eq!(differs(&cluster.0), [false, false, true]);
        cluster.ok(Command::ExecutorDown { executor: id("a"), incarnation: "1".into() });
        assert_eq!(differs(&cluster.0), [true, true, true]);
    }
}
