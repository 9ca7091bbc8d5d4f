//! The owners of a partition are its in-sync replicas: each has every committed write, since a commit is refused unless all have
//! staged it. An owner leaves the set when another one can go on without it. It joins by a move that copies
//! ([`moves`](super::moves)), or at once if there is nothing to copy.
//!
//! One that left because it was down stays *eligible* until the next write, or until enough others serve: it keeps its rows, and may
//! come back as it is. That matters when the owner that was left alone turns out to be the one that is gone for good, and when the
//! snapshot from which another one was to restore the partition turns out to be damaged.
use std::sync::Arc;

use ancho_core::{
    durability::{self, Durability},
    error::{Error, ErrorKind},
    ids::{ExecutorId, PartitionId},
    snapshot::SnapshotLocation,
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Executor, Liveness, Partition, Table},
    command::{Outcome, StagedPart},
};

/// Owners that come and go without a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaChange {
    /// Of this partition.
    pub partition: PartitionId,
    /// The epoch the decision was made on.
    pub epoch: u64,
    /// Its owners from now on, the primary first.
    pub owners: Vec<ExecutorId>,
}

impl Table {
    /// How many executors are to hold each partition.
    #[must_use]
    pub fn replicas(&self) -> usize {
        durability::replicas(&self.params)
    }

    /// What an acknowledged write survives.
    #[must_use]
    pub fn durability(&self) -> Durability {
        Durability::of(&self.params, self.dataset.as_ref().is_some_and(super::Dataset::has_source))
    }

    /// Whether a partition has enough owners for a write to be acknowledged.
    ///
    /// # Errors
    /// `Unavailable`, with what would let writes go on.
    pub fn check_copies(&self, partition: &Partition) -> Result<(), Error> {
        if partition.owners.len() > 1 || self.durability() != Durability::Replicated {
            return Ok(());
        }
        Err(Error::unavailable(format!(
            "table {0}: partition {1} is on one executor only, and the table's durability is `replicated`; nothing was \
             written; try again when a second executor has copied it, or ALTER TABLE {0} SET (durability = 'local'), which \
             also turns its journal off",
            self.name, partition.id
        )))
    }
}

impl ClusterState {
    /// An executor, if it can serve a partition now: it is up and has loaded the current epoch.
    #[must_use]
    pub fn serving(&self, executor: &ExecutorId, partition: &Partition) -> Option<&Executor> {
        let executor = self.executors.get(executor)?;
        let loaded = executor.loaded.get(&partition.id) == Some(&partition.epoch);
        (executor.liveness == Liveness::Up && loaded).then_some(executor)
    }

    /// Whether an executor is up and says that it cannot serve a partition for a reason that does not pass.
    #[must_use]
    pub fn reports_damage(&self, executor: &ExecutorId, partition: &Partition) -> bool {
        let said = self
            .executors
            .get(executor)
            .filter(|e| e.liveness == Liveness::Up)
            .and_then(|e| e.hindered.get(&partition.id));
        said.is_some_and(|reason| Error::from_text(reason, ErrorKind::Unavailable).kind == ErrorKind::Corrupt)
    }

    /// The owner that takes the writes of a partition, if it can now.
    #[must_use]
    pub fn serving_primary(&self, partition: &Partition) -> Option<&Executor> {
        self.serving(partition.owners.first()?, partition)
    }

    /// Where the journals of a table with these options are kept; `None` if it needs none.
    ///
    /// # Errors
    /// `Invalid` where it needs them and no object store is known.
    pub fn journal_location(
        &self,
        params: &std::collections::BTreeMap<String, String>,
    ) -> Result<Option<SnapshotLocation>, Error> {
        if Durability::of(params, false) != Durability::ObjectStore {
            return Ok(None);
        }
        self.snapshots.location_for(params).map(Some).ok_or_else(|| {
            Error::invalid(
                "durability `object_store` needs an object store, and none is known; apply a spec with \
                 runtime.state.location, or set the table's option snapshots_location",
            )
        })
    }

