//! The service that the front ends call.
//!
//! * `execute` – the path of every statement, from its request to its result
//! * `run` – a statement's place in the registry and in admission, and the delivery of its rows
//! * `workload` – its workload class and timeout
//! * `statement`, `transaction`, `audited` – the part of the path on the compute runtime
//! * `listing`, `copied`, `hints` – the catalog as clients see it
mod audited;
mod copied;
mod execute;
mod hints;
mod listing;
mod positions;
mod run;
mod statement;
mod transaction;
mod workload;

use std::{sync::Arc, time::Duration};

use ancho_core::{
    compute::Compute,
    error::{Error, Result},
    source::remote::cdc::Push,
};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, CopiedTable, Operation, Outcome, Readiness, Request, Service},
};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use tracing::Instrument;

pub(crate) use self::run::describe_metrics;
use crate::{
    admin::status,
    admission::{Admission, AdmissionOptions},
    context::Engine,
    queries::KILL_ACTION,
    short::ShortPaths,
};

/// The service of one scheduler. Only statements are admitted: commits, rollbacks and actions wait for no slot.
pub(crate) struct SchedulerSql {
    engine: Arc<Engine>,
    short: ShortPaths,
    compute: Compute,
    admission: Arc<Admission>,
    prepares: Arc<Admission>,
    /// For sessions that set none.
    statement_timeout: Duration,
    planning_timeout: Duration,
}

impl SchedulerSql {
    pub(crate) fn new(
        engine: Arc<Engine>,
        compute: Compute,
        admission: AdmissionOptions,
        statement_timeout: Duration,
        planning_timeout: Duration,
    ) -> Self {
        let short = ShortPaths::new(Arc::clone(&engine), compute.clone(), planning_timeout);
        let admission = Admission::new(admission);
        let prepares = admission.for_prepares();
        Self { engine, short, compute, admission, prepares, statement_timeout, planning_timeout }
    }

    /// Runs `work` on the compute runtime.
    async fn computed<T: Send + 'static>(&self, work: BoxFuture<'static, Result<T>>) -> Result<T> {
        self.compute.run(work.in_current_span()).await
    }
}

impl Service for SchedulerSql {
    fn execute<'a>(&'a self, request: Request<'a>, operation: Operation) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(self.serve(request, operation))
    }

    fn list_refusal(&self, context: &RequestContext, sql: &str, error: &Error) {
        run::Run::register(self.engine.for_request(context), sql, run::Kind::Prepare).note(Some(error));
    }

    fn list_session(&self, context: &RequestContext) {
        self.engine.registry.local.sessions.note_connection(context);
    }

    fn begin<'a>(&'a self, context: &'a RequestContext) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move { self.engine.transactions.begin(context.principal.owner()) })
    }

    fn commit<'a>(&'a self, caller: &'a Caller, transaction: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.serve_commit(caller, transaction))
    }

    fn roll_back<'a>(&'a self, context: &'a RequestContext, transaction: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.engine.for_request(context).roll_back_transaction(transaction).await })
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.engine.for_request(context).listing()
    }

    fn copied_columns<'a>(
        &'a self,
        context: &'a RequestContext,
        table: CopiedTable<'a>,
    ) -> BoxFuture<'a, Result<SchemaRef>> {
        Box::pin(async move {
            let mut statement = self.engine.for_request(context);
            if let Some(id) = table.transaction {
                statement = statement.inside(&self.engine.transactions.get(id)?);
            }
            statement.copied_columns(table).await.map_err(|error| statement.with_near_table(error))
        })
    }

    fn push_changes<'a>(
        &'a self,
        context: &'a RequestContext,
        dataset: String,
        push: Push,
    ) -> BoxFuture<'a, Result<usize>> {
        Box::pin(self.computed(crate::datasets::streams::pushed::receive(
            self.engine.for_request(context),
            dataset,
            push,
        )))
    }

    fn action<'a>(&'a self, context: &'a RequestContext, name: &'a str, body: Bytes) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            // The registry answers here, so that a query can be stopped however busy the compute threads are.
            let answer = self.engine.registry.action(&context.principal, name, &body).await;
            if name == KILL_ACTION {
                self.engine.audit.record(context, name, &String::from_utf8_lossy(&body), answer.as_ref().map(|_| ()));
            }
            if let Some(answer) = answer? {
                return Ok(answer);
            }
            context.trace.scope(self.computed(self.engine.for_request(context).act(name.to_owned(), body))).await
        })
    }

    fn ready(&self) -> Readiness {
        status::readiness(self.engine.node())
    }

    fn node_ready(&self) -> Readiness {
        status::node_readiness(self.engine.node())
    }
}
