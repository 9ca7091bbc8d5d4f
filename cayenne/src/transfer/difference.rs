//! One write that gives a partition the rows of another one's manifest, and fetches only the files that are not here.
//!
//! Files are matched by their SHA-256, and each copy gets a new ID. So the manifest may be older than the last one, or of an
//! unrelated partition: no replaced ID returns, and a file whose deletes would have to be undone is copied again.
//!
//! A file with other columns is [converted](super::convert). That changes its bytes, so it is matched by a mark in its ID.

use std::collections::{HashMap, HashSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ancho_macros::async_trait;
use arrow::datatypes::{FieldRef, SchemaRef};
use bytes::Bytes;
use roaring::RoaringTreemap;
use uuid::Uuid;

use super::convert::Converter;
use super::install::InstallOptions;
use super::source::FileSource;
use crate::error::{Error, Result};
use crate::format::deletion_vector::DeletionVector;
use crate::format::encoding::{Blob, Checksum};
use crate::format::ipc::decode_schema;
use crate::format::layout;
use crate::format::stats::{decode_columns, encode_columns};
use crate::keys::write_keys::KeyRule;
use crate::manifest::partition::{FORMAT, ManifestFile, ManifestSchema, ManifestWrite, PartitionManifest};
use crate::manifest::staged::{StagedManifest, StagedVector};
use crate::options::WriteMode;
use crate::partition::Partition;
use crate::stats::DataSummary;

/// What [`Partition::stage_difference`] found.
#[derive(Debug, Clone, PartialEq)]
pub enum Difference {
    /// The rows are the same, and nothing is staged.
    None,
    /// The table has other columns than this one, and nothing is staged.
    Incompatible,
    /// The write is staged.
    Staged {
        /// The version that it changes.
        base_version: u64,
        /// Its files.
        added: DataSummary,
        /// Rows of that version that it removes.
        removed_rows: u64,
    },
}

impl Partition {
    /// Stages the write that leaves exactly the rows of `wanted`, or none. `source` has its files. With `keys_repeat`, they may have
    /// several rows of one primary key. Files that must be converted pass through the directory `scratch`.
    ///
    /// # Errors
    /// As [`stage_copy`](Self::stage_copy). A file is named as in `wanted`.
    pub async fn stage_difference(
        &self,
        write_id: Uuid,
        wanted: Option<&PartitionManifest>,
        keys_repeat: bool,
        source: Arc<dyn FileSource>,
        scratch: &Path,
        options: &InstallOptions,
    ) -> Result<Difference> {
        let pin = self.pin(None)?;
        let here = pin.export().await?;
        let (mut files, mut marks) = (Vec::new(), HashMap::new());
        if let Some(wanted) = wanted {
            wanted.check()?;
            if !has_same_columns(&here.schema()?, &wanted.schema()?) {
                return Ok(Difference::Incompatible);
            }
            (files, marks) = (live_files(wanted)?, conversion_marks(&here, wanted)?);
        }
        let plan = Plan::between(live_files(&here)?, files, &marks);
        let removed_rows = plan.removed_rows();
        if plan.copies.is_empty() && removed_rows == 0 {
            return Ok(Difference::None);
        }
        // No key is replaced, since the write deletes the former row by position. Without a rule the key index would be given up.
        let key_rule = (self.inner.unique_key().is_some() && !keys_repeat).then_some(KeyRule::LastArrival);
        let (converted, copied): (Vec<_>, Vec<_>) =
            plan.copies.iter().partition(|(_, original)| marks.contains_key(&original.file.id));
        let mut converter = Converter::new(self, write_id);
        if let Some(wanted) = wanted {
            let ids: HashMap<Uuid, Uuid> = converted.iter().map(|(id, original)| (original.file.id, *id)).collect();
            Box::pin(converter.convert((wanted, &ids), &source, scratch, options)).await?;
        }
        let (manifest, added) = plan.manifest(&here, &converter.files, write_id, key_rule)?;
        // The converted ones are in place already.
        let files = copied.iter().map(|(id, original)| (*id, original.file.clone())).collect();
        let originals = Arc::new(Originals { source, files });
        if let Err(error) = self.stage_copy(&manifest, Arc::clone(&originals) as _, options).await {
            self.remove_partial_copies(&manifest).await;
            return Err(originals.renamed(error));
        }
        converter.keep();
        Ok(Difference::Staged { base_version: here.version, added, removed_rows })
    }

    /// Whether the current version has so many rows, all in copies that [`stage_difference`](Self::stage_difference) made of
    /// these files. Touches no disk.
    pub fn has_copies_of(&self, files: &[Uuid], rows: u64) -> bool {
        let originals: HashSet<u64> = files.iter().map(|id| id.as_u64_pair().1).collect();
        let converted: HashSet<u64> = files.iter().map(|id| origin_mark(*id)).collect();
        let is_copy = |lower: u64| originals.contains(&lower) || converted.contains(&(lower & ORIGIN));
        let state = self.inner.state.lock();
        let current = state.current();
        current.summary.rows == rows && current.files.iter().all(|entry| is_copy(entry.file.id.as_u64_pair().1))
    }

    /// The next attempt has other IDs, so it would not overwrite them.
    async fn remove_partial_copies(&self, manifest: &StagedManifest) {
        let partial = |file: &ManifestFile| self.dir().join(file.name()).with_added_extension(layout::PARTIAL);
        let paths: Vec<_> = manifest.files.iter().map(partial).collect();
        // The next start removes them otherwise.
        let _ = tokio::task::spawn_blocking(move || paths.iter().try_for_each(|path| layout::remove_file(path))).await;
    }
}

/// A file that shows rows.
struct LiveFile<'a> {
    file: &'a ManifestFile,
    deleted: RoaringTreemap,
}

