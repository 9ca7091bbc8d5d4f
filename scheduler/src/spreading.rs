//! The leader's duty that gives tables without `PARTITION BY` the layout that their size and the executors call for.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    placement::growth,
    state::{ClusterState, Table, relayout::RelayoutPhase},
};
use ancho_core::{
    clock::now_ms,
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::Result,
    ids::TableId,
    partition::PartitionSpec,
};
use ancho_planner::{catalog::table::AnchoTable, options::PlanOptions};
use arrow::{array::AsArray, datatypes::Int64Type};
use datafusion::{
    datasource::provider_as_source,
    execution::FunctionRegistry,
    functions_aggregate::count::count_all,
    logical_expr::{LogicalPlanBuilder, ident, lit},
};
use tokio::time::Instant;

use crate::{context::StatementContext, relayout};

pub(crate) const DUTY: &str = "spreading";
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The pause after a request was refused; it doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// The longest, and that after a relayout has failed.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
const PAUSE_AFTER_CANCEL: Duration = Duration::from_secs(86_400);

/// Requests one relayout at a time, the largest table's first, so that an `ALTER TABLE` waits for no more than one.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    let policy = engine.writer().growth;
    let mut refused: BTreeMap<TableId, (Instant, Duration)> = BTreeMap::new();
    let mut wakeups = Wakeups::new(engine.node().watch(), LOOK_EVERY);
    loop {
        let state = wakeups.next().await;
        for table in state.listed().filter(|table| table.load.is_none()) {
            let Some(growth) = policy.growth(&state, table) else { continue };
            tracing::info!(table = %table.name, rows = table.rows(), "adding partitions to a table");
            if let Err(error) = relayout::change(engine.node(), growth).await {
                tracing::warn!(table = %table.name, %error, "the table keeps its partitions for now");
                wakeups.at(Instant::now() + FIRST_PAUSE);
            }
        }
        // One that waits for a lost executor holds no other table up.
        if state.relayouts().any(|(id, job)| job.is_active() && is_served(&state, id)) {
            continue;
        }
        refused.retain(|id, _| state.tables.contains_key(id));
        let mut due = Vec::new();
        for table in state.listed() {
            let Some(count) = policy.due(&state, table) else { continue };
            let retry = refused.get(&table.id).map(|(at, pause)| *at + *pause).max(paused_until(&state, table.id));
            if retry.is_some_and(|at| at > Instant::now()) {
                wakeups.at(retry);
            } else if is_served(&state, table.id) {
                due.push((Arc::clone(table), count));
            }
        }
        let Some((table, count)) = due.into_iter().max_by_key(|(table, _)| table.bytes()) else { continue };
        let requesting = Box::pin(request(Arc::clone(&engine), state, Arc::clone(&table), count));
        let outcome = compute.run(fail_on_panic(DUTY, requesting)).await;
        let pause = refused.remove(&table.id).map_or(FIRST_PAUSE, |(_, last)| LONGEST_PAUSE.min(2 * last));
        if let Err(error) = outcome {
            tracing::warn!(table = %table.name, %error, "the table keeps its partitions for now");
            refused.insert(table.id, (Instant::now(), pause));
            wakeups.again_if(true);
        }
    }
}

fn is_served(state: &ClusterState, table: TableId) -> bool {
    state.tables.get(&table).is_some_and(|table| table.partitions.values().all(|p| state.serving_primary(p).is_some()))
}

fn paused_until(state: &ClusterState, table: TableId) -> Option<Instant> {
    let job = state.relayout(table).filter(|job| job.automatic)?;
    let pause = match job.phase {
        RelayoutPhase::Failed => LONGEST_PAUSE,
        RelayoutPhase::Cancelled => PAUSE_AFTER_CANCEL,
        _ => return None,
    };
    Some(Instant::now() + pause.checked_sub(Duration::from_millis(now_ms().saturating_sub(job.changed_ms)))?)
}

async fn request(engine: Arc<StatementContext>, state: Arc<ClusterState>, table: Arc<Table>, count: u32) -> Result<()> {
    let spec = if count == 1 {
        PartitionSpec::default()
    } else {
        let even = Box::pin(even_column(&engine, &state, &table, count)).await?;
        growth::layout(&table, count, table.rows(), even).spec()
    };
    tracing::info!(table = %table.name, rows = table.rows(), partitions = count, "partitioning a table automatically");
    Box::pin(relayout::request(&engine, &table, spec, true)).await.map(drop)
}

/// The first candidate column that spreads the stored rows evenly. Counting them costs little beside the copy.
async fn even_column<'a>(
    engine: &StatementContext,
    state: &Arc<ClusterState>,
    table: &'a Arc<Table>,
    count: u32,
) -> Result<Option<&'a String>> {
    for column in growth::candidates(table) {
        let attempt = engine.attempt(state, PlanOptions::default())?;
        let bucket = attempt.session().udf("bucket")?.call(vec![lit(i64::from(count)), ident(column)]);
        let stored = provider_as_source(Arc::new(AnchoTable::new(Arc::clone(table))));
        let plan = LogicalPlanBuilder::scan("stored", stored, None)?.aggregate([bucket], [count_all()])?.build()?;
        let batches = attempt.collect(plan).await.map_err(|failure| failure.error)?;
        let rows = batches.iter().flat_map(|batch| batch.column(1).as_primitive::<Int64Type>().values());
        if growth::is_even(&rows.map(|rows| rows.cast_unsigned()).collect::<Vec<_>>(), count) {
            return Ok(Some(column));
        }
    }
    Ok(None)
}
