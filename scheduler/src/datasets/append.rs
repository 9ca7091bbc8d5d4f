//! `refresh_mode: append`: what is new in a source. From the newest stored time on, less the overlap, its rows are read again;
//! those that are stored just so are left out, and in a table with a key all that are older than the stored row of theirs.
//! Of several rows with one key and time the last in the source counts, by file name and then by position in the file.
use std::sync::Arc;

use ancho_common::{
    convert::type_name,
    duration,
    error::{Error, Result},
    spec::{DatasetSpec, settings::keeps_repeats},
    storable::is_time_type,
};
use ancho_connectors::file::{first_misfit, why_no_time};
use ancho_control::state::Table;
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, refusal::PlanResult};
use ancho_sql::logical::set_ops;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Schema},
};
use datafusion::{
    common::{Column, JoinType, ScalarValue},
    datasource::provider_as_source,
    functions_aggregate::expr_fn::{count, max},
    functions_window::expr_fn::row_number,
    logical_expr::{Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, cast, ident, lit},
};

use super::source::{Source, mismatch};

/// Whether new rows can be told by the dataset's time column.
///
/// # Errors
/// `Invalid`, naming the column and the value that is no time.
pub(super) async fn check(
    spec: &DatasetSpec,
    source: &Source,
    schema: &Schema,
    kept: Option<&Arc<Table>>,
) -> Result<()> {
    let column = spec.time_column.as_deref().unwrap_or_default();
    let wrong = |why: &str| Err(Error::invalid(format!("time_column {column:?} {why}")));
    let Ok(field) = schema.field_with_name(column) else { return wrong("is no column of the source") };
    let late = match (field.data_type(), &spec.acceleration.refresh_append_overlap) {
        (other, _) if !is_time_type(other) => {
            let stored = kept.and_then(|table| table.schema.0.field_with_name(column).ok());
            let stored = stored.map(|field| field.data_type()).filter(|stored| is_time_type(stored));
            let why = why_no_time(source.files.as_ref(), column, stored).await?;
            let why = why.unwrap_or_else(|| format!("it is {}; declare its type in `columns`", type_name(other)));
            return wrong(&format!("is no timestamp, date or integer: {why}"));
        }
        (other, Some(_)) if other.is_integer() => return wrong("is a number, which has no refresh_append_overlap"),
        (_, Some(_)) => return Ok(()),
        (DataType::Date32 | DataType::Date64, None) => "of days before the latest stored one",
        (_, None) => "that are older than the newest stored one",
    };
    tracing::warn!(dataset = spec.name, "without refresh_append_overlap, late rows {late} are never loaded");
    Ok(())
}

/// Whether the table can take rows with the source's `columns`.
///
/// # Errors
/// `Invalid`, naming the column and a value that its stored type does not keep.
pub(super) async fn check_columns(spec: &DatasetSpec, source: &Source, columns: &Schema, table: &Table) -> Result<()> {
    let Some(mut why) = mismatch(&table.schema.0, columns) else { return Ok(()) };
    let retyped = table.schema.0.fields().iter().find(|stored| {
        columns.field_with_name(stored.name()).is_ok_and(|found| found.data_type() != stored.data_type())
    });
    if let Some(stored) = retyped
        && let Some(misfit) = first_misfit(source.files.as_ref(), stored.name(), stored.data_type()).await?
    {
        why = format!("{why}; {misfit}");
    }
    Err(refusal(spec, &format!("columns changed ({why})")))
}

/// The error for a change that needs a new table: the stored one may hold rows that its source has no more.
pub(super) fn refusal(spec: &DatasetSpec, change: &str) -> Error {
    Error::invalid(format!(
        "dataset {} appends, and its {change}; undo that, or make it anew: save its rows with CREATE TABLE … AS, apply \
         it once with `mode: file_create`, and INSERT the saved rows that the source does not have any more",
        spec.name
    ))
}

