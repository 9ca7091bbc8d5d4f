//! An open-addressing hash table of the numbers of keys that are stored elsewhere.
use std::hint::black_box;

/// Keys that are prefetched and then looked up together.
pub(super) const CHUNK: usize = 256;

/// A hash to [`mix`] the first word into.
pub(super) const SEED: u64 = 0x243f_6a88_85a3_08d3;

/// A table of fewer bytes stays in the processor's cache.
pub(super) const CACHED_BYTES: usize = 128 << 10;

/// The part of a slot that holds the upper half of a hash. The rest is the key's number plus one, or 0 if it is free.
const TAG: u64 = u64::MAX << 32;

/// The hash with one more word in it. Its upper bits are the good ones.
#[inline]
pub(super) fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product as u64 ^ (product >> 64) as u64).wrapping_mul(0xd6e8_feb8_6659_fd93)
}

/// Linear probing, at most half full. A key's position is a prefix of its tag, so growing needs no keys.
#[derive(Default)]
pub(super) struct Index {
    slots: Vec<u64>,
    shift: u32,
    len: usize,
}

impl Index {
    /// Makes room for `more` insertions. The total must stay below 2^31.
    pub(super) fn reserve(&mut self, more: usize) {
        let needed = (self.len + more) * 2;
        if needed <= self.slots.len() {
            return;
        }
        let capacity = needed.next_power_of_two();
        let old = std::mem::replace(&mut self.slots, vec![0; capacity]);
        self.shift = u64::BITS - capacity.trailing_zeros();
        for slot in old.into_iter().filter(|slot| *slot != 0) {
            let mut at = (slot >> self.shift) as usize;
            while self.slots[at] != 0 {
                at = (at + 1) & (capacity - 1);
            }
            self.slots[at] = slot;
        }
    }

    /// Loads the first slot of each hash, then has `touch` load the key that it names. The loads of a pass do not depend
    /// on each other, so their cache misses overlap.
    #[inline]
    pub(super) fn prefetch(&self, hashes: &[u64], touch: impl Fn(usize) -> u64) {
        if self.size() < CACHED_BYTES {
            return;
        }
        let first = |hash: u64| self.slots[(hash >> self.shift) as usize];
        black_box(hashes.iter().fold(0_u64, |all, hash| all ^ first(*hash)));
        black_box(hashes.iter().fold(0_u64, |all, hash| {
            let slot = first(*hash);
            let candidate = slot as u32 * u32::from((slot ^ hash) & TAG == 0);
            all ^ touch(candidate.saturating_sub(1) as usize)
        }));
    }

    /// The number of the key with this hash that `is_equal` accepts. If there is none, `new` is inserted and returned.
    #[inline]
    pub(super) fn find_or_insert(&mut self, hash: u64, new: usize, is_equal: impl Fn(usize) -> bool) -> usize {
        let mut at = (hash >> self.shift) as usize;
        loop {
            let slot = self.slots[at];
            if slot == 0 {
                self.slots[at] = (hash & TAG) | (new as u64 + 1);
                self.len += 1;
                return new;
            }
            let number = (slot & !TAG) as usize - 1;
            if (slot ^ hash) & TAG == 0 && is_equal(number) {
                return number;
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
    }

    pub(super) fn size(&self) -> usize {
        size_of_val(self.slots.as_slice())
    }
}
