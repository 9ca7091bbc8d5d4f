//! A hash join that spills, in place of `HashJoinExec`'s and `NestedLoopJoinExec`'s own execution.
//!
//! The build side is collected ([`build`]) and indexed ([`table`]), and each batch of the probe side is matched against it
//! ([`probe`]). If the build side does not fit in memory, both sides are partitioned on disk and joined part by part
//! ([`spilled`]). The probe side is polled only after the build side has ended and the [`dynamic_filter`] is published.
//!
//! Ranges and alternatives in the filter ([`conditions`]) get further indexes ([`search`]), if there are no keys or many
//! rows share one. An ASOF join takes the first row that such an index finds, or merges if it has spilled ([`asof`]).
mod asof;
#[cfg(test)]
mod asof_tests;
mod bands;
mod build;
mod codes;
mod conditions;
mod derived;
mod dynamic_filter;
mod gather;
mod linear;
#[cfg(test)]
mod loops_tests;
mod ordinals;
mod output;
mod patterns;
mod probe;
mod recursion;
mod run;
mod search;
#[cfg(test)]
mod search_tests;
mod spec;
mod spilled;
mod table;
#[cfg(test)]
mod tests;
mod unequal;

use std::{
    fmt::{self, Debug, Formatter},
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
};

use datafusion::{
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode},
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        recursive_query::RecursiveQueryExec,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Shared},
    stream::poll_fn,
};
use parking_lot::Mutex;

use self::{
    dynamic_filter::Publisher,
    recursion::Recursion,
    run::{BuildSide, Join, Metrics},
    spec::Spec,
};
use super::{Operator, Switches};

/// Without it DataFusion's hash join runs, which does not spill, and nested loops use no index.
const HASH_JOIN: &str = "ancho_hash_join";
const SPILLING_JOIN: &str = "ancho_spilling_join";
const RANGE_JOIN: &str = "ancho_range_join";
const OR_JOIN: &str = "ancho_or_join";
const ASOF_JOIN: &str = "ancho_asof_join";
const LOOP_JOIN: &str = "ancho_loop_join";

pub(super) const RULES: &[&str] = &[HASH_JOIN, SPILLING_JOIN, RANGE_JOIN, OR_JOIN];

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    if node.is::<RecursiveQueryExec>() && switches.is_on(HASH_JOIN) {
        return Some(Arc::new(Recursion(Arc::clone(node))));
    }
    Some(Arc::new(match node.downcast_ref::<HashJoinExec>() {
        Some(join) => HashJoin::of(join, switches)?,
        None => HashJoin::of_loops(node.downcast_ref::<NestedLoopJoinExec>()?, switches)?,
    }))
}

type PendingBuild = Shared<BoxFuture<'static, Result<Arc<BuildSide>, Arc<DataFusionError>>>>;

struct HashJoin {
    spec: Arc<Spec>,
    build: Arc<dyn ExecutionPlan>,
    probe: Arc<dyn ExecutionPlan>,
    fetch: Option<usize>,
    /// Whether all streams share one build side.
    broadcast: bool,
    /// That build side and the number of streams that have yet to take it. The last one takes it away, so that its
    /// memory is freed with the streams rather than with the plan.
    shared: Mutex<Option<(PendingBuild, usize)>>,
    publisher: Option<Arc<Publisher>>,
    /// Whether anything on the probe side reads the dynamic filter.
    has_consumer: OnceLock<bool>,
    metrics: ExecutionPlanMetricsSet,
}

impl Debug for HashJoin {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("HashJoin").field("spec", &self.spec).finish_non_exhaustive()
    }
}

impl HashJoin {
    fn of(join: &HashJoinExec, switches: &Switches) -> Option<Self> {
        let (build, probe) = (Arc::clone(join.left()), Arc::clone(join.right()));
        let builds = build.output_partitioning().partition_count();
        let broadcast = match join.partition_mode() {
            PartitionMode::CollectLeft if builds == 1 => true,
            PartitionMode::Partitioned if builds == probe.output_partitioning().partition_count() => false,
            _ => return None,
        };
        let spec = Arc::new(Spec::of(join, switches)?);
        let publisher = Publisher::of(join, &spec).map(Arc::new);
        Some(Self { publisher, fetch: join.fetch(), broadcast, ..Self::new(spec, build, probe) })
    }

