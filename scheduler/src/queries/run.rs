//! One statement from its arrival to its end: registered, admitted, and stoppable at every step.
use std::{future::ready, sync::Arc};

use ancho_common::{
    error::{Condition, Error, ErrorKind, Result},
    trace,
};
use ancho_frontend::{
    request::RequestContext,
    service::{QueryStream, SharedService},
    split::encoded_bytes,
};
use arrow::array::RecordBatch;
use datafusion::{
    error::DataFusionError, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{Stream, StreamExt, stream};
use metrics::{counter, describe_counter, describe_histogram, histogram};
use tokio::sync::mpsc;
use tracing::{Instrument, Span, field::Empty};
use uuid::Uuid;

use super::{
    entry::{Entry, State},
    registry::Registry,
};
use crate::admission::{Class, Ticket};

const ENDED: &str = "ancho_statements_ended_total";
const WAIT: &str = "ancho_admission_wait_seconds";
/// A complete result of at most this size waits for its client without a slot or a budget.
const SMALL_RESULT: usize = 64 << 10;

pub(crate) fn describe_metrics() {
    describe_counter!(ENDED, "Statements by the state that they ended in");
    describe_histogram!(WAIT, "Time that queued statements waited for a slot");
    crate::admission::describe_metrics();
}

/// The transaction of a statement, and the service that can end it.
#[derive(Clone)]
pub(super) struct Within {
    pub(super) id: Arc<str>,
    pub(super) service: SharedService,
    /// Its statements run one by one. They wait for that here, so that they hold no slots meanwhile.
    pub(super) turn: Arc<tokio::sync::Mutex<()>>,
}

impl Within {
    /// Rolls the transaction back because of an error, which then says so.
    pub(super) async fn abort(&self, context: &RequestContext, error: Error) -> Error {
        match self.service.roll_back_with(context, &self.id).await {
            Ok(()) => Error { message: format!("{}; the transaction was rolled back", error.message), ..error },
            Err(_) => error,
        }
    }
}

/// A registered statement. If it is dropped before [`end`](Self::end), its client has gone.
pub(super) struct Run {
    pub(super) entry: Arc<Entry>,
    /// The request's context with the statement's ID.
    pub(super) context: RequestContext,
    pub(super) span: Span,
    /// The span that is exported; `span` is the log's.
    pub(super) trace: trace::Span,
    registry: Arc<Registry>,
    number: u64,
    within: Option<Within>,
}

impl Run {
    pub(super) fn begin(
        registry: &Arc<Registry>,
        mut context: RequestContext,
        sql: &str,
        within: Option<Within>,
    ) -> Self {
        // A new allocation in any case: see `Registry::of_request`.
        let id: Arc<str> = context.query_id.as_deref().map_or_else(|| Uuid::now_v7().to_string().into(), Arc::from);
        context.query_id = Some(Arc::clone(&id));
        let span = tracing::info_span!("statement", query_id = %id, user = context.principal.name(), state = Empty);
        let entry = Arc::new(Entry::new(id, &context, sql));
        let number = registry.add(Arc::clone(&entry));
        let trace = super::span::start(&context, sql);
        Self { entry, context, span, trace, registry: Arc::clone(registry), number, within }
    }

    /// Waits for the statement's turn in its transaction, which lasts until the result is dropped, and for a slot.
    /// `bytes` is the size of its text and parameters.
    pub(super) async fn admit(
        &self,
        ticket: &mut Ticket,
        sql: &str,
        bytes: usize,
        is_query: bool,
    ) -> Result<Option<tokio::sync::OwnedMutexGuard<()>>> {
        ticket.hold(bytes)?;
        let _queue = self.trace.context().child("queue");
        let turn = match &self.within {
            Some(within) => Some(Arc::clone(&within.turn).lock_owned().await),
            None => None,
        };
        if !ticket.try_enter() {
            self.entry.set_state(State::Queued);
            ticket.enter(Class::of(sql, is_query)).await?;
            self.entry.set_state(State::Running);
        }
        Ok(turn)
    }

    /// Notes the outcome. A statement that is refused or stopped ends its transaction, as any failure does.
    pub(super) async fn end<T>(self, outcome: Result<T>) -> Result<T> {
        self.note(outcome.as_ref().err());
        let Err(error) = outcome else { return outcome };
        let is_ours = error.condition == Some(Condition::Overloaded) || self.entry.stop_reason().is_some();
        let Some(within) = self.within.as_ref().filter(|_| is_ours) else { return Err(error) };
        Err(within.abort(&self.context, error).await)
    }

    fn note(&self, error: Option<&Error>) {
        let queued = self.entry.end(error);
        let state = self.entry.state().name();
        self.registry.retire(self.number);
        self.entry.ended.cancel();
        self.span.record("state", state);
        super::span::describe(&self.trace, &self.entry, error);
        counter!(ENDED, "state" => state).increment(1);
        if !queued.is_zero() {
            histogram!(WAIT).record(queued.as_secs_f64());
        }
    }

    /// Leaves no record of a statement that was not run after all.
    pub(super) fn forget(self) {
        self.registry.forget(self.number);
        self.entry.ended.cancel();
    }

    /// Hands the rows of a query to its client. A small result that is complete ends the statement at once.
    pub(super) async fn answer(self, ticket: Ticket, started: Result<QueryStream>) -> Result<QueryStream> {
        let QueryStream { schema, stream: mut rows } = match started {
            Ok(started) => started,
            Err(error) => {
                drop(ticket);
                return self.end(Err(error)).await;
            }
        };
        if matches!(rows.size_hint(), (0, Some(0)) | (1, Some(1))) {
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
        let (schema, span) = (rows.schema(), self.span.clone());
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
        if !self.entry.ended.is_cancelled() {
            self.note(Some(&client_gone()));
        }
    }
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

fn client_gone() -> Error {
    Error::new(ErrorKind::Cancelled, "the client cancelled the statement or disconnected")
}
