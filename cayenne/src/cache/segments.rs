//! Pieces of data files in memory, under one bound: encoded chunks of columns, the files of the tail, and the blocks of rows
//! and runs of indexes that gets use. Data files never change, so nothing here is ever out of date.
//!
//! The least recently used piece goes first, with two rules for scans:
//!
//! * A chunk displaces only pieces that were not used since its own previous miss. So one scan evicts nothing, and repeated
//!   scans of a table that is too large keep the same part of it.
//! * Expanded chunks take only spare memory, and go before everything else.

use std::any::Any;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use arrow::array::ArrayRef;
use bytes::Bytes;
use datafusion::common::HashMap;
use parking_lot::Mutex;
use uuid::Uuid;
use vortex::buffer::ByteBuffer;

use super::column_block::{Chunk, Dictionary};
use crate::schema::TableSchema;

/// What an entry costs beside its content, in bytes.
const OVERHEAD: usize = 512;
/// Evicting the pieces of replaced files visits all entries, so it waits for one such file per this many entries.
const ENTRIES_PER_REPLACED_FILE: usize = 256;
/// Expanded chunks leave this part of the cache free, so that the next new chunk does not evict them.
const HEADROOM_SHARE: u64 = 4;
/// The memory of a piece that was not used for so long counts as spare.
const IDLE: Duration = Duration::from_secs(600);

/// Names a chunk of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ChunkId {
    pub(crate) file: Uuid,
    /// So that a file that was overwritten is read and checked again.
    pub(crate) modified: Option<SystemTime>,
    /// A hash of the column's stored name and of the type that it is read as.
    pub(crate) column: u64,
    pub(crate) number: usize,
}

/// Which piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    /// What is known of a file's layout.
    Layout(Uuid),
    /// A chunk as it is stored.
    Chunk(ChunkId),
    /// The same in a larger form that is faster to read.
    Expanded(ChunkId),
    /// A whole file of the tail.
    Tail(Uuid),
    /// The block of a file that begins with this row.
    Block(Uuid, u64),
    /// A whole run of one of the file's secondary indexes, by its ID.
    Run(Uuid, u64),
}

impl Key {
    fn file(&self) -> Uuid {
        match *self {
            Key::Layout(file) | Key::Tail(file) | Key::Block(file, _) | Key::Run(file, _) => file,
            Key::Chunk(id) | Key::Expanded(id) => id.file,
        }
    }
}

/// The columns of a block of rows, as far as they were decoded.
pub(crate) type RowBlock = Arc<[Option<ArrayRef>]>;

/// Its content.
#[derive(Clone)]
pub(crate) enum Piece {
    Bytes(ByteBuffer),
    /// In the columns of this schema.
    Rows(Arc<TableSchema>, RowBlock),
    /// With its own bytes and its shared dictionary, which counts once while any of its chunks is here.
    Chunk(Arc<Chunk>, usize, Option<Arc<Dictionary>>),
    /// With its size. Its type belongs to the scan.
    Layout(Arc<dyn Any + Send + Sync>, usize),
    Run(Bytes),
}

impl Piece {
    /// The address and weight of its dictionary.
    fn dictionary(&self) -> Option<(usize, u64)> {
        let Piece::Chunk(_, _, Some(dictionary)) = self else { return None };
        Some((Arc::as_ptr(dictionary).addr(), dictionary.bytes() as u64))
    }

    fn weight(&self) -> u64 {
        let bytes = match self {
            Piece::Bytes(bytes) => bytes.len(),
            Piece::Rows(_, block) => {
                let decoded: usize = block.iter().flatten().map(|values| values.get_array_memory_size()).sum();
                decoded + block.len() * size_of::<Option<ArrayRef>>()
            }
            Piece::Chunk(_, bytes, _) | Piece::Layout(_, bytes) => *bytes,
            Piece::Run(bytes) => bytes.len(),
        };
        (bytes + OVERHEAD) as u64
    }
}

/// How the segment cache stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentStats {
    /// Bytes that it holds.
    pub bytes: u64,
    /// Bytes that it may hold.
    pub limit_bytes: u64,
    /// Reads that it answered.
    pub hits: u64,
    /// Reads that it did not.
    pub misses: u64,
}

/// The lowest is evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// False for an expanded chunk.
    is_needed: bool,
    used_at: u64,
}

struct State {
    pieces: HashMap<Key, (Piece, Rank)>,
    /// Keys and weights.
    order: BTreeMap<Rank, (Key, u64)>,
    /// How many pieces use each dictionary.
    users: HashMap<usize, usize>,
    /// Files whose pieces are to be evicted.
    replaced: HashSet<Uuid>,
    started: Instant,
    last_tick: u64,
    stats: SegmentStats,
}

