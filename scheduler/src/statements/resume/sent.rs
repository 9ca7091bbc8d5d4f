//! Remembers which rows a client has, and subtracts them from the result of another run, as a multiset.
//!
//! Half of each fingerprint is spooled. The other halves are summed, so that a collision fails the query.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    row_hash::{RowHash, RowHasher},
    spool::Budget,
};
use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, RecordBatch, UInt64Array},
    compute::filter_record_batch,
    datatypes::UInt64Type,
};
use datafusion::{
    error::DataFusionError,
    execution::{
        SendableRecordBatchStream,
        memory_pool::{MemoryConsumer, MemoryPool},
    },
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, TryStreamExt};
use tokio::task::spawn_blocking;

use super::stability::Overlap;
use crate::spool::Spool;

pub(super) struct SentRows {
    budget: Arc<Budget>,
    hasher: RowHasher,
    keys: Spool,
    count: usize,
    checksum: u64,
}

impl SentRows {
    pub(super) fn new(budget: &Arc<Budget>) -> Self {
        Self {
            budget: Arc::clone(budget),
            hasher: RowHasher::random(),
            keys: Spool::new(budget),
            count: 0,
            checksum: 0,
        }
    }

    /// Fails if the rows are not known any more.
    pub(super) fn check(&self) -> Result<()> {
        self.keys.check()
    }

    pub(super) async fn add(&mut self, batch: &RecordBatch) {
        self.keys.make_room().await;
        if self.check().is_ok()
            && let Err(error) = self.push(batch)
        {
            self.keys.discard(error);
        }
    }

    fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        let rows = self.hasher.hash(batch)?;
        self.count += rows.len();
        u32::try_from(self.count).map_err(|_| Error::exhausted("too many rows were sent"))?;
        self.checksum = rows.iter().fold(self.checksum, |sum, row| sum.wrapping_add(row.check));
        let keys: ArrayRef = Arc::new(UInt64Array::from(rows.iter().map(|row| row.key).collect::<Vec<_>>()));
        self.keys.push(RecordBatch::try_from_iter([("key", keys)])?);
        Ok(())
    }

    /// The rows that the client lacks, in order. They are held back until `rows` has proved to continue what was sent.
    pub(super) async fn subtract_from(
        &mut self,
        rows: SendableRecordBatchStream,
        overlap: Overlap,
        pool: &Arc<dyn MemoryPool>,
    ) -> Result<SendableRecordBatchStream> {
        let memory = MemoryConsumer::new("resuming a result").register(pool);
        memory.try_grow(self.count * Unmatched::ROW_BYTES)?;
        let mut unmatched = self.load().await?;
        let (schema, mut rows) = (rows.schema(), rows.fuse());
        let (mut held, mut total) = (Spool::new(&self.budget), 0);
        while unmatched.count > 0 {
            let Some(batch) = rows.try_next().await? else { break };
            let mut is_new = Vec::with_capacity(batch.num_rows());
            for row in self.hasher.hash(&batch)? {
                let was_sent = unmatched.take(row)?;
                if !was_sent && unmatched.count > 0 && overlap == Overlap::Prefix {
                    return Err(differs());
                }
                is_new.push(!was_sent);
            }
            total += batch.num_rows();
            held.make_room().await;
            held.check()?;
            held.push(filter_record_batch(&batch, &BooleanArray::from(is_new))?);
            tokio::task::yield_now().await;
        }
        let continues = if unmatched.count == 0 { unmatched.checksum == 0 } else { overlap == Overlap::Limit(total) };
        // Under a limit, each sent row that did not come again takes the place of a new one.
        let mut wanted = total.checked_sub(self.count).filter(|_| continues).ok_or_else(differs)?;
        let held = held.read().await?.map_err(DataFusionError::from).map_ok(move |batch| {
            let length = wanted.min(batch.num_rows());
            wanted -= length;
            batch.slice(0, length)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, held.chain(rows))))
    }

    async fn load(&mut self) -> Result<Unmatched> {
        let (mut keys, mut batches) = (Vec::<u64>::with_capacity(self.count), self.keys.read().await?);
        while let Some(batch) = batches.try_next().await? {
            keys.extend_from_slice(batch.column(0).as_primitive::<UInt64Type>().values());
        }
        let (count, checksum) = (self.count, self.checksum);
        let sorting = spawn_blocking(move || {
            keys.sort_unstable();
            Unmatched { keys, taken: vec![(0, 0); count], count, checksum }
        });
        sorting.await.map_err(|error| Error::internal(error.to_string()))
    }
}

