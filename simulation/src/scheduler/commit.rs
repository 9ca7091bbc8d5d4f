//! The calls and timers of a write. From its prepared parts on, the product's `Coordinator` decides.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_control::{
    commit::{Round, Step, behind},
    state::{Command, CommittedPart, NewPartition, Outcome},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
};
use rand::{RngExt, seq::IteratorRandom};

use super::{
    AfterIndex, Scheduler, Then, Waiting,
    statement::{Statement, Work, node_of, read_of},
    write::{Phase, Write},
};
use crate::{
    context::{Context, Timer},
    fence::Fence,
    message::{Answer, Call, Message, Node, Read, Stage, Told},
    settings::{EXECUTOR_LIMIT, INDEX_LIMIT, OPERATOR_UNTIL},
};

/// Calls to executors, each about a partition.
type Calls = Vec<(usize, PartitionId, Call)>;

impl Scheduler {
    fn write_of(&mut self, id: u64) -> Option<&mut Write> {
        match self.statements.get_mut(&id) {
            Some(Statement { work: Work::Write(write), .. }) => Some(&mut **write),
            _ => None,
        }
    }

    /// Enters a phase, which ends when all its calls are answered.
    fn enter(&mut self, id: u64, phase: Phase, calls: Calls, context: &mut Context<'_>) {
        let Some(write) = self.write_of(id) else { return };
        (write.phase, write.pending) = (phase, calls.len());
        if calls.is_empty() {
            return self.advance(id, context);
        }
        for (node, partition, call) in calls {
            let call = context.call(Node::Executor(node), call, EXECUTOR_LIMIT);
            self.calls.insert(call, Waiting::Statement(id, partition));
        }
    }

    /// As [`enter`](Self::enter), also reading the current versions of some partitions.
    pub(super) fn enter_reading(
        &mut self,
        id: u64,
        phase: Phase,
        partitions: BTreeSet<PartitionId>,
        mut calls: Calls,
        context: &mut Context<'_>,
    ) {
        let state = Arc::clone(&self.state);
        for (_, partition) in partitions.into_iter().filter_map(|id| state.find_partition(id)) {
            let Some(node) = state.serving_owner(partition).and_then(node_of) else {
                return self.fail(id, ErrorKind::Unavailable, "a partition is not served", context);
            };
            calls.push((node, partition.id, Call::Read(read_of(partition))));
        }
        self.enter(id, phase, calls, context);
    }

    pub(super) fn write_answered(
        &mut self,
        id: u64,
        partition: PartitionId,
        answer: Answer,
        context: &mut Context<'_>,
    ) {
        let Some(write) = self.write_of(id) else { return };
        match (answer, write.parts.get_mut(&partition).map(|part| &mut part.commit.staged)) {
            (Answer::Rows(rows), _) => {
                write.rows.insert(partition, rows);
            }
            (Answer::Sealed { executor, incarnation, uploaded }, Some(part)) => {
                if executor == part.executor {
                    (part.incarnation, part.protection.uploaded) = (incarnation, uploaded.map(|uploaded| *uploaded));
                } else {
                    part.protection.followers.insert(executor, incarnation);
                }
            }
            (Answer::Rebased { base }, Some(part)) => part.base = Some(base),
            _ => return,
        }
        write.pending -= 1;
        if write.pending == 0 {
            self.advance(id, context);
        }
    }

