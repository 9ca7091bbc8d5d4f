//! `SortExec` without a small limit: sorts normalized keys once, gathers the rows once, and spills sorted runs.
//!
//! DataFusion's external sort needs unspillable memory to merge the batches that it is about to spill. It asks for that
//! when the pool is full, so it fails in a small pool. This one reserves all that a run needs as the rows arrive.
//!
//! * `keys` turns key columns into integers of the same order, and `permutation` sorts row numbers by them.
//! * `run` holds the rows that are in memory, `columns` gathers them, and `external` spills and merges runs.
//! * `limit` drops the rows that cannot be within a limit.
//! * `merge` keeps the merge of several tasks' sorted streams from a deadlock.
mod columns;
mod external;
mod keys;
mod limit;
mod merge;
mod permutation;
mod run;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use arrow::row::{RowConverter, SortField};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::LexOrdering,
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput, SpillMetrics},
        sorts::sort::SortExec,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{TryStreamExt, stream};

pub(crate) use self::merge::SeparateStreams;
use self::{external::Sorter, limit::Limit, merge::Merge};
use super::{Operator, Switches};

const NAME: &str = "ancho_sort";
const LIMIT: &str = "ancho_sort_limit";
pub(super) const RULES: &[&str] = &[NAME, LIMIT];

/// Up to this limit DataFusion's heap is faster, since it filters the scan sooner.
const MAX_HEAP_ROWS: usize = 1000;

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    if let Some(merge) = Merge::of(node) {
        return Some(Arc::new(merge));
    }
    let sort = node.downcast_ref::<SortExec>().filter(|_| switches.is_on(NAME))?;
    // With a limit, keys are evaluated more than once.
    let takes_limit = switches.is_on(LIMIT) && !sort.expr().iter().any(|key| is_volatile(&key.expr));
    if sort.fetch().is_some_and(|rows| rows <= MAX_HEAP_ROWS || !takes_limit) {
        return None;
    }
    Some(Arc::new(Sort::of(sort)?))
}

#[derive(Debug)]
struct Sort {
    input: Arc<dyn ExecutionPlan>,
    order: LexOrdering,
    limit: Limit,
    metrics: ExecutionPlanMetricsSet,
}

impl Sort {
    fn of(sort: &SortExec) -> Option<Self> {
        let (input, order) = (sort.input(), sort.expr());
        // DataFusion streams an input that is in order already.
        if input.equivalence_properties().ordering_satisfy(order.clone()).ok()? {
            return None;
        }
        let schema = input.schema();
        let fields = order.iter().map(|key| key.expr.data_type(&schema).ok().map(SortField::new));
        let supported = RowConverter::supports_fields(&fields.collect::<Option<Vec<_>>>()?);
        supported.then(|| Self {
            input: Arc::clone(input),
            order: order.clone(),
            limit: Limit::new(sort.fetch(), sort.dynamic_expressions_produced().pop()),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }
}

impl Operator for Sort {
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        let schema = self.input.schema();
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let spills = SpillMetrics::new(&self.metrics, partition);
        let (order, limit) = (self.order.clone(), self.limit.clone());
        let sorter = Sorter::new(context, Arc::clone(&schema), order, limit, metrics.intermediate(), spills);
        let sorted = stream::once(sorter.sort(input)).try_flatten().map_ok(move |batch| batch.record_output(&metrics));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, sorted)))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        Some((NAME, true))
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}
