//! Tests of integers that clear the bits of a mask: ranges, sets of keys, and comparisons of two columns.

#[cfg(target_arch = "x86_64")]
mod avx2;

use crate::dispatch::vectorized;
use crate::lanes::{Lanes, by_width, lane};

/// The values that pass.
#[derive(Debug, Clone, Copy)]
pub enum Filter<'a> {
    /// Both ends are included.
    Range(i64, i64),
    /// A bit for the given value and each one after it.
    Bitmap(i64, &'a [u64]),
    /// A power of two words, filled by [`bloom_place`].
    Bloom(&'a [u64]),
}

/// How a left value must relate to a right one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    /// Otherwise the left one is less.
    pub equal: bool,
    pub negated: bool,
}

/// A Bloom filter hashes in 32 bits, so that a vector holds eight keys. The factors fold the upper half of a key into the
/// lower, mix it twice, and choose the bits.
const BLOOM_FACTORS: [u32; 4] = [0x7FEB_352D, 0x9E37_79B1, 0x85EB_CA6B, 0xC2B2_AE35];

/// The word of a value in a Bloom filter of so many words, and its four bits there, which are in the same half.
#[inline(always)]
pub fn bloom_place(value: i64, words: usize) -> (usize, u64) {
    let [fold, first, second, choose] = BLOOM_FACTORS;
    let mixed = ((value >> 32) as u32).wrapping_mul(fold).wrapping_add(value as u32).wrapping_mul(first);
    let hash = (mixed ^ (mixed >> 16)).wrapping_mul(second);
    let (half, places) = (hash >> (31 - words.ilog2()), hash.wrapping_mul(choose));
    let bit = |shift: u32| 1_u32 << ((places >> shift) % 32);
    ((half / 2) as usize, u64::from(bit(27) | bit(22) | bit(17) | bit(12)) << (half % 2 * 32))
}

impl<'a> Filter<'a> {
    /// The dictionary codes whose bit is set: a range if they are consecutive.
    pub fn of_codes(words: &'a [u64]) -> Self {
        let ends = words.iter().position(|word| *word != 0).zip(words.iter().rposition(|word| *word != 0));
        let Some((first, last)) = ends else { return Self::Range(1, 0) };
        let (low, high) =
            (64 * first + words[first].trailing_zeros() as usize, 64 * last + words[last].ilog2() as usize);
        if crate::masks::count_bits(&words[first..=last]) == high - low + 1 {
            Self::Range(low as i64, high as i64)
        } else {
            Self::Bitmap(0, words)
        }
    }

    #[inline(always)]
    pub(crate) fn passes(self, value: i64) -> bool {
        match self {
            Self::Range(low, high) => (low <= value) & (value <= high),
            Self::Bitmap(first, words) => {
                let bit = value.wrapping_sub(first).cast_unsigned();
                (words.get((bit / 64) as usize).copied().unwrap_or(0) >> (bit % 64)) & 1 == 1
            }
            Self::Bloom(words) => {
                let (word, bits) = bloom_place(value, words.len());
                words[word] & bits == bits
            }
        }
    }

    /// Clears the bits of the lanes that fail.
    pub(crate) fn keep(self, lanes: Lanes<'_>, words: &mut [u64]) {
        let whole = lanes.bytes.len() / (64 * lanes.width);
        let (bytes, rest) = lanes.bytes.split_at(whole * 64 * lanes.width);
        self.keep_whole_words(Lanes { bytes, ..lanes }, &mut words[..whole]);
        if !rest.is_empty() {
            self.keep_portably(Lanes { bytes: rest, ..lanes }, &mut words[whole..]);
        }
    }

    fn keep_whole_words(self, lanes: Lanes<'_>, words: &mut [u64]) {
        #[cfg(target_arch = "x86_64")]
        if crate::dispatch::avx2().is_some_and(|avx2| avx2::keep(avx2, self, lanes, words)) {
            return;
        }
        self.keep_portably(lanes, words);
    }

    fn keep_portably(self, lanes: Lanes<'_>, words: &mut [u64]) {
        // Naming the variant again gives each one a loop of its own.
        vectorized!(match self {
            Self::Range(low, high) => by_width!(lanes.width, keep(Filter::Range(low, high), lanes, words)),
            Self::Bitmap(first, bits) => by_width!(lanes.width, keep(Filter::Bitmap(first, bits), lanes, words)),
            Self::Bloom(bits) => by_width!(lanes.width, keep(Filter::Bloom(bits), lanes, words)),
        });
    }
}

#[inline(always)]
fn keep<const W: usize>(filter: Filter<'_>, lanes: Lanes<'_>, words: &mut [u64]) {
    for (word, values) in words.iter_mut().zip(lanes.bytes.as_chunks::<W>().0.chunks(64)) {
        if *word != 0 {
            let mut flags = [0; 64];
            for (flag, value) in flags.iter_mut().zip(values) {
                *flag = u8::from(filter.passes(lanes.base.wrapping_add_unsigned(lane(value))));
            }
            *word &= word_of(&flags);
        }
    }
}

#[inline(always)]
fn word_of(flags: &[u8; 64]) -> u64 {
    let mut word = 0;
    for (at, bytes) in flags.as_chunks::<8>().0.iter().enumerate() {
        // The product has the lowest bit of each byte in its highest byte.
        word |= (u64::from_le_bytes(*bytes).wrapping_mul(0x0102_0408_1020_4080) >> 56) << (8 * at);
    }
    word
}

impl Comparison {
    pub(crate) fn keep(self, left: &[i64], right: &[i64], words: &mut [u64]) {
        #[cfg(target_arch = "x86_64")]
        if let Some(avx2) = crate::dispatch::avx2().filter(|_| left.len().is_multiple_of(64)) {
            return avx2::compare(avx2, self, Lanes::of(left).bytes, Lanes::of(right).bytes, words);
        }
        for ((word, left), right) in words.iter_mut().zip(left.chunks(64)).zip(right.chunks(64)) {
            let mut flags = [0; 64];
            for ((flag, left), right) in flags.iter_mut().zip(left).zip(right) {
                *flag = u8::from(if self.equal { left == right } else { left < right });
            }
            *word &= if self.negated { !word_of(&flags) } else { word_of(&flags) };
        }
    }
}
