//! The rows of a partition of a snapshot or a journal, for a statement. The partition is installed in a directory of its own, which
//! goes with the last row. Large files with metadata stay in the store, and only the blocks that the scan needs are read.
use std::{
    fs,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use ancho_core::error::{Error, Result};
use ancho_exec::plan::host::StoredScan;
use ancho_proto::v1::JournalEntry;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use cayenne::{
    DiskCache, FileSource, InstallOptions, Partition, PartitionManifest, PartitionOptions, PinnedVersion, ScanRequest,
};
use datafusion::{
    error::DataFusionError,
    execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use uuid::Uuid;

use super::{
    Snapshots,
    replay::replay,
    source::{StoredFiles, from_store},
    stored::check_part,
};
use crate::storage::{failure, from_storage};

/// A larger partition passes through the disk in parts, since it may not fit.
const PART_BYTES: u64 = 256 << 20;

impl Snapshots {
    /// See [`ScanHost::read_snapshot`]. `entries` of a journal lead from the manifest to the version that is read.
    pub(crate) async fn read_stored(
        &self,
        request: StoredScan,
        entries: Vec<JournalEntry>,
        predicates: Vec<Arc<dyn PhysicalExpr>>,
        options: &PartitionOptions,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let permit = Arc::clone(&self.reads).acquire_owned().await.map_err(|e| Error::internal(e.to_string()))?;
        // A cache without room: each block is read once.
        let cache = DiskCache::new(Arc::clone(&self.stores) as _);
        let source = self.files_through(&request.location, &request.folder, Some(&cache), None)?;
        let bytes = source.read_manifest(&request.part.manifest).await?;
        let manifest = PartitionManifest::decode(&bytes).map_err(|e| from_storage("reading a manifest", e))?;
        // Their runs would be fetched whole.
        let manifest = PartitionManifest { runs: Vec::new(), ..manifest };
        let expected = predicates.is_empty().then_some(request.part.rows);
        let parts = if entries.is_empty() {
            check_part(&request, &manifest)?;
            manifest.split(PART_BYTES)
        } else {
            // A write may delete from any file.
            vec![manifest]
        };
        let reader = Arc::new(PartReader {
            request: request.clone(),
            entries,
            scratch: self.scratch.clone(),
            source,
            options: options.clone(),
            install: self.install_options(),
            scan: ScanRequest {
                projection: Some(request.projection.clone()),
                predicates,
                streams: 1,
                ..ScanRequest::default()
            },
            context,
            doing: format!("reading a snapshot of table {}", request.table),
        });
        let mut parts = parts.into_iter();
        let first = parts.next().ok_or_else(|| Error::internal("a manifest has no parts"))?;
        let first = Arc::clone(&reader).open(first).await?;
        // Not held while the rows are read: a query may read several snapshots in step, and each would wait for the others.
        drop(permit);
        let schema = first.schema();
        let others = stream::iter(parts).then(move |part| Arc::clone(&reader).open(part));
        let others = others.map_err(DataFusionError::from).try_flatten();
        let rows = Box::pin(RecordBatchStreamAdapter::new(schema, first.chain(others)));
        Ok(Box::pin(StoredRows { rows, expected, seen: 0, request }))
    }
}

/// Installs and scans parts of one partition.
struct PartReader {
    scratch: PathBuf,
    request: StoredScan,
    entries: Vec<JournalEntry>,
    source: Arc<StoredFiles>,
    options: PartitionOptions,
    install: InstallOptions,
    scan: ScanRequest,
    context: Arc<TaskContext>,
    doing: String,
}

impl PartReader {
    async fn open(self: Arc<Self>, part: PartitionManifest) -> Result<SendableRecordBatchStream> {
        let journal = (&part, self.entries.as_slice());
        let (copy, pin) =
            Scratch::replayed(&self.scratch, journal, &self.source, &self.options, &self.install, &self.doing).await?;
        if !self.entries.is_empty() {
            check_part(&self.request, &pin.export().await.map_err(|e| from_storage(&self.doing, e))?)?;
        }
        let plan = cayenne::scan(&[pin], &self.scan).map_err(|e| from_storage(&self.doing, e))?;
        let rows = plan.execute(0, Arc::clone(&self.context))?;
        let schema = rows.schema();
        let rows = rows.map(move |batch| {
            // The directory lives as long as the stream.
            let _copy = &copy;
            batch
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
    }
}

/// A directory that goes with whoever reads it.
pub(super) struct Scratch {
    dir: PathBuf,
    partition: Option<Partition>,
}

impl Scratch {
    /// Installs a manifest below `scratch`, and pins the version that the entries lead to.
    pub(super) async fn replayed(
        scratch: &Path,
        (manifest, entries): (&PartitionManifest, &[JournalEntry]),
        source: &Arc<StoredFiles>,
        options: &PartitionOptions,
        install: &InstallOptions,
        doing: &str,
    ) -> Result<(Self, PinnedVersion)> {
        let mut copy = Self { dir: scratch.join(Uuid::new_v4().to_string()), partition: None };
        let files = Arc::clone(source) as Arc<dyn FileSource>;
        let installed = Partition::install(&copy.dir, manifest, files, options.clone(), install).await;
        let partition = installed.map_err(|e| from_store(doing, e))?;
        copy.partition = Some(partition.clone());
        Box::pin(replay(&partition, entries, source, install)).await?;
        let pin = partition.pin(None).map_err(|e| from_storage(doing, e))?;
        Ok((copy, pin))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Some(partition) = self.partition.take() {
            partition.close();
        }
        let dir = std::mem::take(&mut self.dir);
        // What cannot be removed now goes when the process starts again.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(move || fs::remove_dir_all(dir))),
            Err(_) => drop(fs::remove_dir_all(dir)),
        }
    }
}

/// The rows, counted: an end before the last one is an error.
struct StoredRows {
    rows: SendableRecordBatchStream,
    /// Not known of a filtered scan.
    expected: Option<u64>,
    seen: u64,
    request: StoredScan,
}

impl Stream for StoredRows {
    type Item = Result<RecordBatch, DataFusionError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let batch = ready!(self.rows.poll_next_unpin(context));
        Poll::Ready(match batch {
            Some(Ok(batch)) => {
                self.seen += batch.num_rows() as u64;
                Some(Ok(batch))
            }
            Some(Err(error)) => Some(Err(failure(&self.request.table, error))),
            None if self.expected.is_none_or(|expected| expected == self.seen) => None,
            None => {
                let text = format!(
                    "the snapshot of table {} has {} rows in partition {}, and {} came out",
                    self.request.table, self.request.part.rows, self.request.part.partition, self.seen
                );
                // Said once.
                self.expected = None;
                Some(Err(Error::corrupt(text).into()))
            }
        })
    }
}

impl RecordBatchStream for StoredRows {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }
}

/// Removes what a former process left, and makes the directory.
pub(super) fn fresh(dir: &Path) {
    let _ = fs::remove_dir_all(dir);
    if let Err(error) = fs::create_dir_all(dir) {
        tracing::warn!(dir = %dir.display(), %error, "the directory for reading snapshots cannot be made");
    }
}
