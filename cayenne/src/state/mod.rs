//! The in-memory picture of the metastore: what a reader or a publisher needs without touching SQLite.

mod cached;
pub(crate) mod carry;
mod change;
pub(crate) mod moved;
pub(crate) mod records;
pub(crate) mod row_map;
mod transaction;
mod vectors;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use datafusion::common::Statistics;
use roaring::RoaringTreemap;
use uuid::Uuid;

use self::records::{Loaded, WriteRecord};
use crate::error::{Error, Place, Result};
use crate::file::data_file::DataFile;
use crate::format::deletion_vector::DeletionVector;
use crate::format::layout;
use crate::keys::encoder::KeyEncoding;
use crate::keys::known::KnownKeys;
use crate::keys::store::KeyStore;
use crate::keys::write_keys::{KeyRule, WriteKeys};
use crate::options::WriteMode;
use crate::schema::TableSchema;
use crate::stats::{DataSummary, KeyCounts, WriteSummary};

pub(crate) use change::{Change, Deletes};
pub(crate) use vectors::VectorHistory;

/// So many superseded versions keep their views, for readers that a commit has just overtaken.
const RECENT_VIEWS: usize = 8;

/// The generations that something is part of.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lifetime {
    pub(crate) added: u64,
    pub(crate) removed: Option<u64>,
}

impl Lifetime {
    fn from(generation: u64) -> Self {
        Self { added: generation, removed: None }
    }

    fn covers(self, generation: u64) -> bool {
        self.added <= generation && self.removed.is_none_or(|removed| generation < removed)
    }
}

/// A published file with all that happened to it.
#[derive(Debug)]
struct CataloguedFile {
    file: Arc<DataFile>,
    lifetime: Lifetime,
    sequence: u64,
    vectors: VectorHistory,
}

impl CataloguedFile {
    fn visible_in(&self, generation: u64, schema: &TableSchema) -> Option<VisibleFile> {
        self.lifetime.covers(generation).then(|| VisibleFile {
            deleted: self.vectors.at(generation),
            ..VisibleFile::new(&self.file, self.sequence, schema)
        })
    }
}

/// A file as one generation shows it.
#[derive(Debug, Clone)]
pub(crate) struct VisibleFile {
    pub(crate) file: Arc<DataFile>,
    pub(crate) deleted: Option<Arc<DeletionVector>>,
    /// The generation whose deletes the file's rows have seen.
    pub(crate) sequence: u64,
    /// In the file's own columns.
    statistics: Arc<Statistics>,
    /// What is known about the file in the columns of the version, where those are not the file's own.
    adapted: Option<Arc<Adapted>>,
}

#[derive(Debug)]
struct Adapted {
    summary: DataSummary,
    statistics: Arc<Statistics>,
}

impl VisibleFile {
    /// A file without deleted rows, in a version with columns `schema`.
    pub(crate) fn new(file: &Arc<DataFile>, sequence: u64, schema: &TableSchema) -> Self {
        let statistics = file.statistics();
        let mut visible = Self { file: Arc::clone(file), deleted: None, sequence, statistics, adapted: None };
        visible.adapt(schema);
        visible
    }

    /// The same file without some rows.
    pub(crate) fn without(self, deleted: Option<Arc<DeletionVector>>) -> Self {
        Self { deleted, ..self }
    }

    fn adapt(&mut self, schema: &TableSchema) {
        self.adapted = (self.file.schema.id != schema.id).then(|| {
            let summary = self.file.schema.summary_in(schema, &self.file.summary);
            let statistics = Arc::new(summary.statistics());
            Arc::new(Adapted { summary, statistics })
        });
    }

    /// Of all rows that the file holds, in the columns of the version.
    pub(crate) fn summary(&self) -> &DataSummary {
        self.adapted.as_ref().map_or(&self.file.summary, |adapted| &adapted.summary)
    }

    /// The same in DataFusion's form.
    pub(crate) fn statistics(&self) -> &Arc<Statistics> {
        self.adapted.as_ref().map_or(&self.statistics, |adapted| &adapted.statistics)
    }

    pub(crate) fn deleted_rows(&self) -> u64 {
        self.deleted.as_ref().map_or(0, |vector| vector.rows())
    }

    /// The rows that an older view of the same file still has.
    pub(crate) fn deleted_since(&self, older: &Self) -> RoaringTreemap {
        let mut deleted = self.deleted.as_ref().map(|vector| vector.positions().clone()).unwrap_or_default();
        if let Some(before) = &older.deleted {
            deleted -= before.positions();
        }
        deleted
    }

