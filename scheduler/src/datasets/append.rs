//! `refresh_mode: append`: what is new in a source. From the newest stored time on, less the overlap, its rows are read again;
//! those that are stored just so are left out, and in a table with a key all that are not newer than the stored row of theirs.
use std::sync::Arc;

use ancho_common::{
    duration,
    error::{Error, Result},
    spec::DatasetSpec,
    storable::is_time_type,
};
use ancho_control::state::Table;
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, refusal::PlanResult};
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{Column, JoinType, ScalarValue},
    datasource::provider_as_source,
    functions_aggregate::expr_fn::max,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, ident, lit},
};

/// Whether new rows can be told by the dataset's time column.
///
/// # Errors
/// `Invalid`, naming the column.
pub(super) fn check(spec: &DatasetSpec, schema: &Schema) -> Result<()> {
    let column = spec.time_column.as_deref().unwrap_or_default();
    let wrong = |why: &str| Err(Error::invalid(format!("time_column {column:?} {why}")));
    let Ok(field) = schema.field_with_name(column) else { return wrong("is no column of the source") };
    let late = match (field.data_type(), &spec.acceleration.refresh_append_overlap) {
        (other, _) if !is_time_type(other) => return wrong("is no timestamp, date or integer"),
        (other, Some(_)) if other.is_integer() => return wrong("is a number, which has no refresh_append_overlap"),
        (_, Some(_)) => return Ok(()),
        (DataType::Date32 | DataType::Date64, None) => "of days before the latest stored one",
        (_, None) => "that are older than the newest stored one",
    };
    tracing::warn!(dataset = spec.name, "without refresh_append_overlap, late rows {late} are never loaded");
    Ok(())
}

/// The new ones among the rows of `source`, which has the table's columns.
pub(super) async fn new_rows(
    attempt: &Attempt,
    spec: &DatasetSpec,
    table: &Arc<Table>,
    source: LogicalPlan,
) -> PlanResult<LogicalPlan> {
    let newest = stored(table)?.aggregate(Vec::<Expr>::new(), [max(time(spec))])?.build()?;
    let found = attempt.collect(newest).await?;
    let row =
        found.iter().find(|batch| batch.num_rows() > 0).ok_or_else(|| Error::internal("an aggregate has no row"))?;
    // After an accepted loss rows of any time may be missing.
    let whole = table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some());
    let window = if whole { window(spec, ScalarValue::try_from_array(row.column(0), 0)?) } else { lit(true) };
    let columns = table.schema.0.fields().iter().map(|f| cast(ident(f.name()), f.data_type().clone()).alias(f.name()));
    let read = LogicalPlanBuilder::from(source).project(columns)?.alias("read")?.filter(window.clone())?.build()?;
    let there = stored(table)?.filter(window)?.build()?;
    if table.primary_key.is_empty() {
        return Ok(LogicalPlanBuilder::except(read, there, true)?);
    }
    // Not by all columns: two rows of one key and one time would take each other's place for ever.
    let sides = |column: &str| ["read", "stored"].map(|side| Expr::Column(Column::new(Some(side), column)));
    let same_key = table.primary_key.iter().map(|column| sides(column)).map(|[new, old]| new.eq(old));
    let [new, old] = sides(spec.time_column.as_deref().unwrap_or_default());
    let known = same_key.chain([new.clone().lt_eq(old).or(new.is_null())]);
    Ok(LogicalPlanBuilder::from(read).join_on(there, JoinType::LeftAnti, known)?.build()?)
}

fn stored(table: &Arc<Table>) -> Result<LogicalPlanBuilder> {
    Ok(LogicalPlanBuilder::scan("stored", provider_as_source(Arc::new(AnchoTable::new(Arc::clone(table)))), None)?)
}

fn time(spec: &DatasetSpec) -> Expr {
    ident(spec.time_column.as_deref().unwrap_or_default())
}

/// Rows that are read again. Those without a time always are.
fn window(spec: &DatasetSpec, newest: ScalarValue) -> Expr {
    if newest.is_null() {
        return lit(true);
    }
    let from = match spec.acceleration.refresh_append_overlap.as_deref().and_then(duration::parse) {
        None => lit(newest),
        Some(overlap) if matches!(newest, ScalarValue::Date32(_) | ScalarValue::Date64(_)) => {
            let days = i32::try_from(overlap.as_secs().div_ceil(86_400)).unwrap_or(i32::MAX);
            lit(newest) - lit(ScalarValue::new_interval_mdn(0, days, 0))
        }
        Some(overlap) => {
            lit(newest)
                - lit(ScalarValue::new_interval_mdn(0, 0, i64::try_from(overlap.as_nanos()).unwrap_or(i64::MAX)))
        }
    };
    time(spec).gt_eq(from).or(time(spec).is_null())
}
