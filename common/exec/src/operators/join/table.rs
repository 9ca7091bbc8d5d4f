//! The index over a build side's keys. It finds the first row with a key; rows with equal keys are chained in their order.
use arrow::{
    array::{Array, ArrayRef, DynComparator, make_comparator},
    buffer::NullBuffer,
    compute::SortOptions,
};
use datafusion::{
    common::hash_utils::{RandomState, create_hashes},
    error::Result,
};

use super::codes::Packing;

/// No row.
pub(super) const NONE: u32 = u32::MAX;

/// Most rows of one table.
pub(super) const MAX_ROWS: usize = 1 << 30;

/// Most bytes per row while a table is built, apart from what a small one may spend on speed.
pub(super) const ROW_BYTES: usize = 36;

/// Differs from the seeds by which rows are dealt out to streams and to spilled parts.
const SEED: u64 = 0x6a6f_696e_5f6b_6579;

pub(super) struct Table {
    index: Index,
    chains: Chains,
}

enum Index {
    Integers(Packing, CodeIndex),
    /// Any other keys, by hash and comparison.
    Values(Vec<ArrayRef>, Slots),
}

enum CodeIndex {
    /// The first row for each code.
    Direct(Vec<u32>),
    /// A bit for each code, and the first row for each bit that is set.
    Ranked(Ranks, Vec<u32>),
    /// With the code of each row.
    Hashed(Slots, Vec<u64>),
}

/// Buffers that look-ups reuse.
#[derive(Default)]
pub(super) struct Scratch {
    codes: Vec<u64>,
    values: Vec<i64>,
}

impl Table {
    /// A table of few rows may take up to `spare` bytes more for a bitmap.
    pub(super) fn new(keys: Vec<ArrayRef>, nulls_match: bool, spare: usize) -> Result<Self> {
        let rows = keys.first().map_or(0, |key| key.len());
        let mut chains = Chains { rows, next: Vec::new(), is_empty: true };
        let mut codes = Vec::new();
        if let Some(packing) = Packing::of(&keys, nulls_match) {
            packing.encode(&keys, &mut codes, &mut Vec::new());
            let index = CodeIndex::new(codes, packing.range, spare, &mut chains);
            return Ok(Self { index: Index::Integers(packing, index), chains });
        }
        hash(&keys, &mut codes)?;
        let (mut slots, comparators) = (Slots::new(rows), comparators(&keys, &keys)?);
        let mut valid: Option<NullBuffer> = None;
        for key in keys.iter().filter(|_| !nulls_match) {
            valid = NullBuffer::union(valid.as_ref(), key.logical_nulls().as_ref());
        }
        for row in (0..rows).rev().filter(|row| valid.as_ref().is_none_or(|valid| valid.is_valid(*row))) {
            chains.prepend(slots.entry(codes[row], |other| are_equal(&comparators, other, row)), row);
        }
        Ok(Self { index: Index::Values(keys, slots), chains })
    }

    /// Replaces `first` by the first build row that matches each row of `keys`, or [`NONE`].
    pub(super) fn look_up(&self, keys: &[ArrayRef], first: &mut Vec<u32>, scratch: &mut Scratch) -> Result<()> {
        first.clear();
        match &self.index {
            Index::Integers(packing, index) => {
                packing.encode(keys, &mut scratch.codes, &mut scratch.values);
                index.look_up(&scratch.codes, packing.range, first);
            }
            // A NULL that must not match finds nothing, since such rows were left out.
            Index::Values(built, slots) => {
                hash(keys, &mut scratch.codes)?;
                let comparators = comparators(built, keys)?;
                let hashes = scratch.codes.iter().enumerate();
                first.extend(hashes.map(|(row, hash)| slots.find(*hash, |other| are_equal(&comparators, other, row))));
            }
        }
        Ok(())
    }

    /// The next row with the same key, or [`NONE`].
    pub(super) fn next(&self, row: u32) -> u32 {
        self.chains.next.get(row as usize).copied().unwrap_or(NONE)
    }

    pub(super) fn is_unique(&self) -> bool {
        self.chains.next.is_empty()
    }

