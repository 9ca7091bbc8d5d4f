//! Converts data files that were written before a change of columns, or under other column names, to this partition's columns.
//!
//! Each file becomes one file with all its rows at the same positions, deleted ones too. So later deletes of the original apply
//! to it, and it is converted only once.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;

use datafusion::execution::TaskContext;
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use uuid::Uuid;

use super::install::InstallOptions;
use super::source::FileSource;
use crate::error::{Error, Result};
use crate::file::file_set::CreatedFiles;
use crate::file::late_timestamps::IntegerColumns;
use crate::file::record::FileRecord;
use crate::file::resident::Reclaim;
use crate::file::writer::DataFileWriter;
use crate::format::encoding::{Blob, Checksum};
use crate::format::layout;
use crate::format::null_values::zeros_under_nulls;
use crate::format::stats::encode_columns;
use crate::manifest::partition::{FORMAT, ManifestFile, PartitionManifest};
use crate::options::maintenance::DeltaEncoding;
use crate::options::{PartitionOptions, WriteOptions};
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;
use crate::scan::{ScanRequest, scan};

/// The originals pass through the disk in parts of this size.
const PART_BYTES: u64 = 256 << 20;

/// Writes converted files into a partition's directory. They are removed with it, unless they are [kept](Self::keep).
pub(super) struct Converter<'a> {
    partition: &'a Partition,
    write_id: Uuid,
    created: CreatedFiles,
    /// The converted files, by their IDs.
    pub(super) files: HashMap<Uuid, ManifestFile>,
}

impl<'a> Converter<'a> {
    pub(super) fn new(partition: &'a Partition, write_id: Uuid) -> Self {
        let created = CreatedFiles::of(&partition.inner.context, Vec::new());
        Self { partition, write_id, created, files: HashMap::new() }
    }

    /// Converts the files of `wanted` that `ids` has a new ID for. They are fetched into directories below `scratch`.
    pub(super) async fn convert(
        &mut self,
        (wanted, ids): (&PartitionManifest, &HashMap<Uuid, Uuid>),
        source: &Arc<dyn FileSource>,
        scratch: &Path,
        install: &InstallOptions,
    ) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        let own = &self.partition.inner.options;
        let options = PartitionOptions { cache: own.cache.clone(), disk: own.disk.clone(), ..Default::default() };
        let parts = without_deletes(wanted, ids).split(PART_BYTES);
        for part in parts {
            let dir = scratch.join(Uuid::new_v4().to_string());
            let (originals, converted) =
                match Partition::install(&dir, &part, Arc::clone(source), options.clone(), install).await {
                    Ok(originals) => {
                        let converted = self.convert_part(&originals, &part, ids).await;
                        (Some(originals), converted)
                    }
                    Err(error) => (None, Err(error)),
                };
            let remove = move || {
                originals.iter().for_each(Partition::close);
                fs::remove_dir_all(dir)
            };
            // Whoever owns `scratch` removes what is left there.
            let _ = tokio::task::spawn_blocking(remove).await;
            converted?;
        }
        Ok(())
    }

    /// The metastore names the files now.
    pub(super) fn keep(mut self) {
        self.created.keep();
    }

    async fn convert_part(
        &mut self,
        originals: &Partition,
        part: &PartitionManifest,
        ids: &HashMap<Uuid, Uuid>,
    ) -> Result<()> {
        let (pin, columns) = (originals.pin(None)?, self.partition.schema());
        for original in &part.files {
            let (id, mut integers) = (ids[&original.id], IntegerColumns::default());
            let record = loop {
                if let Some(record) = self.write(&pin, original.id, id, &mut integers).await? {
                    break record;
                }
            };
            self.created.add(record.path.clone());
            if record.summary.rows != original.rows {
                let detail = format!("it has {} rows instead of {}", record.summary.rows, original.rows);
                return Err(Error::CopyDamaged { place: part.place(), file: original.name(), detail });
            }
            let statistics = Blob(encode_columns(&record.summary.columns, &columns)?);
            let (bytes, sha256) = (record.summary.bytes, Checksum(record.sha256));
            self.files.insert(id, ManifestFile { id, bytes, sha256, statistics, ..original.clone() });
        }
        Ok(())
    }

    /// `None` if `integers` had to grow. A writer would begin a second file then, so this one must be written again.
    async fn write(
        &self,
        pin: &PinnedVersion,
        original: Uuid,
        id: Uuid,
        integers: &mut IntegerColumns,
    ) -> Result<Option<FileRecord>> {
        let inner = &self.partition.inner;
        inner.check_space()?;
        let request = ScanRequest {
            files: Some(Arc::new(HashSet::from([original]))),
            in_order: true,
            splits: NonZeroUsize::new(1),
            ..ScanRequest::default()
        };
        let mut rows = execute_stream(scan(std::slice::from_ref(pin), &request)?, Arc::new(TaskContext::default()))?;
        let options = WriteOptions { compression: inner.tuning().compaction.compression, ..WriteOptions::default() };
        let (schema, mut unfinished) = (inner.schema(), CreatedFiles::of(&inner.context, vec![layout::file_name(id)]));
        let reclaim: Reclaim = Arc::new(|| Ok(()));
        let mut writer = DataFileWriter::create(
            &inner.context,
            &schema,
            id,
            options,
            // All rows must stay in one file.
            (inner.options.memory_pool.as_ref(), usize::MAX, &reclaim),
            (false, DeltaEncoding::Auto),
            integers.clone(),
        )?;
        // A staged copy has no runs of indexes; they are built later.
        let _runs = CreatedFiles::of(&inner.context, writer.run_names().to_vec());
        while let Some(batch) = rows.next().await {
            let batch = zeros_under_nulls(batch?);
            let batch = batch.map_err(|source| Error::Arrow { action: "cannot take in decimals", source })?;
            if integers.cover(&batch) {
                return Ok(None);
            }
            if batch.num_rows() > 0 {
                writer.write(batch).await?;
            }
        }
        let record = writer.finish(self.write_id).await?;
        unfinished.keep();
        Ok(Some(record))
    }
}

/// A manifest of only the files in `ids`, with all their rows.
fn without_deletes(wanted: &PartitionManifest, ids: &HashMap<Uuid, Uuid>) -> PartitionManifest {
    let chosen = wanted.files.iter().filter(|file| ids.contains_key(&file.id));
    let files: Vec<_> = chosen.map(|file| ManifestFile { deleted: None, cold: None, ..file.clone() }).collect();
    let (rows, bytes) = (files.iter().map(|file| file.rows).sum(), files.iter().map(|file| file.bytes).sum());
    PartitionManifest { format: FORMAT, rows, bytes, files, runs: Vec::new(), ..wanted.clone() }
}
