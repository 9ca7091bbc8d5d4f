//! What is left behind goes: directories of partitions that nobody assigns any more, and versions that nobody reads.
use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use ancho_core::error::ErrorKind;
use cayenne::{Partition, remove_partition};
use tracing::{info, warn};
use uuid::Uuid;

use super::{
    Duty, PartitionHost, open,
    slot::{Slot, Store},
};

/// How long catching up may keep an unassigned partition on disk.
const MAX_STALE_AGE: Duration = Duration::from_secs(3600);

impl PartitionHost {
    /// Removes what nobody needs. Called from time to time.
    pub async fn sweep(self: &Arc<Self>) {
        // Before the first assignments nothing is known to be unassigned.
        if self.applied.lock().is_none() {
            return;
        }
        self.report_damage_in_turn();
        for slot in self.all_slots() {
            if slot.unassigned_since().is_some() {
                self.remove_unassigned(&slot).await;
                continue;
            }
            // Damage does not pass by itself, but a copy may arrive, and a staged write that kept it from being replaced may go.
            let hopeful =
                slot.partition().is_ok() || slot.assignment().is_some_and(|assignment| assignment.source.is_some());
            let due = match slot.hindrance() {
                Some(hindrance) => hindrance.kind != ErrorKind::Corrupt || hopeful,
                // A write of a former epoch may have been staged after the assignment that ended it.
                None => !slot.dead_writes().is_empty() && slot.assignment().is_some_and(|a| a.duty == Duty::Hold),
            };
            if due {
                self.try_again(&slot).await;
            }
            let Ok(partition) = slot.partition() else { continue };
            if let Err(error) = partition.collect_garbage(SystemTime::now()).await {
                warn!(place = %slot.place(), %error, "cannot remove superseded versions");
            }
        }
        self.renew_shares().await;
        self.renew_report();
        self.share_key_memory().await;
        self.options.partitions.cache.release_idle();
    }

    /// Bytes on disk of all current versions.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.all_slots().iter().filter_map(|slot| slot.partition().ok()).map(|p| p.local_bytes()).sum()
    }

    /// Closes every partition, although plans that nobody runs any more may still hold it: the directory can be opened again
    /// at once. Nothing can be served afterwards. Blocks.
    pub fn close(&self) {
        self.lease.end();
        self.copies.close();
        self.snapshots.running.lock().clear();
        self.compaction.write().take();
        let slots = std::mem::take(&mut *self.slots.write());
        for slot in slots.into_values() {
            if let Store::Open(partition) = slot.store() {
                partition.close();
            }
        }
        self.announce();
    }

    async fn remove_unassigned(&self, slot: &Arc<Slot>) {
        let mut reconciled = self.reconciling.lock().await;
        let _work = slot.work.lock().await;
        // Copies link the files of stale ones. Only a few are assigned at a time, so any other may be next.
        let grace = self.options.unassigned_grace;
        let catches_up =
            reconciled.catching_up_at.is_some_and(|at| at.elapsed() < grace) || self.note_catching_up(&mut reconciled);
        let limit = if catches_up { grace.max(MAX_STALE_AGE) } else { grace };
        let overdue = slot.unassigned_since().is_some_and(|since| since.elapsed() >= limit);
        if matches!(slot.store(), Store::Unsupported(error) if error.kind == ErrorKind::Unsupported) || !overdue {
            return;
        }
        let (dir, options) = (slot.dir.clone(), self.options.partitions.clone());
        let aside = self.aside.join(format!("{}-{}", slot.id, Uuid::new_v4()));
        let former = slot.store();
        slot.set_store(Store::Missing);
        let openable = matches!(former, Store::Open(_));
        drop(former);
        let id = slot.id;
        let removal = tokio::task::spawn_blocking(move || -> Result<bool, (cayenne::Error, Store)> {
            // Only when the last reader is gone can the directory be opened anew.
            if openable && Partition::is_in_use(&dir) {
                return Ok(false);
            }
            // What stays is known as what it is, for the case that it is assigned again.
            remove_partition(&dir, &aside).map_err(|error| (error, open::open_one(id, &dir, options)))?;
            Ok(true)
        });
        match removal.await {
            Ok(Ok(true)) => {
                self.slots.write().remove(&slot.id);
                info!(partition = %slot.id, "removed a partition that is not assigned here any more");
            }
            Ok(Ok(false)) => {}
            Ok(Err((error, store))) => {
                slot.set_store(store);
                warn!(partition = %slot.id, %error, "cannot remove a partition");
            }
            Err(error) => warn!(partition = %slot.id, %error, "cannot remove a partition"),
        }
    }
}
