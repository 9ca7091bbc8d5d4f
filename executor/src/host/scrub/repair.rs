//! Repairs findings one at a time, and retries those that fail.
//!
//! A data file is replaced with a copy from a replica or an object store. If none has it, the partition is reported corrupt, but
//! only where that gets all of it replaced; if only superseded versions have the file, they expire instead. Otherwise the
//! partition is served as before, and nothing is deleted.
use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use ancho_core::{
    clock::now_ms,
    ids::PartitionId,
    scrub::{FindingKind, FindingState},
};
use cayenne::{FaultState, InstallOptions, Partition, Repair};
use metrics::counter;
use tracing::{error, info};
use uuid::Uuid;

use super::{
    Pace, REPAIRS, Scrubber, is_held,
    pass::{finding, kind_of, scrub_file},
    record::Entry,
    sources::{self, Origin},
};
use crate::{
    fetch::Throttle,
    host::slot::{Slot, Store},
    snapshots::newest_version,
};

/// A partition that is not served and has a replica, or all its commits in the object store, is being replaced already.
/// Its files are repaired only if that has not happened after this many milliseconds, as when every replica has a corrupt
/// local file.
const REPLACEMENT_MS: u64 = 20_000;
const LONGEST_SLEEP: Duration = Duration::from_secs(600);

/// The new state of a finding, and its detail. `None` if it was only a read error that has passed.
type Outcome = Option<(FindingState, String)>;

/// Why a source did not repair a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// It has other files.
    Lacks,
    /// Its copy is corrupt too.
    Corrupt,
    /// It may work later.
    Unavailable,
    /// Its copy is valid, but the metastore here does not take it.
    Metastore,
}

impl Failure {
    fn of(error: &cayenne::Error) -> Self {
        match error {
            _ if error.is_out_of_descriptors() || error.is_disk_full() => Self::Unavailable,
            cayenne::Error::CopyDamaged { .. } => Self::Corrupt,
            cayenne::Error::CopyFailed { source, .. } => match source.kind() {
                io::ErrorKind::NotFound => Self::Lacks,
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Self::Corrupt,
                _ => Self::Unavailable,
            },
            cayenne::Error::Metastore { .. } | cayenne::Error::MetastoreDamaged { .. } => Self::Metastore,
            _ => Self::Unavailable,
        }
    }
}

/// Whether reporting the partition corrupt gets it replaced. It `restores` if the object store has all its commits, and
/// `reloads` if its table can be loaded again.
fn is_replaceable(failures: &[(Origin, Failure)], restores: bool, reloads: bool) -> bool {
    let any = |origin: Origin, failure: Failure| failures.contains(&(origin, failure));
    if failures.iter().any(|(origin, _)| *origin == Origin::Replica) {
        // The copy here must not be given up for one that is corrupt too, or that may never come back.
        return any(Origin::Replica, Failure::Lacks) || any(Origin::Replica, Failure::Metastore);
    }
    let is_store_valid = !any(Origin::ObjectStore, Failure::Corrupt);
    !any(Origin::ObjectStore, Failure::Unavailable) && (reloads || (restores && is_store_valid))
}

impl Scrubber {
    /// Repairs for as long as it is polled.
    pub(super) async fn repairs(&self, throttle: &Throttle) {
        let mut hindered = self.host.hindered();
        let mut inspected = BTreeSet::<PartitionId>::new();
        loop {
            let unserved: BTreeSet<PartitionId> = hindered.borrow_and_update().iter().map(|h| h.partition).collect();
            for id in inspected.extract_if(.., |id| !unserved.contains(id)) {
                self.record.lock().retry_now(id, None);
            }
            for id in unserved {
                if !inspected.contains(&id) && self.inspect(id).await {
                    inspected.insert(id);
                }
            }
            let next = self.record.lock().next_repair();
            let wait = match next {
                Some((entry, due_ms)) if due_ms <= now_ms() => {
                    if self.repair(&entry, throttle).await {
                        // If it is still not served, there is another reason.
                        inspected.remove(&entry.finding.partition);
                    }
                    continue;
                }
                Some((_, due_ms)) => Duration::from_millis(due_ms.saturating_sub(now_ms())),
                None => LONGEST_SLEEP,
            };
            tokio::select! {
                _ = tokio::time::timeout(wait.min(LONGEST_SLEEP), self.found.notified()) => {}
                _ = hindered.changed() => {}
                () = self.host.read_failed.notified() => self.inspect_cold(),
            }
        }
    }

