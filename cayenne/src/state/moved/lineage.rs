//! The rows that only one of two views has, where a row that was moved to another file counts as the same row.
//!
//! The work is proportional to the rows that differ, and no file is read.

use std::collections::{HashMap, HashSet};

use roaring::RoaringTreemap;
use uuid::Uuid;

use super::{MOST_STEPS, Moved, MovedRows};
use crate::state::{State, VisibleFile};

/// Some visible rows of a file.
#[derive(Debug)]
pub(crate) struct FileRows<'a> {
    pub(crate) entry: &'a VisibleFile,
    /// `None` for all of them.
    pub(crate) positions: Option<RoaringTreemap>,
}

impl FileRows<'_> {
    pub(crate) fn count(&self) -> u64 {
        self.positions.as_ref().map_or_else(|| self.entry.rows(), RoaringTreemap::len)
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct RowDifference<'a> {
    pub(crate) removed: Vec<FileRows<'a>>,
    pub(crate) added: Vec<FileRows<'a>>,
}

impl State {
    /// The files that no write has published, and of which it is not known where their rows came from.
    pub(crate) fn untraced_rewrites(&self) -> HashSet<Uuid> {
        // Only a publication follows the last generation of a version.
        let publications: HashSet<u64> = self.versions.values().map(|version| version.generation + 1).collect();
        let traced: HashSet<Uuid> = self.moved.0.values().flat_map(|moved| moved.into.iter()).map(|to| to.0).collect();
        let rewritten = self.files.iter().filter(|entry| !publications.contains(&entry.lifetime.added));
        rewritten.map(|entry| entry.file.id).filter(|file| !traced.contains(file)).collect()
    }
}

impl MovedRows {
    /// The moves that lead from the files of one view towards those of a later one.
    pub(crate) fn between(&self, before: &[VisibleFile], after: &[VisibleFile]) -> Self {
        let kept: HashSet<Uuid> = after.iter().map(|entry| entry.file.id).collect();
        let mut open: Vec<Uuid> = before.iter().map(|entry| entry.file.id).collect();
        let mut found = HashMap::new();
        while let Some(file) = open.pop() {
            if let Some(moved) = self.0.get(&file).filter(|_| !kept.contains(&file) && !found.contains_key(&file)) {
                open.extend(moved.into.iter().map(|(next, _)| *next));
                found.insert(file, moved.clone());
            }
        }
        Self(found)
    }

    /// To be called on the result of [`between`](Self::between). A row whose move is not known is both removed and added.
    pub(crate) fn difference<'a>(&self, before: &'a [VisibleFile], after: &'a [VisibleFile]) -> RowDifference<'a> {
        let kept = |files: &[VisibleFile], others: &[FileRows<'_>]| {
            files.iter().map(VisibleFile::rows).sum::<u64>() - others.iter().map(FileRows::count).sum::<u64>()
        };
        let traced = Tracer::new(&self.0, before, after).difference(before, after);
        traced
            .filter(|found| kept(before, &found.removed) == kept(after, &found.added))
            .or_else(|| Tracer::new(&HashMap::new(), before, after).difference(before, after))
            .unwrap_or_default()
    }
}

struct Tracer<'t> {
    moves: &'t HashMap<Uuid, Moved>,
    before: HashMap<Uuid, &'t VisibleFile>,
    after: HashMap<Uuid, &'t VisibleFile>,
    /// The files that were rewritten into a file.
    sources: HashMap<Uuid, Vec<(Uuid, &'t Moved)>>,
    lost: HashMap<Uuid, RoaringTreemap>,
    fresh: HashMap<Uuid, RoaringTreemap>,
}

