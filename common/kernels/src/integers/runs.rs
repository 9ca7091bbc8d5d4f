//! Expands runs of equal values.

use crate::masks::{Marks, bits_at};

/// Values that may be read beyond the last run.
pub(super) const PADDING: usize = 3;

/// Fills the rows from `start` on. `runs` begins with the value of that row, and ends with [`PADDING`].
pub(super) fn expand(runs: &[i64], starts: &Marks, start: usize, out: &mut [i64]) {
    let done = expand_whole_words(runs, starts, start, out);
    let first = starts.rank(start);
    for (at, out) in out[done..].chunks_mut(64).enumerate() {
        let row = start + done + 64 * at;
        let (mut run, mut ends) = (starts.rank(row) - first, bits_at(&starts.words, row + 1));
        if ends == 0 {
            out.fill(runs[run]);
            continue;
        }
        for out in out {
            *out = runs[run];
            run += (ends & 1) as usize;
            ends >>= 1;
        }
    }
}

/// Returns how many rows it has filled.
#[cfg(target_arch = "x86_64")]
fn expand_whole_words(runs: &[i64], starts: &Marks, start: usize, out: &mut [i64]) -> usize {
    let Some(avx2) = crate::dispatch::avx2() else { return 0 };
    expand_avx2(avx2, runs, &starts.words, start, out.as_chunks_mut().0);
    out.len() / 64 * 64
}

#[cfg(not(target_arch = "x86_64"))]
fn expand_whole_words(_: &[i64], _: &Marks, _: usize, _: &mut [i64]) -> usize {
    0
}

#[cfg(target_arch = "x86_64")]
fearless_simd::kernel!(
    fn expand_avx2(avx2: Avx2, runs: &[i64], starts: &[u64], start: usize, out: &mut [[i64; 64]]) {
        use std::arch::x86_64::_mm256_permutevar8x32_epi32;

        use fearless_simd::{Avx2, SimdFrom, i64x4, u32x8};

        // By the rows that end a run: where the halves of four rows are among those of four runs.
        static ORDERS: [[u32; 8]; 16] = {
            let (mut orders, mut at) = ([[0; 8]; 16], 0_usize);
            while at < 16 * 8 {
                let (ends, half) = (at / 8, at % 8);
                orders[ends][half] = 2 * (ends % (1_usize << (half / 2))).count_ones() + half as u32 % 2;
                at += 1;
            }
            orders
        };

        let mut run = 0;
        for (at, out) in out.iter_mut().enumerate() {
            let mut ends = bits_at(starts, start + 64 * at + 1);
            if ends == 0 {
                *out = [runs[run]; 64];
                continue;
            }
            for out in out.as_chunks_mut::<4>().0 {
                let four = i64x4::<Avx2>::simd_from(avx2, runs[run..run + 4].as_chunks::<4>().0[0]);
                let order = u32x8::<Avx2>::simd_from(avx2, ORDERS[ends as usize % 16]);
                *out = i64x4::<Avx2>::simd_from(avx2, _mm256_permutevar8x32_epi32(four.into(), order.into())).into();
                run += (ends % 16).count_ones() as usize;
                ends >>= 4;
            }
        }
    }
);
