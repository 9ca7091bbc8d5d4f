//! Ends the steps before a commit when a suspect has lost its replicas, so that the write runs again without it.
//!
//! A suspicion alone ends no write, and a proposed commit is never ended.
use std::{borrow::Cow, collections::BTreeSet, time::Duration};

use ancho_control::{
    placement::{
        PlacementPolicy,
        failover::{Cause, Suspicion, drop_replicas},
    },
    sessions::wait_until,
    state::{ClusterState, Table},
};
use ancho_core::{
    error::{Error, ErrorKind},
    ids::{ExecutorId, PartitionId},
};
use ancho_exec::plan::changes::WriteForm;
use ancho_planner::refusal::PlanError;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{WriteKind, Writer};
use crate::{disks, failover::tell_leader};

/// How long the leader may take to drop the replicas on a full disk.
const DROP_WAIT: Duration = Duration::from_secs(5);

/// The partitions that a step needs.
pub(super) enum Needs<'a> {
    /// Any of this table, with its owners at the start.
    Table(&'a Table),
    /// These, at these epochs.
    Epochs(Vec<(PartitionId, u64)>),
}

impl Needs<'_> {
    fn have_lost(&self, state: &ClusterState, suspects: &[&ExecutorId]) -> bool {
        match self {
            _ if suspects.is_empty() => false,
            Self::Table(before) => state.tables.get(&before.id).is_some_and(|table| {
                before.partitions.values().filter(|then| then.owners.len() > 1).any(|then| {
                    let now = table.partitions.get(&then.id);
                    now.is_some_and(|now| {
                        suspects.iter().any(|id| then.owners.contains(id) && !now.owners.contains(id))
                    })
                })
            }),
            Self::Epochs(epochs) => {
                epochs.iter().any(|(id, epoch)| state.find_partition(*id).is_some_and(|(_, now)| now.epoch > *epoch))
            }
        }
    }

    fn table<'s>(&self, state: &'s ClusterState) -> Option<&'s Table> {
        match self {
            Self::Table(table) => state.tables.get(&table.id).map(|table| &**table),
            Self::Epochs(epochs) => state.find_partition(epochs.first()?.0).map(|(table, _)| &**table),
        }
    }
}

impl Writer {
    /// Runs a step. It ends with `StaleRoute` if it waits for a dropped replica, or meets a full disk that can be left out.
    pub(super) async fn rerouting<T, E>(&self, needs: Needs<'_>, step: BoxFuture<'_, Result<T, E>>) -> Result<T, E>
    where
        E: From<Error> + Into<PlanError> + Clone,
    {
        let Some(sessions) = &self.sessions else { return step.await };
        // With the partitions that the step itself has created.
        let mut grown = match &needs {
            Needs::Table(table) => Some(Cow::Borrowed(*table)),
            Needs::Epochs(_) => None,
        };
        let lost = sessions.suspects().until(|state, suspects| {
            let suspects: Vec<&ExecutorId> = suspects.iter().map(|executor| &executor.id).collect();
            if let Some(known) = &mut grown {
                if Needs::Table(known).have_lost(state, &suspects) {
                    return Some(());
                }
                if let Some(now) = needs.table(state).filter(|now| now.partitions.len() != known.partitions.len()) {
                    *known = Cow::Owned(now.clone());
                }
            }
            needs.have_lost(state, &suspects).then_some(())
        });
        let failure = tokio::select! {
            biased;
            outcome = step => match outcome {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            },
            () = lost => return Err(E::from(Error::stale_route("an executor that does not answer has lost its replicas"))),
        };
        let PlanError { error, .. } = failure.clone().into();
        if error.kind == ErrorKind::Exhausted && Box::pin(self.drop_full_disks(&needs)).await {
            return Err(E::from(Error::stale_route(error.message)));
        }
        Err(failure)
    }

    /// Waits for a call whose loss does no harm, unless its executor is a suspect.
    pub(super) async fn unless_suspected<T>(&self, url: &str, call: impl Future<Output = T>) -> Option<T> {
        let Some(sessions) = &self.sessions else { return Some(call.await) };
        let suspected = sessions.suspects().until(|_, suspects| suspects.iter().any(|e| e.url == url).then_some(()));
        tokio::select! {
            biased;
            answer = call => Some(answer),
            () = suspected => None,
        }
    }

    /// Fails with `StaleRoute` if a table has just lost the replicas on a full disk. A transaction asks before it stages
    /// rows: it would meet the disk only when it commits, and cannot run again.
    pub(super) async fn avoid_full_disks(&self, table: &Table, kind: WriteKind<'_>) -> Result<(), Error> {
        let state = self.node.state();
        let has_full_owner = table.partitions.owners().any(|(id, _)| !state.has_room(id, 0));
        // Deletes may use the reserve.
        if has_full_owner
            && kind.form() != WriteForm::Deletes
            && Box::pin(self.drop_full_disks(&Needs::Table(table))).await
        {
            return Err(Error::stale_route("an executor whose disk is full has lost its replicas"));
        }
        Ok(())
    }

    /// Returns whether the step would now run without an executor that has no room.
    async fn drop_full_disks(&self, needs: &Needs<'_>) -> bool {
        let state = self.node.state();
        if needs.table(&state).is_none_or(|table| table.replicas() < 3) {
            return false;
        }
        let reports = disks::gather(&self.node, &self.channels).await;
        let measured: BTreeSet<&String> = reports
            .iter()
            .filter(|report| report.disk.as_ref().is_some_and(|disk| ClusterState::room_on(disk) == 0))
            .map(|report| &report.url)
            .collect();
        // The failed write may have freed its space already.
        let full: Vec<_> =
            state.live_executors().filter(|e| measured.contains(&e.url) || !state.has_room(&e.id, 0)).collect();
        let ids: Vec<&ExecutorId> = full.iter().map(|executor| &executor.id).collect();
        let suspicions: Vec<_> = full.iter().map(|executor| Suspicion::of(executor, Cause::DiskFull)).collect();
        if drop_replicas(&state, &suspicions, &PlacementPolicy::default()).is_none() {
            return needs.have_lost(&state, &ids);
        }
        let is_dropped = |state: &ClusterState| needs.have_lost(state, &ids);
        tell_leader(&self.node, &self.channels, &suspicions).await.is_ok()
            && wait_until(self.node.watch(), is_dropped, Instant::now() + DROP_WAIT).await.is_ok()
    }
}
