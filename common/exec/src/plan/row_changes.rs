//! The named calls with which a relayout follows the commits of a partition.
use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, WriteId},
    ipc,
};
use arrow::array::RecordBatch;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::stable_scan::wire::to_ipc;

/// As [`PIN_CALL`](ancho_core::holds::PIN_CALL). Meanwhile the large files of the partitions are not compacted.
pub const FREEZE_CALL: &str = "FreezeFiles";
/// Takes a [`ChangesRequest`], and answers a page of frames.
pub const CHANGES_CALL: &str = "RowChanges";
/// The size of a page, unless one row is larger.
pub const PAGE_BYTES: usize = 4 << 20;
/// The frame that ends the last page.
pub const END: u8 = 2;

/// Asks for the rows that only one of two versions has. All removed rows come before the added ones.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ChangesRequest {
    /// The same for all pages.
    pub cursor: Uuid,
    pub page: u64,
    pub partition: PartitionId,
    pub epoch: u64,
    pub before: u64,
    pub after: u64,
    /// The write that made `after`.
    pub write: Option<WriteId>,
}

/// Rows that one of the versions lacks.
#[derive(Debug)]
pub struct ChangedRows {
    pub is_added: bool,
    pub rows: RecordBatch,
}

impl ChangedRows {
    /// Frames that each fit a page: a tag, a length and an IPC stream.
    ///
    /// # Errors
    /// `Internal` if the rows cannot be encoded.
    pub fn frames(self) -> Result<Vec<Vec<u8>>> {
        let (mut pending, mut frames) = (vec![self.rows], Vec::new());
        while let Some(rows) = pending.pop() {
            let bytes = to_ipc(&rows).map_err(|e| Error::internal(format!("changed rows cannot be encoded: {e}")))?;
            let half = rows.num_rows() / 2;
            if bytes.len() > PAGE_BYTES && half > 0 {
                pending.extend([rows.slice(half, rows.num_rows() - half), rows.slice(0, half)]);
            } else {
                frames.push([&[u8::from(self.is_added)][..], &(bytes.len() as u64).to_le_bytes(), &bytes].concat());
            }
        }
        Ok(frames)
    }

    /// Those of a page, and whether it is the last.
    ///
    /// # Errors
    /// `Internal` if it is malformed.
    pub fn of_page(mut page: &[u8]) -> Result<(Vec<Self>, bool)> {
        let malformed = || Error::internal("a page of changed rows is malformed");
        let mut all = Vec::new();
        while let Some((&tag, rest)) = page.split_first().filter(|(tag, _)| **tag != END) {
            let (length, rest) = rest.split_first_chunk::<8>().ok_or_else(malformed)?;
            let (bytes, rest) = rest.split_at_checked(u64::from_le_bytes(*length) as usize).ok_or_else(malformed)?;
            let rows = ipc::read_batch(bytes).map_err(|e| malformed().context(&e.to_string()))?;
            all.push(Self { is_added: tag == 1, rows });
            page = rest;
        }
        Ok((all, !page.is_empty()))
    }
}
