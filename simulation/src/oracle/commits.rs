//! The checks `SERIAL`, `SCHEMA`, `POSITION`, `OUTBOX`, `LAYOUT`, `REPLICA` and `VERSION`, against the model's rows.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    ClusterState, Command, Outcome, Partition, ReplicaChange, Response, Schema, Table,
    relayout::{RelayoutChange, RelayoutStep},
};
use ancho_core::{
    error::ErrorKind,
    ids::{ExecutorId, TableId, WriteId},
    partition::PartitionKey,
    release::{ClusterVersion, Release},
};

use super::Oracle;
use crate::{
    disk::{ExecutorDisk, Operation},
    message::Node,
};

/// What a serializable write has read.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) table: TableId,
    /// Only the partition of this key, which may not exist yet.
    pub(crate) key: Option<PartitionKey>,
    /// Only the rows that are multiples of this.
    pub(crate) divisor: u64,
    pub(crate) result: BTreeSet<Operation>,
}

impl Query {
    pub(crate) fn partitions<'a>(&self, table: &'a Table) -> Vec<&'a Partition> {
        table.partitions.values().filter(|p| self.key.as_ref().is_none_or(|key| *key == p.key)).collect()
    }

    pub(crate) fn filter(&self, rows: impl Iterator<Item = Operation>) -> BTreeSet<Operation> {
        rows.filter(|row| row.is_multiple_of(self.divisor)).collect()
    }
}

/// What must hold when a write commits, beyond its rows.
#[derive(Debug)]
pub(crate) struct Promise {
    /// Its table, and the columns of its rows.
    pub(crate) columns: (TableId, Schema),
    /// The further operations of its group.
    pub(crate) others: Vec<Operation>,
    pub(crate) query: Option<Query>,
    /// The number of the source's event that it applies to a table.
    pub(crate) event: Option<(TableId, u64)>,
}

/// A command and those inside it, outermost first.
pub(super) fn layers(command: &Command) -> impl Iterator<Item = &Command> {
    std::iter::successors(Some(command), |outer| match *outer {
        Command::WithOutbox { command, .. }
        | Command::WithPositions { command, .. }
        | Command::WithReads { command, .. }
        | Command::CommitGroup { command, .. } => Some(&**command),
        _ => None,
    })
}

impl Oracle {
    /// Counts a situation that runs are meant to reach.
    pub(crate) fn reach(&mut self, situation: &'static str) {
        *self.reached.entry(situation).or_default() += 1;
    }

    /// The newest cluster version that a node's release supports.
    pub(crate) fn release(&self, node: Node) -> ClusterVersion {
        self.old_releases.get(&node).copied().unwrap_or(Release::BUILT.cluster_versions.max)
    }

    /// A scheduler is about to apply a command.
    pub(crate) fn decodes(&mut self, node: Node, command: &Command) {
        if self.old_releases.get(&node).is_some_and(|release| *release < command.since()) {
            self.fail("VERSION", format!("{node:?} supports version {}, and gets {command:?}", self.release(node)));
        }
    }

    /// Called before the model takes the write's rows. The log's order must be a serial one.
    pub(super) fn check_promise(&mut self, write: WriteId) {
        let Some(Promise { columns: (table, columns), others, query, event }) = self.promises.remove(&write) else {
            return;
        };
        if self.state.tables.get(&table).is_some_and(|table| table.schema != columns) {
            self.fail("SCHEMA", format!("write {write} has other columns than table {table}"));
        }
        for operation in others {
            self.operation_applied(operation, write);
        }
        if let Some(query) = query {
            let partitions = self.state.tables.get(&query.table).map(|table| query.partitions(table));
            let now = partitions.map(|all| query.filter(all.into_iter().flat_map(|p| self.rows_of(p.id, usize::MAX))));
            if now.as_ref() != Some(&query.result) {
                self.fail("SERIAL", format!("write {write} depends on {query:?}, which gives {now:?} at its commit"));
            }
        }
        if let Some((table, event)) = event {
            let last = self.events.insert(table, event).unwrap_or(0);
            if event != last + 1 {
                self.fail(
                    "POSITION",
                    format!("write {write} applies event {event} to table {table} after event {last}"),
                );
            }
        }
        if !self.old_releases.is_empty() {
            self.reach("commit with mixed releases");
        }
    }

