//! Commits that depend on a partition's version take turns. Otherwise all but one would repeat their checks in each round.
//!
//! This only saves work: the state machine decides, so a commit goes on without its turn after a while.
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_common::ids::PartitionId;
use parking_lot::Mutex;
use tokio::{
    sync::{Mutex as Lock, OwnedMutexGuard},
    time::{Instant, timeout_at},
};

/// Longest wait for a turn: the commit that has it may be waiting for a failed executor.
const PATIENCE: Duration = Duration::from_secs(2);
/// A commit to more partitions would hold up too many others.
const MAX_PARTITIONS: usize = 64;
/// From this size on, unused locks are removed.
const MAX_KEPT: usize = 1024;

/// The queues of one scheduler.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue {
    locks: Mutex<HashMap<PartitionId, Weak<Lock<()>>>>,
}

impl CommitQueue {
    /// Waits for the commits before this one. Later ones wait until the guards are dropped.
    pub(super) async fn turn(&self, partitions: BTreeSet<PartitionId>) -> Vec<OwnedMutexGuard<()>> {
        let (deadline, mut guards) = (Instant::now() + PATIENCE, Vec::new());
        if partitions.len() > MAX_PARTITIONS {
            return guards;
        }
        // In ascending order, so no two commits wait for each other.
        for partition in partitions {
            let Ok(guard) = timeout_at(deadline, self.lock_of(partition).lock_owned()).await else { break };
            guards.push(guard);
        }
        guards
    }

    fn lock_of(&self, partition: PartitionId) -> Arc<Lock<()>> {
        let mut locks = self.locks.lock();
        if let Some(lock) = locks.get(&partition).and_then(Weak::upgrade) {
            return lock;
        }
        if locks.len() >= MAX_KEPT {
            locks.retain(|_, lock| lock.strong_count() > 0);
        }
        let lock = Arc::new(Lock::new(()));
        locks.insert(partition, Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_commits_that_share_a_partition_wait() {
        let queue = CommitQueue::default();
        let turn = |ids: [u64; 2]| queue.turn(BTreeSet::from(ids.map(PartitionId)));
        let first = turn([1, 2]).await;
        assert_eq!(turn([3, 4]).now_or_never().map(|guards| guards.len()), Some(2));
        let mut second = Box::pin(turn([2, 3]));
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert_eq!(second.await.len(), 2);
    }
}
