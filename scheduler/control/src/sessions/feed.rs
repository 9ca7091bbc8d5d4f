//! Keeps one executor's assignments up to date in one session: all of them first, then what changes. Looking at a state
//! and building a message both cost what changed. Pure.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    ids::{ExecutorId, PartitionId, TableId},
    recovery::Lineage,
};
use ancho_proto::v1::{self, session_down::Body as Down};
use prost::Message;
use uuid::Uuid;

use super::{
    assignments::{Duty, assigned_partition, assigned_table, duties, is_redefined, replays},
    relevance::snapshot_differs,
};
use crate::state::{ClusterState, CommitRecord, Journal, KeptLineage, Move, Partition, Table};

/// A message ends with the first partition that takes it beyond this.
pub const MESSAGE_BYTES: usize = 1 << 20;
/// Messages for more partitions than this take too long for a network thread.
const MANY: usize = 128;

/// A partition, with its table.
pub type Key = (TableId, PartitionId);

/// What is known of the changes since the last state that a feed looked at.
#[derive(Debug)]
pub enum Changed {
    /// Nothing else concerns the executor.
    Partitions(BTreeSet<Key>),
    /// The states have to be compared.
    Anything,
}

/// How soon the executor must be told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Due {
    /// It knows everything.
    Nothing,
    /// Only versions differ, which it also learns when a write is published.
    Versions,
    /// Partitions came, went or changed hands, or a table its definition.
    Now,
}

/// What decides an assignment, apart from its table.
#[derive(Debug, PartialEq)]
struct Stamp {
    epoch: u64,
    duty: Duty,
    journaled: bool,
    replicated: bool,
    /// `None` for a partition that is being left, which does not change any more.
    progress: Option<Progress>,
}

#[derive(Debug, PartialEq)]
struct Progress {
    version: u64,
    /// The newest snapshot, if it has the partition.
    snapshot: Option<Uuid>,
    journal: Option<Arc<Journal>>,
    replays: bool,
}

impl Stamp {
    fn of(state: &ClusterState, executor: &ExecutorId, table: &Table, partition: &Partition) -> Option<Self> {
        let duty = Duty::of(state, executor, partition)?;
        let progress = (!duty.is_leaving()).then(|| Progress {
            version: partition.version,
            snapshot: state.snapshots.part_of(table, partition.id).map(|(snapshot, _)| snapshot.id),
            journal: partition.journal.clone(),
            replays: replays(state, executor, partition),
        });
        let (journaled, replicated) = (partition.journal.is_some(), partition.owners.len() > 1);
        Some(Self { epoch: partition.epoch, duty, journaled, replicated, progress })
    }

    /// All that the executor must learn at once.
    fn role(&self) -> (u64, &Duty, bool, bool) {
        (self.epoch, &self.duty, self.journaled, self.replicated)
    }
}

/// What the executor was told of a partition.
#[derive(Debug)]
struct Told {
    stamp: Stamp,
    /// How many commits it knows, and the newest.
    commits: (usize, Option<CommitRecord>),
}

impl Told {
    /// How many of these commits, from the oldest on, are the newest that the executor knows.
    fn known_of(&self, commits: &[CommitRecord]) -> usize {
        let (count, newest) = self.commits;
        let position = commits.iter().rposition(|record| Some(*record) == newest);
        position.map(|at| at + 1).filter(|known| *known <= count).unwrap_or_default()
    }
}

/// See the module's description.
#[derive(Debug)]
pub struct Feed {
    executor: ExecutorId,
    /// The last one that was looked at.
    state: Option<Arc<ClusterState>>,
    told: BTreeMap<Key, Told>,
    /// The tables that the executor was told of, and whether that is still their definition.
    tables: BTreeMap<TableId, bool>,
    pending: BTreeSet<Key>,
    due: Due,
    /// The next message begins anew.
    whole: bool,
    lineage: KeptLineage,
    /// The definitions in the lineage may have changed.
    lineage_is_stale: bool,
    sequence: u64,
    examined: u64,
}

impl Feed {
    /// For an executor that has introduced itself.
    #[must_use]
    pub fn new(hello: &v1::Hello) -> Self {
        Self {
            executor: ExecutorId(hello.executor_id.clone()),
            state: None,
            told: BTreeMap::new(),
            tables: BTreeMap::new(),
            pending: BTreeSet::new(),
            due: Due::Nothing,
            whole: true,
            lineage: KeptLineage::default(),
            lineage_is_stale: true,
            sequence: 0,
            examined: 0,
        }
    }

    /// How soon [`messages`](Self::messages) should be sent.
    #[must_use]
    pub fn due(&self) -> Due {
        self.due
    }

