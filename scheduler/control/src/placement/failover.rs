//! Drops the replicas of a suspected executor before its lease ends, and keeps it from returning too soon. Pure.
//!
//! A suspicion may be wrong. That is safe: the new epoch fences the suspect, and those who stay have every commit.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_core::{durability::Durability, ids::ExecutorId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{PlacementPolicy, is_live};
use crate::state::{ClusterState, Command, Executor, ReplicaChange, Table, relayout::RelayoutChange};

/// How long a report counts. Schedulers repeat theirs.
const REPORT_LIFETIME: Duration = Duration::from_secs(1);
/// How long after its last report a suspect gets no replica. It doubles with each further failover.
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
/// Less than the time for which an executor keeps the files of a dropped replica.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// After so long without a report, the back-off starts anew.
const FORGET_AFTER: Duration = Duration::from_secs(600);
/// For so long a suspect's replicas are not copied to other executors, since it would catch up faster.
const AWAIT_RETURN: Duration = Duration::from_secs(10);

/// Why an executor that holds its lease cannot take writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It does not answer a scheduler.
    Silent,
    /// It cannot talk to another executor.
    Partitioned,
    DiskFull,
}

impl Cause {
    /// The label of the metric.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Partitioned => "partitioned",
            Self::DiskFull => "disk_full",
        }
    }
}

/// What a scheduler holds against one process of an executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    pub executor: ExecutorId,
    pub incarnation: String,
    pub cause: Cause,
}

impl Suspicion {
    #[must_use]
    pub fn of(executor: &Executor, cause: Cause) -> Self {
        Self { executor: executor.id.clone(), incarnation: executor.incarnation.clone(), cause }
    }

    /// The suspect, unless it has restarted.
    #[must_use]
    pub fn suspect<'a>(&self, state: &'a ClusterState) -> Option<&'a Executor> {
        state.executors.get(&self.executor).filter(|executor| executor.incarnation == self.incarnation)
    }

    fn applies(&self, state: &ClusterState) -> bool {
        self.suspect(state).is_some() && is_live(state, &self.executor)
    }
}

/// The owners that a partition needs to take writes.
pub(super) fn needed_owners(table: &Table) -> usize {
    if table.durability() == Durability::Replicated { 2 } else { 1 }
}

/// Takes the suspects out of each partition that can take writes without them. If most executors are suspects, the
/// fault is more likely the observers'.
#[must_use]
pub fn drop_replicas(state: &ClusterState, suspicions: &[Suspicion], policy: &PlacementPolicy) -> Option<Command> {
    let suspects: BTreeMap<&ExecutorId, Cause> =
        suspicions.iter().filter(|s| s.applies(state)).map(|s| (&s.executor, s.cause)).collect();
    let is_member = |id: &ExecutorId| state.executors.get(id).is_some_and(|executor| executor.group().is_some());
    if 2 * suspects.keys().filter(|id| !is_member(id)).count() > state.live_owners().count() {
        return None;
    }
    let mut changes = Vec::new();
    for table in state.tables.values() {
        if !table.partitions.owners().any(|(id, _)| suspects.contains_key(id)) || table.replicas() < 2 {
            continue;
        }
        let needed = needed_owners(table);
        for partition in table.partitions.values() {
            let (gone, owners): (Vec<_>, Vec<_>) =
                partition.owners.iter().cloned().partition(|id| suspects.contains_key(id));
            // A full disk still holds its rows, so it is no reason to leave a single copy.
            let needed = if gone.iter().any(|id| suspects[id] == Cause::DiskFull) { 2 } else { needed };
            let serving = owners.iter().filter_map(|id| state.serving(id, partition)).count();
            let is_primary_silent = partition.owners.first().and_then(|id| suspects.get(id)) == Some(&Cause::Silent);
            let owners = if !gone.is_empty() && serving >= needed {
                owners
            } else if is_primary_silent && serving > 0 && partition.owners.len() < table.replicas() {
                // It has to stay, but not as the primary, from which the missing replica is copied.
                [owners, gone].concat()
            } else {
                continue;
            };
            changes.push(ReplicaChange { partition: partition.id, epoch: partition.epoch, owners });
        }
    }
    changes.truncate(policy.max_placements);
    (!changes.is_empty()).then_some(Command::ChangeReplicas { changes })
}

