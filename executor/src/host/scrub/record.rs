//! The scrub's progress and findings, kept in `scrub.json` in the data directory. Losing the file costs one more pass.
use std::{fs, io, path::Path, time::Duration};

use ancho_core::{
    ids::PartitionId,
    scrub::{Finding, FindingKind, FindingState, ScrubStatus},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::host::seen::replace;

const FILE: &str = "scrub.json";
/// The first pass over a new directory begins no later than this, whatever the interval.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(600);
/// Open findings that are tracked. A later pass finds the others again.
const MOST_OPEN: usize = 1000;
/// Closed findings that are kept for the operator.
const MOST_CLOSED: usize = 100;
/// The pause after a failed repair doubles from the first to the second, in milliseconds.
const PAUSES_MS: (u64, u64) = (1000, 900_000);

/// What a finding is about.
pub(super) type Key = (PartitionId, Uuid, FindingKind);

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    created_ms: u64,
    started_ms: Option<u64>,
    completed_ms: Option<u64>,
    passes: u64,
    /// The last file that the current pass has checked; `None` between passes. Passes go in the order of these IDs.
    position: Option<(PartitionId, Uuid)>,
    files: u64,
    bytes: u64,
    /// Oldest first.
    entries: Vec<Entry>,
}

/// A finding, and the attempts of this process to repair it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) finding: Finding,
    /// The file was found corrupt a moment ago, so a repair need not read it again.
    #[serde(skip)]
    pub(super) is_fresh: bool,
    #[serde(skip)]
    failures: u32,
    #[serde(skip)]
    due_ms: u64,
}

impl Entry {
    pub(super) fn key(&self) -> Key {
        key_of(&self.finding)
    }

    fn is_open(&self) -> bool {
        self.finding.state.is_open()
    }
}

fn key_of(finding: &Finding) -> Key {
    (finding.partition, finding.file, finding.kind)
}

