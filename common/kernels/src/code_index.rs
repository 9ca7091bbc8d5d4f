//! Maps the 64-bit codes of a join's keys to the first row that has each.
//!
//! Look-ups take no branch on the data, so the processor overlaps the cache misses of many rows.
use std::hint::{black_box, select_unpredictable};

use crate::dispatch::vectorized;

/// No row.
pub const NONE: u32 = u32::MAX;

/// Bytes per row of a large hash table.
const HASHED_BYTES: usize = 2 * (size_of::<Slot>() + 1);

/// Rows whose slots are fetched together, and stay in the first cache until they are used.
const GROUP: usize = 256;

/// Codes from `range` on are never stored.
pub struct CodeIndex {
    range: u64,
    layout: Layout,
}

/// The arrays end in an entry that finds nothing.
enum Layout {
    /// The first row for each code.
    Direct(Vec<u32>),
    /// A bit for each code, and the first row for each set bit. The rows are left out if they count up from 0.
    Ranked(Vec<Word>, Vec<u32>),
    /// Linear probing, at most half full. Each code sets a bit in the byte of its home slot, which rules out most misses.
    Hashed(Vec<Slot>, Vec<u8>),
}

#[derive(Clone, Copy, Default)]
struct Word {
    bits: u32,
    /// The set bits in earlier words.
    before: u32,
}

#[derive(Clone, Copy)]
#[repr(C, packed(4))]
struct Slot {
    code: u64,
    row: u32,
}

impl CodeIndex {
    /// Most bytes of an index, apart from what a small one spends on speed.
    pub fn estimate(rows: usize, range: u64) -> usize {
        ((rows * HASHED_BYTES) as u64).min(range / 4 + rows as u64 * 8) as usize
    }

    /// For at most `rows` codes. A small index may take `spare` bytes.
    pub fn new(rows: usize, range: u64, spare: usize) -> Self {
        let layout = if range <= (rows * 2).max((rows * 6).min(spare / 4)) as u64 + 1024 {
            Layout::Direct(vec![NONE; range as usize + 1])
        } else if range / 4 <= (rows * (HASHED_BYTES - 4)).max(spare.min(rows * 1024)) as u64 {
            Layout::Ranked(vec![Word::default(); range.div_ceil(32) as usize + 1], Vec::new())
        } else {
            // While the table stays in cache, more empty slots make misses cheaper.
            let slots = (rows * 2).max((rows * 8).min(1 << 14)) + 1;
            Layout::Hashed(vec![Slot { code: 0, row: NONE }; slots], vec![0; slots])
        };
        Self { range, layout }
    }

    /// Whether all codes must be [announced](Self::announce) before the first is inserted.
    pub fn needs_two_passes(&self) -> bool {
        matches!(self.layout, Layout::Ranked(..))
    }

    pub fn announce(&mut self, codes: &[u64]) {
        if let Layout::Ranked(words, _) = &mut self.layout {
            for code in codes.iter().filter(|code| **code < self.range) {
                words[(code / 32) as usize].bits |= 1 << (code % 32);
            }
        }
    }

    /// Stores each of `rows` whose code is new, and replaces the others by the row that came first, or by [`NONE`].
    pub fn insert(&mut self, codes: &[u64], rows: &mut [u32]) {
        vectorized!(insert(&mut self.layout, self.range, codes, rows));
    }

    /// Call it after the last insertion.
    pub fn finish(&mut self) {
        if let Layout::Ranked(_, first) = &mut self.layout
            && first.iter().zip(0_u32..).all(|(row, rank)| *row == rank || *row == NONE)
        {
            *first = Vec::new();
        }
    }

    /// Replaces `found` by the first row of each code, or [`NONE`].
    pub fn look_up(&self, codes: &[u64], found: &mut Vec<u32>) {
        found.resize(codes.len(), NONE);
        vectorized!(look_up(&self.layout, codes, found));
    }

