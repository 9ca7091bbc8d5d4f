//! Runs plans that are made from the parts of an optimized one, which must not be analyzed a second time.
use std::sync::Arc;

use ancho_exec::plan::{one_call::OneCallTasks, profile::Profile, teardown::BackgroundTeardown};
use arrow::array::RecordBatch;
use datafusion::{
    common::alias::AliasGenerator, execution::SendableRecordBatchStream, logical_expr::LogicalPlan,
    physical_plan::ExecutionPlan,
};
use futures::future::BoxFuture;

use super::{Attempt, shared_rows};
use crate::{
    catalog::guard::Guard,
    optimizer::{cost_phase::CostPhase, rules, stages},
    refusal::PlanResult,
    reuse::derived::{DerivedPlans, Run},
    statistics::{self, Generations},
};

/// Makes a derived plan one that is analyzed, and has no scalar subquery, recursion or dataset to resolve first.
type Prepare<'a> = &'a (dyn Fn(LogicalPlan) -> PlanResult<LogicalPlan> + Sync);

impl Attempt {
    /// For plans that only read, and whose parts were optimized with these aliases.
    pub(crate) fn begin_derived(&mut self, aliases: &Arc<AliasGenerator>) {
        self.session.execution_props_mut().alias_generator = Arc::clone(aliases);
        self.session.config_mut().set_extension(Arc::new(BackgroundTeardown));
        self.session.config_mut().set_extension(Arc::<OneCallTasks>::default());
    }

    /// A bound plan after the analysis.
    pub(crate) fn analyzed(&self, plan: LogicalPlan) -> PlanResult<LogicalPlan> {
        Guard::check_plan(&self.session, &plan)?;
        Ok(rules::logical::analyze(plan, &self.session)?)
    }

    /// A bound plan after the analysis and the logical phase.
    pub(crate) fn optimized(&self, plan: LogicalPlan) -> PlanResult<LogicalPlan> {
        Ok(rules::logical::optimize(self.analyzed(plan)?, &self.session)?)
    }

    /// The rows of a derived plan, without the planning that `known` has done for an earlier run.
    pub(crate) fn stream_derived<'a>(
        &'a self,
        plan: LogicalPlan,
        prepare: Prepare<'a>,
        known: &'a DerivedPlans,
        profile: Arc<Profile>,
    ) -> BoxFuture<'a, PlanResult<SendableRecordBatchStream>> {
        Box::pin(async move {
            let mut run = known.begin(&plan, &self.session)?;
            let physical = if let Some(physical) = run.physical(&self.session)? {
                self.note_reads(&physical);
                physical
            } else {
                let optimize = || -> PlanResult<_> { Ok(rules::logical::optimize(prepare(plan)?, &self.session)?) };
                let optimized = run.optimized(optimize)?;
                self.distribute_derived(optimized, run).await?
            };
            self.running.set_profile(profile);
            self.execute(physical)
        })
    }

    async fn distribute_derived(&self, optimized: LogicalPlan, run: Run<'_>) -> PlanResult<Arc<dyn ExecutionPlan>> {
        let mut plan = optimized.clone();
        let (phase, mut costed) = (CostPhase::of(&self.session, &plan)?, None);
        if let Some(phase) = &phase {
            let estimator = statistics::collect(self, &plan).await;
            plan = phase.rewrite(plan, &estimator, &self.session);
            costed = Some((plan.clone(), estimator));
        }
        let physical = self.distributed(plan, phase.as_ref().zip(costed.as_ref())).await?;
        let statistics = if phase.is_some() || stages::needs_statistics(&optimized, &self.session) {
            Generations::of(&self.session, &optimized)
        } else {
            Some(Generations::default())
        };
        Ok(run.keep_physical(&self.session, statistics, physical)?)
    }

    /// The rows of a stream, charged to the query's memory. It fails beyond `max_bytes`.
    pub(crate) async fn hold(&self, rows: SendableRecordBatchStream, max_bytes: usize) -> PlanResult<Vec<RecordBatch>> {
        let schema = rows.schema();
        shared_rows::rows(self, rows, schema, max_bytes).await
    }
}