    /// Records the cold objects that readers have found corrupt. Their partitions are still served.
    fn inspect_cold(&self) {
        for slot in self.host.all_slots().into_iter().filter(|slot| is_held(slot)) {
            for file in slot.partition().map(|partition| partition.take_corrupt_cold_files()).unwrap_or_default() {
                let problem = format!("{}: the cold object of data file {} is corrupt", slot.place(), file.simple());
                self.add(finding(&slot, file, FindingKind::ColdObject, &problem), 0);
            }
        }
    }

    /// Records the files that keep a partition from being served: a reader or the start of the process has met them before a pass
    /// did. Answers whether it is corrupt.
    async fn inspect(&self, id: PartitionId) -> bool {
        let Some(slot) = self.host.slot(id).filter(|slot| is_held(slot)) else { return false };
        let files: Vec<Uuid> = match slot.store() {
            Store::Open(partition) if partition.corrupt_files().is_empty() => return false,
            Store::Open(partition) => partition.corrupt_files(),
            Store::Damaged(_) => closed_repairs(&slot).await.unwrap_or_default().iter().map(Repair::file).collect(),
            Store::Missing | Store::Unsupported(_) => return false,
        };
        let is_replaced = if slot.assignment().is_some_and(|assignment| assignment.replicated) {
            // Replicas share the object of a remote file, so there may be none to replace this one.
            !slot.partition().is_ok_and(|partition| partition.has_corrupt_remote_file())
        } else {
            restores(&slot)
        };
        for file in files {
            let problem = format!("{}: data file {} is missing or corrupt", slot.place(), file.simple());
            self.add(finding(&slot, file, FindingKind::Data, &problem), if is_replaced { REPLACEMENT_MS } else { 0 });
        }
        self.save().await;
        true
    }

    /// Makes one attempt, and records how it ended. Answers whether it was the last repair that its partition waited for.
    async fn repair(&self, entry: &Entry, throttle: &Throttle) -> bool {
        let (partition, problem) = (entry.finding.partition, entry.finding.problem.as_str());
        let slot = self.host.slot(partition).filter(|slot| is_held(slot));
        let outcome = match &slot {
            Some(slot) => self.attempt(slot, entry, throttle).await,
            None => resolved("the partition is not on this executor any more"),
        };
        let is_closed = outcome.as_ref().is_none_or(|(state, _)| !state.is_open());
        if is_closed && entry.finding.kind == FindingKind::Data {
            self.host.note_repair();
        }
        match outcome {
            None => self.record.lock().forget(entry.key()),
            Some((state, detail)) => match state {
                _ if !self.record.lock().settle(entry.key(), state, &detail, now_ms()) => return false,
                FindingState::Unrepaired | FindingState::Unreadable => {
                    error!(%partition, problem, detail, "the scrub cannot repair a file, and will retry");
                }
                _ => info!(%partition, problem, state = state.name(), detail, "the scrub has handled a finding"),
            },
        }
        self.save().await;
        let is_last = is_closed && !self.record.lock().is_repairing(partition);
        if let Some(slot) = slot.filter(|slot| is_last && slot.hindrance().is_some()) {
            self.host.try_again(&slot).await;
        }
        is_last
    }