    pub fn bytes(&self) -> usize {
        match &self.layout {
            Layout::Direct(first) => first.len() * 4,
            Layout::Ranked(words, first) => words.len() * size_of::<Word>() + first.len() * 4,
            Layout::Hashed(slots, marks) => slots.len() * size_of::<Slot>() + marks.len(),
        }
    }
}

#[inline(always)]
fn insert(layout: &mut Layout, range: u64, codes: &[u64], rows: &mut [u32]) {
    let keep_first = |first: &mut u32, row: u32| {
        *first = select_unpredictable(*first == NONE, row, *first);
        *first
    };
    match layout {
        Layout::Direct(first) => {
            for (code, row) in codes.iter().zip(rows) {
                *row = if *code < range { keep_first(&mut first[*code as usize], *row) } else { NONE };
            }
        }
        Layout::Ranked(words, first) => {
            if first.is_empty() {
                let mut total = 0;
                for word in words.iter_mut() {
                    word.before = total;
                    total += word.bits.count_ones();
                }
                *first = vec![NONE; total as usize + 1];
            }
            for (code, row) in codes.iter().zip(rows) {
                *row = if *code < range { keep_first(&mut first[rank(words, *code) as usize], *row) } else { NONE };
            }
        }
        Layout::Hashed(slots, marks) => {
            for (codes, rows) in codes.chunks(GROUP).zip(rows.chunks_mut(GROUP)) {
                let (homes, bits) = hash(slots, codes);
                for (home, bit) in homes[..codes.len()].iter().zip(bits) {
                    marks[*home as usize] |= bit;
                }
                prefetch(slots, &homes[..codes.len()]);
                for ((code, row), mut at) in codes.iter().copied().zip(rows).zip(homes) {
                    if code >= range {
                        *row = NONE;
                        continue;
                    }
                    while slots[at as usize].is_other(code) {
                        at = following(slots, at);
                    }
                    let mut first = slots[at as usize].row;
                    *row = keep_first(&mut first, *row);
                    slots[at as usize] = Slot { code, row: first };
                }
            }
        }
    }
}

#[inline(always)]
fn look_up(layout: &Layout, codes: &[u64], found: &mut [u32]) {
    match layout {
        Layout::Direct(first) => {
            for (found, code) in found.iter_mut().zip(codes) {
                *found = clamped(first, *code);
            }
        }
        Layout::Ranked(words, first) => {
            for (found, code) in found.iter_mut().zip(codes) {
                *found = rank(words, *code);
            }
            if !first.is_empty() {
                for found in found {
                    *found = clamped(first, u64::from(*found));
                }
            }
        }
        Layout::Hashed(slots, marks) => {
            let mut often_misses = true;
            for (codes, found) in codes.chunks(GROUP).zip(found.chunks_mut(GROUP)) {
                let (mut places, bits) = hash(slots, codes);
                let (mut open, mut count): ([u8; GROUP], _) = (std::array::from_fn(|row| row as u8), codes.len());
                if often_misses {
                    found.fill(NONE);
                    count = 0;
                    for (row, (home, bit)) in places[..codes.len()].iter().zip(bits).enumerate() {
                        open[count % GROUP] = row as u8;
                        count += usize::from(marks[*home as usize] & bit != 0);
                    }
                } else {
                    prefetch(slots, &places[..count]);
                }
                // Each round looks at one more slot for the rows that are still open.
                while count > 0 {
                    for at in 0..std::mem::take(&mut count) {
                        let row = usize::from(open[at % GROUP]);
                        let slot = slots[places[row] as usize];
                        found[row] = slot.row;
                        places[row] = following(slots, places[row]);
                        open[count % GROUP] = row as u8;
                        count += usize::from(slot.is_other(codes[row]));
                    }
                }
                often_misses = found.iter().filter(|row| **row == NONE).count() > GROUP / 3;
            }
        }
    }
}

impl Slot {
    #[inline(always)]
    fn is_other(self, wanted: u64) -> bool {
        let Self { code, row } = self;
        (row != NONE) & (code != wanted)
    }
}

