//! The cost-based and physical phases of a plan that serves many values: see [`crate::reuse`].
use datafusion::{common::ScalarValue, logical_expr::LogicalPlan};
use futures::future::BoxFuture;

use super::{Attempt, Planned};
use crate::{
    optimizer::{cost_phase::CostPhase, stages},
    refusal::PlanResult,
    reuse::{
        bind,
        variants::{Variants, estimates},
    },
    statistics::{self, Estimator, Generations},
};

impl Attempt {
    /// `optimized` has placeholders for `values`, all in the filters of its scans.
    // Boxed: callers nest futures up to the compiler's limit.
    pub(super) fn planned_generic<'a>(
        &'a self,
        optimized: LogicalPlan,
        variants: &'a Variants,
        values: &'a [ScalarValue],
    ) -> BoxFuture<'a, PlanResult<Planned>> {
        Box::pin(async move {
            let session = &self.session;
            let optimized = bind::parameters(optimized, values)?;
            let phase = CostPhase::of(session, &optimized)?;
            let (estimator, rows, generations) = if phase.is_some() || stages::needs_statistics(&optimized, session) {
                let estimator = statistics::collect(self, &optimized).await;
                let rows = estimates(&optimized, &estimator);
                (estimator, rows, Generations::of(session, &optimized))
            } else {
                (Estimator::default(), Vec::new(), Some(Generations::default()))
            };
            let variant = variants.for_estimates(rows, &estimator, || match &phase {
                Some(phase) => phase.rewrite(optimized, &estimator, session),
                None => optimized,
            });
            if let Some(physical) = variant.physical(session, values)? {
                self.note_reads(&physical);
                return Ok(Planned { physical, costed: None });
            }

            let plan = variant.plan(session)?;
            let generations = generations.filter(|_| variant.wants_physical(session));
            let is_tried = generations.is_some();
            if let Some(generations) = generations {
                let open = (bind::parameters(plan.clone(), values)?, estimator.clone());
                // Planning with literals words any error.
                let planned = Box::pin(self.distributed(open.0.clone(), phase.as_ref().zip(Some(&open)))).await.ok();
                let kept = planned.and_then(|all| variant.keep_physical(session, (&open.0, generations), &all, values));
                if let Some(physical) = kept {
                    return Ok(Planned { physical, costed: None });
                }
            }
            let bound = (bind::values(plan, values)?, estimator);
            let physical = Box::pin(self.distributed(bound.0.clone(), phase.as_ref().zip(Some(&bound)))).await?;
            if is_tried {
                variant.pause();
            }
            Ok(Planned { physical, costed: None })
        })
    }
}
