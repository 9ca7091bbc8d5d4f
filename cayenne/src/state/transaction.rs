//! What statements of a transaction do together, and how it sees a version meanwhile.

use std::collections::HashSet;
use std::sync::Arc;

use uuid::Uuid;

use super::change::{Refusal, summarize};
use super::{Deletes, Staged, State, VersionView, VisibleFile};
use crate::file::data_file::DataFile;
use crate::format::deletion_vector::DeletionVector;
use crate::format::layout;
use crate::schema::TableSchema;

impl Staged {
    /// The write that does what `earlier` does and then this one.
    pub(crate) fn after(mut self, earlier: &Staged) -> Result<Self, Refusal> {
        if self.schema.committed_id() != earlier.schema.committed_id() {
            return Err("the columns of the table have changed".to_owned());
        }
        // Only rows bring uncommitted columns along, and those of a transaction never shrink.
        if !self.schema.is_uncommitted() {
            self.schema = Arc::clone(&earlier.schema);
        }
        self.kept.clone_from(&earlier.kept);
        self.files.splice(0..0, earlier.files.iter().cloned());
        for (file, positions) in &earlier.deletes {
            let all = match self.deletes.get(file) {
                None => positions.clone(),
                Some(more) if more.positions().is_disjoint(positions.positions()) => {
                    DeletionVector::new(more.positions() | positions.positions())
                }
                Some(_) => {
                    let name = layout::file_name(*file);
                    return Err(format!("the transaction has deleted a row of data file '{name}' before"));
                }
            };
            self.deletes.insert(*file, all);
        }
        self.count_again();
        Ok(self)
    }

    /// Whether it has exactly the files of `earlier`, and then so many of its `own`.
    pub(crate) fn follows(&self, earlier: &Staged, own: usize) -> bool {
        self.files.len() == earlier.files.len() + own
            && self.files.iter().zip(&earlier.files).all(|(one, other)| one.id == other.id)
    }

    /// The same write, if `files` have the rows that it shows of those that are `gone`.
    pub(crate) fn merged(&self, gone: &HashSet<Uuid>, files: &[Arc<DataFile>]) -> Self {
        let mut merged = self.clone();
        merged.files.retain(|file| !gone.contains(&file.id));
        merged.files.extend_from_slice(files);
        merged.deletes.retain(|file, _| !gone.contains(file));
        if let Some(by_key) = &mut merged.by_key {
            by_key.keys = None;
        }
        merged.count_again();
        merged
    }

    /// Hides more rows, of stored files and of its own.
    pub(crate) fn hide(&mut self, more: &Deletes) {
        for (file, positions) in more {
            let all = self.deletes.get(file).map_or_else(
                || positions.clone(),
                |deleted| DeletionVector::new(deleted.positions() | positions.positions()),
            );
            self.deletes.insert(*file, all);
        }
        self.count_again();
    }

    /// Its files with the rows that it shows.
    pub(crate) fn visible_files(&self, sequence: u64, schema: &TableSchema) -> Vec<VisibleFile> {
        self.files.iter().map(|file| self.visible_file(file, sequence, schema)).collect()
    }

    fn visible_file(&self, file: &Arc<DataFile>, sequence: u64, schema: &TableSchema) -> VisibleFile {
        VisibleFile::new(file, sequence, schema).without(self.deletes.get(&file.id).cloned().map(Arc::new))
    }

    fn count_again(&mut self) {
        let columns = self.schema.columns();
        self.summary.data = summarize(&self.visible_files(0, &self.schema), columns);
        let own = self.summary.data.deleted_rows;
        let all: u64 = self.deletes.values().map(DeletionVector::rows).sum();
        self.summary.deleted_rows = all - own;
    }
}

impl State {
    /// Of a staged write and those that it has absorbed, remembers only `savepoints`.
    pub(crate) fn keep(&mut self, write_id: Uuid, savepoints: &[Uuid]) {
        let Some(write) = self.staged.get_mut(&write_id) else { return };
        write.kept.retain(|(id, _)| *id != write_id && savepoints.contains(id));
        if savepoints.contains(&write_id) {
            let mut copy = Staged { kept: Vec::new(), ..write.clone() };
            if let Some(by_key) = &mut copy.by_key {
                by_key.keys = None;
            }
            write.kept.push((write_id, Arc::new(copy)));
        }
    }

