//! Written rows as Arrow IPC streams, LZ4-compressed between hosts.
use ancho_core::{
    error::{Error, Result},
    ipc::string_views,
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch, UInt64Array},
    buffer::Buffer,
    compute::{concat_batches, take_record_batch},
    error::ArrowError,
    ipc::{
        CompressionType,
        writer::{IpcWriteOptions, StreamWriter},
    },
};
use url::{Host, Url};

/// Largest encoded message; a batch above it is halved until it fits or has one row.
const MAX_MESSAGE: usize = 32 << 20;

/// Bytes of the largest row: it must fit one message to its owner.
pub(super) const LARGEST_ROW: usize = 63 << 20;

/// Smaller batches are not worth compressing.
const MIN_COMPRESSED_BATCH: usize = 16 << 10;
/// Larger streams stay uncompressed, because the limits on messages and rows count uncompressed bytes.
const MAX_COMPRESSED_STREAM: usize = MAX_MESSAGE / 2;

/// A caller whose name is no URL, as a scheduler's, knows only loopback addresses to be its own.
pub(crate) fn is_on_other_host(caller: &str, owner: &str) -> bool {
    let host = |url: &str| Some(Url::parse(url).ok()?.host()?.to_owned());
    match (host(caller), host(owner)) {
        (_, None) => false,
        (Some(caller), Some(owner)) => caller != owner,
        (None, Some(Host::Domain(name))) => name != "localhost",
        (None, Some(Host::Ipv4(address))) => !address.is_loopback(),
        (None, Some(Host::Ipv6(address))) => !address.is_loopback(),
    }
}

/// Messages with their numbers of rows.
pub(super) fn encode(batches: &[RecordBatch], between_hosts: bool) -> Result<Vec<(usize, Vec<u8>)>> {
    let Some(first) = batches.first() else { return Ok(Vec::new()) };
    let mut pending = vec![concat_batches(&first.schema(), batches).map_err(failed)?];
    let mut out = Vec::new();
    while let Some(batch) = pending.pop() {
        let bytes = ipc_stream(std::slice::from_ref(&batch), between_hosts)?;
        if bytes.len() > MAX_MESSAGE && batch.num_rows() > 1 {
            // A slice would keep all strings of views.
            let rows = batch.num_rows() as u64;
            for half in [rows / 2..rows, 0..rows / 2] {
                let half = take_record_batch(&batch, &UInt64Array::from_iter_values(half)).map_err(failed)?;
                pending.push(own_texts(&half, false)?);
            }
        } else {
            out.push((batch.num_rows(), bytes));
        }
    }
    Ok(out)
}

/// One stream of these batches.
pub(crate) fn ipc_stream(batches: &[RecordBatch], between_hosts: bool) -> Result<Vec<u8>> {
    let first = batches.first().ok_or_else(|| Error::internal("a stream of rows has no batches"))?;
    let columns = || batches.iter().flat_map(RecordBatch::columns);
    // The estimate leaves out the strings of nested views.
    let size = |c: &ArrayRef| {
        if c.to_data().child_data().is_empty() { encoded_bytes(c) } else { c.get_array_memory_size() }
    };
    let compressed = MIN_COMPRESSED_BATCH * batches.len()..MAX_COMPRESSED_STREAM;
    let pays = between_hosts && compressed.contains(&columns().map(size).sum::<usize>());
    let options = IpcWriteOptions::default().try_with_compression(pays.then_some(CompressionType::LZ4_FRAME));
    // Slices of one array of strings each count all of them.
    let bytes: Vec<u8> = Vec::with_capacity(columns().map(encoded_bytes).sum::<usize>().min(MAX_MESSAGE) + 1024);
    let mut writer =
        StreamWriter::try_new_with_options(bytes, first.schema_ref(), options.map_err(failed)?).map_err(failed)?;
    batches.iter().try_for_each(|batch| writer.write(batch)).map_err(failed)?;
    writer.into_inner().map_err(failed)
}

