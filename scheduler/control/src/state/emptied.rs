//! Removes emptied partitions once their history has expired.
//!
//! A former version is read from the partitions that a table has now, so one from before the removal would lack rows.
//! Therefore a *witness* stays: a partition with an expired commit that is no older than the last one of those that go.
//! It cannot go back before that commit, so such a version is refused.
use std::{sync::Arc, time::Duration};

use ancho_core::{
    ids::{PartitionId, TableId},
    release::ClusterVersion,
    snapshot::head::before,
};

use super::{
    apply::Applied,
    cluster::{ClusterState, CommitRecord, Table},
    command::Outcome,
    writes::merged_columns,
};

/// Beyond the undo retention. Owners keep a superseded version for ten minutes.
const MARGIN: Duration = Duration::from_secs(900);

/// The empty partitions of a table that no kept version needs.
#[derive(Debug, PartialEq, Eq)]
pub struct Emptied {
    /// See the module.
    pub witness: PartitionId,
    /// Each with the version of the table that its last commit made.
    pub partitions: Vec<(PartitionId, u64)>,
}

impl ClusterState {
    /// The partitions whose history expired at least `lag` ago. `None` if there are none, or none may go now.
    #[must_use]
    pub fn emptied(&self, table: &Table, now_ms: u64, lag: Duration) -> Option<Emptied> {
        let is_copied =
            self.relayout(table.id).is_some_and(|job| job.is_active()) || self.is_publishing(table.id, now_ms);
        if self.cluster_version() < ClusterVersion::V4 || table.is_hidden() || table.load.is_some() || is_copied {
            return None;
        }
        let empty = table.partitions.values().filter(|partition| partition.rows == 0);
        let mut partitions: Vec<_> = empty.filter_map(|p| Some((p.id, p.commits.last()?.table_version))).collect();
        // A commit that a restore of the cluster took from a disk has no version, and may be recent.
        partitions.retain(|(_, last)| *last > 0);
        if partitions.is_empty() {
            return None;
        }
        let retention = if self.keeps_history(table) { self.undo_retention(table) } else { Duration::ZERO };
        let horizon_ms = before(now_ms, retention + MARGIN + lag);
        let stored = self.backup(table.id).map_or(table.version, |backup| backup.version);
        let has_expired =
            |commit: &&CommitRecord| commit.at_ms <= horizon_ms && (1..=stored).contains(&commit.table_version);
        let candidates = table.partitions.values().filter_map(|partition| {
            Some((partition.commits.iter().rfind(has_expired)?.table_version, partition.rows > 0, partition.id))
        });
        let (expired, _, witness) = candidates.max()?;
        partitions.retain(|(id, last)| *id != witness && *last <= expired);
        (!partitions.is_empty()).then_some(Emptied { witness, partitions })
    }

    /// Removes those of `wanted` that never had a commit, or are [emptied](Self::emptied).
    pub(super) fn drop_empty_partitions(&mut self, table: TableId, wanted: &[PartitionId], now_ms: u64) -> Applied {
        let emptied = self.tables.get(&table).and_then(|table| self.emptied(table, now_ms, Duration::ZERO));
        let emptied = emptied.map(|emptied| emptied.partitions).unwrap_or_default();
        for id in wanted {
            if emptied.binary_search_by_key(id, |(id, _)| *id).is_ok() {
                self.drop_emptied(table, *id);
            } else {
                self.drop_if_empty(table, *id);
            }
        }
        Ok(Outcome::Done)
    }

    /// Its ID is not used again, so what is staged in it cannot be committed.
    fn drop_emptied(&mut self, table: TableId, id: PartitionId) {
        let remove = |table: &mut Arc<Table>| {
            let table = Arc::make_mut(table);
            let dropped = table.partitions.remove(&id);
            table.columns = merged_columns(table);
            dropped
        };
        let Some(dropped) = self.tables.get_mut(&table).and_then(remove) else { return };
        // A backup must not get a second partition with its key.
        if let Some(backup) = self.backups.stored.tables.get_mut(&table) {
            Arc::make_mut(backup).partitions.remove(&id);
        }
        if let Some(newest) = self.snapshots.published.get_mut(&table).and_then(|all| all.last_mut()) {
            Arc::make_mut(newest).partitions.remove(&id);
        }
        self.forget_loaded_by(&dropped.owners, id);
        self.moves.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ancho_core::{
        error::{Error, ErrorKind},
        ids::{RequestId, WriteId},
        snapshot::{SnapshotLocation, StoredObject},
    };

    use super::*;
    use crate::state::{
        BackupChange, Command, Request, StagedPart,
        testing::{Cluster, new_table, write},
        violations,
    };

    const HOUR_MS: u64 = 3_600_000;

    fn at(cluster: &mut Cluster, hour: u64, command: Command) {
        cluster.0.apply(Request { id: RequestId::new(), now_ms: hour * HOUR_MS, command }).outcome.unwrap();
        assert_eq!(violations(&cluster.0), Vec::<String>::new());
    }

    /// Four partitions get rows in hour 1. The first three lose them in hour 2.
    fn emptied_table(version: ClusterVersion) -> (Cluster, TableId) {
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::RaiseClusterVersion { to: version });
        let table = cluster.create(new_table("t", 4, &["a"]));
        cluster.load_all();
        let parts = (0..4).map(|number| cluster.part(table, number, 5)).collect();
        at(&mut cluster, 1, write(table, WriteId::new(), parts));
        let delete = |number| StagedPart { deleted: 5, base: Some(1), ..cluster.part(table, number, 0) };
        let parts = (0..3).map(delete).collect();
        at(&mut cluster, 2, write(table, WriteId::new(), parts));
        (cluster, table)
    }

