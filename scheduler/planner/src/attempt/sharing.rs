//! Decides which repeated subplans of a statement run once, and runs them: see [`crate::optimizer::shared`].
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use ancho_core::error::Error;
use arrow::datatypes::SchemaRef;
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;

use super::{Attempt, shared_rows};
use crate::{
    distribute::topology::Topology,
    optimizer::{
        cost::size::Size,
        hints::is_enabled,
        shared::{
            Choice, NAME, Results, benefit, demand, repeats,
            table::{self, SharedTable},
        },
    },
    refusal::{PlanError, PlanResult},
    reuse::memo::{Memo, Sharing},
    statistics, subqueries,
};

/// Each subplan that is considered costs a run of the optimizer.
const MAX_CONSIDERED: usize = 6;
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
pub(crate) async fn share(attempt: &Attempt, plan: LogicalPlan, purpose: Purpose) -> Shared {
    share_with(attempt, plan, purpose, Memo::default()).await.0
}

/// The same, with the choices of earlier runs. `memo` is the place of `plan`, and the one returned is that of the result.
// Boxed: a shared subplan is planned as a query of its own.
pub(crate) fn share_with(
    attempt: &Attempt,
    plan: LogicalPlan,
    purpose: Purpose,
    mut memo: Memo,
) -> BoxFuture<'_, (Shared, Memo)> {
    Box::pin(async move {
        let mut shared = Shared { plan, descriptions: Vec::new() };
        let config = attempt.session().config();
        // The later phases of a generic plan cannot read shared results.
        if memo.has_parameters()
            || !is_enabled(attempt.session(), NAME)
            || config.get_extension::<Topology>().is_none_or(|topology| topology.gather)
        {
            return (shared, memo);
        }
        let mut considered = Vec::new();
        let mut known = memo.sharing();
        while considered.len() < MAX_CONSIDERED {
            let choice = match known.take() {
                Some(Sharing::Nothing) => return (shared, memo),
                Some(Sharing::Next(choice)) => choice,
                None => {
                    let Some(subplan) = repeats::next(&shared.plan, &considered) else { break };
                    let chosen = choose(attempt, &shared.plan, &subplan).await;
                    let Some(choice) = chosen.inspect_err(log_failure).ok().flatten() else {
                        considered.push(subplan);
                        continue;
                    };
                    Arc::new(choice)
                }
            };
            considered.push(choice.subplan.clone());
            let applied = apply(attempt, &shared.plan, &choice, purpose, &memo).await;
            if let Ok((plan, description)) = applied.inspect_err(log_failure) {
                shared.plan = plan;
                shared.descriptions.push(description);
                memo.keep_sharing(Sharing::Next(Arc::clone(&choice)));
                memo = memo.reading(&choice.name);
                known = memo.sharing();
            }
        }
        memo.keep_sharing(Sharing::Nothing);
        (shared, memo)
    })
}

fn log_failure(error: &PlanError) {
    tracing::debug!(%error, "a repeated subplan is not shared");
}

fn max_bytes(uses: usize) -> usize {
    MAX_BYTES.min(MAX_BYTES_OF_ALL_USES / uses)
}

/// `None` if the copies are cheaper.
async fn choose(attempt: &Attempt, plan: &LogicalPlan, subplan: &LogicalPlan) -> PlanResult<Option<Choice>> {
    let schema = table::numbered(attempt.announced(subplan)?.as_ref());
    let Some(demand) = demand::of(plan, subplan, &schema, attempt.session())? else { return Ok(None) };
    let subplan = Results::of(subplan)?.detach(subplan.clone())?;
    let query = demand.query(&subplan)?;
    let optimized = attempt.session().optimize(&query)?;
    let estimator = statistics::collect(attempt, &optimized).await;
    let Some(size) = Size::of(&optimized, &estimator) else { return Ok(None) };
    if !benefit::is_small(&optimized, &size, max_bytes(demand.uses))
        || (demand.is_joined && benefit::joins_can_prune(&optimized, &size))
    {
        return Ok(None);
    }

    let mut hasher = DefaultHasher::new();
    query.hash(&mut hasher);
    let name = format!("shared_{:016x}", hasher.finish());
    let (columns, uses, text) = (demand.columns, demand.uses, optimized.display_indent().to_string());
    let choice = Choice { name, subplan, query, columns, schema, uses, estimated_rows: size.rows, text };
    let unfilled = choice.reading(plan, choice.unfilled(), &[])?;
    let types = |schema: SchemaRef| schema.fields().iter().map(|field| field.data_type().clone()).collect::<Vec<_>>();
    if types(attempt.announced(&unfilled)?) != types(attempt.announced(plan)?) {
        return Err(Error::internal("the types of the result would change").into());
    }
    Ok(Some(choice))
}

/// The plan that reads the result, and its description.
async fn apply(
    attempt: &Attempt,
    plan: &LogicalPlan,
    choice: &Choice,
    purpose: Purpose,
    memo: &Memo,
) -> PlanResult<(LogicalPlan, String)> {
    let Choice { name, schema, uses, estimated_rows, text, .. } = choice;
    let (plan, actual) = match purpose {
        Purpose::Explain => (choice.reading(plan, choice.unfilled(), &subqueries::find(plan)?)?, String::new()),
        Purpose::Run => {
            let stored = Arc::new(schema.project(&choice.columns).map_err(|error| Error::internal(error.to_string()))?);
            // The query may read results that were shared before it.
            let query = Results::of(plan)?.attach(memo.rebound(choice.query.clone(), attempt.session())?)?;
            let stream = attempt.stream_with(query, &memo.result(name)).await?;
            let batches = shared_rows::rows(attempt, stream, stored, max_bytes(*uses)).await?;
            let table = SharedTable::filled(Arc::clone(schema), batches);
            let actual = format!(", actual_rows={}", table.rows());
            (choice.reading(plan, table, &[])?, actual)
        }
    };
    Ok((plan, format!("{name}: uses={uses}, estimated_rows={estimated_rows:.0}{actual}\n{text}")))
}
