//! The tail of a partition: the rows of small writes, until compaction gives them a file.
//!
//! A file of its own costs a write three syncs and the choice of encodings. A small one is encoded as it is, in memory, and its
//! bytes go into the metastore's transaction that records the write: one sync, shared with other writes. Queries read it from
//! memory, or from the metastore if the cache has let it go. For everything else it is a data file like any other, with an id,
//! statistics, a SHA-256 and rows that have positions; in a copy or a snapshot it becomes an ordinary one.
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, stream};
use sha2::{Digest, Sha256};
use uuid::Uuid;
use vortex::array::buffer::BufferHandle;
use vortex::array::stream::ArrayStreamAdapter;
use vortex::arrow::ArrowSessionExt;
use vortex::buffer::{Alignment, ByteBuffer};
use vortex::error::VortexResult;
use vortex::file::{OpenOptionsSessionExt, WriteOptionsSessionExt};
use vortex::io::VortexReadAt;
use vortex::layout::layouts::flat::writer::FlatLayoutStrategy;

use crate::cache::segments::{Key, Piece};
use crate::data_file_writer::{check_content, vortex_error};
use crate::error::{Error, Result};
use crate::late_timestamps::IntegerColumns;
use crate::layout;
use crate::metastore::{FileRecord, Storage};
use crate::partition::{Inner, Partition};
use crate::schema::TableSchema;
use crate::session::read_session;
use crate::state::DataFile;
use crate::stats::SummaryBuilder;

/// No file of the tail has more bytes.
pub const LARGEST_TAIL_FILE: u64 = 1 << 20;

/// Rows as a file of the tail, checked. `None` if they turn out to be too large for it.
pub(crate) async fn encode(
    inner: &Inner,
    schema: &TableSchema,
    (file, write_id): (Uuid, Uuid),
    rows: &RecordBatch,
) -> Result<Option<FileRecord>> {
    let path = layout::file_name(file);
    let failed = |source| vortex_error(inner, "encode", &path, source);
    let mut integers = IntegerColumns::default();
    integers.cover(rows);
    let stored = integers.convert(schema.to_stored(rows.clone())?)?;
    let bytes = flat_file(stored, &integers.schema(&schema.stored)).await.map_err(failed)?;
    if bytes.len() as u64 > LARGEST_TAIL_FILE {
        return Ok(None);
    }
    let buffer = ByteBuffer::from(bytes.clone());
    let written = read_session().open_options().open_buffer(buffer.clone()).map_err(failed)?;
    let mut summary = SummaryBuilder::new(&schema.logical);
    summary.update(rows);
    let record = FileRecord {
        sums: None,
        schema_id: schema.id,
        path,
        sha256: Sha256::digest(&bytes).into(),
        summary: summary.finish(bytes.len() as u64),
        storage: Storage::NewInTail(bytes),
        added: None,
        removed: None,
        sequence: None,
        deleted_rows: 0,
        write_id,
        runs: Vec::new(),
    };
    check_content(&written, &record).map_err(|detail| damaged(inner, &record.path, detail))?;
    inner.options.cache.segments().put(Key::Tail(file), Piece::Bytes(buffer)).await;
    Ok(Some(record))
}

/// One segment, not compressed: too little work to hand to another thread.
async fn flat_file(rows: RecordBatch, schema: &Schema) -> VortexResult<Bytes> {
    let array = read_session().arrow().from_arrow_record_batch(rows, schema)?;
    let rows = ArrayStreamAdapter::new(array.dtype().clone(), stream::iter([Ok(array)]));
    let mut bytes = Vec::new();
    read_session()
        .write_options()
        .with_strategy(Arc::new(FlatLayoutStrategy::default()))
        .write(&mut bytes, rows)
        .await?;
    Ok(bytes.into())
}

/// The bytes of a file of the tail as the metastore has them, checked. Blocks.
pub(crate) fn load(inner: &Inner, file: &DataFile) -> Result<Bytes> {
    let bytes = match &file.resident {
        Some(resident) => resident.bytes.clone(),
        None => inner.metastore.lock().tail_file(&file.name)?.ok_or_else(|| inner.missing(&file.name))?.into(),
    };
    if <[u8; 32]>::from(Sha256::digest(&bytes)) != file.sha256 {
        return Err(damaged(inner, &file.name, "its SHA-256 differs from the recorded one".to_owned()));
    }
    Ok(bytes)
}

fn damaged(inner: &Inner, file: &str, detail: String) -> Error {
    Error::FileDamaged { place: Arc::clone(&inner.place), file: file.to_owned(), detail }
}

/// Reads a file of the tail, or a resident one.
#[derive(Clone)]
pub(crate) struct TailReader {
    pub(crate) partition: Partition,
    pub(crate) file: Arc<DataFile>,
}

impl TailReader {
    pub(crate) async fn bytes(self) -> std::io::Result<ByteBuffer> {
        let Self { partition, file } = self;
        if let Some(resident) = &file.resident {
            return Ok(resident.bytes.clone().into());
        }
        let (cache, key) = (partition.inner.options.cache.segments(), Key::Tail(file.id));
        if let Some(Piece::Bytes(bytes)) = cache.get(key).await {
            return Ok(bytes);
        }
        let loaded = partition.blocking("reading the tail", move |inner| load(inner, &file)).await;
        let bytes = ByteBuffer::from(loaded.map_err(std::io::Error::other)?);
        cache.put(key, Piece::Bytes(bytes.clone())).await;
        Ok(bytes)
    }
}

impl VortexReadAt for TailReader {
    fn concurrency(&self) -> usize {
        1
    }

    fn size(&self) -> BoxFuture<'static, VortexResult<u64>> {
        std::future::ready(Ok(self.file.summary.bytes)).boxed()
    }

    fn read_at(
        &self,
        offset: u64,
        length: usize,
        alignment: Alignment,
    ) -> BoxFuture<'static, VortexResult<BufferHandle>> {
        let bytes = self.clone().bytes();
        let resident = self.file.resident.is_some();
        async move {
            let read = bytes.await?.read_at(offset, length, alignment).await?;
            // A slice in the cache of footers would keep all of a file that is not counted any more.
            let copy =
                read.as_host_opt().filter(|_| resident).map(|slice| ByteBuffer::copy_from_aligned(slice, alignment));
            Ok(copy.map_or(read, BufferHandle::new_host))
        }
        .boxed()
    }
}
