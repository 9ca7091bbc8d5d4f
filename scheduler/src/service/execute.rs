//! The path of every statement: register, admit, look up, authorize, run.
//!
//! The first three steps stay on the network threads, so they are served however busy the compute threads are.
use std::{future::poll_fn, pin::pin, sync::Arc, time::Instant};

use ancho_core::{
    compute::{Compute, task},
    error::{Error, ErrorKind, Result},
    sql_text::{Group, Verb},
};
use ancho_frontend::{
    caller::Caller,
    service::{Operation, Outcome, Request},
};
use datafusion::{
    execution::SendableRecordBatchStream,
    physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter},
};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream};
use tracing::Instrument;

use super::{
    SchedulerSql,
    run::{Kind, Run, is_whole, received},
};
use crate::{
    admission::{Class, Ticket},
    context::StatementContext,
    planning,
    statements::explain::with_short_path,
    write::draws::Draws,
};

/// Batches that a query may be ahead of its client.
const AHEAD: usize = 1;

/// Whether a statement reads no rows, and may be the remedy for an `ON COMMIT` that fails.
fn may_mend(request: Request<'_>) -> bool {
    let verb = request.sql.verb();
    request.transaction.is_none() && (verb == Verb::Drop || verb.group() == Group::Setting)
}

impl SchedulerSql {
    /// Takes a statement from its request to its result.
    pub(super) async fn serve(&self, request: Request<'_>, mut operation: Operation) -> Result<Outcome> {
        let mut statement = self.engine.for_request(request.context);
        let quota = self.classify(&mut statement, Class::of(request.sql, true) == Class::Control);
        if let Some(id) = request.transaction {
            statement = statement.inside(&self.engine.transactions.get(id)?);
        }
        let (kind, ticket) = match operation {
            Operation::Prepare | Operation::Split(_) => (Kind::Prepare, self.prepares.ticket(quota)),
            Operation::Query => (Kind::Query, self.admission.ticket(quota)),
            Operation::QueryMany => (Kind::QueryMany, self.admission.ticket(quota)),
            Operation::Update(_) if request.parameters.is_some_and(|rows| rows.num_rows() == 0) => {
                return Ok(Outcome::Changed(0));
            }
            Operation::Update(_) | Operation::Ingest(..) => (Kind::Write, self.admission.ticket(quota)),
        };
        // Bound rows are one statement only if a slot is free. Otherwise they queue one by one.
        if kind == Kind::QueryMany && (request.transaction.is_some() || !ticket.try_enter()) {
            return Ok(Outcome::Declined);
        }

        let run = Run::register(statement, request.sql, kind);
        if kind != Kind::Prepare {
            run.entry.share_shape(request.sql);
            run.entry.set_slot(ticket.slot());
        }
        if let Some(work) = run.statement.after_commit(true)
            && let Err(error) = self.computed(work).await
            && !may_mend(request)
        {
            run.statement.fail_transaction(request.sql, &error);
            return run.end(Err(error)).boxed().await;
        }
        let mut stopper = None;
        if let Operation::Update(caller) | Operation::Ingest(_, caller) = &mut operation {
            let (stoppable, stop) = caller.clone().with_context(run.statement.request.clone()).stoppable();
            (*caller, stopper) = (stoppable.in_slot(ticket.slot()), Some(stop));
        }
        let started = {
            let request = Request { context: &run.statement.request, ..request };
            let begun = Instant::now();
            let mut admitted = pin!(self.admit(&run, ticket, request, operation));
            let mut work = poll_fn(|context| run.span_if_slow(begun).in_scope(|| admitted.poll_unpin(context)));
            tokio::select! {
                biased;
                started = &mut work => started,
                reason = run.stopped(request.sql) => match stopper {
                    None => Err(reason),
                    // A write is never dropped, but told to stop, which it does only before its commit.
                    Some(stopper) => {
                        let kind = reason.kind;
                        stopper.stop(reason);
                        // Lower layers know that it was stopped, but not why.
                        work.await.map_err(|mut error| {
                            if error.kind == ErrorKind::Cancelled {
                                error.kind = kind;
                            }
                            error
                        })
                    }
                },
            }
        };
        if kind == Kind::Write && request.transaction.is_none() && started.is_ok() {
            self.after_commit(&run).await;
        }
        match started {
            Ok((Outcome::Rows(rows), Some(ticket))) => run.answer(ticket, rows).await.map(Outcome::Rows),
            Ok((Outcome::Declined, _)) => {
                run.forget();
                Ok(Outcome::Declined)
            }
            other => run.end(other.map(|(outcome, _ticket)| outcome)).await,
        }
    }

