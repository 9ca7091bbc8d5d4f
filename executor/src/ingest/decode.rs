//! Rows out of an Arrow IPC stream.
use std::sync::Arc;

use ancho_common::error::{Error, Result};
use arrow::{
    array::{Array, ArrayData, ArrayRef, AsArray, MutableArrayData, RecordBatch, make_array},
    buffer::{BooleanBuffer, Buffer, NullBuffer},
    error::ArrowError,
    ipc::reader::StreamDecoder,
};
use bytes::Bytes;

/// Larger messages are decoded on a blocking thread: decompression and realignment take milliseconds.
const INLINE_LIMIT: usize = 256 << 10;

/// The batches of one message. They share no memory with it: an encoder keeps narrow columns back for long, and each would
/// keep the whole message alive, unknown to any pool.
pub(super) async fn batches(ipc: Bytes) -> Result<Vec<RecordBatch>> {
    if ipc.len() <= INLINE_LIMIT {
        return decode(ipc);
    }
    tokio::task::spawn_blocking(move || decode(ipc))
        .await
        .map_err(|e| Error::internal(format!("decoding rows stopped: {e}")))?
}

fn decode(ipc: Bytes) -> Result<Vec<RecordBatch>> {
    let bad = |e| Error::invalid(format!("rows are not a whole Arrow IPC stream: {e}"));
    let mut decoder = StreamDecoder::new();
    let mut buffer = Buffer::from(ipc);
    let mut batches = Vec::new();
    while !buffer.is_empty() {
        if let Some(batch) = decoder.decode(&mut buffer).map_err(bad)? {
            let columns: Result<_, _> = batch.columns().iter().map(copied_column).collect();
            batches.push(columns.and_then(|columns| RecordBatch::try_new(batch.schema(), columns)).map_err(bad)?);
        }
    }
    decoder.finish().map_err(bad)?;
    Ok(batches)
}

/// Validating strings costs more than copying them, and the decoder has done it. These kernels do not repeat it.
fn copied_column(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let data = column.to_data();
    if !data.data_type().is_string() {
        return copied(&data).map(make_array);
    }
    let mut copy = MutableArrayData::new(vec![&data], false, data.len());
    copy.try_extend(0, 0, data.len())?;
    let copy = make_array(copy.freeze());
    // Views still point into the message.
    match copy.as_string_view_opt() {
        Some(views) if !views.data_buffers().is_empty() => Ok(Arc::new(views.gc())),
        _ => Ok(copy),
    }
}

fn copied(data: &ArrayData) -> Result<ArrayData, ArrowError> {
    let copy = |buffer: &Buffer| Buffer::from_slice_ref(buffer.as_slice());
    let nulls = data.nulls().map(|n| NullBuffer::new(BooleanBuffer::new(copy(n.buffer()), n.offset(), n.len())));
    let children = data.child_data().iter().map(copied).collect::<Result<_, _>>()?;
    data.clone()
        .into_builder()
        .buffers(data.buffers().iter().map(copy).collect())
        .nulls(nulls)
        .child_data(children)
        .build()
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{Int64Array, StringArray, StringViewArray},
        ipc::writer::StreamWriter,
    };

    use super::*;

    #[tokio::test]
    async fn small_and_big_messages_decode_and_cut_ones_are_refused() {
        for rows in [0i64, 10, 100_000] {
            let texts = |width: usize| (0..rows).map(move |row| (row % 3 != 0).then(|| format!("{row:width$}")));
            let batch = RecordBatch::try_from_iter([
                ("k", Arc::new(Int64Array::from_iter_values(0..rows)) as ArrayRef),
                ("plain", Arc::new(texts(8).collect::<StringArray>())),
                ("inlined", Arc::new(texts(8).collect::<StringViewArray>())),
                ("long", Arc::new(texts(20).collect::<StringViewArray>())),
            ])
            .unwrap();
            let schema = batch.schema();
            let mut writer = StreamWriter::try_new(Vec::new(), &schema).unwrap();
            writer.write(&batch).unwrap();
            writer.write(&batch).unwrap();
            let ipc = Bytes::from(writer.into_inner().unwrap());
            let decoded = batches(ipc.clone()).await.unwrap();
            assert!(ipc.is_unique(), "the rows keep their message alive");
            assert_eq!(decoded, vec![batch.clone(), batch]);
            let error = batches(ipc.slice(..ipc.len() - 20)).await.unwrap_err();
            assert_eq!(error.kind, ancho_common::error::ErrorKind::Invalid);
        }
    }
}
