//! Partitions that a stopping executor has handed over. It has their files and gets them back if it only restarts, so they are
//! not filled here until the cluster has given it up.
use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    ids::PartitionId,
    node_calls::{decode, encode},
    probe::BORROWED_CALL,
};

use crate::host::{Assignment, PartitionHost};

impl PartitionHost {
    /// Notes the partition of a copy whose source is stopping.
    pub(in crate::host) fn note_borrowed(&self, assignment: &Assignment) {
        if assignment.is_urgent() {
            self.disk_cache.borrowed.lock().insert(assignment.partition, assignment.version);
        }
    }

    /// Forgets those that will not go back. Without an answer, all stay borrowed.
    pub(super) async fn renew_borrowed(self: Arc<Self>) {
        let asked: Vec<PartitionId> = self.disk_cache.borrowed.lock().keys().copied().collect();
        let answer = async { decode::<Vec<PartitionId>>(&self.ask_scheduler(BORROWED_CALL, encode(&asked)?).await?) };
        let still: HashSet<PartitionId> = match answer.await {
            Ok(still) => still.into_iter().collect(),
            Err(error) => {
                tracing::debug!(%error, "no scheduler says which partitions may go back");
                return;
            }
        };
        let mut borrowed = self.disk_cache.borrowed.lock();
        for partition in asked.iter().filter(|partition| !still.contains(*partition)) {
            borrowed.remove(partition);
        }
    }
}
