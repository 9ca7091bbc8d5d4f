//! The plan of a write: what it reads, which partitions it changes, and the command that commits it.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::{
    commit::{Attachments, Coordinator, read_versions},
    state::{
        ClusterState, Command, Partition, PositionUpdate, Protection, StagedPart, Table, TransactionPart, WriteRequest,
    },
};
use ancho_core::{
    durability::Durability,
    ids::{PartitionId, TableId, WriteId},
};
use rand::{RngExt, seq::IteratorRandom};

use super::statement::{route, unplaced};
use crate::{
    context::Context,
    disk::{Change, Operation},
    message::Shape,
    oracle::commits::{Promise, Query},
};

/// What a write is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    Client(Shape),
    /// Inserts that commit together.
    Group,
    /// The next event of a dataset's source.
    Cdc,
    /// Removes the entries of an outbox.
    Deliver,
    /// Makes the copy of a relayout equal to this table.
    Copy(TableId),
}

/// What a write waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Reads,
    /// Prepared or rebased parts, a hand-over or a newer state. A round follows.
    NextRound,
    Validation,
    Proposal,
}

/// One write.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) id: WriteId,
    pub(super) job: Job,
    pub(super) operations: Vec<Operation>,
    /// The state that it is planned on.
    pub(super) snapshot: Arc<ClusterState>,
    pub(super) table: Arc<Table>,
    /// The read that makes it serializable, and that table as of the last validation.
    pub(super) query: Option<(Query, Arc<Table>)>,
    pub(super) rows: BTreeMap<PartitionId, BTreeSet<Operation>>,
    pub(super) parts: BTreeMap<PartitionId, Part>,
    pub(super) coordinator: Coordinator,
    pub(super) phase: Phase,
    /// Answers that are still to come.
    pub(super) pending: usize,
    is_transaction: bool,
}

/// Its part in one partition.
#[derive(Debug, Clone)]
pub(super) struct Part {
    /// Of its owners, the primary first.
    pub(super) nodes: Vec<usize>,
    pub(super) change: Change,
    /// As in [`Stage`](crate::message::Stage).
    pub(super) journal: Option<u64>,
    pub(super) commit: TransactionPart,
}

impl Write {
    /// `table` has a partition.
    pub(super) fn new(
        job: Job,
        operations: Vec<Operation>,
        snapshot: Arc<ClusterState>,
        table: Arc<Table>,
        context: &mut Context<'_>,
    ) -> Self {
        let (may_be_transaction, may_read) = match job {
            Job::Client(shape) => (!matches!(shape, Shape::Overwrite { .. }), true),
            Job::Group => (false, true),
            Job::Cdc | Job::Deliver | Job::Copy(_) => (true, false),
        };
        let is_transaction = may_be_transaction && context.rng.random_ratio(1, 4);
        let coordinator = match job {
            Job::Group => Coordinator::statement(operations.iter().copied().map(request).collect()),
            _ if is_transaction => Coordinator::transaction(),
            _ => Coordinator::statement(Vec::new()),
        };
        let reads = may_read && context.rng.random_bool(0.4);
        let query = snapshot.listed().choose(context.rng).filter(|_| reads).map(|read| {
            let key = context.rng.random_bool(0.7).then(|| unplaced(context.rng.random_range(0..4)).key);
            let divisor = if context.rng.random_bool(0.5) { 1 } else { 3 };
            (Query { table: read.id, key, divisor, result: BTreeSet::new() }, Arc::clone(read))
        });
        Self {
            id: WriteId(context.uuid()),
            job,
            operations,
            snapshot,
            table,
            query,
            rows: BTreeMap::new(),
            parts: BTreeMap::new(),
            coordinator,
            phase: Phase::Reads,
            pending: 0,
            is_transaction,
        }
    }

    /// The partitions whose rows the plan needs.
    pub(super) fn inputs(&self) -> BTreeSet<PartitionId> {
        let own = self.table.partitions.keys().copied();
        let mut inputs: BTreeSet<PartitionId> = match self.job {
            Job::Client(Shape::Transfer { seed }) => [pick(&self.table, seed)].into(),
            Job::Deliver => own.collect(),
            Job::Copy(source) => own.chain(self.snapshot.tables[&source].partitions.keys().copied()).collect(),
            _ => BTreeSet::new(),
        };
        inputs.extend(self.query.iter().flat_map(|(query, table)| query.partitions(table)).map(|p| p.id));
        inputs
    }

    /// The query's result on the rows that were read last.
    pub(super) fn query_result(&self) -> BTreeSet<Operation> {
        let Some((query, table)) = &self.query else { return BTreeSet::new() };
        query.filter(query.partitions(table).into_iter().filter_map(|p| self.rows.get(&p.id)).flatten().copied())
    }

