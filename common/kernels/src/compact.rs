//! Drops values from a decoded tile by a mask. Where most stay, that is faster than picking each by its position.

use crate::lanes::Output;
use crate::masks::count_bits;

/// Moves those of the first `len` values whose bit is set to the front, and returns their number. There must be 64 values for
/// each word.
pub(crate) fn compact<T: Output>(values: &mut [T], len: usize, words: &[u64]) -> usize {
    let count = count_bits(words);
    if count == len {
        return count;
    }
    #[cfg(target_arch = "x86_64")]
    if let Some(avx2) = crate::dispatch::avx2().filter(|_| size_of::<T>() > 1) {
        avx2::compact(avx2, values, words);
        return count;
    }
    let mut done = 0;
    for (at, word) in words.iter().enumerate() {
        for bit in 0..64 {
            values[done] = values[64 * at + bit];
            done += ((*word >> bit) & 1) as usize;
        }
    }
    count
}

#[cfg(target_arch = "x86_64")]
mod avx2 {
    use std::arch::x86_64::*;

    use fearless_simd::{Avx2, kernel};

    use crate::lanes::Output;
    use crate::masks::POSITIONS;

    /// For values of 2, 4 or 8 bytes.
    #[expect(unsafe_code, reason = "one kernel serves all types")]
    pub(super) fn compact<T: Output>(avx2: Avx2, values: &mut [T], words: &[u64]) {
        let size = size_of_val(values);
        // SAFETY: every `Output` is an integer, so it has no padding and any bytes are a value.
        let bytes = unsafe { std::slice::from_raw_parts_mut(values.as_mut_ptr().cast::<u8>(), size) };
        match size_of::<T>() {
            2 => compact_16(avx2, bytes, words),
            4 => compact_32(avx2, bytes, words),
            _ => compact_32(avx2, bytes, &doubled(avx2, words)),
        }
    }

    kernel!(
        /// Repeats each bit, for values that take two lanes.
        fn doubled(avx2: Avx2, words: &[u64]) -> Vec<u64> {
            let mut bits = Vec::with_capacity(2 * words.len());
            for word in words {
                for half in [*word, *word >> 32] {
                    bits.push(_pdep_u64(half, 0x5555_5555_5555_5555) * 3);
                }
            }
            bits
        }
    );

    kernel!(
        #[expect(unsafe_code, reason = "bounds checks would take as long as the shuffle")]
        fn compact_16(avx2: Avx2, bytes: &mut [u8], words: &[u64]) {
            assert!(bytes.len() >= 128 * words.len());
            let (start, mut from, mut to) = (bytes.as_mut_ptr(), 0_usize, 0_usize);
            let (factor, second) = (_mm_set1_epi16(0x0202), _mm_set1_epi16(0x0100));
            for word in words {
                for bits in word.to_le_bytes() {
                    // SAFETY: a row of the table has 16 bytes. So many follow `from`, and `to` is never beyond it.
                    unsafe {
                        let lanes = _mm_loadu_si128(POSITIONS[usize::from(bits)].as_ptr().cast());
                        let places = _mm_add_epi16(_mm_mullo_epi16(lanes, factor), second);
                        let values = _mm_loadu_si128(start.add(from).cast());
                        _mm_storeu_si128(start.add(to).cast(), _mm_shuffle_epi8(values, places));
                    }
                    from += 16;
                    to += 2 * bits.count_ones() as usize;
                }
            }
        }
    );

    kernel!(
        #[expect(unsafe_code, reason = "bounds checks would take as long as the shuffle")]
        fn compact_32(avx2: Avx2, bytes: &mut [u8], words: &[u64]) {
            assert!(bytes.len() >= 256 * words.len());
            let (start, mut from, mut to) = (bytes.as_mut_ptr(), 0_usize, 0_usize);
            for word in words {
                for bits in word.to_le_bytes() {
                    // SAFETY: a row of the table has 16 bytes. 32 follow `from`, and `to` is never beyond it.
                    unsafe {
                        let lanes =
                            _mm256_cvtepu16_epi32(_mm_loadu_si128(POSITIONS[usize::from(bits)].as_ptr().cast()));
                        let values = _mm256_loadu_si256(start.add(from).cast());
                        _mm256_storeu_si256(start.add(to).cast(), _mm256_permutevar8x32_epi32(values, lanes));
                    }
                    from += 32;
                    to += 4 * bits.count_ones() as usize;
                }
            }
        }
    );
}
