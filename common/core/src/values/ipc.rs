//! Arrow IPC from bytes that may be corrupt.
//!
//! Arrow's reader allocates whatever a length field asks for, which aborts the process, and panics on unknown types and
//! on offsets out of range. So lengths are checked against the input first, and panics become errors.
use std::panic::{UnwindSafe, catch_unwind};

pub use ancho_types::string_views;
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
    error::ArrowError,
    ipc::{self, Message, convert::try_schema_from_flatbuffer_bytes, reader::StreamReader, root_as_message},
};

type Result<T> = std::result::Result<T, ArrowError>;

/// Precedes the length of each message in a stream.
const CONTINUATION: [u8; 4] = [0xff; 4];

/// Reads a schema message without its length prefix.
///
/// # Errors
/// The bytes are not such a message.
pub fn read_schema(bytes: &[u8]) -> Result<Schema> {
    checked_message(bytes)?;
    without_panic(|| try_schema_from_flatbuffer_bytes(bytes))
}

/// Reads an uncompressed stream of at most one batch. Without one, the result has the schema and no rows.
///
/// # Errors
/// The bytes are not such a stream.
pub fn read_batch(bytes: &[u8]) -> Result<RecordBatch> {
    check_stream(bytes)?;
    without_panic(|| {
        let mut reader = StreamReader::try_new(bytes, None)?;
        let schema: SchemaRef = reader.schema();
        let batch = reader.next().transpose()?.unwrap_or_else(|| RecordBatch::new_empty(schema));
        if reader.next().is_some() { Err(corrupt("it has more than one batch")) } else { Ok(batch) }
    })
}

/// The bytes that the compressed buffers of a message claim to expand to; 0 if it has none.
#[must_use]
pub fn decompressed_bytes(header: &[u8], body: &[u8]) -> u64 {
    let batch = root_as_message(header).ok().and_then(batch_of).filter(|batch| batch.compression().is_some());
    let claimed = |buffer: &ipc::Buffer| {
        let prefix =
            body.get(usize::try_from(buffer.offset()).ok()?..)?.first_chunk().filter(|_| buffer.length() != 0)?;
        u64::try_from(i64::from_le_bytes(*prefix)).ok()
    };
    batch.and_then(|batch| batch.buffers()).into_iter().flatten().filter_map(claimed).fold(0, u64::saturating_add)
}

/// The bytes of a stream, plus those that its compressed buffers claim to expand to.
#[must_use]
pub fn expanded_size(stream: &[u8]) -> usize {
    let (mut rest, mut size) = (stream, stream.len());
    while let Some((length, after)) = rest.strip_prefix(&CONTINUATION).unwrap_or(rest).split_first_chunk()
        && let Some((header, after)) = after.split_at_checked(u32::from_le_bytes(*length) as usize)
        && let Ok(message) = root_as_message(header)
        && let Some((body, after)) = after.split_at_checked(message.bodyLength() as usize)
    {
        (rest, size) = (after, size.saturating_add(decompressed_bytes(header, body) as usize));
    }
    size
}

fn corrupt(reason: &str) -> ArrowError {
    ArrowError::IpcError(reason.to_owned())
}

fn without_panic<T>(read: impl FnOnce() -> Result<T> + UnwindSafe) -> Result<T> {
    catch_unwind(read).unwrap_or_else(|_| Err(corrupt("it has an invalid type or offset")))
}

fn check_stream(mut rest: &[u8]) -> Result<()> {
    let truncated = || corrupt("a message is longer than the stream");
    while let Some((length, after)) = rest.strip_prefix(&CONTINUATION).unwrap_or(rest).split_first_chunk() {
        let (header, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(truncated)?;
        if header.is_empty() {
            break;
        }
        let body = usize::try_from(checked_message(header)?.bodyLength()).ok();
        rest = body.and_then(|body| after.get(body..)).ok_or_else(truncated)?;
    }
    Ok(())
}

/// A message that decodes to a size in proportion to its own.
fn checked_message(header: &[u8]) -> Result<Message<'_>> {
    let message = root_as_message(header).map_err(|error| corrupt(&error.to_string()))?;
    if let Some(schema) = message.header_as_schema() {
        let fields = schema.fields().into_iter().flatten().map(field_bytes).sum::<usize>();
        if fields + metadata_bytes(schema.custom_metadata().into_iter().flatten()) > header.len() {
            return Err(corrupt("its fields overlap"));
        }
    }
    if let Some(batch) = batch_of(message) {
        if batch.compression().is_some() || message.header_as_dictionary_batch().is_some_and(|batch| batch.isDelta()) {
            return Err(corrupt("it has compressed buffers or a delta dictionary"));
        }
        let lengths = batch.buffers().into_iter().flatten().map(|buffer| buffer.length().unsigned_abs());
        if lengths.fold(0, u64::saturating_add) > message.bodyLength().unsigned_abs() {
            return Err(corrupt("its buffers are longer than its body"));
        }
    }
    Ok(message)
}

fn batch_of(message: Message<'_>) -> Option<ipc::RecordBatch<'_>> {
    message.header_as_record_batch().or_else(|| message.header_as_dictionary_batch()?.data())
}

/// The least that a field takes in a message where nothing is shared. The verifier has limited the depth.
fn field_bytes(field: ipc::Field<'_>) -> usize {
    let zone = field.type_as_timestamp().and_then(|timestamp| timestamp.timezone());
    entry_bytes([field.name(), zone])
        + metadata_bytes(field.custom_metadata().into_iter().flatten())
        + field.children().into_iter().flatten().map(field_bytes).sum::<usize>()
}

fn metadata_bytes<'a>(entries: impl Iterator<Item = ipc::KeyValue<'a>>) -> usize {
    entries.map(|entry| entry_bytes([entry.key(), entry.value()])).sum()
}

/// A table takes an offset to itself and one to its layout, besides its strings.
fn entry_bytes(strings: [Option<&str>; 2]) -> usize {
    2 * size_of::<u32>() + strings.into_iter().flatten().map(str::len).sum::<usize>()
}
