//! The rounds of one commit: its reads are validated on a state, and its command names that state's versions.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use ancho_control::{
    sessions::{loading_primary, unserved},
    state::{ClusterState, Executor, ReadVersions, StagedPart, Table, TableName, ViewRead},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::{ExecutorId, PartitionId, TableId},
    trace,
};
use ancho_exec::plan::session::plan_key;
use ancho_planner::reads::{Changed, TableReads};
use ancho_proto::v1::{ValidatePartition, ValidateRequest, reads_client::ReadsClient};
use futures::future::{join, join_all};
use tokio::sync::OwnedSemaphorePermit;

use super::reservation::{Reserved, wait_for_others};
use crate::write::Writer;

/// Rounds after which a commit reserves its tables.
const ROUNDS_UNRESERVED: usize = 4;

/// What a commit ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Statement,
    /// The load of a new table, which takes effect even without rows.
    Load,
    Transaction,
}

/// See the module. It does nothing for a commit without reads.
pub(crate) struct Validation<'a> {
    writer: &'a Writer,
    tables: Vec<TableReads>,
    views: Vec<ViewRead>,
    written: BTreeSet<TableId>,
    /// The tables that each round searches for duplicates in all partitions.
    searched: Vec<TableId>,
    /// Their versions in the last round.
    searched_at: Vec<ReadVersions>,
    unit: Unit,
    rounds: usize,
    /// How long the last round took.
    took: Duration,
    _turn: Vec<OwnedSemaphorePermit>,
    reserved: Option<Reserved>,
}

/// One call to an owner.
struct Call {
    /// Index of the table.
    table: usize,
    url: String,
    request: ValidateRequest,
}

impl<'a> Validation<'a> {
    /// Waits for the turn of a commit of these parts. Only transactions and writes with reads queue.
    pub(crate) async fn begin(
        writer: &'a Writer,
        parts: &[(TableId, &StagedPart)],
        searched: Vec<TableId>,
        unit: Unit,
    ) -> Self {
        // Without parts it changes nothing, and is serialized at its snapshot.
        let has_effect = !parts.is_empty() || unit == Unit::Load || writer.definitions.is_some();
        let reads = writer.reads.as_ref().filter(|_| has_effect);
        let views = reads.map(|reads| reads.set.views()).unwrap_or_default();
        let tables = reads.map(|reads| reads.set.tables()).unwrap_or_default();
        let written: BTreeSet<TableId> = parts.iter().map(|(table, _)| *table).collect();
        let started = Instant::now();
        if writer.reads.as_ref().is_none_or(|reads| !reads.is_reserved) {
            wait_for_others(&writer.node, &with_replaced(writer, &written)).await;
        }
        let mut queued: BTreeSet<PartitionId> = BTreeSet::new();
        for (_, part) in parts {
            let is_based = part.base.is_some() && (unit == Unit::Transaction || !tables.is_empty());
            if is_based || tables.iter().any(|reads| reads.covers(part.partition)) {
                queued.insert(part.partition);
            }
        }
        // All such commits to a table meet at its first partition.
        for table in &searched {
            let state = writer.node.state();
            queued.extend(state.tables.get(table).and_then(|table| table.partitions.keys().next().copied()));
        }
        let read: Vec<PartitionId> = tables.iter().flat_map(TableReads::partitions).collect();
        let turn = writer.commit_queue.turn(&queued, &read).await;
        if let Some(reads) = &writer.reads {
            *reads.waited.lock() += started.elapsed();
        }
        Self {
            writer,
            tables,
            views,
            written,
            searched,
            searched_at: Vec::new(),
            unit,
            rounds: 0,
            took: Duration::ZERO,
            _turn: turn,
            reserved: None,
        }
    }

    /// Whether the commit has reads.
    pub(crate) fn is_needed(&self) -> bool {
        !self.tables.is_empty() || !self.views.is_empty() || !self.searched.is_empty()
    }

