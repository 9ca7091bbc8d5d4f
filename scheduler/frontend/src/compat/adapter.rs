//! The released constructors of the front ends, over any [`SqlService`](super::sql_service::SqlService).
use std::{any::Any, sync::Arc};

use ancho_core::error::Result;
use axum::Router;
use bytes::Bytes;
use futures::future::BoxFuture;

use super::sql_service::SharedService;
use crate::{
    caller::Caller,
    flight::FlightFrontend,
    http::{SharedPeers, router_over},
    jobs::Jobs,
    request::RequestContext,
    server::{FrontendExtras, FrontendOptions, Frontends, FrontendsHandle},
    service::{CatalogListing, DATASET_REASON, Operation, Outcome, Readiness, Request, Service},
    session::Sessions,
    statements::Statements,
};

struct Adapter(SharedService);

impl Service for Adapter {
    fn execute<'a>(&'a self, request: Request<'a>, operation: Operation) -> BoxFuture<'a, Result<Outcome>> {
        let Request { context, transaction, sql, parameters } = request;
        Box::pin(async move {
            let service = transaction.map_or_else(|| Ok(Arc::clone(&self.0)), |id| self.0.within(id))?;
            Ok(match (operation, parameters) {
                (Operation::Prepare, row) => Outcome::Prepared(service.prepare_with(context, sql, row).await?),
                (Operation::Split(_), _) => Outcome::Declined,
                (Operation::QueryMany, Some(rows)) => {
                    service.query_many(context, sql, rows).await?.map_or(Outcome::Declined, Outcome::Rows)
                }
                (Operation::Query | Operation::QueryMany, row) => {
                    Outcome::Rows(service.query_with(context, sql, row.cloned()).await?)
                }
                (Operation::Update(caller), None) => Outcome::Changed(service.update(sql, None, &caller).await?),
                (Operation::Update(_), Some(rows)) if rows.num_rows() == 0 => Outcome::Changed(0),
                (Operation::Update(caller), Some(rows)) => {
                    Outcome::Changed(service.update_many(sql, rows.clone(), &caller).await?)
                }
                (Operation::Ingest(ingest, caller), _) => Outcome::Changed(service.ingest(*ingest, &caller).await?),
            })
        })
    }

    fn begin<'a>(&'a self, context: &'a RequestContext) -> BoxFuture<'a, Result<String>> {
        self.0.begin_with(context)
    }

    fn commit<'a>(&'a self, caller: &'a Caller, transaction: &'a str) -> BoxFuture<'a, Result<()>> {
        self.0.commit(transaction, caller)
    }

    fn roll_back<'a>(&'a self, context: &'a RequestContext, transaction: &'a str) -> BoxFuture<'a, Result<()>> {
        self.0.roll_back_with(context, transaction)
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.0.catalog_with(context)
    }

    fn action<'a>(&'a self, context: &'a RequestContext, name: &'a str, body: Bytes) -> BoxFuture<'a, Result<Bytes>> {
        self.0.action_with(context, name, body)
    }

    fn ready(&self) -> Readiness {
        self.0.ready()
    }

    /// The released trait marks the reasons of datasets only by their prefix.
    fn node_ready(&self) -> Readiness {
        let mut readiness = self.0.ready();
        if !readiness.ready {
            readiness.reasons.retain(|reason| !reason.starts_with(DATASET_REASON));
            readiness.ready = readiness.reasons.is_empty();
        }
        readiness
    }
}

impl Frontends {
    /// Opens all sockets, then serves until the handle is shut down or dropped.
    ///
    /// # Errors
    /// A socket cannot be opened, or the metrics recorder cannot be installed.
    pub async fn start(service: SharedService, options: FrontendOptions) -> Result<FrontendsHandle> {
        Self::start_with(service, options, FrontendExtras::default()).await
    }

    /// As [`Self::start`], with the optional parts.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(
        service: SharedService,
        options: FrontendOptions,
        extras: FrontendExtras,
    ) -> Result<FrontendsHandle> {
        Self::serve(Arc::new(Adapter(service)), options, extras).await
    }
}

impl FlightFrontend {
    /// Adapts a service.
    #[must_use]
    pub fn new(service: SharedService) -> Self {
        Self::over(Arc::new(Adapter(service)))
    }
}

impl Statements {
    /// Runs statements on `service`, rows in slices of about `slice_bytes`.
    pub fn new(service: SharedService, slice_bytes: usize) -> Self {
        Self::over(Arc::new(Adapter(service)), slice_bytes, RequestContext::default())
    }

    /// The service itself, for what is no statement.
    #[must_use]
    pub fn service(&self) -> &SharedService {
        let service: &dyn Any = &*self.service;
        &service.downcast_ref::<Adapter>().expect("other crates get statements only over an `SqlService`").0
    }
}

/// The routes over a service.
pub fn router(service: SharedService) -> Router {
    router_with(service, Sessions::default(), Jobs::default(), None)
}

/// As [`router`], with sessions and jobs that other front ends share, and the other schedulers.
pub fn router_with(service: SharedService, sessions: Sessions, jobs: Jobs, peers: Option<SharedPeers>) -> Router {
    router_over(Arc::new(Adapter(service)), sessions, jobs, peers)
}
