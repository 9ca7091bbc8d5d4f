//! Reads the Arrow IPC streams in metastores and manifests, which may be corrupt.
//!
//! Arrow's reader allocates whatever a length field asks for, which aborts the process, and panics on unknown types and
//! on offsets out of range.

use std::panic::catch_unwind;

use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::root_as_message;
use arrow::record_batch::RecordBatch;

/// Precedes the length of each message.
const CONTINUATION: [u8; 4] = [0xff; 4];

/// The schema and the batches of an uncompressed stream; the message says what is wrong with it.
pub(crate) fn read(bytes: &[u8]) -> Result<(SchemaRef, Vec<RecordBatch>), String> {
    check_lengths(bytes)?;
    read_verified(bytes)
}

/// As [`read`], of bytes whose checksum is right. Their lengths are trusted, so they may be compressed.
pub(crate) fn read_verified(bytes: &[u8]) -> Result<(SchemaRef, Vec<RecordBatch>), String> {
    let read = catch_unwind(|| {
        let reader = StreamReader::try_new(bytes, None)?;
        Ok::<_, ArrowError>((reader.schema(), reader.collect::<Result<_, _>>()?))
    });
    read.map_err(|_| "its Arrow stream cannot be read: it has an invalid type or offset")?.map_err(|e| e.to_string())
}

fn check_lengths(mut rest: &[u8]) -> Result<(), String> {
    const TRUNCATED: &str = "a message is longer than its Arrow stream";
    while let Some((length, after)) = rest.strip_prefix(&CONTINUATION).unwrap_or(rest).split_first_chunk() {
        let (header, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or(TRUNCATED)?;
        if header.is_empty() {
            break;
        }
        let message = root_as_message(header).map_err(|error| error.to_string())?;
        let batch = message.header_as_record_batch().or_else(|| message.header_as_dictionary_batch()?.data());
        if batch.is_some_and(|batch| batch.compression().is_some()) {
            return Err("its Arrow stream is compressed".to_owned());
        }
        rest = usize::try_from(message.bodyLength()).ok().and_then(|body| after.get(body..)).ok_or(TRUNCATED)?;
    }
    Ok(())
}

pub(crate) fn decode_schema(bytes: &[u8]) -> Result<SchemaRef, String> {
    Ok(read(bytes)?.0)
}
