//! One statement from its arrival to its end: registered, admitted, and stoppable at every step.
use std::{
    future::{pending, ready},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    ids::new_statement_id,
    recorder::Handles,
    sql_text::Text,
    trace,
};
use ancho_frontend::{
    service::{QueryStream, Request},
    split::encoded_bytes,
};
use arrow::array::RecordBatch;
use datafusion::{
    error::DataFusionError, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{FutureExt, Stream, StreamExt, stream};
use metrics::{Counter, counter, describe_counter, describe_histogram, histogram};
use tokio::sync::{MutexGuard, mpsc};
use tracing::{Instrument, Span, level_filters::LevelFilter};

use crate::{
    admission::{Class, Ticket},
    context::StatementContext,
    queries::{Entry, OpenTransaction, State, span},
};

const ENDED: &str = "ancho_statements_ended_total";
const WAIT: &str = "ancho_admission_wait_seconds";
/// A complete result of at most this size waits for its client without a slot or a budget.
const SMALL_RESULT: usize = 64 << 10;
/// Beside a wait this long, a span costs nothing. It is shorter than any timeout that a short path warns of.
const SLOW: Duration = Duration::from_millis(100);
/// Longest wait for a stopped statement to drop its requests for locks.
const REQUEST_DROP: Duration = Duration::from_secs(1);

static ENDED_BY_STATE: Handles<&str, Counter> = Handles::empty();

pub(crate) fn describe_metrics() {
    describe_counter!(ENDED, "Statements by the state that they ended in");
    describe_histogram!(WAIT, "Time that queued statements waited for a slot");
    crate::admission::describe_metrics();
    crate::rerun::describe_metrics();
    crate::results_cache::describe_metrics();
}

/// Decides how a statement is listed, admitted and stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Prepare,
    Query,
    QueryMany,
    Write,
}

/// A registered statement. If it is dropped before [`end`](Self::end), its client has gone.
pub(super) struct Run {
    pub(super) kind: Kind,
    pub(super) entry: Arc<Entry>,
    /// Its request has the statement's ID.
    pub(super) statement: StatementContext,
    log_span: OnceLock<Span>,
    /// The span that is exported.
    pub(super) trace: trace::Span,
    /// Its place in the registry. Prepares are listed only when they fail.
    number: Option<u64>,
}

impl Run {
    pub(super) fn register(mut statement: StatementContext, sql: &str, kind: Kind) -> Self {
        let context = &mut statement.request;
        if kind == Kind::Prepare {
            let (entry, trace) = (Arc::new(Entry::new(Arc::default(), context, sql)), context.trace.child("prepare"));
            return Self { kind, entry, statement, log_span: Span::none().into(), trace, number: None };
        }
        // A new allocation in any case: see `Registry::of_request`.
        let id: Arc<str> = context.query_id.as_deref().map_or_else(new_statement_id, Arc::from);
        context.query_id = Some(Arc::clone(&id));
        let (entry, trace) = (Arc::new(Entry::new(id, context, sql)), span::start(context, sql));
        let number = Some(statement.registry.local.add(Arc::clone(&entry)));
        let transaction = statement.transaction().map(|transaction| {
            let weak = Arc::downgrade(transaction);
            weak as OpenTransaction
        });
        statement.registry.local.sessions.note(&statement.request, &entry, transaction);
        Self { kind, entry, statement, log_span: OnceLock::new(), trace, number }
    }

    /// Names the statement in log lines. It is made on first use, since formatting its fields slows a short path.
    pub(super) fn log_span(&self) -> Span {
        self.log_span.get_or_init(|| span::for_log(&self.statement.request)).clone()
    }

    /// The same for admission and the short paths, but only at the debug level or once they are slow. They warn only after a
    /// timeout, or while they plan a template, which has its own span.
    pub(super) fn span_if_slow(&self, begun: Instant) -> Span {
        let is_wanted = LevelFilter::current() >= LevelFilter::DEBUG || begun.elapsed() >= SLOW;
        if is_wanted { self.log_span() } else { Span::none() }
    }

