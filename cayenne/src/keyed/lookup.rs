//! Rows by key: where the index knows them, nothing but their blocks is read; where it is a filter, the files that may hold them.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::ExecutionPlan;

use super::resolve::find;
use crate::error::Result;
use crate::keys::memory::KeyMemory;
use crate::keys::write_keys::{KeyRule, StoredRow, WriteKeys};
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;
use crate::scan::by_key::{files_of, locate};
use crate::scan::{ScanRequest, scan_files};

impl Partition {
    /// A plan that returns the rows of the current version that have one of these keys and satisfy the request. Columns of
    /// `keys` are those of the primary key, found by name.
    ///
    /// # Errors
    /// [`Error::NoKey`](crate::Error::NoKey), [`Error::SchemaMismatch`](crate::Error::SchemaMismatch) and
    /// [`Error::NullInKey`](crate::Error::NullInKey); those of [`scan`](crate::scan).
    pub async fn lookup(&self, keys: &RecordBatch, request: &ScanRequest) -> Result<Arc<dyn ExecutionPlan>> {
        let (pin, rows) = self.find_rows(keys).await?;
        let files = files_of(&pin, rows.into_iter().flatten());
        scan_files(&pin, &pin.view().schema, files, pin.files().len(), request)
    }

    /// The current version, and where in it the row of each distinct key is.
    pub(super) async fn find_rows(&self, keys: &RecordBatch) -> Result<(PinnedVersion, Vec<Option<StoredRow>>)> {
        let inner = &self.inner;
        let keyed = inner.key()?;
        keyed.demand.note_lookup();
        let columns = keyed.key_columns(&inner.place, &inner.schema(), keys)?;
        let encoded = keyed.encoder.encode(&columns)?;
        let mut wanted =
            WriteKeys::new(keyed.encoder.encoding(), KeyRule::LastArrival, false, KeyMemory::unaccounted());
        for index in 0..encoded.len() {
            wanted.delete(encoded.get(index));
        }
        let pin = self.pin(None)?;
        let known: Option<Vec<Option<StoredRow>>> = keyed.with_index(|indexed| {
            if !indexed.is_of(&pin) || !indexed.index.is_exact() {
                return None;
            }
            let rows: Vec<Option<StoredRow>> = wanted.keys().iter().map(|key| locate(&pin, indexed, key)).collect();
            let absent = wanted.keys().iter().zip(&rows).filter(|(_, row)| row.is_none()).map(|(key, _)| key);
            indexed.cold_candidates(&pin, absent).is_empty().then_some(rows)
        });
        Ok(match known {
            Some(rows) => (pin, rows),
            None => {
                let guard = keyed.begin_commit().await;
                let pin = self.pin(None)?;
                keyed.cover(&pin, &guard).await?;
                let rows = find(keyed, &pin, &wanted).await?;
                (pin, rows)
            }
        })
    }
}

impl Partition {
    /// Whether the index of the primary key does not know the current version: after the partition was opened, after writes whose keys
    /// did not fit in memory, after a change of columns. `false` in tables without a key.
    ///
    /// # Errors
    /// [`Error::Closed`](crate::Error::Closed).
    pub fn lacks_keys(&self) -> Result<bool> {
        let Some(keyed) = self.inner.unique_key() else { return Ok(false) };
        let pin = self.pin(None)?;
        Ok(keyed.with_index(|indexed| !indexed.is_settled(&pin)))
    }

    /// Has the index of the primary key know the current version, so that rows are found by it; reads the keys of the files that it
    /// does not know, as the next commit would have to. Commits wait meanwhile, readers do not.
    ///
    /// # Errors
    /// As [`scan`](crate::scan).
    pub async fn index_keys(&self) -> Result<()> {
        let Some(keyed) = self.inner.unique_key() else { return Ok(()) };
        let guard = keyed.begin_commit().await;
        let pin = self.pin(None)?;
        if keyed.with_index(|indexed| indexed.is_settled(&pin)) {
            return Ok(());
        }
        keyed.cover(&pin, &guard).await
    }
}
