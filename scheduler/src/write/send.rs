//! Sends the rows of a write to their owners: from the tasks that produce them, or through this scheduler.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
    plan::{
        changes::WriteForm,
        router::{RowRouter, SentRows},
        write::{WriteTarget, decode_sent},
    },
};
use ancho_control::state::Table;
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, refusal::PlanResult, write::without_final_sort};
use datafusion::{
    execution::SendableRecordBatchStream, logical_expr::LogicalPlan, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::TryStreamExt;

use super::{
    WriteKind, Writer,
    assigner::RaftAssigner,
    constraints::Guard,
    fitting::Fitting,
    literal, scheduler_name,
    staged::Staged,
    target::{fitted, staging},
    unique::WrittenKeys,
};

/// A write whose rows are staged but not sealed.
pub(super) struct Sent {
    pub(super) target: Arc<WriteTarget>,
    pub(super) staged: Staged,
    /// What was sent where.
    pub(super) rows: BTreeMap<PartitionId, SentRows>,
    /// What is still to be compared with the stored rows, if the table has unique constraints.
    pub(super) keys: Option<WrittenKeys>,
}

impl Writer {
    /// Stages the rows of a plan as a new write. Their order only speeds up later scans, so rows that cannot be sorted
    /// for lack of memory or disk are staged again without it.
    pub(super) async fn stage(
        &self,
        attempt: &Attempt,
        (table, kind): (&Table, WriteKind<'_>),
        mut input: LogicalPlan,
        new_target: impl Fn() -> Result<Arc<WriteTarget>> + Send,
        caller: &Caller,
    ) -> PlanResult<Sent> {
        loop {
            let target = new_target()?;
            let mut guard = Box::pin(self.guard(table, kind)).await?;
            let staged = Staged::new(self, &target);
            let unsorted = without_final_sort(&input).filter(|_| target.form == WriteForm::Rows);
            let outcome = Box::pin(self.send(attempt, input, &target, guard.as_mut(), caller)).await;
            match (outcome, unsorted) {
                (Err(failure), Some(unsorted)) if failure.error.kind == ErrorKind::Exhausted => {
                    tracing::info!(table = %target.table, error = %failure.error, "writing the rows unsorted");
                    input = unsorted;
                }
                (outcome, _) => {
                    return Ok(Sent { target, staged, rows: outcome?, keys: guard.and_then(|guard| guard.keys) });
                }
            }
        }
    }

    /// Stages rows that come to this scheduler, whose columns are matched by name.
    pub(super) async fn stage_stream(
        &self,
        (table, kind): (&Table, WriteKind<'_>),
        target: Arc<WriteTarget>,
        rows: SendableRecordBatchStream,
        caller: &Caller,
    ) -> Result<Sent> {
        let fitting = Fitting::new(&target.table, &rows.schema(), &target.schema)?;
        let mut guard = Box::pin(self.guard(table, kind)).await?;
        let staged = Staged::new(self, &target);
        let rows = self.route(rows, &fitting, &target, guard.as_mut(), caller).await?;
        Ok(Sent { target, staged, rows, keys: guard.and_then(|guard| guard.keys) })
    }

    async fn send(
        &self,
        attempt: &Attempt,
        input: LogicalPlan,
        target: &Arc<WriteTarget>,
        guard: Option<&mut Guard>,
        caller: &Caller,
    ) -> PlanResult<BTreeMap<PartitionId, SentRows>> {
        let is_guarded = guard.is_some() && target.form != WriteForm::Deletes;
        let rows: SendableRecordBatchStream = if let Some(rows) = literal::rows(attempt.session(), &input, target) {
            Box::pin(RecordBatchStreamAdapter::new(rows.schema(), futures::stream::iter([Ok(rows)])))
        } else if is_guarded || caller.returned().is_some() {
            // Rows that are returned are in this scheduler already.
            caller.unless_gone(Box::pin(attempt.stream(fitted(input, target)?))).await?
        } else {
            let plan = staging(input, target)?;
            return caller.unless_gone(Box::pin(run_staging(attempt, plan))).await;
        };
        let fitting = Fitting::new(&target.table, &target.schema, &target.schema)?;
        Ok(self.route(rows, &fitting, target, guard, caller).await?)
    }

    /// Sends batches of the target's form from here.
    async fn route(
        &self,
        mut rows: SendableRecordBatchStream,
        fitting: &Fitting,
        target: &Arc<WriteTarget>,
        mut guard: Option<&mut Guard>,
        caller: &Caller,
    ) -> Result<BTreeMap<PartitionId, SentRows>> {
        let assigner = Arc::new(RaftAssigner::new(self.node.clone()));
        let router = RowRouter::try_new(Arc::clone(target), assigner, self.channels.clone())?;
        let mut router = router.called_by(scheduler_name(&self.node));
        let routed = async {
            while let Some(batch) = rows.try_next().await? {
                let changes = target.form.split(&batch)?;
                if let Some(added) = changes.added {
                    let added = fitting.fit(&added)?;
                    if let Some(guard) = guard.as_mut() {
                        guard.admit(&added)?;
                    }
                    router.push(&added).await?;
                }
                if let Some(names) = changes.replaced {
                    router.delete(&names, true).await?;
                }
                if let Some(names) = changes.removed {
                    router.delete(&names, false).await?;
                }
            }
            router.finish().await
        };
        let mut sent = BTreeMap::new();
        add_report(&mut sent, caller.unless_gone(routed).await?)?;
        Ok(sent)
    }
}

/// Runs the plan of a write, whose tasks report as they go.
async fn run_staging(attempt: &Attempt, plan: LogicalPlan) -> PlanResult<BTreeMap<PartitionId, SentRows>> {
    let mut reports = attempt.stream(plan).await?;
    let mut sent: BTreeMap<PartitionId, SentRows> = BTreeMap::new();
    let mut rows = 0_u64;
    while let Some(report) = reports.try_next().await? {
        let report = decode_sent(&report)?;
        rows += report.iter().map(|part| part.rows).sum::<u64>();
        add_report(&mut sent, report)?;
        if let Some(progress) = attempt.progress() {
            progress.sent(rows);
        }
    }
    if let Some(progress) = attempt.progress() {
        progress.committing();
    }
    Ok(sent)
}

/// Adds a sender's report to what was sent to each partition.
pub(super) fn add_report(total: &mut BTreeMap<PartitionId, SentRows>, report: Vec<SentRows>) -> Result<()> {
    for sent in report {
        match total.get_mut(&sent.route.partition) {
            None => {
                total.insert(sent.route.partition, sent);
            }
            Some(known) if known.route.epoch == sent.route.epoch && known.route.executor == sent.route.executor => {
                known.rows += sent.rows;
                known.deletes += sent.deletes;
                known.removed += sent.removed;
            }
            Some(known) => {
                return Err(Error::stale_route(format!(
                    "partition {} moved from executor {} to {} during a write",
                    known.route.partition, known.route.executor, sent.route.executor
                )));
            }
        }
    }
    Ok(())
}
