//! Maps the 64-bit codes of a join's keys to the first row that has each.
//!
//! Look-ups take no branch on the data, so the processor overlaps the cache misses of many rows.
mod parallel;

use std::hint::{black_box, select_unpredictable};

pub use self::parallel::on_threads;
use crate::{dispatch::vectorized, prefetch::prefetch};

/// No row.
pub const NONE: u32 = u32::MAX;

/// Bytes per row of a large hash table.
const HASHED_BYTES: usize = 2 * (size_of::<Slot>() + 1);

/// Rows whose slots are fetched together, and stay in the first cache until they are used.
const GROUP: usize = 256;

/// Codes per row up to which a sparse index is smaller and faster than a hash table.
const SPARSE_RANGE: u64 = 1024;

/// Marks a position among the first rows of a sparse index, as opposed to a row.
const INDIRECT: u32 = 1 << 31;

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
    /// The same without the empty words, which `outer` tells from the others. A word with one bit holds its row itself.
    /// Unlike in a hash table, keys that arrive in order touch memory in order.
    Sparse { outer: Vec<Word>, words: Vec<Word>, first: Vec<u32> },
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
        if range > rows as u64 * SPARSE_RANGE {
            return rows * HASHED_BYTES;
        }
        rows * 8 + (range as usize / 4).min(range as usize / 128 + rows * 4)
    }

    /// For at most `rows` codes. A small index may take `spare` bytes.
    pub fn new(rows: usize, range: u64, spare: usize) -> Self {
        let small = (spare / 4).min(rows * 1024) as u64;
        let layout = if range <= (rows * 2).max((rows * 6).min(spare / 4)) as u64 + 1024 {
            Layout::Direct(vec![NONE; range as usize + 1])
        } else if range / 4 <= small.max(rows as u64 * 8) {
            Layout::Ranked(vec![Word::default(); range.div_ceil(32) as usize + 1], Vec::new())
        } else if range <= (rows as u64 * SPARSE_RANGE).max(small * 128) {
            let outer = vec![Word::default(); range.div_ceil(1024) as usize + 1];
            Layout::Sparse { outer, words: Vec::new(), first: Vec::new() }
        } else {
            // While the table stays in cache, more empty slots make misses cheaper.
            let slots = (rows * 2).max((rows * 8).min(1 << 14)) + 1;
            Layout::Hashed(vec![Slot { code: 0, row: NONE }; slots], vec![0; slots])
        };
        Self { range, layout }
    }

    /// In how many passes all codes must be [announced](Self::announce) before the first is inserted.
    pub fn announcements(&self) -> usize {
        match self.layout {
            Layout::Direct(_) | Layout::Hashed(..) => 0,
            Layout::Ranked(..) => 1,
            Layout::Sparse { .. } => 2,
        }
    }

    pub fn announce(&mut self, pass: usize, codes: &[u64]) {
        vectorized!(announce(&mut self.layout, self.range, pass, codes));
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
            Layout::Sparse { outer, words, first } => (outer.len() + words.len()) * size_of::<Word>() + first.len() * 4,
            Layout::Hashed(slots, marks) => slots.len() * size_of::<Slot>() + marks.len(),
        }
    }
}

#[inline(always)]
fn announce(layout: &mut Layout, range: u64, pass: usize, codes: &[u64]) {
    let stored = codes.iter().copied().filter(|code| *code < range);
    match layout {
        Layout::Direct(_) | Layout::Hashed(..) => {}
        Layout::Ranked(words, _) => {
            for code in stored {
                words[(code / 32) as usize].bits |= 1 << (code % 32);
            }
        }
        Layout::Sparse { outer, .. } if pass == 0 => {
            for code in stored {
                outer[(code / 1024) as usize].bits |= 1 << (code / 32 % 32);
            }
        }
        Layout::Sparse { outer, words, .. } => {
            if words.is_empty() {
                *words = vec![Word::default(); count_bits(outer) + 1];
            }
            for code in stored {
                words[rank(outer, code / 32) as usize].bits |= 1 << (code % 32);
            }
        }
    }
}

