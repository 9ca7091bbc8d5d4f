//! Partitions follow the parameters of their table, and compaction looks after them.
use std::time::Instant;

use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
};
use cayenne::{CompactionReport, CompactionStats, Partition, RowOrder};
use futures::future::join_all;
use tracing::warn;

use super::{Assignment, Duty, PartitionHost, shares::Shares};
use crate::storage::from_storage;

impl PartitionHost {
    /// Puts the parameters of an assignment in force and has compaction look after the partition.
    pub(super) fn tend(&self, partition: &Partition, assignment: &Assignment, shares: &Shares) {
        let partitions = shares.of_table(assignment.table_id);
        // It bounds the keys of a write, and the index until that has its share.
        let key_share = self.options.key_memory_bytes / shares.keyed().max(1);
        let tuning = assignment.tuning.for_partition(&self.options.partitions, partitions, key_share);
        let default_bytes = self.default_file_bytes(assignment.table_id, partitions);
        let target_file_bytes = assignment.tuning.target_file_bytes.unwrap_or(default_bytes);
        let tuning = cayenne::Tuning { follows: assignment.primary.is_some(), target_file_bytes, ..tuning };
        if *partition.tuning() != tuning
            && let Err(error) = partition.tune(tuning)
        {
            // How rows are laid down is no reason to keep them from anybody.
            warn!(place = %assignment.place(), %error, "parameters of the table are not in force");
        }
        self.settings.apply(partition, assignment.table_id);
        self.settings.log(partition, assignment);
        self.note_follower(partition);
        if let Some(runner) = self.compaction.read().as_ref() {
            runner.add(partition);
            if partition.lacks_indexes().unwrap_or(false) || partition.lacks_keys().unwrap_or(false) {
                runner.written(partition);
            }
        }
    }

    /// Divides the memory for key indexes by rows and use, among the partitions whose tables set none of their own.
    pub(super) async fn share_key_memory(&self) {
        let (mut sharing, mut others) = (Vec::new(), Vec::new());
        for slot in self.all_slots() {
            if let (Some(assignment), Ok(partition)) = (slot.assignment(), slot.fit_partition())
                && assignment.duty == Duty::Hold
                && !assignment.settings.primary_key.is_empty()
            {
                let list = if assignment.tuning.key_memory_bytes.is_none() { &mut sharing } else { &mut others };
                list.push(partition);
            }
        }
        let bytes = self.options.key_memory_bytes;
        let shared = tokio::task::spawn_blocking(move || {
            for partition in &others {
                partition.stop_sharing_key_memory();
            }
            cayenne::share_key_memory(&sharing, bytes, Instant::now())
        });
        let outgrown = shared.await.unwrap_or_default();
        if let Some(runner) = self.compaction.read().as_ref() {
            for partition in &outgrown {
                runner.written(partition);
            }
        }
    }

    /// Leaves a partition alone from now on.
    pub(super) async fn leave_alone(&self, partition: &Partition) {
        let runner = self.compaction.read().clone();
        if let Some(runner) = runner {
            runner.remove(partition).await;
        }
    }

    /// Something was published in a partition.
    pub(super) fn note_written(&self, partition: &Partition) {
        self.aggregates.written(partition);
        self.note_follower(partition);
        if let Some(runner) = self.compaction.read().as_ref() {
            runner.written(partition);
        }
    }

    /// Has a follower compare its files with the primary's soon.
    fn note_follower(&self, partition: &Partition) {
        if partition.tuning().follows {
            self.changed_followers.lock().insert(PartitionId(partition.identity().partition_id));
        }
    }

    /// Rewrites all files of a partition now. Its version stays, and nobody who reads or writes it is held up.
    ///
    /// # Errors
    /// As [`pin`](Self::pin); `Exhausted` when memory or disk do not suffice.
    pub async fn compact(&self, partition: PartitionId, epoch: u64) -> Result<CompactionReport> {
        self.check_held(partition, epoch)?;
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        let stored = slot.fit_partition()?;
        let stopping = || Error::unavailable("the executor is stopping and rewrites no more files; try again");
        let runner = self.compaction.read().clone().ok_or_else(stopping)?;
        runner.compact_all(&stored).await.map_err(|e| from_storage(&format!("compacting {}", slot.place()), e))
    }

    /// Fails with `StaleRoute` until the assignment has arrived that clusters a partition by `columns`, joined by commas.
    pub(crate) fn check_clustering(&self, partition: PartitionId, columns: &str) -> Result<()> {
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        match &slot.fit_partition()?.tuning().row_order {
            RowOrder::Clustered(own) if own.join(",") == columns => Ok(()),
            _ => Err(Error::stale_route(format!("{} is not clustered by {columns} yet", slot.place()))),
        }
    }

    /// What compaction has done since the start.
    #[must_use]
    pub fn compaction_stats(&self) -> CompactionStats {
        self.compaction.read().as_ref().map(|runner| runner.stats()).unwrap_or_default()
    }

    /// Bytes that compaction holds now.
    pub(crate) fn compaction_bytes(&self) -> usize {
        self.compaction.read().as_ref().map_or(0, |runner| runner.resources().memory_pool().reserved())
    }

    /// Bytes of secondary indexes in memory.
    pub(crate) fn index_bytes(&self) -> usize {
        self.all_slots()
            .iter()
            .filter_map(|slot| slot.partition().ok())
            .map(|partition| partition.index_bytes().0)
            .sum()
    }

    /// Bytes of primary keys in memory: of their indexes, and of writes under way.
    pub(crate) fn key_bytes(&self) -> usize {
        self.options.partitions.key_pool.as_ref().map_or(0, |pool| pool.reserved())
    }

    /// Ends compaction: passes under way are broken off, and leave nothing behind.
    pub async fn stop_compaction(&self) {
        let Some(runner) = self.compaction.write().take() else { return };
        let open: Vec<Partition> = self.all_slots().iter().filter_map(|slot| slot.partition().ok()).collect();
        join_all(open.iter().map(|partition| runner.remove(partition))).await;
    }
}
