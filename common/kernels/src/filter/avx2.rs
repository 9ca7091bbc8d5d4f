//! The filters in AVX2, for whole words of 64 values. Compilers do not find the instructions that turn lanes into bits.

use std::arch::x86_64::*;

use fearless_simd::prelude::*;
use fearless_simd::{Avx2, kernel, u8x32};

use super::{BLOOM_FACTORS, Comparison, Filter};
use crate::lanes::Lanes;

/// Sums of two numbers below this do not wrap in 32 bits.
const SMALL: u64 = 1 << 30;

#[inline(always)]
fn load(avx2: Avx2, bytes: &[u8]) -> __m256i {
    u8x32::<Avx2>::from_slice(avx2, &bytes[..32]).into()
}

#[inline(always)]
fn word(bytes: &[u8]) -> i64 {
    i64::from_le_bytes(bytes.as_chunks().0[0])
}

/// Keeps the bits that `$bits` gives for each `$count` lanes of `$width` bytes.
macro_rules! keep_bits {
    ($lanes:ident, $words:ident, $width:literal, $count:literal, $part:ident => $bits:expr) => {
        for (mask, bytes) in $words.iter_mut().zip($lanes.bytes.as_chunks::<{ 64 * $width }>().0) {
            let mut kept = 0;
            for (at, $part) in bytes.as_chunks::<{ $count * $width }>().0.iter().enumerate() {
                let bits: i32 = $bits;
                kept |= u64::from(bits.cast_unsigned()) << (at * $count);
            }
            *mask &= kept;
        }
    };
}

/// False if there is no special code for the filter.
pub(super) fn keep(avx2: Avx2, filter: Filter<'_>, lanes: Lanes<'_>, words: &mut [u64]) -> bool {
    match filter {
        Filter::Range(low, high) => keep_range(avx2, lanes, low, high, words),
        _ if lanes.width <= 2 && lanes.max < 256 => {
            let mut table = [0_u8; 32];
            for offset in 0..=lanes.max {
                let passes = filter.passes(lanes.base.wrapping_add_unsigned(offset));
                table[offset as usize / 8] |= u8::from(passes) << (offset % 8);
            }
            keep_bytes(avx2, lanes, &table, words);
        }
        Filter::Bitmap(first, bitmap) if (1..SMALL / 64).contains(&(bitmap.len() as u64)) => {
            if lanes.max >= SMALL || lanes.base.abs_diff(first) >= SMALL {
                keep_range(avx2, lanes, first, first.saturating_add(64 * bitmap.len() as i64 - 1), words);
            }
            keep_members(avx2, lanes, lanes.base.wrapping_sub(first) as i32, bitmap, words);
        }
        Filter::Bloom(bloom) if (1..SMALL).contains(&(bloom.len() as u64)) => keep_likely(avx2, lanes, bloom, words),
        _ => return false,
    }
    true
}

fn keep_range(avx2: Avx2, lanes: Lanes<'_>, low: i64, high: i64, words: &mut [u64]) {
    let (mut low, mut high) = (i128::from(low) - i128::from(lanes.base), i128::from(high) - i128::from(lanes.base));
    // Lanes of 8 bytes wrap just as the values do.
    if lanes.width < 8 {
        (low, high) = (low.max(0), high.min(lanes.max.into()));
    }
    let (count, sign) = (high - low + 1, 1_i128 << (8 * lanes.width - 1));
    if count <= 0 {
        words.fill(0);
    } else if count < 2 * sign {
        keep_below(avx2, lanes, (low ^ sign) as i64, (count ^ sign) as i64, words);
    }
}

