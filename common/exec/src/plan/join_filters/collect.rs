//! The operator above a join's build side that collects its keys and publishes them when the input ends.
use std::{
    collections::BTreeMap,
    fmt::{self, Formatter},
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use ancho_core::compute::task;
use ancho_semantics::figures::{Figures, counted};
use ancho_types::key_filter::{KeyFilter, KeySet, MAX_KEYS};
use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    datatypes::SchemaRef,
};
use datafusion::{
    common::{Statistics, tree_node::TreeNodeRecursion},
    error::{DataFusionError, Result},
    execution::{
        RecordBatchStream, SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        execution_plan::CardinalityEffect,
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        statistics::{ChildStats, StatisticsArgs},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::index_keys::{DistinctKeys, IndexSubscription, TableIndex};

/// Longest wait of a stream for the keys of the others, which their consumer may not be polling yet.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// A filter that is to get the values of one column in one stream.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) stream: usize,
    pub(super) column: usize,
    pub(super) keys: Arc<KeyFilter>,
}

/// Passes its input on unchanged, and publishes the keys in it to the scans that have subscribed.
#[derive(Debug)]
pub struct JoinKeysExec {
    input: Arc<dyn ExecutionPlan>,
    subscriptions: OnceLock<Vec<Subscription>>,
    /// The secondary indexes that scans may look the keys up in.
    indexes: Vec<TableIndex>,
    index_subscriptions: OnceLock<Vec<IndexSubscription>>,
    /// Set if all streams collect together, for the subscriptions of stream 0.
    merged: OnceLock<OnceLock<Arc<Mutex<Collector>>>>,
    /// Set if NULL is a key too, which no filter or index has.
    nulls_match: OnceLock<()>,
    /// The published sets, which live as long as the plan.
    memory: OnceLock<Arc<MemoryReservation>>,
    metrics: ExecutionPlanMetricsSet,
}

impl JoinKeysExec {
    /// Over the build side of a join.
    #[must_use]
    pub fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        Self {
            input,
            subscriptions: OnceLock::new(),
            indexes: Vec::new(),
            index_subscriptions: OnceLock::new(),
            merged: OnceLock::new(),
            nulls_match: OnceLock::new(),
            memory: OnceLock::new(),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    /// The same, also collecting keys for these indexes.
    #[must_use]
    pub fn with_indexes(self, indexes: Vec<TableIndex>) -> Self {
        Self { indexes, ..self }
    }

    /// The indexes that it collects keys for.
    #[must_use]
    pub fn indexes(&self) -> &[TableIndex] {
        &self.indexes
    }

    /// Call it before any stream is executed.
    pub(super) fn merge_streams(&self) {
        self.merged.get_or_init(OnceLock::new);
    }

    /// Call it before any stream is executed.
    pub(super) fn match_nulls(&self) {
        self.nulls_match.get_or_init(|| ());
    }

    /// Collects so many streams for the subscriptions of `stream`.
    fn collector(&self, stream: usize, open: usize, context: &TaskContext) -> Arc<Mutex<Collector>> {
        let mut columns: BTreeMap<usize, KeyColumn> = BTreeMap::new();
        for subscription in self.subscriptions.get().into_iter().flatten().filter(|s| s.stream == stream) {
            columns.entry(subscription.column).or_default().filters.push(Arc::clone(&subscription.keys));
        }
        let (pool, nulls_match) = (context.memory_pool(), self.nulls_match.get().is_some());
        let keys = (!columns.is_empty()).then(|| Keys {
            columns,
            rows: 0,
            nulls_match,
            // Limited to a fair share, since it can be skipped: the join must not run short for a filter's sake.
            collected: MemoryConsumer::new(format!("JoinKeys[{stream}]")).with_can_spill(true).register(pool),
            published: Arc::clone(
                self.memory.get_or_init(|| Arc::new(MemoryConsumer::new("JoinFilters").register(pool))),
            ),
        });
        let lookups = self.index_subscriptions.get().into_iter().flatten().filter(|s| s.stream == stream);
        let distinct = lookups.map(|lookup| DistinctKeys::new(lookup.clone(), nulls_match)).collect();
        Arc::new(Mutex::new(Collector { open, keys, distinct, settled: CancellationToken::new() }))
    }

    /// As [`subscribe_once`](Self::subscribe_once).
    pub(super) fn subscribe_indexes_once(&self, subscribe: impl FnOnce() -> Vec<IndexSubscription>) {
        self.index_subscriptions.get_or_init(subscribe);
    }

    /// Concurrent callers return only when the first has finished.
    pub(super) fn subscribe_once(&self, subscribe: impl FnOnce() -> Vec<Subscription>) {
        self.subscriptions.get_or_init(subscribe);
    }
}

impl DisplayAs for JoinKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("JoinKeysExec")?;
        if !self.indexes.is_empty() {
            let names: Vec<String> =
                self.indexes.iter().map(|index| format!("({})", index.columns.join(", "))).collect();
            write!(f, ": indexes=[{}]", names.join(", "))?;
        }
        Ok(())
    }
}

