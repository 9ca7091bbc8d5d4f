//! Group commit: the small inserts into a table that arrive during one write form the next.
//!
//! A table has a queue and a task only while inserts wait or are written. A group is committed as a whole or not at
//! all. A refused one is tried in halves, and whoever is refused alone gets its error from the ordinary path.
mod gather;
mod queue;

use std::{
    collections::{HashMap, hash_map::Entry},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use ancho_control::state::{ClusterState, Table, WriteRequest};
use ancho_core::{
    durability::Durability,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    trace::TraceContext,
};
use ancho_exec::plan::changes::KeyRule;
use ancho_frontend::{
    caller::{Caller, RequestId},
    split::encoded_bytes,
};
use arrow::array::RecordBatch;
use futures::{
    FutureExt,
    future::{BoxFuture, select_all},
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use self::{
    gather::{await_first, gather},
    queue::{Member, Queue},
};
use super::Runner;
use crate::write::{GroupError, asked_by, draws::Draws, unknown_outcome};

/// What became of an insert.
#[derive(Debug)]
enum Outcome {
    Committed,
    NotWritten,
    Unknown(Error),
}

/// What an insert was planned and authorized for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Terms {
    pub(super) has_constraints: bool,
    /// Its rows may replace those with their keys.
    pub(super) replaces: bool,
}

#[derive(Debug)]
struct Insert {
    rows: RecordBatch,
    schema_version: u64,
    terms: Terms,
    request: WriteRequest,
    /// Gets the identity values of a write that has no other member.
    draws: Option<Arc<Draws>>,
    /// Learns the values that its rows draw.
    session: Option<ancho_frontend::session::Session>,
    trace: TraceContext,
    /// Its caller has gone or was stopped.
    left: CancellationToken,
    outcome: oneshot::Sender<Outcome>,
}

type Group = Vec<Member<Insert>>;

/// The inserts into one table, and the signal that another has come.
#[derive(Debug, Default)]
struct Waiting {
    queue: Queue<Insert>,
    arrived: Arc<Notify>,
}

/// The queues of one scheduler.
#[derive(Debug, Default)]
pub(super) struct Groups(Mutex<HashMap<TableId, Waiting>>);

impl Groups {
    /// Adds rows that have the columns of `table`, and says how many they were. `None` if nothing was written and the
    /// ordinary path is to run.
    pub(super) async fn insert(
        self: &Arc<Self>,
        runner: &Runner,
        (table, terms): (&Table, Terms),
        rows: RecordBatch,
        draws: Option<Arc<Draws>>,
        caller: &Caller,
    ) -> Option<Result<u64>> {
        // A group's commit names no member's locks.
        if let Some(session) = &caller.context().session
            && !runner.engine.locks.held_by(session).is_ok_and(|held| held.is_empty())
        {
            return None;
        }
        let (count, bytes) = (rows.num_rows() as u64, encoded_bytes(&rows));
        let (left, (sender, mut receiver)) = (CancellationToken::new(), oneshot::channel());
        let insert = Insert {
            rows,
            schema_version: table.schema_version,
            terms,
            request: asked_by(caller, count),
            session: draws.as_ref().and_then(|_| caller.context().session.clone()),
            draws,
            trace: TraceContext::current(),
            left: left.clone(),
            outcome: sender,
        };
        if !self.join(runner, table.id, Member::new(caller.request().to_owned(), bytes, insert)) {
            return None;
        }
        let _aside = caller.step_aside();
        let answered = async { Ok::<_, Error>((&mut receiver).await) };
        let waited = match table.durability() {
            Durability::ObjectStore => caller.await_store(answered).await,
            Durability::Local | Durability::Replicated => caller.unless_gone(answered).await,
        };
        let (outcome, gone) = match waited {
            Ok(outcome) => (outcome, None),
            // Its group may be committing, so only the task knows whether nothing was changed.
            Err(gone) => {
                left.cancel();
                self.with_queue(table.id, dismiss_leavers);
                (receiver.await, Some(gone))
            }
        };
        match outcome.unwrap_or_else(|_| Outcome::Unknown(ended_abnormally())) {
            Outcome::Committed => Some(Ok(count)),
            Outcome::NotWritten => gone.map(Err),
            Outcome::Unknown(error) => Some(Err(unknown_outcome(&asked_by(caller, count), &error))),
        }
    }

    /// Returns whether there was room.
    fn join(self: &Arc<Self>, runner: &Runner, table: TableId, member: Member<Insert>) -> bool {
        let has_joined = match self.0.lock().entry(table) {
            Entry::Occupied(mut waiting) => {
                waiting.get().arrived.notify_one();
                return waiting.get_mut().queue.push(member);
            }
            Entry::Vacant(place) => place.insert(Waiting::default()).queue.push(member),
        };
        tokio::spawn(Arc::clone(self).write_all(runner.clone(), table));
        has_joined
    }

    fn with_queue(&self, table: TableId, change: impl FnOnce(&mut Queue<Insert>)) {
        if let Some(waiting) = self.0.lock().get_mut(&table) {
            change(&mut waiting.queue);
        }
    }

    /// The next group. If there is none the queue goes, and the next insert starts a new task.
    fn next_group(&self, table: TableId) -> Option<Group> {
        let mut queues = self.0.lock();
        let queue = &mut queues.get_mut(&table)?.queue;
        dismiss_leavers(queue);
        let group = queue.take();
        if group.is_empty() {
            queues.remove(&table);
            return None;
        }
        Some(group)
    }

    /// Answers a committed group, and lets its clients join those that wait. A lone client is never held up.
    async fn acknowledge(&self, table: TableId, group: Group, took: Duration) {
        let others = self.0.lock().get(&table).map(|waiting| (waiting.queue.len(), Arc::clone(&waiting.arrived)));
        let answered = group.len();
        answer(group, || Outcome::Committed);
        let Some((others, arrived)) = others.filter(|(others, _)| others + answered > 1) else { return };
        await_first(&arrived, || self.0.lock().get(&table).is_some_and(|waiting| waiting.queue.lacks(1))).await;
        let is_incomplete = || self.0.lock().get(&table).is_some_and(|waiting| waiting.queue.lacks(others + answered));
        gather(&arrived, is_incomplete, took).await;
    }

    async fn write_all(self: Arc<Self>, runner: Runner, id: TableId) {
        while let Some(group) = self.next_group(id) {
            // At least as new as the state on which each member was checked.
            let state = runner.engine.node().state();
            let table = state.tables.get(&id).cloned();
            let version = table.as_ref().map(|table| table.schema_version);
            let (group, outdated): (Group, Group) =
                group.into_iter().partition(|member| Some(member.item.schema_version) == version);
            answer(outdated, || Outcome::NotWritten);
            let Some(table) = table.filter(|_| !group.is_empty()) else { continue };
            // Keys and constraints are checked against the former group, which is better published while the next one forms.
            let only_appends =
                table.primary_key.is_empty() && !group.iter().any(|member| member.item.terms.has_constraints);
            let (begun, before) = (Instant::now(), table.version);
            let written = write_unless_left(&runner, state, table, &group).await;
            // The commits of other writers cannot be published before this one.
            let is_sole_writer = runner.engine.node().state().tables.get(&id).is_some_and(|t| t.version == before + 1);
            if !(written.is_ok() && only_appends && is_sole_writer) {
                runner.engine.writer().publish_deferred(id);
            }
            match written {
                Ok(()) => self.acknowledge(id, group, begun.elapsed()).await,
                Err(GroupError::Unknown(error)) => answer(group, || Outcome::Unknown(error.clone())),
                Err(GroupError::NotCommitted(_)) if group.iter().any(|member| member.item.left.is_cancelled()) => {
                    self.with_queue(id, |queue| queue.put_back(group));
                }
                Err(GroupError::NotCommitted(error)) if group.len() > 1 && !concerns_all(&error) => {
                    self.with_queue(id, |queue| queue.put_back_in_halves(group));
                }
                Err(GroupError::NotCommitted(_)) => answer(group, || Outcome::NotWritten),
            }
        }
        runner.engine.writer().publish_deferred(id);
    }
}

/// Writes a group. If a member leaves before the commit, the write is given up.
async fn write_unless_left(
    runner: &Runner,
    state: Arc<ClusterState>,
    table: Arc<Table>,
    group: &[Member<Insert>],
) -> Result<(), GroupError> {
    let batches: Vec<RecordBatch> = group.iter().map(|member| member.item.rows.clone()).collect();
    let requests: Vec<WriteRequest> = group.iter().map(|member| member.item.request.clone()).collect();
    let trace = group.iter().map(|member| &member.item.trace).find(|trace| trace.is_sampled());
    let (caller, wanted) = Caller::while_held(RequestId::default());
    let draws = match group {
        [only] => only.item.draws.clone(),
        _ => table.generates().then(Arc::default),
    };
    // If any member refuses a duplicate key, the group does. Halving then separates those that replace the row.
    let writer = match group.iter().all(|member| member.item.terms.replaces) {
        true => runner.engine.writer().clone(),
        false => runner.engine.writer().with_key_rule(KeyRule::Unique),
    };
    let writer = Box::new(writer.with_draws(draws.clone()));
    let write = async move { writer.write_group(&state, &table, &batches, requests, &caller).await };
    let mut write: BoxFuture<'static, Result<(), GroupError>> =
        Box::pin(trace.cloned().unwrap_or_default().scope(write));
    if group.iter().any(|member| member.item.terms.has_constraints) {
        // Enforcing them plans and runs queries.
        let computed = runner.compute.run(async move { Ok(write.await) });
        write = Box::pin(async move { computed.await.map_err(GroupError::Unknown)? });
    }
    // The task must go on: others wait in its queue.
    let mut write = AssertUnwindSafe(write).catch_unwind();
    let leaving = select_all(group.iter().map(|member| Box::pin(member.item.left.cancelled())));
    let ended = tokio::select! {
        biased;
        ended = &mut write => ended,
        _ = leaving => {
            drop(wanted);
            write.await
        }
    };
    let mut first = 0;
    for Insert { rows, session, .. } in group.iter().map(|member| &member.item) {
        if let (Some(draws), Some(session), Ok(Ok(()))) = (&draws, session, &ended) {
            draws.tell(session, first..first + rows.num_rows());
        }
        first += rows.num_rows();
    }
    ended.unwrap_or_else(|_| Err(GroupError::Unknown(ended_abnormally())))
}

/// Whether a smaller group would fail alike. The ordinary path waits for the cluster to recover.
fn concerns_all(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Unavailable | ErrorKind::StaleRoute | ErrorKind::Deadline)
}

fn dismiss_leavers(queue: &mut Queue<Insert>) {
    answer(queue.remove(|insert| insert.left.is_cancelled()), || Outcome::NotWritten);
}

fn answer(group: Group, outcome: impl Fn() -> Outcome) {
    for member in group {
        // Nobody listens if the scheduler is stopping.
        let _ = member.item.outcome.send(outcome());
    }
}

fn ended_abnormally() -> Error {
    Error::internal("the write ended abnormally")
}