    /// What a write waited for has come.
    pub(super) fn advance(&mut self, id: u64, context: &mut Context<'_>) {
        let Some(write) = self.write_of(id) else { return };
        match write.phase {
            Phase::Reads if context.rng.random_ratio(1, 16) => self.stall(id, context),
            Phase::Reads => self.stage(id, context),
            Phase::NextRound => match write.coordinator.next_round(write.query.is_some()) {
                Some(Round::Validate) => self.validate(id, context),
                Some(Round::Propose) => self.propose_soon(id, context),
                None => self.fail(id, ErrorKind::Conflict, "other writes came between", context),
            },
            Phase::Validation => {
                if write.query.as_ref().is_none_or(|(query, _)| query.result == write.query_result()) {
                    if let Some(command) = write.phantom().filter(|_| context.rng.random_bool(0.5)) {
                        self.propose(command, Then::Nothing, context);
                    }
                    return self.propose_soon(id, context);
                }
                context.oracle.reach("serialization failure");
                self.fail(id, ErrorKind::Conflict, "rows that were read have changed", context);
            }
            Phase::Proposal => {
                // The commit's check of the epoch would mask the executor's.
                for (partition, part) in &mut write.parts {
                    if context.oracle.unfenced.contains(&(write.id, *partition))
                        && let Some((_, now)) = context.oracle.state.find_partition(*partition)
                    {
                        part.commit.staged.epoch = now.epoch;
                    }
                }
                let command = write.proposal();
                self.propose(command, Then::Statement(id), context);
            }
        }
    }

    fn propose_soon(&mut self, id: u64, context: &mut Context<'_>) {
        let Some(write) = self.write_of(id) else { return };
        write.phase = Phase::Proposal;
        let is_unfenced = write.parts.keys().any(|partition| context.oracle.unfenced.contains(&(write.id, *partition)));
        if context.rng.random_ratio(1, 8) || is_unfenced {
            return self.stall(id, context);
        }
        context.after(Duration::ZERO, Timer::Commit(id));
    }

    /// Much can happen meanwhile. Sometimes just one partition of the write gets a new epoch, or an owner restarts.
    fn stall(&mut self, id: u64, context: &mut Context<'_>) {
        let stall = context.between(0, 4_000);
        context.after(stall, Timer::Commit(id));
        let Some(write) = self.write_of(id).filter(|_| context.time <= OPERATOR_UNTIL) else { return };
        if context.rng.random_ratio(1, 6) {
            let owner = write.parts.values().flat_map(|part| &part.nodes).choose(context.rng);
            return context.oracle.crashes.extend(owner);
        }
        let partition = write.parts.keys().choose(context.rng).or(write.table.partitions.keys().next()).copied();
        if let Some(partition) = partition.filter(|_| context.rng.random_bool(0.5)) {
            self.drop_follower(partition, context);
        }
    }

    fn stage(&mut self, id: u64, context: &mut Context<'_>) {
        let Some(write) = self.write_of(id) else { return };
        let Some(promise) = write.plan() else {
            return self.fail(id, ErrorKind::Unavailable, "a partition or the outbox takes no writes", context);
        };
        if write.parts.is_empty() {
            return self.tell_client(id, Told::Done, context);
        }
        let changes = write.parts.iter().map(|(id, part)| (*id, part.change.clone())).collect();
        context.oracle.intends(write.id, write.operations[0], changes);
        context.oracle.promises.insert(write.id, promise);
        let mut calls = Calls::new();
        for (&partition, part) in &write.parts {
            for &node in &part.nodes {
                let (epoch, journal) = (part.commit.staged.epoch, part.journal.filter(|_| node == part.nodes[0]));
                let stage = Stage { write: write.id, partition, epoch, change: part.change.clone(), journal };
                calls.push((node, partition, Call::Stage(stage)));
            }
        }
        self.enter(id, Phase::NextRound, calls, context);
    }

