//! Brings the disk in line with assignments, at the cost of those that changed.
use std::{
    collections::BTreeMap,
    fs,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
};
use cayenne::{Partition, PartitionIdentity};
use futures::{StreamExt, stream};
use tracing::{info, warn};

use super::{
    Assignment, Assignments, Duty, PartitionHost, Wanted,
    columns::same_columns,
    open, publish,
    shares::Shares,
    slot::{Slot, Store},
    tenure::Standing,
};
use crate::storage::from_storage;

/// Partitions worked on at the same time; creating one waits for the disk most of the time.
const AT_ONCE: usize = 16;
/// Hindered partitions that are tried again with each update; the sweep tries all.
const RETRIED: usize = 200;
/// During a long update, the partitions that are done are reported this often.
const REPORT_EVERY: Duration = Duration::from_millis(50);
/// All partitions get their shares anew once one in so many has come or gone; the sweep sees to the rest.
const TURNOVER: usize = 8;

/// What the next update builds on.
#[derive(Debug, Default)]
pub(super) struct Reconciled {
    shares: Arc<Shares>,
    /// Assignments that are not carried out yet: copies, and partitions that could not be brought in line.
    unsettled: BTreeMap<PartitionId, Wanted>,
    /// When it last had to copy a partition of which it has a stale copy.
    pub(super) catching_up_at: Option<Instant>,
}

impl PartitionHost {
    /// Takes in a whole set of assignments. Faults stay with the partitions that have them, and are kept as the reason why
    /// these are not served.
    pub async fn reconcile(self: &Arc<Self>, assignments: Assignments) {
        self.take_in(assignments, None).await;
    }

    /// Takes in the assignments that changed and those that were `removed`; without these, a whole set.
    pub(super) async fn take_in(self: &Arc<Self>, assignments: Assignments, removed: Option<Vec<PartitionId>>) {
        let mut guard = self.reconciling.lock().await;
        let former = *self.applied.lock();
        if assignments.is_older_than(former) {
            warn!(index = assignments.state_index, ?former, "ignored assignments older than the applied ones");
            return;
        }
        let Assignments { state_index, partitions } = assignments;
        self.note_catching_up(&mut guard);
        let whole = removed.is_none();
        let mut gone = match removed {
            Some(removed) => removed,
            None => {
                *guard = Reconciled { catching_up_at: guard.catching_up_at, ..Reconciled::default() };
                self.slots.read().keys().filter(|id| !partitions.contains_key(*id)).copied().collect()
            }
        };
        guard.count(&partitions, &gone);
        if !gone.is_empty() {
            self.settings.retain(|table| guard.shares.holds(table));
            self.cold_tiers.retain(|table| guard.shares.holds(table));
        }
        let (copies, keep) = self.copies_for(partitions.iter().chain(&guard.unsettled));
        self.copies.follow(copies, keep).await;

        let mut wanted = guard.take_retries();
        for (id, entry) in partitions {
            if is_copy(&entry) {
                gone.push(id);
                guard.unsettled.insert(id, entry);
            } else {
                wanted.push((id, entry));
            }
        }
        for id in gone {
            let Some(slot) = self.slot(id) else { continue };
            self.release(&slot).await;
            self.announce_slot(&slot);
        }
        let wanted: Vec<(Arc<Slot>, Wanted)> = wanted.into_iter().map(|(id, w)| (self.slot_or_new(id), w)).collect();
        let failed = self.carry_out_all(wanted, Arc::clone(&guard.shares)).await;
        guard.unsettled.extend(failed);
        let reshared = Arc::make_mut(&mut guard.shares).take_turnover(TURNOVER);
        if reshared && !whole {
            self.share_out(&guard.shares).await;
        }
        *self.applied.lock() = Some(state_index);
        if whole || reshared {
            self.announce();
        }
    }

    /// Whether it is to copy a partition of which it has a stale copy.
    pub(super) fn note_catching_up(&self, reconciled: &mut Reconciled) -> bool {
        let catches_up = reconciled.unsettled.iter().any(|(id, wanted)| is_copy(wanted) && self.slot(*id).is_some());
        if catches_up {
            reconciled.catching_up_at = Some(Instant::now());
        }
        catches_up
    }

    async fn release(self: &Arc<Self>, slot: &Arc<Slot>) {
        if slot.unassign() {
            info!(partition = %slot.id, "partition is not assigned here any more");
            self.end_restore(slot);
            if let Ok(partition) = slot.partition() {
                self.leave_alone(&partition).await;
            }
        }
    }

