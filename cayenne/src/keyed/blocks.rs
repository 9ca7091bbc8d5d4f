//! Single rows out of their decoded block, which stays in the cache for their neighbours. Only wanted columns are decoded.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use datafusion::common::internal_datafusion_err;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::collect;
use roaring::RoaringTreemap;

use crate::cache::segments::{Key, Piece, RowBlock};
use crate::error::{Error, Result};
use crate::keys::position::Position;
use crate::partition::pin::PinnedVersion;
use crate::scan::reader::PinnedFile;
use crate::scan::{ScanRequest, scan_files};
use crate::state::VisibleFile;

/// A block has so many rows …
const BLOCK_ROWS: u64 = 8192;
/// … or fewer, if they would take more bytes than this in their file.
const BLOCK_BYTES: u64 = 256 << 10;

/// Reads rows of a pinned version, best in the order of their positions.
pub(super) struct Blocks<'a> {
    pin: &'a PinnedVersion,
    /// The block that was used last, also if the cache does not keep it.
    last: Option<(Key, RowBlock)>,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(pin: &'a PinnedVersion) -> Self {
        Self { pin, last: None }
    }

    /// Columns of a row, whose file is numbered as in the version. `None` unless all are in memory.
    pub(super) fn cached(&mut self, at: Position, columns: &[usize]) -> Option<Vec<ArrayRef>> {
        if columns.is_empty() {
            return Some(Vec::new());
        }
        let (entry, rows) = self.place(at);
        let block = self.block(Key::Block(entry.file.id, rows.start))?;
        row_of(&block, u64::from(at.row) - rows.start, columns)
    }

    /// As [`cached`](Self::cached), but decodes the columns that are not in memory.
    pub(super) async fn read(&mut self, at: Position, columns: &[usize]) -> Result<Vec<ArrayRef>> {
        if let Some(row) = self.cached(at, columns) {
            return Ok(row);
        }
        let (pin, (entry, rows)) = (self.pin, self.place(at));
        let (schema, key) = (&pin.view().schema, Key::Block(entry.file.id, rows.start));
        let mut block = match self.last.take() {
            Some((last, block)) if last == key => block.to_vec(),
            _ => vec![None; schema.columns()],
        };
        let missing: Vec<usize> = (0..block.len()).filter(|at| block[*at].is_none() && columns.contains(at)).collect();
        let decoded = Box::pin(decode(pin, entry, rows.clone(), missing.clone())).await?;
        for (column, values) in missing.into_iter().zip(decoded) {
            block[column] = Some(values);
        }
        let block = RowBlock::from(block);
        let row = row_of(&block, u64::from(at.row) - rows.start, columns);
        pin.inner().options.cache.segments().put(key, Piece::Rows(Arc::clone(schema), Arc::clone(&block)));
        self.last = Some((key, block));
        row.ok_or_else(|| Error::DataFusion(internal_datafusion_err!("a decoded block lacks a column")))
    }

    /// The file of a row, and the rows of its block.
    fn place(&self, at: Position) -> (&'a VisibleFile, Range<u64>) {
        let pin: &'a PinnedVersion = self.pin;
        let entry = &pin.files()[at.file as usize];
        let (stored, row) = (&entry.file.summary, u64::from(at.row));
        let length = (BLOCK_BYTES * stored.rows / stored.bytes.max(1)).clamp(1, BLOCK_ROWS);
        let first = row - row % length;
        (entry, first..stored.rows.min(first + length))
    }

    fn block(&mut self, key: Key) -> Option<RowBlock> {
        if let Some((_, block)) = self.last.as_ref().filter(|(last, _)| *last == key) {
            return Some(Arc::clone(block));
        }
        let pin = self.pin;
        match pin.inner().options.cache.segments().get(key) {
            Some(Piece::Rows(schema, block)) if Arc::ptr_eq(&schema, &pin.view().schema) => {
                self.last = Some((key, Arc::clone(&block)));
                Some(block)
            }
            _ => None,
        }
    }
}

fn row_of(block: &[Option<ArrayRef>], row: u64, columns: &[usize]) -> Option<Vec<ArrayRef>> {
    columns.iter().map(|column| Some(block[*column].as_ref()?.slice(row as usize, 1))).collect()
}

/// Deleted rows too: so a block is the same in all versions.
async fn decode(
    pin: &PinnedVersion,
    entry: &VisibleFile,
    rows: Range<u64>,
    columns: Vec<usize>,
) -> Result<Vec<ArrayRef>> {
    let mut positions = RoaringTreemap::new();
    let expected = positions.insert_range(rows);
    let request = ScanRequest { projection: Some(columns), in_order: true, ..ScanRequest::default() };
    let plan = scan_files(pin, &pin.view().schema, vec![PinnedFile::rows(pin, entry, positions)], 1, &request)?;
    let schema = plan.schema();
    let batches = collect(plan, Arc::new(TaskContext::default())).await?;
    let block = concat_batches(&schema, &batches)
        .map_err(|source| Error::Arrow { action: "cannot join rows of a block", source })?;
    let found = block.num_rows() as u64;
    if found != expected {
        return Err(Error::DataFusion(internal_datafusion_err!("a block has {found} rows, not {expected}")));
    }
    Ok(block.columns().to_vec())
}
