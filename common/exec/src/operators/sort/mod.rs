//! `SortExec` without a limit: sorts normalized keys once, gathers the rows once, and spills sorted runs.
//!
//! DataFusion's external sort needs unspillable memory to merge the batches that it is about to spill. It asks for that
//! when the pool is full, so it fails in a small pool. This one reserves all that a run needs as the rows arrive.
//!
//! * `keys` turns key columns into integers of the same order, and `permutation` sorts row numbers by them.
//! * `run` holds the rows that are in memory, and `external` spills and merges runs.
//! * `merge` keeps the merge of several tasks' sorted streams from a deadlock.
mod external;
mod keys;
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
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput, SpillMetrics},
        sorts::sort::SortExec,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{TryStreamExt, stream};

pub(crate) use self::merge::SeparateStreams;
use self::{external::Sorter, merge::Merge};
use super::{Operator, Switches};

const NAME: &str = "ancho_sort";
pub(super) const RULES: &[&str] = &[NAME];

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    if let Some(merge) = Merge::of(node) {
        return Some(Arc::new(merge));
    }
    let sort = node.downcast_ref::<SortExec>().filter(|_| switches.is_on(NAME))?;
    Some(Arc::new(Sort::of(sort)?))
}

#[derive(Debug)]
struct Sort {
    input: Arc<dyn ExecutionPlan>,
    order: LexOrdering,
    metrics: ExecutionPlanMetricsSet,
}

impl Sort {
    fn of(sort: &SortExec) -> Option<Self> {
        let (input, order) = (sort.input(), sort.expr());
        // DataFusion streams an input that is in order already.
        if sort.fetch().is_some() || input.equivalence_properties().ordering_satisfy(order.clone()).ok()? {
            return None;
        }
        let schema = input.schema();
        let fields = order.iter().map(|key| key.expr.data_type(&schema).ok().map(SortField::new));
        let supported = RowConverter::supports_fields(&fields.collect::<Option<Vec<_>>>()?);
        supported.then(|| Self {
            input: Arc::clone(input),
            order: order.clone(),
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
        let sorter = Sorter::new(context, Arc::clone(&schema), self.order.clone(), metrics.intermediate(), spills);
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