kernel!(
    /// Keeps the lanes for which `lane - low < limit`, as signed numbers of their width.
    fn keep_below(avx2: Avx2, lanes: Lanes<'_>, low: i64, limit: i64, words: &mut [u64]) {
        match lanes.width {
            1 => {
                let (low, limit) = (_mm256_set1_epi8(low as i8), _mm256_set1_epi8(limit as i8));
                keep_bits!(lanes, words, 1, 32, part => {
                    _mm256_movemask_epi8(_mm256_cmpgt_epi8(limit, _mm256_sub_epi8(load(avx2, part), low)))
                });
            }
            2 => {
                let (low, limit) = (_mm256_set1_epi16(low as i16), _mm256_set1_epi16(limit as i16));
                keep_bits!(lanes, words, 2, 32, part => {
                    let first = _mm256_cmpgt_epi16(limit, _mm256_sub_epi16(load(avx2, part), low));
                    let second = _mm256_cmpgt_epi16(limit, _mm256_sub_epi16(load(avx2, &part[32..]), low));
                    _mm256_movemask_epi8(_mm256_permute4x64_epi64::<0xD8>(_mm256_packs_epi16(first, second)))
                });
            }
            4 => {
                let (low, limit) = (_mm256_set1_epi32(low as i32), _mm256_set1_epi32(limit as i32));
                keep_bits!(lanes, words, 4, 8, part => {
                    let below = _mm256_cmpgt_epi32(limit, _mm256_sub_epi32(load(avx2, part), low));
                    _mm256_movemask_ps(_mm256_castsi256_ps(below))
                });
            }
            _ => {
                let (low, limit) = (_mm256_set1_epi64x(low), _mm256_set1_epi64x(limit));
                keep_bits!(lanes, words, 8, 4, part => {
                    let below = _mm256_cmpgt_epi64(limit, _mm256_sub_epi64(load(avx2, part), low));
                    _mm256_movemask_pd(_mm256_castsi256_pd(below))
                });
            }
        }
    }
);

kernel!(
    /// Looks up lanes of one or two bytes in a table of 256 bits, which stays in registers.
    fn keep_bytes(avx2: Avx2, lanes: Lanes<'_>, table: &[u8; 32], words: &mut [u64]) {
        let table = load(avx2, table);
        let (lower, upper) = (_mm256_permute4x64_epi64::<0x44>(table), _mm256_permute4x64_epi64::<0xEE>(table));
        let (powers, nibble) = (_mm256_set1_epi64x(0x8040_2010_0804_0201_u64.cast_signed()), _mm256_set1_epi8(15));
        let members = |codes: __m256i| {
            let at = _mm256_and_si256(_mm256_srli_epi16::<3>(codes), nibble);
            let found = _mm256_blendv_epi8(_mm256_shuffle_epi8(lower, at), _mm256_shuffle_epi8(upper, at), codes);
            let bit = _mm256_shuffle_epi8(powers, _mm256_and_si256(codes, nibble));
            _mm256_movemask_epi8(_mm256_cmpeq_epi8(_mm256_and_si256(found, bit), bit))
        };
        match lanes.width {
            1 => keep_bits!(lanes, words, 1, 32, part => members(load(avx2, part))),
            _ => keep_bits!(lanes, words, 2, 32, part => {
                members(_mm256_permute4x64_epi64::<0xD8>(_mm256_packus_epi16(load(avx2, part), load(avx2, &part[32..]))))
            }),
        }
    }
);

kernel!(
    /// Looks up the lowest 32 bits of `lane + shift` in a bitmap.
    #[expect(unsafe_code, reason = "a gather tests eight keys at once")]
    fn keep_members(avx2: Avx2, lanes: Lanes<'_>, shift: i32, bitmap: &[u64], words: &mut [u64]) {
        let len = _mm256_set1_epi32(i32::try_from(2 * bitmap.len()).unwrap_or(i32::MAX));
        let (shift, last_bit, zero) = (_mm256_set1_epi32(shift), _mm256_set1_epi32(31), _mm256_setzero_si256());
        let members = |offsets: __m256i| {
            let bits = _mm256_add_epi32(offsets, shift);
            let at = _mm256_srli_epi32::<5>(bits);
            let inside = _mm256_cmpgt_epi32(len, at);
            // SAFETY: no index is negative after the shift, and only those below the bitmap's length are read.
            let found = unsafe { _mm256_mask_i32gather_epi32::<4>(zero, bitmap.as_ptr().cast(), at, inside) };
            _mm256_movemask_ps(_mm256_castsi256_ps(_mm256_sllv_epi32(found, _mm256_andnot_si256(bits, last_bit))))
        };
        match lanes.width {
            2 => keep_bits!(lanes, words, 2, 8, part => {
                members(_mm256_cvtepu16_epi32(_mm_set_epi64x(word(&part[8..]), word(part))))
            }),
            4 => keep_bits!(lanes, words, 4, 8, part => members(load(avx2, part))),
            _ => keep_bits!(lanes, words, 8, 8, part => {
                let (first, second) = (load(avx2, part), load(avx2, &part[32..]));
                let halves = _mm256_shuffle_ps::<0x88>(_mm256_castsi256_ps(first), _mm256_castsi256_ps(second));
                members(_mm256_permute4x64_epi64::<0xD8>(_mm256_castps_si256(halves)))
            }),
        }
    }
);

