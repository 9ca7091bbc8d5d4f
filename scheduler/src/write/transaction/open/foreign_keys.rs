//! What foreign keys need of a transaction: the checks that it defers, and a transaction for a single write.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use ancho_control::state::{ClusterState, ForeignKey, Table};
use ancho_core::{compute::workload::Workload, error::Result, ids::TableId};
use ancho_frontend::{caller::Caller, returned::not_kept};
use ancho_planner::refusal::PlanResult;
use futures::FutureExt;

use super::{Transaction, Transactions};
use crate::write::{Writer, asked_by, foreign_keys::KeyCheck, serializable::Reads};

/// Which deferrable keys are deferred, and the checks that wait.
#[derive(Debug, Clone, Default)]
pub(super) struct Deferral {
    /// What `SET CONSTRAINTS ALL` chose.
    all: Option<bool>,
    /// What it chose since for single keys.
    named: BTreeMap<(TableId, String), bool>,
    checks: BTreeSet<KeyCheck>,
}

impl Transaction {
    /// How many rows it adds to a table, and how many it deletes.
    pub(crate) fn staged_rows(&self, table: TableId) -> (u64, u64) {
        let inner = self.inner.lock();
        let parts = inner.own.iter().filter(|write| write.target.table_id == table).flat_map(|write| &write.parts);
        parts.fold((0, 0), |(added, deleted), part| (added + part.rows, deleted + part.deleted))
    }

    /// Keeps a check for later if its key is deferred. Returns whether it did.
    pub(crate) fn defer_check(&self, check: &KeyCheck, key: &ForeignKey) -> bool {
        let deferral = &mut self.inner.lock().deferral;
        let chosen = deferral.named.get(&(check.child, check.name.clone())).copied().or(deferral.all);
        let is_deferred = key.is_deferrable() && chosen.unwrap_or_else(|| key.is_initially_deferred());
        if is_deferred {
            deferral.checks.insert(check.clone());
        }
        is_deferred
    }

    /// Runs `SET CONSTRAINTS` for these keys, or for all. Returns the checks that are due now.
    pub(crate) fn set_deferred(&self, keys: Option<&[(TableId, String)]>, defers: bool) -> Vec<KeyCheck> {
        let mut inner = self.inner.lock();
        let deferral = &mut inner.deferral;
        match keys {
            Some(keys) => deferral.named.extend(keys.iter().map(|key| (key.clone(), defers))),
            None => (deferral.all, deferral.named) = (Some(defers), BTreeMap::new()),
        }
        drop(inner);
        let is_named = |check: &KeyCheck| keys.is_none_or(|keys| keys.contains(&(check.child, check.name.clone())));
        self.take_checks(&|check| !defers && is_named(check))
    }

    /// Takes the deferred checks that are due.
    pub(crate) fn take_checks(&self, is_due: &dyn Fn(&KeyCheck) -> bool) -> Vec<KeyCheck> {
        self.inner.lock().deferral.checks.extract_if(.., |check| is_due(check)).collect()
    }

    /// One for a single write outside a transaction, which was planned on `state` and has these reads.
    pub(crate) fn for_write(state: &ClusterState, reads: &Reads) -> Self {
        let transaction = Self { reads: Arc::clone(&reads.set), premises: Arc::clone(&reads.set), ..Self::new() };
        let mut inner = transaction.inner.lock();
        (inner.snapshot, inner.deferral.all) = (Some((Arc::new(state.clone()), Instant::now())), Some(false));
        drop(inner);
        transaction
    }

    /// Lets such a transaction see the `newest` rows of all tables but the one that it has written. Its commit validates every
    /// read, and a long load need not conflict with all that happened meanwhile.
    pub(crate) fn renew_except(&self, written: TableId, newest: &ClusterState) {
        let mut inner = self.inner.lock();
        if let Some((snapshot, _)) = &mut inner.snapshot
            && let Some(table) = snapshot.tables.get(&written).cloned()
        {
            let mut renewed = newest.clone();
            renewed.tables.insert(written, table);
            *snapshot = Arc::new(renewed);
        }
    }
}

impl Transactions {
    /// Runs the deferred checks before a commit.
    pub(super) async fn check_deferred(&self, transaction: &Transaction, caller: &Caller) -> Result<()> {
        for check in transaction.take_checks(&|_| true) {
            caller.unless_gone(self.writer.check_key(transaction, &check, None, false, Workload::default())).await?;
        }
        Ok(())
    }
}

impl Writer {
    /// Commits or discards the transaction of a write to a table, which has this `outcome`.
    pub(crate) async fn end_write(
        &self,
        transaction: &Transaction,
        table: &Table,
        outcome: PlanResult<u64>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        self.note_target(table.id);
        let mut own = transaction.take_writes();
        match outcome {
            Ok(_) if own.is_empty() => Ok(self.nothing(table, caller).boxed().await?),
            Ok(rows) => {
                self.commit_transaction(&mut own, Some(asked_by(caller, rows)), caller).boxed().await?;
                Ok(rows)
            }
            Err(failure) => {
                self.discard_transaction(&mut own).await;
                let rows = self.rows_of_other_run(&failure.error, caller).boxed().await?.ok_or(failure)?;
                if caller.returned().is_some() { Err(not_kept(rows).into()) } else { Ok(rows) }
            }
        }
    }
}