    pub(crate) fn rows(&self) -> u64 {
        self.file.summary.rows.saturating_sub(self.deleted_rows())
    }
}

/// A sealed write that is not visible.
#[derive(Debug, Clone)]
pub(crate) struct Staged {
    pub(crate) mode: WriteMode,
    /// The schema of its rows, or the one that it gives the table.
    pub(crate) schema: Arc<TableSchema>,
    pub(crate) base_version: u64,
    pub(crate) summary: WriteSummary,
    pub(crate) sealed_ms: u64,
    pub(crate) files: Vec<Arc<DataFile>>,
    /// Rows of stored files, and rows of its own that repeat a key.
    pub(crate) deletes: Deletes,
    /// What it does by key, in a table that keeps one row per key.
    pub(crate) by_key: Option<StagedKeys>,
    /// The writes of its transaction's savepoints, oldest first. Only in memory, since a restart ends the transaction.
    pub(crate) kept: Vec<(Uuid, Arc<Staged>)>,
}

/// The part of a staged write that goes by key.
#[derive(Debug, Clone)]
pub(crate) struct StagedKeys {
    pub(crate) rule: KeyRule,
    pub(crate) deleted: KeyStore,
    /// All its keys, if they fitted in memory when it was sealed by this process.
    pub(crate) keys: Option<Arc<WriteKeys>>,
    /// From the second statement of a transaction on, if they fit in memory.
    pub(crate) known: Option<KnownKeys>,
}

/// What a pin holds on to.
#[derive(Debug, Clone)]
pub(crate) struct VersionView {
    pub(crate) version: u64,
    pub(crate) generation: u64,
    pub(crate) schema: Arc<TableSchema>,
    pub(crate) files: Arc<[VisibleFile]>,
    pub(crate) summary: Arc<DataSummary>,
    /// It also shows what a staged write does, so it is no state that others see.
    pub(crate) private: bool,
}

/// A version that can be pinned.
#[derive(Debug, Clone)]
struct Version {
    schema: Arc<TableSchema>,
    /// Its newest one.
    generation: u64,
    published_ms: u64,
    superseded_ms: Option<u64>,
}

/// Why a version cannot be pinned.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NoSuchVersion {
    Expired { oldest: u64, current: u64 },
    NotYetHere { current: u64 },
}

/// What garbage collection may take away.
#[derive(Debug, Default, Clone)]
pub(crate) struct Expendable {
    pub(crate) versions: Vec<u64>,
    pub(crate) files: Vec<Arc<DataFile>>,
    /// Deletion vectors of files that stay, by file and the generation that added them.
    pub(crate) vectors: Vec<(Arc<DataFile>, u64)>,
}

impl Expendable {
    pub(crate) fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.files.is_empty() && self.vectors.is_empty()
    }
}

/// The picture. Guarded by one mutex that is never held over I/O.
#[derive(Debug)]
pub(crate) struct State {
    versions: BTreeMap<u64, Version>,
    files: Vec<CataloguedFile>,
    /// By version and generation.
    pins: HashMap<(u64, u64), usize>,
    /// The files of each pinned private view, which may be staged ones.
    private_pins: Vec<Arc<[VisibleFile]>>,
    staged: HashMap<Uuid, Staged>,
    /// Writes that have a writer in this process.
    pub(crate) writing: HashSet<Uuid>,
    pub(crate) moved: moved::MovedRows,
    carriers: carry::Carriers,
    current: VersionView,
    /// Making a view again visits every retained file.
    recent: VecDeque<VersionView>,
    /// What has expired here and may still be in the metastore.
    expiring: Expendable,
    /// Expired files that the metastore no longer names, and that are being removed from the disk.
    removing: HashSet<Uuid>,
}