kernel!(
    /// Tests lanes of at least two bytes against a Bloom filter, as [`super::bloom_place`] fills it.
    #[expect(unsafe_code, reason = "a gather tests eight keys at once")]
    fn keep_likely(avx2: Avx2, lanes: Lanes<'_>, bloom: &[u64], words: &mut [u64]) {
        let factor = |at: usize| _mm256_set1_epi32(BLOOM_FACTORS[at].cast_signed());
        let (fold, first, second, choose) = (factor(0), factor(1), factor(2), factor(3));
        let (base, last_bit) = (_mm256_set1_epi64x(lanes.base), _mm256_set1_epi32(31));
        let shift = _mm_cvtsi32_si128((31 - bloom.len().ilog2()).cast_signed());
        let members = |front: __m256i, back: __m256i| {
            let front = _mm256_castsi256_ps(_mm256_add_epi64(front, base));
            let back = _mm256_castsi256_ps(_mm256_add_epi64(back, base));
            let lower = _mm256_castps_si256(_mm256_shuffle_ps::<0x88>(front, back));
            let upper = _mm256_castps_si256(_mm256_shuffle_ps::<0xDD>(front, back));
            let folded = _mm256_permute4x64_epi64::<0xD8>(_mm256_add_epi32(_mm256_mullo_epi32(upper, fold), lower));
            let mixed = _mm256_mullo_epi32(folded, first);
            let hash = _mm256_mullo_epi32(_mm256_xor_si256(mixed, _mm256_srli_epi32::<16>(mixed)), second);
            let (half, places) = (_mm256_srl_epi32(hash, shift), _mm256_mullo_epi32(hash, choose));
            // SAFETY: the shift leaves fewer than 32 bits, and a number below that of the filter's half words.
            let found = unsafe { _mm256_i32gather_epi32::<4>(bloom.as_ptr().cast(), half) };
            let bit = |place: __m256i| _mm256_srlv_epi32(found, _mm256_and_si256(place, last_bit));
            let two = _mm256_and_si256(bit(_mm256_srli_epi32::<27>(places)), bit(_mm256_srli_epi32::<22>(places)));
            let others = _mm256_and_si256(bit(_mm256_srli_epi32::<17>(places)), bit(_mm256_srli_epi32::<12>(places)));
            _mm256_movemask_ps(_mm256_castsi256_ps(_mm256_slli_epi32::<31>(_mm256_and_si256(two, others))))
        };
        match lanes.width {
            2 => keep_bits!(lanes, words, 2, 8, part => {
                let (front, back) = (_mm_cvtsi64_si128(word(part)), _mm_cvtsi64_si128(word(&part[8..])));
                members(_mm256_cvtepu16_epi64(front), _mm256_cvtepu16_epi64(back))
            }),
            4 => keep_bits!(lanes, words, 4, 8, part => {
                let all = load(avx2, part);
                let (front, back) = (_mm256_castsi256_si128(all), _mm256_extracti128_si256::<1>(all));
                members(_mm256_cvtepu32_epi64(front), _mm256_cvtepu32_epi64(back))
            }),
            _ => keep_bits!(lanes, words, 8, 8, part => members(load(avx2, part), load(avx2, &part[32..]))),
        }
    }
);

kernel!(
    pub(super) fn compare(avx2: Avx2, comparison: Comparison, left: &[u8], right: &[u8], words: &mut [u64]) {
        for ((mask, left), right) in words.iter_mut().zip(left.as_chunks::<512>().0).zip(right.as_chunks::<512>().0) {
            let mut kept = 0;
            for at in 0..16 {
                let (left, right) = (load(avx2, &left[32 * at..]), load(avx2, &right[32 * at..]));
                let holds =
                    if comparison.equal { _mm256_cmpeq_epi64(left, right) } else { _mm256_cmpgt_epi64(right, left) };
                kept |= u64::from(_mm256_movemask_pd(_mm256_castsi256_pd(holds)).cast_unsigned()) << (4 * at);
            }
            *mask &= if comparison.negated { !kept } else { kept };
        }
    }
);
