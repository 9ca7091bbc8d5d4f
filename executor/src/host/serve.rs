//! The checks before anything is read or written: the session is held, the partition is here, under that epoch, at
//! that version.
use std::sync::Arc;

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, WriteId},
};
use ancho_exec::plan::host::ScanPartition;
use cayenne::{Partition, PinnedVersion, StagedFiles, StagedManifest};

use super::{Assignment, Duty, PartitionHost, columns::same_columns, slot::Slot, tenure::Fit};
use crate::storage::from_storage;

impl PartitionHost {
    /// Refuses everything while the session has lapsed.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_lease(&self) -> Result<()> {
        self.lease.check(&self.executor_id.0)
    }

    /// One version of one partition, pinned for a reader. A version that is committed and not yet published here is
    /// published first. Readers inside a transaction also see what it has staged.
    ///
    /// # Errors
    /// `Unavailable` while the session has lapsed or the partition cannot be served; `StaleRoute` when it is not here
    /// under that epoch or not at that version; `Conflict` when what the transaction has staged is gone.
    pub async fn pin(&self, wanted: &ScanPartition) -> Result<PinnedVersion> {
        let ScanPartition { partition, epoch, version, write_id: write, staged } = *wanted;
        self.lease.check_read(&self.executor_id.0)?;
        if let Some(member) = self.member.get() {
            return member.pin(*wanted).await;
        }
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        self.check_epoch(&slot, epoch)?;
        if let Err(hindrance) = slot.fit_partition() {
            // Behind the committed version: what is asked for may still be readable, or be made now.
            if slot.partition().is_err() || hindrance.kind != ErrorKind::Unavailable {
                return Err(hindrance);
            }
        }
        let stored = self.reach(&slot, version, write).await?;
        let pin = match staged {
            None => stored.pin(Some(version)),
            Some(staged) => stored.pin_with(version, staged.0),
        };
        pin.map_err(|error| match error {
            cayenne::Error::UnknownWrite { .. } => Error::conflict(format!(
                "{}: what the transaction has written is not there any more; run the transaction again",
                slot.place()
            )),
            other => from_storage("reading a partition", other),
        })
    }

    /// A partition that is to be copied, brought to at least `version`, which `made_by` made.
    ///
    /// # Errors
    /// As [`pin`](Self::pin).
    pub(crate) async fn reached(
        &self,
        partition: PartitionId,
        epoch: u64,
        version: u64,
        made_by: Option<WriteId>,
    ) -> Result<Partition> {
        self.check_held(partition, epoch)?;
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        self.reach(&slot, version, made_by).await
    }

    /// A sealed write, for followers and for the journal.
    ///
    /// # Errors
    /// As [`pin`](Self::pin); `Conflict` when it is not staged any more.
    pub(crate) async fn export_staged(
        &self,
        partition: PartitionId,
        epoch: u64,
        write: WriteId,
    ) -> Result<(StagedManifest, StagedFiles)> {
        let stored = self.reached(partition, epoch, 0, None).await?;
        stored.export_staged(write.0).await.map_err(|error| match error {
            cayenne::Error::UnknownWrite { .. } => Error::conflict(format!("{error}; write again")),
            other => from_storage("handing a write on", other),
        })
    }

    /// The open partition for a writer that comes with an epoch, and with the number of changes of columns that its rows
    /// know of if they are yet to come. An assignment that is on its way is waited for.
    ///
    /// # Errors
    /// As [`pin`](Self::pin); `StaleRoute` when the columns here are older or newer.
    pub(crate) async fn writable(
        &self,
        partition: PartitionId,
        epoch: u64,
        schema_version: Option<u64>,
    ) -> Result<(Assignment, Partition)> {
        self.check_lease()?;
        // A newer epoch, or a later change of columns, than the known one is an assignment on its way, too.
        let ready = || {
            let slot = self.slot(partition)?;
            let known = slot.epoch()?;
            let looked_at =
                slot.hindrance().is_some() || (slot.fit_partition().is_ok() && slot.schema_version() >= schema_version);
            let settled = known > epoch || (known == epoch && looked_at);
            settled.then_some(slot)
        };
        let slot = loop {
            let served = *self.served.borrow();
            match self.wait_for(self.options.assignment_wait, ready).await {
                Some(slot) => break slot,
                // Thousands of new partitions take longer than one wait: it is among them while they keep coming.
                None if *self.served.borrow() != served && self.reconciling.try_lock().is_err() => {}
                None => break self.slot(partition).ok_or_else(|| self.unknown(partition))?,
            }
        };
        self.check_lease()?;
        self.check_epoch(&slot, epoch)?;
        let assignment = slot.assignment().ok_or_else(|| self.unknown(partition))?;
        if assignment.duty != Duty::Hold {
            // It was handed over.
            return Err(self.unknown(partition));
        }
        let stored = slot.fit_partition()?;
        if let Some(wanted) = schema_version {
            let others = || {
                Error::stale_route(format!(
                    "{}: the columns of the rows are others than those of the partition; read the routes again",
                    slot.place()
                ))
            };
            if assignment.schema_version != wanted {
                return Err(others());
            }
            // The changes among the commits of the assignment may not be made yet.
            self.reach(&slot, assignment.version, None).await?;
            if !same_columns(&stored, &stored.schema(), &assignment) {
                return Err(others());
            }
        }
        Ok((assignment, stored))
    }

    /// Whether the partition is still held under the epoch, without waiting.
    pub(crate) fn check_held(&self, partition: PartitionId, epoch: u64) -> Result<()> {
        self.check_lease()?;
        let slot = self.slot(partition).ok_or_else(|| self.unknown(partition))?;
        self.check_epoch(&slot, epoch)
    }

    /// A write was staged under an epoch.
    pub(crate) fn note_staged(&self, partition: PartitionId, write: WriteId, epoch: u64) {
        if let Some(slot) = self.slot(partition) {
            slot.note_staged(write, epoch);
        }
    }

    pub(super) fn unknown(&self, partition: PartitionId) -> Error {
        Error::stale_route(format!(
            "executor {} does not hold partition id {partition}; read the routes again",
            self.executor_id
        ))
    }

    fn check_epoch(&self, slot: &Arc<Slot>, epoch: u64) -> Result<()> {
        match slot.fit(epoch) {
            Fit::Held => Ok(()),
            Fit::OtherEpoch(known) => Err(Error::stale_route(format!(
                "{} is held by executor {} under epoch {known}, the request names epoch {epoch}; read the routes again",
                slot.place(),
                self.executor_id
            ))),
            Fit::NotHeld => Err(self.unknown(slot.id)),
        }
    }
}
