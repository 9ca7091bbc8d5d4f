//! Concatenates the small batches that selective scans give, for a consumer that needs all rows and no order.
use arrow::{
    array::{AsArray, RecordBatch},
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
/// Nor is one whose long strings have so many bytes.
const STRING_BYTES: usize = 256 << 10;

/// The same rows in fewer batches, if their types are cheap to concatenate.
pub(super) fn concatenated(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let cheap = |of: &DataType| of.is_primitive() || matches!(of, DataType::Boolean | DataType::Utf8View);
    if !schema.fields().iter().all(|field| cheap(field.data_type())) {
        return rows;
    }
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
    let strings = batch.columns().iter().filter_map(|column| column.as_string_view_opt());
    strings.map(|strings| strings.total_buffer_bytes_used()).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringViewArray};

    use super::*;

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
