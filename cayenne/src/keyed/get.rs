//! Whole rows by key, without a plan: out of their decoded block, which stays in the cache for its neighbours.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::collect;
use roaring::RoaringTreemap;

use crate::cache::segments::{Key, Piece};
use crate::error::{Error, Result};
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;
use crate::scan::reader::PinnedFile;
use crate::scan::{ScanRequest, scan_files};
use crate::state::VisibleFile;

/// A block has so many rows …
const BLOCK_ROWS: u64 = 8192;
/// … or fewer, if they would take more bytes than this in their file.
const BLOCK_BYTES: u64 = 256 << 10;

impl Partition {
    /// The rows of the current version that have one of these keys, with all columns, one batch for each. Faster than
    /// [`lookup`](Self::lookup) where keys are asked for one by one and their blocks fit the segment cache.
    ///
    /// # Errors
    /// As [`lookup`](Self::lookup).
    pub async fn get(&self, keys: &RecordBatch) -> Result<Vec<RecordBatch>> {
        let (pin, found) = self.find_rows(keys).await?;
        let mut rows = Vec::with_capacity(found.len());
        for row in found.into_iter().flatten() {
            rows.push(row_at(&pin, &pin.files()[row.position.file as usize], row.position.row.into()).await?);
        }
        Ok(rows)
    }
}

async fn row_at(pin: &PinnedVersion, entry: &VisibleFile, row: u64) -> Result<RecordBatch> {
    let (stored, schema) = (&entry.file.summary, &pin.view().schema);
    let length = (BLOCK_BYTES * stored.rows / stored.bytes.max(1)).clamp(1, BLOCK_ROWS);
    let first = row - row % length;
    let (cache, key) = (pin.inner().options.cache.segments(), Key::Block(entry.file.id, first));
    let block = match cache.get(key).await {
        Some(Piece::Rows(columns, block)) if Arc::ptr_eq(&columns, schema) => block,
        _ => {
            let block = Arc::new(Box::pin(decode(pin, entry, first..stored.rows.min(first + length))).await?);
            cache.put(key, Piece::Rows(Arc::clone(schema), Arc::clone(&block))).await;
            block
        }
    };
    Ok(block.slice((row - first) as usize, 1))
}

/// Deleted rows too: so a block is the same in all versions.
async fn decode(pin: &PinnedVersion, entry: &VisibleFile, rows: std::ops::Range<u64>) -> Result<RecordBatch> {
    let mut positions = RoaringTreemap::new();
    positions.insert_range(rows);
    let request = ScanRequest { in_order: true, ..ScanRequest::default() };
    let plan = scan_files(pin, &pin.view().schema, vec![PinnedFile::rows(pin, entry, positions)], 1, &request)?;
    let schema = plan.schema();
    let batches = collect(plan, Arc::new(TaskContext::default())).await?;
    concat_batches(&schema, &batches).map_err(|source| Error::Arrow { action: "cannot join rows of a block", source })
}
