//! Partitions that come from another executor, or go to one: what is to be copied, how a copy takes its place, and what is
//! kept of a partition that was handed over.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
};

use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
};
use cayenne::Partition;
use tracing::info;
use uuid::Uuid;

use super::{
    Assignment, Duty, PartitionHost, Wanted,
    disk_cache::{journal_folder, may_open_early},
    open, publish,
    slot::{Slot, Store},
};
use crate::fetch::{CopyOrder, put_in_place};

/// The largest partition that is verified while statements wait for its new owner.
const MAX_VERIFIED_BYTES: u64 = 16 << 20;

fn order_of(assignment: &Assignment) -> Option<CopyOrder> {
    let copy = assignment.to_copy()?;
    let journal = journal_folder(assignment).filter(|_| may_open_early(assignment));
    // Nobody serves a partition that is its own already.
    Some(CopyOrder { copy, journal, is_urgent: assignment.is_urgent() || assignment.duty == Duty::Hold })
}

impl PartitionHost {
    /// What is to be copied of these partitions: those of other executors, and own ones that are not here yet. Also those
    /// whose copies must stay.
    pub(super) fn copies_for<'a>(
        &self,
        entries: impl Iterator<Item = (&'a PartitionId, &'a Wanted)>,
    ) -> (BTreeMap<PartitionId, CopyOrder>, BTreeSet<PartitionId>) {
        let (mut wanted, mut keep) = (BTreeMap::new(), BTreeSet::new());
        for (id, entry) in entries {
            let Ok(assignment) = &entry.assignment else {
                keep.insert(*id);
                continue;
            };
            self.note_borrowed(assignment);
            let here = self.slot(*id).map(|slot| slot.store());
            let needed = assignment.source.as_ref().map_or(0, |source| source.version);
            match (assignment.duty, here) {
                (Duty::Copy, _) => wanted.extend(order_of(assignment).map(|copy| (*id, copy))),
                (Duty::Hold, Some(Store::Open(partition))) if partition.version() >= needed => {
                    keep.insert(*id);
                }
                (Duty::Hold, _) => {
                    wanted.extend(order_of(assignment).map(|copy| (*id, copy)));
                    // One that is whole is about to take its place.
                    keep.insert(*id);
                }
                (Duty::Leave, _) => {}
            }
        }
        (wanted, keep)
    }

    /// Puts a copy in the place of a partition that has just become this executor's. To be called with the slot's work lock
    /// held.
    ///
    /// # Errors
    /// `Unavailable` while it is still being copied.
    pub(super) async fn adopt_copy(&self, slot: &Slot, assignment: &Assignment) -> Result<()> {
        let needed = assignment.source.as_ref().map_or(assignment.version, |source| source.version);
        let store = slot.store();
        let here = match &store {
            Store::Open(partition) => Some(partition.version()),
            Store::Missing | Store::Damaged(_) => None,
            Store::Unsupported(_) => return Ok(()),
        };
        if needed == 0 {
            return Ok(());
        }
        if let Some(copy) = self.copies.take_from_memory(slot.id, needed.max(here.unwrap_or(0))) {
            self.give_way(&store).await;
            slot.set_store(Store::Open(copy));
            return Ok(());
        }
        let Some(copy) = self.copies.take(slot.id, needed.max(here.unwrap_or(0))).await else {
            if here.is_some_and(|version| version >= needed) {
                self.copies.taken(slot.id);
                return Ok(());
            }
            // If the former owner cannot give it either, it is restored or lost like any other.
            return match assignment
                .source
                .as_ref()
                .filter(|_| assignment.tuning.memory_bound.is_none() && !self.copies.fails(slot.id))
            {
                Some(source) => Err(Error::unavailable(format!(
                    "{}: it is still being copied from executor {}; try again",
                    assignment.place(),
                    source.url
                ))),
                // Not a partition that comes from elsewhere.
                None => Ok(()),
            };
        };
        if let Store::Open(own) = &store
            && own.version() == copy.version
            && is_better_than_copy(own, &copy.dir, assignment).await
        {
            self.copies.taken(slot.id);
            info!(place = %assignment.place(), version = copy.version, "a partition came back unchanged");
            return Ok(());
        }
        if matches!(store, Store::Missing) {
            // A restore that is at work has the directory; one that pauses must not come back to it.
            if self.is_restoring(slot) {
                return Ok(());
            }
            self.end_restore(slot);
        }
        self.give_way(&store).await;
        slot.set_store(Store::Missing);
        let (id, dir, options) = (slot.id, slot.dir.clone(), self.options.partitions.clone());
        let aside = self.aside.join(format!("{id}-{}", Uuid::new_v4()));
        let version = copy.version;
        let opened = tokio::task::spawn_blocking(move || {
            // Closed first: SQLite removes the log by its path when the last user goes, and that will be the copy's.
            if let Store::Open(former) = store {
                former.close();
            }
            // What lay in the place before goes.
            cayenne::remove_partition(&dir, &aside).map_err(|e| Error::internal(format!("clearing the way: {e}")))?;
            put_in_place(&copy.dir, &dir)
                .map_err(|e| Error::internal(format!("moving {} to {}: {e}", copy.dir.display(), dir.display())))?;
            Ok::<_, Error>(open::open_one(id, &dir, options))
        })
        .await
        .map_err(|e| Error::internal(format!("{}: opening a copy failed: {e}", assignment.place())))?;
        slot.set_store(opened?);
        self.copies.taken(slot.id);
        self.disk_cache.changed.notify_one();
        info!(place = %assignment.place(), version, "a copy became the partition");
        Ok(())
    }

    /// Ends all work with what was held here long ago, and left since.
    async fn give_way(&self, store: &Store) {
        if let Store::Open(former) = store {
            self.leave_alone(former).await;
            former.retire();
        }
    }

    /// Keeps a partition that was handed over for those who were sent here before. To be called with the slot's work lock
    /// held.
    pub(super) async fn hold_on(&self, slot: &Slot) -> Result<()> {
        let partition = slot.partition()?;
        let made = publish::advance(slot, &partition, slot.committed(), None).await;
        if let Some(newest) = made.map_err(|e| e.context(&slot.place()))? {
            publish::durable(newest).await.map_err(|e| e.context(&slot.place()))?;
        }
        self.leave_alone(&partition).await;
        Ok(())
    }
}