    /// Answers the entries that could not be carried out.
    async fn carry_out_all(
        self: &Arc<Self>,
        wanted: Vec<(Arc<Slot>, Wanted)>,
        shares: Arc<Shares>,
    ) -> Vec<(PartitionId, Wanted)> {
        let host = Arc::clone(self);
        let mut outcomes = stream::iter(wanted)
            .map(move |(slot, wanted)| Arc::clone(&host).carry_out(slot, wanted, Arc::clone(&shares)))
            .buffer_unordered(AT_ONCE)
            .boxed();
        let (mut failed, mut done, mut reported) = (Vec::new(), Vec::new(), Instant::now());
        while let Some((slot, wanted)) = outcomes.next().await {
            failed.extend(wanted.map(|wanted| (slot.id, wanted)));
            done.push(slot);
            // Each report costs a heartbeat and a Raft entry.
            if reported.elapsed() >= REPORT_EVERY {
                for slot in std::mem::take(&mut done) {
                    self.announce_slot(&slot);
                }
                reported = Instant::now();
            }
        }
        for slot in &done {
            self.announce_slot(slot);
        }
        failed
    }

    /// Answers the entry too if it could not be carried out.
    async fn carry_out(
        self: Arc<Self>,
        slot: Arc<Slot>,
        wanted: Wanted,
        shares: Arc<Shares>,
    ) -> (Arc<Slot>, Option<Wanted>) {
        let outcome = match wanted.assignment.clone() {
            Ok(assignment) => self.bring_in_line(&slot, assignment, &shares).await,
            Err(error) => Err(error),
        };
        if let Err(error) = &outcome
            && slot.hindrance().as_ref() != Some(error)
        {
            warn!(place = %slot.place(), %error, "partition is not served");
        }
        let failed = outcome.is_err();
        slot.hinder(wanted.epoch, outcome.err());
        (slot, failed.then_some(wanted))
    }

    /// Gives all partitions their shares anew if any has come or gone.
    pub(super) async fn renew_shares(&self) {
        let mut guard = self.reconciling.lock().await;
        if Arc::make_mut(&mut guard.shares).take_turnover(usize::MAX) {
            self.share_out(&guard.shares).await;
        }
    }

    /// The caller renews the report, since this takes work locks.
    async fn share_out(&self, shares: &Shares) {
        for slot in self.all_slots() {
            let _work = slot.work.lock().await;
            if let (Some(assignment), Ok(partition)) = (slot.assignment(), slot.fit_partition())
                && assignment.duty == Duty::Hold
            {
                self.tend(&partition, &assignment, shares);
            }
        }
    }

    /// Looks once more at a partition that is not served: the disk may have room again, or a directory may be back in its place.
    pub(super) async fn try_again(self: &Arc<Self>, slot: &Arc<Slot>) {
        let mut guard = self.reconciling.lock().await;
        // The slot's assignment is outdated if a newer one could not be understood.
        let unusable = guard.unsettled.get(&slot.id).is_some_and(|wanted| wanted.assignment.is_err());
        let Some(assignment) = slot.assignment().filter(|_| !unusable) else { return };
        let (epoch, hindered) = (assignment.epoch, slot.hindrance().is_some());
        let outcome = self.bring_in_line(slot, assignment.clone(), &guard.shares).await;
        if outcome.is_ok() {
            guard.unsettled.remove(&slot.id);
            if hindered {
                info!(place = %slot.place(), "partition is served again");
            }
        } else {
            guard.unsettled.insert(slot.id, Wanted { epoch, assignment: Ok(assignment) });
        }
        slot.hinder(epoch, outcome.err());
        self.announce_slot(slot);
    }

    fn slot_or_new(&self, id: PartitionId) -> Arc<Slot> {
        let mut slots = self.slots.write();
        Arc::clone(slots.entry(id).or_insert_with(|| Arc::new(Slot::new(&self.dir, id, Store::Missing))))
    }

    async fn bring_in_line(self: &Arc<Self>, slot: &Arc<Slot>, assignment: Assignment, shares: &Shares) -> Result<()> {
        let assignment = self.settings.adapted(assignment, self.storage);
        let _work = slot.work.lock().await;
        slot.assign(assignment.clone());
        if assignment.duty == Duty::Leave {
            self.attach_stores(&slot.partition()?, &assignment);
            return self.hold_on(slot).await;
        }
        self.adopt_copy(slot, &assignment).await?;
        let mut partition = self.partition_for(slot, &assignment).await?;
        slot.check_follows()?;
        if let Some(damage) = super::damage::damage(slot) {
            // What is staged here alone may still be committed, and no snapshot has it.
            if !assignment.is_protected() && !partition.staged().is_empty() {
                return Err(damage);
            }
            return Err(self.replace_from_store(slot, &assignment, damage).await);
        }
        let place = assignment.place();
        if slot.committed() == 0
            && partition.version() == 0
            && !same_columns(&partition, &partition.schema(), &assignment)
        {
            // Without a row there is nothing to change. What may be staged here has the old columns and is never committed.
            self.leave_alone(&partition).await;
            partition.retire();
            partition = self.create(slot, &assignment).await?;
        }
        self.attach_stores(&partition, &assignment);
        if let Some(newest) = publish::advance(slot, &partition, slot.committed(), None).await? {
            self.note_written(&partition);
            newest.sync_later();
        }
        // After the changes of columns, whose names the parameters may use.
        self.tend(&partition, &assignment, shares);
        let (local, committed) = (partition.version(), slot.committed());
        match slot.standing(local) {
            Standing::Current => {}
            Standing::Behind => {
                return Err(self.replace_from_store(slot, &assignment, behind(&place, local, committed, slot)).await);
            }
            Standing::Ahead => {
                return Err(Error::corrupt(format!(
                    "{place}: version {local} is on disk and the schedulers know only version {committed}; \
                     the directory or the schedulers' state was put back to another time"
                )));
            }
        }
        // A transaction's rows may be published before the assignment comes that commits their columns.
        let columns = partition.committed_schema().await.map_err(|e| from_storage("reading the columns", e))?;
        if !same_columns(&partition, &columns, &assignment) {
            return Err(Error::corrupt(format!(
                "{place}: the columns on disk differ from the table's; restore the partition from a snapshot"
            )));
        }
        publish::drop_dead_writes(slot, &partition).await;
        if !self.is_restoring(slot) {
            self.end_restore(slot);
        }
        Ok(())
    }

