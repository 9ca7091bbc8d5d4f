//! A read-only cache of a partition that is written elsewhere.
//!
//! Each version is loaded from its manifest, and shares its files and their cached blocks with the others. So a version costs
//! only its new files. The metastore is in memory, and the directory means nothing after a restart.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use uuid::Uuid;

use super::fetch::Fetch;
use super::install::{InstallOptions, blocking};
use super::source::FileSource;
use super::staged::record_of;
use crate::error::{Error, Result};
use crate::file::data_file::DataFile;
use crate::file::record::Storage;
use crate::format::deletion_vector::DeletionVector;
use crate::format::hash::BlockSums;
use crate::format::layout;
use crate::manifest::partition::{ManifestFile, ManifestSchema, PartitionManifest};
use crate::metastore::{Metastore, RemoteRecord};
use crate::options::PartitionOptions;
use crate::partition::pin::PinnedVersion;
use crate::partition::{InMemory, Inner, Partition};
use crate::state::{VersionView, VisibleFile};

/// See the module.
#[derive(Debug)]
pub struct CachedPartition {
    partition: Partition,
    schemas: Vec<ManifestSchema>,
    /// The files of each version that was loaded. Locked while files come or go.
    versions: tokio::sync::Mutex<Vec<Weak<[VisibleFile]>>>,
}

/// The files of a version that were not here before.
struct NewFiles {
    files: Vec<ManifestFile>,
    stored: Vec<RemoteRecord>,
    sums: HashMap<Uuid, BlockSums>,
}

impl CachedPartition {
    /// An empty one in a new directory, for the versions that have the schemas of this manifest.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn create(dir: &Path, manifest: &PartitionManifest, options: PartitionOptions) -> Result<Self> {
        let empty = PartitionManifest { files: Vec::new(), runs: Vec::new(), rows: 0, bytes: 0, ..manifest.clone() };
        let dir = dir.to_path_buf();
        let open = move || {
            let files = dir.join(layout::FILES);
            std::fs::create_dir_all(&files).map_err(|source| Error::io("create directory", &files, source))?;
            let database = Metastore::prepare(&dir, true, &empty, &[], &[])?;
            let options = PartitionOptions { in_memory: None, ..options };
            Partition::open_with(&dir, options, None, InMemory { database, ..InMemory::default() })
        };
        let partition = blocking(manifest, open).await?;
        // The key index has to see every version, in order.
        partition.inner.keys_repeat.store(true, Ordering::SeqCst);
        Ok(Self { partition, schemas: manifest.schemas.clone(), versions: tokio::sync::Mutex::default() })
    }

    /// For tuning, filling and eviction, which apply to the newest version that was loaded. It must not be written to.
    pub fn partition(&self) -> &Partition {
        &self.partition
    }

    /// Whether it knows the schemas of a manifest.
    pub fn accepts(&self, manifest: &PartitionManifest) -> bool {
        manifest.schemas.iter().all(|schema| self.schemas.contains(schema))
    }

    /// Whether a reader has met a corrupt or missing file.
    pub fn is_corrupt(&self) -> bool {
        !self.partition.inner.damage.lock().is_empty()
    }

    /// Whether a pin or a clone of its partition exists.
    pub fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.partition.inner) > 1
    }

    /// Pins the version of a valid manifest that it [accepts](Self::accepts), after fetching the files that are neither here nor
    /// in the source's store. It must be polled to its end.
    ///
    /// # Errors
    /// Those of [`Partition::install`].
    pub async fn load(
        &self,
        mut manifest: PartitionManifest,
        source: Arc<dyn FileSource>,
        options: &InstallOptions,
    ) -> Result<PinnedVersion> {
        let inner = &self.partition.inner;
        let mut versions = self.versions.lock().await;
        let known: HashSet<Uuid> = inner.state.lock().all_files().iter().map(|file| file.id).collect();
        let new = manifest.files.iter().filter(|file| !known.contains(&file.id));
        // Deleted rows belong to the version.
        let files: Vec<ManifestFile> = new.map(|file| ManifestFile { deleted: None, ..file.clone() }).collect();
        if let Some(remote) = source.remote() {
            self.partition.set_disk_cache(&remote.cache);
        }
        let place = Arc::clone(&inner.place);
        let fetch = Fetch { dir: &inner.dir, files: &files, place, source: Arc::clone(&source), options, alone: false };
        let mut missing = fetch.missing().await?;
        let stored = fetch.take_stored(&mut missing).await;
        if !missing.is_empty() {
            inner.options.disk.check_copy(&inner.dir, &inner.place, missing.iter().map(|file| file.bytes).sum())?;
        }
        let sums = fetch.fetch(missing).await?;
        manifest.runs.retain(|run| !inner.lookup.has(run.file, &run.definition));
        let runs = super::runs::fetch(&inner.dir, &manifest, source.as_ref(), options).await;
        let add = move |inner: &Arc<Inner>| {
            let view = add_version(inner, &manifest, NewFiles { files, stored, sums })?;
            for (name, run) in runs {
                if let Some(entry) = view.files.iter().find(|entry| entry.file.name == name) {
                    inner.lookup.add(&inner.dir, entry.file.id, entry.file.summary.rows, &[run]);
                }
            }
            Ok(view)
        };
        let view = self.partition.blocking("loading a version", add).await?;
        versions.retain(|files| files.strong_count() > 0);
        versions.push(Arc::downgrade(&view.files));
        Ok(PinnedVersion::new(Arc::clone(inner), view))
    }

    /// Removes the files that neither the newest version nor a pinned one has. Does nothing during a load. It must be polled
    /// to its end.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn remove_unused_files(&self) -> Result<()> {
        let Ok(versions) = self.versions.try_lock() else { return Ok(()) };
        let mut used = HashSet::new();
        for files in versions.iter().filter_map(Weak::upgrade) {
            used.extend(files.iter().map(|entry| entry.file.id));
        }
        let unused = self.partition.inner.state.lock().keep_cached(&used);
        if unused.is_empty() {
            return Ok(());
        }
        self.partition.evict_cached(&unused);
        let remove = move |inner: &Arc<Inner>| {
            inner.metastore.lock().remove_cached(unused.iter().map(|file| file.name.as_str()))?;
            inner.remove_runs(unused.iter().map(|file| &file.id))?;
            unused.iter().try_for_each(|file| inner.remove_data_file(file))
        };
        self.partition.blocking("removing cached files", remove).await
    }

    /// Removes its directory, and its entries in the caches. Blocks.
    ///
    /// # Errors
    /// Of the disk.
    pub fn remove(&self) -> Result<()> {
        let files = self.partition.inner.state.lock().all_files();
        self.partition.evict_cached(&files);
        self.partition.close();
        let dir = self.partition.dir();
        std::fs::remove_dir_all(dir).map_err(|source| Error::io("remove", dir, source))
    }
}

