//! What a location has of a table: its head, and a listed snapshot as a table that can be scanned.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    partition::PartitionSpec,
    schema,
    snapshot::{
        Head, HeadEntry, Served, SnapshotLocation, SnapshotSet, SnapshotStore, names,
        reader::{self, Choice},
        set::sha256_hex,
        store::Look,
        summary::{self, SUMMARY_BYTES},
    },
};
use ancho_exec::plan::snapshot_scan::{SnapshotPart, SnapshotSource};
use ancho_planner::catalog::published::PublishedTable;
use arrow::datatypes::SchemaRef;

/// A snapshot that can be read.
#[derive(Debug)]
pub struct Contents {
    /// What it is made of.
    pub set: SnapshotSet,
    /// Its columns.
    pub schema: SchemaRef,
    /// Its rows.
    pub rows: Arc<PublishedTable>,
}

/// The head of a table's folder, if anything was published there.
///
/// # Errors
/// `Unavailable` where the store does not answer; `Corrupt` for what is no head.
pub async fn head_of(store: &SnapshotStore, folder: &str) -> Result<Option<Head>> {
    let key = names::head(folder);
    let Some((bytes, _)) = store.read_versioned(&key).await? else { return Ok(None) };
    decode_head(store, &key, &bytes).map(Some)
}

/// As [`head_of`], for a reader that has the rows of `served`. It may list only the current snapshot, if that is the one to serve.
pub(crate) async fn head_after(store: &SnapshotStore, folder: &str, served: &Served) -> Result<Option<Head>> {
    let key = names::head(folder);
    let Look::Other(start, _) = store.read_start_if_changed(&key, None, Some(SUMMARY_BYTES)).await? else {
        return Ok(None);
    };
    if start.len() != SUMMARY_BYTES {
        return decode_head(store, &key, &start).map(Some);
    }
    match summary::decode(&start) {
        Some(head) if matches!(reader::choose(&head, Some(served)), Choice::Take(_) | Choice::Keep) => Ok(Some(head)),
        _ => head_of(store, folder).await,
    }
}

fn decode_head(store: &SnapshotStore, key: &str, bytes: &[u8]) -> Result<Head> {
    Head::decode(bytes).map_err(|e| e.context(&format!("{}/{key}", store.place())))
}

impl Contents {
    /// Of a listed snapshot. Its manifests and data files are read and checked with its rows.
    ///
    /// # Errors
    /// `Unsupported` for one of another engine; `NotFound` or `Corrupt` where its set is not what the head names;
    /// `Unavailable` where the store does not answer.
    pub async fn open(
        location: &SnapshotLocation,
        store: &SnapshotStore,
        folder: &str,
        entry: &HeadEntry,
    ) -> Result<Self> {
        Self::open_with_layout(location, store, folder, entry).await.map(|(contents, _)| contents)
    }

    /// Also returns how the rows are partitioned, if the set says so.
    pub(crate) async fn open_with_layout(
        location: &SnapshotLocation,
        store: &SnapshotStore,
        folder: &str,
        entry: &HeadEntry,
    ) -> Result<(Self, Option<PartitionSpec>)> {
        entry.check_engine()?;
        let bytes = store.read_checked(&entry.set).await?;
        let set = SnapshotSet::decode(&bytes).map_err(|e| e.context(&entry.set.key))?;
        let layout = set.layout(&bytes).map_err(|e| e.context(&entry.set.key))?;
        let columns = schema::from_hex(&set.schema)?;
        let fingerprint = sha256_hex(&columns);
        if set.id != entry.id || fingerprint != set.schema_fingerprint || fingerprint != entry.schema_fingerprint {
            return Err(Error::corrupt(format!(
                "{}/{}: the set is not that of snapshot {}, or its columns were changed",
                store.place(),
                entry.set.key,
                entry.id
            )));
        }
        let schema = schema::from_ipc(&columns)?;
        let source = SnapshotSource {
            table: set.dataset.clone(),
            location: serde_json::to_string(location).map_err(|e| Error::internal(e.to_string()))?,
            folder: folder.to_owned(),
            schema: Arc::clone(&schema),
            parts: set
                .partitions
                .iter()
                .map(|part| SnapshotPart {
                    partition: part.partition,
                    version: part.version,
                    rows: part.rows,
                    manifest: part.manifest.clone(),
                })
                .collect(),
        };
        Ok((Self { set, schema, rows: Arc::new(PublishedTable::new(source)) }, layout))
    }
}