    /// Whether no row can match.
    pub(super) fn is_empty(&self) -> bool {
        self.chains.is_empty
    }

    /// Its memory, without that of the key columns.
    pub(super) fn bytes(&self) -> usize {
        let index = match &self.index {
            Index::Integers(_, CodeIndex::Direct(first)) => first.len() * 4,
            Index::Integers(_, CodeIndex::Ranked(ranks, first)) => ranks.bits.len() * 12 + first.len() * 4,
            Index::Integers(_, CodeIndex::Hashed(slots, codes)) => (slots.0.len() + codes.len()) * 8,
            Index::Values(_, slots) => slots.0.len() * 8,
        };
        index + self.chains.next.len() * 4
    }
}

impl CodeIndex {
    fn new(codes: Vec<u64>, range: u64, spare: usize, chains: &mut Chains) -> Self {
        let rows = codes.len();
        // Backwards, so that each chain ends up in the order of its rows.
        let present = || codes.iter().copied().enumerate().rev().filter(|(_, code)| *code < range);
        if range <= rows as u64 * 6 + 1024 {
            let mut first = vec![NONE; range as usize];
            present().for_each(|(row, code)| chains.prepend(&mut first[code as usize], row));
            return Self::Direct(first);
        }
        let words = range.div_ceil(64);
        if words * 12 <= (rows * 16).max(spare.min(rows * 1024)) as u64 {
            let mut bits = vec![0_u64; words as usize];
            present().for_each(|(_, code)| bits[(code / 64) as usize] |= 1 << (code % 64));
            let (ranks, distinct) = Ranks::new(bits);
            let mut first = vec![NONE; distinct];
            for (row, code) in present() {
                if let Some(rank) = ranks.of(code) {
                    chains.prepend(&mut first[rank], row);
                }
            }
            return Self::Ranked(ranks, first);
        }
        let mut slots = Slots::new(rows);
        present().for_each(|(row, code)| chains.prepend(slots.entry(code, |other| codes[other] == code), row));
        Self::Hashed(slots, codes)
    }

    fn look_up(&self, codes: &[u64], range: u64, found: &mut Vec<u32>) {
        let codes = codes.iter().copied();
        match self {
            Self::Direct(first) => {
                found.extend(codes.map(|code| if code < range { first[code as usize] } else { NONE }));
            }
            Self::Ranked(ranks, first) => found.extend(codes.map(|code| ranks.of(code).map_or(NONE, |at| first[at]))),
            Self::Hashed(slots, built) => found.extend(
                codes.map(|code| if code < range { slots.find(code, |other| built[other] == code) } else { NONE }),
            ),
        }
    }
}

struct Chains {
    rows: usize,
    /// Empty while all keys differ.
    next: Vec<u32>,
    is_empty: bool,
}

impl Chains {
    fn prepend(&mut self, first: &mut u32, row: usize) {
        if *first != NONE {
            if self.next.is_empty() {
                self.next = vec![NONE; self.rows];
            }
            self.next[row] = *first;
        }
        *first = row as u32;
        self.is_empty = false;
    }
}

/// A bitmap that numbers its set bits.
struct Ranks {
    bits: Vec<u64>,
    /// The set bits before each word.
    before: Vec<u32>,
}

impl Ranks {
    /// With the number of set bits.
    fn new(bits: Vec<u64>) -> (Self, usize) {
        let (mut before, mut total) = (vec![0_u32; bits.len()], 0_u32);
        for (before, word) in before.iter_mut().zip(&bits) {
            *before = total;
            total += word.count_ones();
        }
        (Self { bits, before }, total as usize)
    }

    fn of(&self, code: u64) -> Option<usize> {
        let (at, bit) = (usize::try_from(code / 64).ok()?, 1_u64 << (code % 64));
        let word = *self.bits.get(at)?;
        (word & bit != 0).then(|| (self.before[at] + (word & (bit - 1)).count_ones()) as usize)
    }
}

/// Open addressing with linear probing, at most half full. A slot holds a tag from the hash, and a row.
struct Slots(Vec<(u32, u32)>);

