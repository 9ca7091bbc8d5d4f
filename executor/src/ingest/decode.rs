//! Rows out of an Arrow IPC stream.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    ipc::{expanded_size, string_views},
};
use arrow::{
    array::{Array, ArrayData, ArrayRef, MutableArrayData, RecordBatch, make_array},
    buffer::{BooleanBuffer, Buffer, NullBuffer},
    datatypes::{DataType, SchemaRef},
    error::ArrowError,
    ipc::{convert::try_schema_from_ipc_buffer, reader::StreamDecoder, writer::StreamWriter},
};
use bytes::Bytes;

/// Larger messages are decoded on a blocking thread: decompression and realignment take milliseconds.
const INLINE_LIMIT: usize = 256 << 10;

/// The batches of one message. They share no memory with it: an encoder keeps narrow columns back for long, and each would
/// keep the whole message alive, unknown to any pool.
pub(crate) async fn batches(ipc: Bytes) -> Result<Vec<RecordBatch>> {
    if expanded_size(&ipc) <= INLINE_LIMIT {
        return decode(ipc);
    }
    tokio::task::spawn_blocking(move || decode(ipc))
        .await
        .map_err(|e| Error::internal(format!("decoding rows stopped: {e}")))?
}

fn decode(ipc: Bytes) -> Result<Vec<RecordBatch>> {
    read(&Buffer::from(ipc)).map_err(|e| Error::invalid(format!("rows are not a whole Arrow IPC stream: {e}")))
}

fn read(message: &Buffer) -> Result<Vec<RecordBatch>, ArrowError> {
    let (mut decoder, mut rest) = (StreamDecoder::new(), message.clone());
    let real = if expanded_size(message) > INLINE_LIMIT { strings_as_binary(&mut decoder, &mut rest)? } else { None };
    // The decoder has copied the buffers that were not aligned.
    let is_in_message = |buffer: &Buffer| buffer.data_ptr() == message.data_ptr();
    let mut batches = Vec::new();
    while !rest.is_empty() {
        if let Some(mut batch) = decoder.decode(&mut rest)? {
            if let Some(schema) = &real {
                batch = string_views::checked(&batch, schema)?;
            }
            let columns = batch.columns().iter().map(|column| copied_column(column, &is_in_message));
            batches.push(RecordBatch::try_new(batch.schema(), columns.collect::<Result<_, _>>()?)?);
        }
    }
    decoder.finish()?;
    Ok(batches)
}

/// If the stream's schema has a form [`string_views::as_binary`], the decoder gets that instead, and the real one is returned.
fn strings_as_binary(decoder: &mut StreamDecoder, stream: &mut Buffer) -> Result<Option<SchemaRef>, ArrowError> {
    let Some(&[0xff, 0xff, 0xff, 0xff, a, b, c, d]) = stream.first_chunk::<8>() else { return Ok(None) };
    let length = 8 + u32::from_le_bytes([a, b, c, d]) as usize;
    let Some(first) = stream.get(..length) else { return Ok(None) };
    let schema = try_schema_from_ipc_buffer(first)?;
    let Some(binary) = string_views::as_binary(&schema) else { return Ok(None) };
    decoder.decode(&mut Buffer::from(StreamWriter::try_new(Vec::<u8>::new(), &binary)?.get_ref().as_slice()))?;
    stream.advance(length);
    Ok(Some(Arc::new(schema)))
}

/// Validating strings costs more than copying them, and the decoder has done it. These kernels do not repeat it.
fn copied_column(column: &ArrayRef, must_copy: &dyn Fn(&Buffer) -> bool) -> Result<ArrayRef, ArrowError> {
    let data = string_views::compact(column, must_copy)?.to_data();
    if !matches!(data.data_type(), DataType::Utf8 | DataType::LargeUtf8) {
        return copied(&data, must_copy).map(make_array);
    }
    let mut copy = MutableArrayData::new(vec![&data], false, data.len());
    copy.try_extend(0, 0, data.len())?;
    Ok(make_array(copy.freeze()))
}

/// Copies the buffers that [`string_views::compact`] leaves: all but those of views.
fn copied(data: &ArrayData, must_copy: &dyn Fn(&Buffer) -> bool) -> Result<ArrayData, ArrowError> {
    if matches!(data.data_type(), DataType::Utf8View | DataType::BinaryView) {
        return Ok(data.clone());
    }
    let copy = |buffer: &Buffer| if must_copy(buffer) { Buffer::from(buffer.as_slice()) } else { buffer.clone() };
    let nulls = data.nulls().map(|n| NullBuffer::new(BooleanBuffer::new(copy(n.buffer()), n.offset(), n.len())));
    let children = data.child_data().iter().map(|child| copied(child, must_copy)).collect::<Result<_, _>>()?;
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
        array::{Int64Array, ListArray, StringArray, StringViewArray},
        buffer::OffsetBuffer,
        datatypes::Field,
    };

    use super::*;

    #[test]
    fn nested_views_do_not_keep_their_message() {
        let texts: StringViewArray = (0..300).map(|row| (row % 3 != 0).then(|| format!("{row:20}"))).collect();
        let item = Arc::new(Field::new("item", DataType::Utf8View, true));
        let lists = ListArray::new(item, OffsetBuffer::from_lengths([3; 100]), Arc::new(texts), None);
        let batch = RecordBatch::try_from_iter([("lists", Arc::new(lists) as ArrayRef)]).unwrap();
        let mut writer = StreamWriter::try_new(Vec::new(), &batch.schema()).unwrap();
        writer.write(&batch).unwrap();
        let ipc = Bytes::from(writer.into_inner().unwrap());
        let decoded = decode(ipc.clone()).unwrap();
        assert!(ipc.is_unique());
        assert_eq!(decoded, [batch]);
    }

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
            assert_eq!(error.kind, ancho_core::error::ErrorKind::Invalid);
        }
    }
}
