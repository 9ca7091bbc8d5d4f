//! The locks that a transaction holds until it ends, fails, or is rolled back to an earlier savepoint.
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::{
    ClusterState,
    definitions::Step,
    locks::{LockMode, LockTarget},
};
use ancho_core::{error::Error, ids::TableId};
use ancho_frontend::session::Session;
use ancho_planner::reads::ReadSet;
use futures::future::join_all;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Inner, OwnWrites, Transaction, Transactions};
use crate::{
    locks::{Grant, Locks, Wait},
    queries::SessionTransaction,
};

#[derive(Debug, Default)]
pub(super) struct HeldLocks {
    pub(super) grants: Vec<Arc<Grant>>,
    /// The session that owns them. Behind a proxy, each statement may come in another one.
    session: Option<(Session, DropGuard)>,
    /// The session of its last statement, or the one that has got locks for its writes.
    writer: Option<Session>,
    has_listed_writes: bool,
    renewal: Renewal,
}

/// Whether the transaction is to see what the former holders of a lock have committed.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Renewal {
    #[default]
    No,
    /// The running statement keeps its snapshot.
    AtNextStatement,
    AtNextRead,
}

impl HeldLocks {
    fn owner(&self) -> Option<&Session> {
        let locking = self.session.as_ref().map(|(session, _)| session);
        locking.or(self.writer.as_ref().filter(|_| self.has_listed_writes))
    }

    pub(super) fn begin_statement(&mut self) {
        if self.renewal == Renewal::AtNextStatement {
            self.renewal = Renewal::AtNextRead;
        }
    }
}

impl Inner {
    /// Lets go of the snapshot after a lock, if the newest state would have given all earlier answers too.
    pub(super) fn renew_after_lock(&mut self, reads: &ReadSet, newest: &ClusterState) {
        if self.locks.renewal == Renewal::AtNextRead {
            self.locks.renewal = Renewal::No;
            if self.is_unchanged() && reads.is_current_in(newest) {
                (self.snapshot, self.redefined) = (None, None);
            }
        }
    }

    /// How many of its savepoints precede its first change of a table. `None` if it has no change that could be committed.
    fn savepoints_before_change(&self, table: TableId) -> Option<usize> {
        let steps = &self.definitions.steps;
        let has_changed = |own: &OwnWrites, count: usize| {
            own.iter().any(|write| write.target.table_id == table)
                || steps.iter().take(count).any(|step| step.altered() == Some(table))
        };
        let saved = self.savepoints.iter().position(|savepoint| has_changed(&savepoint.own, savepoint.steps));
        saved
            .or_else(|| (self.failed.is_none() && has_changed(&self.own, steps.len())).then_some(self.savepoints.len()))
    }

    /// Keeps a lock as if the transaction had taken it with its first change of the table.
    fn hold_since_change(&mut self, table: TableId, grant: &Arc<Grant>) {
        let Some(before) = self.savepoints_before_change(table) else { return };
        let (earlier, later) = self.savepoints.split_at_mut(before);
        let at = earlier.last().map_or(0, |savepoint| savepoint.locks).min(self.locks.grants.len());
        self.locks.grants.insert(at, Arc::clone(grant));
        later.iter_mut().for_each(|savepoint| savepoint.locks += 1);
    }

    /// As in PostgreSQL, a failure releases the locks that no savepoint brings back. That ends a deadlock.
    pub(super) fn release_after_failure(&mut self) {
        // A commit that has begun relies on them.
        if !self.is_committing {
            self.locks.grants.truncate(self.savepoints.last().map_or(0, |savepoint| savepoint.locks));
        }
    }
}

impl Transaction {
    /// The session that has taken its locks, if it has some.
    pub(crate) fn locking_session(&self) -> Option<Session> {
        self.inner.lock().locks.owner().cloned()
    }

    /// Notes the session of a statement, in whose name the transaction's writes may get locks.
    pub(crate) fn note_session(&self, session: Option<&Session>) {
        let mut inner = self.inner.lock();
        if session.is_some() && !inner.locks.has_listed_writes && inner.failed.is_none() {
            inner.locks.writer = session.cloned();
        }
    }

