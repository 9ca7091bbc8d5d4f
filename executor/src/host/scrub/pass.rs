//! Goes through all files of all partitions in the order of their IDs, one at a time.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    clock::now_ms,
    compute::Compute,
    scrub::{Finding, FindingKind, FindingState},
};
use cayenne::{Fault, FaultPart, FaultState};
use metrics::counter;
use tokio::time::sleep;
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{FINDINGS, PASSES, Pace, REPAIRS, Scrubber, is_held};
use crate::{fetch::Throttle, host::slot::Slot};

/// A restart repeats at most this much of a pass, and the file that it was reading.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// The wall clock is read at least this often between passes, since it may be set.
const LONGEST_SLEEP: Duration = Duration::from_secs(600);
/// The pause after a failed pass, and while the process has no file descriptor left.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
/// The least time between two passes, however short the interval.
const SHORTEST_REST: Duration = Duration::from_millis(200);

pub(super) fn kind_of(fault: &Fault) -> FindingKind {
    match fault.part {
        FaultPart::Data => FindingKind::Data,
        FaultPart::ColdObject => FindingKind::ColdObject,
        FaultPart::DeletionVector => FindingKind::DeletionVector,
        FaultPart::Index => FindingKind::Index,
    }
}

impl Scrubber {
    /// Runs passes for as long as it is polled.
    pub(super) async fn passes(self: &Arc<Self>, interval: Duration, throttle: &Arc<Throttle>, compute: &Compute) {
        loop {
            let wait = self.record.lock().next_pass_in(interval, now_ms());
            if wait.is_zero() {
                let (scrubber, throttle) = (Arc::clone(self), Arc::clone(throttle));
                let pass = async move { scrubber.pass(&throttle).await };
                if let Err(error) = self.background.run(compute, Box::pin(pass)).await {
                    warn!(%error, "a pass of the scrub has failed");
                    sleep(FAILURE_PAUSE).await;
                }
            }
            sleep(wait.clamp(SHORTEST_REST, LONGEST_SLEEP)).await;
        }
    }

    async fn pass(&self, throttle: &Throttle) {
        let position = self.record.lock().begin_pass(now_ms());
        let mut saved: Option<Instant> = None;
        for slot in self.host.all_slots() {
            if slot.id < position.0 || !is_held(&slot) {
                continue;
            }
            // Listed once, so that writes cannot keep a pass in one partition.
            let files = slot.partition().map(|partition| partition.files_to_scrub()).unwrap_or_default();
            for file in files {
                if (slot.id, file) <= position {
                    continue;
                }
                let pace = Pace::new(throttle, &slot);
                let Some(faults) = scrub_file(file, &pace).await else { continue };
                for fault in &faults {
                    self.report(&slot, file, fault);
                }
                // An operator may have put it back.
                if faults.is_empty() && self.record.lock().retry_now(slot.id, Some(file)) {
                    self.found.notify_one();
                }
                self.record.lock().checked(slot.id, file, pace.bytes());
                if !faults.is_empty() || saved.is_none_or(|at| at.elapsed() >= SAVE_EVERY) {
                    self.save().await;
                    saved = Some(Instant::now());
                }
            }
            // Partitions without files wait for nothing.
            tokio::task::yield_now().await;
        }
        let (files, bytes) = self.record.lock().end_pass(now_ms());
        counter!(PASSES).increment(1);
        info!(files, bytes, "the scrub has completed a pass");
        self.save().await;
    }

    /// Records a fault, and has it repaired.
    pub(super) fn report(&self, slot: &Slot, file: Uuid, fault: &Fault) {
        let (state, detail, delay_ms) = match fault.state {
            FaultState::Corrupt => (FindingState::Repairing, "", 0),
            // An outage of the store says nothing about a file.
            FaultState::Unreadable if fault.part == FaultPart::ColdObject => return,
            // It may pass, so it is read again a little later.
            FaultState::Unreadable => (FindingState::Unreadable, "", 2000),
            FaultState::Repaired if fault.part == FaultPart::ColdObject => {
                (FindingState::Repaired, "uploaded again from its local copy", 0)
            }
            FaultState::Repaired => (FindingState::Repaired, "rewritten from memory", 0),
        };
        let finding =
            Finding { state, detail: detail.to_owned(), ..finding(slot, file, kind_of(fault), &fault.problem) };
        self.add(finding, delay_ms);
        if state == FindingState::Repaired {
            counter!(REPAIRS, "source" => "memory").increment(1);
        }
    }

    /// Records a finding whose repair is to begin after a delay.
    pub(super) fn add(&self, finding: Finding, delay_ms: u64) {
        let Finding { partition, kind, state, .. } = finding;
        let problem = finding.problem.clone();
        let is_fresh = state == FindingState::Repairing && delay_ms == 0;
        if !self.record.lock().add(finding, is_fresh, now_ms() + delay_ms) {
            return;
        }
        if state == FindingState::Repairing && kind == FindingKind::Data {
            self.host.note_repair();
        }
        if state == FindingState::Unreadable {
            warn!(%partition, kind = kind.name(), problem, "the scrub cannot read a file");
        } else {
            error!(%partition, kind = kind.name(), state = state.name(), problem, "the scrub has found corruption");
            counter!(FINDINGS, "kind" => kind.name()).increment(1);
        }
        self.found.notify_one();
    }
}

/// A new finding of corruption.
pub(super) fn finding(slot: &Slot, file: Uuid, kind: FindingKind, problem: &str) -> Finding {
    Finding {
        table: slot.assignment().map(|assignment| assignment.table).unwrap_or_default(),
        partition: slot.id,
        file,
        kind,
        state: FindingState::Repairing,
        problem: problem.to_owned(),
        detail: String::new(),
        found_ms: now_ms(),
    }
}

/// The faults of a file; `None` if it or its partition has gone. Waits out a lack of descriptors.
pub(super) async fn scrub_file(file: Uuid, pace: &Pace<'_>) -> Option<Vec<Fault>> {
    while is_held(pace.slot) {
        let partition = pace.slot.partition().ok()?;
        match partition.scrub_file(file, pace).await {
            Err(error) if error.is_out_of_descriptors() => warn!(%error, "the scrub waits for file descriptors"),
            outcome => return outcome.ok().flatten(),
        }
        sleep(FAILURE_PAUSE).await;
    }
    None
}
