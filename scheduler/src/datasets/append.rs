//! `refresh_mode: append`: what is new in a source. Its rows are read again from the newest stored time on, less the overlap,
//! or from the oldest row of a new file. Those that are stored just so are left out, and in a table with a key all that are
//! older than the stored row of theirs.
//! Of several rows with one key and time the last in the source counts, by file name and then by position in the file.
use std::{sync::Arc, time::Duration};

use ancho_connectors::{
    file::{first_misfit, modified_after, why_no_time},
    filters::{Position, TimeColumn},
    remote,
};
use ancho_control::state::Table;
use ancho_core::{
    convert::type_name,
    duration,
    error::{Error, Result},
    source::remote::RemoteKind,
    spec::{DatasetSpec, TimeFormat},
    storable::is_time_type,
    table_options::TIME_COLUMN,
    tree::Tree,
};
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, refusal::PlanResult};
use ancho_sql::logical::set_ops;
use arrow::datatypes::{DataType, Schema};
use chrono::DateTime;
use datafusion::{
    common::{Column, JoinType, ScalarValue, tree_node::Transformed},
    datasource::provider_as_source,
    functions_aggregate::expr_fn::{max, min},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident},
};

use super::{
    selection::{Selection, with_filter},
    source::{Source, mismatch},
    survey::{Received, Survey, Surveyor, is_older, only_row},
};

/// Local times without a zone are less than this ahead of UTC.
const MAX_OFFSET: Duration = Duration::from_secs(86_400);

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
    let Ok(field) = schema.field_with_name(column) else {
        return wrong("is no column of the source, or is not selected");
    };
    let format = spec.refresh().time_format;
    let may_be_text = matches!(format, Some(TimeFormat::Iso8601 | TimeFormat::Date));
    let late = match (field.data_type(), &spec.acceleration.refresh_append_overlap) {
        (other, _) if !is_time_type(other) && !may_be_text => {
            let stored = kept.and_then(|table| table.schema.0.field_with_name(column).ok());
            let stored = stored.map(|field| field.data_type()).filter(|stored| is_time_type(stored));
            let why = why_no_time(source.files.as_ref(), column, stored).await?;
            let why = why.unwrap_or_else(|| {
                format!("it is {}; declare its type in `columns`, or set time_format", type_name(other))
            });
            return wrong(&format!("is no timestamp, date or integer: {why}"));
        }
        (other, Some(_)) if other.is_integer() && format.is_none() => {
            return wrong("is a number, which has no refresh_append_overlap");
        }
        (_, Some(_)) => return Ok(()),
        _ if has_files(spec) => return Ok(()),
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
         it once with `mode: file_create` and `write_mode: acceleration`, and INSERT the saved rows that the source does not have any more",
        spec.name
    ))
}