    fn validate(&mut self, id: u64, context: &mut Context<'_>) {
        let state = Arc::clone(&self.state);
        let Some(write) = self.write_of(id) else { return };
        let mut changed = BTreeSet::new();
        if let Some((query, read)) = &mut write.query {
            let now = state.tables.get(&read.id);
            let Some(now) = now.filter(|now| now.schema_version == read.schema_version && !now.is_dropped()) else {
                return self.fail(id, ErrorKind::Conflict, "a table that was read is altered or gone", context);
            };
            for partition in query.partitions(now) {
                if read.partitions.get(&partition.id).map_or(0, |p| p.version) != partition.version {
                    changed.insert(partition.id);
                }
            }
            *read = Arc::clone(now);
        }
        let parts: Vec<_> = write.parts.values().map(|part| part.commit.staged.clone()).collect();
        let outdated = behind(&state, write.table.id, write.table.schema_version, &parts);
        let rebases = self.rebases(id, &outdated);
        self.enter_reading(id, Phase::Validation, changed, rebases, context);
    }

    fn rebases(&mut self, id: u64, outdated: &[CommittedPart]) -> Calls {
        let state = Arc::clone(&self.state);
        let Some(write) = self.write_of(id) else { return Calls::new() };
        let rebase = |&CommittedPart { partition, version }: &CommittedPart| {
            let part = &write.parts[&partition];
            let mut commits = state.find_partition(partition).into_iter().flat_map(|(_, p)| &p.commits);
            let made_by = commits.find(|commit| commit.version == version).map(|commit| commit.write_id);
            let read = Read { partition, epoch: part.commit.staged.epoch, version, made_by };
            (part.nodes[0], partition, Call::Rebase { write: write.id, read })
        };
        outdated.iter().map(rebase).collect()
    }

    pub(super) fn commit_answered(&mut self, id: u64, answer: Result<Outcome>, context: &mut Context<'_>) {
        let Some(write) = self.write_of(id) else { return };
        let answer = if context.rng.random_ratio(1, 50) { Err(Error::unknown("the answer was lost")) } else { answer };
        let step = write.coordinator.answered(answer, write.query.is_some());
        let may_discard = step.may_discard();
        write.phase = Phase::NextRound;
        let told = match step {
            Step::Retry => return self.linearize(AfterIndex::Statement(id), INDEX_LIMIT, context),
            Step::Rebase(outdated) => {
                context.oracle.reach("rebase");
                let rebases = self.rebases(id, &outdated);
                return self.enter(id, Phase::NextRound, rebases, context);
            }
            Step::AwaitHandOver(_) => {
                let pause = context.between(50, 500);
                return context.after(pause, Timer::Commit(id));
            }
            Step::Publish(parts) => {
                for CommittedPart { partition, version } in parts {
                    let publish = Call::Publish { partition, version, write: write.id };
                    notify(write.parts[&partition].nodes.iter(), &publish, context);
                }
                Told::Done
            }
            Step::Repeated { .. } => Told::Done,
            Step::Abort(Error { kind, message, .. }) => Told::Failed(kind, message),
            Step::InDoubt(_) => Told::Unknown,
        };
        if may_discard || (told == Told::Unknown && context.oracle.removed.contains(&Fence::KeepInDoubt)) {
            self.discard(id, context);
        }
        self.tell_client(id, told, context);
    }

    pub(super) fn discard(&mut self, id: u64, context: &mut Context<'_>) {
        let Some(write) = self.write_of(id) else { return };
        let nodes: BTreeSet<&usize> = write.parts.values().flat_map(|part| &part.nodes).collect();
        notify(nodes.into_iter(), &Call::Discard { write: write.id }, context);
    }
}

impl Write {
    /// Creates the partition that the query found missing, so that others can write to it before the commit.
    fn phantom(&self) -> Option<Command> {
        let (query, table) = self.query.as_ref()?;
        let key = query.key.clone().filter(|_| query.partitions(table).is_empty() && table.name.schema == "public")?;
        Some(Command::EnsurePartitions { table: table.id, partitions: vec![NewPartition { key, owners: Vec::new() }] })
    }
}

fn notify<'a>(nodes: impl Iterator<Item = &'a usize>, call: &Call, context: &mut Context<'_>) {
    for node in nodes {
        let number = context.number();
        context.send(Node::Executor(*node), Message::Call(number, call.clone()));
    }
}