    /// The open partition; an empty one is created, but never in place of one that has rows.
    async fn partition_for(self: &Arc<Self>, slot: &Arc<Slot>, assignment: &Assignment) -> Result<Partition> {
        let place = assignment.place();
        if let Store::Open(partition) = slot.store() {
            return Ok(partition);
        }
        if self.is_restoring(slot) {
            return Err(self.bring_back(slot, assignment));
        }
        // Looked at again each time: an operator may have put it right, or the system's refusal may be over.
        let (id, dir, options) = (slot.id, slot.dir.clone(), self.options.partitions.clone());
        let opened = tokio::task::spawn_blocking(move || open::open_one(id, &dir, options))
            .await
            .map_err(|e| Error::internal(format!("{place}: opening it failed: {e}")))?;
        slot.set_store(opened);
        match slot.store() {
            Store::Open(partition) => Ok(partition),
            Store::Unsupported(error) => Err(error),
            Store::Missing | Store::Damaged(_) if slot.may_start_empty() => self.create(slot, assignment).await,
            Store::Missing => Err(self.bring_back(slot, assignment)),
            Store::Damaged(reason) => {
                Err(self.replace_from_store(slot, assignment, Error::corrupt(format!("{place}: {reason}"))).await)
            }
        }
    }

    async fn create(&self, slot: &Slot, assignment: &Assignment) -> Result<Partition> {
        let identity = PartitionIdentity {
            table: assignment.table.clone(),
            partition: assignment.key.clone(),
            partition_id: assignment.partition.0,
        };
        let options =
            cayenne::PartitionOptions { in_memory: assignment.tuning.memory_bound, ..self.options.partitions.clone() };
        let (dir, schema, settings) = (slot.dir.clone(), Arc::clone(&assignment.schema), assignment.settings.clone());
        let aside = self.aside_of(slot);
        let created = tokio::task::spawn_blocking(move || {
            // What a crash left of a creation, or an empty partition that is damaged: kept for a look, not reused.
            if dir.exists() {
                fs::rename(&dir, &aside)
                    .map_err(|e| Error::internal(format!("moving {} to {}: {e}", dir.display(), aside.display())))?;
            }
            Partition::create_table(&dir, identity, schema, settings, options)
                .map_err(|e| from_storage("creating a partition", e))
        })
        .await
        .map_err(|e| Error::internal(format!("creating a partition: {e}")))?;
        let partition = created.map_err(|e| e.context(&assignment.place()))?;
        slot.set_store(Store::Open(partition.clone()));
        Ok(partition)
    }
}

impl Reconciled {
    /// Counts the shares anew for what changed or is gone, and forgets what was left to do for these.
    fn count(&mut self, changed: &BTreeMap<PartitionId, Wanted>, gone: &[PartitionId]) {
        let shares = Arc::make_mut(&mut self.shares);
        let changed = changed.iter().map(|(id, wanted)| (*id, wanted.assignment.as_ref().ok()));
        for (id, assignment) in changed.chain(gone.iter().map(|id| (*id, None))) {
            shares.set(id, assignment);
            self.unsettled.remove(&id);
        }
    }

    fn take_retries(&mut self) -> Vec<(PartitionId, Wanted)> {
        let hopeful = self.unsettled.iter().filter(|(_, wanted)| wanted.assignment.is_ok() && !is_copy(wanted));
        let ids: Vec<PartitionId> = hopeful.map(|(id, _)| *id).take(RETRIED).collect();
        ids.iter().filter_map(|id| self.unsettled.remove_entry(id)).collect()
    }
}

fn is_copy(wanted: &Wanted) -> bool {
    matches!(&wanted.assignment, Ok(assignment) if assignment.duty == Duty::Copy)
}

fn behind(place: &str, local: u64, committed: u64, slot: &Slot) -> Error {
    let next = local + 1;
    let missing = slot.write_of(next).map_or_else(
        || "the schedulers do not list the write any more".to_owned(),
        |write| format!("write {write} is not staged here"),
    );
    Error::unavailable(format!(
        "{place}: version {local} is on disk and version {committed} is committed; version {next} cannot be made: \
         {missing}; put its directory back, or `ancho partition recover {} --accept-loss`",
        slot.id
    ))
}
