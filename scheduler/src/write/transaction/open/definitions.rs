//! The DDL that a transaction defers to its commit.
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::{
    ClusterState, Command, EnumChange, EnumType, Table,
    definitions::{Definitions, Displaced, Step, pending_schema},
};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    limits::too_large,
    text_types::MarkedType,
};
use ancho_frontend::caller::Caller;
use ancho_planner::reads::ReadSet;
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{Inner, Transaction, Transactions};
use crate::write::serializable::Reserved;

/// After each change of the cluster state, a statement applies all earlier steps again.
const MAX_STEPS: usize = 2000;

/// The last state that a transaction's steps were applied to.
#[derive(Debug)]
pub(super) struct Redefined {
    newest: Arc<ClusterState>,
    before: Arc<ClusterState>,
    after: Arc<ClusterState>,
}

/// What the next run of a statement learns from one that has lost.
#[derive(Debug, Default)]
pub(crate) struct LostRun {
    /// Those whose rows must not change under it.
    tables: BTreeSet<TableId>,
    took: Duration,
}

impl Inner {
    /// Its snapshot before and after its own DDL.
    fn redefine(&mut self, newest: &Arc<ClusterState>, id: &str) -> Result<&mut Redefined> {
        let known = self.redefined.take().filter(|known| Arc::ptr_eq(&known.newest, newest));
        let redefined = match known {
            Some(known) => known,
            None => {
                let (snapshot, _) = self.snapshot.as_ref().ok_or_else(|| Error::internal("DDL before the snapshot"))?;
                let before = newest.as_of(snapshot).with_pending(newest, id);
                let after = before.clone().after_steps(&self.definitions.steps, 0)?;
                Redefined { newest: Arc::clone(newest), before: Arc::new(before), after: Arc::new(after) }
            }
        };
        Ok(self.redefined.insert(redefined))
    }

    /// Its snapshot after its own DDL, if it has any that still applies.
    pub(super) fn redefined(&mut self, newest: &Arc<ClusterState>, id: &str) -> Option<Arc<ClusterState>> {
        self.defining.as_ref()?;
        let redefined = self.redefine(newest, id).map(|redefined| Arc::clone(&redefined.after));
        self.lost_definitions = redefined.as_ref().err().map(|error| {
            Error::conflict(format!("earlier DDL of the transaction no longer applies: {}", error.message))
        });
        redefined.ok()
    }

    /// What its commit applies after the rows.
    pub(super) fn all_definitions(&mut self, newest: &Arc<ClusterState>, id: &str) -> Option<Box<Definitions>> {
        let mut all = (!self.definitions.steps.is_empty()).then(|| Box::new(self.definitions.clone()))?;
        all.steps.splice(..0, self.enum_checks(newest, id));
        Some(all)
    }

