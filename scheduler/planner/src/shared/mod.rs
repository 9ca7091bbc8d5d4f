//! A subplan that a statement repeats runs once, before the rest, if its result is small.
//!
//! This works on the plan as written, where the copies of a `WITH` query are still equal, also inside subqueries. The
//! result is gathered in the scheduler and travels with the plan of the one task that reads it. If anything about that
//! fails, the copies stay, so sharing raises no error of its own.
//!
//! * `repeats` – finds the copies and replaces them
//! * `demand` – which columns and rows they are read for
//! * `gather` – runs the subplan within a memory limit
//! * `table` – what the copies are replaced by
mod demand;
mod gather;
mod repeats;
mod table;

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use ancho_common::error::Error;
use arrow::datatypes::SchemaRef;
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;

use self::table::SharedTable;
use crate::{
    attempt::Attempt, cost::size::Size, distribute::topology::Topology, optimizer::hints::DisabledRules,
    refusal::PlanResult, statistics, subqueries,
};

/// The name that `disable_rules` knows it by.
pub(crate) const NAME: &str = "ancho_share_subplans";

/// Each subplan that is considered costs a run of the optimizer.
const MAX_CONSIDERED: usize = 6;
/// Rows of the subplan's largest table for each row of its result. Below this, sending the result saves too little.
const MIN_REDUCTION: f64 = 4.0;
/// Most bytes of a result, and of all its uses together. Its estimate must be within half of these.
const MAX_BYTES: usize = 32 << 20;
const MAX_BYTES_OF_ALL_USES: usize = 96 << 20;

/// What the plan is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Run,
    /// Nothing is gathered. Scalar subqueries keep their copies, since planning needs their values.
    Explain,
}

/// A plan that reads shared results.
pub(crate) struct Shared {
    pub(crate) plan: LogicalPlan,
    /// Each shared subplan, for `EXPLAIN`.
    pub(crate) descriptions: Vec<String>,
}

/// The plan with its repeated subplans shared where that is estimated to be cheaper. It must not be optimized yet.
// Boxed: a shared subplan is planned as a query of its own.
pub(crate) fn share(attempt: &Attempt, plan: LogicalPlan, purpose: Purpose) -> BoxFuture<'_, Shared> {
    Box::pin(async move {
        let mut shared = Shared { plan, descriptions: Vec::new() };
        let config = attempt.session().config();
        if config.get_extension::<DisabledRules>().is_some_and(|disabled| disabled.contains(NAME))
            || config.get_extension::<Topology>().is_none_or(|topology| topology.gather)
        {
            return shared;
        }
        let mut considered = Vec::new();
        while considered.len() < MAX_CONSIDERED {
            let Some(subplan) = repeats::next(&shared.plan, &considered) else { break };
            match share_one(attempt, &shared.plan, &subplan, purpose).await {
                Ok(Some((plan, description))) => {
                    shared.plan = plan;
                    shared.descriptions.push(description);
                }
                Ok(None) => {}
                Err(error) => tracing::debug!(%error, "a repeated subplan is not shared"),
            }
            considered.push(subplan);
        }
        shared
    })
}

/// The new plan and its description; `None` if the copies are cheaper.
async fn share_one(
    attempt: &Attempt,
    plan: &LogicalPlan,
    subplan: &LogicalPlan,
    purpose: Purpose,
) -> PlanResult<Option<(LogicalPlan, String)>> {
    let schema = table::numbered(attempt.announced(subplan)?.as_ref());
    let Some(demand) = demand::of(plan, subplan, &schema, attempt.session())? else { return Ok(None) };
    let query = demand.query(subplan)?;
    let optimized = attempt.session().optimize(&query)?;
    let estimator = statistics::collect(attempt, &optimized).await;
    let max_bytes = MAX_BYTES.min(MAX_BYTES_OF_ALL_USES / demand.uses);
    let is_small =
        |size: &Size| size.rows * MIN_REDUCTION <= size.unfiltered && size.rows * size.width <= (max_bytes / 2) as f64;
    let Some(size) = Size::of(&optimized, &estimator).filter(is_small) else { return Ok(None) };

    // Scans are compared by name, so different results need different ones.
    let mut hasher = DefaultHasher::new();
    query.hash(&mut hasher);
    let name = format!("shared_{:016x}", hasher.finish());
    let reading = |table: SharedTable, except: &[LogicalPlan]| {
        let scan = table::scan(&name, Arc::new(table), subplan)?;
        repeats::replace(plan.clone(), subplan, except, &mut || Ok(scan.clone()))
    };
    let except = if purpose == Purpose::Explain { subqueries::find(plan)? } else { Vec::new() };
    let unfilled = reading(SharedTable::unfilled(Arc::clone(&schema), size.rows as usize), &except)?;
    let types = |schema: SchemaRef| schema.fields().iter().map(|field| field.data_type().clone()).collect::<Vec<_>>();
    if types(attempt.announced(&unfilled)?) != types(attempt.announced(plan)?) {
        return Err(Error::internal("the types of the result would change").into());
    }

    let (plan, actual) = match purpose {
        Purpose::Explain => (unfilled, String::new()),
        Purpose::Run => {
            let stored = Arc::new(schema.project(&demand.columns).map_err(|error| Error::internal(error.to_string()))?);
            let batches = gather::rows(attempt, query, stored, max_bytes).await?;
            let table = SharedTable::filled(schema, batches);
            let actual = format!(", actual_rows={}", table.rows());
            (reading(table, &[])?, actual)
        }
    };
    let (uses, rows, text) = (demand.uses, size.rows, optimized.display_indent());
    Ok(Some((plan, format!("{name}: uses={uses}, estimated_rows={rows:.0}{actual}\n{text}"))))
}