impl Record {
    /// Blocks.
    pub(super) fn load(dir: &Path, now_ms: u64) -> Self {
        let read = fs::read(dir.join(FILE)).and_then(|json| serde_json::from_slice(&json).map_err(io::Error::other));
        read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "{FILE} cannot be read; the scrub starts over");
            }
            Self { created_ms: now_ms, ..Self::default() }
        })
    }

    /// Blocks.
    pub(super) fn store(&self, dir: &Path) -> io::Result<()> {
        replace(dir, FILE, self)
    }

    /// How long until a pass is to begin or resume.
    pub(super) fn next_pass_in(&self, interval: Duration, now_ms: u64) -> Duration {
        let (since_ms, wait) = match self.started_ms {
            _ if self.position.is_some() => return Duration::ZERO,
            Some(started_ms) => (started_ms, interval),
            None => (self.created_ms, interval.min(FIRST_PASS_AFTER)),
        };
        // A clock that was set back must not postpone it.
        now_ms.checked_sub(since_ms).map_or(Duration::ZERO, |passed| wait.saturating_sub(Duration::from_millis(passed)))
    }

    /// Begins a pass unless one is under way. Answers after which file it goes on.
    pub(super) fn begin_pass(&mut self, now_ms: u64) -> (PartitionId, Uuid) {
        if self.position.is_none() {
            (self.started_ms, self.files, self.bytes) = (Some(now_ms), 0, 0);
        }
        *self.position.get_or_insert_default()
    }

    pub(super) fn checked(&mut self, partition: PartitionId, file: Uuid, bytes: u64) {
        self.position = Some((partition, file));
        self.files += 1;
        self.bytes += bytes;
    }

    /// Answers the files and bytes of the pass.
    pub(super) fn end_pass(&mut self, now_ms: u64) -> (u64, u64) {
        (self.position, self.completed_ms) = (None, Some(now_ms));
        self.passes += 1;
        (self.files, self.bytes)
    }

    /// Adds a finding whose repair is due at a time. Answers whether it is news.
    pub(super) fn add(&mut self, finding: Finding, is_fresh: bool, due_ms: u64) -> bool {
        if let Some(known) = self.open_entry(key_of(&finding)) {
            if finding.state.is_open() {
                return false;
            }
            known.finding = Finding { found_ms: known.finding.found_ms, ..finding };
        } else if !finding.state.is_open() || self.entries.iter().filter(|entry| entry.is_open()).count() < MOST_OPEN {
            self.entries.push(Entry { finding, is_fresh, failures: 0, due_ms });
        }
        self.trim();
        true
    }

    /// The open finding whose repair is due first, and when that is.
    pub(super) fn next_repair(&self) -> Option<(Entry, u64)> {
        let next = self.entries.iter().filter(|entry| entry.is_open()).min_by_key(|entry| entry.due_ms)?;
        Some((next.clone(), next.due_ms))
    }

    /// Takes in how a repair ended. Answers whether the state or the detail has changed.
    pub(super) fn settle(&mut self, key: Key, state: FindingState, detail: &str, now_ms: u64) -> bool {
        let Some(entry) = self.open_entry(key) else { return false };
        let changed = entry.finding.state != state || entry.finding.detail != detail;
        (entry.finding.state, entry.finding.detail, entry.is_fresh) = (state, detail.to_owned(), false);
        entry.due_ms = now_ms + (PAUSES_MS.0 << entry.failures.min(20)).min(PAUSES_MS.1);
        entry.failures += 1;
        self.trim();
        changed
    }

    /// Makes the open findings of a partition, or of one of its files, due. Answers whether there are any.
    pub(super) fn retry_now(&mut self, partition: PartitionId, file: Option<Uuid>) -> bool {
        let is_meant =
            |f: &Finding| f.state.is_open() && f.partition == partition && file.is_none_or(|id| id == f.file);
        let mut any = false;
        for entry in self.entries.iter_mut().filter(|entry| is_meant(&entry.finding)) {
            (entry.due_ms, any) = (0, true);
        }
        any
    }

    /// Drops an open finding that turned out to be none.
    pub(super) fn forget(&mut self, key: Key) {
        self.entries.retain(|entry| !entry.is_open() || entry.key() != key);
    }

    /// Whether a data file of the partition waits for its first repair.
    pub(super) fn is_repairing(&self, partition: PartitionId) -> bool {
        let mut findings = self.entries.iter().map(|entry| &entry.finding);
        findings.any(|f| (f.partition, f.kind, f.state) == (partition, FindingKind::Data, FindingState::Repairing))
    }

    pub(super) fn count(&self, state: FindingState) -> usize {
        self.entries.iter().filter(|entry| entry.finding.state == state).count()
    }

    pub(super) fn status(&self, enabled: bool) -> ScrubStatus {
        ScrubStatus {
            enabled,
            running: enabled && self.position.is_some(),
            passes: self.passes,
            started_ms: self.started_ms,
            completed_ms: self.completed_ms,
            files: self.files,
            bytes: self.bytes,
            findings: self.entries.iter().map(|entry| entry.finding.clone()).collect(),
        }
    }

    fn open_entry(&mut self, key: Key) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.is_open() && entry.key() == key)
    }

    fn trim(&mut self) {
        let mut excess = self.entries.iter().filter(|entry| !entry.is_open()).count().saturating_sub(MOST_CLOSED);
        self.entries.retain(|entry| {
            let goes = excess > 0 && !entry.is_open();
            excess -= usize::from(goes);
            !goes
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn finding(file: u128) -> Finding {
        Finding {
            table: "t".into(),
            partition: PartitionId(3),
            file: Uuid::from_u128(file),
            kind: FindingKind::Data,
            state: FindingState::Repairing,
            problem: "it is missing".into(),
            detail: String::new(),
            found_ms: 5,
        }
    }

    #[test]
    fn restarts_neither_postpone_a_pass_nor_start_it_over() {
        let dir = tempfile::tempdir().unwrap();
        let restarted = |record: &Record| {
            record.store(dir.path()).unwrap();
            Record::load(dir.path(), u64::MAX)
        };
        let mut record = restarted(&Record::load(dir.path(), 1000));
        assert_eq!(record.next_pass_in(HOUR, 61_000), FIRST_PASS_AFTER - Duration::from_secs(60));
        assert_eq!(record.begin_pass(700_000), (PartitionId(0), Uuid::nil()));
        record.checked(PartitionId(3), Uuid::from_u128(9), 100);

        let mut record = restarted(&record);
        assert_eq!(record.next_pass_in(HOUR, 700_001), Duration::ZERO);
        assert_eq!(record.begin_pass(800_000), (PartitionId(3), Uuid::from_u128(9)));
        assert_eq!(record.end_pass(900_000), (1, 100));

        let record = restarted(&record);
        assert_eq!(record.next_pass_in(HOUR, 1_000_000), HOUR - Duration::from_secs(300));
        assert_eq!(record.next_pass_in(HOUR, 5), Duration::ZERO, "the clock was set back");
        fs::write(dir.path().join(FILE), "{\"passes\": ").unwrap();
        assert_eq!(Record::load(dir.path(), 7), Record { created_ms: 7, ..Record::default() });
    }

    #[test]
    fn a_stored_record_is_read() {
        let json = r#"{"created_ms":1,"started_ms":2,"completed_ms":null,"passes":0,
            "position":[3,"00000000-0000-0000-0000-000000000009"],"files":1,"bytes":100,
            "entries":[{"finding":{"table":"t","partition":3,"file":"00000000-0000-0000-0000-000000000009","kind":"data",
            "state":"repairing","problem":"it is missing","detail":"","found_ms":5}}]}"#;
        let record: Record = serde_json::from_str(json).unwrap();
        assert_eq!(record.position, Some((PartitionId(3), Uuid::from_u128(9))));
        let (entry, due_ms) = record.next_repair().unwrap();
        assert_eq!((entry.finding, entry.is_fresh, due_ms), (finding(9), false, 0));
    }

    #[test]
    fn repairs_back_off_and_findings_are_bounded() {
        let (mut record, key) = (Record::default(), key_of(&finding(0)));
        assert!(record.add(finding(0), true, 0) && !record.add(finding(0), true, 0));
        let mut fail = || (record.settle(key, FindingState::Unrepaired, "no copy", 0), record.next_repair().unwrap().1);
        assert_eq!([fail(), fail()], [(true, 1000), (false, 2000)]);
        for _ in 0..100 {
            fail();
        }
        assert_eq!(fail(), (false, PAUSES_MS.1));
        for file in 1..1100 {
            record.add(finding(file), true, 0);
        }
        assert_eq!(record.entries.len(), MOST_OPEN);
        for file in 1..1100 {
            record.settle(key_of(&finding(file)), FindingState::Repaired, "", 0);
        }
        assert_eq!((record.count(FindingState::Unrepaired), record.count(FindingState::Repaired)), (1, MOST_CLOSED));
    }
}