    /// The state on which the next round is checked. After a refusal it is at least as new as the one that refused.
    pub(crate) async fn next_state(&mut self) -> Result<Arc<ClusterState>> {
        let node = &self.writer.node;
        self.rounds += 1;
        if self.rounds == 1 {
            return Ok(node.state());
        }
        let is_reserved = self.writer.reads.as_ref().is_some_and(|reads| reads.is_reserved);
        if self.rounds > ROUNDS_UNRESERVED && !is_reserved && self.reserved.is_none() {
            let mut tables = self.written.clone();
            tables.extend(self.tables.iter().map(|reads| reads.table().id));
            self.reserved = Reserved::take(node, tables, self.took).await;
        }
        node.linearizable().await
    }

    /// Validates the reads on `state`, while `rebasing` checks the writes.
    ///
    /// # Errors
    /// That of `rebasing`; `Conflict` if rows that were read have changed; those of the owners.
    pub(crate) async fn run(&mut self, state: &ClusterState, rebasing: impl Future<Output = Result<()>>) -> Result<()> {
        let started = Instant::now();
        let (rebased, validated) = join(rebasing, self.validate(state)).await;
        self.took = started.elapsed();
        rebased?;
        let searched = self.searched.iter().filter_map(|table| state.tables.get(table));
        self.searched_at = searched.map(|table| read_wholly(table)).collect();
        let Err(error) = validated else { return Ok(()) };
        match error.kind {
            ErrorKind::Conflict => metrics::counter!("ancho_serialization_failures_total").increment(1),
            // The version that was read may have gone with its owner.
            ErrorKind::StaleRoute | ErrorKind::Unavailable => {}
            _ => return Err(error),
        }
        if let Some(reads) = &self.writer.reads {
            reads.is_outdated.store(true, Ordering::Relaxed);
        }
        Err(error)
    }

    /// What was validated, and must still be current at the commit.
    pub(crate) fn validated(&self) -> Option<(Vec<ReadVersions>, Vec<ViewRead>)> {
        let reads = self.tables.iter().map(TableReads::versions).chain(self.searched_at.iter().cloned());
        self.is_needed().then(|| (reads.collect(), self.views.clone()))
    }

    /// Orders a statement before the drop or rename of its sources, as if that had waited for it. It could not run again,
    /// unless something else has taken the name.
    fn precede_drops_and_renames(&mut self, state: &ClusterState) {
        let is_free = |name: &TableName| state.table(name).is_none() && state.view(name).is_none();
        let (writer, written) = (self.writer, &self.written);
        self.views.retain(|view| !is_free(&view.name));
        self.tables.retain_mut(|reads| {
            let table = Arc::clone(reads.table());
            if !is_free(&table.name) || with_replaced(writer, written).contains(&table.id) {
                return true;
            }
            if let Some(now) = state.tables.get(&table.id).filter(|now| !now.is_dropped()) {
                reads.follow_rename(now);
                return true;
            }
            if let Some(all) = &writer.reads {
                all.dropped.lock().push(table.name.to_string());
            }
            false
        });
    }

    /// Fails with `Conflict` if rows or definitions have changed.
    async fn validate(&mut self, state: &ClusterState) -> Result<()> {
        if self.unit != Unit::Transaction {
            self.precede_drops_and_renames(state);
        }
        if let Some(view) = self.views.iter().find(|view| !view.holds_in(state)) {
            return Err(Error::conflict(format!(
                "could not serialize access to view {}: it was replaced, renamed or dropped after it was read; nothing \
                 was changed, run the transaction again",
                view.name
            )));
        }
        let writer = self.writer;
        let calls = self.calls(state)?;
        let calls: Vec<_> = calls.into_iter().map(|call| changed_table(writer, call)).collect();
        for answer in join_all(calls).await {
            if let Some(table) = answer? {
                return Err(self.tables[table].conflict("another write changed rows"));
            }
        }
        Ok(())
    }

