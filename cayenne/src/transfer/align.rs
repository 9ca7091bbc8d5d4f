//! A replica takes over how the rows of its version lie in files, from another partition with the same rows at the same version.
//!
//! Rows are named by file and position, and a rewriting gives them new names. So only one replica of a partition rewrites files,
//! and the others follow it: they fetch the files that they do not have, and swap them in as a rewriting of their own would.
//! The version stays, its generation grows; readers of the older generation keep its files.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use uuid::Uuid;

use super::fetch::Fetch;
use super::install::InstallOptions;
use super::source::FileSource;
use super::staged::{data_files, own_schema, record_of};
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::cold::Cold;
use crate::file::data_file::DataFile;
use crate::file::file_set::CreatedFiles;
use crate::file::record::{FileRecord, Storage};
use crate::format::deletion_vector::DeletionVector;
use crate::manifest::partition::{ManifestFile, PartitionManifest};
use crate::partition::{Inner, Partition};
use crate::state::Deletes;

/// Files on their way into the place of others with the same rows. Dropped before [`commit`](Self::commit), it removes what it
/// fetched.
pub struct Alignment {
    partition: Partition,
    here: HashSet<Uuid>,
    created: CreatedFiles,
    /// The cold files of the manifests so far, which must not be deleted meanwhile.
    held: Vec<Arc<str>>,
}

impl Partition {
    /// Starts to take over the files of another partition with the same rows.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    pub fn begin_alignment(&self) -> Result<Alignment> {
        self.inner.check_writable()?;
        let created = CreatedFiles::of(&self.inner.context, Vec::new());
        Ok(Alignment { partition: self.clone(), here: HashSet::new(), created, held: Vec::new() })
    }

    /// Whether this partition has replaced a file that the primary, whose manifest of the current version this is, still has. Then
    /// it cannot follow that one, and is to be copied anew.
    pub fn has_diverged_from(&self, manifest: &PartitionManifest) -> bool {
        let state = self.inner.state.lock();
        let visible: HashSet<Uuid> = state.current().files.iter().map(|entry| entry.file.id).collect();
        let replaced = |file: &ManifestFile| !visible.contains(&file.id) && state.file(file.id).is_some();
        state.current().version == manifest.version && manifest.files.iter().any(replaced)
    }

    /// Staged writes that delete rows of files which the primary, whose manifest of the current version this is, has rewritten. It
    /// does that to no file that a write of its own counts on: so these were discarded there, and only stand in the way here.
    pub fn writes_outlived_by(&self, manifest: &PartitionManifest) -> Vec<Uuid> {
        let state = self.inner.state.lock();
        if state.current().version != manifest.version {
            return Vec::new();
        }
        let mut going: HashSet<Uuid> = state.current().files.iter().map(|entry| entry.file.id).collect();
        for file in &manifest.files {
            going.remove(&file.id);
        }
        let outlived = state.staged().iter().filter(|(_, write)| write.deletes.keys().any(|file| going.contains(file)));
        outlived.map(|(id, _)| *id).collect()
    }
}

impl Alignment {
    /// Brings the files of a version here that are not here yet, and drops the local copies of those that are cold
    /// there. The partition may be at a later version.
    ///
    /// # Errors
    /// [`Error::CopyFailed`] and [`Error::CopyDamaged`], which name the file; [`Error::NoRoomForCopy`]; of the disk.
    pub async fn fetch(
        &mut self,
        manifest: &PartitionManifest,
        source: Arc<dyn FileSource>,
        options: &InstallOptions,
    ) -> Result<()> {
        self.held.extend(manifest.hold_cold_files());
        let cold = manifest.files.iter().filter_map(|file| Some((file.id, file.cold.clone()?))).collect();
        self.partition.adopt_cold(cold).await?;
        let inner = &self.partition.inner;
        let known: HashSet<Uuid> = {
            let state = inner.state.lock();
            let files = state.all_files();
            files.iter().map(|file| file.id).chain(state.expiring_files()).collect()
        };
        let new = manifest.files.iter().filter(|file| !known.contains(&file.id) && !self.here.contains(&file.id));
        let wanted: Vec<ManifestFile> = new.filter(|file| file.cold.is_none()).cloned().collect();
        for file in &wanted {
            self.created.add(file.name());
        }
        let place = Arc::clone(&inner.place);
        let fetch = Fetch { dir: &inner.dir, files: &wanted, place, source, options, alone: false };
        let missing = fetch.missing().await?;
        let needed: u64 = missing.iter().map(|file| file.bytes).sum();
        // They replace others, and without them no delete can be replicated.
        if needed > inner.options.disk.room_for_rewrite(&inner.dir) {
            inner.options.disk.check_copy(&inner.dir, &inner.place, needed)?;
        }
        fetch.fetch(missing).await?;
        self.here.extend(wanted.iter().map(|file| file.id));
        Ok(())
    }