/// Blocks.
fn add_version(inner: &Inner, manifest: &PartitionManifest, mut new: NewFiles) -> Result<VersionView> {
    let damaged = |detail: String| manifest.damaged(detail);
    let schemas = inner.metastore.lock().schemas().clone();
    let schema_of = |id: i64| schemas.get(&id).ok_or_else(|| damaged(format!("there is no schema {id}")));
    let mut added: Vec<Arc<DataFile>> = Vec::with_capacity(new.files.len());
    for file in &new.files {
        let schema = schema_of(file.schema_id)?;
        let mut record = record_of(file, schema, file.write_id).map_err(damaged)?;
        record.sums = new.sums.remove(&file.id);
        if let Some(stored) = new.stored.iter().find(|stored| stored.path == record.path) {
            record.storage = Storage::Remote(Box::new(stored.folder.clone()));
            record.sums = Some(Arc::clone(&stored.sums));
        }
        added.extend(DataFile::new(&inner.dir, &record, schema).map(Arc::new));
    }
    let known = inner.state.lock().all_files();
    let by_id: HashMap<Uuid, &Arc<DataFile>> = known.iter().chain(&added).map(|file| (file.id, file)).collect();
    let schema = schema_of(manifest.schema_id)?;
    let mut visible = Vec::with_capacity(manifest.files.len());
    for file in &manifest.files {
        let data = by_id.get(&file.id).ok_or_else(|| damaged(format!("data file '{}' is unknown", file.name())))?;
        let vector = file.deleted.as_ref();
        let deleted =
            vector.map(|vector| DeletionVector::decode(&data.name, file.rows, &vector.positions.0, &vector.sha256.0));
        let deleted = deleted.transpose().map_err(damaged)?.map(Arc::new);
        visible.push(VisibleFile::new(data, file.sequence, schema).without(deleted));
    }
    inner.metastore.lock().add_cached(&new.files, &new.stored)?;
    Ok(inner.state.lock().add_cached(manifest.version, Arc::clone(schema), visible.into(), added))
}
