//! The beginning and the end of every new data file: it is created, and at last synced and read back.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use vortex::buffer::ByteBuffer;
use vortex::dtype::PType;
use vortex::error::vortex_err;
use vortex::expr::stats::Stat;
use vortex::file::{DeserializeStep, Footer};
use vortex::layout::layouts::struct_::StructLayoutEncoding;

use super::checked::read_back;
use super::context::FileContext;
use super::file_set::base::KnownBase;
use super::record::{FileRecord, Storage};
use super::resident::ResidentWriter;
use super::tail::damaged;
use super::writer::vortex_error;
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::format::hash::FileHasher;
use crate::format::json_index;
use crate::format::local_file::{LocalFile, MIN_BASE_BYTES};
use crate::format::session::read_session;
use crate::format::sink::{DiskFile, HashingSink, Medium};
use crate::stats::DataSummary;

/// Read from the end of a file for its footer.
const END_BYTES: u64 = 64 << 10;

/// Gives bytes of a data file.
pub(crate) type ReadBytes = Box<dyn Fn(Range<u64>) -> BoxFuture<'static, Result<Bytes>> + Send + Sync>;

/// Makes an empty file at `path`, unless it is to be `resident`. `hasher` has seen the base, if the file is a suffix.
pub(super) fn create(
    context: &Arc<FileContext>,
    (path, resident): (&Path, Option<&ResidentWriter>),
    hasher: FileHasher,
    written: Arc<AtomicU64>,
) -> Result<HashingSink> {
    context.step(Step::CreateFile)?;
    let file: Box<dyn Medium> = match resident {
        Some(resident) => Box::new(resident.clone()),
        None => Box::new(DiskFile::new(File::create_new(path).map_err(|source| Error::io("create", path, source))?)),
    };
    context.step(Step::FileCreated)?;
    let hook = Arc::clone(context);
    Ok(HashingSink::new(file, hasher, written, move || hook.step(Step::WriteBytes).map_err(io::Error::other)))
}

/// Makes a written file durable, reads it back, and gives its record the length and the checksums. `copied` is as in
/// [`check_content`].
pub(super) async fn complete(
    context: &Arc<FileContext>,
    sink: HashingSink,
    record: FileRecord,
    copied: &[usize],
) -> Result<FileRecord> {
    let hook = Arc::clone(context);
    let syncing = tokio::task::spawn_blocking(move || sync(&hook, sink, record));
    let (record, read) = syncing.await.map_err(|error| context.died("syncing a data file", error))??;
    let footer = read_footer(context, &record.path, &record.summary, &read).await?;
    check_content(&footer, &record, copied).map_err(|detail| damaged(context, &record.path, detail))?;
    Ok(record)
}

/// Also compares the new bytes on disk with their checksums. Blocks.
fn sync(context: &Arc<FileContext>, sink: HashingSink, mut record: FileRecord) -> Result<(FileRecord, ReadBytes)> {
    let path = context.dir.join(&record.path);
    context.step(Step::SyncFile)?;
    let hasher = sink.sync().map_err(|source| Error::io("sync", &path, source))?;
    let state = hasher.state().clone();
    let (bytes, (sha256, sums)) = (state.bytes(), hasher.finish());
    (record.sha256, record.summary.bytes) = (sha256, bytes);
    context.step(Step::VerifyFile)?;
    if let Storage::Memory(resident) = &record.storage {
        let all = resident.bytes.clone();
        let read = move |range: Range<u64>| {
            let bytes: Result<Bytes> = Ok(all.slice(range.start as usize..range.end as usize));
            std::future::ready(bytes).boxed()
        };
        let read: ReadBytes = Box::new(read);
        return Ok((record, read));
    }
    let failed = |source| Error::io("read back", &path, source);
    let file = LocalFile::open(&path).map_err(failed)?;
    let shared = record.base.as_ref().map_or(0, |base| base.bytes());
    if !read_back(&file, shared..bytes, &sums).map_err(failed)? {
        return Err(damaged(context, &record.path, "what is on disk differs from what was written".to_owned()));
    }
    record.sums = Some(sums);
    if record.base.is_none() && bytes >= MIN_BASE_BYTES {
        record.base = Some(Arc::new(KnownBase::written(state)));
    }
    // The footer has just been read, so it is in the page cache.
    let read = move |range: Range<u64>| {
        let mut bytes = vec![0_u8; (range.end - range.start) as usize];
        let read = file.read_exact_at(&mut bytes, range.start).map_err(|source| Error::io("read back", &path, source));
        std::future::ready(read.map(|()| Bytes::from(bytes))).boxed()
    };
    let read: ReadBytes = Box::new(read);
    Ok((record, read))
}

