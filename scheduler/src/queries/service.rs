//! The service that the front ends call first. It runs on the network threads, so it is served however busy the
//! compute threads are.
use std::{
    collections::HashMap,
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_common::error::{Condition, Error, Result};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, Ingest, PreparedStatement, QueryStream, Readiness, SharedService},
    split::encoded_bytes,
    sql_service,
};
use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::{
    error::DataFusionError, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use tracing::Instrument;

use super::{
    KILL_ACTION, Queries,
    entry::{Entry, State, timeout_passed},
    run::{Run, Within},
};
use crate::{
    admission::{Admission, AdmissionOptions, Class, Ticket},
    audit::AuditLog,
};

/// Registers, admits and times the statements of another service. Commits, rollbacks and actions pass straight through.
pub(crate) struct Supervised {
    inner: SharedService,
    shared: Arc<Shared>,
    within: Option<Within>,
}

struct Shared {
    queries: Queries,
    admission: Arc<Admission>,
    prepares: Arc<Admission>,
    audit: AuditLog,
    /// For sessions that set none.
    statement_timeout: Duration,
    /// Of the transactions that have a call in progress.
    turns: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

impl Supervised {
    pub(crate) fn new(
        inner: SharedService,
        queries: Queries,
        audit: AuditLog,
        admission: AdmissionOptions,
        timeout: Duration,
    ) -> Self {
        let admission = Admission::new(admission);
        let prepares = admission.for_prepares();
        let shared =
            Shared { queries, admission, prepares, audit, statement_timeout: timeout, turns: Mutex::default() };
        Self { inner, shared: Arc::new(shared), within: None }
    }

    fn with_defaults(&self, context: &RequestContext) -> RequestContext {
        let mut context = context.clone();
        context.settings.statement_timeout.get_or_insert(self.shared.statement_timeout);
        context
    }

    fn register(&self, context: &RequestContext, sql: &str) -> (Run, Ticket) {
        let run = Run::begin(&self.shared.queries.local, self.with_defaults(context), sql, self.within.clone());
        (run, self.shared.admission.ticket())
    }

    /// Plans a statement in a slot for prepares. It starts again if it is preempted.
    async fn plan(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        let mut ticket = self.shared.prepares.ticket();
        ticket.hold(request_bytes(sql, parameters))?;
        let _turn = match &self.within {
            Some(within) => Some(within.turn.lock().await),
            None => None,
        };
        if !ticket.try_enter() {
            // Planning a write has no effects.
            let class = Class::of(sql, true);
            ticket.enter(if class == Class::Write { Class::Read } else { class }).await?;
        }
        loop {
            tokio::select! {
                biased;
                planned = self.inner.prepare_with(context, sql, parameters) => return planned,
                () = ticket.preempted() => {}
            }
            ticket.restart().await?;
        }
    }

    /// Runs a query up to its first rows. It starts again if it is preempted before.
    async fn start(
        &self,
        run: &Run,
        ticket: &mut Ticket,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<QueryStream> {
        let bytes = request_bytes(sql, parameters.as_ref());
        let _turn = run.context.before_deadline(run.admit(ticket, sql, bytes, true)).await?;
        loop {
            let query = run.trace.context().scope(self.inner.query_with(&run.context, sql, parameters.clone()));
            tokio::select! {
                biased;
                started = query => return started,
                () = ticket.preempted() => {}
            }
            run.entry.set_state(State::Queued);
            let _queue = run.trace.context().child("queue");
            run.context.before_deadline(ticket.restart()).await?;
            run.entry.set_state(State::Running);
        }
    }

    /// Runs a statement with effects. It is never dropped, but told to stop, which it does only before its commit.
    async fn write<T>(
        &self,
        sql: &str,
        bytes: usize,
        caller: &Caller,
        work: impl FnOnce(Caller, &mut Option<Ticket>, &Arc<Entry>) -> BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        let (run, mut ticket) = self.register(caller.context(), sql);
        let (caller, stop) = caller.clone().with_context(run.context.clone()).stoppable();
        let admitted = tokio::select! {
            biased;
            admitted = caller.unless_gone(run.admit(&mut ticket, sql, bytes, false)) => admitted,
            reason = run.entry.stopped() => Err(Error { message: format!("{}; nothing was changed", reason.message), ..reason }),
        };
        ticket.pin();
        let mut ticket = Some(ticket);
        let outcome = match admitted {
            Ok(_turn) => {
                let work = work(caller, &mut ticket, &run.entry).instrument(run.span.clone());
                let mut work = run.trace.context().scope(work);
                tokio::select! {
                    biased;
                    outcome = &mut work => outcome,
                    reason = run.entry.stopped() => {
                        stop.stop(reason);
                        work.await
                    }
                }
            }
            Err(error) => Err(error),
        };
        drop(ticket);
        run.end(outcome).await
    }
}

impl Supervised {
    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        let context = &self.with_defaults(context);
        let plan = Box::pin(context.before_deadline(self.plan(context, sql, parameters)));
        let error = tokio::select! {
            biased;
            planned = context.trace.child("prepare").run(plan) => match planned {
                Err(error) if error.condition == Some(Condition::Overloaded) => error,
                planned => return planned,
            },
            error = timed_out(context, sql) => error,
        };
        Err(match &self.within {
            Some(within) => within.abort(context, error).await,
            None => error,
        })
    }

    async fn query(&self, context: &RequestContext, sql: &str, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        let (run, mut ticket) = self.register(context, sql);
        let started = tokio::select! {
            biased;
            started = self.start(&run, &mut ticket, sql, parameters).instrument(run.span.clone()) => started,
            reason = run.entry.stopped() => Err(reason),
        };
        run.answer(ticket, started).await
    }

    /// All bound rows as one statement, if a slot is free. Otherwise they queue one by one.
    async fn query_many(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: &RecordBatch,
    ) -> Result<Option<QueryStream>> {
        let mut ticket = self.shared.admission.ticket();
        if self.within.is_some() || !ticket.try_enter() {
            return Ok(None);
        }
        ticket.hold(request_bytes(sql, Some(parameters)))?;
        let run = Run::begin(&self.shared.queries.local, self.with_defaults(context), sql, None);
        let started = tokio::select! {
            biased;
            started = run.trace.context().scope(self.inner.query_many(&run.context, sql, parameters)) => started,
            reason = run.entry.stopped() => Err(reason),
        };
        let Some(started) = started.transpose() else {
            run.forget();
            return Ok(None);
        };
        run.answer(ticket, started).await.map(Some)
    }

    async fn update(&self, sql: &str, parameters: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        let bytes = request_bytes(sql, parameters.as_ref());
        self.write(sql, bytes, caller, |caller, _, entry| {
            let (inner, sql, entry) = (Arc::clone(&self.inner), sql.to_owned(), Arc::clone(entry));
            Box::pin(async move { counted(&entry, inner.update(&sql, parameters, &caller).await) })
        })
        .await
    }

    async fn update_many(&self, sql: &str, parameters: RecordBatch, caller: &Caller) -> Result<i64> {
        let bytes = request_bytes(sql, Some(&parameters));
        self.write(sql, bytes, caller, |caller, _, entry| {
            let (inner, sql, entry) = (Arc::clone(&self.inner), sql.to_owned(), Arc::clone(entry));
            Box::pin(async move { counted(&entry, inner.update_many(&sql, parameters, &caller).await) })
        })
        .await
    }

    async fn ingest(&self, mut ingest: Ingest, caller: &Caller) -> Result<i64> {
        let schema = ingest.schema.as_ref().map(|schema| format!("{schema}.")).unwrap_or_default();
        let text = format!("INGEST INTO {schema}{}", ingest.table);
        self.write(&text, 0, caller, |caller, ticket, entry| {
            if let Some(ticket) = ticket.take() {
                ingest.rows = received(ingest.rows, ticket, Arc::clone(entry));
            }
            let inner = Arc::clone(&self.inner);
            Box::pin(async move { inner.ingest(ingest, &caller).await })
        })
        .await
    }

    async fn begin(&self, context: &RequestContext) -> Result<String> {
        self.inner.begin_with(context).await
    }

    async fn commit(&self, transaction: &str, caller: &Caller) -> Result<()> {
        super::span::start(caller.context(), "COMMIT").run(self.inner.commit(transaction, caller)).await
    }

    async fn roll_back(&self, context: &RequestContext, transaction: &str) -> Result<()> {
        self.inner.roll_back_with(context, transaction).await
    }

    fn within(&self, transaction: &str) -> Result<SharedService> {
        let inner = self.inner.within(transaction)?;
        let mut turns = self.shared.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(transaction).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(transaction.to_owned(), Arc::downgrade(&turn));
        let within = Within { id: transaction.into(), service: Arc::clone(&self.inner), turn };
        Ok(Arc::new(Self { inner, shared: Arc::clone(&self.shared), within: Some(within) }))
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.inner.catalog_with(context)
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        let answer = self.shared.queries.action(&context.principal, name, &body).await;
        if name == KILL_ACTION {
            self.shared.audit.record(context, name, &String::from_utf8_lossy(&body), answer.as_ref().map(|_| ()));
        }
        match answer? {
            Some(answer) => Ok(answer),
            None => context.trace.scope(self.inner.action_with(context, name, body)).await,
        }
    }

    fn ready(&self) -> Readiness {
        self.inner.ready()
    }
}

sql_service!(
    Supervised: prepare, query, query_many, update, update_many, ingest, begin, commit, roll_back, within, catalog,
    action, ready
);

fn request_bytes(sql: &str, parameters: Option<&RecordBatch>) -> usize {
    sql.len() + parameters.map_or(0, encoded_bytes)
}

/// Returns when a prepare has outlasted the statement timeout. A `SET` never does: it may be meant to raise the timeout.
async fn timed_out(context: &RequestContext, sql: &str) -> Error {
    if let Some(timeout) = context.settings.statement_timeout.filter(|timeout| !timeout.is_zero()) {
        tokio::time::sleep(timeout).await;
        if Class::of(sql, true) != Class::Control {
            return timeout_passed(timeout);
        }
    }
    pending().await
}

fn counted(entry: &Entry, changed: Result<i64>) -> Result<i64> {
    changed.inspect(|rows| entry.add_rows(rows.unsigned_abs()))
}

/// The rows that a client sends, counted. They keep the slot, except while the client sends nothing.
fn received(rows: SendableRecordBatchStream, ticket: Ticket, entry: Arc<Entry>) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let rows = stream::try_unfold((rows, ticket, entry), |(mut rows, mut ticket, entry)| async move {
        let Some(batch) = ticket.await_client(rows.next(), || 0).await?.transpose()? else { return Ok(None) };
        entry.add_rows(batch.num_rows() as u64);
        Ok::<_, DataFusionError>(Some((batch, (rows, ticket, entry))))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
