//! Where rows went that a rewriting has moved. A write that read the former files, and deletes
//! rows by their positions there, follows them instead of conflicting with a rewriting that changed nothing.
//!
//! Kept in memory only: no write that is not sealed outlives the process, and the files of a sealed one are not rewritten.

pub(crate) mod lineage;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use roaring::RoaringTreemap;
use uuid::Uuid;

use super::row_map::RowMap;
use super::{Deletes, VisibleFile};
use crate::file::data_file::DataFile;
use crate::format::deletion_vector::DeletionVector;

/// Rows are traced back through so many rewritings; beyond, a transaction conflicts.
const MOST_STEPS: usize = 128;

/// By the file that was rewritten.
#[derive(Debug, Default)]
pub(crate) struct MovedRows(HashMap<Uuid, Moved>);

#[derive(Debug, Clone)]
struct Moved {
    /// Rows of the file, and those that were deleted and left behind.
    rows: u64,
    left: Option<Arc<DeletionVector>>,
    /// How many rows of other files were read before its own.
    offset: u64,
    /// Unless rows were written as they were read.
    sorted: Option<Arc<RowMap>>,
    /// The new files in order, with their rows.
    into: Arc<[(Uuid, u64)]>,
    /// The new file was derived: the rows that were left behind keep their places in it.
    in_place: bool,
}

impl Moved {
    /// How many of the rows before a position were written.
    fn written_before(&self, position: u64) -> u64 {
        if self.in_place {
            return position;
        }
        position - self.left.as_ref().zip(position.checked_sub(1)).map_or(0, |(left, last)| left.positions().rank(last))
    }

    fn forward(&self, position: u64) -> Option<(Uuid, u64)> {
        if self.left.as_ref().is_some_and(|left| left.positions().contains(position)) {
            return None;
        }
        let mut rest = self.offset + self.written_before(position);
        if let Some(sorted) = &self.sorted {
            rest = sorted.place(rest)?;
        }
        for (file, rows) in self.into.iter() {
            if rest < *rows {
                return Some((*file, rest));
            }
            rest -= rows;
        }
        None
    }

    /// The positions in this file of the rows that are at these ascending places among all that were written.
    fn positions_of(&self, places: Vec<u64>) -> RoaringTreemap {
        let numbers = match &self.sorted {
            Some(sorted) => sorted.numbers_at(&places, self.offset..self.offset + self.written_before(self.rows)),
            None => places,
        };
        numbers.into_iter().filter_map(|number| self.back(number)).collect()
    }

    /// The position of the row that was read as this number of all, if it is of this file.
    fn back(&self, number: u64) -> Option<u64> {
        let own = number.checked_sub(self.offset).filter(|own| *own < self.written_before(self.rows))?;
        let (mut low, mut high) = (own, self.rows - 1);
        while low < high {
            let middle = low.midpoint(high);
            if self.written_before(middle + 1) > own { high = middle } else { low = middle + 1 }
        }
        self.left.as_ref().is_none_or(|left| !left.positions().contains(low)).then_some(low)
    }
}

