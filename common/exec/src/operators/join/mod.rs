//! A hash join that spills, in place of `HashJoinExec`'s own execution.
//!
//! The build side is collected ([`build`]) and indexed ([`table`]), and each batch of the probe side is matched against it
//! ([`probe`]). If the build side does not fit in memory, both sides are partitioned on disk and joined part by part
//! ([`spilled`]). The probe side is polled only after the build side has ended and the [`dynamic_filter`] is published.
mod build;
mod codes;
mod dynamic_filter;
mod gather;
mod output;
mod probe;
mod run;
mod spec;
mod spilled;
mod table;
#[cfg(test)]
mod tests;

use std::{
    fmt::{self, Debug, Formatter},
    sync::{Arc, OnceLock},
};

use datafusion::{
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        joins::{HashJoinExec, PartitionMode},
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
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
    run::{BuildSide, Join, Metrics},
    spec::Spec,
};
use super::{Operator, Switches};

/// Without it DataFusion's join runs, which does not spill.
const HASH_JOIN: &str = "ancho_hash_join";
const SPILLING_JOIN: &str = "ancho_spilling_join";

pub(super) const RULES: &[&str] = &[HASH_JOIN, SPILLING_JOIN];

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    let join = node.downcast_ref::<HashJoinExec>().filter(|_| switches.is_on(HASH_JOIN))?;
    Some(Arc::new(HashJoin::of(join, switches.is_on(SPILLING_JOIN))?))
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
    fn of(join: &HashJoinExec, spills: bool) -> Option<Self> {
        let (build, probe) = (Arc::clone(join.left()), Arc::clone(join.right()));
        let builds = build.output_partitioning().partition_count();
        let broadcast = match join.partition_mode() {
            PartitionMode::CollectLeft if builds == 1 => true,
            PartitionMode::Partitioned if builds == probe.output_partitioning().partition_count() => false,
            _ => return None,
        };
        let spec = Arc::new(Spec::of(join, spills)?);
        Some(Self {
            publisher: Publisher::of(join, &spec).map(Arc::new),
            spec,
            build,
            probe,
            fetch: join.fetch(),
            broadcast,
            shared: Mutex::new(None),
            has_consumer: OnceLock::new(),
            metrics: ExecutionPlanMetricsSet::new(),
        })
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

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let metrics = Arc::new(Metrics::new(&self.metrics, stream));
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
        Some((HASH_JOIN, self.spec.spills))
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}
