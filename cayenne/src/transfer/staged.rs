//! A staged write for replicas: what a partition has staged, another one with the same rows stages under the same id.
//!
//! The files are the same, and so are the rows that it deletes by position. So the replica must have the files that these
//! positions are of: see [`Alignment`](super::Alignment). What the write does by key is found out by each partition for
//! itself when it is published.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::Arc;

use ancho_macros::async_trait;
use arrow::datatypes::Schema;
use bytes::Bytes;
use uuid::Uuid;

use super::fetch::Fetch;
use super::install::InstallOptions;
use super::source::FileSource;
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::data_file::DataFile;
use crate::file::file_set::{CreatedFiles, FinishedFiles};
use crate::file::record::{FileRecord, Storage};
use crate::file::remote::Remote;
use crate::format::deletion_vector::DeletionVector;
use crate::format::encoding::Blob;
use crate::format::ipc::decode_schema;
use crate::format::layout;
use crate::format::stats::{decode_columns, parse_key_counts};
use crate::keys::key_set;
use crate::keys::write_keys::KeyRule;
use crate::manifest::partition::{ManifestFile, ManifestSchema};
pub use crate::manifest::staged::{StagedManifest, StagedVector};
use crate::metastore::decode_defaults;
use crate::options::WriteMode;
use crate::partition::read::read_file;
use crate::partition::{Inner, Partition};
use crate::schema::TableSchema;
use crate::state::records::Schemas;
use crate::state::{Deletes, Staged, StagedKeys};
use crate::stats::{DataSummary, WriteSummary};
use crate::write::staged_writer::{ReservedId, seal};

/// The data files of a staged write, for as long as it is not discarded.
#[derive(Debug)]
pub struct StagedFiles {
    partition: Partition,
    files: BTreeMap<Uuid, Arc<DataFile>>,
}

#[async_trait]
impl FileSource for StagedFiles {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        let Some(known) = self.files.get(&file.id) else {
            let message = format!("data file '{}' is not part of the write", file.name());
            return Err(io::Error::new(io::ErrorKind::NotFound, message));
        };
        read_file(self.partition.clone(), Arc::clone(known), range).await
    }

    fn is_cold(&self, file: &ManifestFile) -> bool {
        self.files.get(&file.id).is_some_and(|known| !known.is_local())
    }
}

impl Partition {
    /// A staged write for replicas.
    ///
    /// # Errors
    /// [`Error::UnknownWrite`] when it is not staged (any more), those of the metastore.
    pub async fn export_staged(&self, write_id: Uuid) -> Result<(StagedManifest, StagedFiles)> {
        let export = move |inner: &Arc<Inner>| {
            let metastore = inner.metastore.lock();
            // Nothing is published or staged while the metastore is locked.
            let (current, files) = {
                let state = inner.state.lock();
                let files = state.staged().get(&write_id).map(|write| write.files.clone()).unwrap_or_default();
                (state.current().version, files)
            };
            let manifest = metastore.export_staged(&inner.identity, write_id, current)?;
            let unknown = || Error::UnknownWrite { place: Arc::clone(&inner.place), write_id };
            let files = files.into_iter().map(|file| (file.id, file)).collect();
            Ok((manifest.ok_or_else(unknown)?, StagedFiles { partition: Self { inner: Arc::clone(inner) }, files }))
        };
        self.blocking("exporting a staged write", export).await
    }

    /// Whether a write from elsewhere deletes rows of files that are not part of the current version here.
    pub fn lacks_files_of(&self, manifest: &StagedManifest) -> bool {
        let state = self.inner.state.lock();
        let here = |id: &Uuid| state.current().files.iter().any(|entry| entry.file.id == *id);
        let own = |id: &Uuid| manifest.files.iter().any(|file| file.id == *id);
        manifest.deletes.iter().any(|vector| !own(&vector.file) && !here(&vector.file))
    }

