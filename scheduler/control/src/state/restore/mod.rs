//! Rebuilds the state from a catalog out of the object store, from the disks of executors, or from both.
//!
//! The catalog replaces the tables. Then each table is reconciled with the replicas on the disks (`adopt`).
mod adopt;
mod copy;
mod relocate;
mod tables;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ancho_core::{
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, TableId},
    recovery::{Inventory, Seen, Timeline},
    source::remote::RemoteKind,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::relocate::Relocation;
use super::{
    catalog::Catalog,
    cluster::{ClusterState, Executor, Liveness, Table},
    refreshes::Refreshes,
    written::Written,
};

/// Added to the epoch of snapshot leases, since the heads in the store may have seen later ones than this state.
const LEASE_EPOCH_GAP: u64 = 1 << 20;

/// What a state is rebuilt from.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Restore {
    /// The ID of the timeline that begins if the catalog is taken.
    pub timeline: Uuid,
    /// The newest catalog in the store, unless the state descends from it.
    pub catalog: Option<Catalog>,
    /// The store has a catalog, so journals hold every acknowledged write and are preferred to disks that are ahead.
    pub trusts_journals: bool,
    /// The disks of the executors that answered.
    pub inventories: Vec<Inventory>,
}

/// What a restore did, and could not do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreReport {
    /// Partitions that were taken from a disk at a newer version.
    pub adopted: BTreeSet<PartitionId>,
    /// Partitions whose rows are on none of the disks, so that they come from a journal or snapshot.
    pub from_store: BTreeSet<PartitionId>,
    /// Partitions whose rows are nowhere, with the reason.
    pub missing: BTreeMap<PartitionId, String>,
    /// Losses that the operator has to accept.
    pub losses: Vec<String>,
    /// What else the operator should know.
    pub notes: Vec<String>,
}

impl ClusterState {
    /// Applies a restore. Proposers call it on a copy of the state to learn the report.
    ///
    /// # Errors
    /// The catalog is of another cluster and this one is in use, or needs a newer cluster version. Nothing changes then.
    pub fn restore(&mut self, restore: Restore, now_ms: u64) -> Result<RestoreReport> {
        let Restore { timeline, catalog, trusts_journals, mut inventories } = restore;
        let mut report = RestoreReport::default();
        let mut next_timeline = None;
        if let Some(catalog) = catalog {
            self.check_catalog(&catalog)?;
            report.losses = self.changes_missing_in(&catalog);
            next_timeline = Some(Timeline {
                id: timeline,
                began_ms: now_ms,
                after_revision: catalog.revision,
                after_table: TableId(catalog.cluster.next_table),
                after_partition: PartitionId(catalog.cluster.next_partition),
            });
            self.take_catalog(catalog);
        }
        inventories.retain(|inventory| {
            let own = self.is_own_cluster(&inventory.cluster_id);
            if !own {
                let Inventory { url, cluster_id, .. } = inventory;
                report.notes.push(format!("executor {url} belongs to cluster {cluster_id} and is left out"));
            }
            own
        });
        report.notes.extend(tables::outdated(self, &inventories));
        let swapped = tables::adopt_layouts(self, &inventories, trusts_journals);
        self.release_all_layouts();
        // Only these may rejoin: for the others a later refusal is news.
        let diverged = |disk: &&Inventory| {
            let continues = |seen: &Seen| next_timeline.is_none() && self.history().continues(self.revision, seen);
            disk.seen.as_ref().is_some_and(|seen| !continues(seen))
        };
        let rejoining: BTreeSet<&ExecutorId> = inventories.iter().filter(diverged).map(|disk| &disk.executor).collect();
        inventories.iter().for_each(|inventory| self.admit(inventory, rejoining.contains(&inventory.executor)));
        if next_timeline.is_some() {
            self.fall_back_to_backups(&inventories, &mut report);
        }
        adopt::reconcile(self, &inventories, rejoining, trusts_journals, now_ms, &mut report);
        report.losses.extend(tables::incomplete(self, &swapped));
        // A slot moves on also while its table is idle, so it may be past the restored position. The leader copies again.
        let tables = &self.tables;
        self.positions.retain(|id, _| !tables.get(id).is_some_and(|table| follows_slot(table)));
        if let Some(timeline) = next_timeline {
            self.recovery.history.begin(timeline);
            if self.is_copy() {
                self.pause_sources();
            }
        }
        for replica in inventories.iter().flat_map(|inventory| &inventory.replicas) {
            self.next_partition = self.next_partition.max(replica.partition.0);
            self.next_table = self.next_table.max(replica.table.unwrap_or_default().0);
        }
        self.last_changes.clear();
        self.unverify_sequences();
        // Tables may have come back from different moments.
        self.invalidate_foreign_keys(|_, _| true);
        self.snapshots.last_epoch += LEASE_EPOCH_GAP;
        // Those that did not answer say so again when they are back.
        self.recovery.waiting.clear();
        Ok(report)
    }

