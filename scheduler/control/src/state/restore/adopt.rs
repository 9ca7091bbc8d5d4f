//! Reconciles the tables of a state with the replicas on the disks of executors.
//!
//! A published version was committed, so a replica that is ahead of the state is adopted if both come from the same
//! history. The commit of a write is on no disk: a write that one partition has published is completed in the others
//! from their staged files, and where that cannot be decided the report says so.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    durability::Durability,
    ids::{ExecutorId, PartitionId, TableId, WriteId},
    partition::PartitionKey,
    recovery::{Inventory, Replica, Seen, Timeline},
    schema::{from_hex, from_ipc},
};
use arrow::datatypes::{Field, SchemaRef};
use uuid::Uuid;

use super::{RestoreReport, tables};
use crate::state::{
    cluster::{ClusterState, ColumnSummary, CommitRecord, Partition, Schema, Table},
    statistics::empty_columns,
    writes::merged_columns,
};

/// A replica and the disk that it is on.
#[derive(Clone, Copy)]
struct Found<'a> {
    disk: &'a Inventory,
    replica: &'a Replica,
    /// Where the state's history leaves the executor's. IDs and commits from there on mean different things to the two.
    fork: Option<Timeline>,
}

struct Reconciler<'a> {
    found: BTreeMap<PartitionId, Vec<Found<'a>>>,
    /// Executors whose inventory was taken.
    surveyed: BTreeSet<&'a ExecutorId>,
    /// Those of them that have seen what the state does not descend from.
    rejoining: BTreeSet<&'a ExecutorId>,
    trusts_journals: bool,
    /// Tables that gave up their journals after the state, perhaps because the store was down.
    unjournaled: BTreeSet<TableId>,
    now_ms: u64,
    /// Some partition may lack a write that an adopted one has.
    in_doubt: bool,
    report: &'a mut RestoreReport,
}

pub(super) fn reconcile<'a>(
    state: &mut ClusterState,
    inventories: &'a [Inventory],
    rejoining: BTreeSet<&'a ExecutorId>,
    trusts_journals: bool,
    now_ms: u64,
    report: &'a mut RestoreReport,
) {
    let mut all = Reconciler {
        found: BTreeMap::new(),
        surveyed: inventories.iter().map(|disk| &disk.executor).collect(),
        rejoining,
        trusts_journals,
        unjournaled: tables::unjournaled(state, inventories),
        now_ms,
        in_doubt: false,
        report,
    };
    for disk in inventories {
        let fork = disk.seen.as_ref().and_then(|seen| state.history().fork(&seen.timelines));
        for replica in &disk.replicas {
            all.found.entry(replica.partition).or_default().push(Found { disk, replica, fork });
        }
    }
    let added = tables::add_unknown(state, inventories);
    all.add_unknown_partitions(state, &added);
    // The state does not know who owns the partitions of these tables.
    let all_answered = state.executors.keys().all(|id| all.surveyed.contains(id));
    for (table, expected) in added.iter().filter_map(|(id, expected)| Some((state.tables.get(id)?, *expected))) {
        let (name, found) = (&table.name, table.partitions.len());
        if found < expected || !all_answered {
            all.report.losses.push(format!(
                "table {name} is known only from the executors, and may have more partitions than the {found} that \
                 were found; start all executors first"
            ));
        }
    }
    let mut adopted = Vec::new();
    for mut table in state.tables.values().cloned().collect::<Vec<_>>() {
        if all.reconcile_table(state, Arc::make_mut(&mut table)) {
            adopted.push(table.id);
        }
        state.tables.insert(table.id, table);
    }
    for id in adopted {
        // Its rows are newer than its position.
        state.positions.remove(&id);
        let Some(table) = state.tables.get_mut(&id).map(Arc::make_mut) else { continue };
        if all.in_doubt {
            all.report.losses.push(format!(
                "table {} may hold part of a write, because the newest state of some other partitions is not known",
                table.name
            ));
        }
        // Its first commit ended its load.
        if let Some(replaced) = table.load.take().and_then(|load| load.replaces) {
            state.remove_table(replaced);
        }
    }
}