impl State {
    /// Nanoseconds since the start; never 0, and never the same twice.
    fn tick(&mut self) -> u64 {
        self.last_tick = (self.started.elapsed().as_nanos() as u64).max(self.last_tick + 1);
        self.last_tick
    }

    fn touch(&mut self, key: Key) -> Option<Piece> {
        let now = self.tick();
        let (piece, rank) = self.pieces.get_mut(&key)?;
        let listed = self.order.remove(&*rank)?;
        rank.used_at = now;
        self.order.insert(*rank, listed);
        Some(piece.clone())
    }

    fn remove(&mut self, key: Key) {
        if let Some((piece, rank)) = self.pieces.remove(&key) {
            self.release_dictionary(&piece);
            self.stats.bytes -= self.order.remove(&rank).map_or(0, |(_, weight)| weight);
        }
    }

    fn release_dictionary(&mut self, piece: &Piece) {
        let Some((address, weight)) = piece.dictionary() else { return };
        match self.users.get_mut(&address) {
            Some(users) if *users > 1 => *users -= 1,
            _ => {
                self.users.remove(&address);
                self.stats.bytes -= weight;
            }
        }
    }

    /// Frees `weight` bytes of the limit, or evicts nothing.
    fn make_room(&mut self, weight: u64, may_evict: &dyn Fn(Rank) -> bool) -> bool {
        if weight > self.stats.limit_bytes {
            return false;
        }
        let mut missing = (self.stats.bytes + weight).saturating_sub(self.stats.limit_bytes);
        let (mut victims, mut users) = (Vec::new(), BTreeMap::new());
        for is_needed in [false, true] {
            let ranks = Rank { is_needed, used_at: 0 }..Rank { is_needed, used_at: u64::MAX };
            for (rank, (key, freed)) in self.order.range(ranks) {
                if missing == 0 || !may_evict(*rank) {
                    break;
                }
                missing = missing.saturating_sub(*freed);
                victims.push(*key);
                if let Some((address, shared)) = self.pieces[key].0.dictionary() {
                    let left = users.entry(address).or_insert(self.users[&address]);
                    *left -= 1;
                    missing = missing.saturating_sub(if *left == 0 { shared } else { 0 });
                }
            }
        }
        if missing == 0 {
            victims.into_iter().for_each(|key| self.remove(key));
        }
        missing == 0
    }

    fn insert(&mut self, key: Key, piece: Piece, may_evict: &dyn Fn(Rank) -> bool) -> bool {
        self.remove(key);
        let weight = piece.weight();
        if let Some((address, shared)) = piece.dictionary() {
            let users = self.users.entry(address).or_insert(0);
            self.stats.bytes += if *users == 0 { shared } else { 0 };
            *users += 1;
        }
        if !self.make_room(weight, may_evict) {
            self.release_dictionary(&piece);
            return false;
        }
        let rank = Rank { is_needed: !matches!(key, Key::Expanded(_)), used_at: self.tick() };
        self.order.insert(rank, (key, weight));
        self.pieces.insert(key, (piece, rank));
        self.stats.bytes += weight;
        true
    }
}

/// See the module.
pub(crate) struct Segments(Mutex<State>);

impl Segments {
    pub(super) fn new(limit_bytes: u64) -> Self {
        Self(Mutex::new(State {
            pieces: HashMap::default(),
            order: BTreeMap::new(),
            users: HashMap::default(),
            replaced: HashSet::new(),
            started: Instant::now(),
            last_tick: 0,
            stats: SegmentStats { bytes: 0, limit_bytes, hits: 0, misses: 0 },
        }))
    }

    pub(crate) fn get(&self, key: Key) -> Option<Piece> {
        let mut state = self.0.lock();
        let found = state.touch(key);
        match (&found, key) {
            // The look-up of its encoded form was counted.
            (_, Key::Expanded(_)) => {}
            (Some(_), _) => state.stats.hits += 1,
            (None, _) => state.stats.misses += 1,
        }
        found
    }

    /// Does not count as a use.
    pub(crate) fn contains(&self, key: Key) -> bool {
        self.0.lock().pieces.contains_key(&key)
    }

    pub(crate) fn put(&self, key: Key, piece: Piece) {
        self.0.lock().insert(key, piece, &|_| true);
    }

    /// Whether it keeps a piece that a scan has missed. The caller keeps `missed_at` for the piece, starting at 0.
    pub(crate) fn offer(&self, key: Key, piece: Piece, missed_at: &AtomicU64) -> bool {
        let mut state = self.0.lock();
        let now = state.tick();
        let before = missed_at.swap(now, Ordering::Relaxed).max(idle_before(now));
        state.insert(key, piece, &|rank| !rank.is_needed || rank.used_at < before)
    }

