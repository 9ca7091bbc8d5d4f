//! The two ends of an exchange that sends less than a network boundary would by itself.
//!
//! [`SendExec`] is the head of the producing stage, and [`ReceiveExec`] reads the boundary. Between them rows travel in
//! fewer streams, or packed, or both. datafusion-distributed still makes the calls.
mod packing;
mod receive;
mod send;

use std::sync::Arc;

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{internal_err, runtime::SpawnedTask},
    error::{DataFusionError, Result},
    execution::SendableRecordBatchStream,
    physical_plan::{ExecutionPlan, stream::RecordBatchStreamAdapter},
};
use futures::StreamExt;

pub(super) use self::receive::Prepartitioned;
pub use self::{
    packing::{can_pack, is_packed},
    receive::ReceiveExec,
    send::{SendExec, Sending},
};

type Plan = Arc<dyn ExecutionPlan>;

/// Most batches of a stream that are converted at once. They are outside the memory pool.
const MAX_THREADS: usize = 4;

/// Converts each batch, in order. A stream that stands for several `cores` uses more than one.
fn convert(
    rows: SendableRecordBatchStream,
    schema: SchemaRef,
    cores: usize,
    function: Arc<dyn Fn(RecordBatch) -> Result<RecordBatch> + Send + Sync>,
) -> SendableRecordBatchStream {
    let threads = (cores / 2).min(MAX_THREADS);
    if threads <= 1 {
        return Box::pin(RecordBatchStreamAdapter::new(schema, rows.map(move |batch| function(batch?))));
    }
    let tasks = rows.map(move |batch| {
        let function = Arc::clone(&function);
        SpawnedTask::spawn(async move { function(batch?) })
    });
    let batches = tasks.buffered(threads).map(|joined| match joined {
        Ok(batch) => batch,
        Err(error) => Err(DataFusionError::ExecutionJoin(Box::new(error))),
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

pub(super) fn only_input(inputs: &[Plan]) -> Result<Plan> {
    let [input] = inputs else { return internal_err!("a plan node needs one input, and has {}", inputs.len()) };
    Ok(Arc::clone(input))
}