impl State {
    /// # Errors
    /// [`Error::VectorDamaged`] and [`Error::MetastoreDamaged`] when the metastore contradicts itself.
    pub(crate) fn new(dir: &Path, place: &Arc<Place>, loaded: Loaded) -> Result<Self> {
        let damaged = |detail: String| Error::MetastoreDamaged { place: Arc::clone(place), detail };
        let schema = |id: i64| loaded.schemas.get(&id).ok_or_else(|| damaged(format!("there is no schema {id}")));
        let unknown = |name: &str| damaged(format!("'{name}' is not the name of a data file"));
        let mut deleted_keys = loaded.deleted_keys;
        let mut staged = HashMap::new();
        for write in &loaded.staged {
            let deleted = deleted_keys.remove(&write.write_id);
            staged.insert(write.write_id, staged_write(write, schema(write.schema_id)?, deleted));
        }
        for delete in loaded.staged_deletes {
            let id = layout::file_id(&delete.file).ok_or_else(|| unknown(&delete.file))?;
            if let Some(write) = staged.get_mut(&delete.write_id) {
                write.deletes.insert(id, delete.vector);
            }
        }
        if let Some((id, _)) = staged.iter().find(|(_, write)| {
            write.deletes.values().map(DeletionVector::rows).sum::<u64>()
                != write.summary.deleted_rows + write.summary.data.deleted_rows
        }) {
            return Err(damaged(format!("staged write {id} does not have all its deletes")));
        }
        let mut vectors = loaded.vectors;
        let mut files = Vec::new();
        for record in &loaded.files {
            let file = schema(record.schema_id)?;
            let file = Arc::new(DataFile::new(dir, record, file).ok_or_else(|| unknown(&record.path))?);
            match (record.added, record.sequence) {
                (Some(added), Some(sequence)) => {
                    let lifetime = Lifetime { added, removed: record.removed };
                    let vectors = vectors.remove(&record.path).unwrap_or_default();
                    let newest = vectors.newest_rows();
                    // Every vector holds all of the one before it. Emptied files keep their last one.
                    if newest != record.deleted_rows {
                        return Err(Error::VectorDamaged {
                            place: Arc::clone(place),
                            file: record.path.clone(),
                            detail: format!("it should name {} rows and names {newest}", record.deleted_rows),
                        });
                    }
                    files.push(CataloguedFile { file, lifetime, sequence, vectors });
                }
                _ => {
                    if let Some(write) = staged.get_mut(&record.write_id) {
                        write.files.push(file);
                    }
                }
            }
        }
        for version in &loaded.versions {
            let found = rows_in(&files, version.generation);
            if found != version.rows {
                let (version, rows) = (version.version, version.rows);
                return Err(damaged(format!("version {version} should have {rows} rows and has {found}")));
            }
        }
        let mut versions = BTreeMap::new();
        for record in &loaded.versions {
            let (generation, published_ms) = (record.generation, record.published_ms);
            let schema = Arc::clone(schema(record.schema_id)?);
            let version = Version { schema, generation, published_ms, superseded_ms: record.superseded_ms };
            versions.insert(record.version, version);
        }
        let (newest, entry) = versions.last_key_value().ok_or_else(|| damaged("there is no version".to_owned()))?;
        let current = view(&files, *newest, entry);
        Ok(Self {
            versions,
            files,
            pins: HashMap::new(),
            private_pins: Vec::new(),
            staged,
            writing: HashSet::new(),
            moved: moved::MovedRows::default(),
            carriers: carry::Carriers::default(),
            current,
            recent: VecDeque::new(),
            expiring: Expendable::default(),
            removing: HashSet::new(),
        })
    }

    pub(crate) fn current(&self) -> &VersionView {
        &self.current
    }

    pub(crate) fn staged(&self) -> &HashMap<Uuid, Staged> {
        &self.staged
    }

    /// Every file that is known, visible or staged.
    pub(crate) fn all_files(&self) -> Vec<Arc<DataFile>> {
        let published = self.files.iter().map(|entry| Arc::clone(&entry.file));
        let staged = self.staged.values().flat_map(|write| write.files.iter().cloned());
        published.chain(staged).collect()
    }

    /// The generation in which each visible file became visible.
    pub(crate) fn added_generations(&self) -> HashMap<Uuid, u64> {
        let visible = self.files.iter().filter(|entry| entry.lifetime.removed.is_none());
        visible.map(|entry| (entry.file.id, entry.lifetime.added)).collect()
    }

    /// A published file, whether or not it is still visible.
    pub(crate) fn file(&self, id: Uuid) -> Option<&Arc<DataFile>> {
        // Rows that are deleted are mostly in recent files.
        self.files.iter().rev().map(|entry| &entry.file).find(|file| file.id == id)
    }

    /// The generations that added the deletion vectors of a file.
    pub(crate) fn vector_generations(&self, id: Uuid) -> Vec<u64> {
        let entry = self.files.iter().find(|entry| entry.file.id == id);
        entry.into_iter().flat_map(|entry| entry.vectors.lifetimes()).map(|lifetime| lifetime.added).collect()
    }

