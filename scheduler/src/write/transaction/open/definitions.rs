//! The DDL that a transaction defers to its commit.
use std::{collections::BTreeSet, sync::Arc};

use ancho_common::{
    error::{Error, Result},
    ids::TableId,
    limits::too_large,
};
use ancho_control::state::{
    ClusterState,
    definitions::{Displaced, Step, pending_schema},
};
use ancho_frontend::caller::Caller;
use ancho_planner::reads::ReadSet;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::{Inner, Transaction, Transactions};

/// Each statement applies all earlier steps to the state that it reads.
const MAX_STEPS: usize = 2000;

impl Inner {
    /// Its snapshot after its own DDL.
    pub(super) fn redefined(&mut self, seen: Arc<ClusterState>, newest: &ClusterState, id: &str) -> Arc<ClusterState> {
        if self.defining.is_none() {
            return seen;
        }
        let redefined = ClusterState::clone(&seen).with_pending(newest, id).after_steps(&self.definitions.steps, 0);
        self.lost_definitions = redefined.as_ref().err().map(|error| {
            Error::conflict(format!("earlier DDL of the transaction no longer applies: {}", error.message))
        });
        redefined.map_or(seen, Arc::new)
    }
}

impl Transaction {
    /// Whether it may see definitions that no other statement does.
    pub(crate) fn is_defining(&self) -> bool {
        self.inner.lock().defining.is_some()
    }

    /// The schema for its new tables, and when that is to be dropped.
    pub(crate) fn pending_schema(&self, is_temporary: bool) -> (String, CancellationToken) {
        (pending_schema(&self.id, is_temporary), self.inner.lock().defining.get_or_insert_default().clone())
    }

    /// Adds a step, unless it is refused on what the transaction sees.
    pub(crate) fn defer(&self, newest: &ClusterState, step: Step) -> Result<()> {
        let mut inner = self.inner.lock();
        if inner.definitions.steps.len() >= MAX_STEPS {
            return Err(too_large(format!("a transaction may change {MAX_STEPS} definitions")));
        }
        let (snapshot, _) = inner.snapshot.as_ref().ok_or_else(|| Error::internal("DDL before the snapshot"))?;
        let before = newest.as_of(snapshot).with_pending(newest, &self.id);
        let after =
            before.clone().after_steps(&inner.definitions.steps, 0)?.after_steps(std::slice::from_ref(&step), 0)?;
        inner.definitions.displaced = Displaced::between(&before, &after);
        inner.definitions.steps.push(step);
        inner.defining.get_or_insert_default();
        Ok(())
    }

    /// Whether a table can be altered at once: every rollback drops it, and no staged row or step has its old definition.
    pub(crate) fn may_alter(&self, table: TableId) -> bool {
        let inner = self.inner.lock();
        let saved = inner.savepoints.last().map_or(0, |savepoint| savepoint.steps);
        inner.definitions.steps.iter().skip(saved).any(|step| step.created() == Some(table))
            && inner.own.iter().all(|write| write.target.table_id != table)
            && inner.definitions.steps.iter().all(|step| step.altered() != Some(table))
    }

    /// Whether a step may name a column of a new table. Steps are applied after the changes that are made at once.
    pub(crate) fn may_name_column(&self, table: TableId, column: &str) -> bool {
        let inner = self.inner.lock();
        let mut steps = inner.definitions.steps.iter().skip_while(|step| step.created() != Some(table));
        steps.any(|step| step.may_name_column(column))
    }

    /// The reads that its commit depends on. Those of a table that it drops or renames always count, or a copy of that
    /// table could lack committed rows.
    pub(super) fn validated_reads(&self, all: bool) -> Arc<ReadSet> {
        let inner = self.inner.lock();
        match inner.snapshot.as_ref().filter(|_| inner.defining.is_some()) {
            Some((snapshot, _)) => {
                let displaced: BTreeSet<TableId> = inner.definitions.displaced.tables.keys().copied().collect();
                Arc::new(self.reads.of_committed(snapshot, (!all).then_some(&displaced)))
            }
            None if all => Arc::clone(&self.reads),
            None => Arc::default(),
        }
    }
}

impl Transactions {
    /// Runs the steps of one statement as a transaction, which has no time limit.
    pub(crate) async fn run_alone<'a>(
        &self,
        caller: &Caller,
        work: impl FnOnce(Arc<Transaction>) -> BoxFuture<'a, Result<u64>>,
    ) -> Result<u64> {
        let transaction = Arc::new(Transaction::new());
        match work(Arc::clone(&transaction)).await {
            Ok(rows) => Box::pin(self.apply(&transaction, caller)).await.map(|()| rows),
            Err(error) => {
                self.writer.discard_transaction(&mut transaction.take_writes()).await;
                Err(error)
            }
        }
    }
}
