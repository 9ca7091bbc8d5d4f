//! The state's own history, and the executors that wait for a restore because they have seen a newer state.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
};

use ancho_core::{
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, TableId},
    recovery::{History, Lineage, Timeline},
    snapshot::address::Address,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    apply::Applied,
    cluster::{ClusterState, Liveness, Table},
    command::{Command, Outcome, Request},
};

/// See the module. Empty at cluster version 1.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recovery {
    pub(super) history: History,
    pub(super) waiting: BTreeMap<ExecutorId, Waiting>,
    /// The timeline that each executor was on when a restore took its inventory.
    pub(super) adopted: BTreeMap<ExecutorId, Uuid>,
    /// The ID with which these schedulers started, once a restore has given them that of the lost cluster.
    pub(super) group_id: Option<String>,
    /// Such IDs of all restores. Executors that joined before a restore keep them.
    pub(super) aliases: BTreeSet<String>,
    /// The locations of the cluster that this one is a copy of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) original: Option<BTreeSet<Address>>,
}

impl Recovery {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// An executor that is not admitted until `ancho cluster restore` has taken its inventory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// Where it is reached.
    pub url: String,
    /// The cluster that it belongs to.
    pub cluster_id: String,
}

/// An executor's lineage, kept from one state to the next so that only tables that have changed are encoded again.
#[derive(Debug, Default)]
pub struct KeptLineage {
    lineage: Lineage,
    /// The tables of its definitions. The weak references keep their addresses from being reused.
    encoded: BTreeMap<TableId, Weak<Table>>,
}

impl KeptLineage {
    /// As of the last update.
    #[must_use]
    pub fn get(&self) -> &Lineage {
        &self.lineage
    }

    /// Brings it to a state, and answers whether it has changed.
    pub fn update(&mut self, state: &ClusterState, executor: &ExecutorId) -> bool {
        let (lineage, adopted_from) = (&mut self.lineage, state.recovery.adopted.get(executor).copied());
        let differs = lineage.history != *state.history() || lineage.adopted_from != adopted_from;
        lineage.history.clone_from(state.history());
        lineage.adopted_from = adopted_from;
        state.update_definitions(executor, &mut lineage.definitions, &mut self.encoded) || differs
    }
}

impl ClusterState {
    /// The timelines that lead to this state.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.recovery.history
    }

    /// What an executor needs to tell whether this state continues the one that it has seen.
    #[must_use]
    pub fn lineage(&self, executor: &ExecutorId) -> Lineage {
        let mut kept = KeptLineage::default();
        kept.update(self, executor);
        kept.lineage
    }

    /// The ID by which the schedulers know each other. Unlike `cluster_id` it never changes.
    #[must_use]
    pub fn group_id(&self) -> &String {
        self.recovery.group_id.as_ref().unwrap_or(&self.cluster_id)
    }

    /// Whether an executor with this cluster ID belongs here. One without any belongs anywhere.
    #[must_use]
    pub fn is_own_cluster(&self, cluster_id: &str) -> bool {
        cluster_id.is_empty() || cluster_id == self.cluster_id || self.recovery.aliases.contains(cluster_id)
    }

    /// Whether it never had a table, so that it can become a cluster that was lost.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.next_table == 0 && self.awaited.is_empty()
    }

    /// The executors that wait for a restore, of this cluster or another.
    #[must_use]
    pub fn waiting(&self) -> &BTreeMap<ExecutorId, Waiting> {
        &self.recovery.waiting
    }

    /// Whether an executor of this cluster has seen a state that this one does not descend from.
    #[must_use]
    pub fn is_behind_an_executor(&self) -> bool {
        self.waiting().values().any(|waiting| self.is_own_cluster(&waiting.cluster_id))
    }

    /// Refuses a new table or partition while a restore is awaited: an executor may hold other rows under its ID.
    pub(crate) fn check_new_ids(&self, request: &Request) -> Result<()> {
        if !self.is_behind_an_executor() || matches!(request.command, Command::Restore(_)) {
            return Ok(());
        }
        let mut trial = self.clone();
        trial.apply(request.clone());
        if (trial.next_table, trial.next_partition) == (self.next_table, self.next_partition) {
            return Ok(());
        }
        Err(Error::conflict(
            "an executor has seen a newer cluster state, so no table or partition can be created; run `ancho cluster restore`",
        ))
    }

    pub(super) fn begin_timeline(&mut self, id: Uuid, began_ms: u64) -> Applied {
        let (after_table, after_partition) = (TableId(self.next_table), PartitionId(self.next_partition));
        let after_revision = self.revision.saturating_sub(1);
        self.recovery.history.begin(Timeline { id, began_ms, after_revision, after_table, after_partition });
        Ok(Outcome::Done)
    }

    pub(super) fn await_restore(
        &mut self,
        executor: ExecutorId,
        waiting: Waiting,
        adopted_from: Option<Uuid>,
    ) -> Applied {
        // A restore has taken its inventory since it was found to be ahead.
        if self.recovery.adopted.get(&executor) != adopted_from.as_ref() {
            return Ok(Outcome::Done);
        }
        if let Some(known) = self.executors.get_mut(&executor) {
            known.liveness = Liveness::Down;
        }
        self.recovery.waiting.retain(|_, other| other.url != waiting.url);
        self.recovery.waiting.insert(executor, waiting);
        Ok(Outcome::Done)
    }
}
