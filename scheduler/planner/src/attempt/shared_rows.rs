//! Collects the rows of a subplan, and charges them to the query's memory pool until the statement ends.
use std::sync::Arc;

use ancho_core::error::{Error, ErrorKind};
use ancho_exec::plan::pace::EndOfTask;
use ancho_semantics::functions::vectorized::views::compact_batch;
use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::SchemaRef,
};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, memory_pool::MemoryConsumer},
};
use futures::TryStreamExt;

use super::Attempt;
use crate::refusal::PlanResult;

/// The rows of `stream`. It fails if they do not fit `schema`, `max_bytes` or the pool.
pub(super) async fn rows(
    attempt: &Attempt,
    mut stream: SendableRecordBatchStream,
    schema: SchemaRef,
    max_bytes: usize,
) -> PlanResult<Vec<RecordBatch>> {
    let session = attempt.session();
    let end = session.config().get_extension::<EndOfTask>();
    let end = end.ok_or_else(|| Error::internal("a subplan is shared outside a statement"))?;
    let memory =
        MemoryConsumer::new("shared subplan").register(attempt.task_context(session.config().clone())?.memory_pool());
    let mut batches = Vec::new();
    while let Some(batch) = stream.try_next().await? {
        // The strings of other rows would be sent along with its views.
        let batch =
            compact_batch(&RecordBatch::try_new(Arc::clone(&schema), batch.columns().to_vec()).map_err(Error::from)?)?;
        memory.try_grow(used_bytes(&batch)?)?;
        if memory.size() > max_bytes {
            return Err(Error::new(ErrorKind::Exhausted, format!("its result is larger than {max_bytes} bytes")).into());
        }
        batches.push(batch);
    }
    tokio::spawn(async move {
        end.0.cancelled().await;
        drop(memory);
    });
    Ok(batches)
}

fn used_bytes(batch: &RecordBatch) -> Result<usize> {
    let mut bytes = 0;
    for column in batch.columns() {
        bytes += match column.as_string_view_opt() {
            // Views of short strings stay in their message, whose whole size Arrow would count for each column.
            Some(strings) => strings.len() * size_of::<u128>() + strings.total_buffer_bytes_used(),
            None => column.to_data().get_slice_memory_size()?,
        };
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, StringViewArray};

    use super::*;

    #[test]
    fn short_strings_count_without_the_rest_of_their_buffer() {
        let strings: ArrayRef = Arc::new(StringViewArray::from(vec!["short"; 1000]));
        let batch = RecordBatch::try_from_iter([("s", strings)]).unwrap().slice(0, 10);
        assert_eq!(used_bytes(&batch).unwrap(), 160);
    }
}