impl<'t> Tracer<'t> {
    fn new(moves: &'t HashMap<Uuid, Moved>, before: &'t [VisibleFile], after: &'t [VisibleFile]) -> Self {
        let mut sources: HashMap<Uuid, Vec<(Uuid, &'t Moved)>> = HashMap::new();
        for (file, moved) in moves {
            for (next, _) in moved.into.iter() {
                sources.entry(*next).or_default().push((*file, moved));
            }
        }
        Self {
            moves,
            before: before.iter().map(|entry| (entry.file.id, entry)).collect(),
            after: after.iter().map(|entry| (entry.file.id, entry)).collect(),
            sources,
            lost: HashMap::new(),
            fresh: HashMap::new(),
        }
    }

    /// `None` if rows have moved too often.
    fn difference<'a>(mut self, before: &'a [VisibleFile], after: &'a [VisibleFile]) -> Option<RowDifference<'a>> {
        let is_same = |entry: &VisibleFile, others: &HashMap<Uuid, &VisibleFile>| {
            others.get(&entry.file.id).is_some_and(|other| other.deleted == entry.deleted)
        };
        let mut found = RowDifference::default();
        for entry in before {
            if !is_same(entry, &self.after) {
                found.removed.extend(visible(entry, self.lost(entry.file.id, entry.file.summary.rows, MOST_STEPS)?));
            }
        }
        for entry in after {
            if !is_same(entry, &self.before) {
                found.added.extend(visible(entry, self.fresh(entry.file.id, entry.file.summary.rows, MOST_STEPS)?));
            }
        }
        Some(found)
    }

    /// The positions in a file of the rows that the later view does not show anywhere.
    fn lost(&mut self, file: Uuid, rows: u64, steps: usize) -> Option<RoaringTreemap> {
        if let Some(known) = self.after.get(&file).copied().map(deleted).or_else(|| self.lost.get(&file).cloned()) {
            return Some(known);
        }
        let moves = self.moves;
        let Some(moved) = moves.get(&file) else { return Some(first(rows)) };
        let mut gone = Vec::new();
        for (next, count) in moved.into.iter() {
            gone.push((self.lost(*next, *count, steps.checked_sub(1)?)?, *count));
        }
        let mut lost = if gone.iter().all(|(positions, count)| positions.len() == *count) {
            first(rows)
        } else if moved.in_place {
            gone.pop()?.0
        } else {
            let (mut places, mut start) = (Vec::new(), 0_u64);
            for (positions, count) in &gone {
                places.extend(positions.iter().map(|row| start + row));
                start += count;
            }
            moved.positions_of(places)
        };
        if let Some(left) = moved.left.as_ref().filter(|_| lost.len() < rows) {
            lost |= left.positions();
        }
        self.lost.insert(file, lost.clone());
        Some(lost)
    }

    /// The positions in a file of the rows that the earlier view does not show anywhere.
    fn fresh(&mut self, file: Uuid, rows: u64, steps: usize) -> Option<RoaringTreemap> {
        if let Some(known) = self.before.get(&file).copied().map(deleted).or_else(|| self.fresh.get(&file).cloned()) {
            return Some(known);
        }
        let Some(sources) = self.sources.get(&file).cloned() else { return Some(first(rows)) };
        let (&(former, rewrite), steps) = (sources.first()?, steps.checked_sub(1)?);
        if rewrite.in_place {
            let mut fresh = self.fresh(former, rewrite.rows, steps)?;
            if let Some(left) = &rewrite.left {
                fresh |= left.positions();
            }
            return Some(fresh);
        }
        // Rows of other files than these were added after the earlier view.
        let mut numbers = first(rewrite.into.iter().map(|(_, count)| *count).sum());
        for (source, moved) in &sources {
            numbers.remove_range(moved.offset..moved.offset + moved.written_before(moved.rows));
            let mut own = self.fresh(*source, moved.rows, steps)?;
            if let Some(left) = &moved.left {
                own -= left.positions();
            }
            numbers.extend(own.iter().map(|row| moved.offset + moved.written_before(row)));
        }
        let places = match &rewrite.sorted {
            Some(sorted) => numbers.iter().map(|number| sorted.place(number)).collect::<Option<RoaringTreemap>>()?,
            None => numbers,
        };
        let (mut places, mut start) = (places.iter().peekable(), 0_u64);
        for (next, count) in rewrite.into.iter() {
            let end = start + count;
            let own = std::iter::from_fn(|| places.next_if(|place| *place < end)).map(|place| place - start);
            self.fresh.insert(*next, own.collect());
            start = end;
        }
        self.fresh.get(&file).cloned()
    }
}

fn first(rows: u64) -> RoaringTreemap {
    let mut all = RoaringTreemap::new();
    all.insert_range(0..rows);
    all
}

fn deleted(entry: &VisibleFile) -> RoaringTreemap {
    entry.deleted.as_ref().map(|vector| vector.positions().clone()).unwrap_or_default()
}

/// Those of the positions that are not deleted, if there are any.
fn visible(entry: &VisibleFile, mut positions: RoaringTreemap) -> Option<FileRows<'_>> {
    if positions.len() == entry.file.summary.rows {
        return (entry.rows() > 0).then_some(FileRows { entry, positions: None });
    }
    if let Some(vector) = &entry.deleted {
        positions -= vector.positions();
    }
    (!positions.is_empty()).then_some(FileRows { entry, positions: Some(positions) })
}
