//! Whether a scan gives the same rows in two versions of a partition.
//!
//! Only the rows that one version has and the other lacks are read. They are compared by value, so rows that compaction
//! moved or sorted cancel out.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use datafusion::error::Result as DFResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use futures::StreamExt;
use uuid::Uuid;

use super::reader::PinnedFile;
use super::{Mode, Predicates, ScanRequest, blocks, pruned_files};
use crate::error::Result;
use crate::partition::pin::PinnedVersion;
use crate::state::VisibleFile;

/// Whether the rows that pass the request's predicates have the same values in its projection, in any order. `None` stands
/// for a version without rows. Versions with different columns are never the same.
///
/// # Errors
/// As [`scan`](crate::scan), and those of reading the files.
pub async fn same_rows(before: Option<&PinnedVersion>, after: &PinnedVersion, request: &ScanRequest) -> Result<bool> {
    let request = ScanRequest { streams: 1, limit: None, row_ids: false, ..request.clone() };
    let keys = RandomState::new();
    let (removed, added) = match before {
        None => (Digest::default(), only_in(after, &[])),
        Some(before) if before.schema() != after.schema() => return Ok(false),
        Some(before) => {
            let removed = digest(before, only_in(before, after.files()), &request, &keys, u64::MAX).await?;
            (removed, only_in(after, before.files()))
        }
    };
    Ok(digest(after, added, &request, &keys, removed.rows).await? == removed)
}

/// A multiset of rows. The hash has random keys, so two different ones are equal with a probability of about 2⁻⁶⁴.
#[derive(Debug, Default, PartialEq, Eq)]
struct Digest {
    rows: u64,
    hashes: u128,
}

impl Digest {
    fn add(&mut self, batch: &RecordBatch, keys: &RandomState) -> DFResult<()> {
        self.rows += batch.num_rows() as u64;
        if batch.num_columns() > 0 {
            let fields = batch.columns().iter().map(|column| SortField::new(column.data_type().clone()));
            let rows = RowConverter::new(fields.collect())?.convert_columns(batch.columns())?;
            self.hashes += rows.iter().map(|row| u128::from(keys.hash_one(row.data()))).sum::<u128>();
        }
        Ok(())
    }
}

/// Stops once it has more than `most` rows.
async fn digest(
    pin: &PinnedVersion,
    files: Vec<PinnedFile>,
    request: &ScanRequest,
    keys: &RandomState,
    most: u64,
) -> Result<Digest> {
    let mut digest = Digest::default();
    let Some(mut batches) = read(pin, files, request)? else { return Ok(digest) };
    while digest.rows <= most {
        let Some(batch) = batches.next().await else { break };
        digest.add(&batch?, keys)?;
        // Cached files never make the scan wait.
        tokio::task::coop::consume_budget().await;
    }
    Ok(digest)
}

/// The rows of a version that another one does not have in the same file; `None` if there are none.
///
/// # Errors
/// As [`scan`](crate::scan).
pub fn rows_only_in(
    pin: &PinnedVersion,
    other: Option<&PinnedVersion>,
    request: &ScanRequest,
) -> Result<Option<SendableRecordBatchStream>> {
    let files = only_in(pin, other.map(PinnedVersion::files).unwrap_or_default());
    read(pin, files, &ScanRequest { streams: 1, ..request.clone() })
}

pub(super) fn read(
    pin: &PinnedVersion,
    files: Vec<PinnedFile>,
    request: &ScanRequest,
) -> Result<Option<SendableRecordBatchStream>> {
    let (table, total, predicates) = (&pin.view().schema, files.len(), Predicates::split(&request.predicates));
    let (files, pruning) = pruned_files(table, files, None, total, &predicates)?;
    if files.is_empty() {
        return Ok(None);
    }
    let plan = blocks::plan(Mode::Encoded, pin, table, files, pruning, predicates, request)?;
    Ok(Some(plan.execute(0, Arc::new(TaskContext::default()))?))
}

/// The rows that a version shows and the files of another one do not.
fn only_in(pin: &PinnedVersion, others: &[VisibleFile]) -> Vec<PinnedFile> {
    let others: HashMap<Uuid, &VisibleFile> = others.iter().map(|entry| (entry.file.id, entry)).collect();
    let only = |entry: &VisibleFile| {
        let Some(other) = others.get(&entry.file.id) else { return Some(PinnedFile::new(pin, entry)) };
        let hidden = other.deleted.as_ref()?;
        let rows = match &entry.deleted {
            Some(own) if Arc::ptr_eq(own, hidden) => return None,
            Some(own) => hidden.positions() - own.positions(),
            None => hidden.positions().clone(),
        };
        (!rows.is_empty()).then(|| PinnedFile::rows(pin, entry, rows))
    };
    pin.files().iter().filter_map(only).collect()
}