impl<'a> Reconciler<'a> {
    /// Adds, empty, the partitions that known tables got after the state, and reports the others.
    fn add_unknown_partitions(&mut self, state: &mut ClusterState, added: &BTreeMap<TableId, usize>) {
        let known: BTreeSet<PartitionId> = state.tables.values().flat_map(|t| t.partitions.keys()).copied().collect();
        let written = self.found.iter().filter(|(_, found)| found.iter().any(|f| f.replica.version > 0));
        let written: BTreeSet<PartitionId> = written.map(|(id, _)| *id).collect();
        for (id, found) in self.found.iter_mut().filter(|(id, _)| !known.contains(id)) {
            // A lower ID is of a table that was dropped.
            found.retain(|f| *id > f.fork.map_or(PartitionId(state.next_partition), |fork| fork.after_partition));
            let Some(newest) = found.iter().copied().max_by_key(|f| f.replica.version) else { continue };
            let is_same = |table: &TableId| {
                added.contains_key(table) || newest.fork.is_none_or(|fork| *table <= fork.after_table)
            };
            let table = newest.replica.table.filter(is_same);
            // An empty partition may have been dropped since, and its key given to this one.
            if newest.replica.version > 0
                && let Some(table) = table.and_then(|table| state.tables.get(&table)).cloned()
                && let Some(former) = parse_key(&table, &newest.replica.key).and_then(|key| table.partition(&key))
                && former.id < *id
                && !written.contains(&former.id)
            {
                state.drop_if_empty(table.id, former.id);
            }
            let home = table
                .and_then(|table| state.tables.get_mut(&table))
                .and_then(|table| Some((new_key(table, &newest.replica.key)?, Arc::make_mut(table))));
            let Some((key, table)) = home else {
                if newest.replica.rows > 0 {
                    self.report.losses.push(set_aside(&newest, "is not in the catalog"));
                }
                continue;
            };
            let partition = Partition::empty(*id, key, Vec::new(), &table.schema);
            table.partitions.insert(*id, partition);
            found.iter_mut().for_each(|f| f.fork = None);
        }
    }

    /// Returns whether anything was adopted.
    fn reconcile_table(&mut self, state: &mut ClusterState, table: &mut Table) -> bool {
        let mut newest: BTreeMap<PartitionId, &Replica> = BTreeMap::new();
        for partition in table.partitions.values() {
            newest.extend(self.newest_descendant(table, partition).map(|replica| (partition.id, replica)));
        }
        let is_ahead = |(id, replica): &(&PartitionId, &&Replica)| replica.version > table.partitions[*id].version;
        let published: BTreeSet<WriteId> = newest.iter().filter(is_ahead).filter_map(|(_, r)| r.write).collect();
        if let Some(schema) = extended_columns(table, &newest) {
            table.columns = empty_columns(&schema);
            table.partitions.values_mut().for_each(|partition| partition.columns = empty_columns(&schema));
            table.schema = Schema(schema);
            table.schema_version += 1;
        }
        let mut commits = 0;
        let mut adopted = Vec::new();
        for partition in table.partitions.values_mut() {
            let before = partition.version;
            if let Some(replica) = newest.get(&partition.id).filter(|replica| has_columns(replica, &table.schema.0)) {
                self.adopt(partition, replica, &published, table.schema.0.fields().len());
            }
            if partition.version > before {
                commits += partition.version - before;
                adopted.push(partition.id);
            }
        }
        // At least the version that the table had, which its snapshots may name.
        table.version += commits;
        for id in table.partitions.keys().copied().collect::<Vec<_>>() {
            self.choose_owners(state, table, id, adopted.contains(&id));
        }
        if let Some(dataset) = table.dataset.as_mut().filter(|_| commits > 0) {
            // How far it had come in its source is not known: the next load reads all of it.
            (dataset.refreshed_at_ms, dataset.position, dataset.served) = (None, None, None);
        }
        table.columns = merged_columns(table);
        self.report.adopted.extend(adopted);
        commits > 0
    }

