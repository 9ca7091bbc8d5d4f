//! The part of the cluster state that is kept in the object store, and the difference between two of its revisions.
//!
//! It holds the hashes of passwords and API keys. Credentials of sources are only references to the environment.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    ids::{ExecutorId, PartitionId, TableId},
    recovery::History,
    release::ClusterVersion,
    snapshot::address::Address,
};
use serde::{Deserialize, Serialize};

use super::{
    backups::{SharedCommit, StoredBackups},
    cluster::{Awaited, ClusterState, Executor, Liveness, Table},
    positions::Subscription,
    snapshots::Snapshots,
};

/// All tables at one revision, so it has every write either whole or not at all.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalog {
    pub(super) revision: u64,
    pub(super) cluster: Cluster,
    pub(super) tables: BTreeMap<TableId, Arc<Table>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) positions: BTreeMap<TableId, String>,
    #[serde(default, skip_serializing_if = "StoredBackups::is_empty")]
    pub(super) backups: StoredBackups,
    #[serde(default, skip_serializing_if = "super::undo::Undo::is_empty")]
    pub(super) undo: super::undo::Undo,
    #[serde(default, skip_serializing_if = "super::generation::Counters::is_empty")]
    pub(super) counters: super::generation::Counters,
}

/// Everything but the tables. Writes do not change it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) aliases: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) original: Option<BTreeSet<Address>>,
    pub(super) version: ClusterVersion,
    pub(super) history: History,
    pub(super) next_table: u64,
    pub(super) next_partition: u64,
    /// All are down here.
    pub(super) executors: BTreeMap<ExecutorId, Executor>,
    pub(super) snapshots: Snapshots,
    pub(super) awaited: BTreeMap<String, Awaited>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) subscriptions: BTreeMap<String, Subscription>,
    #[serde(default, skip_serializing_if = "super::schemas::Objects::is_empty")]
    pub(super) objects: Arc<super::schemas::Objects>,
    #[serde(default, skip_serializing_if = "super::users::Accounts::is_empty")]
    pub(super) accounts: super::users::Accounts,
    #[serde(default, skip_serializing_if = "super::grants::Grants::is_empty")]
    pub(super) grants: super::grants::Grants,
    #[serde(default, skip_serializing_if = "super::policies::Policies::is_empty")]
    pub(super) policies: Arc<super::policies::Policies>,
}

/// What leads from one catalog to a later one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CatalogChange {
    revision: u64,
    cluster: Option<Cluster>,
    /// The tables that changed, each with only the partitions that did.
    tables: Vec<Table>,
    dropped_tables: Vec<TableId>,
    dropped_partitions: Vec<(TableId, PartitionId)>,
    /// All source positions, if any changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    positions: Option<BTreeMap<TableId, String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    backups: Option<BackupsChange>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    undo: Option<super::undo::UndoDiff>,
    /// All counters of sequences, if any changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    counters: Option<super::generation::Counters>,
}

/// What leads from the backups of one catalog to those of a later one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct BackupsChange {
    tables: TablesChange,
    positions: BTreeMap<TableId, String>,
    shared: Vec<SharedCommit>,
}

/// The difference between two sets of tables.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct TablesChange {
    /// Each with only the partitions that changed.
    tables: Vec<Table>,
    dropped_tables: Vec<TableId>,
    dropped_partitions: Vec<(TableId, PartitionId)>,
}

impl TablesChange {
    fn between(former: &BTreeMap<TableId, Arc<Table>>, later: &BTreeMap<TableId, Arc<Table>>) -> Self {
        let dropped_tables = former.keys().filter(|id| !later.contains_key(id)).copied().collect();
        let mut change = Self { tables: Vec::new(), dropped_tables, dropped_partitions: Vec::new() };
        for (id, table) in later {
            let old = former.get(id);
            if old.is_some_and(|old| Arc::ptr_eq(old, table) || old == table) {
                continue;
            }
            let mut changed = Table::clone(table);
            if let Some(old) = old {
                changed.partitions.clear();
                for (partition, _, now) in table.partitions.changes_since(&old.partitions) {
                    if let Some(now) = now {
                        changed.partitions.insert(*partition, now.clone());
                    } else {
                        change.dropped_partitions.push((*id, *partition));
                    }
                }
            }
            change.tables.push(changed);
        }
        change
    }

    fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.dropped_tables.is_empty()
    }

    fn apply(self, tables: &mut BTreeMap<TableId, Arc<Table>>) {
        tables.retain(|id, _| !self.dropped_tables.contains(id));
        for mut table in self.tables {
            if let Some(old) = tables.remove(&table.id) {
                let mut partitions = Arc::unwrap_or_clone(old).partitions;
                for (_, dropped) in self.dropped_partitions.iter().filter(|(home, _)| *home == table.id) {
                    partitions.remove(dropped);
                }
                partitions.extend(table.partitions.iter().map(|(id, partition)| (*id, partition.clone())));
                table.partitions = partitions;
            }
            tables.insert(table.id, Arc::new(table));
        }
    }
}

impl CatalogChange {
    /// Whether only the revision differs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.cluster.is_none()
            && self.tables.is_empty()
            && self.dropped_tables.is_empty()
            && self.positions.is_none()
            && self.backups.is_none()
            && self.undo.is_none()
            && self.counters.is_none()
    }
}