    /// Whether it has written to a table or altered it.
    pub(crate) fn has_changed(&self, table: TableId) -> bool {
        self.inner.lock().savepoints_before_change(table).is_some()
    }

    /// Takes the lock that its changes of a table imply, unless it would have to wait. Then its commit waits instead.
    async fn list_writes(&self, locks: &Arc<Locks>, table: TableId) {
        let session = {
            let mut inner = self.inner.lock();
            if inner.savepoints_before_change(table).is_none() {
                return;
            }
            inner.locks.has_listed_writes = true;
            inner.locks.owner().cloned()
        };
        let wanted = (LockTarget::Table(table), LockMode::RowExclusive);
        let Some(session) = session.filter(|session| locks.held(session, wanted).is_none()) else { return };
        if let Ok(Some(grant)) = Box::pin(locks.acquire(&session, wanted, Wait::Never)).await {
            self.inner.lock().hold_since_change(table, &grant);
        }
    }

    /// Asks for a newer snapshot, since a lock was granted. With `is_reading`, a statement has begun to read the old one.
    pub(crate) fn note_lock(&self, is_reading: bool) {
        self.inner.lock().locks.renewal = if is_reading { Renewal::AtNextStatement } else { Renewal::AtNextRead };
    }

    /// The tables that its commit writes, and those that it alters, drops, renames or replaces.
    pub(crate) fn changed_tables(&self) -> (BTreeSet<TableId>, BTreeSet<TableId>) {
        let inner = self.inner.lock();
        let written = inner.own.iter().map(|write| write.target.table_id).collect();
        let altered = inner.definitions.steps.iter().filter_map(Step::altered);
        (written, inner.definitions.displaced.tables.keys().copied().chain(altered).collect())
    }
}

impl SessionTransaction for Transaction {
    fn abort(&self, reason: &Error) {
        self.fail_unless_committing(reason);
    }
}

impl Transactions {
    /// Gives the open transactions that have changed a table their locks, so that `LOCK TABLE` waits for them.
    pub(crate) async fn list_writes(&self, locks: &Arc<Locks>, table: TableId) {
        let open: Vec<Arc<Transaction>> = self.known.lock().open.values().cloned().collect();
        let listing: Vec<_> = open.iter().map(|transaction| transaction.list_writes(locks, table)).collect();
        join_all(listing).await;
    }

    /// Makes a transaction keep a lock. From then on it is rolled back if the session ends.
    pub(crate) fn hold(&self, transaction: &Transaction, session: &Session, grant: Arc<Grant>) {
        let mut inner = transaction.inner.lock();
        if !inner.locks.grants.iter().any(|held| Arc::ptr_eq(held, &grant)) {
            inner.locks.grants.push(grant);
        }
        inner.locks.session.get_or_insert_with(|| {
            let (transactions, id, over) = (self.clone(), transaction.id.clone(), CancellationToken::new());
            let (guard, ended) = (over.clone().drop_guard(), session.ended());
            tokio::spawn(async move {
                if over.run_until_cancelled(ended.cancelled()).await.is_some() {
                    transactions.end(&id, "was rolled back because its session ended").await;
                }
            });
            (session.clone(), guard)
        });
    }

    /// Rolls a transaction back unless its next statement begins within `limit`.
    pub(crate) fn end_if_idle(&self, transaction: &Arc<Transaction>, limit: Duration) {
        let (transactions, transaction, since) = (self.clone(), Arc::downgrade(transaction), Instant::now());
        tokio::spawn(async move {
            tokio::time::sleep(limit).await;
            let Some(transaction) = transaction.upgrade() else { return };
            let is_idle = transaction.inner.lock().touched <= since && transaction.queue.try_lock().is_ok();
            if is_idle {
                transactions.end(&transaction.id, "was idle for longer than idle_in_transaction_session_timeout").await;
            }
        });
    }
}
