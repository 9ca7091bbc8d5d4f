//! What a chunk has cost so far, by which it earns its room in the cache. Times are in nanoseconds.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A read from the page cache pays for keeping the chunk this long. Scans of a large table cannot come so often.
const READ_WORTH: u64 = 100_000_000;
/// A chunk is hot once its reads have paid this far ahead. A burst of a few queries does not.
const HOT_LEAD: u64 = 8 * READ_WORTH;

/// What it took to get a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cost {
    /// A copy from the page cache, and its checksums.
    Copy,
    /// A wait for the disk.
    Disk,
    /// Decoding it, or its dictionary.
    Decoding,
    /// A request to the cold tier.
    Remote,
}

/// The history of one chunk. It is kept with the file's layout, and so outlasts the chunk in the cache.
#[derive(Debug, Default)]
pub(crate) struct Uses {
    missed_at: AtomicU64,
    paid_until: AtomicU64,
    /// By the stored bytes that the cache has missed.
    pub(super) dense: Streak,
    /// By the bytes of text that scans have decoded.
    pub(super) decoded: Streak,
}

/// Reads of most of a chunk's rows that followed each other closely, by a clock that counts bytes.
#[derive(Debug, Default)]
pub(super) struct Streak {
    reads: AtomicU64,
    read_at: AtomicU64,
}

impl Uses {
    /// Notes a miss. Returns the time of the previous one or 0, and whether the page cache serves the chunk well enough.
    pub(super) fn miss(&self, cost: Cost, now: u64) -> (u64, bool) {
        let previous = self.missed_at.swap(now, Relaxed);
        let paid_until = self.paid_until.load(Relaxed).max(now) + READ_WORTH;
        self.paid_until.store(paid_until, Relaxed);
        let is_cheap = match cost {
            Cost::Copy => paid_until - now <= HOT_LEAD,
            // The first read brings it into the page cache. A second wait shows that it does not stay there.
            Cost::Disk => previous == 0,
            Cost::Decoding | Cost::Remote => false,
        };
        (previous, is_cheap)
    }
}

impl Streak {
    /// Notes a read, and returns how many came before. The count starts anew if the last is more than `horizon` ago.
    pub(super) fn read(&self, now: u64, horizon: u64) -> u64 {
        if now.saturating_sub(self.read_at.swap(now, Relaxed)) > horizon {
            self.reads.store(0, Relaxed);
        }
        self.reads.fetch_add(1, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of 100 misses at this distance, those that count as cheap.
    fn cheap_misses(cost: Cost, millis: u64) -> usize {
        let uses = Uses::default();
        (1..=100_u64).filter(|number| uses.miss(cost, number * millis * 1_000_000).1).count()
    }

    #[test]
    fn a_copy_earns_its_room_by_its_rate() {
        assert_eq!([1, 20, 80, 100, 60_000].map(|millis| cheap_misses(Cost::Copy, millis)), [8, 9, 36, 100, 100]);
        assert_eq!([Cost::Disk, Cost::Decoding, Cost::Remote].map(|cost| cheap_misses(cost, 60_000)), [1, 0, 0]);
    }

    #[test]
    fn dense_reads_count_while_they_are_within_the_horizon() {
        let streak = Streak::default();
        assert_eq!([500, 500, 600, 701, 710].map(|missed| streak.read(missed, 100)), [0, 1, 2, 0, 1]);
    }
}