    /// Whether building them takes a while.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.whole || self.pending.len() > MANY
    }

    /// The history that the executor was told last.
    #[must_use]
    pub fn lineage(&self) -> &Lineage {
        self.lineage.get()
    }

    /// How many times an assignment was compared with what the executor knows: the measure of this session's work.
    #[must_use]
    pub fn examined(&self) -> u64 {
        self.examined
    }

    /// Looks at what changed up to a state. Answers whether the executor's own record or its partitions did, so that its
    /// claims need another check.
    pub fn observe(&mut self, state: &Arc<ClusterState>) -> bool {
        if self.state.as_ref().is_some_and(|former| Arc::ptr_eq(former, state)) {
            return false;
        }
        let former = self.state.replace(Arc::clone(state)).filter(|former| !timeline_differs(former, state));
        let Some(former) = former.filter(|_| !self.whole) else {
            (self.whole, self.due) = (true, Due::Now);
            return true;
        };
        let mut found = self.changes_of_tables(&former, state);
        let own = !state.executors.shares(&former.executors, &self.executor);
        found.extend(self.changes_beside_tables(&former, state, own));
        for key in found {
            self.examine(state, key);
        }
        own || self.due == Due::Now
    }

    /// As [`observe`](Self::observe), without comparing the states if the changes are known.
    pub fn observe_changed(&mut self, state: &Arc<ClusterState>, changed: Changed) -> bool {
        let keys = match changed {
            Changed::Partitions(keys) if !self.whole => keys,
            _ => return self.observe(state),
        };
        self.state = Some(Arc::clone(state));
        for key in keys {
            self.examine(state, key);
        }
        self.due == Due::Now
    }

    fn changes_of_tables(&mut self, former: &ClusterState, state: &ClusterState) -> Vec<Key> {
        let mut found = Vec::new();
        for change in state.tables_changed_since(former) {
            if let Some((before, after)) = change.before.zip(change.after)
                && self.tables.contains_key(&change.id)
            {
                if is_redefined((former, before.as_ref()), (state, after.as_ref())) {
                    self.tables.insert(change.id, false);
                    found.extend(self.told_of(change.id));
                }
                self.lineage_is_stale |= outline_differs(before, after);
            }
            // The copy of a relayout is assigned under its table's name.
            if change.before.zip(change.after).is_some_and(|(before, after)| before.name != after.name)
                && let Some(copy) = state.relayout(change.id).and_then(|job| job.copy)
                && let Some(is_current) = self.tables.get_mut(&copy)
            {
                *is_current = false;
                found.extend(self.told_of(copy));
            }
            for (id, before, after) in change.partitions() {
                let is_party = |p: &Partition| p.owners.contains(&self.executor) || p.eligible.contains(&self.executor);
                // A swap takes a partition to another table, and its move goes on unchanged.
                let is_mover = |known: &Move| known.from == self.executor || known.to == self.executor;
                if before.is_some_and(is_party)
                    || after.is_some_and(is_party)
                    || state.moves.get(id).is_some_and(is_mover)
                    || self.told.contains_key(&(change.id, *id))
                {
                    found.push((change.id, *id));
                }
            }
        }
        found
    }

    /// Assignments also depend on moves, snapshots, the addresses of executors and on what this one serves.
    fn changes_beside_tables(&self, former: &ClusterState, state: &ClusterState, own: bool) -> Vec<Key> {
        let mut found = Vec::new();
        let is_party = |known: &Move| known.from == self.executor || known.to == self.executor;
        if state.moves != former.moves {
            for (one, other) in [(&state.moves, &former.moves), (&former.moves, &state.moves)] {
                for (id, _) in one.iter().filter(|&(id, known)| is_party(known) && other.get(id) != Some(known)) {
                    found.extend(state.find_partition(*id).map(|(table, _)| (table.id, *id)));
                }
            }
        }
        let executors = state.executors.changes_since(&former.executors);
        // A copy is urgent only while the incarnation that asked to stop runs.
        if state.departures != former.departures || !(executors.is_empty() || state.hand_overs().is_empty()) {
            let moving = state.moves_of(&self.executor).filter_map(|(id, _)| state.find_partition(id));
            found.extend(moving.map(|(table, partition)| (table.id, partition.id)));
        }
        for table in self.tables.keys().filter(|table| snapshot_differs(former, state, **table)) {
            found.extend(self.told_of(*table));
        }
        if executors.iter().any(|(_, before, after)| before.map(|e| &e.url) != after.map(|e| &e.url)) {
            found.extend(self.told.keys().copied());
        } else if own {
            found.extend(self.told.iter().filter(|(_, told)| told.stamp.journaled).map(|(key, _)| *key));
        }
        found
    }

    fn told_of(&self, table: TableId) -> impl Iterator<Item = Key> + '_ {
        self.told.range((table, PartitionId(0))..=(table, PartitionId(u64::MAX))).map(|(key, _)| *key)
    }

    fn examine(&mut self, state: &ClusterState, key: Key) {
        self.examined += 1;
        let stamp = find(state, key).and_then(|(table, partition)| Stamp::of(state, &self.executor, table, partition));
        let due = match (self.told.get(&key).map(|told| &told.stamp), &stamp) {
            (None, None) => return,
            (Some(told), Some(now)) if self.tables.get(&key.0) == Some(&true) && told.role() == now.role() => {
                if told.progress == now.progress {
                    return;
                }
                Due::Versions
            }
            _ => Due::Now,
        };
        self.pending.insert(key);
        self.due = self.due.max(due);
    }

    /// What brings the executor to the state that was looked at last, to be sent in this order.
    pub fn messages(&mut self) -> Vec<Down> {
        let Some(state) = self.state.clone() else { return Vec::new() };
        let mut messages = Vec::new();
        if (self.lineage_is_stale || self.due == Due::Now) && self.lineage.update(&state, &self.executor) {
            // A history has no part that JSON cannot hold.
            messages.push(Down::Lineage(serde_json::to_string(self.lineage.get()).unwrap_or_default()));
        }
        let changes = self.changes(&state);
        messages.extend(self.pieces(changes).into_iter().map(Down::AssignmentChanges));
        (self.due, self.whole, self.lineage_is_stale) = (Due::Nothing, false, false);
        messages
    }

    /// All that is pending, which counts as told from now on.
    fn changes(&mut self, state: &ClusterState) -> v1::AssignmentChanges {
        if self.whole {
            self.told.clear();
            self.tables.clear();
            self.pending =
                duties(state, &self.executor).map(|(table, partition, _)| (table.id, partition.id)).collect();
        }
        let mut changes =
            v1::AssignmentChanges { state_index: state.revision, whole: self.whole, ..Default::default() };
        let mut shrunk = BTreeSet::new();
        for key in std::mem::take(&mut self.pending) {
            let told = self.told.remove(&key);
            let found = find(state, key).and_then(|(t, p)| Some((t, p, Stamp::of(state, &self.executor, t, p)?)));
            let Some((table, partition, stamp)) = found else {
                if told.is_some() {
                    changes.removed_partitions.push(key.1.0);
                    shrunk.insert(key.0);
                }
                continue;
            };
            if self.tables.insert(table.id, true) != Some(true) {
                changes.tables.push(assigned_table(state, table));
            }
            let commits = stamp.duty.commits(partition);
            let known = told.map_or(0, |told| told.known_of(commits));
            let assignment =
                assigned_partition(state, &self.executor, (table, partition), &stamp.duty, &commits[known..]);
            changes.partitions.push(v1::PartitionChange { assignment: Some(assignment), known_commits: known as u32 });
            let commits = (commits.len(), commits.last().copied());
            self.told.insert(key, Told { stamp, commits });
        }
        for table in shrunk {
            if self.told_of(table).next().is_none() {
                self.tables.remove(&table);
                changes.removed_tables.push(table.0);
            }
        }
        changes
    }

    /// Cuts changes into numbered messages of bounded size. Tables come before partitions.
    fn pieces(&mut self, mut piece: v1::AssignmentChanges) -> Vec<v1::AssignmentChanges> {
        let (tables, partitions) = (std::mem::take(&mut piece.tables), std::mem::take(&mut piece.partitions));
        let (mut pieces, mut bytes) = (Vec::new(), piece.encoded_len());
        let mut make_room = |piece: &mut v1::AssignmentChanges, needed: usize| {
            if bytes >= MESSAGE_BYTES {
                let next = v1::AssignmentChanges { state_index: piece.state_index, ..Default::default() };
                pieces.push(v1::AssignmentChanges { more: true, ..std::mem::replace(piece, next) });
                bytes = 0;
            }
            bytes += needed;
        };
        for table in tables {
            make_room(&mut piece, table.encoded_len());
            piece.tables.push(table);
        }
        for partition in partitions {
            make_room(&mut piece, partition.encoded_len());
            piece.partitions.push(partition);
        }
        pieces.push(piece);
        for piece in &mut pieces {
            self.sequence += 1;
            piece.sequence = self.sequence;
        }
        pieces
    }
}

/// In a restored state the same IDs may mean other things.
pub(super) fn timeline_differs(former: &ClusterState, state: &ClusterState) -> bool {
    let timeline = |state: &ClusterState| (state.history().current(), state.history().restored_at);
    timeline(former) != timeline(state)
}

/// Whether the table's definition in a lineage may differ.
pub(super) fn outline_differs(before: &Table, after: &Table) -> bool {
    let outline = |table: &Table| (table.load.is_some(), table.partitions.len());
    outline(before) != outline(after)
        || before.dataset.as_ref().map(|d| &d.definition) != after.dataset.as_ref().map(|d| &d.definition)
}

fn find(state: &ClusterState, (table, partition): Key) -> Option<(&Table, &Partition)> {
    let table: &Table = state.tables.get(&table)?;
    Some((table, table.partitions.get(&partition)?))
}

#[cfg(test)]
mod tests;