/// The new ones among the selected rows from `since` on and, in a table with a key, how many were received.
pub(super) async fn new_rows(
    attempt: &Attempt,
    spec: &DatasetSpec,
    table: &Arc<Table>,
    selection: &Selection<'_>,
    since: Option<Position>,
) -> PlanResult<(LogicalPlan, Option<Received>)> {
    let time = time_of(spec, table)?;
    // Rows without a time are always read again.
    let window = since.map(|since| time.at_or_after(since).or(time.column().is_null()));
    let mut read = selection.rows(since)?;
    let there = with_filter(stored(table)?, window.clone())?.build()?;
    if !selection.is_keyed() {
        let read = with_filter(read, selection.undeleted.clone())?.alias("read")?.build()?;
        // Without the numbering, one stored row would cancel all its copies.
        return Ok((set_ops::number(LogicalPlanBuilder::except(read, there, true)?)?, None));
    }

    let surveyor = Surveyor { attempt, key: &table.primary_key, time: &time, undeleted: selection.undeleted.as_ref() };
    let survey = Box::pin(surveyor.survey(read.clone(), with_filter(stored(table)?, window.clone())?, false)).await?;
    let Survey { ties, untimed, mut received } = survey;
    let chooses = ties || selection.must_choose_newest();
    // A row without a time also loses to stored rows from before the window.
    let rivals = with_filter(stored(table)?, window.filter(|_| !untimed))?;
    if (chooses || untimed) && received.rows > 0 {
        received = Box::pin(surveyor.survey(read.clone(), rivals.clone(), chooses)).await?.received;
    }
    if ties {
        // Were all of them compared with the stored row, they would take each other's place at every refresh.
        attempt.require_one_stream("the order of the source's rows matters")?;
    }
    if chooses {
        read = selection.newest_of_each_key(read)?;
    }
    if let Some(undeleted) = &selection.undeleted {
        read = undeleted_or_stored(read, undeleted.clone(), table)?;
    }
    let changed = LogicalPlanBuilder::except(read.alias("read")?.build()?, there, true)?;
    let sides = |column: &str| ["read", "stored"].map(|side| Expr::Column(Column::new(Some(side), column)));
    let same_key = table.primary_key.iter().map(|column| sides(column)).map(|[new, old]| new.eq(old));
    let (new, old) = (qualified(time.value(), "read")?, qualified(time.value(), "stored")?);
    let loses = same_key.chain([is_older(new, old)]);
    Ok((
        LogicalPlanBuilder::from(changed).join_on(rivals.build()?, JoinType::LeftAnti, loses)?.build()?,
        Some(received),
    ))
}

/// Whether the source's rows are in files. A database or a query does not tell which rows it has gained.
pub(super) fn has_files(spec: &DatasetSpec) -> bool {
    let lakes = [RemoteKind::Databricks, RemoteKind::DeltaLake, RemoteKind::Iceberg];
    spec.source.remote_table().is_none_or(|remote| lakes.contains(&remote.kind))
}

fn time_of(spec: &DatasetSpec, table: &Table) -> Result<TimeColumn> {
    let column = spec.time_column.as_deref().unwrap_or_default();
    TimeColumn::of(&table.schema.0, TIME_COLUMN, column, spec.refresh().time_format)
}

/// The newest stored time, less the overlap.
pub(super) async fn watermark(
    attempt: &Attempt,
    spec: &DatasetSpec,
    table: &Arc<Table>,
) -> PlanResult<Option<Position>> {
    // After an accepted loss rows of any time may be missing.
    let Some(refreshed_ms) = table.dataset.as_ref().and_then(|dataset| dataset.refreshed_at_ms) else {
        return Ok(None);
    };
    let time = time_of(spec, table)?;
    let overlap = spec.acceleration.refresh_append_overlap.as_deref().and_then(duration::parse);
    let newest = newest_past(attempt, table, &time, refreshed_ms).await?;
    Ok(newest.map(|newest| newest.minus(overlap.unwrap_or_default())))
}

/// From when on the source is read again; `None` for all of it. `read` is the source's commit that the last append
/// saw or, for files, the time up to which it has read them all.
pub(super) async fn start(
    attempt: &Attempt,
    spec: &DatasetSpec,
    table: &Table,
    source: &Source,
    watermark: Option<Position>,
    read: Option<i64>,
) -> PlanResult<Option<Position>> {
    let Some(since) = watermark else { return Ok(None) };
    let time = time_of(spec, table)?;
    // Where it is known what was added, the window reaches back to the oldest such row.
    let added = match spec.source.remote_table() {
        None => modified_after(&source.files, read.unwrap_or(i64::MIN)),
        Some(_) if !has_files(spec) => return Ok(Some(since)),
        Some(_) if source.sequence().is_none() => Arc::clone(&source.files),
        Some(from) => {
            let Some(added) = read.zip(source.remote.as_ref()).and_then(|(read, now)| now.added_after(read)) else {
                tracing::warn!(
                    dataset = spec.name,
                    "the source's commit of the last append is unknown; all rows are read"
                );
                return Ok(None);
            };
            remote::provider(from, added)
        }
    };
    let added = LogicalPlanBuilder::scan("added", provider_as_source(added), None)?;
    let added = with_filter(added, source.filter.as_ref().map(|filter| filter.expr.clone()))?;
    let oldest = bound(attempt, added, min(time.value())).await?;
    Ok(Some(time.position(&oldest).map_or(since, |oldest| oldest.min(since))))
}