    fn check_catalog(&self, catalog: &Catalog) -> Result<()> {
        self.require(catalog.cluster.version, "this catalog")?;
        if catalog.cluster.id != self.cluster_id && !self.is_blank() {
            return Err(Error::conflict(format!(
                "the catalog is of cluster {}, and this cluster has had tables of its own; restore into schedulers \
                 with empty data directories",
                catalog.cluster.id
            )));
        }
        Ok(())
    }

    /// What was done here after this state and the catalog parted.
    fn changes_missing_in(&self, catalog: &Catalog) -> Vec<String> {
        let Some(fork) = self.history().fork(&catalog.cluster.history.ids()) else { return Vec::new() };
        let changed = self.listed().filter(|table| {
            let mut commits = table.partitions.values().filter_map(|partition| partition.commits.last());
            table.id > fork.after_table || commits.any(|commit| commit.at_ms >= fork.began_ms)
        });
        changed
            .map(|table| format!("table {} was created or changed on the older state; that is discarded", table.name))
            .collect()
    }

    fn take_catalog(&mut self, Catalog { revision, cluster, backups, tables, positions, undo, counters }: Catalog) {
        if cluster.id != self.cluster_id {
            let own = std::mem::replace(&mut self.cluster_id, cluster.id);
            self.recovery.aliases.insert(own.clone());
            self.recovery.group_id.get_or_insert(own);
        }
        self.recovery.aliases.extend(cluster.aliases);
        self.revision = self.revision.max(revision + 1);
        self.recovery.history = cluster.history;
        self.recovery.history.restored_at = self.revision;
        self.recovery.adopted.clear();
        self.recovery.original = cluster.original;
        self.next_table = self.next_table.max(cluster.next_table);
        self.next_partition = self.next_partition.max(cluster.next_partition);
        let last_epoch = self.snapshots.last_epoch.max(cluster.snapshots.last_epoch);
        (self.tables, self.snapshots, self.awaited) = (tables, cluster.snapshots, cluster.awaited);
        self.snapshots.last_epoch = last_epoch;
        self.snapshots.leases.values_mut().for_each(|lease| lease.holder = None);
        self.moves.clear();
        self.troubles.clear();
        self.positions = positions;
        self.sequence_counters = counters;
        self.undo = undo;
        self.backups = super::backups::Backups::of(backups);
        self.objects = cluster.objects;
        self.accounts = cluster.accounts;
        self.grants = cluster.grants;
        self.upgrade_grants(cluster.version);
        self.policies = cluster.policies;
        // Those of the discarded state still have to be released.
        self.subscriptions.extend(cluster.subscriptions);
        self.refreshes = Refreshes::default();
        self.written = Written::default();
        self.commit_log = Default::default();
        for (id, executor) in cluster.executors {
            self.executors.get_or_insert_with(id, || executor);
        }
        for executor in self.executors.values_mut() {
            executor.loaded.clear();
            executor.hindered.clear();
        }
    }

    /// Lets an executor rejoin. Until it has, it counts as restarting, so that its partitions are not given away.
    fn admit(&mut self, inventory: &Inventory, rejoins: bool) {
        let Inventory { executor: id, url, seen, .. } = inventory;
        self.recovery.adopted.extend(seen.as_ref().filter(|_| rejoins).map(|seen| (id.clone(), seen.timeline())));
        let executor = self.executors.get_or_insert_with(id.clone(), || Executor {
            id: id.clone(),
            incarnation: String::new(),
            url: url.clone(),
            release: Default::default(),
            plan_key: String::new(),
            streams: 1,
            zone: String::new(),
            liveness: Liveness::Down,
            loaded: BTreeMap::new(),
            hindered: BTreeMap::new(),
            draining: false,
            stopped: false,
        });
        executor.stopped |= executor.liveness == Liveness::Down;
    }
}

/// Whether a table follows a replication slot of PostgreSQL.
fn follows_slot(table: &Table) -> bool {
    let spec = table.dataset.as_ref().filter(|_| table.is_streamed()).and_then(|dataset| dataset.spec().ok());
    spec.is_some_and(|spec| spec.source.remote().is_some_and(|remote| remote.kind == RemoteKind::Postgres))
}