/// Whether a partition that was left here should stay, because it has former versions that its copy lacks. In doubt the
/// copy wins: it may have been made because this one is corrupt, or has other files than its primary.
async fn is_better_than_copy(own: &Partition, copy: &Path, assignment: &Assignment) -> bool {
    let version = own.version();
    let has_history = version > 1 && own.pin(Some(version - 1)).is_ok();
    if !has_history || assignment.replicated || own.is_retired() || own.damage().is_some() {
        return false;
    }
    // Nobody has kept its objects in the store from being deleted.
    if !own.held_objects().is_empty() || cayenne::has_cold_files(own.dir()) {
        return false;
    }
    let Ok(pin) = own.pin(None) else { return false };
    let Ok(manifest) = pin.export().await else { return false };
    let committed = assignment.commits.get(&version).map(|write| write.0);
    if committed.is_none() || committed != manifest.write.as_ref().map(|write| write.id) {
        return false;
    }
    if own.local_bytes() <= MAX_VERIFIED_BYTES {
        return own.verify().await.is_ok_and(|report| report.damaged.is_empty());
    }
    // The copy has linked the files that it found intact. Those in the metastore are in neither directory.
    let (dir, copy) = (own.dir().to_owned(), copy.to_owned());
    let are_linked = tokio::task::spawn_blocking(move || {
        let inode = |dir: &Path, name: &str| fs::metadata(dir.join(name)).ok().map(|file| file.ino());
        manifest.files.iter().all(|file| {
            let name = file.name();
            !file.is_in_pieces(&dir) && inode(&dir, &name) == inode(&copy, &name)
        })
    });
    are_linked.await.unwrap_or(false)
}