fn live_files(manifest: &PartitionManifest) -> Result<Vec<LiveFile<'_>>> {
    let mut files = Vec::new();
    for file in &manifest.files {
        let mut deleted = RoaringTreemap::new();
        if let Some(vector) = &file.deleted {
            let decoded = DeletionVector::decode(&file.name(), file.rows, &vector.positions.0, &vector.sha256.0);
            deleted.clone_from(decoded.map_err(|detail| manifest.damaged(detail))?.positions());
        }
        if deleted.len() < file.rows {
            files.push(LiveFile { file, deleted });
        }
    }
    Ok(files)
}

fn schema_of(manifest: &PartitionManifest, id: i64) -> Result<&ManifestSchema> {
    let schema = manifest.schemas.iter().find(|schema| schema.id == id);
    schema.ok_or_else(|| manifest.damaged(format!("there is no schema {id}")))
}

/// The columns of a schema as files have them.
fn stored_columns(manifest: &PartitionManifest, id: i64) -> Result<SchemaRef> {
    let schema = schema_of(manifest, id)?;
    decode_schema(&schema.stored.as_ref().unwrap_or(&schema.columns).0).map_err(|detail| manifest.damaged(detail))
}

fn has_same_columns(a: &SchemaRef, b: &SchemaRef) -> bool {
    fn same_field((a, b): (&FieldRef, &FieldRef)) -> bool {
        a.name() == b.name() && a.data_type() == b.data_type() && a.is_nullable() == b.is_nullable()
    }
    a.fields().len() == b.fields().len() && a.fields().iter().zip(b.fields().iter()).all(same_field)
}

/// The bits of a mark that stand for the original file. The others stand for the columns that it was read with, since a column
/// that is dropped and added again changes its rows.
const ORIGIN: u64 = 0xffff_ffff_0000_0000;

/// It begins with the two bits of a UUID's variant.
fn origin_mark(original: Uuid) -> u64 {
    ((1 << 63) | (hash(original.as_bytes()) >> 2)) & ORIGIN
}

fn hash(bytes: &[u8]) -> u64 {
    Checksum::of(bytes).0.iter().take(8).fold(0, |hash, byte| (hash << 8) | u64::from(*byte))
}

/// The files of `wanted` that could not have been written here, or would mean something else. Each has its mark: the lower half
/// of the ID of a file that it is converted to.
fn conversion_marks(here: &PartitionManifest, wanted: &PartitionManifest) -> Result<HashMap<Uuid, u64>> {
    let (own, mut same) = (stored_columns(here, here.schema_id)?, HashSet::new());
    for schema in &wanted.schemas {
        if has_same_columns(&own, &stored_columns(wanted, schema.id)?) {
            same.insert(schema.id);
        }
    }
    let ManifestSchema { columns, stored, defaults, .. } = schema_of(wanted, wanted.schema_id)?;
    let blobs = [columns].into_iter().chain(stored).chain(defaults);
    let read_as = hash(&blobs.flat_map(|blob| blob.0.iter().copied()).collect::<Vec<u8>>());
    let is_same = |file: &ManifestFile| same.contains(&wanted.schema_id) && same.contains(&file.schema_id);
    let mark = |file: &ManifestFile| origin_mark(file.id) | ((read_as ^ hash(&file.sha256.0)) & !ORIGIN);
    Ok(wanted.files.iter().filter(|file| !is_same(file)).map(|file| (file.id, mark(file))).collect())
}

/// What a file here has in common with the one that it was made of.
#[derive(PartialEq, Eq, Hash)]
enum Likeness {
    Bytes([u8; 32]),
    Mark(u64),
}

/// What leads from the files here to the wanted ones.
struct Plan<'a> {
    /// The files to fetch, each with the ID of its copy.
    copies: Vec<(Uuid, LiveFile<'a>)>,
    /// Rows to delete of the files here.
    deletes: Vec<(Uuid, RoaringTreemap)>,
    /// An overwrite, if no file stays: it is published without a look at the keys.
    mode: WriteMode,
}

