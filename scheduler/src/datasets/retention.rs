//! Retention: the leader deletes the rows that are older than `retention_period` or that `retention_sql` names. It checks at
//! the dataset's interval and after each load, and for `retention_sql` after each write.
//!
//! It is a write like any `DELETE`. A file that has no row left goes with its deletion vectors when garbage is collected.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_connectors::filters;
use ancho_control::state::Table;
use ancho_core::{
    clock::now_ms,
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::{Error, Result},
    ids::TableId,
    row_ids,
    spec::{DatasetSpec, RefreshOptions},
};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::caller::Caller;
use ancho_planner::{catalog::table::AnchoTable, options::PlanOptions};
use arrow::datatypes::Schema;
use chrono::{DateTime, Utc};
use datafusion::{
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident},
};
use tokio::time::Instant;

use super::decision::stores_rows;
use crate::{context::StatementContext, write::WriteKind};

pub(crate) const DUTY: &str = "retention";
/// How often it is looked which datasets are due, at most.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A table that is written all the time is left alone for so many times as long as its last pass took.
const IDLE_FACTOR: u32 = 4;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

pub(super) fn now() -> DateTime<Utc> {
    DateTime::from_timestamp_millis(now_ms().cast_signed()).unwrap_or_default()
}

/// Whether the retention policy can be evaluated on these columns.
///
/// # Errors
/// `Invalid`, naming the key of the spec and the column.
pub(super) fn check(engine: &StatementContext, spec: &DatasetSpec, schema: &Schema) -> Result<()> {
    let options = spec.refresh();
    if options.retention_period.is_none() && options.retention_filter.is_none() {
        return Ok(());
    }
    let attempt = engine.attempt(&engine.node().state(), PlanOptions::default())?;
    match filters::retained(attempt.session(), spec, schema, now()) {
        Err(error) if options.use_source_on_zero_results => Err(Error::invalid(format!(
            "`on_zero_results: use_source` cannot be combined with this retention policy, since queries would read \
             evicted rows from the source; correct the policy, or remove either ({})",
            error.message
        ))),
        checked => checked.map(drop),
    }
}

/// The last pass over a table.
struct Pass {
    ended: Instant,
    /// Until the next one may start for another reason than the interval.
    pause: Duration,
    /// The table's version and the time of its last refresh; `None` if the pass failed.
    saw: Option<(u64, Option<u64>)>,
}

impl Pass {
    /// When the next one is due.
    fn next_due(&self, options: &RefreshOptions, (version, refreshed): (u64, Option<u64>)) -> Option<Instant> {
        let has_news =
            self.saw.is_none_or(|saw| saw.1 != refreshed || (saw.0 != version && options.retention_filter.is_some()));
        self.ended.checked_add(has_news.then_some(self.pause).into_iter().chain(options.retention_interval).min()?)
    }
}

/// The leader's duty: deletes in one table at a time; rows are planned on `compute`.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    let mut passes: BTreeMap<TableId, Pass> = BTreeMap::new();
    let mut wakeups = Wakeups::new(engine.node().watch(), LOOK_EVERY);
    loop {
        let state = wakeups.next().await;
        passes.retain(|id, _| state.tables.contains_key(id));
        for table in state.tables.values().filter(|table| !table.is_dropped()) {
            let Some((_, options)) = policy_of(table) else { continue };
            let seen = (table.version, table.dataset.as_ref().and_then(|dataset| dataset.refreshed_at_ms));
            let due = passes.get(&table.id).map_or(Some(Instant::now()), |pass| pass.next_due(&options, seen));
            wakeups.at(due);
            if due.is_none_or(|due| due > Instant::now()) {
                continue;
            }
            let (engine, id, started) = (Arc::clone(&engine), table.id, Instant::now());
            let pass = fail_on_panic(DUTY, Box::pin(async move { evict(&engine, id).await }));
            let (saw, pause) = match compute.run(pass).await {
                Ok(rows) => {
                    if rows > 0 {
                        tracing::info!(dataset = %table.name, rows, "expired rows were deleted");
                    }
                    (Some(seen), started.elapsed().saturating_mul(IDLE_FACTOR))
                }
                Err(error) => {
                    tracing::warn!(dataset = %table.name, %error, "expired rows stay until the next check");
                    (None, PAUSE_AFTER_FAILURE)
                }
            };
            passes.insert(id, Pass { ended: Instant::now(), pause, saw });
        }
    }
}

/// By id, and by the policy of the very state that is read: the name may be another table's by now.
async fn evict(engine: &StatementContext, table: TableId) -> Result<u64> {
    engine
        .write_attempts(|state, attempt| async move {
            let Some(table) = state.tables.get(&table) else { return Ok(0) };
            let Some((spec, _)) = policy_of(table) else { return Ok(0) };
            let Some(rows) = evicted(attempt.session(), &spec, table)? else { return Ok(0) };
            // `Expire` conflicts with every other write, and a stream has many.
            let is_busy = spec.is_streamed() || spec.is_topic();
            let as_loaded =
                table.dataset.as_ref().filter(|dataset| dataset.loaded_version == table.version && !is_busy);
            let kind = as_loaded.map_or(WriteKind::Change(WriteForm::Deletes), WriteKind::Expire);
            engine.writer().write(&attempt, &state, table, rows, kind, &Caller::default()).await
        })
        .await
}

/// The spec of a table that has rows to check.
fn policy_of(table: &Table) -> Option<(DatasetSpec, RefreshOptions)> {
    let spec = table.dataset.as_ref().filter(|_| table.load.is_none() && table.version > 0)?.spec().ok()?;
    let options = spec.refresh();
    let evicts = options.retention_filter.is_some() || options.retention_interval.is_some();
    (evicts && stores_rows(&spec) && !table.is_published_elsewhere()).then_some((spec, options))
}

/// The row IDs of the rows to delete. Rows without a time never expire.
fn evicted(session: &SessionState, spec: &DatasetSpec, table: &Arc<Table>) -> Result<Option<LogicalPlan>> {
    let (schema, now) = (&table.schema.0, now());
    let unexpired = filters::unexpired(spec, schema, now)?.filter(|_| spec.refresh().retention_interval.is_some());
    let conditions = unexpired.map(|kept| !kept).into_iter().chain(filters::deleted(session, spec, schema, now)?);
    let Some(condition) = conditions.reduce(Expr::or) else { return Ok(None) };
    let stored = provider_as_source(Arc::new(AnchoTable::with_row_ids(Arc::clone(table))));
    let rows = LogicalPlanBuilder::scan("stored", stored, None)?.filter(condition)?;
    Ok(Some(rows.project(row_ids::fields().iter().map(|f| ident(f.name())))?.build()?))
}
