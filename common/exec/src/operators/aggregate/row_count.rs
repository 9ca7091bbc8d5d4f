//! An aggregate that only counts rows. It adds up the lengths of batches, so a table's scan can answer from its metadata.
use std::sync::Arc;

use ancho_types::counting::OnlyCounted;
use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch},
    datatypes::{DataType, SchemaRef},
};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{aggregate::AggregateFunctionExpr, expressions::Literal},
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateInputMode},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{TryStreamExt, stream::once};

use super::{Operator, SHARED_SUMS};
use crate::operators::{SCAN_NODE, with_config};

#[derive(Debug)]
pub(super) struct RowCount {
    input: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    metrics: ExecutionPlanMetricsSet,
}

impl RowCount {
    pub(super) fn of(node: &AggregateExec) -> Option<Self> {
        let schema = node.schema();
        let is_supported = node.mode().input_mode() == AggregateInputMode::Raw
            && node.group_expr().is_true_no_grouping()
            && !node.aggr_expr().is_empty()
            && node.aggr_expr().iter().all(|function| counts_rows(function))
            && node.filter_expr().iter().all(Option::is_none)
            && schema.fields().iter().all(|field| *field.data_type() == DataType::Int64);
        is_supported.then(|| Self { input: Arc::clone(node.input()), schema, metrics: ExecutionPlanMetricsSet::new() })
    }
}

fn counts_rows(function: &AggregateFunctionExpr) -> bool {
    let arguments = function.expressions();
    let [argument] = arguments.as_slice() else { return false };
    function.fun().name() == "count"
        && !function.is_distinct()
        && function.order_bys().is_empty()
        && argument.downcast_ref::<Literal>().is_some_and(|literal| !literal.value().is_null())
}

impl Operator for RowCount {
    fn execute(&self, stream: usize, mut context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        // Any other input would pass it on to scans whose rows it needs.
        if self.input.name() == SCAN_NODE {
            context = with_config(&context, context.session_config().clone().with_extension(Arc::new(OnlyCounted)));
        }
        let baseline = BaselineMetrics::new(&self.metrics, stream);
        let row = count(self.input.execute(stream, context)?, Arc::clone(&self.schema), baseline);
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), once(row))))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        Some((SHARED_SUMS, false))
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}

async fn count(
    mut input: SendableRecordBatchStream,
    schema: SchemaRef,
    baseline: BaselineMetrics,
) -> Result<RecordBatch> {
    let mut rows = 0_i64;
    while let Some(batch) = input.try_next().await? {
        rows += batch.num_rows() as i64;
    }
    let _timer = baseline.elapsed_compute().timer();
    let count: ArrayRef = Arc::new(Int64Array::from(vec![rows]));
    let columns = vec![count; schema.fields().len()];
    Ok(RecordBatch::try_new(schema, columns)?.record_output(&baseline))
}