    /// The last files of a staged write, which no earlier savepoint has, and no reader but `own`.
    pub(crate) fn unshared_files(&self, write_id: Uuid, own: Option<&VersionView>) -> &[Arc<DataFile>] {
        let Some(write) = self.staged.get(&write_id) else { return &[] };
        let saved = write.kept.iter().rfind(|(id, _)| *id != write_id).map_or(0, |(_, kept)| kept.files.len());
        let is_read = |file: &Arc<DataFile>| {
            self.private_pins.iter().any(|files| {
                own.is_none_or(|own| !Arc::ptr_eq(&own.files, files))
                    && files.iter().any(|entry| entry.file.id == file.id)
            })
        };
        let read = write.files.iter().rposition(is_read).map_or(0, |at| at + 1);
        write.files.get(saved.max(read)..).unwrap_or_default()
    }

    /// Counts a pin on the rows that a staged write shows of some of its files, which have one schema. `None` without files.
    pub(crate) fn pin_staged(&mut self, write_id: Uuid, files: &[Arc<DataFile>]) -> Option<VersionView> {
        let (write, schema) = (self.staged.get(&write_id)?, Arc::clone(&files.first()?.schema));
        let visible = files.iter().map(|file| write.visible_file(file, 0, &schema));
        let files: Arc<[VisibleFile]> = visible.filter(|entry| entry.rows() > 0).collect();
        let summary = Arc::new(summarize(&files, schema.columns()));
        let view = VersionView { schema, files, summary, private: true, ..self.current.clone() };
        self.pin_again(&view);
        Some(view)
    }

    /// Gives a staged write other files with the same rows, also for a savepoint that names it.
    pub(crate) fn replace_staged(&mut self, write_id: Uuid, mut write: Staged) {
        write.kept = self.discard(write_id).map(|former| former.kept).unwrap_or_default();
        let savepoints: Vec<Uuid> = write.kept.iter().map(|(id, _)| *id).collect();
        self.seal(write_id, write);
        self.keep(write_id, &savepoints);
    }

    /// The write that returns when this one is discarded, unless it could not be published any more.
    pub(crate) fn kept_before(&self, write_id: Uuid) -> Option<(Uuid, Staged)> {
        let write = self.staged.get(&write_id)?;
        let mut kept: Vec<_> = write.kept.iter().filter(|(id, _)| *id != write_id).cloned().collect();
        let (id, earlier) = kept.pop()?;
        self.check_deletes(&earlier.deletes, &earlier.files).ok()?;
        let files = write.files.get(..earlier.files.len())?.to_vec();
        Some((id, Staged { files, kept, ..Staged::clone(&earlier) }))
    }

    /// A version as a transaction sees it that has staged this write on it.
    pub(crate) fn with_staged(&self, base: &VersionView, write: &Staged) -> Result<VersionView, Refusal> {
        let mut hidden = self.moved.trace_back(&write.deletes, &base.files);
        if hidden.values().map(roaring::RoaringTreemap::len).sum::<u64>() != write.summary.deleted_rows {
            return Err("rows that it deletes have been replaced or deleted".to_owned());
        }
        let own = write.visible_files(base.generation, &base.schema);
        let mut files = Vec::with_capacity(base.files.len() + own.len());
        for entry in base.files.iter().filter(|_| write.mode != crate::WriteMode::Overwrite) {
            let Some(mut positions) = hidden.remove(&entry.file.id).filter(|rows| !rows.is_empty()) else {
                files.push(entry.clone());
                continue;
            };

            if let Some(deleted) = &entry.deleted {
                positions |= deleted.positions();
            }
            if positions.len() < entry.file.summary.rows {
                files.push(entry.clone().without(Some(Arc::new(DeletionVector::new(positions)))));
            }
        }

        files.extend(own.into_iter().filter(|entry| entry.rows() > 0));
        let summary = Arc::new(summarize(&files, base.schema.columns()));
        Ok(VersionView { files: files.into(), summary, private: true, ..base.clone() })
    }
}
