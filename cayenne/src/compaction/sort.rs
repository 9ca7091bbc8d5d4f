//! Sorts the rows of a pass, each with its number, which says afterwards where it went.

use std::sync::Arc;

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Schema, SchemaBuilder, SchemaRef};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::{StreamExt, TryStreamExt, stream};

use crate::format::row_id::ROW_COLUMN;

/// The rows of `scans` in an order, with their numbers as a last column of `UInt32`. If `is_stable`, ties keep their order.
pub(super) fn sorted(
    table: &Schema,
    scans: Vec<Arc<dyn ExecutionPlan>>,
    mut ordering: LexOrdering,
    is_stable: bool,
) -> Result<Arc<dyn ExecutionPlan>> {
    let mut schema = SchemaBuilder::from(table);
    schema.push(Field::new(ROW_COLUMN, DataType::UInt32, false));
    let schema = Arc::new(schema.finish());
    if is_stable {
        let number = Arc::new(Column::new(ROW_COLUMN, table.fields().len()));
        ordering.push(PhysicalSortExpr::new(number, SortOptions::default()));
    }
    let rows: Arc<dyn PartitionStream> = Arc::new(Numbered { schema: Arc::clone(&schema), scans });
    let input = StreamingTableExec::try_new(schema, vec![rows], None, Vec::<LexOrdering>::new(), false, None)?;
    Ok(Arc::new(SortExec::new(ordering, Arc::new(input))))
}

/// One scan after the other.
#[derive(Debug)]
struct Numbered {
    schema: SchemaRef,
    scans: Vec<Arc<dyn ExecutionPlan>>,
}

impl PartitionStream for Numbered {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (schema, mut next) = (Arc::clone(&self.schema), 0_u64);
        let scans = stream::iter(self.scans.clone()).map(move |scan| execute_stream(scan, Arc::clone(&context)));
        let numbered = scans.try_flatten().map(move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
            let (batch, first) = (batch?, next);
            next += batch.num_rows() as u64;
            let mut columns = batch.columns().to_vec();
            // More rows than 32 bits count get no map.
            columns.push(Arc::new(UInt32Array::from_iter_values((first..next).map(|number| number as u32))));
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), numbered))
    }
}