/// Leaves barred executors out of the new partitions of a command, where two owners remain.
pub(crate) fn leave_out(command: &mut Command, barred: &BTreeSet<ExecutorId>) {
    let partitions = match command {
        Command::CreateTable(new) => &mut new.partitions,
        Command::EnsurePartitions { partitions, .. } | Command::LayOutEmpty { partitions, .. } => partitions,
        Command::Relayout(change) => match change.as_mut() {
            RelayoutChange::Begin { partitions, .. }
            | RelayoutChange::AddPartitions { partitions, .. }
            | RelayoutChange::Grow { partitions, .. } => partitions,
            _ => return,
        },
        Command::Named { command, .. }
        | Command::InRefresh { command, .. }
        | Command::Owned { command, .. }
        | Command::WithLocks { command, .. } => {
            return leave_out(command, barred);
        }
        _ => return,
    };
    for partition in partitions {
        if partition.owners.iter().filter(|id| !barred.contains(*id)).count() >= 2 {
            partition.owners.retain(|id| !barred.contains(id));
        }
    }
}

/// The executors that were suspected lately.
#[derive(Debug, Clone, Default)]
pub struct Quarantine(BTreeMap<ExecutorId, Record>);

#[derive(Debug, Clone)]
struct Record {
    suspicion: Suspicion,
    /// Since when it is barred without a break.
    since: Instant,
    reported: Instant,
    backoff: Duration,
    was_dropped: bool,
}

impl Record {
    fn new(suspicion: &Suspicion, now: Instant, backoff: Duration) -> Self {
        Self { suspicion: suspicion.clone(), since: now, reported: now, backoff, was_dropped: false }
    }

    fn until(&self) -> Instant {
        self.reported + self.backoff
    }
}

impl Quarantine {
    /// Takes in what a scheduler suspects now.
    pub fn report(&mut self, suspicions: &[Suspicion], now: Instant) {
        self.0.retain(|_, record| now < record.reported + FORGET_AFTER);
        for suspicion in suspicions {
            let known = self.0.remove(&suspicion.executor);
            let record = match known.filter(|known| known.suspicion.incarnation == suspicion.incarnation) {
                Some(known) if now < known.until() => Record { suspicion: suspicion.clone(), reported: now, ..known },
                Some(known) if known.was_dropped => Record::new(suspicion, now, MAX_BACKOFF.min(2 * known.backoff)),
                Some(known) => Record::new(suspicion, now, known.backoff),
                None => Record::new(suspicion, now, FIRST_BACKOFF),
            };
            self.0.insert(suspicion.executor.clone(), record);
        }
    }

    /// The reports that still count.
    #[must_use]
    pub fn suspicions(&self, now: Instant) -> Vec<Suspicion> {
        let fresh = self.0.values().filter(|record| now < record.reported + REPORT_LIFETIME);
        fresh.map(|record| record.suspicion.clone()).collect()
    }

    /// Notes that replicas of a suspect were dropped. Returns whether they are the first since it was barred.
    pub fn dropped(&mut self, executor: &ExecutorId, now: Instant) -> bool {
        self.0.get_mut(executor).is_some_and(|record| {
            record.reported = record.reported.max(now);
            !std::mem::replace(&mut record.was_dropped, true)
        })
    }

    /// Who gets no replica now, and when that may change with time alone. A full disk is barred until it has space.
    #[must_use]
    pub fn barred(&self, state: &ClusterState, now: Instant) -> (BTreeSet<ExecutorId>, Option<Instant>) {
        let is_barred = |record: &Record| {
            let Suspicion { executor, cause, .. } = &record.suspicion;
            let is_full = *cause == Cause::DiskFull && !state.has_room(executor, 0);
            (now < record.until() || is_full) && record.suspicion.applies(state)
        };
        let barred = self.0.iter().filter(|(_, record)| is_barred(record));
        let ends = barred.clone().map(|(_, record)| record.until()).filter(|until| now < *until);
        let next = ends.min().map(|until| until.min(now + FIRST_BACKOFF));
        (barred.map(|(id, _)| id.clone()).collect(), next)
    }

    /// Whether a barred executor was suspected for so long that others are to take its place.
    #[must_use]
    pub fn is_overdue(&self, executor: &ExecutorId) -> bool {
        self.0.get(executor).is_some_and(|record| record.reported >= record.since + AWAIT_RETURN)
    }
}
