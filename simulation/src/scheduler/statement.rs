//! Statements: definitions, reads, and the beginning and end of writes.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::state::{
    ClusterState, Command, Executor, NewPartition, NewTable, Partition, Schema, Table, TableName,
};
use ancho_core::{
    error::{Error, ErrorKind},
    ids::{PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec},
};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema};
use rand::{RngExt, seq::IndexedRandom};

use super::{
    AfterIndex, Scheduler, Then, Waiting,
    duties::DATASET,
    propose::Outcome,
    write::{Job, Phase, Write, request},
};
use crate::{
    context::{Context, Timer},
    disk::Operation,
    message::{Answer, Ask, Call, Node, Read, Shape, Told},
    settings::{EXECUTOR_LIMIT, INDEX_LIMIT},
    store,
};

/// A statement under way.
#[derive(Debug)]
pub(super) struct Statement {
    /// Each with its call. A group has several, background work none.
    clients: Vec<(Node, u64)>,
    pub(super) work: Work,
}

#[derive(Debug)]
pub(super) enum Work {
    Definition,
    Read {
        table: TableName,
        open: BTreeMap<PartitionId, u64>,
        rows: BTreeMap<PartitionId, (u64, BTreeSet<Operation>)>,
    },
    /// Inserts that wait for others.
    Group {
        table: TableName,
        operations: Vec<Operation>,
    },
    /// A client's write that waits for its state.
    Unplanned {
        table: TableName,
        job: Job,
        operations: Vec<Operation>,
    },
    Background {
        table: TableId,
        job: Job,
    },
    Write(Box<Write>),
}

impl Scheduler {
    /// A client asks.
    pub(super) fn begin(&mut self, client: Node, call: u64, ask: Ask, context: &mut Context<'_>) {
        let id = context.number();
        let (work, command) = match ask {
            Ask::Create { table, buckets, replace } => {
                let dataset = context.rng.random_ratio(1, 4).then(|| DATASET.clone());
                let table = NewTable { dataset, ..new_table(table, buckets, replace, context) };
                (Work::Definition, Some(Command::CreateTable(Box::new(table))))
            }
            Ask::Drop { table } => (Work::Definition, Some(Command::DropTable { name: table, if_exists: true })),
            Ask::Rename { table, to } => {
                (Work::Definition, Some(Command::RenameTable { name: table, to, if_exists: true }))
            }
            Ask::Ensure { table, values } => {
                // A scheduler that lags behind names a table that may be gone; then the state refuses.
                let table = self.state.table(&table).map_or(TableId(0), |table| table.id);
                let partitions = (0..values).map(unplaced).collect();
                (Work::Definition, Some(Command::EnsurePartitions { table, partitions }))
            }
            Ask::Read { table } => (Work::Read { table, open: BTreeMap::new(), rows: BTreeMap::new() }, None),
            Ask::Write { operation, table, shape } if shape.is_small_insert() => {
                for Statement { clients, work } in self.statements.values_mut() {
                    if let Work::Group { table: name, operations } = work
                        && *name == table
                    {
                        operations.push(operation);
                        return clients.push((client, call));
                    }
                }
                let work = Work::Group { table, operations: vec![operation] };
                self.statements.insert(id, Statement { clients: vec![(client, call)], work });
                let wait = context.between(1, 50);
                return context.after(wait, Timer::Commit(id));
            }
            Ask::Write { operation, table, shape } => {
                (Work::Unplanned { table, job: Job::Client(shape), operations: vec![operation] }, None)
            }
        };
        self.statements.insert(id, Statement { clients: vec![(client, call)], work });
        match command {
            Some(command) => self.propose(command, Then::Statement(id), context),
            None => self.linearize(AfterIndex::Statement(id), INDEX_LIMIT, context),
        }
    }

    pub(super) fn begin_job(&mut self, job: Job, table: TableId, context: &mut Context<'_>) {
        let id = context.number();
        self.statements.insert(id, Statement { clients: Vec::new(), work: Work::Background { table, job } });
        self.linearize(AfterIndex::Statement(id), INDEX_LIMIT, context);
    }

