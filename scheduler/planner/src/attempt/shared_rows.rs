//! Collects the rows of a subplan, and charges them to the scheduler's memory pool until the statement ends.
use std::sync::Arc;

use ancho_common::{
    error::{Error, ErrorKind},
    plan::pace::EndOfTask,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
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
    let memory = MemoryConsumer::new("shared subplan").register(&session.runtime_env().memory_pool);
    let mut batches = Vec::new();
    while let Some(batch) = stream.try_next().await? {
        let (batch, bytes) = compacted(&batch, &schema)?;
        memory.try_grow(bytes)?;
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

/// The batch without the strings of other rows, which would be sent along with its views, and its size.
fn compacted(batch: &RecordBatch, schema: &SchemaRef) -> Result<(RecordBatch, usize)> {
    let (mut columns, mut bytes) = (Vec::<ArrayRef>::new(), 0);
    for column in batch.columns() {
        if let Some(strings) = column.as_string_view_opt() {
            let strings = strings.gc();
            // Views of short strings stay in their message, whose whole size Arrow would count for each column.
            bytes += strings.len() * size_of::<u128>() + strings.total_buffer_bytes_used();
            columns.push(Arc::new(strings));
        } else {
            bytes += column.to_data().get_slice_memory_size()?;
            columns.push(Arc::clone(column));
        }
    }
    Ok((RecordBatch::try_new(Arc::clone(schema), columns)?, bytes))
}

#[cfg(test)]
mod tests {
    use arrow::array::StringViewArray;

    use super::*;

    #[test]
    fn short_strings_count_without_the_rest_of_their_buffer() {
        let strings: ArrayRef = Arc::new(StringViewArray::from(vec!["short"; 1000]));
        let batch = RecordBatch::try_from_iter([("s", strings)]).unwrap().slice(0, 10);
        assert_eq!(compacted(&batch, &batch.schema()).unwrap().1, 160);
    }
}