    fn replicas_of(&self, partition: PartitionId) -> Vec<Found<'a>> {
        self.found.get(&partition).cloned().unwrap_or_default()
    }

    fn keeps_journal(&self, table: &Table) -> bool {
        self.trusts_journals && table.durability() == Durability::ObjectStore && !self.unjournaled.contains(&table.id)
    }

    /// The newest replica that has everything the state has of a partition, and may be adopted.
    fn newest_descendant(&self, table: &Table, partition: &Partition) -> Option<&'a Replica> {
        if self.keeps_journal(table) {
            return None;
        }
        let descends = |Found { replica, fork, .. }: &Found<'_>| {
            let unchanged = |fork: Timeline| {
                partition.id <= fork.after_partition
                    && partition.commits.last().is_none_or(|commit| commit.at_ms < fork.began_ms)
            };
            let same_table = replica.table.is_none_or(|id| id == table.id);
            match replica.version.cmp(&partition.version) {
                std::cmp::Ordering::Less => false,
                std::cmp::Ordering::Equal if replica.version > 0 => reaches(table, partition, replica),
                _ => same_table && fork.is_none_or(unchanged),
            }
        };
        let found = self.replicas_of(partition.id).into_iter().filter(descends);
        found.map(|found| found.replica).max_by_key(|replica| replica.version)
    }

    /// Takes the version of a replica, and its staged write if other partitions have published that.
    fn adopt(&self, partition: &mut Partition, replica: &Replica, published: &BTreeSet<WriteId>, columns: usize) {
        let completed = match replica.staged.as_slice() {
            [(write, rows)] if published.contains(write) => Some((*write, *rows)),
            _ => None,
        };
        let commit = |version, write_id| CommitRecord { version, write_id, table_version: 0, at_ms: self.now_ms };
        if replica.version > partition.version {
            partition.commits = vec![commit(replica.version, replica.write.unwrap_or(WriteId(Uuid::nil())))];
            (partition.version, partition.rows, partition.bytes) = (replica.version, replica.rows, replica.bytes);
        } else if completed.is_none() {
            return;
        }
        if let Some((write, rows)) = completed {
            (partition.version, partition.rows) = (partition.version + 1, rows);
            partition.remember(commit(partition.version, write));
        }
        partition.journal = None;
        partition.columns = vec![ColumnSummary::default(); columns];
    }

    /// Gives a partition to the executors that have it, and reports what is wrong with it.
    fn choose_owners(&mut self, state: &mut ClusterState, table: &mut Table, id: PartitionId, adopted: bool) {
        let (found, partition) = (self.replicas_of(id), &table.partitions[&id]);
        let (holders, others): (Vec<Found<'_>>, Vec<Found<'_>>) =
            found.iter().partition(|found| reaches(table, partition, found.replica));
        for other in others.iter().filter(|other| self.rejoining.contains(&other.disk.executor)) {
            let same_table = other.replica.table.is_none_or(|own| own == table.id);
            let is_older =
                other.replica.version < partition.version && (adopted || !has_forked(state, partition, other));
            if same_table && other.replica.version > partition.version && self.keeps_journal(table) {
                self.in_doubt = true;
                self.report.notes.push(set_aside(other, "has writes that were never acknowledged"));
            } else if other.replica.version > 0 && !(same_table && is_older) {
                self.report.losses.push(set_aside(other, "does not fit the catalog"));
            }
        }
        let serves = |owner: &ExecutorId| state.serving(owner, partition).is_some() && !self.rejoining.contains(owner);
        if !adopted && partition.owners.iter().any(serves) {
            return;
        }
        let is_undecided = |(write, _): &(WriteId, u64)| partition.commits.iter().all(|c| c.write_id != *write);
        let unseen = holders.is_empty() && partition.owners.iter().any(|owner| !self.surveyed.contains(owner));
        self.in_doubt |= unseen || found.iter().any(|found| found.replica.staged.iter().any(is_undecided));
        // A write is acknowledged even if its executor could not be told to publish it.
        if !self.keeps_journal(table) && holders.iter().any(|found| found.replica.staged.iter().any(is_undecided)) {
            self.report.notes.push(format!(
                "partition {id} of table {} has a staged write that is not known to be committed; it is discarded",
                table.name
            ));
        }
        if holders.is_empty() && partition.version > 0 {
            if state.is_restorable(table, partition) {
                self.report.from_store.insert(id);
            } else {
                self.report.missing.insert(id, "no executor, journal or snapshot has all its rows".to_owned());
            }
        }
        let mut owners: Vec<ExecutorId> = holders.iter().map(|found| found.disk.executor.clone()).collect();
        owners.sort_by_key(|owner| partition.owners.iter().position(|former| former == owner).unwrap_or(usize::MAX));
        let Some(partition) = table.partitions.get_mut(&id) else { return };
        if !owners.is_empty() {
            partition.owners = owners;
            partition.eligible.clear();
            partition.joined_at.retain(|owner, _| partition.owners.contains(owner));
        }
        if adopted {
            let unnumbered = partition.commits.iter_mut().filter(|commit| commit.at_ms == self.now_ms);
            unnumbered.for_each(|commit| commit.table_version = table.version);
        }
        // Above every epoch under which anything was staged or served.
        partition.epoch = found.iter().map(|found| found.replica.epoch).fold(partition.epoch, u64::max) + 1;
        state.moves.remove(&id);
        state.forget_loaded(id);
    }
}