    /// Waits for the statement's turn in its transaction, which lasts until the result is dropped, and then for a slot.
    pub(super) async fn admit(&self, ticket: &mut Ticket, request: Request<'_>) -> Result<Option<MutexGuard<'_, ()>>> {
        ticket.hold(request.sql.len() + request.parameters.map_or(0, encoded_bytes))?;
        if self.kind == Kind::QueryMany {
            // It is registered only once it has a slot.
            return Ok(None);
        }
        let _queue = self.queue_span();
        let turn = match self.statement.transaction() {
            Some(transaction) => Some(transaction.queue.lock().await),
            None => None,
        };
        if !ticket.try_enter() {
            let class = match Class::of(request.sql, self.kind != Kind::Write) {
                // Planning a write has no effects.
                Class::Write if self.kind == Kind::Prepare => Class::Read,
                class => class,
            };
            ticket.measure_by(self.statement.registry.local.meter(&self.entry));
            self.entry.set_state(State::Queued);
            ticket.enter(class).await?;
            self.entry.set_state(State::Running);
        }
        Ok(turn)
    }

    /// Waits for another slot after it was preempted.
    pub(super) async fn readmit(&self, ticket: &mut Ticket) -> Result<()> {
        let _queue = self.queue_span();
        self.entry.set_state(State::Queued);
        self.statement.request.before_deadline(ticket.restart()).await?;
        self.entry.set_state(State::Running);
        Ok(())
    }

    fn queue_span(&self) -> Option<trace::Span> {
        self.number.map(|_| self.trace.context().child("queue"))
    }

    /// Returns once the statement is killed or has timed out.
    pub(super) async fn stopped(&self, sql: &Text) -> Error {
        if self.kind != Kind::Prepare {
            return self.entry.stopped().await;
        }
        let timed_out = async {
            let reason = self.entry.stopped().await;
            // A `SET` may be meant to raise the timeout.
            if Class::of(sql, true) == Class::Control { pending().await } else { Ok::<_, Error>(reason) }
        };
        self.statement.request.before_deadline(timed_out).await.unwrap_or_else(|late| late)
    }

    /// Notes the outcome. A statement that is refused or stopped ends its transaction, as any failure does.
    pub(super) async fn end<T>(self, outcome: Result<T>) -> Result<T> {
        let outcome = outcome.map_err(|error| self.statement.hide_partition_keys(error));
        self.note(outcome.as_ref().err());
        if outcome.is_err() && self.entry.keeps_running() {
            // A stopped statement's request for a lock is dropped elsewhere, and must leave the queue before the answer.
            let _ = tokio::time::timeout(REQUEST_DROP, self.entry.requesting.write()).await;
        }
        self.statement.settle_locks().await;
        self.statement.limit_idle_time();
        let Err(mut error) = outcome else { return outcome };
        if (error.has_condition(Condition::Overloaded) || self.entry.stop_reason().is_some())
            && let Some(transaction) = self.statement.transaction()
            && self.statement.abort_transaction(transaction, &error).boxed().await
        {
            error.message.push_str("; the transaction was rolled back");
        }
        Err(error)
    }

    pub(super) fn note(&self, error: Option<&Error>) {
        let Some(number) = self.number else {
            if let Some(error) = error {
                self.trace.fail_with(error);
                self.list_failed_prepare(error);
            }
            return;
        };
        let queued = self.entry.end(error);
        let state = self.entry.state().name();
        self.statement.registry.local.retire(number);
        self.entry.ended.cancel();
        if let Some(span) = self.log_span.get() {
            span.record("state", state);
        }
        span::describe(&self.trace, &self.entry, error);
        ENDED_BY_STATE.get(state, || counter!(ENDED, "state" => state)).increment(1);
        if !queued.is_zero() {
            histogram!(WAIT).record(queued.as_secs_f64());
        }
    }

    fn list_failed_prepare(&self, error: &Error) {
        let context = &self.statement.request;
        // A storm of refusals would push all other statements out of the list.
        if context.is_probe || error.has_condition(Condition::Overloaded) {
            return;
        }
        let id = context.query_id.as_deref().map_or_else(new_statement_id, Arc::from);
        let (entry, registry) = (self.entry.with_id(id, context), &self.statement.registry.local);
        entry.end(Some(error));
        entry.ended.cancel();
        registry.retire(registry.add(Arc::new(entry)));
    }

    /// Tells the outcome only to the trace, and to those who have killed the statement.
    pub(super) fn end_unlisted(self, error: Option<&Error>) {
        self.entry.end(error);
        if let Some(error) = error {
            self.trace.fail_with(error);
        }
        self.forget();
    }

    /// Leaves no record of a statement that was not run after all.
    pub(super) fn forget(self) {
        if let Some(number) = self.number {
            self.statement.registry.local.forget(number);
        }
        self.entry.ended.cancel();
    }

    /// Hands the rows of a query to its client. A small result that is complete ends the statement at once.
    pub(super) async fn answer(self, ticket: Ticket, started: QueryStream) -> Result<QueryStream> {
        let QueryStream { schema, stream: mut rows } = started;
        if is_whole(&rows) {
            let only = rows.next().await;
            let small = match &only {
                None => Some(0),
                Some(Ok(batch)) if encoded_bytes(batch) <= SMALL_RESULT => Some(batch.num_rows()),
                Some(_) => None,
            };
            rows = Box::pin(RecordBatchStreamAdapter::new(rows.schema(), stream::iter(only)));
            if let Some(count) = small {
                self.entry.add_rows(count as u64);
                drop(ticket);
                return self.end(Ok(QueryStream { schema, stream: rows })).await;
            }
        }
        Ok(QueryStream { schema, stream: self.deliver(ticket, rows) })
    }

    /// The rows of a query, drawn by a task of its own, so that it can be ended while its client does not read.
    fn deliver(self, mut ticket: Ticket, mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        // After waiting for its client it may get a reserved slot.
        ticket.measure_by(self.statement.registry.local.meter(&self.entry));
        let (schema, span) = (rows.schema(), self.log_span());
        let (sender, mut receiver) = mpsc::channel(1);
        let draw = async move {
            let outcome = tokio::select! {
                biased;
                reason = self.entry.stopped() => Err(reason),
                () = sender.closed() => Err(client_gone()),
                outcome = forward(&self.entry, &mut ticket, &mut rows, &sender) => outcome,
            };
            drop((rows, ticket, sender));
            self.end(outcome).await
        };
        let failure = stream::once(tokio::spawn(draw.instrument(span))).filter_map(|joined| {
            let outcome = joined.unwrap_or_else(|e| Err(Error::internal(format!("the query ended abnormally: {e}"))));
            ready(outcome.err().map(|error| Err::<RecordBatch, _>(DataFusionError::from(error))))
        });
        let batches = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok);
        Box::pin(RecordBatchStreamAdapter::new(schema, batches.chain(failure)))
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.number.is_some() && !self.entry.ended.is_cancelled() {
            self.note(Some(&client_gone()));
        }
    }
}

