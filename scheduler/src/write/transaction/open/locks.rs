//! The locks that a transaction holds until it ends, fails, or is rolled back to an earlier savepoint.
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_common::{error::Error, ids::TableId};
use ancho_control::state::{ClusterState, definitions::Step};
use ancho_frontend::session::Session;
use ancho_planner::reads::ReadSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Inner, Transaction, Transactions};
use crate::{locks::Grant, queries::SessionTransaction};

#[derive(Debug, Default)]
pub(super) struct HeldLocks {
    pub(super) grants: Vec<Arc<Grant>>,
    /// The session that owns them. Behind a proxy, each statement may come in another one.
    session: Option<(Session, DropGuard)>,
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

    /// As in PostgreSQL, a failure releases the locks that no savepoint brings back. That ends a deadlock.
    pub(super) fn release_after_failure(&mut self) {
        self.locks.grants.truncate(self.savepoints.last().map_or(0, |savepoint| savepoint.locks));
    }
}

impl Transaction {
    /// The session that has taken its locks, if it has some.
    pub(crate) fn locking_session(&self) -> Option<Session> {
        self.inner.lock().locks.session.as_ref().map(|(session, _)| session.clone())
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
