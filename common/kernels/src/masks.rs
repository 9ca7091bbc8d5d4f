//! Bit masks of rows, lowest bit first. Bits past the last row are clear.

use crate::dispatch::vectorized;

/// The positions of the set bits of each byte.
pub(crate) static POSITIONS: [[u16; 8]; 256] = {
    let mut table = [[0; 8]; 256];
    let mut byte = 0;
    while byte < 256 {
        let (mut rest, mut at): (usize, usize) = (byte, 0);
        while rest != 0 {
            table[byte][at] = rest.trailing_zeros() as u16;
            rest &= rest - 1;
            at += 1;
        }
        byte += 1;
    }
    table
};

/// Spare positions after the last: any place for those of a word, and eight there.
const WINDOW: usize = 64 + 8;

/// A set bit for each of so many rows.
pub fn full_words(rows: usize) -> Vec<u64> {
    let mut words = vec![u64::MAX; rows / 64 + 1];
    words[rows / 64] = (1 << (rows % 64)) - 1;
    words
}

pub fn count_bits(words: &[u64]) -> usize {
    vectorized!({
        let mut count = 0;
        for word in words {
            count += word.count_ones() as usize;
        }
        count
    })
}

/// The positions of the set bits, counted from `first`.
pub fn positions(words: &[u64], first: u16) -> Vec<u16> {
    let count = count_bits(words);
    if count == 0 {
        return Vec::new();
    }
    let mut rows = vec![0; count + WINDOW];
    vectorized!(match count.div_ceil(words.len()) {
        _ if count < words.len() / 8 => write_few::<1>(words, first, &mut rows),
        0..=2 => write_few::<4>(words, first, &mut rows),
        3..=5 => write_few::<8>(words, first, &mut rows),
        _ => write_many(words, first, &mut rows),
    });
    rows.truncate(count);
    rows
}

/// Finds `N` bits at a time, whether a word has them or not, so that most words take the same branches. With one at a time,
/// most words should be empty, and are skipped.
#[inline(always)]
fn write_few<const N: usize>(words: &[u64], first: u16, rows: &mut [u16]) {
    let mut done = 0_usize;
    for (at, word) in words.iter().enumerate() {
        if N == 1 && *word == 0 {
            continue;
        }
        let (first, mut rest, mut next) = (first.wrapping_add((64 * at) as u16), *word, done);
        loop {
            for row in &mut rows[next..][..N] {
                *row = first.wrapping_add(rest.trailing_zeros() as u16);
                rest &= rest.wrapping_sub(1);
            }
            if rest == 0 {
                break;
            }
            next += N;
        }
        done += word.count_ones() as usize;
    }
}

#[inline(always)]
fn write_many(words: &[u64], first: u16, rows: &mut [u16]) {
    let mut done = 0_usize;
    for (at, word) in words.iter().enumerate() {
        if *word == 0 {
            continue;
        }
        let (window, mut first, mut next) =
            (&mut rows[done..][..WINDOW], first.wrapping_add((64 * at) as u16), 0_usize);
        for byte in word.to_le_bytes() {
            let mut eight = POSITIONS[usize::from(byte)];
            for row in &mut eight {
                *row = row.wrapping_add(first);
            }
            window[next % 64..][..8].copy_from_slice(&eight);
            next += byte.count_ones() as usize;
            first = first.wrapping_add(8);
        }
        done += next;
    }
}

/// The first position of each run of set bits, and the one after its last, in turns.
pub(crate) fn run_edges(words: &[u64]) -> Vec<u16> {
    let (mut edges, mut carry) = (Vec::with_capacity(words.len() + 1), 0_u64);
    for &word in words {
        edges.push(word ^ ((word << 1) | carry));
        carry = word >> 63;
    }
    edges.push(carry);
    positions(&edges, 0)
}

/// The 64 bits from a position on.
#[inline(always)]
pub fn bits_at(words: &[u64], position: usize) -> u64 {
    let word = |at: usize| u128::from(words.get(at).copied().unwrap_or(0));
    ((word(position / 64) | (word(position / 64 + 1) << 64)) >> (position % 64)) as u64
}

/// The bit of each row, after a wrapping addition of `shift` to the row.
pub fn pick_bits(words: &[u64], rows: &[u16], shift: usize) -> Vec<u64> {
    let mut picked = vec![0_u64; rows.len().div_ceil(64)];
    vectorized!(for (word, rows) in picked.iter_mut().zip(rows.chunks(64)) {
        let mut bits = 0;
        for row in rows.iter().rev() {
            let row = usize::from(*row).wrapping_add(shift);
            bits = (bits << 1) | ((words[row / 64] >> (row % 64)) & 1);
        }
        *word = bits;
    });
    picked
}

/// Keeps the n-th set bit of `words` if the n-th bit of `passing` is set.
pub fn keep_nth(words: &mut [u64], passing: &[u64]) {
    vectorized!({
        let mut done = 0;
        for word in words.iter_mut() {
            let bits = bits_at(passing, done);
            done += word.count_ones() as usize;
            *word = deposit(bits, *word);
        }
    });
}

