//! What the registry knows, as the rows of system tables.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use ancho_planner::catalog::{activity::Activity, queries::schema};
use arrow::array::{ArrayRef, Float64Array, RecordBatch, StringArray, TimestampMillisecondArray, UInt64Array};

use super::{
    entry::{Cost, QueryInfo},
    sessions::SessionInfo,
    shapes::{ShapeKey, ShapeRow, ShapeTotals},
};

pub(super) fn batch(all: &[QueryInfo]) -> Result<RecordBatch> {
    let text = |of: fn(&QueryInfo) -> Option<&str>| Arc::new(all.iter().map(of).collect::<StringArray>()) as ArrayRef;
    let number = |of: fn(&QueryInfo) -> u64| Arc::new(UInt64Array::from_iter_values(all.iter().map(of))) as ArrayRef;
    let started = all.iter().map(|info| i64::try_from(info.started_ms).unwrap_or(i64::MAX));
    let mut columns: Vec<ArrayRef> = vec![
        text(|info| Some(info.id.as_str())),
        number(|info| info.scheduler),
        text(|info| Some(info.user.as_str())),
        text(|info| info.client.as_deref()),
        text(|info| info.application.as_deref()),
        text(|info| Some(info.sql.as_str())),
        text(|info| Some(info.state.name())),
        Arc::new(TimestampMillisecondArray::from_iter_values(started).with_timezone("UTC")),
        number(|info| info.queued_ms),
        number(|info| info.elapsed_ms),
        number(|info| info.rows),
        Arc::new(all.iter().map(|info| info.progress).collect::<Float64Array>()),
        text(|info| info.error_code.as_deref()),
        text(|info| info.error.as_deref()),
        text(|info| info.workload_class.as_deref()),
    ];
    columns.extend(costs(&all.iter().map(|info| info.cost).collect::<Vec<_>>()));
    RecordBatch::try_new(schema(), columns).map_err(|e| Error::internal(format!("system.queries: {e}")))
}

pub(super) fn shapes(all: &[ShapeRow]) -> Result<RecordBatch> {
    let text = |of: fn(&ShapeKey) -> Option<&str>| {
        Arc::new(all.iter().map(|row| of(&row.0)).collect::<StringArray>()) as ArrayRef
    };
    let number = |of: fn(&ShapeTotals) -> u64| {
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|row| of(&row.1)))) as ArrayRef
    };
    let time = |of: fn(&ShapeTotals) -> f64| {
        Arc::new(Float64Array::from_iter_values(all.iter().map(|row| of(&row.1)))) as ArrayRef
    };
    let mut columns: Vec<ArrayRef> = vec![
        text(|key| Some(key.shape.as_str())),
        text(|key| Some(key.user.as_str())),
        text(|key| key.workload_class.as_deref()),
        number(|totals| totals.calls),
        number(|totals| totals.failures),
        number(|totals| totals.rows),
        instants(all.iter().map(|row| Some(row.1.last_started_ms))),
        time(|totals| totals.elapsed_ms),
        time(|totals| totals.max_elapsed_ms),
        time(|totals| totals.queued_ms),
    ];
    columns.extend(costs(&all.iter().map(|row| Some(row.1.cost)).collect::<Vec<_>>()));
    rows_of(Activity::Shapes, columns)
}

pub(super) fn sessions(all: &[SessionInfo]) -> Result<RecordBatch> {
    let text = |of: fn(&SessionInfo) -> Option<&str>| Arc::new(all.iter().map(of).collect::<StringArray>()) as ArrayRef;
    let columns: Vec<ArrayRef> = vec![
        text(|info| Some(info.id.as_str())),
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|info| info.scheduler))),
        text(|info| Some(info.user.as_str())),
        text(|info| info.client.as_deref()),
        text(|info| info.application.as_deref()),
        text(|info| match (info.is_active, info.transaction_started_ms) {
            (true, _) => Some("active"),
            (false, Some(_)) => Some("idle in transaction"),
            (false, None) => Some("idle"),
        }),
        instants(all.iter().map(|info| Some(info.first_started_ms))),
        instants(all.iter().map(|info| Some(info.last_started_ms))),
        text(|info| Some(info.last_query_id.as_str())),
        instants(all.iter().map(|info| info.transaction_started_ms)),
    ];
    rows_of(Activity::Sessions, columns)
}

fn rows_of(table: Activity, columns: Vec<ArrayRef>) -> Result<RecordBatch> {
    RecordBatch::try_new(table.schema(), columns).map_err(|e| Error::internal(format!("{table:?}: {e}")))
}

fn instants(milliseconds: impl Iterator<Item = Option<u64>>) -> ArrayRef {
    let values = milliseconds.map(|at| at.and_then(|at| i64::try_from(at).ok()));
    Arc::new(values.collect::<TimestampMillisecondArray>().with_timezone("UTC"))
}

fn costs(all: &[Option<Cost>]) -> [ArrayRef; 5] {
    let time =
        |of: fn(Cost) -> f64| Arc::new(all.iter().map(|cost| cost.map(of)).collect::<Float64Array>()) as ArrayRef;
    let size = |of: fn(Cost) -> u64| Arc::new(all.iter().map(|cost| cost.map(of)).collect::<UInt64Array>()) as ArrayRef;
    [
        time(|cost| cost.planning_ms),
        time(|cost| cost.cpu_ms),
        time(|cost| cost.waited_ms),
        size(|cost| cost.peak_memory_bytes),
        size(|cost| cost.spilled_bytes),
    ]
}
