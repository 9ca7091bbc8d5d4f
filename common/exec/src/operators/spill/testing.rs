//! Small memory pools and inputs for the tests of operators that spill.
use std::sync::Arc;

use arrow::{array::RecordBatch, compute::concat_batches};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext, memory_pool::FairSpillPool, runtime_env::RuntimeEnvBuilder},
    physical_plan::common::collect,
    prelude::SessionConfig,
};

pub(in crate::operators) fn context(pool_bytes: usize, batch_rows: usize) -> Arc<TaskContext> {
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(Arc::new(FairSpillPool::new(pool_bytes)));
    let context = TaskContext::default().with_session_config(SessionConfig::new().with_batch_size(batch_rows));
    Arc::new(context.with_runtime(runtime.build_arc().unwrap()))
}

/// The batch in slices of at most `rows` rows.
pub(in crate::operators) fn sliced(batch: &RecordBatch, rows: usize) -> Vec<RecordBatch> {
    (0..batch.num_rows()).step_by(rows).map(|start| batch.slice(start, rows.min(batch.num_rows() - start))).collect()
}

pub(in crate::operators) async fn concatenated(stream: SendableRecordBatchStream) -> Result<RecordBatch> {
    let schema = stream.schema();
    let batches = collect(stream).await?;
    Ok(concat_batches(&schema, &batches)?)
}
