//! The distributed plan as text, with or without what it took.
mod estimates;
mod metrics;
mod names;
pub mod nodes;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::error::{Error, Result};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    logical_expr::LogicalPlan,
    physical_plan::{ExecutionPlan, displayable},
};
use datafusion_distributed::{
    DistributedExec, DistributedMetricsFormat, display_plan_ascii, rewrite_distributed_plan_with_metrics,
};
use futures::TryStreamExt;

use self::metrics::filled;
use super::attempt::{Attempt, Planned};
use crate::{
    attempt::sharing::{Purpose, Shared, share},
    catalog::guard::reads_protected,
    optimizer::stages::prune_for_run,
    refusal::PlanResult,
};

/// Metrics arrive after the last row, of all tasks. An executor may be lost before it has sent its own, so the wait must
/// end.
const METRICS_WAIT: Duration = Duration::from_secs(5);

/// Columns of `EXPLAIN`.
#[must_use]
pub fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        Field::new("plan_type", DataType::Utf8, false),
        Field::new("plan", DataType::Utf8, false),
    ]))
}

fn rows(parts: &[(&str, String)]) -> Result<RecordBatch> {
    let kinds: ArrayRef = Arc::new(StringArray::from_iter_values(parts.iter().map(|p| p.0)));
    let plans: ArrayRef = Arc::new(StringArray::from_iter_values(parts.iter().map(|p| names::unmarked(&p.1))));
    RecordBatch::try_new(schema(), vec![kinds, plans]).map_err(|e| Error::internal(e.to_string()))
}

/// `EXPLAIN`: the optimized logical plan and the distributed plan with its stages, tasks and owners; as a tree only with
/// its nodes. Between them stand the estimated rows of its joins, if it has any, and its shared subplans.
///
/// # Errors
/// The statement cannot be planned.
pub async fn explain(attempt: &Attempt, plan: LogicalPlan, tree: bool) -> PlanResult<RecordBatch> {
    if reads_protected(attempt.session()) {
        return without_statistics(attempt, &plan, None);
    }
    let Shared { plan, descriptions } = share(attempt, plan, Purpose::Explain).await;
    let Planned { physical, costed } = attempt.planned(plan.clone()).await?;
    let physical = prune_for_run(physical, attempt.session())?;
    let mut parts = match &costed {
        Some((logical, estimator)) => vec![
            ("logical_plan", logical.display_indent().to_string()),
            ("join_estimates", estimates::joins(logical, estimator, None)),
        ],
        None => vec![("logical_plan", attempt.session().optimize(&plan)?.display_indent().to_string())],
    };
    parts.extend(descriptions.into_iter().map(|text| ("shared_subplan", text)));
    let text = if tree {
        displayable(physical.as_ref()).tree_render().to_string()
    } else {
        display_plan_ascii(physical.as_ref(), false)
    };
    parts.push(("distributed_plan", text));
    Ok(rows(&parts)?)
}

/// For a user who may read only a part of a table. The order of joins, the partitions and all counts depend on the rest.
fn without_statistics(attempt: &Attempt, plan: &LogicalPlan, summary: Option<String>) -> PlanResult<RecordBatch> {
    let mut parts = Vec::from_iter(summary.map(|text| ("summary", text)));
    parts.push(("logical_plan", attempt.session().optimize(plan)?.display_indent().to_string()));
    parts
        .push(("distributed_plan", "not shown, since it depends on rows or columns that the user may not read".into()));
    Ok(rows(&parts)?)
}

/// `EXPLAIN` of a statement that needs no plan.
///
/// # Errors
/// None that a text could raise.
pub fn without_plan(what: &str) -> Result<RecordBatch> {
    rows(&[("distributed_plan", what.to_owned())])
}

/// `EXPLAIN ANALYZE`: runs the query, discards its rows, and shows rows, bytes and time of each stage. `started` is when
/// the statement came: planning counts from then, without the scalar subqueries and shared subplans, which are queries
/// of their own.
///
/// # Errors
/// The statement cannot be planned, or fails when run.
pub async fn analyze(
    attempt: &Attempt,
    plan: LogicalPlan,
    per_task: bool,
    started: Instant,
) -> PlanResult<RecordBatch> {
    if reads_protected(attempt.session()) {
        let stream = attempt.stream(plan.clone()).await?;
        let count = stream.try_fold(0, |count, batch| std::future::ready(Ok(count + batch.num_rows()))).await?;
        return without_statistics(attempt, &plan, Some(format!("rows={count}")));
    }
    // Tasks report their metrics only then.
    let attempt = &attempt.analyzing()?;
    let sharing = Instant::now();
    let Shared { plan, descriptions } = share(attempt, plan, Purpose::Run).await;
    let (sharing, nested) = (sharing.elapsed(), attempt.subqueries_took());
    let Planned { physical, costed } = attempt.planned(plan).await?;
    let physical = prune_for_run(physical, attempt.session())?;
    let subqueries = sharing + attempt.subqueries_took().saturating_sub(nested);
    let planned = started.elapsed().saturating_sub(subqueries);
    let context = attempt.task_context(crate::batch_size::config_for(attempt.session(), &physical))?;
    let mut stream = attempt.start(Arc::clone(&physical), context)?;
    let (mut count, mut bytes) = (0usize, 0usize);
    while let Some(batch) = stream.try_next().await? {
        count += batch.num_rows();
        bytes += batch.get_array_memory_size();
    }
    drop(stream);
    let summary = format!(
        "rows={count}, bytes={bytes}, planning={:.3} ms, subqueries={:.3} ms, total={:.3} ms",
        planned.as_secs_f64() * 1e3,
        subqueries.as_secs_f64() * 1e3,
        started.elapsed().as_secs_f64() * 1e3
    );
    let measured = with_metrics(&physical, per_task).await?;
    let mut text = display_plan_ascii(measured.as_ref().unwrap_or(&physical).as_ref(), true);
    if measured.is_none() {
        text += &format!("\n(not all tasks sent their metrics within {METRICS_WAIT:?}, so none are shown)");
    }
    let mut parts = vec![("summary", summary)];
    if let Some((logical, estimator)) = &costed {
        parts.push(("join_estimates", estimates::joins(logical, estimator, measured.as_ref())));
    }
    parts.extend(descriptions.into_iter().map(|text| ("shared_subplan", text)));
    parts.push(("distributed_plan_with_metrics", text));
    Ok(rows(&parts)?)
}

/// The executed plan with the metrics of all tasks; `None` if they do not arrive in time.
async fn with_metrics(plan: &Arc<dyn ExecutionPlan>, per_task: bool) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if !plan.is::<DistributedExec>() {
        return Ok(Some(filled(plan)?));
    }
    let format = if per_task { DistributedMetricsFormat::PerTask } else { DistributedMetricsFormat::Aggregated };
    let rewritten = rewrite_distributed_plan_with_metrics(Arc::clone(plan), format);
    match tokio::time::timeout(METRICS_WAIT, rewritten).await {
        Ok(rewritten) => Ok(Some(filled(&rewritten?)?)),
        Err(_) => Ok(None),
    }
}