    /// The deletion vector that a generation added to a file, and the generation that removed it.
    pub(crate) fn vector_added_in(&self, id: Uuid, added: u64) -> Option<(Arc<DeletionVector>, Option<u64>)> {
        let vectors = &self.files.iter().find(|entry| entry.file.id == id)?.vectors;
        let lifetime = vectors.lifetimes().find(|lifetime| lifetime.added == added)?;
        Some((vectors.at(added)?, lifetime.removed))
    }

    /// Visible and staged files, whose rows any later version may show.
    pub(crate) fn living_files(&self) -> impl Iterator<Item = &Arc<DataFile>> {
        let visible = self.current.files.iter().map(|entry| &entry.file);
        visible.chain(self.staged.values().flat_map(|write| &write.files))
    }

    /// A file of a staged write.
    pub(crate) fn staged_file(&self, id: Uuid) -> Option<&Arc<DataFile>> {
        self.staged.values().flat_map(|write| &write.files).find(|file| file.id == id)
    }

    pub(crate) fn seal(&mut self, write_id: Uuid, write: Staged) {
        self.staged.insert(write_id, write);
    }

    pub(crate) fn rebase(&mut self, write_id: Uuid, onto: u64, counts: Option<KeyCounts>) {
        if let Some(write) = self.staged.get_mut(&write_id) {
            write.base_version = onto;
            write.summary.keys = counts.or(write.summary.keys);
        }
    }

    pub(crate) fn discard(&mut self, write_id: Uuid) -> Option<Staged> {
        self.staged.remove(&write_id)
    }

    /// Counts a pin on `version` (the current one if `None`), in its newest generation.
    pub(crate) fn pin(&mut self, version: Option<u64>) -> Result<VersionView, NoSuchVersion> {
        let current = self.current.version;
        let version = version.unwrap_or(current);
        let view = if version == current {
            self.current.clone()
        } else if let Some(entry) = self.versions.get(&version) {
            let recent = self.recent.iter().find(|recent| recent.generation == entry.generation);
            recent.cloned().unwrap_or_else(|| view(&self.files, version, entry))
        } else if version > current {
            return Err(NoSuchVersion::NotYetHere { current });
        } else {
            let oldest = self.versions.keys().next().copied().unwrap_or(current);
            return Err(NoSuchVersion::Expired { oldest, current });
        };
        *self.pins.entry((version, view.generation)).or_default() += 1;
        Ok(view)
    }

    /// Counts one more pin on a view that is pinned.
    pub(crate) fn pin_again(&mut self, view: &VersionView) {
        if view.private {
            self.private_pins.push(Arc::clone(&view.files));
        }
        *self.pins.entry((view.version, view.generation)).or_default() += 1;
    }

    pub(crate) fn unpin(&mut self, view: &VersionView) {
        if view.private
            && let Some(at) = self.private_pins.iter().position(|files| Arc::ptr_eq(files, &view.files))
        {
            self.private_pins.swap_remove(at);
        }
        let pin = (view.version, view.generation);
        if let Some(count) = self.pins.get_mut(&pin) {
            *count -= 1;
            if *count == 0 {
                self.pins.remove(&pin);
            }
        }
    }

    /// The version that was current at a time, or else when the oldest readable one was published.
    pub(crate) fn version_at(&self, time_ms: u64) -> Result<u64, u64> {
        let found = self.versions.iter().rev().find(|(_, entry)| entry.published_ms <= time_ms);
        found
            .map(|(version, _)| *version)
            .ok_or_else(|| self.versions.first_key_value().map_or(0, |(_, entry)| entry.published_ms))
    }

    /// When the last version with a file was superseded. `None` if that is the current one, or no version has it.
    pub(crate) fn superseded_ms(&self, file: Uuid) -> Option<u64> {
        let lifetime = self.files.iter().rfind(|entry| entry.file.id == file)?.lifetime;
        self.versions.values().rfind(|entry| lifetime.covers(entry.generation))?.superseded_ms
    }

    /// Whether [`expire`](Self::expire) would drop a version or a file.
    pub(crate) fn has_garbage(&self, keep: impl Fn(u64, u64) -> bool) -> bool {
        if !self.expiring.is_empty() {
            return true;
        }
        let is_pinned = |version: u64| self.pins.keys().any(|(pinned, _)| *pinned == version);
        let is_needed = |lifetime: Lifetime| {
            self.versions.values().any(|entry| lifetime.covers(entry.generation))
                || self.pins.keys().any(|(_, generation)| lifetime.covers(*generation))
        };
        self.versions.iter().rev().enumerate().any(|(age, (version, entry))| {
            entry.superseded_ms.is_some_and(|at| !keep(age as u64, at)) && !is_pinned(*version)
        }) || self.files.iter().any(|entry| entry.lifetime.removed.is_some() && !is_needed(entry.lifetime))
    }