    /// Whether a part is everywhere that it must be before its commit.
    pub(super) fn check_protection(
        &self,
        table: &Table,
        partition: &Partition,
        part: &StagedPart,
    ) -> Result<(), Error> {
        table.check_copies(partition)?;
        let again = |why: &str| {
            Err(Error::conflict(format!("partition {} of table {}: {why}; write again", partition.key, table.name)))
        };
        for follower in partition.owners.iter().skip(1) {
            let running = self.executors.get(follower).map(|e| &e.incarnation);
            if part.protection.followers.get(follower) != running {
                return again(&format!("executor {follower} has a replica, and does not have the staged rows"));
            }
        }
        match &part.protection.uploaded {
            None if table.durability() == Durability::ObjectStore => again("the rows are not in the object store"),
            Some(uploaded) if !partition.is_continued_by(uploaded) => again("former rows are not in the object store"),
            _ => Ok(()),
        }
    }

    /// Changes sets of replicas. Skipped is a decision on another epoch, and one that is not safe (any more).
    pub(super) fn change_replicas(&mut self, changes: Vec<ReplicaChange>) -> Applied {
        for ReplicaChange { partition: id, epoch, owners } in changes {
            let Some((table, partition)) = self.find_partition(id) else { continue };
            if partition.epoch != epoch || !self.may_be_owners(partition, &owners) {
                continue;
            }
            let is_sound =
                |owner: &&ExecutorId| self.executors.get(*owner).is_some_and(|e| !e.hindered.contains_key(&id));
            let away: Vec<ExecutorId> = partition.owners.iter().filter(is_sound).cloned().collect();
            let fails = |owner: &ExecutorId| !owners.contains(owner) && self.reports_damage(owner, partition);
            if partition.owners.len() > table.replicas() && partition.owners.iter().any(fails) {
                // An owner is back for what could not be restored: the next snapshot takes nothing over from that.
                self.snapshots.distrust(id);
            }
            self.moves.remove(&id);
            self.change_owners(id, |partition| {
                partition.owners = owners;
                partition.eligible.extend(away);
            });
        }
        Ok(Outcome::Done)
    }

    /// Whoever comes has all rows; and if anybody goes, one of those who stay serves them.
    fn may_be_owners(&self, partition: &Partition, owners: &[ExecutorId]) -> bool {
        let has_all = |id| partition.version == 0 || partition.owners.contains(id) || partition.eligible.contains(id);
        let all_stay = partition.owners.iter().all(|id| owners.contains(id));
        partition.owners != owners
            && self.known_owners(owners.to_vec()) == owners
            && owners.iter().all(has_all)
            && (all_stay || owners.iter().any(|id| self.serving(id, partition).is_some()))
    }

    /// Those who were away need not keep their rows any longer where enough others serve them.
    pub(super) fn release_former_owners(&mut self) {
        let is_whole = |table: &Table, p: &Partition| {
            p.owners.iter().filter_map(|id| self.serving(id, p)).count() >= table.replicas()
        };
        let all = self.tables.values().flat_map(|table| table.partitions.with_eligible().map(move |p| (table, p)));
        let whole: Vec<_> = all.filter(|(table, p)| is_whole(table, p)).map(|(table, p)| (table.id, p.id)).collect();
        for (table, id) in whole {
            if let Some(table) = self.tables.get_mut(&table) {
                Arc::make_mut(table).partitions.update(id, |partition| partition.eligible.clear());
            }
        }
    }

    /// Gives a partition other owners under a new epoch, which is answered.
    pub(super) fn change_owners(&mut self, id: PartitionId, change: impl FnOnce(&mut Partition)) -> u64 {
        let Some((table, partition)) = self.find_partition(id) else { return 0 };
        let (home, wanted, served) = (table.id, table.replicas(), self.serving_owner(partition).is_some());
        let known = [partition.owners.clone(), partition.eligible.clone()].concat();
        self.forget_loaded_by(&known, id);
        let Some(table) = self.tables.get_mut(&home).map(Arc::make_mut) else { return 0 };
        let epoch = table.partitions.update(id, |partition| {
            change(partition);
            let newcomers = partition.owners.iter().filter(|id| partition.version > 0 && !known.contains(id));
            partition.joined_at.extend(newcomers.map(|id| (id.clone(), partition.version)));
            partition.joined_at.retain(|id, _| partition.owners.contains(id) || partition.eligible.contains(id));
            let needed = partition.version > 0 && (partition.owners.len() < wanted || !served);
            partition.eligible.retain(|id| needed && !partition.owners.contains(id));
            partition.epoch += 1;
            partition.epoch
        });
        epoch.unwrap_or(0)
    }
}
