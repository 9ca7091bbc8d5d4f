//! Runs what the iterations of a recursive query read: its invariant subplans, and its other scans.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::ErrorKind;
use arrow::record_batch::RecordBatch;
use datafusion::{
    execution::memory_pool::MemoryLimit,
    logical_expr::{LogicalPlan, TableScan},
};
use futures::future::BoxFuture;

use super::{Attempt, Costs, shared_rows};
use crate::{
    optimizer::{
        cost::size::Size,
        hints::is_enabled,
        recursion::{self as iterations, map_invariants},
        shared::table::numbered,
    },
    recursion,
    refusal::{PlanError, PlanResult},
};

impl Attempt {
    pub(super) async fn gather_recursive(&self, mut plan: LogicalPlan, costs: Costs<'_>) -> PlanResult<LogicalPlan> {
        if recursion::find(&plan)?.is_empty() {
            return Ok(plan);
        }
        if is_enabled(&self.session, iterations::NAME) {
            let (mut invariants, mut results) = (Vec::new(), Vec::new());
            plan = map_invariants(plan, &mut |subplan| {
                invariants.push(subplan.clone());
                subplan
            })?;
            for subplan in invariants {
                results.push(match self.run_invariant(subplan, costs).await {
                    Err(error) if may_succeed_in_place(&error) => {
                        tracing::debug!(%error, "a subplan runs in each iteration");
                        None
                    }
                    result => result?,
                });
            }
            let mut results = results.into_iter();
            plan = map_invariants(plan, &mut |subplan| results.next().flatten().unwrap_or(subplan))?;
        }
        let mut gathered: HashMap<TableScan, Vec<RecordBatch>> = HashMap::new();
        for scan in recursion::find(&plan)? {
            let rows = self.collect(LogicalPlan::TableScan(scan.clone())).await?;
            gathered.insert(scan, rows);
        }
        Ok(recursion::replace(plan, &gathered)?)
    }

    /// A plan that reads the result of `subplan` from memory; `None` if that is not expected to fit.
    fn run_invariant<'a>(
        &'a self,
        subplan: LogicalPlan,
        costs: Costs<'a>,
    ) -> BoxFuture<'a, PlanResult<Option<LogicalPlan>>> {
        Box::pin(async move {
            let pool = &self.session.runtime_env().memory_pool;
            // The other half is for the iterations.
            let max_bytes = match pool.memory_limit() {
                MemoryLimit::Finite(limit) => limit.saturating_sub(pool.reserved()) / 2,
                MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
            };
            let size = costs.and_then(|(_, (_, estimator))| Size::of(&subplan, estimator));
            if size.is_some_and(|size| size.rows * size.width > max_bytes as f64) {
                return Ok(None);
            }
            let schema = numbered(subplan.schema().as_arrow());
            let stream = self.execute(self.distributed(subplan.clone(), costs).await?)?;
            let batches = shared_rows::rows(self, stream, Arc::clone(&schema), max_bytes).await?;
            Ok(Some(iterations::reading(&subplan, schema, batches)?))
        })
    }
}

/// In its place a subplan is neither held nor sent between nodes, and no iteration may ever reach its bad values.
fn may_succeed_in_place(failure: &PlanError) -> bool {
    use ErrorKind::{Exhausted, Invalid, OutOfRange, Unsupported};
    matches!(failure.error.kind, Invalid | OutOfRange | Unsupported | Exhausted)
}

#[cfg(test)]
mod tests {
    use ancho_core::error::Error;

    use super::*;

    #[test]
    fn failures_of_the_cluster_end_the_attempt() {
        use ErrorKind::{Cancelled, Corrupt, Deadline, Exhausted, Internal, OutOfRange, StaleRoute, Unavailable};
        let stays = |kind| may_succeed_in_place(&Error::new(kind, "failed").into());
        assert!([OutOfRange, Exhausted].into_iter().all(stays));
        assert!(![Cancelled, Deadline, Unavailable, StaleRoute, Corrupt, Internal].into_iter().any(stays));
    }
}
