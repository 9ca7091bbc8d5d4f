//! Staged writes become versions. Versions follow each other without a gap: a version is published only when all
//! before it are, because skipping one would silently leave out its rows.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, WriteId},
};
use cayenne::{Partition, Published, WriteMode};
use tracing::{info, warn};

use super::{PartitionHost, slot::Slot};
use crate::storage::{Effect, alter, from_storage};

impl PartitionHost {
    /// Makes a committed write visible at its version, and the known ones before it. Asking again is fine.
    ///
    /// # Errors
    /// `StaleRoute` when the partition, the write or a version before it is not here.
    pub async fn publish(&self, partition: PartitionId, version: u64, write: WriteId) -> Result<()> {
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        self.reach(&slot, version, Some(write)).await.map(|_| ())
    }

    /// Whether new rows can be staged while a commit is published: it is the next append to a partition without a key, or
    /// is published already.
    pub(crate) fn can_append_during(&self, partition: PartitionId, version: u64, write: WriteId) -> bool {
        let Some(stored) = self.slot(partition).and_then(|slot| slot.partition().ok()) else { return false };
        let current = stored.version();
        current >= version
            || (current + 1 == version
                && stored.settings().primary_key.is_empty()
                && stored.staged_write(write.0).is_some_and(|staged| staged.mode == WriteMode::Append))
    }

    /// Checks a staged write against everything published up to a committed version, which `made_by` made. Answers the
    /// version that it may be committed on, and what it does there.
    ///
    /// # Errors
    /// `Conflict` when another write changed a row that this one deletes; `StaleRoute` when the partition, the write or the
    /// version is not here.
    pub(crate) async fn rebase(
        &self,
        partition: PartitionId,
        epoch: u64,
        version: u64,
        made_by: Option<WriteId>,
        write: WriteId,
    ) -> Result<(u64, Effect)> {
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        self.check_held(partition, epoch)?;
        let stored = self.reach(&slot, version, made_by).await?;
        // Nothing is published meanwhile.
        let work = slot.work.lock().await;
        let current = stored.version();
        let checked = stored.rebase(write.0, current).await;
        drop(work);
        self.announce_slot(&slot);
        let written = checked.map_err(|e| from_storage(&format!("checking write {write}"), e))?;
        Ok((current, Effect::of(&written)))
    }

    /// Whether a write is durable and not visible in one of these partitions.
    pub(crate) fn is_staged_in(&self, write: WriteId, partitions: &[PartitionId]) -> bool {
        let mut open = partitions.iter().filter_map(|id| self.slot(*id)?.partition().ok());
        open.any(|partition| partition.staged_write(write.0).is_some())
    }

    /// Drops a write from these partitions, or from all. Fine if it is nowhere.
    ///
    /// # Errors
    /// `Conflict` when it is known to be committed: then nothing is dropped.
    pub(crate) async fn discard_in(&self, write: WriteId, partitions: Option<&[PartitionId]>) -> Result<()> {
        let slots: Vec<Arc<Slot>> = match partitions {
            Some(partitions) => partitions.iter().filter_map(|id| self.slot(*id)).collect(),
            None => self.all_slots(),
        };
        if let Some(slot) = slots.iter().find(|slot| slot.is_committed(write)) {
            return Err(Error::conflict(format!("{}: write {write} is committed and stays", slot.place())));
        }
        let mut first_error = Ok(());
        for slot in slots {
            let Ok(partition) = slot.partition() else { continue };
            if partition.staged_write(write.0).is_none() {
                continue;
            }
            let work = slot.work.lock().await;
            match partition.discard(write.0).await {
                Ok(()) => slot.note_discarded(write),
                Err(e) => first_error = first_error.and(Err(from_storage(&slot.place(), e))),
            }
            drop(work);
            self.announce_slot(&slot);
        }
        first_error
    }

    /// Brings a partition to at least a version, whose write may be named.
    pub(super) async fn reach(&self, slot: &Arc<Slot>, version: u64, write: Option<WriteId>) -> Result<Partition> {
        let partition = slot.partition()?;
        if let (Some(asked), Some(known)) = (write, slot.write_of(version))
            && asked != known
        {
            return Err(Error::corrupt(format!(
                "{}: version {version} is write {known} on executor {} and write {asked} for the caller; they belong \
                 to different histories",
                slot.place(),
                self.executor_id
            )));
        }
        if partition.version() >= version {
            return Ok(partition);
        }
        let deadline = tokio::time::Instant::now() + self.options.version_wait;
        let mut changes = self.changes.subscribe();
        loop {
            changes.borrow_and_update();
            let named = write.map(|id| (version, id));
            // Announcing wakes all who wait here, so only those do it who have something to publish.
            if slot.next_version(&partition, version, named).is_some() {
                let work = slot.work.lock().await;
                let advanced = advance(slot, &partition, version, named).await;
                drop(work);
                if matches!(advanced, Ok(Some(_))) {
                    self.note_written(&partition);
                    if partition.version() == slot.committed() {
                        slot.caught_up();
                    }
                }
                self.announce_slot(slot);
                // It is committed and its write is durable, so after a crash it is published again.
                if let Some(newest) = advanced? {
                    newest.sync_later();
                }
            }
            if partition.version() >= version {
                return Ok(partition);
            }
            // The write of a version in between is on its way, or is gone; only time tells.
            if !matches!(tokio::time::timeout_at(deadline, changes.changed()).await, Ok(Ok(()))) {
                return Err(Error::stale_route(format!(
                    "{}: version {version} is not on executor {}, which has version {}; read the routes again",
                    slot.place(),
                    self.executor_id,
                    partition.version()
                )));
            }
        }
    }
}

/// Publishes what is staged and known to be committed, up to and including `target`. Answers the newest version that was
/// made, to be waited for until it is durable. To be called with the slot's work lock held.
pub(super) async fn advance(
    slot: &Slot,
    partition: &Partition,
    target: u64,
    named: Option<(u64, WriteId)>,
) -> Result<Option<Published>> {
    let mut newest = None;
    while let Some((next, write)) = slot.next_version(partition, target, named) {
        if let Some(change) = slot.change_of(write) {
            // Nobody stages a change of columns: its owners make it when they come to it.
            let altered = alter(partition, write, &change).await;
            altered.map_err(|e| from_storage(&format!("changing columns for version {next}"), e))?;
        }
        let (staged, ties) = (partition.staged_write(write.0), partition.superseded_ties(write.0));
        let published = partition.publish_soon(write.0, next).await;
        newest = Some(published.map_err(|e| from_storage(&format!("publishing version {next}"), e))?);
        slot.published(next, write);
        if let Some(staged) = staged.filter(|_| !partition.tuning().follows) {
            crate::metric::count_superseded(&partition.identity().table, &staged, ties);
        }
        tracing::debug!(place = %slot.place(), version = next, write = %write, "published");
    }
    Ok(newest)
}

/// Waits until a version that was made is durable, and all before it.
pub(super) async fn durable(newest: Published) -> Result<()> {
    newest.durable().await.map_err(|e| from_storage("syncing a version", e))
}

/// Drops the staged writes that no commit can name any more. To be called with the slot's work lock held and only when
/// everything committed is published.
pub(super) async fn drop_dead_writes(slot: &Slot, partition: &Partition) {
    for write in slot.dead_writes() {
        match partition.discard(write.0).await {
            Ok(()) => {
                info!(place = %slot.place(), write = %write, "dropped a staged write that was never committed");
                slot.note_discarded(write);
            }
            Err(error) => warn!(place = %slot.place(), write = %write, %error, "cannot drop a staged write"),
        }
    }
}
