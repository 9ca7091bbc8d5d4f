//! An update that has derived a file carries the former file's other rows over, so that the former file can go.
//!
//! Until it is recorded, such a write deletes only the rows that it updates, and hides all others in the derived file. That is
//! right whatever others do. Carrying adds the former file's other rows to its deletes, and shows them in the derived file.
//! Then it conflicts with every delete in that file, so it is done only where no transaction can lose by it:
//!
//! | another write that deletes other rows of the file | outcome |
//! |---|---|
//! | is published, or staged, or is a transaction's and being finished | Its rows stay deleted, or nothing is carried |
//! | is finished after the update is published | It follows its rows: see [`moved`](super::moved) |
//! | is finished in between, in a transaction | It waits for the update, and then follows its rows |
//! | is finished in between, otherwise | The later one to commit conflicts, and its statement runs again |

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roaring::{RoaringBitmap, RoaringTreemap};
use uuid::Uuid;

use super::change::summarize;
use super::{Staged, State, VersionView, VisibleFile};
use crate::file::data_file::DataFile;
use crate::format::deletion_vector::DeletionVector;
use crate::schema::TableSchema;

/// Transactions wait for a write no longer than this after it was recorded: its scheduler may be gone.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// Only in memory: after a restart, a write that carries rows is like any other.
#[derive(Debug, Default)]
pub(super) struct Carriers {
    by_write: HashMap<Uuid, Carrier>,
    /// Statements of transactions that are being finished, as long as they have a writer.
    finishing: HashSet<Uuid>,
}

#[derive(Debug)]
struct Carrier {
    since: Instant,
    /// The former file, the derived one, and the carried rows.
    files: Vec<(Uuid, Arc<DataFile>, RoaringTreemap)>,
}

/// All positions of a file.
pub(crate) fn all_rows(file: &DataFile) -> RoaringTreemap {
    let mut all = RoaringTreemap::new();
    all.insert_range(0..file.summary.rows);
    all
}

/// The same without runs: roaring subtracts and unites those one at a time, and moves all later ones for each.
fn all_bits(file: &DataFile) -> RoaringTreemap {
    let mut all = RoaringBitmap::new();
    // Files end before their positions need more bits.
    all.insert_range(0..file.summary.rows as u32);
    all.remove_run_compression();
    RoaringTreemap::from_bitmaps([(0, all)])
}

impl State {
    /// Counts a pin that keeps a published or staged file, whichever version has it. The view shows all its rows in `schema`.
    pub(crate) fn pin_file(&mut self, id: Uuid, schema: &Arc<TableSchema>) -> Option<VersionView> {
        let (file, removed) = match self.files.iter().rfind(|entry| entry.file.id == id) {
            Some(entry) => (&entry.file, entry.lifetime.removed),
            None => (self.staged_file(id)?, None),
        };
        let files: Arc<[VisibleFile]> = Arc::new([VisibleFile::new(file, 0, schema)]);
        let view = VersionView {
            generation: removed.map_or(self.current.generation, |removed| removed - 1),
            schema: Arc::clone(schema),
            summary: Arc::new(summarize(&files, schema.columns())),
            files,
            private: true,
            ..self.current.clone()
        };
        self.pin_again(&view);
        Some(view)
    }

    /// A file as the current version shows it.
    pub(crate) fn visible_file(&self, id: Uuid) -> Option<&VisibleFile> {
        self.current.files.iter().find(|entry| entry.file.id == id)
    }

    /// Whether a write that is recorded now could carry over the rows of a file.
    pub(crate) fn can_carry(&self, file: Uuid) -> bool {
        self.visible_file(file).is_some()
            && self.staged.values().all(|write| !write.deletes.contains_key(&file))
            && self.carriers.finishing.is_disjoint(&self.writing)
    }

    /// See the module. The write's deletes are checked, and the metastore stays locked until it is recorded.
    pub(crate) fn carry_other_rows(&mut self, write_id: Uuid, write: &mut Staged) {
        self.carriers.by_write.retain(|id, _| self.staged.contains_key(id));
        let mut files = Vec::new();
        for file in &write.files {
            let Some(origin) = file.origin.get() else { continue };
            let (Some(former), Some(deleted)) = (self.visible_file(origin.file), write.deletes.get(&origin.file))
            else {
                continue;
            };
            let mut others = all_bits(file) - deleted.positions();
            if let Some(gone) = &former.deleted {
                others -= gone.positions();
            }
            if !others.is_empty() {
                if !origin.may_carry || !self.can_carry(origin.file) {
                    continue;
                }
                let mut deleted = deleted.positions() | &others;
                deleted.optimize();
                write.deletes.insert(origin.file, DeletionVector::new(deleted));
                let hidden = write.deletes.remove(&file.id).map(|hidden| hidden.positions() - &others);
                if let Some(hidden) = hidden.filter(|hidden| !hidden.is_empty()) {
                    write.deletes.insert(file.id, DeletionVector::new(hidden));
                }
                let (summary, rows) = (&mut write.summary, others.len());
                summary.data.rows += rows;
                summary.data.deleted_rows -= rows;
                summary.deleted_rows += rows;
                if let Some(counts) = &mut summary.keys {
                    counts.inserted += rows;
                    counts.superseded -= rows;
                }
                files.push((origin.file, Arc::clone(file), others));
            }
            origin.is_superseded.store(true, Ordering::SeqCst);
        }
        if !files.is_empty() {
            self.carriers.by_write.insert(write_id, Carrier { since: Instant::now(), files });
        }
    }

    /// A statement of a transaction is about to be recorded. Returns whether it is to wait for a write that carries rows.
    /// No write begins to carry any until the statement's writer is gone.
    pub(crate) fn awaits_carrier(&mut self, write_id: Uuid) -> bool {
        self.carriers.finishing.retain(|id| self.writing.contains(id));
        self.carriers.finishing.insert(write_id);
        self.carriers.by_write.iter().any(|(id, carrier)| {
            (self.staged.contains_key(id) || self.writing.contains(id)) && carrier.since.elapsed() < LONGEST_WAIT
        })
    }

    /// A write is published: the rows that it has carried can be followed.
    pub(super) fn note_carried(&mut self, write_id: Uuid) {
        for (former, derived, rows) in
            self.carriers.by_write.remove(&write_id).into_iter().flat_map(|write| write.files)
        {
            self.moved.note_in_place(former, &derived, rows);
        }
    }
}
