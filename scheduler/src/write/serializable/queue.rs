//! Commits that depend on a partition's version take turns. Otherwise all but one would repeat their checks in each round.
//!
//! This only saves work: the state machine decides, so a commit goes on without its turn after a while.
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_core::ids::PartitionId;
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};

/// Longest wait for a turn: the commit that has it may be waiting for a failed executor.
const PATIENCE: Duration = Duration::from_secs(2);
/// A commit to more partitions would hold up too many others.
const MAX_PARTITIONS: usize = 64;
/// From this size on, unused locks are removed.
const MAX_KEPT: usize = 1024;
/// All permits of a partition. A commit that only read it takes one.
const EXCLUSIVE: u32 = 1 << 16;

/// The queues of one scheduler.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue {
    locks: Mutex<HashMap<PartitionId, Weak<Semaphore>>>,
}

impl CommitQueue {
    /// Waits for the earlier commits that write a partition of this one, or read one that it writes. Later ones wait until
    /// the permits are dropped.
    pub(super) async fn turn(
        &self,
        written: &BTreeSet<PartitionId>,
        read: &[PartitionId],
    ) -> Vec<OwnedSemaphorePermit> {
        let (deadline, mut permits) = (Instant::now() + PATIENCE, Vec::new());
        if written.len() > MAX_PARTITIONS {
            return permits;
        }
        // In ascending order, so no two commits wait for each other.
        let partitions: BTreeSet<PartitionId> = read.iter().take(MAX_PARTITIONS).chain(written).copied().collect();
        for partition in partitions {
            let wanted = if written.contains(&partition) { EXCLUSIVE } else { 1 };
            let acquired = timeout_at(deadline, self.lock_of(partition).acquire_many_owned(wanted)).await;
            let Ok(Ok(permit)) = acquired else { break };
            permits.push(permit);
        }
        permits
    }

    fn lock_of(&self, partition: PartitionId) -> Arc<Semaphore> {
        let mut locks = self.locks.lock();
        if let Some(lock) = locks.get(&partition).and_then(Weak::upgrade) {
            return lock;
        }
        if locks.len() >= MAX_KEPT {
            locks.retain(|_, lock| lock.strong_count() > 0);
        }
        let lock = Arc::new(Semaphore::new(EXCLUSIVE as usize));
        locks.insert(partition, Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    async fn turn(queue: &CommitQueue, written: u64, read: u64) -> Vec<OwnedSemaphorePermit> {
        queue.turn(&BTreeSet::from([PartitionId(written)]), &[PartitionId(read)]).await
    }

    #[tokio::test]
    async fn commits_wait_only_if_one_writes_a_partition_of_the_other() {
        let queue = CommitQueue::default();
        for (written, read, waits) in [(3, 4, false), (3, 2, false), (1, 4, true), (2, 4, true), (3, 1, true)] {
            let first = turn(&queue, 1, 2).await;
            let mut second = Box::pin(turn(&queue, written, read));
            assert_eq!((&mut second).now_or_never().is_none(), waits, "writes {written}, reads {read}");
            drop(first);
            if waits {
                assert_eq!(second.await.len(), 2);
            }
        }
    }
}