/// # Errors
/// `Invalid` if some of the `new` rows are from before the watermark: statements may have deleted or changed them.
pub(super) async fn check_none_is_late(
    attempt: &Attempt,
    spec: &DatasetSpec,
    table: &Table,
    new: LogicalPlan,
    watermark: Position,
) -> PlanResult<()> {
    let time = time_of(spec, table)?;
    let late = LogicalPlanBuilder::from(new).alias("late")?.filter(!time.at_or_after(watermark))?;
    if bound(attempt, late, max(time.value())).await?.is_null() {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "dataset {} lacks older rows of its source, and is not loaded again, since statements may have deleted or changed \
         them; apply it once with `write_mode: acceleration` to load them, or leave them out with `refresh_sql`",
        spec.name
    ))
    .into())
}

/// The newest stored time that had come when it was loaded. A later one says nothing of how far the source was read.
async fn newest_past(
    attempt: &Attempt,
    table: &Arc<Table>,
    time: &TimeColumn,
    refreshed_ms: u64,
) -> PlanResult<Option<Position>> {
    let newest = time.position(&bound(attempt, stored(table)?, max(time.value())).await?);
    let refreshed = Position::from(DateTime::from_timestamp_millis(refreshed_ms.cast_signed()).unwrap_or_default());
    if newest <= Some(refreshed) || time.clone().with_instants().is_err() {
        return Ok(newest);
    }
    if newest.is_some_and(|newest| newest.minus(MAX_OFFSET) > refreshed) {
        tracing::warn!(dataset = %table.name, column = %time.column(), "a stored row has a time in the future");
    }
    let past = stored(table)?.filter(!time.at_or_after(refreshed))?;
    Ok(time.position(&bound(attempt, past, max(time.value())).await?))
}

async fn bound(attempt: &Attempt, rows: LogicalPlanBuilder, aggregate: Expr) -> PlanResult<ScalarValue> {
    let row = only_row(attempt, rows.aggregate(Vec::<Expr>::new(), [aggregate])?.build()?).await?;
    Ok(ScalarValue::try_from_array(row.column(0), 0)?)
}

/// A row that `retention_sql` deletes is loaded only to replace the stored row of its key, so that both go. Once that has
/// happened it is not loaded again.
fn undeleted_or_stored(rows: LogicalPlanBuilder, undeleted: Expr, table: &Arc<Table>) -> Result<LogicalPlanBuilder> {
    let columns: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).collect();
    let alias = |index: usize| format!("__ancho_key_{index}");
    let key = || table.primary_key.iter().enumerate();
    let keys = stored(table)?.project(key().map(|(index, column)| ident(column).alias(alias(index))))?.build()?;
    let same_key = key().map(|(index, column)| ident(column).eq(ident(alias(index))));
    let joined = rows.join_on(keys, JoinType::Left, same_key)?;
    Ok(joined.filter(undeleted.or(ident(alias(0)).is_not_null()))?.project(columns)?)
}

fn qualified(expr: Expr, relation: &str) -> Result<Expr> {
    let qualified = expr.transform_up(|part| match part {
        Expr::Column(column) => Ok(Transformed::yes(Expr::Column(Column::new(Some(relation), column.name)))),
        other => Ok(Transformed::no(other)),
    });
    Ok(qualified?.data)
}

fn stored(table: &Arc<Table>) -> Result<LogicalPlanBuilder> {
    Ok(LogicalPlanBuilder::scan("stored", provider_as_source(Arc::new(AnchoTable::new(Arc::clone(table)))), None)?)
}