impl Slots {
    fn new(rows: usize) -> Self {
        // While the table stays in cache, more empty slots make misses cheaper.
        Self(vec![(0, NONE); (rows * 2).max((rows * 8).min(1 << 15)) + 1])
    }

    /// The slot of a key, or the free one where it belongs, and the key's tag.
    fn position(&self, key: u64, is_same: impl Fn(usize) -> bool) -> (usize, u32) {
        let product = u128::from(key) * 0x9e37_79b9_7f4a_7c15;
        let hash = (product as u64 ^ (product >> 64) as u64).wrapping_mul(0xd6e8_feb8_6659_fd93);
        let mut at = (((hash >> 32) * self.0.len() as u64) >> 32) as usize;
        loop {
            let (tag, row) = self.0[at];
            if row == NONE || (tag == hash as u32 && is_same(row as usize)) {
                return (at, hash as u32);
            }
            at = if at + 1 == self.0.len() { 0 } else { at + 1 };
        }
    }

    fn find(&self, key: u64, is_same: impl Fn(usize) -> bool) -> u32 {
        self.0[self.position(key, is_same).0].1
    }

    fn entry(&mut self, key: u64, is_same: impl Fn(usize) -> bool) -> &mut u32 {
        let (at, tag) = self.position(key, is_same);
        self.0[at].0 = tag;
        &mut self.0[at].1
    }
}

fn hash(keys: &[ArrayRef], hashes: &mut Vec<u64>) -> Result<()> {
    hashes.clear();
    hashes.resize(keys.first().map_or(0, |key| key.len()), 0);
    create_hashes(keys, &RandomState::with_seed(SEED), hashes)?;
    Ok(())
}

fn comparators(left: &[ArrayRef], right: &[ArrayRef]) -> Result<Vec<DynComparator>> {
    let pairs = left.iter().zip(right);
    pairs.map(|(left, right)| Ok(make_comparator(left.as_ref(), right.as_ref(), SortOptions::default())?)).collect()
}

fn are_equal(comparators: &[DynComparator], left: usize, right: usize) -> bool {
    comparators.iter().all(|compare| compare(left, right).is_eq())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Int64Array;

    use super::*;

    fn column(values: &[Option<i64>]) -> Vec<ArrayRef> {
        vec![Arc::new(Int64Array::from(values.to_vec()))]
    }

    #[test]
    fn the_layout_follows_the_range_of_the_keys() {
        for (low, high, layout) in
            [(-5, 9, "direct"), (-5, 9000, "ranked"), (-5, 1 << 40, "hashed"), (i64::MIN, i64::MAX, "values")]
        {
            for (nulls_match, null) in [(false, NONE), (true, 2)] {
                let built = column(&[Some(high), Some(low), None, Some(high)]);
                let table = Table::new(built, nulls_match, 1 << 20).unwrap();
                let chosen = match table.index {
                    Index::Integers(_, CodeIndex::Direct(_)) => "direct",
                    Index::Integers(_, CodeIndex::Ranked(..)) => "ranked",
                    Index::Integers(_, CodeIndex::Hashed(..)) => "hashed",
                    Index::Values(..) => "values",
                };
                assert_eq!(chosen, layout);
                let mut first = Vec::new();
                let probed = column(&[Some(low), Some(high), Some(0), None]);
                table.look_up(&probed, &mut first, &mut Scratch::default()).unwrap();
                assert_eq!(first, [1, 0, NONE, null], "{layout}");
                assert_eq!([table.next(0), table.next(3), table.next(1)], [3, NONE, NONE]);
            }
        }
    }

    #[test]
    fn keys_beside_the_range_match_nothing() {
        for nulls_match in [false, true] {
            let table = Table::new(column(&[Some(1), None, Some(2)]), nulls_match, 0).unwrap();
            let (probed, mut first) = (column(&[Some(0), Some(3), Some(i64::MIN), Some(i64::MAX)]), Vec::new());
            table.look_up(&probed, &mut first, &mut Scratch::default()).unwrap();
            assert_eq!(first, [NONE; 4]);
        }
    }
}
