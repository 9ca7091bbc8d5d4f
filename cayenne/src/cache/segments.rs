//! Pieces of data files in memory, under one bound: segments as they were read, the files of the tail, decoded columns, and
//! the blocks of rows and runs of indexes that gets use. Data files never change, so nothing here is ever out of date.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use arrow::array::ArrayRef;
use bytes::Bytes;
use moka::future::Cache;
use moka::policy::EvictionPolicy;
use parking_lot::Mutex;
use uuid::Uuid;
use vortex::buffer::ByteBuffer;

use super::column_block::ColumnBlock;
use crate::schema::TableSchema;

/// What an entry costs beside its content, in bytes.
const OVERHEAD: usize = 256;

/// Evicting the pieces of replaced files visits all entries, so it waits for one such file per this many entries.
const ENTRIES_PER_REPLACED_FILE: u64 = 256;

/// Which piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    /// Bytes of a file on disk. With its time, so that what was read of a damaged file does not outlive its repair.
    Range { file: Uuid, modified: Option<SystemTime>, offset: u64, length: usize },
    /// A whole file of the tail.
    Tail(Uuid),
    /// The block of a file that begins with this row.
    Block(Uuid, u64),
    /// A decoded block of one of the file's columns.
    Column { file: Uuid, modified: Option<SystemTime>, column: usize, block: u64 },
    /// A whole run of one of the file's secondary indexes, by its ID.
    Run(Uuid, u64),
}

impl Key {
    fn file(&self) -> Uuid {
        match *self {
            Key::Range { file, .. } | Key::Tail(file) | Key::Block(file, _) | Key::Column { file, .. } => file,
            Key::Run(file, _) => file,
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
    Column(Arc<ColumnBlock>),
    Run(Bytes),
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

/// See the module. What was not used for the longest time goes first.
pub(crate) struct Segments {
    pieces: Cache<Key, Piece>,
    /// Files whose pieces are to be evicted.
    replaced: Mutex<HashSet<Uuid>>,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Segments {
    pub(super) fn new(bytes: u64) -> Self {
        let weight = |_: &Key, piece: &Piece| {
            let bytes = match piece {
                Piece::Bytes(bytes) => bytes.len(),
                Piece::Rows(_, block) => {
                    let decoded: usize = block.iter().flatten().map(|values| values.get_array_memory_size()).sum();
                    decoded + block.len() * size_of::<Option<ArrayRef>>()
                }
                Piece::Column(values) => values.bytes(),
                Piece::Run(bytes) => bytes.len(),
            };
            u32::try_from(bytes + OVERHEAD).unwrap_or(u32::MAX)
        };
        let pieces =
            Cache::builder().max_capacity(bytes).weigher(weight).eviction_policy(EvictionPolicy::lru()).build();
        Self { pieces, replaced: Mutex::default(), hits: AtomicU64::new(0), misses: AtomicU64::new(0) }
    }

    pub(crate) async fn get(&self, key: Key) -> Option<Piece> {
        let found = self.pieces.get(&key).await;
        let count = if found.is_some() { &self.hits } else { &self.misses };
        count.fetch_add(1, Ordering::Relaxed);
        found
    }

    pub(crate) async fn put(&self, key: Key, piece: Piece) {
        self.pieces.insert(key, piece).await;
    }

    /// Evicts the pieces of files that only readers of former versions need, now or with a later call.
    pub(crate) async fn evict(&self, files: &[Uuid]) {
        let replaced = {
            let mut replaced = self.replaced.lock();
            replaced.extend(files);
            if (replaced.len() as u64) < self.pieces.entry_count() / ENTRIES_PER_REPLACED_FILE {
                return;
            }
            std::mem::take(&mut *replaced)
        };
        let keys: Vec<Key> =
            self.pieces.iter().map(|(key, _)| *key).filter(|key| replaced.contains(&key.file())).collect();
        for key in keys {
            self.pieces.invalidate(&key).await;
        }
    }

    pub(crate) fn limit_bytes(&self) -> u64 {
        self.pieces.policy().max_capacity().unwrap_or_default()
    }

    pub(super) async fn stats(&self) -> SegmentStats {
        self.pieces.run_pending_tasks().await;
        SegmentStats {
            bytes: self.pieces.weighted_size(),
            limit_bytes: self.limit_bytes(),
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_pieces_of_replaced_files_are_evicted() {
        let (cache, replaced, kept) = (Segments::new(1 << 20), Uuid::new_v4(), Uuid::new_v4());
        let keys = [(Key::Tail(replaced), false), (Key::Block(replaced, 7), false), (Key::Tail(kept), true)];
        for (key, _) in keys {
            cache.put(key, Piece::Bytes(ByteBuffer::empty())).await;
        }
        cache.evict(&[replaced]).await;
        for (key, stays) in keys {
            assert_eq!(cache.get(key).await.is_some(), stays, "{key:?}");
        }
    }
}