    /// Stages what another partition with the same rows has staged, durably, under the same id. Staging it again does nothing.
    ///
    /// # Errors
    /// [`Error::WriteConflict`] when the columns are others here, or rows that it deletes are gone or not in the same files;
    /// [`Error::WriteInProgress`]; [`Error::ManifestDamaged`]; [`Error::CopyFailed`] and [`Error::CopyDamaged`], which name
    /// the file; of the disk. Nothing of the write remains then.
    pub async fn stage_copy(
        &self,
        manifest: &StagedManifest,
        source: Arc<dyn FileSource>,
        options: &InstallOptions,
    ) -> Result<()> {
        let inner = &self.inner;
        inner.check_writable()?;
        let write_id = manifest.write.id;
        let _reserved = ReservedId::take(self, write_id)?;
        let known = self.blocking("looking up a write", move |inner| inner.metastore.lock().write(write_id)).await?;
        if known.is_some() {
            return Ok(());
        }
        if !manifest.files.is_empty() {
            inner.check_space()?;
        }
        let (staged, mut records) = self.staged_of(manifest)?;
        let names = records.iter().map(|record| record.path.clone()).collect();
        // From here on they go with whatever ends this early.
        let created = CreatedFiles::of(&inner.context, names);
        let place = Arc::clone(&inner.place);
        let fetch = Fetch { dir: &inner.dir, files: &manifest.files, place, source, options, alone: false };
        let mut missing = fetch.missing().await?;
        for stored in fetch.take_stored(&mut missing).await {
            let mut own = records.iter_mut().zip(&staged.files);
            if let Some((record, file)) = own.find(|(record, _)| record.path == stored.path) {
                file.set_remote(Some(Arc::new(Remote::new(&inner.dir, file.id, stored.folder.clone()))));
                (record.storage, record.sums) = (Storage::Remote(Box::new(stored.folder)), Some(stored.sums));
            }
        }
        if let Some(remote) = fetch.source.remote() {
            self.set_disk_cache(&remote.cache);
        }
        // A follower leaves uploads to its primary.
        if inner.cold_tier().is_some() && !inner.tuning().follows {
            for file in missing {
                let fetched: Vec<_> = staged.files.iter().filter(|own| own.id == file.id).cloned().collect();
                fetch.fetch(vec![file]).await?;
                if let Some(uploads) = self.limit_unpublished(&fetched) {
                    uploads.await;
                }
            }
        } else {
            fetch.fetch(missing).await?;
        }
        let schema = Arc::clone(&staged.schema);
        let files = FinishedFiles { schema, records, summary: staged.summary.data.clone(), created };
        self.blocking("recording a staged write", move |inner| {
            let sealed = seal(inner, write_id, staged, files, None)?;
            inner.make_durable(sealed)?;
            inner.step(Step::Sealed)
        })
        .await
    }

    /// A schema of a manifest as this partition has it. An uncommitted one is recorded.
    fn schema_for(&self, manifest: &StagedManifest, given: &ManifestSchema) -> Result<Arc<TableSchema>> {
        let (inner, write) = (&self.inner, &manifest.write);
        let damaged = |detail: String| manifest.damaged(detail);
        let others =
            || inner.conflict(write.id, write.base_version, "the columns of the table are others here".to_owned());
        let mut metastore = inner.metastore.lock();
        if given.id >= 0 {
            return own_schema(metastore.schemas(), given).map_err(damaged)?.ok_or_else(others);
        }
        let (current, given) = (inner.schema(), decoded(given).map_err(damaged)?);
        let mut columns = current.stored.fields().iter().zip(given.stored.fields().iter());
        if given.columns() < current.columns() || columns.any(|(own, given)| own.name() != given.name()) {
            return Err(others());
        }
        metastore.record_uncommitted(TableSchema { id: current.uncommitted_id(), ..given })
    }