    /// Whether an expanded chunk of this size may be put. Evicts idle pieces for it.
    pub(crate) fn make_spare_room(&self, bytes: usize) -> bool {
        let mut state = self.0.lock();
        let before = idle_before(state.tick());
        let weight = bytes as u64 + state.stats.limit_bytes / HEADROOM_SHARE;
        state.make_room(weight, &|rank| rank.used_at < before)
    }

    /// Evicts the pieces of files that only readers of former versions need, now or with a later call.
    pub(crate) fn evict(&self, files: &[Uuid]) {
        let mut state = self.0.lock();
        state.replaced.extend(files);
        if state.replaced.len() >= state.pieces.len() / ENTRIES_PER_REPLACED_FILE {
            let replaced = std::mem::take(&mut state.replaced);
            let keys: Vec<Key> = state.pieces.keys().filter(|key| replaced.contains(&key.file())).copied().collect();
            keys.into_iter().for_each(|key| state.remove(key));
        }
    }

    pub(crate) fn limit_bytes(&self) -> u64 {
        self.stats().limit_bytes
    }

    pub(super) fn entries(&self) -> usize {
        self.0.lock().pieces.len()
    }

    pub(super) fn stats(&self) -> SegmentStats {
        self.0.lock().stats
    }
}

fn idle_before(now: u64) -> u64 {
    now.saturating_sub(IDLE.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn id(number: usize) -> ChunkId {
        ChunkId { file: Uuid::nil(), modified: None, column: 0, number }
    }

    fn piece() -> Piece {
        Piece::Bytes(ByteBuffer::empty())
    }

    /// Reads chunks as a scan does, and counts the hits.
    fn scan(cache: &Segments, missed_at: &[AtomicU64], chunks: Range<usize>) -> u64 {
        let before = cache.stats().hits;
        for number in chunks.filter(|number| cache.get(Key::Chunk(id(*number))).is_none()) {
            cache.offer(Key::Chunk(id(number)), piece(), &missed_at[number]);
        }
        assert!(cache.stats().bytes <= cache.limit_bytes());
        cache.stats().hits - before
    }

    #[test]
    fn large_scans_keep_their_hits_and_a_new_working_set_gets_in() {
        let (cache, missed_at) = (Segments::new(8 * OVERHEAD as u64), [const { AtomicU64::new(0) }; 100]);
        let scans = [0..40, 0..40, 0..40, 40..90, 0..8, 90..95, 90..95, 90..95];
        assert_eq!(scans.map(|chunks| scan(&cache, &missed_at, chunks)), [0, 8, 8, 0, 8, 0, 0, 5]);
    }

    #[test]
    fn expanded_chunks_take_only_spare_memory() {
        let (cache, missed_at) = (Segments::new(8 * OVERHEAD as u64), [const { AtomicU64::new(0) }; 8]);
        scan(&cache, &missed_at, 0..5);
        assert!(cache.make_spare_room(OVERHEAD));
        cache.put(Key::Expanded(id(0)), piece());
        assert!(!cache.make_spare_room(OVERHEAD));
        assert_eq!([0..8, 0..8].map(|chunks| scan(&cache, &missed_at, chunks)), [5, 8]);
        assert!(!cache.contains(Key::Expanded(id(0))));
    }

    #[test]
    fn a_dictionary_counts_once_and_goes_with_its_last_chunk() {
        let value = Arc::new(arrow::array::StringArray::from(vec!["x".repeat(10_000)]));
        let chunk = Arc::new(Chunk::constant(value, 10).unwrap());
        let dictionary = Arc::clone(chunk.codes().unwrap().1);
        let cache = Segments::new((dictionary.bytes() + 3 * OVERHEAD) as u64);
        for number in 0..5 {
            cache.put(Key::Chunk(id(number)), Piece::Chunk(Arc::clone(&chunk), 0, Some(Arc::clone(&dictionary))));
        }
        assert_eq!((cache.entries(), cache.stats().bytes), (3, cache.limit_bytes()));
        cache.put(Key::Tail(Uuid::nil()), Piece::Bytes(ByteBuffer::zeroed(5000)));
        assert_eq!((cache.entries(), cache.stats().bytes), (1, 5000 + OVERHEAD as u64));
    }

    #[test]
    fn only_the_pieces_of_replaced_files_are_evicted() {
        let (cache, replaced, kept) = (Segments::new(1 << 20), Uuid::new_v4(), Uuid::new_v4());
        let keys = [(Key::Tail(replaced), false), (Key::Block(replaced, 7), false), (Key::Tail(kept), true)];
        for (key, _) in keys {
            cache.put(key, piece());
        }
        cache.evict(&[replaced]);
        for (key, stays) in keys {
            assert_eq!(cache.get(key).is_some(), stays, "{key:?}");
        }
    }
}
