//! `retention_period`: the leader deletes the rows of a dataset that are too old, at its interval and after each load.
//!
//! It is a write like any `DELETE`. A file that has no row left goes with its deletion vectors when garbage is collected.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_common::{
    clock::now_ms,
    compute::Compute,
    error::{Error, Result},
    ids::TableId,
    plan::{changes::WriteForm, row_ids},
    spec::{DatasetSpec, retention::Retention},
};
use ancho_control::state::Table;
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::table::AnchoTable;
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::ScalarValue,
    datasource::provider_as_source,
    logical_expr::{LogicalPlan, LogicalPlanBuilder, ident, lit},
};
use tokio::time::{Instant, sleep};

use crate::{context::QueryEngine, write::WriteKind};

/// How often it is looked which datasets are due.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const DAY_SECONDS: i64 = 86_400;

/// Whether the dataset's time column tells the age of a row, if that is needed.
///
/// # Errors
/// `Invalid`, naming the column.
pub(super) fn check(spec: &DatasetSpec, schema: &Schema) -> Result<()> {
    policy(spec).map_or(Ok(()), |(column, _)| oldest_kept(schema, &column, 0).map(drop))
}

/// Deletes for as long as it is polled, in one table at a time; rows are planned on `compute`.
pub(crate) async fn run(engine: Arc<QueryEngine>, compute: Compute) {
    // When each table was checked, and after which load.
    let mut checked: BTreeMap<TableId, (Instant, Option<u64>)> = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY).await;
        if !engine.node().leadership().borrow().is_leader {
            continue;
        }
        let state = engine.node().state();
        checked.retain(|id, _| state.tables.contains_key(id));
        for table in state.tables.values() {
            let Some((_, retention)) = policy_of(table) else { continue };
            let loaded = table.dataset.as_ref().and_then(|dataset| dataset.refreshed_at_ms);
            if checked
                .get(&table.id)
                .is_some_and(|(at, after)| *after == loaded && at.elapsed() < retention.check_interval)
            {
                continue;
            }
            let (engine, id) = (Arc::clone(&engine), table.id);
            match compute.run(async move { evict(&engine, id).await }).await {
                Ok(0) => {}
                Ok(rows) => tracing::info!(dataset = %table.name, rows, "expired rows were deleted"),
                Err(error) => tracing::warn!(dataset = %table.name, %error, "expired rows stay until the next check"),
            }
            checked.insert(id, (Instant::now(), loaded));
        }
    }
}

/// By id, and by the policy of the very state that is read: the name may be another table's by now.
async fn evict(engine: &QueryEngine, table: TableId) -> Result<u64> {
    engine
        .write_attempts(|state, attempt| async move {
            let Some(table) = state.tables.get(&table) else { return Ok(0) };
            let Some(rows) = expired(table, (now_ms() / 1000).cast_signed())? else { return Ok(0) };
            let as_loaded = table.dataset.as_ref().filter(|dataset| dataset.loaded_version == table.version);
            let kind = as_loaded.map_or(WriteKind::Change(WriteForm::Deletes), WriteKind::Expire);
            engine.writer().write(&attempt, &state, table, rows, kind, &Caller::default()).await
        })
        .await
}

fn policy(spec: &DatasetSpec) -> Option<(String, Retention)> {
    spec.time_column.clone().zip(spec.acceleration.retention)
}

fn policy_of(table: &Table) -> Option<(String, Retention)> {
    let dataset = table.dataset.as_ref().filter(|_| table.load.is_none())?;
    policy(&dataset.spec().ok()?)
}

/// The names of the rows that are too old at `now`, in seconds since 1970. Those without a time never are.
fn expired(table: &Arc<Table>, now: i64) -> Result<Option<LogicalPlan>> {
    let Some((column, retention)) = policy_of(table) else { return Ok(None) };
    let oldest = oldest_kept(&table.schema.0, &column, now.saturating_sub_unsigned(retention.period.as_secs()))?;
    let stored = provider_as_source(Arc::new(AnchoTable::with_row_ids(Arc::clone(table))));
    let old = LogicalPlanBuilder::scan("stored", stored, None)?.filter(ident(column).lt(lit(oldest)))?;
    Ok(Some(old.project(row_ids::fields().iter().map(|f| ident(f.name())))?.build()?))
}

/// A moment in the type of the time column. A day is kept while any of it is; times without a zone are UTC.
fn oldest_kept(schema: &Schema, column: &str, seconds: i64) -> Result<ScalarValue> {
    match schema.field_with_name(column).map(|field| field.data_type()) {
        Ok(time @ DataType::Timestamp(_, zone)) => {
            Ok(ScalarValue::TimestampSecond(Some(seconds), zone.clone()).cast_to(time)?)
        }
        Ok(day @ (DataType::Date32 | DataType::Date64)) => {
            Ok(ScalarValue::Date32(i32::try_from(seconds.div_euclid(DAY_SECONDS)).ok()).cast_to(day)?)
        }
        _ => Err(Error::invalid(format!(
            "retention_period needs a timestamp or a date, and time_column {column:?} is none"
        ))),
    }
}
