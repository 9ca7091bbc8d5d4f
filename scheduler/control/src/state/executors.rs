//! Commands about executors: who is up, in which start of its process, and what it can serve.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::Error,
    ids::{ExecutorId, PartitionId},
    release::ClusterVersion,
};

use super::{
    apply::Applied,
    cluster::{ClusterState, Executor, Liveness, Partition, Table},
    command::Outcome,
};

/// Longest text of a hindrance in bytes: it is in every copy of the state.
pub(crate) const MAX_HINDRANCE: usize = 400;

impl ClusterState {
    /// Marks an executor up. Another start of its process has loaded nothing yet; the same one keeps its report. One that is
    /// being emptied stays so.
    pub(super) fn register_executor(&mut self, mut executor: Executor) -> Applied {
        for (what, text) in [("id", &executor.id.0), ("incarnation", &executor.incarnation), ("url", &executor.url)] {
            if text.is_empty() {
                return Err(Error::invalid(format!("an executor registers without {what}; send one")));
            }
        }
        // Release 0.1.0 registers every executor, so at version 1 only the leader's session may refuse one.
        if self.cluster_version >= ClusterVersion::V2 {
            executor.check_supports(self.cluster_version)?;
        }
        if let Some(group) = executor.group() {
            self.check_may_join(&executor.id, group)?;
        }
        self.unlist_expired(&executor.id);
        if let Some(former) = self.executors.get_mut(&executor.id) {
            executor.draining = former.draining;
            if former.incarnation == executor.incarnation {
                executor.loaded = std::mem::take(&mut former.loaded);
                executor.hindered = std::mem::take(&mut former.hindered);
            }
        }
        // An address leads to one process: whoever held it before is gone.
        let displaced = self.executors.values().filter(|other| other.id != executor.id && other.url == executor.url);
        for id in displaced.map(|other| other.id.clone()).collect::<Vec<_>>() {
            if let Some(other) = self.executors.get_mut(&id) {
                other.liveness = Liveness::Down;
            }
        }
        self.executors.insert(executor.id.clone(), executor);
        Ok(Outcome::Done)
    }

    /// Checks that an executor can be a member of a compute group.
    pub(crate) fn check_may_join(&self, id: &ExecutorId, group: &str) -> Result<(), Error> {
        self.require(ClusterVersion::V4, "a compute group")?;
        if self.owned_by(id).next().is_none() && self.moves_of(id).next().is_none() {
            return Ok(());
        }
        Err(Error::conflict(format!(
            "executor {id} owns partitions, so it cannot join compute group {group}; start it without --group and drain \
             it first"
        )))
    }

    /// Marks an executor down, unless it has started anew since.
    pub(super) fn executor_down(&mut self, id: &ExecutorId, incarnation: &str, stopped: bool) -> Applied {
        if let Some(executor) = self.executors.get_mut(id)
            && executor.incarnation == incarnation
        {
            executor.liveness = Liveness::Down;
            executor.stopped |= stopped;
        }
        Ok(Outcome::Done)
    }

    /// Replaces what an executor says it can serve by the part of it that it owns at that epoch, and what it says
    /// hinders it by the part that it owns.
    pub(super) fn report_loaded(
        &mut self,
        id: &ExecutorId,
        incarnation: &str,
        loaded: BTreeMap<PartitionId, u64>,
        hindered: BTreeMap<PartitionId, String>,
    ) -> Applied {
        let owned = self.owned_of(id, &loaded);
        let hindered = self.hindered_of(id, hindered);
        if let Some(executor) = self.executors.get_mut(id)
            && executor.incarnation == incarnation
        {
            executor.loaded = owned;
            executor.hindered = hindered;
        }
        self.release_former_owners();
        Ok(Outcome::Done)
    }

    /// Changes a part of an executor's report, by the rules of [`report_loaded`](Self::report_loaded).
    pub(super) fn change_loaded(
        &mut self,
        id: &ExecutorId,
        incarnation: &str,
        removed: &[PartitionId],
        loaded: &BTreeMap<PartitionId, u64>,
        hindered: BTreeMap<PartitionId, String>,
    ) -> Applied {
        let owned = self.owned_of(id, loaded);
        let hindered = self.hindered_of(id, hindered);
        if let Some(executor) = self.executors.get_mut(id)
            && executor.incarnation == incarnation
        {
            for partition in removed {
                executor.loaded.remove(partition);
                executor.hindered.remove(partition);
            }
            executor.loaded.extend(owned);
            executor.hindered.extend(hindered);
        }
        self.release_former_owners();
        Ok(Outcome::Done)
    }

    /// Says whether an executor is to be emptied. Moves to it that have not begun to copy are the leader's to give up.
    pub(super) fn set_draining(&mut self, id: &ExecutorId, draining: bool) -> Applied {
        let Some(executor) = self.executors.get_mut(id) else { return Err(unknown(id)) };
        executor.draining = draining;
        Ok(Outcome::Done)
    }