impl<'a> Plan<'a> {
    fn between(here: Vec<LiveFile<'_>>, wanted: Vec<LiveFile<'a>>, marks: &HashMap<Uuid, u64>) -> Self {
        let marked: HashSet<u64> = marks.values().copied().collect();
        // A table without a key may have the same bytes in several files.
        let mut unmatched: HashMap<Likeness, Vec<LiveFile<'_>>> = HashMap::new();
        for own in here {
            let mark = marked.get(&own.file.id.as_u64_pair().1).copied();
            unmatched.entry(mark.map_or(Likeness::Bytes(own.file.sha256.0), Likeness::Mark)).or_default().push(own);
        }
        let mut plan = Self { copies: Vec::new(), deletes: Vec::new(), mode: WriteMode::Overwrite };
        for other in wanted {
            let mark = marks.get(&other.file.id).copied();
            let equal = unmatched.entry(mark.map_or(Likeness::Bytes(other.file.sha256.0), Likeness::Mark)).or_default();
            if let Some(at) = equal.iter().position(|own| own.deleted.is_subset(&other.deleted)) {
                let own = equal.remove(at);
                plan.deletes.push((own.file.id, other.deleted - own.deleted));
                plan.mode = WriteMode::Append;
            } else {
                let converted = |mark: u64| layout::new_file_id_sampled_as(Uuid::from_u64_pair(0, mark));
                plan.copies.push((mark.map_or_else(|| id_of_copy(other.file.id), converted), other));
            }
        }
        for own in unmatched.into_values().flatten() {
            let mut all = RoaringTreemap::new();
            all.insert_range(0..own.file.rows);
            plan.deletes.push((own.file.id, all - own.deleted));
        }
        plan
    }

    fn removed_rows(&self) -> u64 {
        self.deletes.iter().map(|(_, positions)| positions.len()).sum()
    }

    /// The write as a replica would get it, and what it adds.
    fn manifest(
        &self,
        here: &PartitionManifest,
        converted: &HashMap<Uuid, ManifestFile>,
        write_id: Uuid,
        key_rule: Option<KeyRule>,
    ) -> Result<(StagedManifest, DataSummary)> {
        let (schema_id, columns) = (here.schema_id, here.schema()?);
        let mut added = DataSummary::empty(columns.fields().len());
        let (mut files, mut deletes) = (Vec::new(), Vec::new());
        for (id, original) in &self.copies {
            let file = converted.get(id).unwrap_or(original.file);
            let statistics = decode_columns(&file.statistics.0, columns.fields().len());
            let columns = statistics.map_err(|detail| here.damaged(detail))?;
            let summary = DataSummary { rows: file.rows, deleted_rows: 0, bytes: file.bytes, files: 1, columns };
            added.merge_without(&summary, original.deleted.len());
            deletes.push((*id, &original.deleted));
            files.push(ManifestFile { id: *id, schema_id, write_id, deleted: None, cold: None, ..file.clone() });
        }
        let mut deleted_rows = 0;
        if self.mode == WriteMode::Append {
            deletes.extend(self.deletes.iter().map(|(id, positions)| (*id, positions)));
            deleted_rows = self.removed_rows();
        }
        let mut vectors = Vec::new();
        for (file, positions) in deletes.into_iter().filter(|(_, positions)| !positions.is_empty()) {
            let encoded = DeletionVector::new(positions.clone()).encode(&layout::file_name(file));
            let encoded = encoded.map_err(|error| here.damaged(error.to_string()))?;
            vectors.push(StagedVector { file, positions: Blob(encoded.bytes), sha256: Checksum(encoded.sha256) });
        }
        let write = ManifestWrite {
            id: write_id,
            mode: self.mode.as_str().to_owned(),
            schema_id,
            rows: added.rows,
            bytes: added.bytes,
            files: added.files,
            statistics: Blob(encode_columns(&added.columns, &columns)?),
            sealed_ms: 0,
            base_version: here.version,
            deleted_rows,
            repeated_rows: added.deleted_rows,
            key_rule: key_rule.map(|rule| rule.as_str().to_owned()),
            key_counts: None,
        };
        let manifest = StagedManifest {
            format: FORMAT,
            table: here.table.clone(),
            partition: here.partition.clone(),
            partition_id: here.partition_id,
            version: here.version,
            version_write: here.write.as_ref().map(|write| write.id),
            schema: schema_of(here, schema_id)?.clone(),
            write,
            deleted_keys: None,
            deletes: vectors,
            files,
        };
        Ok((manifest, added))
    }
}

/// It keeps the lower half of the original's ID, by which [`Partition::has_copies_of`] knows it.
fn id_of_copy(original: Uuid) -> Uuid {
    let id = layout::new_file_id_sampled_as(original);
    if layout::has_base(original) { layout::with_base(id) } else { id }
}

/// Reads the original when it is asked for a copy.
#[derive(Debug)]
struct Originals {
    source: Arc<dyn FileSource>,
    /// By the ID of the copy.
    files: HashMap<Uuid, ManifestFile>,
}

impl Originals {
    fn renamed(&self, mut error: Error) -> Error {
        if let Error::CopyFailed { file, .. } | Error::CopyDamaged { file, .. } = &mut error
            && let Some(original) = layout::file_id(file).and_then(|id| self.files.get(&id))
        {
            *file = original.name();
        }
        error
    }
}

#[async_trait]
impl FileSource for Originals {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        match self.files.get(&file.id) {
            Some(original) => self.source.read(original, range).await,
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }
}
