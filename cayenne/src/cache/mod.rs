//! What is kept in memory of data files, for all partitions of a process: parsed footers, which hold a file's zone maps and
//! the position of every segment, and [`segments`]. Each has a bound of its own.
pub(crate) mod admission;
pub(crate) mod column_block;
mod ledger;
pub(crate) mod segments;

use std::fmt;
use std::sync::{Arc, LazyLock};

use ledger::Class;
use segments::{SegmentStats, Segments};

const SHARED_BYTES: usize = 128 << 20;
const DEFAULT_SEGMENT_BYTES: u64 = 256 << 20;

static SHARED: LazyLock<ReadCache> = LazyLock::new(|| ReadCache::new(SHARED_BYTES));

/// A bounded, shareable cache of footers and segments. Cloning gives another handle to the same cache.
#[derive(Clone)]
pub struct ReadCache {
    footers: Arc<Segments>,
    segments: Arc<Segments>,
}

/// Where the bytes of a [`ReadCache`] are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheBytes {
    pub footers: u64,
    /// Of the segments: expanded chunks.
    pub expanded: u64,
    /// Of the segments, if they grow by need: chunks that the page cache has too.
    pub copies: u64,
    /// The part of the segments' limit that others use.
    pub lent: u64,
}

impl ReadCache {
    /// A cache that keeps at most `bytes` of footers and 256 MiB of segments, least recently used ones go first.
    pub fn new(bytes: usize) -> Self {
        Self {
            footers: Arc::new(Segments::new(bytes as u64)),
            segments: Arc::new(Segments::new(DEFAULT_SEGMENT_BYTES)),
        }
    }

    /// The same with room for so many bytes of segments; 0 keeps none.
    #[must_use]
    pub fn with_segments(self, bytes: u64) -> Self {
        Self { segments: Arc::new(Segments::new(bytes)), ..self }
    }

    /// The same, but chunks that are cheap to read again from the page cache take only `copy_bytes`.
    #[must_use]
    pub fn with_segments_by_need(self, bytes: u64, copy_bytes: u64) -> Self {
        Self { segments: Arc::new(Segments::by_need(bytes, copy_bytes)), ..self }
    }

    /// Evicts segments that were not used for ten minutes, if they grow by need.
    pub fn release_idle(&self) {
        self.segments.release_idle();
    }

    /// Leaves so many bytes of the segments' limit to others, until the next call.
    pub fn lend(&self, bytes: u64) {
        self.segments.lend(bytes);
    }

    pub fn bytes(&self) -> CacheBytes {
        CacheBytes {
            footers: self.footers.bytes_of(Class::Costly),
            expanded: self.segments.bytes_of(Class::Expanded),
            copies: self.segments.bytes_of(Class::Copy),
            lent: self.segments.lent_bytes(),
        }
    }

    /// How the segments stand.
    pub async fn segment_stats(&self) -> SegmentStats {
        self.segments.stats()
    }

    pub(crate) fn segments(&self) -> &Arc<Segments> {
        &self.segments
    }

    /// The cache of this process (128 MiB), used unless the options name another one.
    pub fn shared() -> Self {
        SHARED.clone()
    }

    /// How many footers are cached.
    pub fn len(&self) -> usize {
        self.footers.entries()
    }

    /// Whether nothing is cached.
    pub fn is_empty(&self) -> bool {
        self.footers.entries() == 0
    }

    /// The upper bound in bytes.
    pub fn limit_bytes(&self) -> usize {
        self.footers.limit_bytes() as usize
    }

    pub(crate) fn footers(&self) -> &Segments {
        &self.footers
    }
}

impl fmt::Debug for ReadCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadCache").field("footers", &self.len()).field("limit_bytes", &self.limit_bytes()).finish()
    }
}
