//! Finds the rows of a group whose coordinates lie in given ranges: the index of range joins.
//!
//! Within its group a row has a position, in the order of the first coordinate or of a k-d tree. A tree of bounding boxes
//! covers the positions. A search runs backwards, from the greatest first coordinate in range, and skips the boxes that
//! it does not touch. With one range and one further bound it takes logarithmic time for each row that it finds.
mod order;
mod scan;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

pub use self::{
    order::{Builder, Entry, sort_step},
    scan::{Pairs, Scan},
};

/// The least and the greatest value.
pub type Bounds = [i64; 2];

/// A box covers `1 << FAN_BITS` positions or smaller boxes.
const FAN_BITS: usize = 3;

#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The order of a k-d tree, for more bounds than a sort can serve.
    pub kd_order: bool,
    /// For [`Scan::unmatched_pairs`].
    pub removable: bool,
    /// Other indexes follow it in a [`Scan`], and must not repeat its pairs.
    pub is_followed: bool,
}

pub struct Points {
    /// The first position of each group, and the end.
    starts: Vec<u32>,
    /// The row at each position.
    rows: Vec<u32>,
    /// The position of each row, if it [is followed](Options::is_followed).
    positions: Vec<u32>,
    /// The coordinates at each position.
    columns: Vec<Vec<i64>>,
    /// By the first coordinate.
    is_sorted: bool,
    /// If sorted, the greatest second coordinate of a group up to each position. It ends most searches at once.
    reach: Vec<i64>,
    /// For each complete box, whether it has rows, and then its bounds. The smallest boxes come first.
    levels: Vec<Vec<AtomicI64>>,
    /// By position, if [removable](Options::removable).
    removed: Vec<AtomicBool>,
}

impl Points {
    /// Most bytes per row while an index is built.
    pub fn row_bytes(dimensions: usize) -> usize {
        32 + 12 * dimensions
    }

    pub fn bytes(&self) -> usize {
        let boxes: usize = self.levels.iter().map(Vec::len).sum();
        (self.starts.len() + self.rows.len() + self.positions.len()) * 4
            + (self.columns.len() * self.rows.len() + self.reach.len() + boxes) * 8
            + self.removed.len()
    }

    fn box_width(&self) -> usize {
        1 + 2 * self.columns.len()
    }

    fn box_at(&self, level: usize, number: usize) -> &[AtomicI64] {
        &self.levels[level][number * self.box_width()..][..self.box_width()]
    }

    #[inline]
    fn touches(&self, level: usize, number: usize, ranges: &[Bounds]) -> bool {
        let cells = self.box_at(level, number);
        let overlaps = |(at, [low, high]): (usize, &Bounds)| {
            cells[1 + 2 * at].load(Relaxed) <= *high && cells[2 + 2 * at].load(Relaxed) >= *low
        };
        cells[0].load(Relaxed) != 0 && ranges.iter().enumerate().all(overlaps)
    }

    #[inline]
    fn is_within(&self, position: usize, ranges: &[Bounds]) -> bool {
        self.columns.iter().zip(ranges).all(|(column, [low, high])| (*low..=*high).contains(&column[position]))
    }

    fn is_removed(&self, position: usize) -> bool {
        self.removed.get(position).is_some_and(|removed| removed.load(Relaxed))
    }

    /// Computes a box from what it covers. Returns whether it changed.
    fn refresh(&self, level: usize, number: usize) -> bool {
        let mut changed = false;
        for (at, cell) in self.box_at(level, number).iter().enumerate() {
            let covered = (number << FAN_BITS)..((number + 1) << FAN_BITS);
            let values = covered.filter_map(|child| match level {
                0 if self.is_removed(child) => None,
                0 if at == 0 => Some(1),
                0 => Some(self.columns[(at - 1) / 2][child]),
                _ => Some(self.box_at(level - 1, child)[at].load(Relaxed)),
            });
            let value = match at {
                0 => values.fold(0, i64::max),
                _ if at & 1 == 1 => values.fold(i64::MAX, i64::min),
                _ => values.fold(i64::MIN, i64::max),
            };
            changed |= cell.load(Relaxed) != value;
            cell.store(value, Relaxed);
        }
        changed
    }

    /// Streams may race here: boxes only shrink, so one that is computed from stale values is merely too large.
    fn remove(&self, position: usize) {
        if self.is_removed(position) {
            return;
        }
        self.removed[position].store(true, Relaxed);
        for level in 0..self.levels.len() {
            let shift = FAN_BITS * (level + 1);
            if position >> shift == self.rows.len() >> shift || !self.refresh(level, position >> shift) {
                break;
            }
        }
    }
}