/// The footer of the file of this name and summary.
pub(super) async fn read_footer(
    context: &FileContext,
    name: &str,
    summary: &DataSummary,
    read: &ReadBytes,
) -> Result<Footer> {
    let failed = |source| vortex_error(context, "read", name, source);
    let size = summary.bytes;
    let end = read(size.saturating_sub(END_BYTES)..size).await?;
    let mut parser = Footer::deserializer(ByteBuffer::from(end), read_session().clone()).with_size(size);
    loop {
        let range = match parser.deserialize().map_err(failed)? {
            DeserializeStep::NeedMoreData { offset, len } => offset..offset + len as u64,
            DeserializeStep::Done(footer) if footer.row_count() == summary.rows => return Ok(footer),
            _ => return Err(failed(vortex_err!("its footer does not count {} rows", summary.rows))),
        };
        parser.prefix_data(ByteBuffer::from(read(range).await?));
    }
}

/// Compares a file's own account of itself with the metastore's. The layouts of the `copied` columns, in ascending order,
/// come from a checked file and are not parsed again; parsing the footer has compared their row counts.
pub(super) fn check_content(footer: &Footer, record: &FileRecord, copied: &[usize]) -> std::result::Result<(), String> {
    let rows = record.summary.rows;
    if footer.row_count() != rows {
        return Err(format!("its footer counts {} rows instead of {rows}", footer.row_count()));
    }
    if footer.segment_map().iter().any(|segment| segment.byte_range().end > record.summary.bytes) {
        return Err("a segment lies beyond its end".to_owned());
    }
    if footer.layout().is::<StructLayoutEncoding>() {
        // The first slot is that of the validity.
        for index in (0..footer.layout().nslots() - 1).filter(|index| copied.binary_search(index).is_err()) {
            let column = footer.layout().slot(index + 1).map_err(|error| error.to_string())?;
            if let Some(column) = column.filter(|column| column.row_count() != rows) {
                return Err(format!("column {index} has {} rows instead of {rows}", column.row_count()));
            }
        }
    }
    let Some(statistics) = footer.statistics() else {
        return Err("it has no statistics".to_owned());
    };
    let expected = record.summary.columns.len();
    let is_hidden = |name: &&str| json_index::document_of(name).is_some();
    let names = footer.dtype().as_struct_fields_opt().into_iter().flat_map(|fields| fields.names().iter());
    let hidden = names.skip(expected).map(AsRef::<str>::as_ref).filter(is_hidden).count();
    if statistics.stats_sets().len() != expected + hidden {
        return Err(format!("it has {} columns instead of {expected}", statistics.stats_sets().len() - hidden));
    }
    for (index, column) in record.summary.columns.iter().enumerate() {
        let (stats, _) = statistics.get(index);
        let nulls = stats.get_as::<u64>(Stat::NullCount, &PType::U64.into()).as_exact();
        if nulls.is_some_and(|nulls| nulls != column.null_count) {
            return Err(format!(
                "column {index} has {} NULLs instead of {}",
                nulls.unwrap_or_default(),
                column.null_count
            ));
        }
    }
    Ok(())
}
