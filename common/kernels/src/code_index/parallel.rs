//! Fills a hash table on several threads. Each owns a range of its slots, so they need no lock, and look-ups stay the same.
use std::{panic::resume_unwind, sync::Mutex, thread};

use super::{CodeIndex, GROUP, Layout, NONE, Slot, fetch_homes, hash};

impl CodeIndex {
    /// Whether it is a hash table. The other layouts are filled too quickly for threads to pay.
    pub fn is_hashed(&self) -> bool {
        matches!(self.layout, Layout::Hashed(..))
    }

    /// As [`insert`](Self::insert), on so many threads if it is a hash table.
    pub fn insert_on(&mut self, threads: usize, codes: &[u64], rows: &mut [u32]) {
        let (Layout::Hashed(slots, marks), 2..) = (&mut self.layout, threads) else { return self.insert(codes, rows) };
        let (range, total, size) = (self.range, slots.len(), slots.len().div_ceil(threads));
        let ranges = slots.chunks_mut(size).zip(marks.chunks_mut(size)).enumerate();
        let shards = ranges.map(|(n, (slots, marks))| Shard { start: n * size, total, slots, marks });
        let unstored = on_threads(shards, |shard| shard.insert(range, codes, rows));
        for (at, first) in unstored.into_iter().flatten() {
            let at = at as usize;
            match first {
                NONE => self.insert(&codes[at..=at], &mut rows[at..=at]),
                _ => rows[at] = first,
            }
        }
        rows.iter_mut().zip(codes).filter(|(_, code)| **code >= range).for_each(|(row, _)| *row = NONE);
    }
}

/// The results of `work` in any order, on one thread for each item, or on as many as the system gives.
pub fn on_threads<T, R: Send>(items: impl ExactSizeIterator<Item = T> + Send, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    let (threads, items) = (items.len(), Mutex::new(items));
    let drain = || std::iter::from_fn(|| items.lock().ok()?.next()).map(&work).collect::<Vec<R>>();
    thread::scope(|scope| {
        let others: Vec<_> =
            (1..threads).map_while(|_| thread::Builder::new().spawn_scoped(scope, drain).ok()).collect();
        let others = others.into_iter().flat_map(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic)));
        drain().into_iter().chain(others).collect()
    })
}

/// The slots from `start` on, of a table with `total` slots.
struct Shard<'a> {
    start: usize,
    total: usize,
    slots: &'a mut [Slot],
    marks: &'a mut [u8],
}

impl Shard<'_> {
    /// Stores the new codes whose home slot it has. Returns the positions of its other codes, each with the row that came
    /// first, or with [`NONE`] if probing ran past its last slot.
    fn insert(self, range: u64, codes: &[u64], rows: &[u32]) -> Vec<(u32, u32)> {
        let mut unstored = Vec::new();
        for (group, codes) in codes.chunks(GROUP).enumerate() {
            let (mut homes, bits) = hash(self.total, codes);
            let (mut own, mut count) = ([0_usize; GROUP], 0);
            for (at, code) in codes.iter().enumerate() {
                let home = homes[at].wrapping_sub(self.start as u32);
                (own[count], homes[count]) = (at, home);
                count += usize::from(((home as usize) < self.slots.len()) & (*code < range));
            }
            fetch_homes(self.slots, &homes[..count]);
            for (at, home) in own[..count].iter().zip(homes) {
                let (code, position) = (codes[*at], group * GROUP + at);
                self.marks[home as usize] |= bits[*at];
                let slot = self.slots[home as usize..].iter_mut().find(|slot| !slot.is_other(code));
                match slot.map(|slot| (slot.row, slot)) {
                    Some((NONE, slot)) => *slot = Slot { code, row: rows[position] },
                    Some((first, _)) => unstored.push((position as u32, first)),
                    None => unstored.push((position as u32, NONE)),
                }
            }
        }
        unstored
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    /// With many threads, probing often runs past the end of a range.
    #[test]
    fn any_number_of_threads_finds_the_first_rows() {
        let code = |n: u64| if n % 50 == 7 { u64::MAX } else { (n % 9001) << 33 };
        let codes: Vec<u64> = (0..12_000).map(code).collect();
        let model: HashMap<u64, u32> =
            codes.iter().copied().zip(0..12_000_u32).rev().filter(|(code, _)| *code != u64::MAX).collect();
        let firsts = |of: &[u64]| of.iter().map(|code| *model.get(code).unwrap_or(&NONE)).collect::<Vec<_>>();
        let probes: Vec<u64> = (0..20_000).map(|n| n << 32).collect();
        for threads in [1, 2, 7, 100] {
            let (mut index, mut rows) = (CodeIndex::new(codes.len(), u64::MAX, 0), (0..12_000).collect::<Vec<u32>>());
            assert!(index.is_hashed());
            for (codes, rows) in codes.chunks(10_500).zip(rows.chunks_mut(10_500)) {
                index.insert_on(threads, codes, rows);
            }
            assert_eq!(rows, firsts(&codes), "{threads}");
            index.look_up(&probes, &mut rows);
            assert_eq!(rows, firsts(&probes), "{threads}");
        }
    }
}