    /// A statement's pause is over.
    pub(super) fn statement_due(&mut self, id: u64, context: &mut Context<'_>) {
        let Some(Statement { work, .. }) = self.statements.get_mut(&id) else { return };
        let Work::Group { table, operations } = &*work else { return self.advance(id, context) };
        *work = Work::Unplanned { table: table.clone(), job: Job::Group, operations: operations.clone() };
        self.linearize(AfterIndex::Statement(id), INDEX_LIMIT, context);
    }

    pub(super) fn tell_client(&mut self, id: u64, told: Told, context: &mut Context<'_>) {
        let Some(Statement { clients, work }) = self.statements.remove(&id) else { return };
        for (client, call) in clients {
            context.answer(client, call, Answer::Told(told.clone()));
        }
        match work {
            Work::Background { job: Job::Copy(_), .. } => self.round_ended(None, &told, context),
            Work::Write(write) => match write.job {
                Job::Copy(source) => self.round_ended(Some(write.snapshot.tables[&source].version), &told, context),
                Job::Deliver if told == Told::Done => context.oracle.reach("delivery"),
                _ => {}
            },
            _ => {}
        }
    }

    /// Ends a statement without effect; what it staged is dropped.
    pub(super) fn fail(&mut self, id: u64, kind: ErrorKind, text: &str, context: &mut Context<'_>) {
        self.discard(id, context);
        self.tell_client(id, Told::Failed(kind, text.to_owned()), context);
    }

    /// The state now includes everything acknowledged before the statement, or no leader could be asked.
    pub(super) fn statement_indexed(&mut self, id: u64, known: bool, context: &mut Context<'_>) {
        if !known {
            return self.fail(id, ErrorKind::Unavailable, "no leader", context);
        }
        let state = Arc::clone(&self.state);
        let Some(statement) = self.statements.get_mut(&id) else { return };
        let table = match &statement.work {
            Work::Read { table, .. } | Work::Unplanned { table, .. } => state.table(table),
            Work::Background { table, .. } => state.tables.get(table),
            Work::Write(_) => return self.advance(id, context),
            Work::Definition | Work::Group { .. } => return,
        };
        let Some(table) = table.cloned() else {
            return self.fail(id, ErrorKind::NotFound, "no such table", context);
        };
        if table.load.is_some() {
            return self.fail(id, ErrorKind::Unavailable, "still being loaded", context);
        }
        let Some(routes) = routes(&state, &table) else {
            return self.fail(id, ErrorKind::Unavailable, "a partition is not served", context);
        };
        if routes.is_empty() {
            return self.fail(id, ErrorKind::NotFound, "no partition yet", context);
        }
        let (job, operations) = match &mut statement.work {
            Work::Read { open, .. } => {
                open.extend(table.partitions.values().map(|p| (p.id, p.version)));
                for (partition, nodes) in routes {
                    if let (Some(partition), Some(&node)) =
                        (table.partitions.get(&partition), nodes.choose(context.rng))
                    {
                        self.read(id, node, partition, context);
                    }
                }
                return;
            }
            Work::Unplanned { job, operations, .. } => (*job, operations.clone()),
            Work::Background { job, .. } => (*job, vec![context.number()]),
            _ => return,
        };
        if operations.iter().all(|operation| state.written.find(&request(*operation).id).is_some()) {
            return self.tell_client(id, Told::Done, context);
        }
        if table.dataset.is_some() && matches!(job, Job::Client(Shape::Overwrite { .. })) {
            return self.fail(id, ErrorKind::Unsupported, "an overwrite cannot be written back", context);
        }
        let write = Write::new(job, operations, state, table, context);
        let inputs = write.inputs();
        statement.work = Work::Write(Box::new(write));
        self.enter_reading(id, Phase::Reads, inputs, Vec::new(), context);
    }

    fn read(&mut self, id: u64, node: usize, partition: &Partition, context: &mut Context<'_>) {
        let call = context.call(Node::Executor(node), Call::Read(read_of(partition)), EXECUTOR_LIMIT);
        self.calls.insert(call, Waiting::Statement(id, partition.id));
    }