    /// Makes the parts from the inputs. `None` if a partition or the outbox takes no writes.
    pub(super) fn plan(&mut self) -> Option<Promise> {
        let result = self.query_result();
        if let Some((query, _)) = &mut self.query {
            query.result = result;
        }
        let mut changes = self.changes();
        if self.table.dataset.is_some() && self.job != Job::Cdc {
            let entries = changes.entry(pick(self.snapshot.outbox(self.table.id)?, 0)).or_default();
            entries.adds.extend(&self.operations);
        }
        changes.retain(|_, change| *change != Change::default());
        for (id, change) in changes {
            let (table, partition) = self.snapshot.find_partition(id)?;
            let part = self.part(table, partition, change)?;
            self.parts.insert(id, part);
        }
        Some(Promise {
            columns: (self.table.id, self.table.schema.clone()),
            others: self.operations[1..].to_vec(),
            query: self.query.as_ref().map(|(query, _)| query.clone()),
            event: self.event().map(|event| (self.table.id, event)),
        })
    }

    fn changes(&self) -> BTreeMap<PartitionId, Change> {
        let (table, row) = (&self.table, self.operations[0] * 10);
        let mut changes: BTreeMap<PartitionId, Change> = BTreeMap::new();
        // Each new row, after the number that picks its partition.
        let adds: Vec<(u64, Operation)> = match self.job {
            Job::Client(Shape::Insert { seed }) => (0..=seed % 3).map(|n| (seed / 3 + n, row + n)).collect(),
            Job::Client(Shape::Transfer { seed }) => {
                let rows = &self.rows[&pick(table, seed)];
                let victim = rows.iter().nth(seed as usize % rows.len().max(1));
                changes.entry(pick(table, seed)).or_default().deletes.extend(victim);
                vec![(seed + 1, row)]
            }
            Job::Client(Shape::Overwrite { seed }) => {
                for id in table.partitions.values().filter(|p| p.rows > 0).map(|p| p.id).chain([pick(table, seed)]) {
                    changes.entry(id).or_default().overwrite = true;
                }
                vec![(seed, row)]
            }
            Job::Group | Job::Cdc => self.operations.iter().map(|operation| (*operation, operation * 10)).collect(),
            Job::Deliver | Job::Copy(_) => {
                let (own, source): (Vec<_>, Vec<_>) =
                    self.rows.iter().partition(|(id, _)| table.partitions.contains_key(*id));
                let mut missing: BTreeSet<Operation> = source.into_iter().flat_map(|(_, rows)| rows).copied().collect();
                for (id, rows) in own {
                    changes.entry(*id).or_default().deletes =
                        rows.iter().copied().filter(|row| !missing.remove(row)).collect();
                }
                missing.into_iter().map(|row| (row / 10, row)).collect()
            }
        };
        for (number, row) in adds {
            changes.entry(pick(table, number)).or_default().adds.insert(row);
        }
        changes
    }

    fn part(&self, table: &Table, partition: &Partition, change: Change) -> Option<Part> {
        let staged = StagedPart {
            protection: Protection::default(),
            partition: partition.id,
            epoch: partition.epoch,
            executor: partition.owners.first()?.clone(),
            incarnation: String::new(),
            rows: change.adds.len() as u64,
            bytes: 100,
            columns: Vec::new(),
            deleted: change.deletes.len() as u64,
            base: (!change.deletes.is_empty()).then_some(partition.version),
        };
        Some(Part {
            nodes: route(&self.snapshot, partition)?,
            journal: (table.durability() == Durability::ObjectStore).then_some(if partition.journal.is_some() {
                0
            } else {
                partition.version
            }),
            change,
            commit: TransactionPart {
                table: table.id,
                write_id: self.id,
                staged,
                schema_version: table.schema_version,
            },
        })
    }

    fn event(&self) -> Option<u64> {
        let last: Option<u64> = self.snapshot.position(self.table.id).and_then(|token| token.parse().ok());
        (self.job == Job::Cdc).then_some(last.unwrap_or(0) + 1)
    }

    pub(super) fn proposal(&self) -> Command {
        let (table, request) = (self.table.id, Some(request(self.operations[0])));
        let all = self.parts.values().map(|part| part.commit.clone());
        let (parts, outbox): (Vec<_>, Vec<_>) = all.partition(|part| self.is_transaction || part.table == table);
        let command = if self.is_transaction {
            Command::CommitTransaction { parts, request }
        } else {
            Command::CommitWrite {
                table,
                write_id: self.id,
                overwrite: matches!(self.job, Job::Client(Shape::Overwrite { .. })),
                parts: parts.into_iter().map(|part| part.staged).collect(),
                refreshed: None,
                based_on: None,
                request,
                schema_version: self.table.schema_version,
            }
        };
        let reads = self.query.as_ref().map(|(query, table)| {
            (vec![read_versions(table, query.partitions(table).into_iter().map(|p| p.id))], Vec::new())
        });
        let expected = self.snapshot.position(table).map(str::to_owned);
        let position = self.event().map(|event| PositionUpdate { table, expected, token: event.to_string() });
        self.coordinator.proposal(command, Attachments { reads, positions: position.into_iter().collect(), outbox })
    }
}

fn pick(table: &Table, number: u64) -> PartitionId {
    let all: Vec<PartitionId> = table.partitions.keys().copied().collect();
    all[number as usize % all.len()]
}

pub(super) fn request(operation: Operation) -> WriteRequest {
    WriteRequest { id: format!("operation-{operation}"), rows: 1, statement: None }
}
