//! What schedulers and executors exchange to detect and repair a cluster state that went back in time. Pure.
//!
//! A revision alone does not identify a state: schedulers restored from a backup count the same numbers again. So every
//! leader begins a *timeline* with a random ID, and a timeline with a revision identifies one state.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::runtime::ids::{ExecutorId, PartitionId, TableId, WriteId};

/// Timelines that a history keeps. An executor that was away for more elections needs `ancho cluster restore`.
pub const MAX_TIMELINES: usize = 256;

/// The revisions written under one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// Random.
    pub id: Uuid,
    /// When it began, in milliseconds since the epoch.
    pub began_ms: u64,
    /// The last revision of the timeline before it.
    pub after_revision: u64,
    /// The highest table ID given out before it.
    pub after_table: TableId,
    /// The highest partition ID given out before it.
    pub after_partition: PartitionId,
}

/// The timelines that lead to a cluster state. The one before the first, that of cluster version 1, has the nil ID.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Oldest first.
    pub timelines: Vec<Timeline>,
    /// The revision at which the state was last replaced by a catalog from the object store; 0 for never.
    pub restored_at: u64,
}

impl History {
    /// The ID of the newest timeline.
    #[must_use]
    pub fn current(&self) -> Uuid {
        self.timelines.last().map_or(Uuid::nil(), |timeline| timeline.id)
    }

    /// The IDs of all timelines, oldest first.
    #[must_use]
    pub fn ids(&self) -> Vec<Uuid> {
        self.timelines.iter().map(|timeline| timeline.id).collect()
    }

    /// Ends the current timeline and begins another.
    pub fn begin(&mut self, timeline: Timeline) {
        self.timelines.push(timeline);
        self.timelines.drain(..self.timelines.len().saturating_sub(MAX_TIMELINES));
    }

    /// Whether the state with this history, which is at revision `now`, descends from `revision` of `timeline`.
    #[must_use]
    pub fn includes(&self, now: u64, timeline: Uuid, revision: u64) -> bool {
        let next = match self.timelines.iter().position(|own| own.id == timeline) {
            Some(at) => at + 1,
            None if timeline.is_nil() => 0,
            None => return false,
        };
        revision <= self.timelines.get(next).map_or(now, |next| next.after_revision)
    }

    /// Whether an executor can carry on with the state at revision `now` without its disk being checked.
    #[must_use]
    pub fn continues(&self, now: u64, seen: &Seen) -> bool {
        seen.revision >= self.restored_at && self.includes(now, seen.timeline(), seen.revision)
    }

    /// The first timeline that another history does not share; `None` if it has them all.
    #[must_use]
    pub fn fork(&self, other: &[Uuid]) -> Option<Timeline> {
        let shared = self.timelines.iter().rposition(|timeline| other.contains(&timeline.id));
        self.timelines.get(shared.map_or(0, |at| at + 1)).copied()
    }
}

/// The newest cluster state that an executor has acted on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// The IDs of its timelines, oldest first.
    pub timelines: Vec<Uuid>,
    /// Its revision.
    pub revision: u64,
}

impl Seen {
    /// The ID of its timeline.
    #[must_use]
    pub fn timeline(&self) -> Uuid {
        self.timelines.last().copied().unwrap_or_default()
    }
}

/// What the leader tells an executor about the state that its assignments come from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The history of that state.
    pub history: History,
    /// The timeline that the executor was on when a restore took its inventory.
    pub adopted_from: Option<Uuid>,
    /// The definitions of the executor's tables. It only keeps them for its inventory.
    pub definitions: BTreeMap<TableId, String>,
}

/// What an executor does with a set of assignments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It applies them.
    Continue,
    /// It first sets aside the partitions that the restore did not adopt.
    Rejoin,
    /// It serves and deletes nothing.
    Stale,
}

impl Lineage {
    /// The verdict on assignments of `revision`. An executor that has seen nothing takes any.
    #[must_use]
    pub fn verdict(&self, revision: u64, seen: Option<&Seen>) -> Verdict {
        match seen.filter(|seen| !self.history.continues(revision, seen)) {
            None => Verdict::Continue,
            Some(seen) if self.adopted_from == Some(seen.timeline()) => Verdict::Rejoin,
            Some(_) => Verdict::Stale,
        }
    }
}

/// What is on the disk of an executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// Whose disk.
    pub executor: ExecutorId,
    /// The cluster that it belongs to; empty if it never joined one.
    pub cluster_id: String,
    /// Where it is reached.
    pub url: String,
    /// The newest state that it has acted on.
    pub seen: Option<Seen>,
    /// The partitions that it can open.
    pub replicas: Vec<Replica>,
    /// The definitions that came with its last assignments.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub definitions: BTreeMap<TableId, String>,
}