/// Tells each word the bits before it, and returns the total.
#[inline(always)]
fn count_bits(words: &mut [Word]) -> usize {
    let mut total = 0;
    for word in words {
        word.before = total;
        total += word.bits.count_ones();
    }
    total as usize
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
                *first = vec![NONE; count_bits(words) + 1];
            }
            for (code, row) in codes.iter().zip(rows) {
                *row = if *code < range { keep_first(&mut first[rank(words, *code) as usize], *row) } else { NONE };
            }
        }
        Layout::Sparse { outer, words, first } => {
            if first.is_empty() {
                let mut total = 0_u32;
                for word in words.iter_mut() {
                    let bits = word.bits.count_ones();
                    word.before = select_unpredictable(bits > 1, INDIRECT | total, NONE);
                    total += select_unpredictable(bits > 1, bits, 0);
                }
                *first = vec![NONE; total as usize + 1];
            }
            let last = first.len() - 1;
            for (code, row) in codes.iter().zip(rows) {
                if *code >= range {
                    *row = NONE;
                    continue;
                }
                let word = &mut words[rank(outer, code / 32) as usize];
                let (is_direct, at) = (word.bits.is_power_of_two(), (word.rank(*code) ^ INDIRECT) as usize);
                *row = keep_first(select_unpredictable(is_direct, &mut word.before, &mut first[at.min(last)]), *row);
            }
        }
        Layout::Hashed(slots, marks) => {
            for (codes, rows) in codes.chunks(GROUP).zip(rows.chunks_mut(GROUP)) {
                let (homes, bits) = hash(slots.len(), codes);
                for (home, bit) in homes[..codes.len()].iter().zip(bits) {
                    marks[*home as usize] |= bit;
                }
                fetch_homes(slots, &homes[..codes.len()]);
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
    // Through a vector, its address and length would be read again after each store.
    match layout {
        Layout::Direct(first) => {
            let first = first.as_slice();
            for (found, code) in found.iter_mut().zip(codes) {
                *found = clamped(first, *code);
            }
        }
        Layout::Ranked(words, first) => {
            let (words, first) = (words.as_slice(), first.as_slice());
            for (found, code) in found.iter_mut().zip(codes) {
                *found = rank(words, *code);
            }
            if !first.is_empty() {
                for found in found {
                    *found = clamped(first, u64::from(*found));
                }
            }
        }
        Layout::Sparse { first, .. } if first.is_empty() => found.fill(NONE),
        Layout::Sparse { outer, words, first } => {
            let (outer, words, first) = (outer.as_slice(), words.as_slice(), first.as_slice());
            for (found, code) in found.iter_mut().zip(codes) {
                *found = rank(outer, code / 32);
            }
            for (found, code) in found.iter_mut().zip(codes) {
                *found = clamped(words, u64::from(*found)).rank(*code);
            }
            if first.len() > 1 {
                for found in found {
                    *found = clamped(first, u64::from(*found ^ INDIRECT)).min(*found);
                }
            }
        }
        Layout::Hashed(slots, marks) => {
            let mut often_misses = true;
            for (codes, found) in codes.chunks(GROUP).zip(found.chunks_mut(GROUP)) {
                let (mut places, bits) = hash(slots.len(), codes);
                let (mut open, mut count): ([u8; GROUP], _) = (std::array::from_fn(|row| row as u8), codes.len());
                if often_misses {
                    found.fill(NONE);
                    count = 0;
                    for (row, (home, bit)) in places[..codes.len()].iter().zip(bits).enumerate() {
                        open[count % GROUP] = row as u8;
                        count += usize::from(marks[*home as usize] & bit != 0);
                    }
                } else {
                    fetch_homes(slots, &places[..count]);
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
fn hash(slots: usize, codes: &[u64]) -> ([u32; GROUP], [u8; GROUP]) {
    let (mut homes, mut bits) = ([0_u32; GROUP], [0_u8; GROUP]);
    for ((home, bit), code) in homes.iter_mut().zip(&mut bits).zip(codes) {
        let product = u128::from(*code) * 0x9e37_79b9_7f4a_7c15;
        let hash = (product as u64 ^ (product >> 64) as u64).wrapping_mul(0xd6e8_feb8_6659_fd93);
        *home = (((hash >> 32) * slots as u64) >> 32) as u32;
        *bit = 1_u8 << ((hash >> 29) & 7);
    }
    (homes, bits)
}

#[inline(always)]
fn fetch_homes(slots: &[Slot], homes: &[u32]) {
    if slots.len() > 1 << 15 {
        homes.iter().for_each(|home| prefetch(slots, *home as usize));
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
    clamped(words, code / 32).rank(code)
}

impl Word {
    #[inline(always)]
    fn rank(self, code: u64) -> u32 {
        let bit = 1_u32 << (code % 32);
        select_unpredictable(self.bits & bit != 0, self.before.wrapping_add((self.bits & (bit - 1)).count_ones()), NONE)
    }
}

/// Up to `limit` pairs of the probe rows from `row` on, each with the chain that starts at its candidate. It advances
/// both. `next` has the successor of every build row. The build rows are returned first.
pub fn follow(next: &[u32], candidates: &mut [u32], row: &mut usize, limit: usize) -> (Vec<u32>, Vec<u32>) {
    let expected = limit.min(4 * candidates.len());
    let (mut build, mut probe) = (Vec::with_capacity(expected), Vec::with_capacity(expected));
    while *row < candidates.len() {
        let (start, end) = (*row, candidates.len().min(*row + GROUP));
        let (mut hits, mut ahead, mut count) = ([0_u32; GROUP], [0_u32; GROUP], 0);
        for (first, at) in candidates[start..end].iter().zip(start as u32..) {
            (hits[count % GROUP], ahead[count % GROUP]) = (at, *first);
            count += usize::from(*first != NONE);
        }
        // The walk below would wait for each link in turn.
        if next.len() > 1 << 16 {
            for _ in 0..4 {
                ahead[..count].iter_mut().for_each(|link| *link = clamped(next, u64::from(*link)));
            }
            black_box(&ahead);
        }
        for at in &hits[..count] {
            let mut link = candidates[*at as usize];
            while link != NONE {
                if build.len() == limit {
                    (candidates[*at as usize], *row) = (link, *at as usize);
                    return (build, probe);
                }
                build.push(link);
                probe.push(*at);
                link = next[link as usize];
            }
        }
        *row = end;
    }
    (build, probe)
}

/// Integer keys of either usual width.
#[derive(Clone, Copy)]
pub enum Values<'a> {
    Narrow(&'a [i32]),
    Wide(&'a [i64]),
}

impl Values<'_> {
    #[inline(always)]
    fn update(self, codes: &mut [u64], min: i64, new: impl Fn(u64, u64) -> u64) {
        match self {
            Self::Narrow(values) => {
                for (code, value) in codes.iter_mut().zip(values) {
                    *code = new(*code, i64::from(*value).wrapping_sub(min).cast_unsigned());
                }
            }
            Self::Wide(values) => {
                for (code, value) in codes.iter_mut().zip(values) {
                    *code = new(*code, value.wrapping_sub(min).cast_unsigned());
                }
            }
        }
    }

    /// Sets each code to its value's distance from `min`.
    pub fn write_offsets(self, codes: &mut [u64], min: i64) {
        vectorized!(self.update(codes, min, |_, offset| offset));
    }

    /// Adds that distance times `stride`. A code becomes `u64::MAX` if the distance exceeds `span`, and then stays so.
    pub fn add_offsets(self, codes: &mut [u64], min: i64, span: u64, stride: u64) {
        vectorized!(self.update(codes, min, move |code, offset| {
            let is_outside = (offset > span) | (code == u64::MAX);
            code.wrapping_add(offset.wrapping_mul(stride)) | u64::from(is_outside).wrapping_neg()
        }));
    }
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
        for (stride, expected) in [(1, "direct"), (30, "ranked"), (40, "sparse"), (1000, "sparse"), (1 << 40, "hashed")]
        {
            let ascending: Vec<u64> = (0..700).map(|n| n * stride).collect();
            let repeated: Vec<u64> = (0..700).map(|n| n * n % 750 * stride).collect();
            let probes: Vec<u64> = (0..1600).map(|n| n / 2 * stride + n % 2).chain([u64::MAX]).collect();
            let paired: Vec<u64> = (0..700).map(|n| n * 7 % 450 / 3 * stride + n % 3).collect();
            let mixed = [&paired[..350], &repeated[350..]].concat();
            for codes in [ascending, repeated, mixed] {
                let range = 700 * stride;
                let first = |code: &u64| codes.iter().position(|other| other == code && *code < range);
                let firsts = |of: &[u64]| of.iter().map(|c| first(c).map_or(NONE, |at| at as u32)).collect::<Vec<_>>();
                at_each_level(|| {
                    let (mut index, mut rows) = (CodeIndex::new(700, range, 0), (0..700).collect::<Vec<u32>>());
                    let layout = match index.layout {
                        Layout::Direct(_) => "direct",
                        Layout::Ranked(..) => "ranked",
                        Layout::Sparse { .. } => "sparse",
                        Layout::Hashed(..) => "hashed",
                    };
                    assert_eq!(layout, expected);
                    (0..index.announcements()).for_each(|pass| index.announce(pass, &codes));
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
    fn a_key_outside_of_its_range_spoils_the_code() {
        let narrow: Vec<i32> = (0..99).map(|n| n % 7 - 3).collect();
        let wide: Vec<i64> = (0..99).map(|n| n % 11).collect();
        let code =
            |(a, b): (&i32, &i64)| if a.abs() < 3 && *b < 9 { (i64::from(a + 2) + b * 5) as u64 } else { u64::MAX };
        at_each_level(|| {
            let mut codes = vec![0; 99];
            Values::Narrow(&narrow).add_offsets(&mut codes, -2, 4, 1);
            Values::Wide(&wide).add_offsets(&mut codes, 0, 8, 5);
            assert_eq!(codes, narrow.iter().zip(&wide).map(code).collect::<Vec<_>>());
            Values::Narrow(&narrow).write_offsets(&mut codes, -3);
            assert_eq!(codes, (0..99).map(|n| n % 7).collect::<Vec<u64>>());
        });
    }

    #[test]
    fn bounds_are_the_extremes() {
        let values: Vec<i64> = (0..101).map(|n| n * 37 % 101 - 50).collect();
        at_each_level(|| assert_eq!([bounds(&values), bounds(&[])], [(-50, 50), (i64::MAX, i64::MIN)]));
    }
}