    /// Steps that fail if an enum type of its new or altered tables has changed. Whoever renamed a label or dropped the
    /// type could not see their columns.
    fn enum_checks(&mut self, newest: &Arc<ClusterState>, id: &str) -> Vec<Step> {
        let snapshot = self.snapshot.as_ref().map(|(state, _)| Arc::clone(state));
        let Some(snapshot) = snapshot.filter(|state| state.enums().next().is_some()) else { return Vec::new() };
        // If its steps no longer apply, the commit says so.
        let Some(after) = self.redefined(newest, id) else { return Vec::new() };
        let ids = self.definitions.steps.iter().filter_map(|step| match step {
            Step::Swap(swap) => Some(swap.former),
            other => other.created().or(other.altered()),
        });
        let fields = ids.filter_map(|id| after.tables.get(&id)).flat_map(|table| table.schema.0.fields());
        let used = BTreeSet::from_iter(fields.filter_map(|field| MarkedType::enum_of(field)));
        let check = |own: &Arc<EnumType>| {
            let same = || Some(EnumType::clone(own));
            let change = EnumChange { before: same(), after: same(), rewritten: BTreeSet::new() };
            Step::Apply(Box::new(Command::Enums(Box::new(change))))
        };
        used.into_iter().filter_map(|id| snapshot.enum_type(id)).map(check).collect()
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
    pub(crate) fn defer(&self, newest: &Arc<ClusterState>, step: Step) -> Result<()> {
        let mut inner = self.inner.lock();
        if inner.definitions.steps.len() >= MAX_STEPS {
            return Err(too_large(format!("a transaction may change {MAX_STEPS} definitions")));
        }
        if inner.defining.is_none() {
            // Its snapshot may have been renewed since a step was refused.
            inner.redefined = None;
        }
        let Redefined { before, after, .. } = inner.redefine(newest, &self.id)?;
        *after = Arc::new(ClusterState::clone(after).after_steps(std::slice::from_ref(&step), 0)?);
        let displaced = Displaced::between(before, after);
        inner.definitions.displaced = displaced;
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

    /// Whether it has created, replaced or altered a table.
    pub(crate) fn redefines(&self, table: TableId) -> bool {
        self.inner.lock().definitions.steps.iter().any(|step| step.redefines(table))
    }

    /// What its DDL and its checks of foreign keys have read. The commit validates that at every isolation level.
    pub(crate) fn premises(&self) -> &Arc<ReadSet> {
        &self.premises
    }

    /// Makes the commit fail if another write has changed any row of a table since the snapshot.
    pub(crate) fn depend_on(&self, table: &Table) {
        // The commit leaves out the tables that the transaction has created.
        let stored = self.inner.lock().snapshot.as_ref().and_then(|(state, _)| state.tables.get(&table.id).cloned());
        if let Some(stored) = stored {
            self.premises.record_all(&stored);
        }
    }

    /// Makes the commit fail if another transaction has altered a table since the snapshot.
    pub(crate) fn depend_on_definition(&self, table: &Table) {
        let stored = self.inner.lock().snapshot.as_ref().and_then(|(state, _)| state.tables.get(&table.id).cloned());
        if let Some(stored) = stored {
            self.premises.record_definition(&stored);
        }
    }

    /// The reads that its commit depends on. Those of a table that it drops, renames or drops a column of always count,
    /// or a copy of that table or column could lack committed rows.
    pub(super) fn validated_reads(&self, all: bool) -> Arc<ReadSet> {
        let inner = self.inner.lock();
        match inner.snapshot.as_ref().filter(|_| inner.defining.is_some() || !self.premises.is_empty()) {
            Some((snapshot, _)) => {
                let narrowed = inner.definitions.steps.iter().filter_map(Step::narrowed);
                let sources: BTreeSet<TableId> =
                    inner.definitions.displaced.tables.keys().copied().chain(narrowed).collect();
                let reads = self.reads.of_committed(snapshot, (!all).then_some(&sources));
                Arc::new(reads.and(self.premises.of_committed(snapshot, None)))
            }
            None if all => Arc::clone(&self.reads),
            None => Arc::default(),
        }
    }
}

impl Transactions {
    /// Runs the steps of one statement as a transaction, which has no time limit. After a `lost` run it reserves the tables
    /// that its DDL has read, so that their writers do not starve it.
    pub(crate) async fn run_alone<'a>(
        &self,
        caller: &Caller,
        lost: &Mutex<LostRun>,
        work: impl FnOnce(Arc<Transaction>) -> BoxFuture<'a, Result<u64>>,
    ) -> Result<u64> {
        let (transaction, LostRun { tables, took }) = (Arc::new(Transaction::new()), std::mem::take(&mut *lost.lock()));
        if !tables.is_empty() {
            let _aside = caller.step_aside();
            let waiting = Reserved::acquire(&self.writer.node, tables, took).map(Ok::<_, Error>);
            let reserved = caller.unless_gone(waiting.boxed()).await?;
            transaction.inner.lock().reserved = reserved;
        }
        let started = Instant::now();
        let outcome = match work(Arc::clone(&transaction)).await {
            Ok(rows) => Box::pin(self.apply(&transaction, caller)).await.map(|()| rows),
            Err(error) => {
                self.writer.discard_transaction(&mut transaction.take_writes()).await;
                Err(error)
            }
        };
        if outcome.is_err() {
            *lost.lock() = LostRun { tables: transaction.premises.table_ids(), took: started.elapsed() };
        }
        outcome
    }

    /// Brings the rows of the tables whose options a commit has set into the object store, if they now ask for that.
    pub(super) async fn begin_journals(&self, steps: &[Step], caller: &Caller) {
        let tables: BTreeSet<TableId> = steps.iter().filter_map(Step::adjusted).collect();
        for id in tables {
            let upload = async {
                let state = self.writer.node.linearizable().await?;
                let Some(table) = state.tables.get(&id).filter(|table| !table.is_hidden()) else { return Ok(()) };
                self.writer.begin_journals(&state, table).await.map_err(|error| error.context(&table.name.to_string()))
            };
            if let Err(error) = caller.unless_gone(upload.boxed()).await {
                caller.context().notices.warn(format!(
                    "the transaction is committed, but rows are not in the object store yet; set the table's options \
                     again: {}",
                    error.message
                ));
            }
        }
    }
}
