//! An executor's cache of the rows of small tables.
//!
//! The key is the stable scan request: the table's schema, the columns, and each partition with its version and the ID of
//! the write that made that version. The rows for a key never change, so entries are evicted but never invalidated.
use std::{fmt, sync::Arc};

use arrow::array::RecordBatch;
use datafusion::{common::utils::memory::get_record_batch_memory_size, error::Result};
use futures::{TryStreamExt, future::BoxFuture, stream::BoxStream};
use moka::{policy::EvictionPolicy, sync::Cache};
use tokio::sync::OnceCell;

/// Most bytes of all entries.
const CAPACITY: usize = 32 << 20;
/// Most bytes of one entry. Stored bytes do not bound it, since values may compress very well.
const MAX_ENTRY_BYTES: usize = CAPACITY / 2;
/// Charged for each entry besides its key and rows, which bounds the number of entries.
const ENTRY_OVERHEAD: usize = 16 << 10;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;
/// `None` if they are too large to keep.
type Rows = Option<Arc<[RecordBatch]>>;

/// See the module. It evicts the least recently used entries.
pub struct SmallTableCache(Cache<Vec<u8>, Arc<OnceCell<Rows>>>);

impl Default for SmallTableCache {
    fn default() -> Self {
        let cache = Cache::<Vec<u8>, Arc<OnceCell<Rows>>>::builder().weigher(|key, cell| {
            let rows = cell.get().and_then(|rows| rows.as_deref()).unwrap_or_default();
            let bytes: usize = rows.iter().map(get_record_batch_memory_size).sum();
            (ENTRY_OVERHEAD + key.len() + bytes).try_into().unwrap_or(u32::MAX)
        });
        Self(cache.max_capacity(CAPACITY as u64).eviction_policy(EvictionPolicy::lru()).build())
    }
}

// Without the rows, since plan nodes that hold the host appear in error texts.
impl fmt::Debug for SmallTableCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SmallTableCache").finish_non_exhaustive()
    }
}

impl SmallTableCache {
    /// The rows for `key`, from `read` on a miss. Concurrent misses wait for one read; if that fails or is cancelled, the
    /// next one reads.
    pub(super) async fn get(&self, key: &[u8], read: BoxFuture<'static, Result<Batches>>) -> Result<Rows> {
        let cell = self.0.get_with_by_ref(key, Arc::default);
        if let Some(rows) = cell.get() {
            return Ok(rows.clone());
        }
        let rows = cell.get_or_try_init(|| collect(read)).await?.clone();
        // Weighs it again.
        self.0.insert(key.to_vec(), cell);
        self.0.run_pending_tasks();
        Ok(rows)
    }
}

async fn collect(read: BoxFuture<'static, Result<Batches>>) -> Result<Rows> {
    let (mut batches, mut kept, mut bytes) = (read.await?, Vec::new(), 0);
    while let Some(batch) = batches.try_next().await? {
        bytes += get_record_batch_memory_size(&batch);
        if bytes > MAX_ENTRY_BYTES {
            return Ok(None);
        }
        kept.push(batch);
    }
    Ok(Some(kept.into()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use arrow::array::{ArrayRef, UInt8Array};
    use datafusion::error::DataFusionError;
    use futures::{FutureExt, StreamExt, future, stream};

    use super::*;

    /// Counts itself in `reads`, and gives one batch of so many bytes.
    fn read(reads: &Arc<AtomicUsize>, bytes: usize) -> BoxFuture<'static, Result<Batches>> {
        let reads = Arc::clone(reads);
        Box::pin(async move {
            reads.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            let column: ArrayRef = Arc::new(UInt8Array::from(vec![0_u8; bytes]));
            let batch: Result<RecordBatch> = Ok(RecordBatch::try_from_iter([("v", column)]).unwrap());
            Ok(stream::iter([batch]).boxed())
        })
    }

    #[tokio::test]
    async fn concurrent_misses_share_a_read_and_failures_are_not_kept() {
        let (cache, reads) = (SmallTableCache::default(), Arc::new(AtomicUsize::new(0)));
        let failing = future::ready(Err(DataFusionError::Execution("lost".into()))).boxed();
        assert!(cache.get(b"k", failing).await.is_err());
        let (a, b) = future::join(cache.get(b"k", read(&reads, 7)), cache.get(b"k", read(&reads, 7))).await;
        assert_eq!((a.unwrap().unwrap()[0].num_rows(), b.unwrap().unwrap()[0].num_rows()), (7, 7));
        assert_eq!(reads.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn the_least_recently_used_entry_is_evicted_and_large_ones_are_not_kept() {
        let (cache, reads) = (SmallTableCache::default(), Arc::new(AtomicUsize::new(0)));
        // Four of these fit.
        for (key, expected) in [(1, 1), (2, 2), (3, 3), (4, 4), (1, 4), (5, 5), (1, 5), (2, 6)] {
            cache.get(&[key], read(&reads, CAPACITY / 5)).await.unwrap();
            assert_eq!(reads.load(Ordering::Relaxed), expected, "key {key}");
        }
        assert!(cache.get(b"large", read(&reads, MAX_ENTRY_BYTES + 1)).await.unwrap().is_none());
        assert!(cache.0.weighted_size() <= CAPACITY as u64);
    }
}