/// The new ones among the rows of `source`, which has the table's columns.
pub(super) async fn new_rows(
    attempt: &Attempt,
    spec: &DatasetSpec,
    table: &Arc<Table>,
    source: LogicalPlan,
) -> PlanResult<LogicalPlan> {
    let newest = stored(table)?.aggregate(Vec::<Expr>::new(), [max(time(spec))])?.build()?;
    let newest = ScalarValue::try_from_array(only_row(attempt, newest).await?.column(0), 0)?;
    // After an accepted loss rows of any time may be missing.
    let whole = table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some());
    let window = if whole { window(spec, newest) } else { lit(true) };
    let columns = table.schema.0.fields().iter().map(|f| cast(ident(f.name()), f.data_type().clone()).alias(f.name()));
    let mut read = LogicalPlanBuilder::from(source).project(columns)?.filter(window.clone())?;
    let there = stored(table)?.filter(window.clone())?.build()?;
    if table.primary_key.is_empty() || keeps_repeats(&table.params) {
        // Without the numbering, one stored row would cancel all its copies.
        return Ok(set_ops::number(LogicalPlanBuilder::except(read.alias("read")?.build()?, there, true)?)?);
    }

    let mut key_and_time: Vec<Expr> = table.primary_key.iter().map(ident).collect();
    if !key_and_time.contains(&time(spec)) {
        key_and_time.push(time(spec));
    }
    let Survey { ties, untimed } = Survey::of(attempt, read.clone(), &key_and_time, time(spec)).await?;
    if ties {
        // Were all of them compared with the stored row, they would take each other's place at every refresh.
        attempt.require_one_stream("the order of the source's rows matters")?;
        read = last_of_each(read, key_and_time)?;
    }
    let changed = LogicalPlanBuilder::except(read.alias("read")?.build()?, there, true)?;
    // A row without a time also loses to stored rows from before the window.
    let rivals = stored(table)?.filter(if untimed { lit(true) } else { window })?.build()?;
    let sides = |column: &str| ["read", "stored"].map(|side| Expr::Column(Column::new(Some(side), column)));
    let same_key = table.primary_key.iter().map(|column| sides(column)).map(|[new, old]| new.eq(old));
    let [new, old] = sides(spec.time_column.as_deref().unwrap_or_default());
    let older = new.clone().lt(old.clone()).or(new.is_null().and(old.is_not_null()));
    Ok(LogicalPlanBuilder::from(changed).join_on(rivals, JoinType::LeftAnti, same_key.chain([older]))?.build()?)
}

/// What makes rows with a key costlier to compare.
struct Survey {
    /// Some have the same key and time.
    ties: bool,
    /// Some have no time.
    untimed: bool,
}

impl Survey {
    async fn of(attempt: &Attempt, rows: LogicalPlanBuilder, key_and_time: &[Expr], time: Expr) -> PlanResult<Self> {
        const ROWS: &str = "__ancho_rows";
        let groups = rows.aggregate(key_and_time.to_vec(), [count(lit(1)).alias(ROWS)])?;
        let any = |condition: Expr| max(cast(condition, DataType::Int64));
        let flags = [any(ident(ROWS).gt(lit(1_i64))).alias("ties"), any(time.is_null()).alias("untimed")];
        let row = only_row(attempt, groups.aggregate(Vec::<Expr>::new(), flags)?.build()?).await?;
        let is_set =
            |index: usize| ScalarValue::try_from_array(row.column(index), 0).map(|v| v == ScalarValue::from(1_i64));
        Ok(Self { ties: is_set(0)?, untimed: is_set(1)? })
    }
}

/// Of the rows that agree in `group`, the last. They must come in one stream.
fn last_of_each(rows: LogicalPlanBuilder, group: Vec<Expr>) -> Result<LogicalPlanBuilder> {
    let columns: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).collect();
    let result_of = |window: &Expr| Expr::Column(Column::from_name(window.schema_name().to_string()));
    let position = row_number();
    let rank = row_number().partition_by(group).order_by(vec![result_of(&position).sort(false, true)]).build()?;
    let is_last = result_of(&rank).eq(lit(1_u64));
    Ok(rows.window([position])?.window([rank])?.filter(is_last)?.project(columns)?)
}

/// The result of an aggregate without groups.
async fn only_row(attempt: &Attempt, plan: LogicalPlan) -> PlanResult<RecordBatch> {
    let found = attempt.collect(plan).await?;
    Ok(found
        .into_iter()
        .find(|batch| batch.num_rows() > 0)
        .ok_or_else(|| Error::internal("an aggregate has no row"))?)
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
