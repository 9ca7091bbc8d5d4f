//! Damage that shows while a partition is open. The partition is reported as hindered, which gets it replaced if a replica, the
//! store or a source has its rows. Whoever met the damage is told to try again, and then hears from the schedulers how it stands.
use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
};
use tracing::error;

use super::{Duty, PartitionHost, slot::Slot};

/// For so long after damage was seen, failures are put down to it: requests may outlast the partition's replacement.
const AFTERMATH: Duration = Duration::from_secs(5);

/// Partitions whose directories are checked in one sweep.
const CHECKED_IN_TURN: usize = 256;

impl PartitionHost {
    /// Whether what was just staged is on a disk that somebody will find it on: an open metastore takes writes also after it was
    /// deleted.
    pub(crate) fn check_whole(&self, id: PartitionId, epoch: u64) -> Result<()> {
        self.check_held(id, epoch)?;
        let slot = self.slot(id).ok_or_else(|| self.unknown(id))?;
        damage(&slot).map_or(Ok(()), Err)
    }

    /// What a caller is told of a failure.
    pub(crate) fn excuse(&self, error: Error) -> Error {
        if !matches!(error.kind, ErrorKind::Corrupt | ErrorKind::Internal) {
            return error;
        }
        if self.member.get().is_some_and(|member| member.release_corrupt()) {
            self.note_repair();
        }
        self.report_damage();
        self.read_failed.notify_one();
        match *self.damaged_at.lock() {
            Some(at) if at.elapsed() < AFTERMATH => Error::unavailable(format!("{}; try again", error.message)),
            _ => error,
        }
    }

    /// Makes failures retryable for a while: a file may be repaired before the reader that met it asks for its partition's state.
    pub(super) fn note_repair(&self) {
        *self.damaged_at.lock() = Some(Instant::now());
    }

    /// Looks at partitions again as soon as they are reported or verified, for as long as it is polled.
    pub(crate) async fn replace_damaged(self: Arc<Self>) {
        loop {
            for slot in self.all_slots() {
                if slot.hindrance().is_some() {
                    self.try_again(&slot).await;
                }
            }
            self.damage_reported.notified().await;
        }
    }

    /// Stops serving partitions that are damaged.
    pub(crate) fn report_damage(&self) {
        self.report_damage_of(&self.all_slots());
    }

    /// As [`report_damage`](Self::report_damage), of the next few partitions.
    pub(super) fn report_damage_in_turn(&self) {
        let slots = self.all_slots();
        let turn = self.damage_turn.fetch_add(1, Ordering::Relaxed) % slots.len().div_ceil(CHECKED_IN_TURN).max(1);
        self.report_damage_of(slots.chunks(CHECKED_IN_TURN).nth(turn).unwrap_or_default());
    }

    fn report_damage_of(&self, slots: &[Arc<Slot>]) {
        for slot in slots {
            let Some(damage) = damage(slot) else { continue };
            let Some(assignment) =
                slot.assignment().filter(|assignment| assignment.duty == Duty::Hold || assignment.is_protected())
            else {
                continue;
            };
            // Damage that stays must not excuse all other failures for ever.
            if assignment.is_protected() || slot.hindrance().is_none() {
                *self.damaged_at.lock() = Some(Instant::now());
            }
            if slot.hindrance().is_none() {
                error!(%damage, "a damaged partition is not served any more");
                // Readers try again until it is known whether it can be replaced.
                slot.hinder(assignment.epoch, Some(Error::stale_route(damage.message)));
                self.announce_slot(slot);
                self.damage_reported.notify_one();
            }
        }
    }
}

pub(super) fn damage(slot: &Slot) -> Option<Error> {
    let reason = slot.partition().ok()?.damage()?;
    Some(Error::corrupt(format!("{}: {reason}", slot.place())))
}