    /// Commits a transaction, without a slot. It is listed while it runs, so that it can be killed.
    pub(super) async fn serve_commit(&self, caller: &Caller, transaction: &str) -> Result<()> {
        let mut statement = self.engine.for_request(caller.context());
        self.classify(&mut statement, false);
        let run = Run::register(statement, "COMMIT", Kind::Write);
        let (statement, id) = (run.statement.clone(), transaction.to_owned());
        let (caller, stopper) = caller.clone().stoppable();
        let work = async move { statement.commit_transaction(&id, &caller).await }.boxed();
        let mut commit = run.trace.context().scope(self.computed(work)).boxed();
        let outcome = tokio::select! {
            biased;
            outcome = &mut commit => outcome,
            reason = run.entry.stopped() => {
                stopper.stop(reason);
                commit.await
            }
        };
        run.statement.settle_locks().await;
        if outcome.is_ok() {
            self.after_commit(&run).await;
        }
        // Its ID may be that of the statement before it, whose record it must not hide.
        run.end_unlisted(outcome.as_ref().err());
        outcome
    }

    async fn after_commit(&self, run: &Run) {
        // The commit stands, so a failure is that of the next statement.
        if let Some(work) = run.statement.after_commit(false)
            && let Err(error) = self.computed(work).await
        {
            run.statement.request.notices.warn(error.message);
        }
    }

    /// Runs a statement in a slot, a query up to its first rows. Returns the ticket too if rows may still need it.
    async fn admit(
        &self,
        run: &Run,
        mut ticket: Ticket,
        request: Request<'_>,
        operation: Operation,
    ) -> Result<(Outcome, Option<Ticket>)> {
        let caller = match &operation {
            Operation::Update(caller) | Operation::Ingest(_, caller) => Some(caller),
            _ => None,
        };
        // Called while the statement has its place in the transaction's queue, so that no commit behind it succeeds.
        let fail = |error: &Error| run.statement.fail_transaction(request.sql, error);
        let _turn = {
            let mut admission = pin!(run.admit(&mut ticket, request));
            match caller {
                Some(caller) => caller.unless_gone(&mut admission).await.inspect_err(fail)?,
                None => request.context.before_deadline(&mut admission).await.inspect_err(fail)?,
            }
        };
        let start = |operation| run.trace.context().scope(self.look_up(run, request, operation));
        loop {
            let read = match operation {
                Operation::Prepare => Operation::Prepare,
                Operation::Split(most) => Operation::Split(most),
                Operation::Query => Operation::Query,
                Operation::QueryMany => Operation::QueryMany,
                Operation::Update(_) => {
                    ticket.pin();
                    let rows = start(operation).await.inspect_err(fail)?.changed()?;
                    run.entry.add_rows(rows.unsigned_abs());
                    return Ok((Outcome::Changed(rows), None));
                }
                Operation::Ingest(mut ingest, caller) => {
                    ticket.pin();
                    ingest.rows = received(ingest.rows, ticket, Arc::clone(&run.entry));
                    return Ok((start(Operation::Ingest(ingest, caller)).await.inspect_err(fail)?, None));
                }
            };
            // A read starts again if it is preempted, unless it has had side effects.
            let preempted = async {
                ticket.preempted().await;
                if run.entry.keeps_running() {
                    std::future::pending::<()>().await;
                }
            };
            let outcome = tokio::select! {
                biased;
                outcome = start(read) => Some(outcome),
                () = preempted => None,
            };
            if let Some(outcome) = outcome {
                return Ok((outcome?, Some(ticket)));
            }
            run.readmit(&mut ticket).await?;
        }
    }