impl ExecutionPlan for JoinKeysExec {
    fn name(&self) -> &'static str {
        "JoinKeysExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| DataFusionError::Internal("JoinKeysExec needs one input".into()))?;
        Ok(Arc::new(Self::new(input).with_indexes(self.indexes.clone())))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let collector = match self.merged.get() {
            Some(shared) => {
                let streams = self.properties().partitioning.partition_count();
                Arc::clone(shared.get_or_init(|| self.collector(0, streams, &context)))
            }
            None => self.collector(stream, 1, &context),
        };
        let settled = self.merged.get().map(|_| collector.lock().settled.clone());
        let collecting = Collecting { input: self.input.execute(stream, context)?, collector: Some(collector) };
        let rows = counted(Box::pin(collecting), Figures::of_passage(&self.metrics, stream));
        Ok(match settled {
            Some(settled) => ending_after(settled, rows),
            None => rows,
        })
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        CardinalityEffect::Equal
    }
}

/// Delays the end of `rows`: the first stream of a join to poll its probe side starts the scans for all.
fn ending_after(settled: CancellationToken, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let end = stream::once(async move {
        let waited = || task::current().map_or(Duration::ZERO, |account| account.usage().waited);
        let mut before = waited();
        while tokio::time::timeout(MAX_WAIT, settled.cancelled()).await.is_err() {
            // The other streams may only be waiting for their turn beside other queries.
            let now = waited();
            if now.saturating_sub(before) < MAX_WAIT / 2 {
                settled.cancel();
            }
            before = now;
        }
        stream::empty::<Result<RecordBatch>>()
    });
    Box::pin(RecordBatchStreamAdapter::new(rows.schema(), rows.chain(end.flatten())))
}

#[derive(Default)]
struct KeyColumn {
    arrays: Vec<ArrayRef>,
    filters: Vec<Arc<KeyFilter>>,
}

/// The keys of one stream so far.
struct Keys {
    columns: BTreeMap<usize, KeyColumn>,
    rows: usize,
    nulls_match: bool,
    collected: MemoryReservation,
    published: Arc<MemoryReservation>,
}

impl Keys {
    /// `None` if there are too many for a filter, or for the memory pool.
    fn with(mut self, batch: &RecordBatch) -> Option<Self> {
        self.rows += batch.num_rows();
        if self.nulls_match {
            self.columns.retain(|index, _| batch.column(*index).logical_null_count() == 0);
        }
        for (index, column) in &mut self.columns {
            let array = batch.column(*index);
            self.collected.try_grow(array.len() * array.data_type().primitive_width()?).ok()?;
            column.arrays.push(Arc::clone(array));
        }
        (self.rows <= MAX_KEYS).then_some(self)
    }

    fn publish(self) {
        for column in self.columns.into_values() {
            let keys = KeySet::of(&column.arrays).filter(|keys| self.published.try_grow(keys.bytes()).is_ok());
            if let Some(keys) = keys.map(Arc::new) {
                column.filters.iter().for_each(|filter| filter.publish(Arc::clone(&keys)));
            }
        }
    }
}

struct Collector {
    /// Streams that have not ended.
    open: usize,
    /// `None` when the keys are not wanted, or cannot become complete.
    keys: Option<Keys>,
    /// The keys for indexes, as long as they are few.
    distinct: Vec<DistinctKeys>,
    /// Cancelled when there is nothing more to wait for.
    settled: CancellationToken,
}

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collector").field("open", &self.open).finish_non_exhaustive()
    }
}

impl Collector {
    fn observe(&mut self, next: Option<&Result<RecordBatch>>) {
        match next {
            Some(Ok(batch)) => {
                self.keys = self.keys.take().and_then(|keys| keys.with(batch));
                self.distinct.retain_mut(|keys| keys.add(batch));
            }
            Some(Err(_)) => (self.keys, self.distinct) = (None, Vec::new()),
            None if self.open > 1 => self.open -= 1,
            None => {
                if let Some(keys) = self.keys.take() {
                    keys.publish();
                }
                self.distinct.drain(..).for_each(DistinctKeys::publish);
            }
        }
        if self.keys.is_none() && self.distinct.is_empty() {
            self.settled.cancel();
        }
    }
}