    async fn attempt(&self, slot: &Arc<Slot>, entry: &Entry, throttle: &Throttle) -> Outcome {
        let waits = |why: String| Some((entry.finding.state, why));
        match slot.store() {
            Store::Open(partition) => self.attempt_open(slot, &partition, entry, throttle).await,
            Store::Damaged(reason) => {
                let repairs = closed_repairs(slot).await.unwrap_or_default();
                let is_meant = |repair: &Repair| repair.file() == entry.finding.file;
                match repairs.into_iter().find(is_meant).filter(|_| entry.finding.kind == FindingKind::Data) {
                    Some(repair) => Some(self.replace(slot, &repair, FindingState::Unrepaired).await),
                    None => {
                        // The file may have been put back.
                        self.host.try_again(slot).await;
                        Some((FindingState::Unrepaired, format!("the partition cannot be opened: {reason}")))
                    }
                }
            }
            Store::Missing => waits("the partition waits to be replaced".to_owned()),
            Store::Unsupported(error) => waits(error.message),
        }
    }

    async fn attempt_open(
        &self,
        slot: &Arc<Slot>,
        partition: &Partition,
        entry: &Entry,
        throttle: &Throttle,
    ) -> Outcome {
        let (file, kind, was) = (entry.finding.file, entry.finding.kind, entry.finding.state);
        if kind == FindingKind::Index && was != FindingState::Unreadable {
            return Some(self.rebuild_index(partition));
        }
        let mut failed = FindingState::Unrepaired;
        if !entry.is_fresh {
            let Some(faults) = scrub_file(file, &Pace::new(throttle, slot)).await else {
                return resolved("the file is not used any more");
            };
            let (own, others): (Vec<_>, Vec<_>) = faults.into_iter().partition(|fault| kind_of(fault) == kind);
            for fault in &others {
                self.report(slot, file, fault);
            }
            let has = |state: FaultState| own.iter().any(|fault| fault.state == state);
            if own.is_empty() {
                return resolved("the file is valid again").filter(|_| was != FindingState::Unreadable);
            } else if has(FaultState::Corrupt) && kind == FindingKind::Index {
                return Some(self.rebuild_index(partition));
            } else if !has(FaultState::Corrupt) && has(FaultState::Unreadable) {
                failed = FindingState::Unreadable;
            } else if !has(FaultState::Corrupt) {
                return Some(repaired("memory", "rewritten from memory".to_owned()));
            }
        }
        if kind == FindingKind::ColdObject && failed == FindingState::Unreadable {
            return Some((was, "the cold store is not available".to_owned()));
        }
        if !matches!(kind, FindingKind::Data | FindingKind::ColdObject) {
            return Some((failed, "the disk or the metastore fails".to_owned()));
        }
        let Some(repair) = Repair::of(partition, file) else { return resolved("the file is not used any more") };
        // The caches may still hold what the disk has lost.
        let once = InstallOptions { attempts: 1, in_flight: 1, ..InstallOptions::default() };
        let may_be_cached = kind == FindingKind::Data && was != FindingState::Unrepaired;
        if may_be_cached && repair.run(Arc::new(partition.clone()), &once).await.is_ok() {
            return Some(repaired("memory", "rewritten from memory".to_owned()));
        }
        Some(self.replace(slot, &repair, failed).await)
    }

    /// Has compaction build the runs that were discarded.
    fn rebuild_index(&self, partition: &Partition) -> (FindingState, String) {
        if partition.lacks_indexes().unwrap_or(true) {
            self.host.note_written(partition);
            return (FindingState::Repairing, "the index is being rebuilt".to_owned());
        }
        repaired("rebuild", "rebuilt from its data file".to_owned())
    }