    pub(super) fn name_executor(&mut self, id: ExecutorId, name: String) -> Applied {
        if !self.executors.contains_key(&id) {
            return Err(unknown(&id));
        }
        self.executor_names.insert(id, name);
        Ok(Outcome::Done)
    }

    /// The name that an executor last reported.
    #[must_use]
    pub fn executor_name(&self, id: &ExecutorId) -> Option<&str> {
        self.executor_names.get(id).map(String::as_str)
    }

    /// Forgets an executor that is down and owns nothing.
    pub(super) fn remove_executor(&mut self, id: &ExecutorId) -> Applied {
        if !self.unlist_expired(id) {
            self.check_removable(id)?;
        }
        self.executors.remove(id);
        self.executor_names.remove(id);
        Ok(Outcome::Done)
    }

    pub(crate) fn check_removable(&self, id: &ExecutorId) -> Result<(), Error> {
        let Some(executor) = self.executors.get(id) else {
            return Err(unknown(id));
        };
        if executor.liveness == Liveness::Up {
            return Err(Error::conflict(format!("executor {id} is up; stop it before removing it")));
        }
        let first = self.owned_by(id).next();
        if let Some((table, partition)) = first {
            let others = self.owned_by(id).skip(1).count();
            return Err(Error::conflict(format!(
                "executor {id} still owns partition {} of table {} and {others} more; move them first",
                partition.key, table.name
            )));
        }
        if let Some((partition, known)) = self.moves_of(id).next() {
            return Err(Error::conflict(format!(
                "partition {partition} is still moving from executor {} to {}; try again when `ancho cluster status` shows \
                 no move of executor {id}",
                known.from, known.to
            )));
        }
        Ok(())
    }

    /// The partitions that an executor owns, as the primary or a follower, with their tables.
    pub fn owned_by<'a>(&'a self, executor: &'a ExecutorId) -> impl Iterator<Item = (&'a Arc<Table>, &'a Partition)> {
        self.tables.values().flat_map(move |table| table.partitions.owned_by(executor).map(move |p| (table, p)))
    }

    /// The entries of a report that this executor owns at the reported epoch.
    pub(crate) fn owned_of(&self, id: &ExecutorId, loaded: &BTreeMap<PartitionId, u64>) -> BTreeMap<PartitionId, u64> {
        let reported = self.owned_among(id, loaded).into_iter().filter(|p| loaded.get(&p.id) == Some(&p.epoch));
        reported.map(|p| (p.id, p.epoch)).collect()
    }

    /// The partitions of a report that an executor owns. In each table it walks the shorter of the two lists.
    fn owned_among<T>(&self, id: &ExecutorId, report: &BTreeMap<PartitionId, T>) -> Vec<&Partition> {
        let mut found = Vec::new();
        for table in self.tables.values() {
            if table.partitions.count_owned_by(id) <= report.len() {
                found.extend(table.partitions.owned_by(id).filter(|p| report.contains_key(&p.id)));
            } else {
                let listed = report.keys().filter_map(|partition| table.partitions.get(partition));
                found.extend(listed.filter(|p| p.owners.contains(id)));
            }
        }
        found
    }

    /// The entries of a report of hindrances for partitions that this executor owns, their texts cut to
    /// [`MAX_HINDRANCE`].
    pub(crate) fn hindered_of(
        &self,
        id: &ExecutorId,
        mut hindered: BTreeMap<PartitionId, String>,
    ) -> BTreeMap<PartitionId, String> {
        if hindered.is_empty() {
            return hindered;
        }
        let owned = self.owned_among(id, &hindered);
        hindered = owned.into_iter().filter_map(|p| hindered.remove_entry(&p.id)).collect();
        for reason in hindered.values_mut() {
            reason.truncate(reason.floor_char_boundary(MAX_HINDRANCE));
        }
        hindered
    }

    /// Takes a partition that changed hands, or that is gone, out of every executor's report.
    pub(super) fn forget_loaded(&mut self, partition: PartitionId) {
        let reporting = self.executors.values().filter(|executor| reports(executor, partition));
        let reporting: Vec<ExecutorId> = reporting.map(|executor| executor.id.clone()).collect();
        self.forget_loaded_by(&reporting, partition);
    }

    /// As [`forget_loaded`](Self::forget_loaded), given its owners until now: no other executor reports it.
    pub(super) fn forget_loaded_by(&mut self, owners: &[ExecutorId], partition: PartitionId) {
        for owner in owners {
            if self.executors.get(owner).is_some_and(|executor| reports(executor, partition))
                && let Some(executor) = self.executors.get_mut(owner)
            {
                executor.loaded.remove(&partition);
                executor.hindered.remove(&partition);
            }
        }
    }
}

fn reports(executor: &Executor, partition: PartitionId) -> bool {
    executor.loaded.contains_key(&partition) || executor.hindered.contains_key(&partition)
}

fn unknown(id: &ExecutorId) -> Error {
    Error::not_found(format!("executor {id} is not known; `ancho cluster status` lists them"))
}