/// About what a column takes in a message. Its buffers may be slices of a much larger allocation.
pub(crate) fn encoded_bytes(column: &ArrayRef) -> usize {
    let data = column.to_data();
    let own = match data.child_data() {
        [] => data.buffers().iter().map(|buffer| buffer.len() + 128).sum(),
        _ => data.get_slice_memory_size().unwrap_or(0),
    };
    own + column.len() / 8 + 512
}

/// The rows of one partition with texts of their own. Views share the texts of the whole batch, which would otherwise
/// go to every partition.
pub(super) fn own_texts(batch: &RecordBatch, is_split: bool) -> Result<RecordBatch> {
    // A part waits for others, and must not keep a whole message alive meanwhile.
    let must_copy = |buffer: &Buffer| is_split && buffer.capacity() > 2 * buffer.len();
    let columns = batch.columns().iter().map(|column| string_views::compact(column, &must_copy));
    columns
        .collect::<Result<Vec<_>, ArrowError>>()
        .and_then(|columns| RecordBatch::try_new(batch.schema(), columns))
        .map_err(|e| Error::internal(format!("rows cannot be made compact: {e}")))
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("rows cannot be encoded: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::{
        array::{Int64Array, ListArray, StringViewArray, UInt32Array},
        buffer::OffsetBuffer,
        datatypes::{DataType, Field, Schema},
    };

    use super::*;

    #[test]
    fn a_part_of_a_batch_takes_only_its_own_texts_along() {
        let schema =
            Schema::new(vec![Field::new("k", DataType::Int64, false), Field::new("s", DataType::Utf8View, true)]);
        let texts: StringViewArray =
            (0..1000).map(|i| (i % 3 != 0).then(|| format!("a rather long text {i}"))).collect();
        let keys = Int64Array::from_iter_values(0..1000);
        let whole = RecordBatch::try_new(Arc::new(schema), vec![Arc::new(keys), Arc::new(texts)]).unwrap();
        let part = take_record_batch(&whole, &UInt32Array::from(vec![1, 2, 3])).unwrap();
        let own = own_texts(&part, true).unwrap();
        assert_eq!(own, part);
        let messages = |batch| encode(std::slice::from_ref(batch), false).unwrap();
        let (shared, compact) = (messages(&part), messages(&own));
        assert_eq!((compact[0].0, shared[0].0), (3, 3));
        assert!(compact[0].1.len() * 10 < shared[0].1.len(), "{} of {}", compact[0].1.len(), shared[0].1.len());
    }

    #[test]
    fn halves_of_a_large_batch_take_only_their_nested_texts_along() {
        let texts = StringViewArray::from_iter_values(["a", "b", "c", "d"].map(|text| text.repeat(9 << 20)));
        let item = Arc::new(Field::new("item", DataType::Utf8View, true));
        let lists = ListArray::new(item, OffsetBuffer::from_lengths([1; 4]), Arc::new(texts), None);
        let batch = RecordBatch::try_from_iter([("l", Arc::new(lists) as ArrayRef)]).unwrap();
        let messages = encode(&[batch], false).unwrap();
        assert_eq!(Vec::from_iter(messages.iter().map(|(rows, bytes)| (*rows, bytes.len() >> 20))), [(2, 18); 2]);
    }

    #[test]
    fn rows_are_compressed_for_other_hosts_and_tell_their_full_size() {
        for (caller, owner, expected) in [
            ("http://a:1", "http://a:2", false),
            ("http://a:1", "http://b:1", true),
            ("scheduler 1", "http://b:1", true),
            ("scheduler 1", "http://127.0.0.1:1", false),
            ("scheduler 1", "https://[::1]:1", false),
        ] {
            assert_eq!(is_on_other_host(caller, owner), expected, "{caller} to {owner}");
        }
        for (length, shrinks) in [(100_000, true), (MAX_MESSAGE / 2, false)] {
            let column: ArrayRef = Arc::new(StringViewArray::from_iter_values(["x".repeat(length)]));
            let (_, message) = encode(&[RecordBatch::try_from_iter([("s", column)]).unwrap()], true).unwrap().remove(0);
            assert_eq!(message.len() < length, shrinks);
            assert!((length..length + 2000).contains(&ancho_core::ipc::expanded_size(&message)));
        }
    }
}