    /// Tries all sources of a data file. If none has it, its state is `failed`.
    async fn replace(&self, slot: &Arc<Slot>, repair: &Repair, failed: FindingState) -> (FindingState, String) {
        let known = match sources::ask(&self.host, slot.id).await {
            Ok(known) => known,
            Err(error) => return (failed, format!("no scheduler names its replicas and snapshots: {}", error.message)),
        };
        // Not the memory limit of copies, which may wait for their rate.
        let options = InstallOptions { attempts: 2, in_flight: 2, ..InstallOptions::default() };
        let (mut failures, mut reasons) = (Vec::new(), Vec::new());
        for source in sources::open(&self.host, slot.id, &known) {
            let outcome = match source.files {
                Ok(files) => repair.run(files, &options).await.map_err(|e| (Failure::of(&e), e.to_string())),
                Err(error) => Err((Failure::Unavailable, error.message)),
            };
            let Err((failure, error)) = outcome else {
                let label = if source.origin == Origin::Replica { "replica" } else { "object_store" };
                return repaired(label, format!("copied from {}", source.name));
            };
            failures.push((source.origin, failure));
            reasons.push(match failure {
                Failure::Lacks => format!("{} does not have the file", source.name),
                Failure::Corrupt => format!("the file is corrupt in {} too", source.name),
                Failure::Unavailable | Failure::Metastore => format!("copying from {} failed: {error}", source.name),
            });
        }
        if reasons.is_empty() {
            reasons.push("the partition has no other replica and no snapshot".to_owned());
        }
        // A read error alone never costs a replica.
        let is_corrupt = failed == FindingState::Unrepaired;
        if is_corrupt && is_replaceable(&failures, restores(slot), known.sources.reloads) {
            if self.give_up(slot, repair.file()) {
                reasons.push("the whole partition is being replaced".to_owned());
            } else if let Ok(partition) = slot.partition()
                && partition.expire_versions_with(repair.file()).await.unwrap_or(false)
            {
                return (FindingState::Resolved, "removed with the superseded versions that had it".to_owned());
            }
        }
        (failed, reasons.join("; "))
    }

    /// Reports the partition corrupt, as a reader would. `false` if only superseded versions have the file, or it is cold.
    fn give_up(&self, slot: &Slot, file: Uuid) -> bool {
        let is_marked = slot.partition().is_ok_and(|partition| partition.mark_corrupt(file));
        if is_marked {
            self.host.report_damage();
        }
        is_marked
    }
}

/// Whether the object store has every commit of the partition.
fn restores(slot: &Slot) -> bool {
    let stored = slot.assignment().and_then(|assignment| assignment.snapshot);
    stored.is_some_and(|stored| stored.journaled || slot.is_reached_from(newest_version(&stored)))
}

/// `None` if the metastore cannot be read.
async fn closed_repairs(slot: &Slot) -> Option<Vec<Repair>> {
    let dir = slot.dir.clone();
    tokio::task::spawn_blocking(move || Repair::of_closed(&dir)).await.ok()?.ok()
}

fn repaired(source: &'static str, detail: String) -> (FindingState, String) {
    counter!(REPAIRS, "source" => source).increment(1);
    (FindingState::Repaired, detail)
}

fn resolved(detail: &str) -> Outcome {
    Some((FindingState::Resolved, detail.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::{
        Failure::{Corrupt, Lacks, Unavailable},
        Origin::{ObjectStore, Replica},
        is_replaceable,
    };

    #[test]
    fn a_partition_is_given_up_only_for_one_that_can_replace_it() {
        assert!(is_replaceable(&[(Replica, Corrupt), (Replica, Lacks)], false, false));
        assert!(is_replaceable(&[(ObjectStore, Lacks)], true, false));
        assert!(is_replaceable(&[], false, true));
        assert!(!is_replaceable(&[], false, false));
        assert!(!is_replaceable(&[(ObjectStore, Lacks)], false, false), "the snapshot lacks commits");
        assert!(!is_replaceable(&[(ObjectStore, Corrupt)], true, false));
        assert!(!is_replaceable(&[(ObjectStore, Unavailable)], true, true));
        assert!(!is_replaceable(&[(Replica, Corrupt)], true, true));
        assert!(!is_replaceable(&[(Replica, Unavailable), (ObjectStore, Lacks)], true, true));
    }
}