    fn of_loops(join: &NestedLoopJoinExec, switches: &Switches) -> Option<Self> {
        let spec =
            Spec::of_loops(join, switches).filter(|_| join.left().output_partitioning().partition_count() == 1)?;
        Some(Self::new(Arc::new(spec), Arc::clone(join.left()), Arc::clone(join.right())))
    }

    fn new(spec: Arc<Spec>, build: Arc<dyn ExecutionPlan>, probe: Arc<dyn ExecutionPlan>) -> Self {
        Self {
            spec,
            build,
            probe,
            fetch: None,
            broadcast: true,
            shared: Mutex::new(None),
            publisher: None,
            has_consumer: OnceLock::new(),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    /// Executes one stream of the build side, for `streams` streams of the probe side.
    fn start_build(&self, join: &Join, stream: usize, streams: usize) -> Result<PendingBuild> {
        let rows = self.build.execute(stream, Arc::clone(&join.context))?;
        let enabled = join.context.session_config().options().optimizer.enable_join_dynamic_filter_pushdown;
        let report = self
            .publisher
            .as_ref()
            .filter(|publisher| enabled && *self.has_consumer.get_or_init(|| publisher.is_read_in(&self.probe)))
            .map(Publisher::report);
        let join = join.clone();
        Ok(async move { join.collect(rows, report, streams).await.map(Arc::new).map_err(Arc::new) }.boxed().shared())
    }

    fn shared_build(&self, join: &Join) -> Result<PendingBuild> {
        let streams = self.probe.output_partitioning().partition_count();
        let mut shared = self.shared.lock();
        let (build, takers) = match shared.take() {
            Some(started) => started,
            None if self.spec.can_keep_build() => {
                let start = || self.start_build(join, 0, streams);
                (recursion::kept_or(&join.context, &self.build, &self.probe, start)?, streams)
            }
            None => (self.start_build(join, 0, streams)?, streams),
        };
        if takers > 1 {
            *shared = Some((build.clone(), takers - 1));
        }
        Ok(build)
    }
}

impl Operator for HashJoin {
    fn input_read_in_steps(&self) -> Option<&Arc<dyn ExecutionPlan>> {
        self.spec.has_short_steps().then_some(&self.probe)
    }

    fn share_strings(&self) -> Option<&Arc<dyn ExecutionPlan>> {
        self.spec.shares_strings.store(true, Relaxed);
        Some(&self.probe)
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let metrics = Arc::new(Metrics::new(&self.metrics, stream, &self.spec));
        let join = Join { spec: Arc::clone(&self.spec), context: Arc::clone(&context), metrics: Arc::clone(&metrics) };
        let build = if self.broadcast { self.shared_build(&join)? } else { self.start_build(&join, stream, 1)? };
        let probe = self.probe.execute(stream, context)?;
        let (mut output, outlet) = join.output(self.fetch);
        let mut rows = outlet.stream(Box::pin(async move {
            let build = build.await.map_err(DataFusionError::Shared)?;
            join.run(build, probe, &mut output).await?;
            output.flush().await
        }));
        let counted = poll_fn(move |context| metrics.baseline.record_poll(rows.poll_next_unpin(context)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.spec.schema), counted)))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        let name = match &self.spec.conditions {
            Some(conditions) if conditions.is_asof => ASOF_JOIN,
            _ if !self.spec.build_keys.is_empty() => HASH_JOIN,
            Some(conditions) if conditions.branches.len() > 1 => OR_JOIN,
            Some(_) => RANGE_JOIN,
            None => LOOP_JOIN,
        };
        Some((name, self.spec.spills))
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}
