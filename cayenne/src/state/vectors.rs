//! The deletion vectors that one file has had. Only the newest is kept whole; an older one is kept as its difference from
//! the next, and rebuilt when a version that has it is pinned. So retained versions cost about what their commits deleted.

use std::sync::Arc;

use roaring::RoaringTreemap;

use super::Lifetime;
use crate::format::deletion_vector::DeletionVector;

/// Up to this many positions, a list is about as small as a bitmap with its fixed costs, or smaller.
const MOST_LISTED: u64 = 128;

/// The positions that exactly one of two vectors has.
#[derive(Debug)]
enum Difference {
    List(Box<[u64]>),
    Bitmap(RoaringTreemap),
}

impl Difference {
    fn new(positions: &RoaringTreemap) -> Self {
        if positions.len() <= MOST_LISTED {
            Self::List(positions.iter().collect())
        } else {
            // A copy, since the result of an operation may keep the capacity of its operands.
            Self::Bitmap(positions.clone())
        }
    }

    /// Turns either of the two vectors into the other.
    fn apply(&self, positions: &mut RoaringTreemap) {
        match self {
            Self::List(list) => {
                for &position in list {
                    if !positions.remove(position) {
                        positions.insert(position);
                    }
                }
            }
            Self::Bitmap(bitmap) => *positions ^= bitmap,
        }
    }
}

#[derive(Debug)]
struct Superseded {
    lifetime: Lifetime,
    rows: u64,
    from_next: Difference,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct VectorHistory {
    /// Oldest first.
    older: Vec<Superseded>,
    newest: Option<(Arc<DeletionVector>, Lifetime)>,
}

impl VectorHistory {
    /// Adds a vector that is newer than all others. Its `difference` from the newest saves comparing the two.
    pub(crate) fn push(
        &mut self,
        vector: Arc<DeletionVector>,
        lifetime: Lifetime,
        difference: Option<&RoaringTreemap>,
    ) {
        if let Some((before, lifetime)) = self.newest.take() {
            let from_next = match difference {
                Some(difference) => Difference::new(difference),
                None => Difference::new(&(before.positions() ^ vector.positions())),
            };
            self.older.push(Superseded { lifetime, rows: before.rows(), from_next });
        }
        self.newest = Some((vector, lifetime));
    }

    pub(crate) fn newest(&self) -> Option<&DeletionVector> {
        self.newest.as_ref().map(|(newest, _)| newest.as_ref())
    }

    /// The newest vector is not part of this generation or of later ones.
    pub(super) fn end(&mut self, generation: u64) {
        if let Some((_, lifetime)) = &mut self.newest {
            lifetime.removed.get_or_insert(generation);
        }
    }

    /// Of all vectors, oldest first.
    pub(super) fn lifetimes(&self) -> impl Iterator<Item = Lifetime> {
        self.older.iter().map(|entry| entry.lifetime).chain(self.newest.as_ref().map(|(_, lifetime)| *lifetime))
    }

    /// The vector of a generation.
    pub(super) fn at(&self, generation: u64) -> Option<Arc<DeletionVector>> {
        let (newest, lifetime) = self.newest.as_ref()?;
        if lifetime.covers(generation) {
            return Some(Arc::clone(newest));
        }
        let index = self.older.iter().rposition(|entry| entry.lifetime.covers(generation))?;
        let mut positions = newest.positions().clone();
        for entry in self.older[index..].iter().rev() {
            entry.from_next.apply(&mut positions);
        }
        Some(Arc::new(DeletionVector::new(positions)))
    }

    /// How many rows that vector deletes.
    pub(super) fn rows_at(&self, generation: u64) -> u64 {
        match &self.newest {
            Some((newest, lifetime)) if lifetime.covers(generation) => newest.rows(),
            _ => self.older.iter().find(|entry| entry.lifetime.covers(generation)).map_or(0, |entry| entry.rows),
        }
    }

    /// How many rows the newest vector deletes.
    pub(super) fn newest_rows(&self) -> u64 {
        self.newest().map_or(0, DeletionVector::rows)
    }

    /// Drops the superseded vectors that are not needed, and returns the generations that added them. The newest one stays
    /// with its file: what the file's row says is checked against it.
    pub(super) fn expire(&mut self, is_needed: impl Fn(Lifetime) -> bool) -> Vec<u64> {
        let mut dropped = Vec::new();
        if self.older.iter().all(|entry| is_needed(entry.lifetime)) {
            return dropped;
        }
        let mut entries = std::mem::take(&mut self.older).into_iter().peekable();
        while let Some(mut entry) = entries.next() {
            if !is_needed(entry.lifetime) {
                dropped.push(entry.lifetime.added);
                continue;
            }
            // Its difference must now reach to the next vector that stays.
            let mut gap: Option<RoaringTreemap> = None;
            while let Some(next) = entries.next_if(|next| !is_needed(next.lifetime)) {
                next.from_next.apply(gap.get_or_insert_default());
                dropped.push(next.lifetime.added);
            }
            if let Some(mut gap) = gap {
                entry.from_next.apply(&mut gap);
                entry.from_next = Difference::new(&gap);
            }
            self.older.push(entry);
        }
        dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Vectors that each delete so many more rows, added in generations 2, 4, 6 and so on.
    fn history(steps: &[u64]) -> (VectorHistory, Vec<RoaringTreemap>) {
        let (mut history, mut all, mut positions) = (VectorHistory::default(), Vec::new(), RoaringTreemap::new());
        for (generation, step) in (2..).step_by(2).zip(steps) {
            let first = positions.len();
            positions.extend((first..first + step).map(|row| row * 7919 % 70_001));
            history.end(generation);
            history.push(Arc::new(DeletionVector::new(positions.clone())), Lifetime::from(generation), None);
            all.push(positions.clone());
        }
        (history, all)
    }

    #[test]
    fn every_retained_vector_is_rebuilt_whichever_others_expire() {
        for kept in 0..32_u64 {
            let (mut history, all) = history(&[3, 100, 100, 4500, 1, 200]);
            history.end(14);
            let stays = |added: u64| added == 12 || kept & (1 << (added / 2 - 1)) != 0;
            let dropped = history.expire(|lifetime| stays(lifetime.added));
            assert_eq!(dropped, (2..=12).step_by(2).filter(|added| !stays(*added)).collect::<Vec<u64>>());
            for generation in 0..16_u64 {
                let added = generation / 2 * 2;
                let there = (2..=12).contains(&added) && stays(added);
                let expected = there.then(|| &all[added as usize / 2 - 1]);
                let found = history.at(generation);
                assert_eq!(found.as_deref().map(DeletionVector::positions), expected, "{kept:b} at {generation}");
                assert_eq!(history.rows_at(generation), expected.map_or(0, RoaringTreemap::len));
            }
            assert_eq!(history.newest_rows(), 4904);
        }
    }

    #[test]
    fn a_superseded_vector_keeps_only_what_the_next_commit_deleted() {
        let (history, _) = history(&[5000, 60, 60, 60]);
        assert_eq!(history.older.len(), 3);
        for entry in &history.older {
            assert!(matches!(&entry.from_next, Difference::List(list) if list.len() == 60));
        }
    }
}