    fn calls(&mut self, state: &ClusterState) -> Result<Vec<Call>> {
        let mut calls = Vec::new();
        for (index, reads) in self.tables.iter_mut().enumerate() {
            let table = reads.table_in(state)?;
            if Arc::ptr_eq(table, reads.table()) {
                continue;
            }
            let partitioner = self.writer.partitioners.of(table)?;
            let mut by_owner: BTreeMap<&str, Vec<ValidatePartition>> = BTreeMap::new();
            for changed in reads.advance(table, &partitioner)? {
                let owner = owner_of(state, table, &changed)?;
                by_owner.entry(owner.url.as_str()).or_default().push(encode(&changed));
            }
            if by_owner.is_empty() {
                continue;
            }
            let request = ValidateRequest {
                table: table.name.to_string(),
                columns: reads.columns().iter().map(|column| *column as u64).collect(),
                filter: reads.filter().unwrap_or_default().into(),
                plan_key: plan_key(),
                partitions: Vec::new(),
            };
            for (url, partitions) in by_owner {
                let request = ValidateRequest { partitions, ..request.clone() };
                calls.push(Call { table: index, url: url.to_owned(), request });
            }
        }
        Ok(calls)
    }
}

fn read_wholly(table: &Table) -> ReadVersions {
    let Table { id, version, schema_version, .. } = *table;
    ReadVersions { table: id, version, schema_version, partitions: None, newest_partition: PartitionId(0) }
}

/// These tables, and those that their loads replace.
fn with_replaced(writer: &Writer, written: &BTreeSet<TableId>) -> BTreeSet<TableId> {
    writer.node.state().with_replaced(written.iter().copied()).into_iter().collect()
}

/// The call's table, if its rows have changed.
async fn changed_table(writer: &Writer, Call { table, url, request }: Call) -> Result<Option<usize>> {
    let mut client = ReadsClient::new(writer.channels.get(&url)?);
    let epochs = request.partitions.iter().map(|part| (PartitionId(part.partition_id), part.epoch)).collect();
    let call = async { client.validate(trace::request(request)).await.map_err(|status| writer.failed(&url, status)) };
    let reply = writer.rerouting(crate::write::reroute::Needs::Epochs(epochs), Box::pin(call)).await?;
    Ok(reply.into_inner().changed.then_some(table))
}

/// The first owner that has both versions. One that was copied later lacks the older one.
fn owner_of<'a>(state: &'a ClusterState, table: &Table, changed: &Changed<'_>) -> Result<&'a Executor> {
    let (partition, read) = (changed.partition, changed.read_version);
    let has_both = |owner: &&ExecutorId| read == 0 || partition.joined_at.get(*owner).is_none_or(|at| *at <= read);
    let owner = partition.owners.iter().filter(has_both).find_map(|owner| state.serving(owner, partition));
    // A new partition may be committed to before its primary has reported it.
    let owner = owner.or_else(|| loading_primary(state, partition).filter(|_| read == 0));
    // Any other one says that the version is gone.
    owner.or_else(|| state.serving_owner(partition)).ok_or_else(|| unserved(state, table, partition))
}

fn encode(changed: &Changed<'_>) -> ValidatePartition {
    let partition = changed.partition;
    let commit = partition.commits.last().filter(|commit| commit.version == partition.version);
    ValidatePartition {
        partition_id: partition.id.0,
        epoch: partition.epoch,
        read_version: changed.read_version,
        version: partition.version,
        version_write_id: commit.map(|commit| commit.write_id.to_string()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use ancho_control::state::{
        Command,
        testing::{Cluster, id, new_table},
    };

    use super::*;

    #[test]
    fn a_new_partition_is_validated_on_a_primary_that_has_yet_to_report_it() {
        let mut cluster = Cluster::with_executors(&["a"]);
        let table = cluster.create(new_table("t", 1, &["a"]));
        let owner = |cluster: &Cluster, read_version: u64| {
            let changed = Changed { partition: cluster.partition(table, 0), read_version };
            let found = owner_of(&cluster.0, &cluster.0.tables[&table], &changed);
            found.map(|executor| executor.id.clone()).map_err(|error| error.kind)
        };
        assert_eq!(owner(&cluster, 0), Ok(id("a")));
        assert_eq!(owner(&cluster, 1), Err(ErrorKind::Unavailable));
        let hindered = BTreeMap::from([(cluster.partition(table, 0).id, "no room".into())]);
        cluster.ok(Command::ReportLoaded {
            executor: id("a"),
            incarnation: "1".into(),
            loaded: BTreeMap::new(),
            hindered,
        });
        assert_eq!(owner(&cluster, 0), Err(ErrorKind::Unavailable));
        cluster.load_all();
        assert_eq!(owner(&cluster, 1), Ok(id("a")));
    }
}
