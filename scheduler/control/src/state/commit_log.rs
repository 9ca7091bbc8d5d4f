//! Which partitions each recent commit changed. Time travel needs it where a partition has had more commits than it remembers.
use std::collections::BTreeMap;

use ancho_core::{
    ids::{PartitionId, TableId},
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use super::{
    cluster::{ClusterState, Table},
    shared_map::SharedMap,
    undo::Stamp,
};

/// As long as owners keep a superseded version.
const KEEP_MS: u64 = 600_000;
/// Most numbers in the log: 16 MiB.
const MAX_NUMBERS: usize = 1 << 21;
/// Numbers from which a chunk is full. Each commit copies the last chunk.
const CHUNK: usize = 512;

/// The commits of all tables, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct CommitLog {
    /// For each commit: table, version, time, number of partitions, and their ids, one for each version that they got.
    chunks: SharedMap<u64, Vec<u64>>,
    /// Length of all chunks together.
    numbers: usize,
    /// No later commit is missing.
    complete_after_ms: u64,
}

struct Commit<'a> {
    table: TableId,
    version: u64,
    at_ms: u64,
    partitions: &'a [u64],
}

/// The commits of a partition after some version of its table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Later {
    pub(super) commits: u64,
    /// When the first of them was made.
    pub(super) first_ms: u64,
}

fn commits(mut chunk: &[u64]) -> impl Iterator<Item = Commit<'_>> {
    std::iter::from_fn(move || {
        let (&[table, version, at_ms, count], rest) = chunk.split_first_chunk::<4>()?;
        let (partitions, rest) = rest.split_at_checked(usize::try_from(count).ok()?)?;
        chunk = rest;
        Some(Commit { table: TableId(table), version, at_ms, partitions })
    })
}

impl CommitLog {
    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The time after which it has all commits; `None` while it is empty.
    pub(super) fn complete_after_ms(&self) -> Option<u64> {
        (!self.is_empty()).then_some(self.complete_after_ms)
    }

    /// The version of a table at a time, if the log reaches back to it and has a commit of the table.
    pub(super) fn version_at(&self, table: &Table, at_ms: u64) -> Option<u64> {
        if at_ms < self.complete_after_ms {
            return None;
        }
        let mut logged = self.commits_of(table).peekable();
        let before_all = logged.peek()?.version.saturating_sub(1);
        let version = logged.filter(|commit| commit.at_ms <= at_ms).map(|commit| commit.version).max();
        Some(version.unwrap_or(before_all)).filter(|version| *version > 0)
    }

    /// What was committed to a table after a version; `None` unless the log has all of it.
    pub(super) fn after(&self, table: &Table, version: u64) -> Option<BTreeMap<PartitionId, Later>> {
        let (mut later, mut reached) = (BTreeMap::new(), version);
        for commit in self.commits_of(table).filter(|commit| commit.version > version) {
            reached += 1;
            if commit.version != reached {
                return None;
            }
            for id in commit.partitions {
                later.entry(PartitionId(*id)).or_insert(Later { commits: 0, first_ms: commit.at_ms }).commits += 1;
            }
        }
        (reached == table.version).then_some(later)
    }

    /// Attributes the changes of the commit before a table's `version` to that version, so that readers see both or neither.
    pub(super) fn absorb_previous(&mut self, table: TableId, version: u64) {
        let mut moved: Vec<u64> = Vec::new();
        self.edit_partitions(table, version.saturating_sub(1), |partitions| moved.append(partitions));
        self.edit_partitions(table, version, |partitions| partitions.append(&mut moved));
    }

    fn edit_partitions(&mut self, table: TableId, version: u64, edit: impl FnOnce(&mut Vec<u64>)) {
        let found = self.chunks.iter().rev().find_map(|(number, chunk)| {
            let mut start: usize = 0;
            for commit in commits(chunk) {
                if commit.table == table && commit.version == version {
                    return Some((*number, start, commit.partitions.to_vec()));
                }
                start += 4 + commit.partitions.len();
            }
            None
        });
        let Some((number, start, mut partitions)) = found else { return };
        let Some(chunk) = self.chunks.get_mut(&number) else { return };
        let count = partitions.len();
        edit(&mut partitions);
        self.numbers = (self.numbers + partitions.len()).saturating_sub(count);
        chunk[start + 3] = partitions.len() as u64;
        chunk.splice(start + 4..start + 4 + count, partitions);
    }

    /// A transaction's table may be older than the log.
    fn commits_of<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = Commit<'a>> {
        let all = self.chunks.values().map(Vec::as_slice).flat_map(commits);
        all.filter(move |commit| commit.table == table.id && commit.version <= table.version)
    }

    fn push(&mut self, table: TableId, version: u64, at_ms: u64, partitions: &[u64]) {
        let number = match self.chunks.iter().next_back() {
            Some((number, chunk)) => number + u64::from(chunk.len() >= CHUNK),
            None => {
                self.complete_after_ms = at_ms;
                0
            }
        };
        let former = self.chunks.get(&number).map(Vec::as_slice).unwrap_or_default();
        let header = [table.0, version, at_ms, partitions.len() as u64];
        let chunk = [former, header.as_slice(), partitions].concat();
        self.numbers += header.len() + partitions.len();
        if self.chunks.put(number, chunk).is_none() {
            self.trim(at_ms);
        }
    }

    fn trim(&mut self, now_ms: u64) {
        while self.chunks.len() > 1 {
            let Some((&number, chunk)) = self.chunks.iter().next() else { return };
            let newest_ms = commits(chunk).map(|commit| commit.at_ms).max().unwrap_or(0);
            if self.numbers <= MAX_NUMBERS && now_ms.saturating_sub(newest_ms) < KEEP_MS {
                return;
            }
            self.numbers = self.numbers.saturating_sub(chunk.len());
            self.complete_after_ms = self.complete_after_ms.max(newest_ms);
            self.chunks.remove(&number);
        }
    }
}

impl ClusterState {
    /// Notes the commit that made the present version of a table.
    pub(super) fn log_commit(&mut self, id: TableId, at_ms: u64, partitions: impl Iterator<Item = PartitionId>) {
        self.outdate_backup(id, at_ms);
        if self.cluster_version >= ClusterVersion::V2
            && let Some(table) = self.tables.get(&id)
        {
            let partitions: Vec<u64> = partitions.map(|partition| partition.0).collect();
            let made = Stamp { version: table.version, at_ms };
            self.commit_log.push(id, made.version, at_ms, &partitions);
            self.record_version(id, made, !partitions.is_empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_bounded_by_size_and_by_age() {
        let (mut log, partitions) = (CommitLog::default(), vec![1; 100_000]);
        for version in 1..=30 {
            log.push(TableId(1), version, version, &partitions);
        }
        assert_eq!((log.chunks.len(), log.numbers, log.complete_after_ms()), (20, 20 * 100_004, Some(10)));
        log.push(TableId(1), 31, 30 + KEEP_MS, &[1]);
        assert_eq!((log.numbers, log.complete_after_ms()), (5, Some(30)));
    }
}