    /// Asks to remove all partitions, and returns the rows of those that stay.
    fn drop_all(cluster: &mut Cluster, table: TableId, hour: u64) -> Vec<u64> {
        let partitions = cluster.0.tables[&table].partitions.keys().copied().collect();
        at(cluster, hour, Command::DropEmptyPartitions { table, partitions });
        cluster.0.tables[&table].partitions.values().map(|partition| partition.rows).collect()
    }

    #[test]
    fn emptied_partitions_go_and_no_version_is_read_without_them() {
        let (mut old, table) = emptied_table(ClusterVersion::V3);
        assert_eq!(drop_all(&mut old, table, 3), [0, 0, 0, 5]);

        let (mut cluster, table) = emptied_table(ClusterVersion::V4);
        let snapshot = cluster.0.clone();
        let version = |cluster: &Cluster, number: u64, hour: u64| {
            cluster.0.table_as_of(&cluster.0.tables[&table], number, hour * HOUR_MS, Duration::from_secs(570))
        };
        assert_eq!(drop_all(&mut cluster, table, 2), [0, 0, 0, 5]);
        assert_eq!(drop_all(&mut cluster, table, 3), [0, 5], "only an empty partition can be the witness");
        assert_eq!(version(&cluster, 1, 3).unwrap_err().kind, ErrorKind::NotFound);
        assert_eq!(version(&cluster, 2, 3).unwrap().rows(), 5);
        assert_eq!(cluster.0.as_of(&snapshot).tables[&table].partitions.len(), 2, "what a transaction reads");

        let insert = write(table, WriteId::new(), vec![cluster.part(table, 1, 1)]);
        at(&mut cluster, 4, insert);
        assert_eq!(drop_all(&mut cluster, table, 4), [0, 6]);
        assert_eq!(drop_all(&mut cluster, table, 5), [6]);
        assert_eq!(version(&cluster, 1, 5).unwrap_err().kind, ErrorKind::NotFound);
    }

    #[test]
    fn a_partition_that_was_emptied_at_an_unknown_version_stays() {
        let (mut cluster, table) = emptied_table(ClusterVersion::V4);
        let id = cluster.partition(table, 0).id;
        let live = Arc::make_mut(cluster.0.tables.get_mut(&table).unwrap());
        live.partitions.update(id, |partition| partition.commits.last_mut().unwrap().table_version = 0);
        assert_eq!(drop_all(&mut cluster, table, 3), [0, 0, 5]);
        assert_eq!(cluster.partition(table, 0).id, id);
    }

    #[test]
    fn a_concurrent_write_keeps_its_partition_or_is_routed_again() {
        let (mut cluster, table) = emptied_table(ClusterVersion::V4);
        let [early, late] = [0, 1].map(|number| write(table, WriteId::new(), vec![cluster.part(table, number, 7)]));
        at(&mut cluster, 3, early);
        assert_eq!(drop_all(&mut cluster, table, 3), [7, 5]);
        assert_eq!(Error::from(cluster.refused(late)).kind, ErrorKind::StaleRoute);
    }

    #[test]
    fn a_partition_stays_for_the_undo_retention_and_leaves_the_backup_too() {
        let (mut cluster, table) = emptied_table(ClusterVersion::V4);
        let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
        cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
        let live = &cluster.0.tables[&table];
        let manifests = live.partitions.keys().map(|id| (*id, StoredObject::of("manifest".into(), b"{}"))).collect();
        let backup = cluster.0.new_backup(live, &location, manifests, 2 * HOUR_MS);
        cluster.ok(Command::Backups(Box::new(BackupChange::Record(vec![backup]))));

        assert_eq!(drop_all(&mut cluster, table, 26), [0, 0, 0, 5]);
        assert_eq!(drop_all(&mut cluster, table, 27), [0, 5]);
        assert_eq!(cluster.0.backup(table).unwrap().partitions.len(), 2);
    }
}