    /// Takes away the versions that nobody pins and that `keep(age rank, superseded at)` lets go, and the files and
    /// deletion vectors that neither the others nor pinned generations need. From now on none of them can be pinned.
    /// Each call returns them until [`finish_expiry`](Self::finish_expiry), or a version that a failed commit left in the
    /// metastore would lose its files and vectors to a later one.
    pub(crate) fn expire(&mut self, keep: impl Fn(u64, u64) -> bool) -> Expendable {
        let mut expendable = std::mem::take(&mut self.expiring);
        let pinned: HashSet<u64> = self.pins.keys().map(|(version, _)| *version).collect();
        for (age, (version, entry)) in self.versions.iter().rev().enumerate() {
            if let Some(superseded) = entry.superseded_ms
                && !pinned.contains(version)
                && !keep(age as u64, superseded)
            {
                expendable.versions.push(*version);
            }
        }
        for version in &expendable.versions {
            self.versions.remove(version);
        }
        self.recent.retain(|recent| self.versions.contains_key(&recent.version));
        let mut needed: Vec<u64> = self.versions.values().map(|entry| entry.generation).collect();
        needed.extend(self.pins.keys().map(|(_, generation)| *generation));
        needed.sort_unstable();
        let is_needed = |lifetime: Lifetime| {
            let first = needed.partition_point(|generation| *generation < lifetime.added);
            needed.get(first).is_some_and(|generation| lifetime.covers(*generation))
        };
        self.files.retain_mut(|entry| {
            if !is_needed(entry.lifetime) {
                expendable.files.push(Arc::clone(&entry.file));
                return false;
            }
            for added in entry.vectors.expire(is_needed) {
                expendable.vectors.push((Arc::clone(&entry.file), added));
            }
            true
        });
        self.moved.keep_from(self.files.iter().map(|entry| entry.file.id).collect());
        let gone: HashSet<Uuid> = expendable.files.iter().map(|file| file.id).collect();
        expendable.vectors.retain(|(file, _)| !gone.contains(&file.id));
        self.expiring = expendable.clone();
        expendable
    }

    /// Whether the metastore may still have expired deletion vectors of a file.
    pub(crate) fn has_expiring_vectors(&self, id: Uuid) -> bool {
        self.expiring.vectors.iter().any(|(file, _)| file.id == id)
    }

    /// Follows the commit of an expiry.
    pub(crate) fn finish_expiry(&mut self) {
        let expired = std::mem::take(&mut self.expiring);
        self.removing.extend(expired.files.iter().map(|file| file.id));
    }

    /// Follows the removal of expired files, even a failed one.
    pub(crate) fn finish_removal(&mut self, files: &[Arc<DataFile>]) {
        for file in files {
            self.removing.remove(&file.id);
        }
    }

    /// Expired files that garbage collection is still to remove, so that they must not be adopted again.
    pub(crate) fn expiring_files(&self) -> impl Iterator<Item = Uuid> {
        self.expiring.files.iter().map(|file| file.id).chain(self.removing.iter().copied())
    }
}

fn staged_write(write: &WriteRecord, schema: &Arc<TableSchema>, deleted: Option<KeyStore>) -> Staged {
    Staged {
        kept: Vec::new(),
        mode: write.mode,
        schema: Arc::clone(schema),
        base_version: write.base_version,
        summary: write.summary.clone(),
        sealed_ms: write.sealed_ms,
        files: Vec::new(),
        deletes: Deletes::new(),
        by_key: write.key_rule.map(|rule| StagedKeys {
            rule,
            deleted: deleted.unwrap_or_else(|| KeyStore::new(KeyEncoding::Rows)),
            keys: None,
            known: None,
        }),
    }
}

fn rows_in(files: &[CataloguedFile], generation: u64) -> u64 {
    files
        .iter()
        .filter(|entry| entry.lifetime.covers(generation))
        .map(|entry| entry.file.summary.rows.saturating_sub(entry.vectors.rows_at(generation)))
        .sum()
}

fn view(files: &[CataloguedFile], version: u64, entry: &Version) -> VersionView {
    let (generation, schema) = (entry.generation, Arc::clone(&entry.schema));
    let files: Arc<[VisibleFile]> = files.iter().filter_map(|file| file.visible_in(generation, &schema)).collect();
    let summary = Arc::new(change::summarize(&files, schema.columns()));
    VersionView { version, generation, schema, files, summary, private: false }
}
