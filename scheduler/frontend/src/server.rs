//! Opens the sockets of the front ends and closes them in order.
use std::{
    net::SocketAddr,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use ancho_core::{
    duty::Supervisor,
    error::{Error, Result},
    origins::{Authority, OriginCheck},
    recorder::{fold_histograms, render},
    rpc,
    tls::{Listener, Port},
};
use axum::{
    Json, Router,
    extract::{Request, State},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::get,
};
use http::{StatusCode, header};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tower::util::MapResponseLayer;

use super::{
    auth::{ProtectedFlight, SharedAuthenticator, check_origins, protect_http},
    flight::{FlightFrontend, undecodable_as_invalid},
    http::{SharedPeers, router_over},
    jobs::Jobs,
    metrics::start_recorder,
    postgres::{self, Cancels, PostgresOptions},
    probes,
    request::RequestContext,
    service::{Readiness, Service},
    session::Sessions,
    statements::Statements,
};

/// Interval of HTTP/2 pings on an idle connection, which keep it through load balancers and find dead peers.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// A peer that does not answer a ping for so long is gone, and its queries with it.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Largest block of request headers: clients with long tokens or many session headers.
const MAX_HEADER_LIST_BYTES: u32 = 64 * 1024;

/// How long open calls may go on after a shutdown began.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// Where to listen, and what the front ends share. Port 0 takes a free one.
#[derive(Debug, Clone)]
pub struct FrontendOptions {
    /// Flight SQL; by convention port 50051.
    pub flight: SocketAddr,
    /// HTTP, by convention port 8090; `None` leaves it out.
    pub http: Option<SocketAddr>,
    /// Prometheus, by convention port 9090; `None` leaves it out.
    pub metrics: Option<SocketAddr>,
    /// Checks the credentials of clients. Without it, every client is admin.
    pub authenticator: Option<SharedAuthenticator>,
    /// The hosts of proxies, at which browsers may reach the ports too.
    pub allowed_hosts: Vec<Authority>,
    /// The sessions of both front ends.
    pub sessions: Sessions,
    /// The statements that run in the background.
    pub jobs: Jobs,
    /// The other schedulers, which have asynchronous queries of their own.
    pub peers: Option<SharedPeers>,
    /// The idle timeout of transactions, which `GetSqlInfo` reports.
    pub transaction_idle: Duration,
    /// What `/v1/quorum` on the metrics port answers.
    pub has_quorum: Arc<AtomicBool>,
    /// The node's supervisor.
    pub duties: Supervisor,
    pub postgres: PostgresOptions,
    pub cancels: Cancels,
}

impl FrontendOptions {
    /// Flight SQL alone, without authentication.
    #[must_use]
    pub fn new(flight: SocketAddr) -> Self {
        Self {
            flight,
            http: None,
            metrics: None,
            authenticator: None,
            allowed_hosts: Vec::new(),
            sessions: Sessions::default(),
            jobs: Jobs::default(),
            peers: None,
            transaction_idle: Duration::ZERO,
            has_quorum: Arc::default(),
            duties: Supervisor::default(),
            postgres: PostgresOptions::default(),
            cancels: Cancels::default(),
        }
    }
}

/// Starts front ends.
pub struct Frontends;

impl Frontends {
    /// Opens all sockets, then serves until the handle is shut down or dropped.
    ///
    /// # Errors
    /// A socket cannot be opened, or the metrics recorder cannot be installed.
    pub async fn serve(service: Arc<dyn Service>, options: FrontendOptions) -> Result<FrontendsHandle> {
        let (flight, flight_addr) = listen("flight", options.flight).await?;
        let http = listen_if("http", options.http).await?;
        let metrics = listen_if("metrics", options.metrics).await?;
        let postgres = listen_if("postgres", options.postgres.address).await?;
        if metrics.is_some() {
            // Before the first statement: a gauge that misses an increment stays negative.
            start_recorder()?;
        }
        let stop = CancellationToken::new();
        let mut tasks = vec![serve_flight(flight, service.clone(), &options, stop.clone())];
        let draining = CancellationToken::new();
        let mut handle = FrontendsHandle {
            flight_addr,
            http_addr: None,
            metrics_addr: None,
            postgres_addr: None,
            stop,
            draining,
            tasks: Vec::new(),
        };
        if let Some((listener, addr)) = postgres {
            handle.postgres_addr = Some(addr);
            let server = postgres::Server {
                options: options.postgres.clone(),
                statements: Statements::over(service.clone(), postgres::SLICE_BYTES, RequestContext::of_client(None)),
                authenticator: options.authenticator.clone(),
                sessions: options.sessions.clone(),
                cancels: options.cancels.clone(),
                stop: handle.stop.clone(),
            };
            tasks.push(tokio::spawn(server.serve(listener)));
        }
        let origins = OriginCheck::new(&options.allowed_hosts);
        if let Some((listener, addr)) = http {
            handle.http_addr = Some(addr);
            let routes = router_over(service, options.sessions.clone(), options.jobs.clone(), options.peers.clone())
                .layer(from_fn_with_state(handle.draining.clone(), not_ready_while_draining));
            let origins = if options.authenticator.is_some() { origins.clone() } else { origins.open_at(addr) };
            let routes = check_origins(protect_http(routes, options.authenticator.clone()), origins);
            tasks.push(serve_http("http", Listener::new(listener, Port::Http), routes, handle.stop.clone()));
        }
        if let Some((listener, addr)) = metrics {
            handle.metrics_addr = Some(addr);
            let listener = Listener::new(listener, Port::Metrics);
            let probes = probes::router(Arc::clone(&options.has_quorum), handle.draining.clone());
            let duties = options.duties.scope(handle.stop.clone());
            duties.always("histograms", &(), |()| fold_histograms());
            let routes = check_origins(metrics_router()?.merge(probes), origins.open_at(addr));
            tasks.push(serve_http("metrics", listener, routes, handle.stop.clone()));
        }
        handle.tasks = tasks;
        Ok(handle)
    }
}

/// Running front ends. Dropping it stops them without waiting for open calls.
#[derive(Debug)]
pub struct FrontendsHandle {
    /// Where Flight SQL listens.
    pub flight_addr: SocketAddr,
    /// Where HTTP listens.
    pub http_addr: Option<SocketAddr>,
    /// Where Prometheus can scrape.
    pub metrics_addr: Option<SocketAddr>,
    pub postgres_addr: Option<SocketAddr>,
    stop: CancellationToken,
    draining: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

impl FrontendsHandle {
    /// Makes `/v1/ready` fail from now on. Everything else is still served.
    pub fn report_not_ready(&self) {
        self.draining.cancel();
    }

    /// Takes no more calls, lets open ones end for up to ten seconds, then cuts them off.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        let tasks = std::mem::take(&mut self.tasks);
        let aborts: Vec<_> = tasks.iter().map(JoinHandle::abort_handle).collect();
        if tokio::time::timeout(SHUTDOWN_GRACE, futures::future::join_all(tasks)).await.is_err() {
            tracing::warn!("front ends still had open calls after {SHUTDOWN_GRACE:?}; they are cut off");
            aborts.iter().for_each(tokio::task::AbortHandle::abort);
        }
    }
}

impl Drop for FrontendsHandle {
    fn drop(&mut self) {
        self.stop.cancel();
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn not_ready_while_draining(State(draining): State<CancellationToken>, request: Request, next: Next) -> Response {
    if draining.is_cancelled() && request.uri().path() == "/v1/ready" {
        let readiness = Readiness { ready: false, reasons: vec!["the scheduler is stopping".to_owned()] };
        return (StatusCode::SERVICE_UNAVAILABLE, Json(readiness)).into_response();
    }
    next.run(request).await
}

async fn listen(name: &str, addr: SocketAddr) -> Result<(TcpListener, SocketAddr)> {
    let open = async {
        let listener = TcpListener::bind(addr).await?;
        let addr = listener.local_addr()?;
        Ok::<_, std::io::Error>((listener, addr))
    };
    open.await.map_err(|e| {
        Error::unavailable(format!("{name} cannot listen on {addr}: {e}; free the port or choose another"))
    })
}

async fn listen_if(name: &str, addr: Option<SocketAddr>) -> Result<Option<(TcpListener, SocketAddr)>> {
    match addr {
        Some(addr) => listen(name, addr).await.map(Some),
        None => Ok(None),
    }
}

fn serve_flight(
    listener: TcpListener,
    service: Arc<dyn Service>,
    options: &FrontendOptions,
    stop: CancellationToken,
) -> JoinHandle<()> {
    let incoming = Listener::new(listener, Port::Flight).incoming();
    let flight = FlightFrontend::new(service, options.sessions.clone(), options.jobs.clone(), options.transaction_idle);
    let origins = OriginCheck::new(&options.allowed_hosts);
    let server = rpc::plain_server()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .http2_max_header_list_size(MAX_HEADER_LIST_BYTES)
        // With the defaults, an ingestion makes a system call for every 16 KiB, and waits within each batch.
        .max_frame_size(rpc::MAX_FRAME)
        .initial_stream_window_size(rpc::STREAM_WINDOW)
        .initial_connection_window_size(rpc::STREAM_WINDOW)
        .layer(MapResponseLayer::new(undecodable_as_invalid::<tonic::body::Body>))
        .add_service(ProtectedFlight::new(flight.into_server(), options.authenticator.clone(), origins))
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned());
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%error, "flight front end ended");
        }
    })
}

fn serve_http(name: &'static str, listener: Listener, router: Router, stop: CancellationToken) -> JoinHandle<()> {
    tokio::spawn(async move {
        if let Err(error) = listener.serve_http(router, stop).await {
            tracing::error!(%error, "{name} front end ended");
        }
    })
}

fn metrics_router() -> Result<Router> {
    start_recorder()?;
    let text = async || ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], render());
    Ok(Router::new().route("/metrics", get(text)))
}
