//! What an executor does about a restored cluster: it lists its partitions, and afterwards sets aside those that the
//! restore did not adopt. Nothing is deleted here.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    sync::Arc,
    time::Duration,
};

use ancho_core::{
    error::{Error, Result},
    ids::WriteId,
    recovery::{Inventory, Replica, Verdict},
    schema::{to_hex, to_ipc},
};
use cayenne::{Partition, StagedInfo, WriteMode};
use tracing::{error, warn};

use super::{
    Assignments, Duty, PartitionHost, Wanted,
    seen::{SeenFile, Told},
    slot::{Slot, Store},
};
use crate::storage::{Effect, from_storage};

/// Pause after a partition could not be set aside.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

impl PartitionHost {
    /// The newest cluster state that it has acted on.
    pub(crate) fn seen(&self) -> &Arc<SeenFile> {
        &self.seen
    }

    /// Applies assignments as the verdict on their state says. To rejoin, they must be the whole set.
    pub(super) async fn apply(self: &Arc<Self>, told: Told, verdict: Verdict) {
        let assignments = Assignments::checked(told.update.state_index, told.update.partitions.iter().map(Arc::as_ref));
        match verdict {
            Verdict::Stale => return,
            Verdict::Continue => {}
            Verdict::Rejoin => {
                while let Err(error) = self.rejoin(&assignments).await {
                    error!(%error, "cannot rejoin the restored cluster yet");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
        self.seen.note(&told).await;
        self.settings.note(told.update.partitions.iter().map(Arc::as_ref));
        self.take_in(assignments, told.update.removed).await;
    }

    /// What is on disk. A partition that cannot be read is left out. The caller fills in the URL.
    pub(crate) async fn inventory(&self, cluster_id: String) -> Inventory {
        let (seen, holdings) = self.seen.record();
        let mut replicas = Vec::new();
        for slot in self.all_slots() {
            let Store::Open(partition) = slot.store() else { continue };
            let _work = slot.work.lock().await;
            match describe(&slot, &partition).await {
                Ok(replica) => replicas.push(Replica { table: holdings.tables.get(&slot.id).copied(), ..replica }),
                Err(error) => warn!(partition = %slot.id, %error, "a partition is left out of the inventory"),
            }
        }
        self.renew_report();
        Inventory {
            executor: self.executor_id.clone(),
            cluster_id,
            url: String::new(),
            seen,
            replicas,
            definitions: holdings.definitions,
        }
    }

    /// Forgets what the former state said, and keeps only the partitions that the restored one has as they are here.
    async fn rejoin(&self, assignments: &Assignments) -> Result<()> {
        let _one = self.reconciling.lock().await;
        *self.applied.lock() = None;
        self.copies.follow(BTreeMap::new(), BTreeSet::new()).await;
        for slot in self.all_slots() {
            let _work = slot.work.lock().await;
            slot.unassign();
            self.end_restore(&slot);
            if let Store::Open(partition) = slot.store() {
                self.leave_alone(&partition).await;
            }
            if is_adopted(&slot, assignments.partitions.get(&slot.id)).await {
                self.slots.write().insert(slot.id, Arc::new(Slot::new(&self.dir, slot.id, slot.store())));
            } else {
                self.set_aside(&slot).await?;
                self.slots.write().remove(&slot.id);
            }
        }
        self.announce();
        Ok(())
    }

    async fn set_aside(&self, slot: &Slot) -> Result<()> {
        let (store, dir, aside) = (slot.store(), slot.dir.clone(), self.aside_of(slot));
        let moving = tokio::task::spawn_blocking(move || {
            if let Store::Open(partition) = store {
                partition.retire();
                partition.close();
            }
            if dir.exists() {
                fs::rename(&dir, &aside)
                    .map_err(|e| Error::internal(format!("moving {} to {}: {e}", dir.display(), aside.display())))?;
                warn!(dir = %aside.display(), "set aside a partition that the restored cluster does not use");
            }
            Ok::<_, Error>(())
        });
        moving.await.map_err(|e| Error::internal(format!("setting partition id {} aside: {e}", slot.id)))?
    }
}

/// The ID alone does not tell: the restored state may have given it to another partition.
async fn is_adopted(slot: &Slot, wanted: Option<&Wanted>) -> bool {
    let Some(wanted) = wanted else { return false };
    let (Ok(assignment), Store::Open(partition)) = (&wanted.assignment, slot.store()) else { return true };
    let replica = describe(slot, &partition).await;
    assignment.duty != Duty::Copy
        && replica.is_ok_and(|replica| replica.belongs_to(|version| assignment.commits.get(&version).copied()))
}

async fn describe(slot: &Slot, partition: &Partition) -> Result<Replica> {
    let failed = |error| from_storage("describing a partition", error);
    let manifest = partition.pin(None).map_err(failed)?.export().await.map_err(failed)?;
    let rows_after = |staged: &StagedInfo| {
        if staged.mode == WriteMode::Overwrite {
            return Effect::of_overwrite(&staged.summary).added;
        }
        let Effect { added, removed } = Effect::of(&staged.summary);
        (manifest.rows + added).saturating_sub(removed)
    };
    // Until the change of a transaction's columns follows its rows, they have no names that a restore could adopt.
    let columns = partition.schema();
    let is_settled = partition.committed_schema().await.map_err(failed)? == columns;
    Ok(Replica {
        partition: slot.id,
        table: None,
        table_name: partition.identity().table.clone(),
        key: partition.identity().partition.clone(),
        epoch: slot.epoch().unwrap_or(0),
        version: manifest.version,
        write: manifest.write.as_ref().map(|write| WriteId(write.id)),
        rows: manifest.rows,
        bytes: manifest.bytes,
        schema: if is_settled { to_hex(&to_ipc(&columns)) } else { String::new() },
        staged: partition.staged().iter().map(|staged| (WriteId(staged.write_id), rows_after(staged))).collect(),
    })
}