    pub(super) fn check_outcome(&mut self, before: &ClusterState, command: &Command, response: &Response) {
        for layer in layers(command) {
            let situation = match (layer, &response.outcome) {
                (Command::WithReads { .. }, Ok(Outcome::Committed { .. })) => "serializable commit",
                (Command::WithReads { .. }, Ok(Outcome::Outdated { parts })) if parts.is_empty() => "outdated reads",
                (Command::CommitGroup { .. }, Ok(Outcome::Committed { .. })) => "group commit",
                (Command::CommitGroup { .. }, Ok(Outcome::Overlaps { .. })) => "overlapping group",
                (Command::WithOutbox { .. }, Ok(Outcome::Committed { .. })) => "commit with outbox",
                (Command::WithPositions { .. }, Ok(Outcome::Committed { .. })) => "commit with position",
                (Command::WithPositions { positions, .. }, Err(_))
                    if positions.iter().any(|update| before.position(update.table) != update.expected.as_deref()) =>
                {
                    "outdated position"
                }
                (Command::CommitWrite { .. }, Ok(Outcome::Closing { .. })) => "held commit",
                (Command::CommitWrite { .. }, Err(refusal)) if refusal.kind == ErrorKind::StaleRoute => "fenced commit",
                (Command::AlterColumns { .. }, Ok(_)) => "column change",
                (Command::RaiseClusterVersion { .. }, Err(_)) => "refused upgrade",
                _ => continue,
            };
            self.reach(situation);
        }
        if let Command::Relayout(change) = command
            && let RelayoutChange::Advance { copy, step: RelayoutStep::Swap { .. } } = &**change
            && let Some(id) = before.tables.get(copy).and_then(|copy| copy.layout_owner())
        {
            self.reach(if response.outcome == Ok(Outcome::Done) { "swap" } else { "refused swap" });
            let (old, new) = (self.table_rows(before, id), self.table_rows(&self.state, id));
            if old != new {
                self.fail("LAYOUT", format!("table {id} has {old:?} before its swap, and {new:?} after it"));
            }
        }
    }

    /// Compares the state with the model after every command, also a refused one.
    pub(super) fn check_model(&mut self, before: &ClusterState) {
        let state = Arc::clone(&self.state);
        for table in state.tables.values() {
            for Partition { id, version, .. } in table.partitions.values() {
                let commits = self.commits.get(id).map_or(0, Vec::len) as u64;
                if commits != *version {
                    self.fail("ONCE", format!("partition {id} is at version {version} after {commits} commits"));
                }
            }
            let (stored, last) = (state.position(table.id), self.events.get(&table.id).map(u64::to_string));
            if stored != last.as_deref() {
                self.fail("POSITION", format!("table {} is at {stored:?} after event {last:?}", table.id));
            }
        }
        for outbox in before.tables.values() {
            let Some(owner) = outbox.name.outbox_owner() else { continue };
            let now = state.tables.get(&outbox.id).filter(|_| state.tables.contains_key(&owner));
            if now.is_some_and(|now| now.version == outbox.version) {
                continue;
            }
            let (entries, pending) = (self.table_rows(before, outbox.id), now.map_or(0, |now| now.rows()));
            if entries.len() as u64 != pending {
                self.fail("OUTBOX", format!("table {owner} has {pending} pending writes, and owes {entries:?}"));
            }
        }
        let version = state.cluster_version();
        for executor in state.live_executors() {
            if self.executor_releases.get(&executor.incarnation).is_some_and(|release| *release < version) {
                self.fail("VERSION", format!("executor {} is up, and does not support version {version}", executor.id));
            }
        }
    }

    /// Whoever is dropped, rightly or not, takes no row along.
    pub(super) fn replica_dropped(&mut self, partition: &Partition, disks: &[ExecutorDisk]) {
        let Partition { id, owners, .. } = partition;
        let has = |owner: &ExecutorId, write: &WriteId| {
            let disk = disks.iter().find(|disk| disk.id == *owner).and_then(|disk| disk.partitions.get(id));
            disk.is_some_and(|disk| disk.staged.contains_key(write) || disk.versions.iter().any(|v| v.write == *write))
        };
        let has_all = |owner| self.commits.get(id).into_iter().flatten().all(|write| has(owner, write));
        if !owners.iter().any(has_all) && !self.lost.contains(id) {
            self.fail("REPLICA", format!("partition {id} is left to {owners:?}, of which none has every commit"));
        }
    }

    /// A replica that was made after a decision is not lost to it.
    pub(super) fn check_drop_was_decided(
        &mut self,
        partition: &Partition,
        owner: &ExecutorId,
        changes: &[ReplicaChange],
    ) {
        let id = partition.id;
        let seen = changes
            .iter()
            .find(|change| change.partition == id)
            .and_then(|change| self.owners.get(&(id, change.epoch)));
        if partition.version > 0 && !seen.is_some_and(|owners| owners.contains(owner)) {
            self.fail("REPLICA", format!("partition {id} loses its replica on {owner}, which nobody decided to drop"));
        }
    }

    fn table_rows(&self, state: &ClusterState, table: TableId) -> Vec<Operation> {
        let partitions = state.tables.get(&table).into_iter().flat_map(|table| table.partitions.keys());
        let mut rows: Vec<Operation> = partitions.flat_map(|id| self.rows_of(*id, usize::MAX)).collect();
        rows.sort_unstable();
        rows
    }
}
