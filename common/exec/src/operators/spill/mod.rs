//! Spill files and memory shares for Ancho's own operators.
//!
//! Writing is synchronous; reading is a stream that yields cooperatively.
//!
//! Each file that holds rows keeps one file descriptor open, and two while it is written, so keep partitions to a few
//! dozen. Buffers are small and bounded, and are not charged to the memory pool.
mod batches;
mod file;
mod offload;
mod partitioner;
mod reader;
mod share;
mod splitter;
#[cfg(test)]
pub(super) mod testing;
mod timer;

use std::{fmt, sync::Arc};

use arrow::datatypes::SchemaRef;
use datafusion::{
    common::exec_datafusion_err,
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ExecutionPlan,
        stream::RecordBatchStreamAdapter,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use parking_lot::Mutex;

pub(super) use self::{
    batches::{compact, gather, used_bytes},
    file::{Spilled, Writer},
    offload::offload,
    partitioner::Partitioner,
    share::{Share, pool_limit},
    splitter::Splitter,
    timer::Timer,
};

/// A leaf with one partition that yields `stream`, to run one of DataFusion's operators over it. It can be executed once.
pub(super) fn once(stream: SendableRecordBatchStream) -> Arc<dyn ExecutionPlan> {
    let schema = stream.schema();
    let partition: Arc<dyn PartitionStream> =
        Arc::new(Once { schema: Arc::clone(&schema), stream: Mutex::new(Some(stream)) });
    match StreamingTableExec::try_new(schema, vec![partition], None, [], false, None) {
        Ok(leaf) => Arc::new(leaf),
        Err(error) => unreachable!("the only partition has the leaf's schema: {error}"),
    }
}

struct Once {
    schema: SchemaRef,
    stream: Mutex<Option<SendableRecordBatchStream>>,
}

impl fmt::Debug for Once {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Once")
    }
}

impl PartitionStream for Once {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let stream = self.stream.lock().take();
        stream.unwrap_or_else(|| {
            let error: Result<_> = Err(exec_datafusion_err!("a one-time stream was executed twice"));
            Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), futures::stream::iter([error])))
        })
    }
}