    /// Puts the files of a version, all of which are here, in the place of those of the same version here.
    ///
    /// # Errors
    /// [`Error::FilesChanged`] when this partition is at another version, when a staged write deletes rows of a file that would
    /// go, or when the rows are not the same after all; [`Error::ManifestDamaged`]; of the disk. Nothing has changed then.
    pub async fn commit(self, manifest: &PartitionManifest) -> Result<()> {
        let Self { partition, created, here, held: _held } = self;
        let keyed = partition.inner.keyed.clone();
        let guard = match &keyed {
            Some(keyed) => Some(keyed.begin_commit().await),
            None => None,
        };
        let manifest = manifest.clone();
        let (gone, guard) = partition
            .blocking("aligning files", move |inner| swap(inner, &manifest, &here, created).map(|gone| (gone, guard)))
            .await?;
        if let (Some(keyed), Some(guard)) = (keyed, guard) {
            keyed.try_cover(&partition, &guard).await;
        }
        partition.evict_cached(&gone);
        Ok(())
    }
}

fn changed(inner: &Inner, detail: String) -> Error {
    Error::FilesChanged { place: Arc::clone(&inner.place), detail }
}

/// The files of a manifest that are not part of the current version, as this partition has them.
fn added(
    inner: &Inner,
    manifest: &PartitionManifest,
    visible: &HashSet<Uuid>,
) -> Result<(Vec<FileRecord>, Vec<Arc<DataFile>>)> {
    let metastore = inner.metastore.lock();
    let mut schemas = HashMap::new();
    for schema in &manifest.schemas {
        if let Some(own) = own_schema(metastore.schemas(), schema).map_err(|detail| manifest.damaged(detail))? {
            schemas.insert(schema.id, own);
        }
    }
    drop(metastore);
    let (mut records, mut files) = (Vec::new(), Vec::new());
    for file in manifest.files.iter().filter(|file| !visible.contains(&file.id)) {
        let schema = schemas.get(&file.schema_id).ok_or_else(|| {
            changed(inner, format!("data file '{}' has columns that were never known here", file.name()))
        })?;
        let record = record_of(file, schema, file.write_id).map_err(|detail| manifest.damaged(detail))?;
        let file =
            data_files(inner, std::slice::from_ref(&record), schema).map_err(|detail| manifest.damaged(detail))?;
        records.push(record);
        files.extend(file);
    }
    Ok((records, files))
}

/// Returns the files that were replaced.
fn swap(
    inner: &Arc<Inner>,
    manifest: &PartitionManifest,
    fetched: &HashSet<Uuid>,
    mut created: CreatedFiles,
) -> Result<Vec<Arc<DataFile>>> {
    manifest.check()?;
    let mut deleted = Deletes::new();
    for file in &manifest.files {
        if let Some(vector) = &file.deleted {
            let decoded = DeletionVector::decode(&file.name(), file.rows, &vector.positions.0, &vector.sha256.0);
            deleted.insert(file.id, decoded.map_err(|detail| manifest.damaged(detail))?);
        }
    }
    let visible = inner.state.lock().current().files.iter().map(|entry| entry.file.id).collect();
    let (records, files) = added(inner, manifest, &visible)?;
    let is_new = |file: &DataFile| match file.cold() {
        Some(_) => inner.state.lock().file(file.id).is_none(),
        None => fetched.contains(&file.id),
    };
    if let Some(file) = files.iter().find(|file| !is_new(file)) {
        return Err(changed(inner, format!("data file '{}' was replaced here before", file.name)));
    }
    inner.step(Step::SyncDirectory)?;
    if !records.is_empty() {
        inner.sync_files()?;
    }
    let mut metastore = inner.metastore.lock();
    inner.step(Step::Replace)?;
    let named: HashSet<Uuid> = manifest.files.iter().map(|file| file.id).collect();
    let planned = inner.state.lock().plan_alignment(manifest.version, manifest.rows, &named, files, &deleted);
    let change = planned.map_err(|detail| changed(inner, detail))?;
    if change.removed.is_empty() && change.added.is_empty() && change.vectors.is_empty() {
        return Ok(Vec::new());
    }
    if let Err(error) = metastore.replace(&records, &change) {
        // If the outcome of the commit is unknown the files must stay; start-up removes them if nothing names them.
        let unnamed = records.iter().all(|file| matches!(metastore.knows_file(&file.path), Ok(false)));
        if !unnamed {
            created.keep();
            let objects = change.added.iter().filter_map(|file| Some(Cold::new(file.cold()?.object.clone())));
            inner.maybe_cold.lock().extend(objects);
        }
        return Err(error);
    }
    // A file that went cold after it was fetched is removed.
    let local = records.iter().filter(|record| matches!(record.storage, Storage::File));
    created.keep_only_others(&local.map(|record| record.path.as_str()).collect());
    let gone = change.removed.clone();
    inner.state.lock().replace(change);
    inner.step(Step::Replaced)?;
    Ok(gone)
}
