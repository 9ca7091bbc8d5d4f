//! A file on disk in the form of the tail's, for few rows of many columns.
//!
//! Choosing encodings costs about the same for each column however few rows it has, and padding and zone maps take what it gains.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use uuid::Uuid;
use vortex::io::VortexWrite;

use super::FileSet;
use crate::cache::column_block::ZONE_ROWS;
use crate::error::{Error, Result};
use crate::file::new_file;
use crate::file::record::{FileRecord, Storage};
use crate::file::sizes::detached;
use crate::file::tail;
use crate::format::hash::FileHasher;
use crate::options::maintenance::DeltaEncoding;

/// The most bytes of rows that stay uncompressed.
const FLAT_BYTES: u64 = 2 << 20;

impl FileSet {
    /// If the rows turn out to be few, they are not compressed: compaction soon rewrites them.
    pub(crate) fn allow_flat_file(&mut self) {
        if self.encoding == DeltaEncoding::Auto && self.options.tail_bytes > 0 {
            self.held_bytes = self.held_bytes.max(FLAT_BYTES);
        }
    }

    /// `None` if the rows turn out to be too many or too large.
    pub(super) async fn write_flat(&mut self, id: Uuid, rows: &RecordBatch) -> Result<Option<FileRecord>> {
        if rows.num_rows() > ZONE_ROWS {
            return Ok(None);
        }
        // Strings may be views of whole chunks.
        let own = rows.columns().iter().map(detached).collect::<std::result::Result<Vec<_>, _>>();
        let own = own.and_then(|columns| RecordBatch::try_new(rows.schema(), columns));
        let own = own.map_err(|source| Error::Arrow { action: "cannot copy rows", source })?;
        let context = Arc::clone(&self.context);
        let encoded = tail::encode_flat(&context, &self.schema, (id, self.write_id), &own, 2 * FLAT_BYTES)?;
        let Some((record, bytes)) = encoded else { return Ok(None) };
        let path = context.dir.join(&record.path);
        context.check_space()?;
        self.created.add(record.path.clone());
        let mut sink = new_file::create(&context, (path.as_path(), None), FileHasher::default(), Arc::default())?;
        sink.write_all(bytes).await.map_err(|source| Error::io("write", &path, source))?;
        new_file::complete(&context, sink, FileRecord { storage: Storage::File, ..record }, &[]).await.map(Some)
    }
}
