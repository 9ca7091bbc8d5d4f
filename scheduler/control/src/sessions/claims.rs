//! What an executor says of itself in one session, and what of it the replicated state does not know yet. Pure.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::ids::{ExecutorId, PartitionId};
use ancho_proto::v1::{Beat, BeatChanges, Hello, Hindrance};

use crate::state::{ClusterState, Command, Executor, Liveness};

/// The claims of one start of an executor's process.
#[derive(Debug, Clone)]
pub struct Claims {
    /// Who it says it is.
    pub id: ExecutorId,
    /// How it introduced itself.
    pub hello: Hello,
    /// What it says it can serve; nothing before its first beat.
    loaded: Option<BTreeMap<PartitionId, u64>>,
    /// What it says it cannot serve: epoch and reason.
    hindered: BTreeMap<PartitionId, (u64, String)>,
    /// Sequence number of the last heartbeat.
    sequence: u64,
    /// The state was found to know all this, and neither has changed since.
    confirmed: bool,
}

/// How the state stands to the claims.
#[derive(Debug, Clone, PartialEq)]
pub enum Correction {
    /// It knows them.
    None,
    /// It knows them after this command.
    Write(Box<Command>),
    /// The executor must go, and is told why.
    Refuse(String),
    /// The state knows a later start of the process.
    StartedAnew,
}

impl Claims {
    /// Of an executor that has introduced itself.
    #[must_use]
    pub fn new(hello: Hello) -> Self {
        let id = ExecutorId(hello.executor_id.clone());
        Self { id, hello, loaded: None, hindered: BTreeMap::new(), sequence: 0, confirmed: false }
    }

    /// Takes in a beat.
    pub fn take(&mut self, beat: Beat) {
        let loaded: Option<BTreeMap<PartitionId, u64>> =
            Some(beat.loaded.iter().map(|l| (PartitionId(l.partition_id), l.epoch)).collect());
        self.confirmed &= loaded == self.loaded;
        (self.loaded, self.sequence) = (loaded, beat.sequence);
        self.take_hindrances(&beat.hindered);
    }

    /// Takes in a heartbeat that has only changes. False if it does not follow the last one: the session must end.
    #[must_use]
    pub fn take_changes(&mut self, changes: &BeatChanges) -> bool {
        let next = self.sequence.wrapping_add(1);
        let beat = changes.beat.as_ref().filter(|beat| beat.sequence == next);
        let (Some(beat), Some(loaded)) = (beat, &mut self.loaded) else { return false };
        for id in &changes.unloaded {
            loaded.remove(&PartitionId(*id));
        }
        loaded.extend(beat.loaded.iter().map(|l| (PartitionId(l.partition_id), l.epoch)));
        self.confirmed &= changes.unloaded.is_empty() && beat.loaded.is_empty();
        self.sequence = next;
        if !changes.same_hindrances {
            self.take_hindrances(&beat.hindered);
        }
        true
    }

    fn take_hindrances(&mut self, said: &[Hindrance]) {
        let hindered: BTreeMap<PartitionId, (u64, String)> =
            said.iter().map(|h| (PartitionId(h.partition_id), (h.epoch, h.reason.clone()))).collect();
        self.confirmed &= hindered == self.hindered;
        self.hindered = hindered;
    }

    /// The state has changed in what it says of this executor or gives to it.
    pub fn reconsider(&mut self) {
        self.confirmed = false;
    }

    /// Whether [`check`](Self::check) has nothing to look at.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.confirmed
    }

    /// As [`correction`](Self::correction), but free once the state knows the claims, until a heartbeat changes them
    /// or [`reconsider`](Self::reconsider) is called.
    pub fn check(&mut self, state: &ClusterState) -> Correction {
        let correction = if self.confirmed { Correction::None } else { self.correction(state) };
        self.confirmed = correction == Correction::None;
        correction
    }

    /// The command that takes the executor in.
    #[must_use]
    pub fn registration(&self) -> Command {
        Command::RegisterExecutor {
            executor: self.id.clone(),
            incarnation: self.hello.incarnation.clone(),
            url: self.hello.url.clone(),
            version: self.hello.version.as_str().into(),
            plan_key: self.hello.plan_key.clone(),
            streams: self.hello.streams.max(1),
            zone: self.hello.zone.clone(),
        }
    }

    /// The command that says that the process has stopped; unless that is `for_good`, its restart is waited for.
    #[must_use]
    pub fn farewell(&self, for_good: bool) -> Command {
        let (executor, incarnation) = (self.id.clone(), self.hello.incarnation.clone());
        if for_good {
            Command::ExecutorDown { executor, incarnation }
        } else {
            Command::ExecutorStopped { executor, incarnation }
        }
    }

    /// What brings the state in line with a session that is held.
    #[must_use]
    pub fn correction(&self, state: &ClusterState) -> Correction {
        let Some(known) = state.executors.get(&self.id) else {
            // An operator removed it; the next start of the process registers anew.
            return Correction::Refuse(format!("executor {} was removed from the cluster", self.id));
        };
        if known.incarnation != self.hello.incarnation {
            return Correction::StartedAnew;
        }
        if known.liveness == Liveness::Down {
            // A late verdict of this or an earlier leader, unless another executor took the address.
            let heir = |e: &&Executor| e.url == self.hello.url && e.id != self.id;
            return match state.live_executors().find(heir) {
                Some(heir) => Correction::Refuse(format!(
                    "executor {} registered at {}, the address of executor {}: give each executor its own",
                    heir.id, heir.url, self.id
                )),
                None => Correction::Write(Box::new(self.registration())),
            };
        }
        let Some(loaded) = &self.loaded else { return Correction::None };
        let owned = state.owned_of(&self.id, loaded);
        let hindered = self.current_hindrances(state);
        if owned == known.loaded && hindered == known.hindered {
            return Correction::None;
        }
        let (executor, incarnation) = (self.id.clone(), self.hello.incarnation.clone());
        let unloaded = known.loaded.keys().filter(|id| !owned.contains_key(*id));
        let mended = known.hindered.keys().filter(|id| !hindered.contains_key(*id));
        // A removal takes a partition out of both lists, so what is to stay in the other one is set again.
        let removed: BTreeSet<PartitionId> = unloaded.chain(mended).copied().collect();
        let (mut loaded, mut hindered) = (owned, hindered);
        loaded.retain(|id, epoch| removed.contains(id) || known.loaded.get(id) != Some(&*epoch));
        hindered.retain(|id, reason| removed.contains(id) || known.hindered.get(id) != Some(&*reason));
        let removed = removed.into_iter().collect();
        Correction::Write(Box::new(Command::ChangeLoaded { executor, incarnation, removed, loaded, hindered }))
    }

    /// What the executor says hinders it, without what it said of earlier assignments.
    fn current_hindrances(&self, state: &ClusterState) -> BTreeMap<PartitionId, String> {
        if self.hindered.is_empty() {
            return BTreeMap::new();
        }
        let epochs: BTreeMap<PartitionId, u64> = self.hindered.iter().map(|(id, (epoch, _))| (*id, *epoch)).collect();
        let current = state.owned_of(&self.id, &epochs);
        let reasons = self.hindered.iter().filter(|(id, _)| current.contains_key(id));
        state.hindered_of(&self.id, reasons.map(|(id, (_, reason))| (*id, reason.clone())).collect())
    }
}