    /// What a manifest says, in the terms of this partition.
    fn staged_of(&self, manifest: &StagedManifest) -> Result<(Staged, Vec<FileRecord>)> {
        let inner = &self.inner;
        let write = &manifest.write;
        let damaged = |detail: String| manifest.damaged(detail);
        let schema = self.schema_for(manifest, &manifest.schema)?;
        let mut schemas = BTreeMap::from([(manifest.schema.id, Arc::clone(&schema))]);
        for earlier in manifest.earlier_schemas()? {
            schemas.insert(earlier.id, self.schema_for(manifest, &earlier)?);
        }
        let mut deletes = Deletes::new();
        for StagedVector { file, positions, sha256 } in &manifest.deletes {
            let vector = DeletionVector::decode(&layout::file_name(*file), u64::MAX, &positions.0, &sha256.0);
            deletes.insert(*file, vector.map_err(damaged)?);
        }
        let deleted: u64 = deletes.values().map(DeletionVector::rows).sum();
        if Some(deleted) != write.deleted_rows.checked_add(write.repeated_rows) {
            return Err(damaged(format!("it names {deleted} deleted rows instead of {}", write.deleted_rows)));
        }
        let by_key = match (&write.key_rule, &inner.keyed) {
            (None, _) => None,
            (Some(_), None) => return Err(damaged("it has keys, and the table has none here".to_owned())),
            (Some(rule), Some(keyed)) => {
                let encoding = keyed.encoder.encoding();
                let rule = KeyRule::parse(rule).ok_or_else(|| damaged(format!("it has the key rule '{rule}'")))?;
                let deleted = match &manifest.deleted_keys {
                    Some(keys) => key_set::decode(&keys.0, encoding).map_err(damaged)?,
                    None => crate::keys::store::KeyStore::new(encoding),
                };
                Some(StagedKeys { rule, deleted, keys: None, known: None })
            }
        };
        let (mut records, mut files) = (Vec::new(), Vec::new());
        for file in &manifest.files {
            let own = schemas.get(&file.schema_id);
            let own = own.ok_or_else(|| damaged(format!("data file '{}' has another schema", file.name())))?;
            let record = record_of(file, own, write.id).map_err(damaged)?;
            files.extend(data_files(inner, std::slice::from_ref(&record), own).map_err(damaged)?);
            records.push(record);
        }
        let counts = write.key_counts.as_deref();
        let keys = counts.map(|text| parse_key_counts(text).ok_or_else(|| damaged(format!("key counts '{text}'"))));
        let summary = WriteSummary {
            data: DataSummary {
                rows: write.rows,
                deleted_rows: write.repeated_rows,
                bytes: write.bytes,
                files: write.files,
                columns: columns_of(&write.statistics, &schema).map_err(damaged)?,
            },
            deleted_rows: write.deleted_rows,
            keys: keys.transpose()?,
        };
        let mode = WriteMode::parse(&write.mode).filter(|mode| *mode != WriteMode::Alter);
        let mode = mode.ok_or_else(|| damaged(format!("it has the mode '{}'", write.mode)))?;
        let base_version = write.base_version;
        Ok((
            Staged { mode, schema, base_version, summary, sealed_ms: 0, files, deletes, by_key, kept: Vec::new() },
            records,
        ))
    }
}

/// The schema of this partition that is the given one of another: the numbers may differ, names and types may not.
pub(super) fn own_schema(
    schemas: &Schemas,
    given: &ManifestSchema,
) -> std::result::Result<Option<Arc<TableSchema>>, String> {
    let TableSchema { logical, stored, defaults, .. } = decoded(given)?;
    let same = |schema: &&Arc<TableSchema>| {
        schema.logical.fields() == logical.fields()
            && schema.stored.fields() == stored.fields()
            && schema.defaults == defaults
    };
    Ok(schemas.values().rev().find(same).cloned())
}

fn decoded(given: &ManifestSchema) -> std::result::Result<TableSchema, String> {
    let logical = Arc::new(Schema::new(decode_schema(&given.columns.0)?.fields().clone()));
    let stored = given.stored.as_ref().map_or_else(|| Ok(Arc::clone(&logical)), |stored| decode_schema(&stored.0))?;
    let defaults = given.defaults.as_ref().map_or_else(|| Ok(BTreeMap::new()), |bytes| decode_defaults(&bytes.0))?;
    Ok(TableSchema { id: given.id, logical, stored, defaults })
}

/// A file from elsewhere as this partition records it.
pub(super) fn record_of(
    file: &ManifestFile,
    schema: &TableSchema,
    write_id: Uuid,
) -> std::result::Result<FileRecord, String> {
    let columns = columns_of(&file.statistics, schema)?;
    Ok(FileRecord {
        sums: None,
        base: None,
        fills_budget: false,
        schema_id: schema.id,
        path: file.name(),
        sha256: file.sha256.0,
        storage: file.cold.clone().map_or(Storage::File, |object| Storage::Cold(Box::new(object))),
        summary: DataSummary { rows: file.rows, deleted_rows: 0, bytes: file.bytes, files: 1, columns },
        added: None,
        removed: None,
        sequence: None,
        deleted_rows: 0,
        write_id,
        runs: Vec::new(),
        statistics: Vec::new(),
    })
}

pub(super) fn data_files(
    inner: &Inner,
    records: &[FileRecord],
    schema: &Arc<TableSchema>,
) -> std::result::Result<Vec<Arc<DataFile>>, String> {
    let file = |record: &FileRecord| {
        let file = DataFile::new(&inner.dir, record, schema);
        file.map(Arc::new).ok_or_else(|| format!("'{}' is not the name of a data file", record.path))
    };
    records.iter().map(file).collect()
}

fn columns_of(
    statistics: &Blob,
    schema: &TableSchema,
) -> std::result::Result<Vec<crate::stats::ColumnSummary>, String> {
    // The reader of the encoding panics where an offset in it is damaged.
    let columns = schema.columns();
    let decoded = catch_unwind(|| decode_columns(&statistics.0, columns));
    decoded.unwrap_or_else(|_| Err("its statistics cannot be read".to_owned()))
}
