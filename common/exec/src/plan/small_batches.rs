//! Concatenates the small batches that selective scans and cross joins give, for a consumer that needs all rows.
use arrow::{
    array::{ArrayRef, AsArray, RecordBatch},
    compute::concat_batches,
    datatypes::DataType,
};
use datafusion::{
    error::{DataFusionError, Result},
    execution::SendableRecordBatchStream,
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, TryStreamExt, stream};

/// A batch of so many rows is not small.
const ROWS: usize = 4096;
/// Nor is one whose long strings and nested values have so many bytes.
const STRING_BYTES: usize = 256 << 10;

/// The same rows in fewer batches, if their types are cheap to concatenate.
pub(super) fn concatenated(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let all_cheap = rows.schema().fields().iter().all(|field| is_cheap(field.data_type()));
    if all_cheap { always_concatenated(rows) } else { rows }
}

fn is_cheap(of: &DataType) -> bool {
    of.is_primitive() || matches!(of, DataType::Boolean | DataType::Utf8View)
}

/// The same rows in the same order and in fewer batches, whatever their types.
#[must_use]
pub fn always_concatenated(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let groups = stream::unfold(rows.fuse(), |mut rows| async move {
        let batches = match next_group(&mut rows).await {
            Ok(batches) if batches.is_empty() => return None,
            batches => batches,
        };
        Some((batches.map(|batches| stream::iter(batches).map(Ok::<_, DataFusionError>)), rows))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, groups.try_flatten()))
}

/// The next small batches as one, and the large batch that ended them, if any; nothing at the end.
async fn next_group(input: &mut stream::Fuse<SendableRecordBatchStream>) -> Result<Vec<RecordBatch>> {
    let (mut batches, mut large) = (Vec::new(), None);
    let (mut rows, mut bytes) = (0, 0);
    while rows < ROWS && bytes < STRING_BYTES {
        let Some(batch) = input.try_next().await? else { break };
        let size = if batch.num_rows() < ROWS { string_bytes(&batch) } else { STRING_BYTES };
        if size >= STRING_BYTES {
            large = Some(batch);
            break;
        }
        if batch.num_rows() > 0 {
            (rows, bytes) = (rows + batch.num_rows(), bytes + size);
            batches.push(batch);
        }
    }
    // Batches whose schemas disagree stay apart.
    if batches.len() > 1
        && let Ok(all) = concat_batches(batches[0].schema_ref(), &batches)
    {
        batches = vec![all];
    }
    batches.extend(large);
    Ok(batches)
}

fn string_bytes(batch: &RecordBatch) -> usize {
    let bytes = |column: &ArrayRef| match column.as_string_view_opt() {
        Some(strings) => strings.total_buffer_bytes_used(),
        None if is_cheap(column.data_type()) => 0,
        None => column.to_data().get_slice_memory_size().unwrap_or(STRING_BYTES),
    };
    batch.columns().iter().map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{StringArray, StringViewArray};

    use super::*;

    #[tokio::test]
    async fn other_types_are_concatenated_on_request_and_in_order() {
        let batch = |texts: Vec<&str>| {
            RecordBatch::try_from_iter([("s", Arc::new(StringArray::from(texts)) as ArrayRef)]).unwrap()
        };
        let large = batch(vec!["x".repeat(STRING_BYTES).as_str()]);
        let input: Vec<Result<RecordBatch>> = vec![Ok(batch(vec!["b"])), Ok(batch(vec!["a"])), Ok(large.clone())];
        let rows = RecordBatchStreamAdapter::new(large.schema(), stream::iter(input));
        let output: Vec<RecordBatch> = always_concatenated(Box::pin(rows)).try_collect().await.unwrap();
        assert_eq!(output, [batch(vec!["b", "a"]), large]);
    }

    /// The rows of the batches that come of batches with so many strings of such a length.
    async fn sizes(input: &[(usize, usize)]) -> Vec<usize> {
        let batch = |(rows, length): (usize, usize)| {
            let strings = StringViewArray::from_iter_values(vec!["x".repeat(length); rows]);
            RecordBatch::try_from_iter([("s", Arc::new(strings) as ArrayRef)]).unwrap()
        };
        let batches: Vec<Result<RecordBatch>> = input.iter().copied().map(batch).map(Ok).collect();
        let rows = Box::pin(RecordBatchStreamAdapter::new(batch((1, 1)).schema(), stream::iter(batches)));
        concatenated(rows).map(|batch| batch.unwrap().num_rows()).collect().await
    }

    #[tokio::test]
    async fn small_batches_are_concatenated_and_large_ones_pass() {
        assert!(sizes(&[(0, 1)]).await.is_empty());
        assert_eq!(sizes(&[(3000, 1), (0, 1), (3000, 1), (5, 1), (6, 1)]).await, [6000, 11]);
        assert_eq!(sizes(&[(1, 1), (2, 1), (ROWS, 1), (1, STRING_BYTES), (7, 20)]).await, [3, ROWS, 1, 7]);
    }
}
