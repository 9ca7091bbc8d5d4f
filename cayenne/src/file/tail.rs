//! The tail of a partition: the rows of small writes, until compaction gives them a file.
//!
//! A file of its own costs a write three syncs and the choice of encodings. A small one is encoded as it is, in memory, and its
//! bytes go into the metastore's transaction that records the write: one sync, shared with other writes. Queries read it from
//! memory, or from the metastore if the cache has let it go. For everything else it is a data file like any other, with an id,
//! statistics, a SHA-256 and rows that have positions; in a copy or a snapshot it becomes an ordinary one.

use std::sync::Arc;

use arrow::array::RecordBatch;
use bytes::Bytes;
use uuid::Uuid;
use vortex::buffer::ByteBuffer;
use vortex::file::OpenOptionsSessionExt;

use super::late_timestamps::IntegerColumns;
use super::new_file::check_content;
use super::record::{FileRecord, Storage};
use super::writer::{stored_rows, vortex_error};
use crate::cache::segments::{Key, Piece};
use crate::error::{Error, Result};
use crate::file::context::FileContext;
use crate::format::hash::Sha256;
use crate::format::session::read_session;
use crate::format::{flat_file, layout};
use crate::schema::TableSchema;
use crate::stats::SummaryBuilder;

/// No file of the tail has more bytes.
pub const LARGEST_TAIL_FILE: u64 = 1 << 20;

/// Rows as a file of the tail, checked. `None` if they turn out to be too large for it.
pub(crate) fn encode(
    context: &FileContext,
    schema: &TableSchema,
    ids: (Uuid, Uuid),
    rows: &RecordBatch,
) -> Result<Option<FileRecord>> {
    let Some((mut record, bytes)) = encode_flat(context, schema, ids, rows, LARGEST_TAIL_FILE)? else {
        return Ok(None);
    };
    record.sha256 = Sha256::of(&bytes);
    let buffer = ByteBuffer::from(bytes);
    let written = read_session().open_options().open_buffer(buffer.clone());
    let written = written.map_err(|source| vortex_error(context, "encode", &record.path, source))?;
    check_content(written.footer(), &record, &[]).map_err(|detail| damaged(context, &record.path, detail))?;
    context.options.cache.segments().put(Key::Tail(ids.0), Piece::Bytes(buffer));
    Ok(Some(record))
}

/// Rows as a file of one segment, and its record without the hash. `None` if it has more than `most` bytes.
pub(super) fn encode_flat(
    context: &FileContext,
    schema: &TableSchema,
    (file, write_id): (Uuid, Uuid),
    rows: &RecordBatch,
    most: u64,
) -> Result<Option<(FileRecord, Bytes)>> {
    let path = layout::file_name(file);
    let failed = |source| vortex_error(context, "encode", &path, source);
    let mut integers = IntegerColumns::default();
    integers.cover(rows);
    let stored = stored_rows((schema, &integers), rows.clone())?;
    let bytes = flat_file::encode(stored, &integers.schema(&schema.stored)).map_err(failed)?;
    if bytes.len() as u64 > most {
        return Ok(None);
    }
    let mut summary = SummaryBuilder::new(&schema.logical);
    summary.update(rows);
    let record = FileRecord {
        sums: None,
        base: None,
        fills_budget: false,
        schema_id: schema.id,
        path,
        sha256: [0; 32],
        summary: summary.finish(bytes.len() as u64),
        storage: Storage::NewInTail(bytes.clone()),
        added: None,
        removed: None,
        sequence: None,
        deleted_rows: 0,
        write_id,
        runs: Vec::new(),
        statistics: Vec::new(),
    };
    Ok(Some((record, bytes)))
}

pub(crate) fn damaged(context: &FileContext, file: &str, detail: String) -> Error {
    Error::FileDamaged { place: Arc::clone(&context.place), file: file.to_owned(), detail }
}