    /// An executor answered a call of a statement, or did not in time.
    pub(super) fn statement_answered(
        &mut self,
        id: u64,
        partition: PartitionId,
        answer: Option<Answer>,
        context: &mut Context<'_>,
    ) {
        let Some(statement) = self.statements.get_mut(&id) else { return };
        match (&mut statement.work, answer) {
            (Work::Read { open, rows, .. }, Some(Answer::Rows(found))) => {
                let Some(version) = open.remove(&partition) else { return };
                rows.insert(partition, (version, found));
                if open.is_empty() {
                    let rows = std::mem::take(rows);
                    self.tell_client(id, Told::Rows(rows), context);
                }
            }
            (_, Some(Answer::Refused(kind, text))) => self.fail(id, kind, &text, context),
            (Work::Write(_), Some(answer)) => self.write_answered(id, partition, answer, context),
            _ => self.fail(id, ErrorKind::Unavailable, "an executor did not answer", context),
        }
    }

    /// A command of a statement has its outcome.
    pub(super) fn proposed(&mut self, id: u64, outcome: Outcome, context: &mut Context<'_>) {
        let answer = match outcome {
            Outcome::Unknown => Err(Error::unknown("no leader answered")),
            Outcome::NotApplied => Err(Error::unavailable("no leader took it")),
            Outcome::Applied(response) => response.outcome.map_err(Error::from),
        };
        if matches!(self.statements.get(&id), Some(Statement { work: Work::Write(_), .. })) {
            return self.commit_answered(id, answer, context);
        }
        let told = match answer {
            Ok(_) => Told::Done,
            Err(error) if error.kind == ErrorKind::Unknown => Told::Unknown,
            Err(error) => Told::Failed(error.kind, error.message),
        };
        self.tell_client(id, told, context);
    }
}

pub(super) fn routes(state: &ClusterState, table: &Table) -> Option<BTreeMap<PartitionId, Vec<usize>>> {
    table.partitions.values().map(|partition| Some((partition.id, route(state, partition)?))).collect()
}

/// The owners of a partition, the primary first; none if one of them does not serve.
pub(super) fn route(state: &ClusterState, partition: &Partition) -> Option<Vec<usize>> {
    state.serving_primary(partition)?;
    partition.owners.iter().map(|id| node_of(state.serving(id, partition)?)).collect()
}

pub(super) fn node_of(executor: &Executor) -> Option<usize> {
    executor.url.strip_prefix("http://e")?.parse().ok()
}

/// Of its committed version.
pub(super) fn read_of(partition: &Partition) -> Read {
    let made_by = partition.commits.last().map(|c| c.write_id);
    Read { partition: partition.id, epoch: partition.epoch, version: partition.version, made_by }
}

/// A partition whose owner the leader chooses.
pub(super) fn unplaced(value: u32) -> NewPartition {
    NewPartition { key: PartitionKey(vec![Some(value.to_string())]), owners: Vec::new() }
}

pub(super) fn new_table(name: TableName, buckets: u32, or_replace: bool, context: &mut Context<'_>) -> NewTable {
    let replicas = ["1", "1", "2", "3"][context.rng.random_range(0..4)];
    let durability = match context.rng.random_range(0..3) {
        0 => "object_store",
        1 if replicas != "1" && context.disks.len() > 1 => "replicated",
        _ => "local",
    };
    let params = [
        ("replicas", replicas),
        ("durability", durability),
        ("snapshots_location", store::URL),
        ("snapshots_retention", "2s"),
        ("snapshots_min_keep", "1"),
    ];
    let expression = if buckets == 0 { "k".to_owned() } else { format!("bucket({buckets}, k)") };
    NewTable {
        name,
        if_not_exists: !or_replace,
        or_replace,
        schema: Schema(Arc::new(ArrowSchema::new(vec![Field::new("k", DataType::Int64, false)]))),
        partition_spec: PartitionSpec::new(vec![expression]),
        primary_key: Vec::new(),
        params: params.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        dataset: None,
        loading: false,
        partitions: (0..buckets).map(unplaced).collect(),
    }
}