/// Whether a replica has the committed version of a partition, or can publish it from what it has staged.
fn reaches(table: &Table, partition: &Partition, replica: &Replica) -> bool {
    let write_of = |version| partition.commits.iter().find(|c| c.version == version).map(|c| c.write_id);
    let can_publish = |write: WriteId| replica.has_staged(write) || table.alteration(write).is_some();
    replica.belongs_to(write_of)
        && (replica.version + 1..=partition.version).all(|version| write_of(version).is_some_and(can_publish))
}

/// Whether a replica with a lower version may have writes that the partition lacks: an older state that goes on
/// counts the same versions again.
fn has_forked(state: &ClusterState, partition: &Partition, Found { disk, replica, fork }: &Found<'_>) -> bool {
    match partition.commits.iter().find(|commit| commit.version == replica.version).zip(replica.write) {
        Some((commit, write)) => !commit.write_id.0.is_nil() && commit.write_id != write,
        None => {
            let known = |seen: &Seen| state.history().includes(state.revision, seen.timeline(), seen.revision);
            fork.is_some() && !disk.seen.as_ref().is_some_and(known)
        }
    }
}

/// The key that a text stands for, if that is unambiguous and the table has no such partition.
fn new_key(table: &Table, text: &str) -> Option<PartitionKey> {
    parse_key(table, text).filter(|key| table.partition(key).is_none())
}

fn parse_key(table: &Table, text: &str) -> Option<PartitionKey> {
    if table.partition_spec.is_numbered() && text == PartitionKey::default().display() {
        return Some(PartitionKey::default());
    }
    let parts = table.partition_spec.expressions.len();
    let values: Vec<&str> = match parts {
        0 => Vec::new(),
        1 => vec![text],
        _ => text.split('/').collect(),
    };
    // NULL is written like the string "∅".
    let plain = values.len() == parts && !values.contains(&"∅");
    let key = PartitionKey(values.into_iter().map(|value| Some(value.to_owned())).collect());
    plain.then_some(key)
}

fn columns_of(replica: &Replica) -> Option<SchemaRef> {
    from_ipc(&from_hex(&replica.schema).ok()?).ok()
}

fn same_column(a: &Field, b: &Field) -> bool {
    a.name() == b.name() && a.is_nullable() == b.is_nullable() && a.data_type().equals_datatype(b.data_type())
}

fn has_columns(replica: &Replica, schema: &SchemaRef) -> bool {
    columns_of(replica).is_some_and(|own| {
        own.fields().len() == schema.fields().len()
            && own.fields().iter().zip(schema.fields()).all(|(a, b)| same_column(a, b))
    })
}

/// The columns on the disks, if all partitions with rows agree that some were added or widened. After a rename or a
/// drop, the table's key and options might name columns that are gone.
fn extended_columns(table: &Table, newest: &BTreeMap<PartitionId, &Replica>) -> Option<SchemaRef> {
    let changed = newest.values().find(|replica| replica.version > 0 && !has_columns(replica, &table.schema.0))?;
    let (old, new) = (table.schema.0.fields(), columns_of(changed)?);
    let extends = new.fields().len() >= old.len() && old.iter().zip(new.fields()).all(|(a, b)| a.name() == b.name());
    let agrees = |partition: &Partition| match newest.get(&partition.id).filter(|replica| replica.version > 0) {
        Some(replica) => replica.version > partition.version && has_columns(replica, &new),
        None => partition.version == 0,
    };
    (extends && table.partitions.values().all(agrees)).then_some(new)
}

fn set_aside(Found { disk, replica, .. }: &Found<'_>, why: &str) -> String {
    format!(
        "partition {} of table {} on executor {} ({} rows) {why}; it is moved to aside/ in the executor's data directory",
        replica.partition, replica.table_name, disk.url, replica.rows
    )
}