/// A partition on the disk of an executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Which.
    pub partition: PartitionId,
    /// Its table, if it was among the last assignments.
    pub table: Option<TableId>,
    /// The name of its table when it was created.
    pub table_name: String,
    /// Its key, as `PartitionKey::display` writes it.
    pub key: String,
    /// The epoch under which it is held; 0 if the process has not been assigned it.
    pub epoch: u64,
    /// The newest published version.
    pub version: u64,
    /// The write that made that version, if the disk says.
    pub write: Option<WriteId>,
    /// Rows at that version.
    pub rows: u64,
    /// Bytes at that version.
    pub bytes: u64,
    /// Its columns, as an Arrow IPC message in hexadecimal digits; empty if they are uncommitted.
    pub schema: String,
    /// Prepared writes that are not published, each with the rows that the partition would have after it.
    pub staged: Vec<(WriteId, u64)>,
}

impl Replica {
    /// Whether a write is prepared here.
    #[must_use]
    pub fn has_staged(&self, write: WriteId) -> bool {
        self.staged.iter().any(|(id, _)| *id == write)
    }

    /// Whether it is a version of the partition whose commits `write_of` knows by version. An empty replica proves
    /// that only by holding the first write.
    pub fn belongs_to(&self, write_of: impl Fn(u64) -> Option<WriteId>) -> bool {
        match self.version {
            0 => write_of(1).is_some_and(|first| self.has_staged(first)),
            version => write_of(version).is_some_and(|write| self.write.is_none_or(|own| own == write)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(timelines: &[(u128, u64)]) -> History {
        let mut history = History::default();
        for &(id, after_revision) in timelines {
            let (after_table, after_partition) = (TableId(0), PartitionId(0));
            history.begin(Timeline {
                id: Uuid::from_u128(id),
                began_ms: 0,
                after_revision,
                after_table,
                after_partition,
            });
        }
        history
    }

    fn seen(timelines: &[u128], revision: u64) -> Seen {
        Seen { timelines: timelines.iter().copied().map(Uuid::from_u128).collect(), revision }
    }

    #[test]
    fn a_backup_stays_stale_after_its_revision_has_caught_up() {
        // The backup was taken at revision 100 of timeline 1.
        let lineage = Lineage { history: history(&[(1, 5), (3, 100)]), ..Lineage::default() };
        for revision in [101, 1000] {
            for (seen, verdict) in [
                (seen(&[], 5), Verdict::Continue),
                (seen(&[], 6), Verdict::Stale),
                (seen(&[1], 100), Verdict::Continue),
                (seen(&[1], 101), Verdict::Stale),
                (seen(&[1, 2], 101), Verdict::Stale),
                (seen(&[1, 3], 101), Verdict::Continue),
                (seen(&[1, 3], 1001), Verdict::Stale),
            ] {
                assert_eq!(lineage.verdict(revision, Some(&seen)), verdict, "{seen:?} at {revision}");
            }
        }
        assert_eq!(lineage.verdict(0, None), Verdict::Continue);
    }

    #[test]
    fn after_a_restore_only_executors_whose_inventory_was_taken_rejoin() {
        let history = History { restored_at: 101, ..history(&[(1, 5), (3, 100)]) };
        let adopted =
            Lineage { history: history.clone(), adopted_from: Some(Uuid::from_u128(1)), ..Lineage::default() };
        assert_eq!(adopted.verdict(102, Some(&seen(&[1], 90))), Verdict::Rejoin);
        assert_eq!(adopted.verdict(102, Some(&seen(&[1, 2], 120))), Verdict::Stale);
        assert_eq!(adopted.verdict(102, Some(&seen(&[1, 3], 101))), Verdict::Continue);
        assert_eq!(Lineage { history, ..Lineage::default() }.verdict(102, Some(&seen(&[1], 90))), Verdict::Stale);
    }

    #[test]
    fn the_fork_is_the_first_timeline_that_is_not_shared() {
        let own = history(&[(1, 5), (3, 100), (4, 200)]);
        let fork = |other: &[u128]| own.fork(&seen(other, 0).timelines).map(|timeline| timeline.after_revision);
        assert_eq!(
            [fork(&[]), fork(&[1, 2]), fork(&[1, 3]), fork(&[1, 3, 4, 5])],
            [Some(5), Some(100), Some(200), None]
        );
        let many: Vec<(u128, u64)> = (1..=300).map(|id| (id, 0)).collect();
        assert_eq!(history(&many).timelines.len(), MAX_TIMELINES);
    }
}
