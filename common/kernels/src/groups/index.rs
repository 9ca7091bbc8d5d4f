//! A hash table of the numbers of keys that are stored elsewhere. One lookup reads one cache line.

pub(super) use crate::prefetch::prefetch;

/// Keys that go through each pass of a lookup together.
pub(super) const CHUNK: usize = 512;

/// A hash to [`mix`] the first word into.
pub(super) const SEED: u64 = 0x243f_6a88_85a3_08d3;

/// 2^64 divided by the golden ratio.
pub(super) const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

const SLOTS: usize = 8;

/// The most keys that the average bucket holds.
const MAX_LOAD: usize = 5;

/// A table of fewer bytes stays in the processor's cache, with its keys.
const CACHED_BYTES: usize = 64 << 10;

/// A table of fewer bytes grows fourfold.
const SMALL_BYTES: usize = 256 << 10;

/// Buckets that are requested ahead of the one that is read.
const AHEAD: usize = 32;

/// The hash with one more word in it.
#[inline(always)]
pub(super) fn mix(hash: u64, word: u64) -> u64 {
    let product = (hash ^ word).wrapping_mul(SPREAD);
    product ^ (product >> 32)
}

/// What the table keeps of a hash. It is never 0.
#[inline(always)]
pub(super) fn tag_of(hash: u64) -> u32 {
    (hash.wrapping_mul(0xd6e8_feb8_6659_fd93) >> 32) as u32 | 1
}

/// A bit for each slot with this tag.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
#[expect(unsafe_code, reason = "the compiler does not turn the portable loop into a comparison and a mask")]
pub(super) fn matching(tags: &[u32; SLOTS], tag: u32) -> u32 {
    use std::arch::x86_64::{
        _mm_cmpeq_epi32, _mm_loadu_si128, _mm_movemask_epi8, _mm_packs_epi16, _mm_packs_epi32, _mm_set1_epi32,
        _mm_setzero_si128,
    };
    // SAFETY: every x86-64 has SSE2, and each load reads one half of `tags`.
    unsafe {
        let wanted = _mm_set1_epi32(tag as i32);
        let low = _mm_cmpeq_epi32(_mm_loadu_si128(tags.as_ptr().cast()), wanted);
        let high = _mm_cmpeq_epi32(_mm_loadu_si128(tags[SLOTS / 2..].as_ptr().cast()), wanted);
        _mm_movemask_epi8(_mm_packs_epi16(_mm_packs_epi32(low, high), _mm_setzero_si128())) as u32
    }
}

#[cfg(not(target_arch = "x86_64"))]
pub(super) use self::matching_portably as matching;

#[cfg(any(test, not(target_arch = "x86_64")))]
#[inline(always)]
pub(super) fn matching_portably(tags: &[u32; SLOTS], tag: u32) -> u32 {
    tags.iter().enumerate().fold(0, |bits, (slot, found)| bits | (u32::from(*found == tag) << slot))
}

/// Filled from the front. A free slot has the tag 0.
#[derive(Clone, Copy, Default)]
#[repr(C, align(64))]
struct Bucket {
    tags: [u32; SLOTS],
    numbers: [u32; SLOTS],
}

#[inline(always)]
fn home(tag: u32, buckets: usize) -> usize {
    ((u64::from(tag) * buckets as u64) >> 32) as usize
}

/// A key's bucket is a prefix of its tag, so growing needs no keys. A full bucket overflows into the next.
#[derive(Default)]
pub(super) struct Index {
    buckets: Vec<Bucket>,
}

impl Index {
    /// Makes room for this many keys in all, fewer than 2^31.
    pub(super) fn reserve(&mut self, keys: usize) {
        if keys <= self.buckets.len() * MAX_LOAD {
            return;
        }
        let least = if self.size() < SMALL_BYTES { self.buckets.len() * 4 } else { 0 };
        let count = keys.div_ceil(MAX_LOAD).next_power_of_two().max(least);
        let (mut buckets, mut filled) = (vec![Bucket::default(); count], vec![0_u8; count]);
        let mut entries = [(0_u32, 0_u32); CHUNK];
        for chunk in self.buckets.chunks(CHUNK / SLOTS) {
            let mut used = 0;
            for bucket in chunk {
                for (&tag, &number) in bucket.tags.iter().zip(&bucket.numbers) {
                    entries[used % CHUNK] = (tag, number);
                    used += usize::from(tag != 0);
                }
            }
            for &(tag, number) in &entries[..used] {
                let mut at = home(tag, count);
                while usize::from(filled[at]) >= SLOTS {
                    at = (at + 1) & (count - 1);
                }
                let (bucket, slot) = (&mut buckets[at], usize::from(filled[at]));
                (bucket.tags[slot], bucket.numbers[slot]) = (tag, number);
                filled[at] += 1;
            }
        }
        self.buckets = buckets;
    }

    pub(super) fn is_cached(&self) -> bool {
        self.size() <= CACHED_BYTES
    }

    /// For each tag, the number that its key most likely has, or 0. `fetch` starts loading that key, so that the misses
    /// on keys overlap with those on buckets.
    #[inline(always)]
    pub(super) fn guess(&self, tags: &[u32], numbers: &mut [usize], fetch: impl Fn(usize)) {
        let buckets = self.buckets.as_slice();
        let ahead: &[u32] = if self.is_cached() { &[] } else { tags };
        for &tag in ahead.iter().take(AHEAD) {
            prefetch(buckets, home(tag, buckets.len()));
        }
        for (row, (number, &tag)) in numbers.iter_mut().zip(tags).enumerate() {
            if let Some(&later) = ahead.get(row + AHEAD) {
                prefetch(buckets, home(later, buckets.len()));
            }
            let bucket = &buckets[home(tag, buckets.len())];
            let found = matching(&bucket.tags, tag);
            let first = bucket.numbers[found.trailing_zeros() as usize % SLOTS];
            *number = std::hint::select_unpredictable(found == 0, 0, first) as usize;
            if !ahead.is_empty() {
                fetch(*number);
            }
        }
    }

    /// The number of the key with this tag that `is_equal` accepts. If there is none, `new` is inserted and returned.
    #[inline(always)]
    pub(super) fn find_or_insert(&mut self, tag: u32, new: usize, is_equal: impl Fn(usize) -> bool) -> usize {
        let count = self.buckets.len();
        let mut at = home(tag, count);
        loop {
            let bucket = &mut self.buckets[at];
            let mut found = matching(&bucket.tags, tag);
            while found != 0 {
                let number = bucket.numbers[found.trailing_zeros() as usize % SLOTS] as usize;
                if is_equal(number) {
                    return number;
                }
                found &= found - 1;
            }
            let free = matching(&bucket.tags, 0);
            if free != 0 {
                let slot = free.trailing_zeros() as usize % SLOTS;
                (bucket.tags[slot], bucket.numbers[slot]) = (tag, new as u32);
                return new;
            }
            at = (at + 1) & (count - 1);
        }
    }

    pub(super) fn size(&self) -> usize {
        size_of_val(self.buckets.as_slice())
    }
}