#[cfg(target_arch = "x86_64")]
fearless_simd::kernel!(
    #[inline(always)]
    fn deposit_bmi2(avx2: Avx2, bits: u64, places: u64) -> u64 {
        std::arch::x86_64::_pdep_u64(bits, places)
    }
);

/// Moves the lowest bits to the set bits of `places`.
#[inline(always)]
fn deposit(mut bits: u64, mut places: u64) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if let Some(avx2) = crate::dispatch::avx2() {
        return deposit_bmi2(avx2, bits, places);
    }
    let mut word = 0;
    while places != 0 {
        word |= (bits & 1) << places.trailing_zeros();
        bits >>= 1;
        places &= places - 1;
    }
    word
}

/// A set of rows that counts its members up to any row in constant time.
pub(crate) struct Marks {
    pub(crate) words: Vec<u64>,
    /// The marks before each word.
    before: Vec<u32>,
}

impl Marks {
    /// `None` unless the rows ascend strictly and are below `len`.
    pub(crate) fn new(rows: &[i64], len: usize) -> Option<Self> {
        u32::try_from(len).ok()?;
        let (mut words, mut before) = (vec![0_u64; len / 64 + 1], vec![0; len / 64 + 1]);
        let is_valid = vectorized!(mark(rows, &mut words, &mut before));
        (is_valid && rows.last().is_none_or(|last| (*last as usize) < len)).then_some(Self { words, before })
    }

    pub(crate) fn bytes(&self) -> usize {
        12 * self.words.len()
    }

    #[inline(always)]
    pub(crate) fn contains(&self, row: usize) -> bool {
        (self.words[row / 64] >> (row % 64)) & 1 == 1
    }

    /// The marks up to and including a row.
    #[inline(always)]
    pub(crate) fn rank(&self, row: usize) -> usize {
        (self.before[row / 64] + (self.words[row / 64] << (63 - row % 64)).count_ones()) as usize
    }

    /// With a mark where each run begins, keeps the rows whose run passes. Both masks begin at the row `start`.
    pub(crate) fn keep_runs(&self, start: usize, passing: &[u64], words: &mut [u64]) {
        let first = self.rank(start);
        vectorized!(for (at, word) in words.iter_mut().enumerate() {
            let row = start + 64 * at;
            let runs = bits_at(passing, self.rank(row) - first);
            // The rows at which the outcome changes, and then their running parity.
            let mut kept = deposit(runs ^ (runs << 1), bits_at(&self.words, row) | 1);
            for shift in [1, 2, 4, 8, 16, 32] {
                kept ^= kept << shift;
            }
            *word &= kept;
        });
    }
}

/// Marks that can also be visited without a branch for each word.
pub(crate) struct ListedMarks {
    pub(crate) marks: Marks,
    rows: Vec<u32>,
}

impl ListedMarks {
    pub(crate) fn new(rows: &[i64], len: usize) -> Option<Self> {
        Some(Self { marks: Marks::new(rows, len)?, rows: rows.iter().map(|row| *row as u32).collect() })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.marks.bytes() + 4 * self.rows.len()
    }

    /// Calls `visit` with each marked row of `start..start + len`, counted from `start`, and the number of its mark.
    #[inline(always)]
    pub(crate) fn each(&self, start: usize, len: usize, mut visit: impl FnMut(usize, usize)) {
        let before = |row: usize| self.marks.rank(row) - usize::from(self.marks.contains(row));
        let first = before(start);
        for (at, row) in self.rows[first..before(start + len)].iter().enumerate() {
            visit(*row as usize - start, first + at);
        }
    }
}

#[inline(always)]
fn mark(rows: &[i64], words: &mut [u64], before: &mut [u32]) -> bool {
    let (mut last, mut word) = (-1_i64, 0_u64);
    for &row in rows {
        let Some(slot) = words.get_mut(row as usize / 64).filter(|_| row > last) else { return false };
        // Reading the word back would wait for the last store.
        word = std::hint::select_unpredictable((row ^ last) >> 6 == 0, word, 0) | (1 << (row & 63));
        (*slot, last) = (word, row);
    }
    let mut count = 0;
    for (before, word) in before.iter_mut().zip(words) {
        *before = count;
        count += word.count_ones();
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::at_each_level;

    #[test]
    fn positions_are_found_at_any_density() {
        for step in [1, 2, 9, 15, 40, 100, 3000, 50_000] {
            // One word is full, whatever the others hold.
            let rows: Vec<u16> = (0..60_000_u16).filter(|row| row.is_multiple_of(step) || row / 64 == 3).collect();
            let mut words = vec![0_u64; 940];
            rows.iter().for_each(|row| words[usize::from(row / 64)] |= 1 << (row % 64));
            at_each_level(|| assert!(positions(&words, 7).into_iter().eq(rows.iter().map(|row| row + 7)), "{step}"));
        }
        assert!(positions(&[], 0).is_empty() && positions(&[0], 0).is_empty());
    }
}