impl Catalog {
    /// The catalog of a state.
    #[must_use]
    pub fn of(state: &ClusterState) -> Self {
        let down = |executor: &Executor| Executor {
            id: executor.id.clone(),
            incarnation: executor.incarnation.clone(),
            url: executor.url.clone(),
            release: executor.release.clone(),
            plan_key: executor.plan_key.clone(),
            zone: executor.zone.clone(),
            liveness: Liveness::Down,
            loaded: BTreeMap::new(),
            hindered: BTreeMap::new(),
            stopped: false,
            ..*executor
        };
        // A restore has nothing to ask of the members of compute groups.
        let owners = state.executors.values().filter(|executor| executor.group().is_none());
        let cluster = Cluster {
            id: state.cluster_id.clone(),
            aliases: state.recovery.aliases.clone(),
            original: state.recovery.original.clone(),
            version: state.cluster_version(),
            history: state.history().clone(),
            next_table: state.next_table,
            next_partition: state.next_partition,
            executors: owners.map(|executor| (executor.id.clone(), down(executor))).collect(),
            snapshots: state.snapshots.clone(),
            awaited: state.awaited.clone(),
            subscriptions: state.subscriptions.clone(),
            objects: state.permanent_objects(),
            accounts: state.accounts.clone(),
            grants: state.grants.clone(),
            policies: Arc::clone(&state.policies),
        };
        let mut tables = state.tables.clone();
        tables.retain(|_, table| !table.name.is_temporary());
        Self {
            revision: state.revision,
            cluster,
            tables,
            positions: state.positions.clone(),
            backups: state.backups.stored.clone(),
            undo: state.undo.stored(),
            counters: state.sequence_counters.clone(),
        }
    }

    /// The revision of the state that it was taken from.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The executors of that state.
    pub fn executors(&self) -> impl Iterator<Item = &Executor> {
        self.cluster.executors.values()
    }

    /// What leads from `former` to this one.
    #[must_use]
    pub fn since(&self, former: &Self) -> CatalogChange {
        let (now, before) = (&self.backups, &former.backups);
        let tables = TablesChange::between(&before.tables, &now.tables);
        let is_same = tables.is_empty() && now.positions == before.positions && now.shared == before.shared;
        let backups =
            (!is_same).then(|| BackupsChange { tables, positions: now.positions.clone(), shared: now.shared.clone() });
        let TablesChange { tables, dropped_tables, dropped_partitions } =
            TablesChange::between(&former.tables, &self.tables);
        CatalogChange {
            revision: self.revision,
            cluster: (self.cluster != former.cluster).then(|| self.cluster.clone()),
            tables,
            dropped_tables,
            dropped_partitions,
            backups,
            undo: self.undo.since(&former.undo),
            counters: (self.counters != former.counters).then(|| self.counters.clone()),
            positions: (self.positions != former.positions).then(|| self.positions.clone()),
        }
    }

    /// Moves on to the later catalog.
    pub fn advance(&mut self, change: CatalogChange) {
        self.revision = change.revision;
        if let Some(cluster) = change.cluster {
            self.cluster = cluster;
        }
        if let Some(undo) = change.undo {
            self.undo.advance(undo);
        }
        if let Some(counters) = change.counters {
            self.counters = counters;
        }
        if let Some(positions) = change.positions {
            self.positions = positions;
        }
        if let Some(BackupsChange { tables, positions, shared }) = change.backups {
            tables.apply(&mut self.backups.tables);
            (self.backups.positions, self.backups.shared) = (positions, shared);
        }
        let CatalogChange { tables, dropped_tables, dropped_partitions, .. } = change;
        TablesChange { tables, dropped_tables, dropped_partitions }.apply(&mut self.tables);
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::ids::WriteId;

    use super::*;
    use crate::state::{
        Command, TableName,
        testing::{self, id, new_table, write},
    };

    #[test]
    fn changes_hold_only_what_changed_and_add_up_to_the_catalog() {
        let mut cluster = testing::Cluster::with_executors(&["a"]);
        let mut stored = Catalog::default();
        let mut save = |state: &ClusterState| {
            let change = Catalog::of(state).since(&stored);
            stored.advance(serde_json::from_str(&serde_json::to_string(&change).unwrap()).unwrap());
            assert_eq!(stored, Catalog::of(state));
            change
        };
        let table = cluster.create(new_table("t", 4, &["a"]));
        cluster.create(new_table("u", 1, &["a"]));
        assert_eq!(save(&cluster.0).tables.len(), 2);
        cluster.load_all();
        assert!(save(&cluster.0).is_empty());

        cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 2, 5)]));
        let change = save(&cluster.0);
        assert_eq!((change.cluster.is_none(), change.tables.len(), change.tables[0].partitions.len()), (true, 1, 1));

        cluster.ok(Command::ExecutorDown { executor: id("a"), incarnation: "1".into() });
        let partition = cluster.partition(table, 2).id;
        cluster.ok(Command::AcceptLoss { partition, epoch: 1, owners: vec![], substitute: None });
        cluster.ok(Command::DropTable { name: TableName::public("u"), if_exists: false });
        let change = save(&cluster.0);
        assert_eq!((change.dropped_tables.len(), change.dropped_partitions), (1, vec![(table, partition)]));
    }
}
