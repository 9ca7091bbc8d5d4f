//! Gets the statistics that a plan needs, without letting the statement fail or wait long for them.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::Table;
use ancho_core::error::Error;
use datafusion::logical_expr::LogicalPlan;
use futures::future::{BoxFuture, join_all};
use tokio::{
    task::AbortHandle,
    time::{timeout, timeout_at},
};

use super::{
    cache::{Cache, Step},
    estimator::Estimator,
    needs::{self, Needs},
    queries::{QueryRunner, complete},
    stored,
    table::{TableStatistics, row_count},
};
use crate::{
    distribute::topology::{FEW_PARTITIONS, Topology},
    refusal::PlanResult,
};

/// How long planning waits for statistics. A collection that takes longer goes on, for later statements.
const WAIT: Duration = Duration::from_secs(2);
/// When such a collection is cancelled.
const TIME_LIMIT: Duration = Duration::from_secs(120);

/// An estimator for an optimized plan, with the statistics that are cached or can be collected in time.
pub fn collect<'a>(attempt: &'a dyn QueryRunner, plan: &LogicalPlan) -> BoxFuture<'a, Estimator> {
    let tables = needs::of_plan(plan);
    Box::pin(async move {
        let session = attempt.session_state();
        let (cache, topology) =
            (session.config().get_extension::<Cache>(), session.config().get_extension::<Topology>());
        let (Some(cache), Some(topology)) = (cache, topology) else { return Estimator::default() };
        let deadline = Instant::now() + WAIT;
        let mut collections = Vec::new();
        for (table, needs) in &tables {
            // Whether a table is readable takes a look at each of its partitions.
            let is_known = || {
                let known = cache.get(table).filter(|known| !known.is_stale(table, Instant::now()));
                known.is_some_and(|known| needs.missing_from(&known).is_empty())
            };
            if !needs.is_empty()
                && (table.partitions.len() <= FEW_PARTITIONS || !is_known())
                && let Some(table) = readable(&topology, table)
            {
                collections.push(ensure(attempt, &cache, table, needs, deadline));
            }
        }
        join_all(collections).await;
        let statistics = tables.iter().filter_map(|(table, _)| Some((table.id, cache.get(table)?)));
        Estimator::new(statistics.collect(), session.execution_props().clone())
    })
}

/// `ANALYZE`: stores what data files lack, counts the distinct values of all columns, and samples again those that were
/// sampled.
///
/// # Errors
/// The table cannot be read.
pub fn analyze<'a>(attempt: &'a dyn QueryRunner, table: &'a Arc<Table>) -> BoxFuture<'a, PlanResult<()>> {
    Box::pin(async move {
        let cache = attempt.session_state().config().get_extension::<Cache>();
        let cache = cache.ok_or_else(|| Error::internal("this session keeps no statistics"))?;
        let mut statistics = TableStatistics::empty(table, Instant::now());
        if row_count(table) > 0.0 {
            stored::store_missing(attempt.session_state(), table).await;
            let filtered = cache.get(table).map(|old| old.sampled_columns().collect()).unwrap_or_default();
            let needs = Needs::of_columns((0..table.schema.0.fields().len()).collect(), filtered).collectable(table);
            statistics = complete(attempt, table, &needs, statistics).await?;
        }
        cache.finish(table.id, Some(statistics), Instant::now());
        Ok(())
    })
}

/// The committed table, if the plan reads just that and all its partitions can be read without waiting.
fn readable(topology: &Topology, planned: &Table) -> Option<Arc<Table>> {
    let table = topology.state.tables.get(&planned.id)?;
    let is_current = table.version == planned.version && table.schema.0 == planned.schema.0 && table.load.is_none();
    let is_private = topology.staged.keys().any(|partition| table.partitions.contains_key(partition));
    let is_served = table.partitions.values().filter(|partition| partition.version > 0).all(|partition| {
        topology.state.serving_owner(partition).is_some_and(|owner| !topology.preference.avoid.contains(&owner.url))
    });
    // Executors of another release would send all their rows here.
    let is_cheap = topology.of_other_releases().is_empty();
    (is_current && !is_private && is_served && is_cheap && row_count(table) > 0.0).then(|| Arc::clone(table))
}

/// Returns when the cache has what is needed, if only in an old form, cannot get it, or the deadline has passed.
pub(super) async fn ensure(
    attempt: &dyn QueryRunner,
    cache: &Arc<Cache>,
    table: Arc<Table>,
    needs: &Needs,
    deadline: Instant,
) {
    let (claim, base, needs, waits) = loop {
        match cache.next_step(&table, needs, Instant::now(), deadline) {
            Step::Proceed => return,
            Step::Collect(claim, base) => break (claim, base, needs.clone(), true),
            Step::Refresh(claim, all) => break (claim, TableStatistics::empty(&table, Instant::now()), all, false),
            Step::Wait(mut running, until) => {
                if Instant::now() >= until || timeout_at(until.into(), running.changed()).await.is_err() {
                    return;
                }
            }
        }
    };
    let Ok(runner) = attempt.detached() else { return };
    let cache = Arc::clone(cache);
    let task = tokio::spawn(async move {
        let work = async {
            let _permit = cache.permits.acquire().await;
            complete(runner.as_ref(), &table, &needs, base).await.map_err(|failure| failure.error.message)
        };
        let outcome = timeout(TIME_LIMIT, work).await.unwrap_or_else(|elapsed| Err(elapsed.to_string()));
        if let Err(error) = &outcome {
            tracing::info!(table = %table.name, %error, "statistics were not collected");
        }
        cache.finish(table.id, outcome.ok(), Instant::now());
        drop(claim);
    });
    if !waits {
        return;
    }
    let mut cancellation = AbortOnDrop(Some(task.abort_handle()));
    let _ = timeout_at(deadline.into(), task).await;
    cancellation.0.take();
}

/// Ends a collection whose statement is cancelled while it waits.
struct AbortOnDrop(Option<AbortHandle>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}
