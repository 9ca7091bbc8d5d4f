//! Rows into a table by Flight SQL bulk ingestion, as one write.
use ancho_core::{
    error::{Error, Result},
    ipc::string_views,
};
use ancho_frontend::ingest_options::END_MARKER;
use arrow::{array::RecordBatch, buffer::Buffer, datatypes::SchemaRef};
use arrow_flight::{
    FlightData, FlightDescriptor,
    encode::{DictionaryHandling, FlightDataEncoderBuilder},
    error::FlightError,
    sql::{CommandStatementIngest, DoPutUpdateResult, ProstMessageExt},
};
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use prost::Message;
use tokio::sync::oneshot;

use crate::connection::{Connection, error};

/// Size that messages aim at, far below the scheduler's limit because rows differ in size.
const MESSAGE_BYTES: usize = 4 << 20;
const END: &str = "end";

/// Sends the batches and returns the number of rows written. If one is an error, nothing is written.
///
/// The library's `execute_ingest` is not used: after an error it ends the stream normally, and the server commits.
pub(crate) async fn ingest(
    connection: &mut Connection,
    mut command: CommandStatementIngest,
    schema: SchemaRef,
    batches: BoxStream<'static, Result<RecordBatch>>,
) -> Result<u64> {
    connection.renew_token().await?;
    command.options.insert(END_MARKER.to_owned(), END.to_owned());
    let encoder = FlightDataEncoderBuilder::new()
        .with_flight_descriptor(Some(FlightDescriptor::new_cmd(command.as_any().encode_to_vec())))
        .with_schema(schema)
        .with_dictionary_handling(DictionaryHandling::Resend)
        .with_max_flight_data_size(usize::MAX)
        .build(batches.map_err(|e| FlightError::ExternalError(Box::new(e))));
    let (report, mut failure) = oneshot::channel();
    let messages = stream::unfold(Some((encoder, report)), |state| async move {
        let (mut encoder, report) = state?;
        Some(match encoder.next().await {
            Some(Ok(message)) => (message, Some((encoder, report))),
            None => (FlightData::new().with_app_metadata(END), None),
            Some(Err(e)) => {
                // Nobody listens if the server has failed first.
                let _ = report.send(unsent(e));
                // Not an Arrow message, so that it also fails a scheduler that knows no end marker.
                (FlightData::new().with_data_header("aborted"), None)
            }
        })
    });
    let answer = connection.client().do_put(messages.fuse().boxed()).await;
    if let Ok(error) = failure.try_recv() {
        return Err(error);
    }
    let result = answer.map_err(error)?.message().await?;
    let result = result.and_then(|result| DoPutUpdateResult::decode(result.app_metadata).ok());
    result
        .and_then(|result| u64::try_from(result.record_count).ok())
        .ok_or_else(|| Error::internal("the scheduler answered the ingestion without a row count"))
}

fn unsent(error: FlightError) -> Error {
    match error {
        FlightError::ExternalError(cause) => match cause.downcast::<Error>() {
            Ok(ours) => *ours,
            Err(other) => Error::internal(other.to_string()),
        },
        other => Error::internal(format!("rows cannot be encoded: {other}")),
    }
}

/// A batch as pieces that each fit a message. The encoder's own slices of views would each carry all strings.
pub(super) fn pieces(batch: &RecordBatch) -> Result<Vec<RecordBatch>> {
    let batch = compact(batch)?;
    let (rows, count) = (batch.num_rows(), batch.get_array_memory_size().div_ceil(MESSAGE_BYTES));
    if count <= 1 {
        return Ok(vec![batch]);
    }
    let step = rows.div_ceil(count).max(1);
    (0..rows).step_by(step).map(|start| compact(&batch.slice(start, step.min(rows - start)))).collect()
}

fn compact(batch: &RecordBatch) -> Result<RecordBatch> {
    // The size of a batch counts whole allocations.
    let is_slice = |buffer: &Buffer| buffer.capacity() > 2 * buffer.len();
    let columns = batch.columns().iter().map(|column| string_views::compact(column, &is_slice));
    Ok(RecordBatch::try_new(batch.schema(), columns.collect::<Result<_, _>>()?)?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringViewArray};

    use super::*;

    #[test]
    fn wide_rows_travel_in_pieces_with_their_own_strings() {
        let values = StringViewArray::from_iter_values(["a", "b", "c"].map(|text| text.repeat(MESSAGE_BYTES * 3 / 4)));
        let batch = RecordBatch::try_from_iter([("v", Arc::new(values) as ArrayRef)]).unwrap();
        let pieces = pieces(&batch).unwrap();
        assert_eq!(pieces.len(), 3);
        for (row, piece) in pieces.iter().enumerate() {
            assert!(*piece == batch.slice(row, 1) && piece.get_array_memory_size() < MESSAGE_BYTES, "{row}");
        }
    }
}
