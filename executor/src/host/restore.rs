//! A partition whose rows are not on this disk: brought back from its journal, or from the newest snapshot if that has them
//! all, otherwise lost.
use std::sync::Arc;

use ancho_core::error::Error;

use super::{
    Assignment, PartitionHost,
    disk_cache::may_open_early,
    scrub::find_spares,
    slot::{Slot, Store},
};
use crate::snapshots::{Restore, Snapshots, Wanted, newest_version};

impl PartitionHost {
    /// What uploads and restores share.
    pub(crate) fn snapshots(&self) -> &Arc<Snapshots> {
        &self.snapshots
    }

    /// Options of the storage engine.
    pub(crate) fn partition_options(&self) -> &cayenne::PartitionOptions {
        &self.options.partitions
    }

    /// Where a partition lies.
    pub(crate) fn partition_dir(&self, partition: ancho_core::ids::PartitionId) -> std::path::PathBuf {
        self.dir.join(partition.to_string())
    }

    /// Whether a restore works in the partition's directory. One that keeps failing does not count: an operator may have put the
    /// directory back meanwhile.
    pub(super) fn is_restoring(&self, slot: &Slot) -> bool {
        self.snapshots.running.lock().get(&slot.id).is_some_and(|restore| !restore.is_pausing())
    }

    /// Gives up what is here of a partition, which is unfit for `reason`, if the store has all its rows and no other owner does.
    /// Answers what keeps it from being served. To be called with the slot's work lock held.
    pub(super) async fn replace_from_store(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        assignment: &Assignment,
        reason: Error,
    ) -> Error {
        let complete = assignment
            .snapshot
            .as_ref()
            .is_some_and(|stored| stored.journaled || slot.is_reached_from(newest_version(stored)));
        if !complete || assignment.replicated {
            return reason;
        }
        tracing::warn!(%reason, "a partition is restored from the object store");
        if let Store::Open(partition) = slot.store() {
            self.leave_alone(&partition).await;
            let (dir, aside) = (slot.dir.clone(), self.aside_of(slot));
            let closed = tokio::task::spawn_blocking(move || {
                let damaged = partition.damage().is_some();
                partition.close();
                // Opened again before the restore begins, it would have forgotten a damaged file of the right length.
                if damaged && let Err(error) = cayenne::set_metastore_aside(&dir, &aside) {
                    tracing::error!(%error, "a damaged partition could not be set aside");
                }
            });
            // If it stays open, the restore says so.
            let _ = closed.await;
        }
        slot.set_store(Store::Missing);
        self.bring_back(slot, assignment)
    }

    /// Sees to it that a partition is brought back, and says what keeps it from being served until then. To be called with
    /// the slot's work lock held.
    pub(super) fn bring_back(self: &Arc<Self>, slot: &Arc<Slot>, assignment: &Assignment) -> Error {
        let place = assignment.place();
        let snapshot = match &assignment.snapshot {
            Some(snapshot) if slot.is_reached_from(newest_version(snapshot)) => snapshot,
            // The assignment that names the latest commits is on its way.
            Some(snapshot) if snapshot.journaled => {
                return Error::unavailable(format!("{place} is about to be restored"));
            }
            other => {
                self.snapshots.running.lock().remove(&slot.id);
                return self.lost(slot, &place, other.as_ref().map(|snapshot| snapshot.version));
            }
        };
        let mut running = self.snapshots.running.lock();
        if let Some(restore) = running.get(&slot.id).filter(|restore| restore.is_of(snapshot)) {
            return restore.hindrance();
        }
        // One of another manifest ends first; both would write into the same directory.
        running.remove(&slot.id);
        let wanted = Wanted {
            partition: slot.id,
            place: place.clone(),
            snapshot: snapshot.clone(),
            dir: slot.dir.clone(),
            aside: self.aside_of(slot),
            options: self.options.partitions.clone(),
            cold_tier: self.cold_tier(assignment.table_id),
            opens_early: may_open_early(assignment),
        };
        let (host, hindered) = (Arc::downgrade(self), Arc::clone(slot));
        let tell = move |hindrance: Error| {
            if let Some(host) = host.upgrade()
                && hindered.still_missing(hindrance)
            {
                host.announce_slot(&hindered);
            }
        };
        let (host, restored) = (Arc::downgrade(self), Arc::clone(slot));
        let restore =
            Restore::begin(&self.snapshots, wanted, find_spares(self, slot.id), tell, move |partition| async move {
                let Some(host) = host.upgrade() else { return };
                {
                    let _work = restored.work.lock().await;
                    if restored.epoch().is_none() || !matches!(restored.store(), Store::Missing) {
                        return;
                    }
                    restored.set_store(Store::Open(partition));
                }
                host.try_again(&restored).await;
                host.disk_cache.changed.notify_one();
                // Last, since it ends this very task.
                host.snapshots.running.lock().remove(&restored.id);
            });
        let hindrance = restore.hindrance();
        running.insert(slot.id, restore);
        hindrance
    }

    /// A new place for what is in the way of a partition.
    pub(super) fn aside_of(&self, slot: &Slot) -> std::path::PathBuf {
        self.aside.join(format!("{}-{}", slot.id, uuid::Uuid::new_v4()))
    }

    /// Nobody wants the partition here any more.
    pub(super) fn end_restore(&self, slot: &Slot) {
        self.snapshots.running.lock().remove(&slot.id);
    }

    fn lost(&self, slot: &Slot, place: &str, snapshot: Option<u64>) -> Error {
        let found = snapshot.map_or_else(
            || "no snapshot has it".to_owned(),
            |version| format!("the newest snapshot has version {version}"),
        );
        Error::corrupt(format!(
            "{place} is lost: committed version {} has no data on executor {}: its directory was lost, and {found}",
            slot.committed(),
            self.executor_id
        ))
    }
}