/// Whether a result is complete, and has at most one batch.
pub(super) fn is_whole(rows: &SendableRecordBatchStream) -> bool {
    matches!(rows.size_hint(), (0, Some(0)) | (1, Some(1)))
}

async fn forward(
    entry: &Entry,
    ticket: &mut Ticket,
    rows: &mut SendableRecordBatchStream,
    client: &mpsc::Sender<RecordBatch>,
) -> Result<()> {
    loop {
        let next = tokio::select! {
            biased;
            () = ticket.preempted() => None,
            next = rows.next() => Some(next),
        };
        let Some(next) = next else {
            // Rows have gone out, so it cannot start again. Backpressure pauses it instead.
            ticket.resume().await;
            continue;
        };
        let Some(batch) = next.transpose()? else { return Ok(()) };
        let count = batch.num_rows() as u64;
        let room = ticket.await_client(client.reserve(), || encoded_bytes(&batch)).await?;
        room.map_err(|_| client_gone())?.send(batch);
        entry.add_rows(count);
    }
}

/// The rows that a client sends, counted. They keep the slot, except while the client sends nothing.
pub(super) fn received(
    rows: SendableRecordBatchStream,
    ticket: Ticket,
    entry: Arc<Entry>,
) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let rows = stream::try_unfold((rows, ticket, entry), |(mut rows, mut ticket, entry)| async move {
        let Some(batch) = ticket.await_client(rows.next(), || 0).await?.transpose()? else { return Ok(None) };
        entry.add_rows(batch.num_rows() as u64);
        Ok::<_, DataFusionError>(Some((batch, (rows, ticket, entry))))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

fn client_gone() -> Error {
    Error::new(ErrorKind::Cancelled, "the client cancelled the statement or disconnected")
}