struct Collecting {
    input: SendableRecordBatchStream,
    /// `None` after the end, which must count once.
    collector: Option<Arc<Mutex<Collector>>>,
}

impl Stream for Collecting {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.input.poll_next_unpin(context));
        if let Some(collector) = self.collector.take() {
            collector.lock().observe(next.as_ref());
            self.collector = next.is_some().then_some(collector);
        }
        Poll::Ready(next)
    }
}

impl Drop for Collecting {
    fn drop(&mut self) {
        if let Some(collector) = &self.collector {
            collector.lock().settled.cancel();
        }
    }
}

impl RecordBatchStream for Collecting {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Decimal128Array, Int64Array, TimestampMicrosecondArray};
    use datafusion::{
        datasource::memory::MemorySourceConfig, execution::runtime_env::RuntimeEnvBuilder, physical_plan::collect,
    };
    use futures::FutureExt;

    use super::*;

    /// Whether 1,000 keys get their filter, and the bytes that stay reserved.
    async fn published(memory: usize) -> (bool, usize) {
        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values((0..1000_i64).map(|key| key * 64)));
        let batch = RecordBatch::try_from_iter([("k", keys)]).unwrap();
        let input = MemorySourceConfig::try_new_exec(&[vec![batch.clone()]], batch.schema(), None).unwrap();
        let (node, filter) = (Arc::new(JoinKeysExec::new(input)), Arc::new(KeyFilter::default()));
        node.subscribe_once(|| vec![Subscription { stream: 0, column: 0, keys: Arc::clone(&filter) }]);
        let runtime = RuntimeEnvBuilder::new().with_memory_limit(memory, 1.0).build_arc().unwrap();
        let context = Arc::new(TaskContext::default().with_runtime(Arc::clone(&runtime)));
        assert_eq!(collect(node.clone(), context).await.unwrap(), [batch]);
        (filter.keys().is_some(), runtime.memory_pool.reserved())
    }

    #[tokio::test]
    async fn merged_streams_end_together_unless_one_is_dropped() {
        for is_read in [true, false] {
            let batch = |key: i64| {
                RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(vec![key])) as ArrayRef)]).unwrap()
            };
            let input =
                MemorySourceConfig::try_new_exec(&[vec![batch(1)], vec![batch(9)]], batch(0).schema(), None).unwrap();
            let (node, filter) = (JoinKeysExec::new(input), Arc::new(KeyFilter::default()));
            node.merge_streams();
            node.subscribe_once(|| vec![Subscription { stream: 0, column: 0, keys: Arc::clone(&filter) }]);
            let [mut first, second] = [0, 1].map(|stream| node.execute(stream, Arc::default()).unwrap());
            assert!(first.next().await.is_some() && first.next().now_or_never().is_none());
            second.take(if is_read { 2 } else { 0 }).count().await;
            assert!(matches!(first.next().now_or_never(), Some(None)));
            assert_eq!(filter.keys().map(|keys| keys.bounds()), is_read.then_some((1, 9)));
        }
    }

    #[test]
    fn timestamps_and_short_decimals_are_filtered_by_their_stored_integers() {
        let bounds = |keys: ArrayRef| KeySet::of(&[keys]).map(|keys| keys.bounds());
        let decimals = |precision: u8| {
            Decimal128Array::from(vec![Some(-150), None, Some(275)]).with_precision_and_scale(precision, 2).unwrap()
        };
        assert_eq!(bounds(Arc::new(decimals(18))), Some((-150, 275)));
        assert_eq!(bounds(Arc::new(decimals(19))), None);
        let times = TimestampMicrosecondArray::from(vec![-7, 9]).with_timezone("+02:00");
        assert_eq!(bounds(Arc::new(times)), Some((-7, 9)));
    }

    #[tokio::test]
    async fn a_filter_is_charged_to_the_pool_or_left_out() {
        let (is_published, reserved) = published(1 << 20).await;
        assert!(is_published && (1_000..=64_000).contains(&reserved), "{reserved}");
        assert_eq!(published(8_500).await, (false, 0));
        assert_eq!(published(100).await, (false, 0));
    }
}