    /// Runs a statement from the template of its shape if it can, and otherwise by the ordinary path.
    fn look_up<'a>(
        &'a self,
        run: &'a Run,
        request: Request<'a>,
        operation: Operation,
    ) -> BoxFuture<'a, Result<Outcome>> {
        let Request { context, transaction, sql, parameters } = request;
        let ordinary_with = move |operation: Operation, draws: Option<Arc<Draws>>| {
            self.plan_and_run(&run.statement, request, operation, draws).instrument(run.log_span()).boxed()
        };
        let ordinary = move |operation: Operation| ordinary_with(operation, None);
        match operation {
            // A transaction has its own view of the tables, and so has a part of a result.
            _ if transaction.is_some() || context.part.is_some() => ordinary(operation),
            Operation::Update(_) if context.settings.is_read_only() => ordinary(operation),
            Operation::Split(_) | Operation::Ingest(..) => ordinary(operation),
            Operation::Prepare => Box::pin(async move {
                match self.short.prepare(context, sql, parameters).await {
                    Some(prepared) => prepared.map(Outcome::Prepared),
                    None => ordinary(Operation::Prepare).await,
                }
            }),
            Operation::Update(caller) => Box::pin(async move {
                let mut draws = None;
                match self.short.update(sql, parameters, &mut draws, &caller).await {
                    Some(changed) => changed.map(Outcome::Changed),
                    None => ordinary_with(Operation::Update(caller), draws).await,
                }
            }),
            Operation::Query | Operation::QueryMany => Box::pin(async move {
                if let Some(rows) = self.short.query(context, sql, parameters).await? {
                    return Ok(Outcome::Rows(rows));
                }
                if matches!(operation, Operation::QueryMany) {
                    return Ok(Outcome::Declined);
                }
                match Box::pin(self.short.explain(context, sql, parameters)).await {
                    Some(path) => Ok(Outcome::Rows(with_short_path(ordinary(operation).await?.rows()?, path))),
                    None => ordinary(operation).await,
                }
            }),
        }
    }

    /// The ordinary path, on the compute runtime and under the limits on a statement's text and on planning. Dropping
    /// the future or the rows ends it.
    async fn plan_and_run(
        &self,
        statement: &StatementContext,
        request: Request<'_>,
        operation: Operation,
        declined_draws: Option<Arc<Draws>>,
    ) -> Result<Outcome> {
        let mut statement = statement.for_request(request.context);
        statement.declined_draws = declined_draws;
        let limit = planning::time_limit(request.context, self.planning_timeout);
        if matches!(operation, Operation::Query) {
            // SHOW reports the limit that applies.
            statement.request.settings.planning_timeout = Some(limit);
        }
        let is_sql = !matches!(operation, Operation::Ingest(..));
        let mut work = released(statement.execute(request.sql.clone(), request.parameters.cloned(), operation));
        let entry = self.engine.registry.local.of_request(request.context);
        if let Some(entry) = entry.clone() {
            work = task::metered(work, move |time| entry.add_cpu(time));
        }
        let outcome = match is_sql {
            true => planning::run(&self.compute, limit, request.sql.as_str().into(), work).await?,
            false => self.computed(task::lowered_if_long(work)).await?,
        };
        let Outcome::Rows(mut rows) = outcome else { return Ok(outcome) };
        if !is_whole(&rows.stream) {
            rows.stream = drawn(&self.compute, rows.stream);
        } else if let Some(reason) = entry.and_then(|entry| entry.stopped().now_or_never()) {
            // Nothing later looks for a kill or a timeout that came before its rows.
            return Err(reason);
        }
        Ok(Outcome::Rows(rows))
    }
}

/// The same work, which takes a [whole](is_whole) result from its stream and drops that, with the query's plan and
/// session. Such a result needs no further task on the compute runtime.
fn released(work: BoxFuture<'static, Result<Outcome>>) -> BoxFuture<'static, Result<Outcome>> {
    Box::pin(async move {
        let mut outcome = work.await;
        if let Ok(Outcome::Rows(rows)) = &mut outcome
            && is_whole(&rows.stream)
        {
            let only = rows.stream.next().await;
            rows.stream = Box::pin(RecordBatchStreamAdapter::new(rows.stream.schema(), stream::iter(only)));
        }
        outcome
    })
}

/// The stream, drawn by a task of the compute runtime.
fn drawn(compute: &Compute, mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let mut drawn = RecordBatchReceiverStreamBuilder::new(rows.schema(), AHEAD);
    let ahead = drawn.tx();
    let draw = async move {
        while let Some(batch) = rows.next().await {
            if ahead.send(batch).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    drawn.spawn_on(draw, compute.handle());
    drawn.build()
}
