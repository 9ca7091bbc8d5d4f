//! Runs plans that are made from the parts of an optimized one, which must not be analyzed a second time.
use std::sync::Arc;

use ancho_common::plan::profile::Profile;
use arrow::array::RecordBatch;
use datafusion::{execution::SendableRecordBatchStream, logical_expr::LogicalPlan};
use futures::future::BoxFuture;

use super::{Attempt, shared_rows};
use crate::{
    catalog::guard::Guard,
    optimizer::{cost_phase::CostPhase, rules},
    refusal::PlanResult,
    statistics,
};

impl Attempt {
    /// A bound plan after the analysis.
    pub(crate) fn analyzed(&self, plan: LogicalPlan) -> PlanResult<LogicalPlan> {
        Guard::check_plan(&self.session, &plan)?;
        Ok(rules::logical::analyze(plan, &self.session)?)
    }

    /// A bound plan after the analysis and the logical phase.
    pub(crate) fn optimized(&self, plan: LogicalPlan) -> PlanResult<LogicalPlan> {
        Ok(rules::logical::optimize(self.analyzed(plan)?, &self.session)?)
    }

    /// The rows of an analyzed plan that has no scalar subquery, recursion or dataset to resolve first.
    pub(crate) fn stream_analyzed(
        &self,
        plan: LogicalPlan,
        profile: Arc<Profile>,
    ) -> BoxFuture<'_, PlanResult<SendableRecordBatchStream>> {
        Box::pin(async move {
            let mut plan = rules::logical::optimize(plan, &self.session)?;
            let (phase, mut costed) = (CostPhase::of(&self.session, &plan)?, None);
            if let Some(phase) = &phase {
                let estimator = statistics::collect(self, &plan).await;
                plan = phase.rewrite(plan, &estimator, &self.session);
                costed = Some((plan.clone(), estimator));
            }
            let physical = self.distributed(plan, phase.as_ref().zip(costed.as_ref())).await?;
            self.running.set_profile(profile);
            self.execute(physical)
        })
    }

    /// The rows of a stream, charged to the query's memory. It fails beyond `max_bytes`.
    pub(crate) async fn hold(&self, rows: SendableRecordBatchStream, max_bytes: usize) -> PlanResult<Vec<RecordBatch>> {
        let schema = rows.schema();
        shared_rows::rows(self, rows, schema, max_bytes).await
    }
}
