//! The locks of sessions: advisory locks and those of `LOCK TABLE`, with their waiters.
//!
//! Requests are granted in order of arrival. Each scheduler holds those of its sessions under one lease.
//! The stored catalog leaves them out, since no session survives a restore.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{ClusterState, Command, Outcome};

/// The locks of the cluster that are held or awaited.
pub const MAX_LOCKS: usize = 20_000;

/// The refusal of a commit. It is no conflict, since the session must not try again.
#[must_use]
pub fn lost_locks() -> Error {
    Error::new(ErrorKind::Cancelled, "the session has lost its locks; nothing was changed, connect again")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockTarget {
    Table(TableId),
    /// An advisory lock with one key.
    Key(i64),
    /// One with two keys. It never conflicts with one that has a single key.
    Keys(i32, i32),
}

/// PostgreSQL's modes, from the weakest to the strongest. Advisory locks have `Share` or `Exclusive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl LockMode {
    #[must_use]
    pub fn conflicts_with(self, other: Self) -> bool {
        let (weaker, stronger) = (self.min(other), self.max(other));
        match weaker {
            Self::AccessShare => stronger == Self::AccessExclusive,
            Self::RowShare => stronger >= Self::Exclusive,
            Self::RowExclusive => stronger >= Self::Share,
            Self::Share => stronger != Self::Share,
            Self::ShareUpdateExclusive | Self::ShareRowExclusive | Self::Exclusive | Self::AccessExclusive => true,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockRequest {
    pub id: Uuid,
    pub scheduler: u64,
    /// The locks of one session never conflict.
    pub session: Uuid,
    pub process_id: i32,
    pub target: LockTarget,
    pub mode: LockMode,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    pub request: LockRequest,
    /// In milliseconds since the epoch; `None` once it is granted.
    pub waits_since_ms: Option<u64>,
    /// It waits only for holders, since waiting for earlier waiters too would be a deadlock.
    skips_queue: bool,
    /// The request with which its session may commit to the table.
    commit: Option<String>,
}

impl Lock {
    #[must_use]
    pub fn is_granted(&self) -> bool {
        self.waits_since_ms.is_none()
    }

    fn excludes(&self, other: &LockRequest) -> bool {
        let own = &self.request;
        own.target == other.target && own.session != other.session && own.mode.conflicts_with(other.mode)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockChange {
    /// Also renews the scheduler's lease.
    Acquire {
        request: LockRequest,
        waits: bool,
    },
    /// Ends these requests, whether they are granted or not.
    Release {
        ids: BTreeSet<Uuid>,
    },
    /// Lets the commit with this request ID pass the session's own locks.
    AllowCommit {
        session: Uuid,
        request: String,
    },
    Renew {
        scheduler: u64,
    },
    /// Ends the requests of a scheduler, unless it has renewed its lease after this revision.
    Expire {
        scheduler: u64,
        renewed: u64,
    },
}

/// The answer to [`LockChange::Acquire`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockOutcome {
    /// From this revision on, the state has the request: granted or waiting.
    Listed {
        revision: u64,
    },
    /// It would have had to wait.
    Busy,
    Deadlock,
    /// There are [`MAX_LOCKS`].
    Full,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locks {
    /// In order of arrival.
    queue: Vec<Lock>,
    /// For each scheduler with a request, the revision of its last renewal.
    leases: BTreeMap<u64, u64>,
}

impl Locks {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    #[must_use]
    pub fn all(&self) -> &[Lock] {
        &self.queue
    }

    #[must_use]
    pub fn leases(&self) -> &BTreeMap<u64, u64> {
        &self.leases
    }

    /// The locks of tables that conflict with a mode, granted or awaited.
    pub fn on_tables(&self, mode: LockMode) -> impl Iterator<Item = (TableId, &Lock)> {
        self.queue.iter().filter_map(move |lock| match lock.request.target {
            LockTarget::Table(table) if lock.request.mode.conflicts_with(mode) => Some((table, lock)),
            _ => None,
        })
    }

    /// The locks that keep the commit with this request ID from the tables that it writes.
    pub fn against_commit<'a>(
        &'a self,
        tables: &'a [TableId],
        request: Option<&'a str>,
    ) -> impl Iterator<Item = (TableId, &'a Lock)> {
        let is_allowed = move |lock: &Lock| request.is_some() && lock.commit.as_deref() == request;
        let granted = self.on_tables(LockMode::RowExclusive).filter(|(_, lock)| lock.is_granted());
        granted.filter(move |(table, lock)| tables.contains(table) && !is_allowed(lock))
    }

    /// What the request at a place in the queue waits for: holders, and waiters before it.
    pub fn blockers(&self, at: usize) -> impl Iterator<Item = &Lock> {
        let waiter = &self.queue[at];
        let comes_first = move |place: usize, lock: &Lock| lock.is_granted() || (place < at && !waiter.skips_queue);
        let all = self.queue.iter().enumerate();
        all.filter(move |(place, lock)| lock.excludes(&waiter.request) && comes_first(*place, lock))
            .map(|(_, lock)| lock)
    }

    /// Fences a former holder. The ID of a request is never used again, so each of these has been held without a gap.
    pub(super) fn check_held(&self, ids: &BTreeSet<Uuid>) -> Result<()> {
        let held = self.queue.iter().filter(|lock| lock.is_granted() && ids.contains(&lock.request.id));
        if held.count() < ids.len() { Err(lost_locks()) } else { Ok(()) }
    }

    fn waiters(&self) -> Vec<usize> {
        (0..self.queue.len()).filter(|at| !self.queue[*at].is_granted()).collect()
    }

    /// The sessions that one waits for, also through others. It is among them if they form a cycle.
    fn awaited_by(&self, session: Uuid, only_holders: bool) -> BTreeSet<Uuid> {
        let (waiters, mut found, mut next) = (self.waiters(), BTreeSet::new(), vec![session]);
        while let Some(session) = next.pop() {
            let own = waiters.iter().filter(|at| self.queue[**at].request.session == session);
            for blocker in own.flat_map(|at| self.blockers(*at)).filter(|lock| lock.is_granted() || !only_holders) {
                if found.insert(blocker.request.session) {
                    next.push(blocker.request.session);
                }
            }
        }
        found
    }

    fn grant(&mut self) {
        for at in self.waiters() {
            if self.blockers(at).next().is_none() {
                self.queue[at].waits_since_ms = None;
            }
        }
    }

    fn acquire(&mut self, request: LockRequest, waits: bool, revision: u64, now_ms: u64) -> LockOutcome {
        let at = self.queue.len();
        if at >= MAX_LOCKS {
            return LockOutcome::Full;
        }
        self.queue.push(Lock { request, waits_since_ms: Some(now_ms), skips_queue: false, commit: None });
        if self.blockers(at).next().is_none() {
            self.queue[at].waits_since_ms = None;
        } else if !waits || self.awaited_by(request.session, true).contains(&request.session) {
            self.queue.pop();
            return if waits { LockOutcome::Deadlock } else { LockOutcome::Busy };
        } else if let awaited = self.awaited_by(request.session, false)
            && awaited.contains(&request.session)
        {
            for lock in &mut self.queue {
                lock.skips_queue |= awaited.contains(&lock.request.session);
            }
            self.grant();
        }
        self.leases.insert(request.scheduler, revision);
        LockOutcome::Listed { revision }
    }

    fn release(&mut self, ends: impl Fn(&LockRequest) -> bool) {
        self.queue.retain(|lock| !ends(&lock.request));
        self.leases.retain(|scheduler, _| self.queue.iter().any(|lock| lock.request.scheduler == *scheduler));
        self.grant();
    }
}

impl ClusterState {
    #[must_use]
    pub fn locks(&self) -> &Locks {
        &self.locks
    }

    pub(super) fn change_locks(&mut self, change: LockChange, now_ms: u64) -> Outcome {
        let (revision, locks) = (self.revision, Arc::make_mut(&mut self.locks));
        match change {
            LockChange::Acquire { request, waits } => {
                return Outcome::Lock(locks.acquire(request, waits, revision, now_ms));
            }
            LockChange::Release { ids } => locks.release(|request| ids.contains(&request.id)),
            LockChange::AllowCommit { session, request } => {
                let own = locks.queue.iter_mut().filter(|lock| lock.request.session == session);
                for lock in own.filter(|lock| matches!(lock.request.target, LockTarget::Table(_))) {
                    lock.commit = Some(request.clone());
                }
            }
            LockChange::Renew { scheduler } => {
                locks.leases.entry(scheduler).and_modify(|renewed| *renewed = revision);
            }
            LockChange::Expire { scheduler, renewed } => {
                if locks.leases.get(&scheduler) == Some(&renewed) {
                    locks.release(|request| request.scheduler == scheduler);
                }
            }
        }
        Outcome::Done
    }

    /// Refuses a commit to a table that is locked against writers. Schedulers wait before they propose one, so this
    /// concerns only a commit that was under way when the lock was granted.
    pub(super) fn check_locks(&self, command: &Command) -> Result<()> {
        if self.locks.is_empty() {
            return Ok(());
        }
        let (tables, request): (Vec<TableId>, _) = match command {
            Command::CommitWrite { table, request, .. } => (self.with_replaced([*table]), request.as_ref()),
            Command::CommitTransaction { parts, request } => {
                (parts.iter().map(|part| part.table).collect(), request.as_ref())
            }
            Command::CommitDefinitions { parts, request, .. } => {
                (parts.iter().map(|part| part.table).collect(), Some(request))
            }
            _ => return Ok(()),
        };
        let locked = self.locks.against_commit(&tables, request.map(|request| request.id.as_str())).next();
        match locked.and_then(|(table, _)| self.tables.get(&table)) {
            Some(table) if !self.is_repeated_commit(command)? => Err(Error::conflict(format!(
                "table {} was locked by another session; nothing was changed, run it again",
                table.name
            ))),
            _ => Ok(()),
        }
    }

    /// These tables, and those that their loads replace.
    #[must_use]
    pub fn with_replaced(&self, tables: impl IntoIterator<Item = TableId>) -> Vec<TableId> {
        let replaced = |table: TableId| self.tables.get(&table)?.load?.replaces;
        tables.into_iter().flat_map(|table| [Some(table), replaced(table)]).flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(locks: &mut Locks, session: u8, key: i64, mode: LockMode) -> LockOutcome {
        let (id, target) = (Uuid::from_u128(locks.queue.len() as u128), LockTarget::Key(key));
        let (scheduler, session) = (session.into(), Uuid::from_u128(session.into()));
        locks.acquire(LockRequest { id, scheduler, session, process_id: 0, target, mode }, true, 1, 0)
    }

    fn granted(locks: &Locks) -> Vec<bool> {
        locks.queue.iter().map(Lock::is_granted).collect()
    }

    #[test]
    fn a_later_reader_does_not_pass_a_waiting_writer() {
        let mut locks = Locks::default();
        for (session, mode) in [(1, LockMode::Share), (2, LockMode::Exclusive), (3, LockMode::Share)] {
            ask(&mut locks, session, 7, mode);
        }
        assert_eq!(granted(&locks), [true, false, false]);
        locks.release(|request| request.scheduler == 1);
        assert_eq!((granted(&locks), locks.leases.len()), (vec![true, false], 2));
    }

    #[test]
    fn a_cycle_is_a_deadlock_unless_another_order_ends_it() {
        let mut locks = Locks::default();
        ask(&mut locks, 1, 7, LockMode::Share);
        ask(&mut locks, 3, 8, LockMode::Exclusive);
        ask(&mut locks, 2, 7, LockMode::Exclusive);
        ask(&mut locks, 3, 7, LockMode::Share);
        // 1 waits for 3, which waits only behind 2, which waits for 1.
        assert_eq!(ask(&mut locks, 1, 8, LockMode::Share), LockOutcome::Listed { revision: 1 });
        assert_eq!(granted(&locks), [true, true, false, true, false]);
        assert_eq!(ask(&mut locks, 3, 7, LockMode::Exclusive), LockOutcome::Deadlock);
        assert_eq!(locks.queue.len(), 5);
    }
}