/// The sent rows that have not come again yet.
struct Unmatched {
    /// Of all sent rows, sorted.
    keys: Vec<u64>,
    /// At the first of equal keys: how many have come, and bits of their check.
    taken: Vec<(u32, u32)>,
    count: usize,
    checksum: u64,
}

impl Unmatched {
    const ROW_BYTES: usize = 16;

    /// Removes one such row, if there is one.
    fn take(&mut self, row: RowHash) -> Result<bool> {
        let first = self.keys.partition_point(|key| *key < row.key);
        if self.keys.get(first) != Some(&row.key) {
            return Ok(false);
        }
        let (taken, check) = self.taken[first];
        // A collision, which the checksum cannot show if a limit leaves rows unmatched.
        if taken > 0 && check != row.check as u32 {
            return Err(differs());
        }
        if self.keys.get(first + taken as usize) != Some(&row.key) {
            return Ok(false);
        }
        self.taken[first] = (taken + 1, row.check as u32);
        self.count -= 1;
        self.checksum = self.checksum.wrapping_sub(row.check);
        Ok(true)
    }
}

pub(super) fn differs() -> Error {
    Error::conflict("a second run gave other rows than those that were sent")
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::GreedyMemoryPool;
    use futures::stream;

    use super::*;

    fn batch(values: &[u64]) -> RecordBatch {
        RecordBatch::try_from_iter([("n", Arc::new(UInt64Array::from(values.to_vec())) as _)]).unwrap()
    }

    async fn rest(first: &[u64], second: &[u64], overlap: Overlap) -> Option<Vec<u64>> {
        let mut sent = SentRows::new(&Budget::quota(1));
        sent.add(&batch(first)).await;
        let batches: Vec<_> = second.chunks(2).map(batch).collect();
        let rows = Box::pin(RecordBatchStreamAdapter::new(batch(&[]).schema(), stream::iter(batches).map(Ok)));
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(100));
        let rest: Vec<RecordBatch> = sent.subtract_from(rows, overlap, &pool).await.ok()?.try_collect().await.unwrap();
        Some(rest.iter().flat_map(|batch| batch.column(0).as_primitive::<UInt64Type>().values().to_vec()).collect())
    }

    #[tokio::test]
    async fn duplicates_are_counted() {
        assert_eq!(rest(&[1, 2, 1], &[3, 1, 1, 1, 2, 2, 1], Overlap::Anywhere).await, Some(vec![3, 1, 2, 1]));
        assert_eq!(rest(&[1, 2], &[2, 1], Overlap::Anywhere).await, Some(vec![]));
        assert_eq!(rest(&[1, 1], &[1, 2, 3], Overlap::Anywhere).await, None);
    }

    #[tokio::test]
    async fn no_new_row_may_precede_a_prefix() {
        assert_eq!(rest(&[1, 2, 3], &[2, 1, 3, 4, 5], Overlap::Prefix).await, Some(vec![4, 5]));
        assert_eq!(rest(&[1, 3], &[1, 2, 3, 4], Overlap::Prefix).await, None);
    }

    #[tokio::test]
    async fn a_limit_is_filled_exactly() {
        assert_eq!(rest(&[1, 9], &[2, 1, 3, 4], Overlap::Limit(4)).await, Some(vec![2, 3]));
        assert_eq!(rest(&[1, 9], &[2, 1, 3], Overlap::Limit(4)).await, None);
    }

    #[tokio::test]
    async fn the_comparison_keeps_to_the_memory_limit() {
        assert_eq!(rest(&[1; 6], &[1; 8], Overlap::Anywhere).await, Some(vec![1, 1]));
        assert_eq!(rest(&[1; 7], &[1; 8], Overlap::Anywhere).await, None);
    }

    #[test]
    fn a_collision_of_keys_is_noticed() {
        let mut unmatched = Unmatched { keys: vec![7], taken: vec![(0, 0)], count: 1, checksum: 1 };
        assert_eq!(unmatched.take(RowHash { key: 7, check: 2 }), Ok(true));
        assert_ne!(unmatched.checksum, 0);
        assert!(unmatched.take(RowHash { key: 7, check: 1 }).is_err());
    }
}
