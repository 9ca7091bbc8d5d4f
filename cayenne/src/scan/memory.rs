//! Charges a pool for what a stream holds outside the cache: chunks, reads ahead, and its batch.

use std::sync::Arc;

use datafusion::common::resources_err;
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};

use crate::file::sizes::limit;

/// Scans may overdraw a pool by this part of it. An operator that can spill takes all that is free and gives it back only when it gets
/// more rows, which it never would if the scan below it were refused.
const OVERDRAFT_SHARE: usize = 4;
/// A stream that needs at most this part of the pool is never refused.
const SMALL_SHARE: usize = 16;
/// The batches, the blocks and the reads ahead of all streams each aim at this part of the pool …
const BUFFER_SHARE: usize = 32;
/// … within these bounds for one stream.
const MIN_BUFFER_BYTES: usize = 1 << 20;
const MAX_BUFFER_BYTES: usize = 16 << 20;

/// What one of so many streams may use for a batch, for a block, and for reads ahead.
pub(super) fn buffer_bytes(pool: Option<&Arc<dyn MemoryPool>>, streams: usize) -> usize {
    let all = pool.map_or(usize::MAX, |pool| limit(pool.as_ref()));
    (all / BUFFER_SHARE / streams).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES)
}

/// The most that a stream has held. It is released with the stream.
pub(super) struct ScanMemory {
    pool: Arc<dyn MemoryPool>,
    reservation: MemoryReservation,
}

impl ScanMemory {
    pub(super) fn new(pool: &Arc<dyn MemoryPool>) -> Self {
        Self { pool: Arc::clone(pool), reservation: MemoryConsumer::new("cayenne scan").register(pool) }
    }

    pub(super) fn charge(&self, bytes: usize) -> Result<()> {
        let Some(more) = bytes.checked_sub(self.reservation.size()).filter(|more| *more > 0) else { return Ok(()) };
        let (limit, taken) = (limit(self.pool.as_ref()), self.pool.reserved());
        if bytes > limit / SMALL_SHARE && taken.saturating_add(more) > limit.saturating_add(limit / OVERDRAFT_SHARE) {
            return resources_err!(
                "a scan needs {bytes} bytes of memory for decoded rows, and {taken} of {limit} are taken"
            );
        }
        self.reservation.grow(more);
        Ok(())
    }
}