/// The slots where the codes belong, and their bits.
#[inline(always)]
fn hash(slots: &[Slot], codes: &[u64]) -> ([u32; GROUP], [u8; GROUP]) {
    let (mut homes, mut bits) = ([0_u32; GROUP], [0_u8; GROUP]);
    for ((home, bit), code) in homes.iter_mut().zip(&mut bits).zip(codes) {
        let product = u128::from(*code) * 0x9e37_79b9_7f4a_7c15;
        let hash = (product as u64 ^ (product >> 64) as u64).wrapping_mul(0xd6e8_feb8_6659_fd93);
        *home = (((hash >> 32) * slots.len() as u64) >> 32) as u32;
        *bit = 1_u8 << ((hash >> 29) & 7);
    }
    (homes, bits)
}

/// In so short a loop, many cache misses overlap.
#[inline(always)]
fn prefetch(slots: &[Slot], homes: &[u32]) {
    if slots.len() > 1 << 15 {
        black_box(homes.iter().fold(0, |all, home| all ^ slots[*home as usize].row));
    }
}

#[inline(always)]
fn following(slots: &[Slot], at: u32) -> u32 {
    if at as usize + 1 == slots.len() { 0 } else { at + 1 }
}

#[inline(always)]
fn clamped<T: Copy>(entries: &[T], at: u64) -> T {
    let last = entries.len() as u64 - 1;
    entries[select_unpredictable(at < last, at, last) as usize]
}

#[inline(always)]
fn rank(words: &[Word], code: u64) -> u32 {
    let (word, bit) = (clamped(words, code / 32), 1_u32 << (code % 32));
    select_unpredictable(word.bits & bit != 0, word.before + (word.bits & (bit - 1)).count_ones(), NONE)
}

/// The least and the greatest value. Without values the first exceeds the second.
pub fn bounds(values: &[i64]) -> (i64, i64) {
    vectorized!({
        let (mut min, mut max) = (i64::MAX, i64::MIN);
        for value in values {
            (min, max) = (min.min(*value), max.max(*value));
        }
        (min, max)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::at_each_level;

    #[test]
    fn every_layout_finds_the_first_row() {
        for (stride, expected) in [(1, "direct"), (30, "ranked"), (1 << 40, "hashed")] {
            let ascending: Vec<u64> = (0..700).map(|n| n * stride).collect();
            let repeated: Vec<u64> = (0..700).map(|n| n * n % 750 * stride).collect();
            let probes: Vec<u64> = (0..1600).map(|n| n / 2 * stride + n % 2).chain([u64::MAX]).collect();
            for codes in [ascending, repeated] {
                let range = 700 * stride;
                let first = |code: &u64| codes.iter().position(|other| other == code && *code < range);
                let firsts = |of: &[u64]| of.iter().map(|c| first(c).map_or(NONE, |at| at as u32)).collect::<Vec<_>>();
                at_each_level(|| {
                    let (mut index, mut rows) = (CodeIndex::new(700, range, 0), (0..700).collect::<Vec<u32>>());
                    let layout = match index.layout {
                        Layout::Direct(_) => "direct",
                        Layout::Ranked(..) => "ranked",
                        Layout::Hashed(..) => "hashed",
                    };
                    assert_eq!(layout, expected);
                    index.announce(&codes);
                    index.insert(&codes, &mut rows);
                    assert_eq!(rows, firsts(&codes));
                    index.finish();
                    index.look_up(&probes, &mut rows);
                    assert_eq!(rows, firsts(&probes));
                    index.look_up(&codes, &mut rows);
                    assert_eq!(rows, firsts(&codes));
                });
            }
        }
    }

    #[test]
    fn bounds_are_the_extremes() {
        let values: Vec<i64> = (0..101).map(|n| n * 37 % 101 - 50).collect();
        at_each_level(|| assert_eq!([bounds(&values), bounds(&[])], [(-50, 50), (i64::MAX, i64::MIN)]));
    }
}
