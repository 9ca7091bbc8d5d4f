//! The operator above a join's build side that collects its keys and publishes them when the input ends.
use std::{
    collections::BTreeMap,
    fmt::{self, Formatter},
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use ancho_core::key_filter::{KeyFilter, KeySet, MAX_KEYS};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::SchemaRef,
};
use datafusion::{
    common::{Statistics, tree_node::TreeNodeRecursion},
    error::{DataFusionError, Result},
    execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        execution_plan::CardinalityEffect,
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        statistics::{ChildStats, StatisticsArgs},
    },
};
use futures::{Stream, StreamExt};

use crate::figures::{Figures, counted};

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
    metrics: ExecutionPlanMetricsSet,
}

impl JoinKeysExec {
    /// Over the build side of a join.
    #[must_use]
    pub fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        Self { input, subscriptions: OnceLock::new(), metrics: ExecutionPlanMetricsSet::new() }
    }

    /// Concurrent callers return only when the first has finished.
    pub(super) fn subscribe_once(&self, subscribe: impl FnOnce() -> Vec<Subscription>) {
        self.subscriptions.get_or_init(subscribe);
    }
}

impl DisplayAs for JoinKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("JoinKeysExec")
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
        Ok(Arc::new(Self::new(input)))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut columns: BTreeMap<usize, KeyColumn> = BTreeMap::new();
        for subscription in self.subscriptions.get().into_iter().flatten().filter(|s| s.stream == stream) {
            columns.entry(subscription.column).or_default().filters.push(Arc::clone(&subscription.keys));
        }
        let collecting = Collecting { input: self.input.execute(stream, context)?, columns, rows: 0 };
        Ok(counted(Box::pin(collecting), Figures::of_passage(&self.metrics, stream)))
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

#[derive(Default)]
struct KeyColumn {
    /// The join holds the same buffers, and has reserved their memory.
    arrays: Vec<ArrayRef>,
    filters: Vec<Arc<KeyFilter>>,
}

struct Collecting {
    input: SendableRecordBatchStream,
    /// Emptied when the keys cannot become complete.
    columns: BTreeMap<usize, KeyColumn>,
    rows: usize,
}

impl Collecting {
    fn add(&mut self, batch: &RecordBatch) {
        self.rows += batch.num_rows();
        if self.rows > MAX_KEYS {
            self.columns.clear();
        }
        for (index, column) in &mut self.columns {
            column.arrays.push(Arc::clone(batch.column(*index)));
        }
    }

    fn publish(&mut self) {
        for column in std::mem::take(&mut self.columns).into_values() {
            if let Some(keys) = KeySet::of(&column.arrays).map(Arc::new) {
                column.filters.iter().for_each(|filter| filter.publish(Arc::clone(&keys)));
            }
        }
    }
}

impl Stream for Collecting {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.input.poll_next_unpin(context));
        match &next {
            Some(Ok(batch)) => self.add(batch),
            Some(Err(_)) => self.columns.clear(),
            None => self.publish(),
        }
        Poll::Ready(next)
    }
}

impl RecordBatchStream for Collecting {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}