impl MovedRows {
    /// The visible rows of `from` are those of `into`: in their order, or as they were `sorted`.
    pub(crate) fn new<'a>(
        from: impl Iterator<Item = &'a VisibleFile>,
        into: &[Arc<DataFile>],
        sorted: Option<&Arc<RowMap>>,
    ) -> Self {
        let into: Arc<[(Uuid, u64)]> = into.iter().map(|file| (file.id, file.summary.rows)).collect();
        let (mut all, mut offset) = (HashMap::new(), 0);
        for entry in from {
            let (rows, left) = (entry.file.summary.rows, entry.deleted.clone());
            let moved = Moved { rows, left, offset, sorted: sorted.cloned(), into: Arc::clone(&into), in_place: false };
            all.insert(entry.file.id, moved);
            offset += entry.rows();
        }
        Self(all)
    }

    /// Takes in the moves of a later rewriting.
    pub(crate) fn add(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    /// The rows of the new files that were deleted in the former ones between two views. `None` if that cannot be said.
    pub(crate) fn deleted_between(&self, read: &[VisibleFile], now: &[VisibleFile]) -> Option<Deletes> {
        let mut deletes = Deletes::new();
        for before in read.iter().filter(|entry| self.0.contains_key(&entry.file.id)) {
            let after = now.iter().find(|entry| entry.file.id == before.file.id)?;
            let rows = after.deleted_since(before);
            if !rows.is_empty() {
                deletes.insert(before.file.id, DeletionVector::new(rows));
            }
        }
        self.follow(&mut deletes);
        deletes.keys().all(|file| !self.0.contains_key(file)).then_some(deletes)
    }

    /// Gives rows their present names. Nothing is changed if one of them was deleted before it could move: that is a conflict.
    pub(crate) fn follow(&self, deletes: &mut Deletes) {
        if !deletes.keys().any(|file| self.0.contains_key(file)) {
            return;
        }
        let mut now: HashMap<Uuid, RoaringTreemap> = HashMap::new();
        for mut name in deletes.iter().flat_map(|(file, rows)| rows.positions().iter().map(|row| (*file, row))) {
            while let Some(moved) = self.0.get(&name.0) {
                let Some(next) = moved.forward(name.1) else { return };
                name = next;
            }
            if !now.entry(name.0).or_default().insert(name.1) {
                return;
            }
        }
        *deletes = now.into_iter().map(|(file, rows)| (file, DeletionVector::new(rows))).collect();
    }

    /// The same rows by their names in former files; those that these do not have are left out.
    pub(crate) fn trace_back(&self, deletes: &Deletes, files: &[VisibleFile]) -> HashMap<Uuid, RoaringTreemap> {
        let mut known = HashMap::new();
        files
            .iter()
            .map(|entry| (entry.file.id, self.named_in(entry.file.id, deletes, &mut known, MOST_STEPS)))
            .collect()
    }

    fn named_in(
        &self,
        file: Uuid,
        deletes: &Deletes,
        known: &mut HashMap<Uuid, RoaringTreemap>,
        steps: usize,
    ) -> RoaringTreemap {
        if let Some(rows) = known.get(&file).or(deletes.get(&file).map(DeletionVector::positions)) {
            return rows.clone();
        }
        let Some(moved) = self.0.get(&file).filter(|_| steps > 0) else { return RoaringTreemap::new() };
        let (mut places, mut before) = (Vec::new(), 0_u64);
        for (next, count) in moved.into.iter() {
            places.extend(self.named_in(*next, deletes, known, steps - 1).iter().map(|row| before + row));
            before += count;
        }
        let rows = moved.positions_of(places);
        known.insert(file, rows.clone());
        rows
    }

    /// A derived file has these rows of a former one, unchanged and at the same positions.
    pub(super) fn note_in_place(&mut self, former: Uuid, derived: &DataFile, carried: RoaringTreemap) {
        let (rows, left) = (derived.summary.rows, DeletionVector::new(super::carry::all_rows(derived) - carried));
        let into: Arc<[(Uuid, u64)]> = Arc::new([(derived.id, rows)]);
        let moved = Moved { rows, left: Some(Arc::new(left)), offset: 0, sorted: None, into, in_place: true };
        self.0.insert(former, moved);
    }

    /// Forgets the ways that begin at none of these files.
    pub(super) fn keep_from(&mut self, mut files: Vec<Uuid>) {
        let mut needed = HashSet::new();
        while let Some(file) = files.pop() {
            if let Some(moved) = self.0.get(&file).filter(|_| needed.insert(file)) {
                files.extend(moved.into.iter().map(|(next, _)| *next));
            }
        }
        self.0.retain(|file, _| needed.contains(file));
    }

    /// A file is back, as a replica takes it over: its rows are where they were.
    pub(super) fn forget(&mut self, file: Uuid) {
        self.0.remove(&file);
    }
}
