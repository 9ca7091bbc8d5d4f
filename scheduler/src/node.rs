//! A scheduler process: its parts, started in order and stopped in order.
use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use ancho_control::{
    placement::{self, PlacementPolicy},
    raft::{RaftNode, RaftOptions, SchedulerService},
    sessions::{SessionManager, SessionOptions, absence::Absence, moving::MovingOptions},
};
use ancho_core::{
    compute::{Compute, OnCompute},
    duty::Supervisor,
    error::{Error, Result},
    limits::{memory::set_process_memory, watch::DEFAULT_PLANNING_TIME},
    machine::spill_limit,
    node_calls::NodeCalls,
    object_stores::ObjectStores,
    rpc,
    spool::Budget,
    tls::{Listener, Port},
};
use ancho_exec::plan::{
    budget::SharedPool,
    channels::Channels,
    running::RunningQueries,
    session::{WorkerParts, worker},
};
use ancho_frontend::{FrontendOptions, Frontends, FrontendsHandle, postgres::PostgresOptions};
use ancho_planner::session::Sessions;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use futures::future::BoxFuture;
use tokio::{net::TcpListener, time::Instant};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::AbortOnDropHandle,
};
use url::Url;

pub use crate::admission::AdmissionOptions;
use crate::{
    audit::AuditLog,
    authentication::{AuthOptions, Authentication},
    context::{Engine, Patience},
    datasets::{federation, refresher, streams},
    duties::{self, Parts},
    service::SchedulerSql,
    short,
    snapshot::{self, Publisher},
    spool,
    write::{assigner::RaftAssigner, transaction::Transactions},
};

/// How long a group of one may take to elect itself.
const SINGLE_NODE_PATIENCE: Duration = Duration::from_secs(20);
/// How long open transactions may go on after a stop began.
const TRANSACTION_GRACE: Duration = Duration::from_secs(10);
/// Lengths of a session after which a load of a table that nobody renews is given up.
const LOAD_PATIENCE: u32 = 3;
/// Renewals of a load in the length of a session.
const LOAD_RENEWALS: u32 = 3;
/// Memory for the parts of queries that run in the scheduler, unless set.
const DEFAULT_MEMORY: usize = 2 << 30;

/// Settings of one scheduler.
#[derive(Debug, Clone)]
pub struct SchedulerOptions {
    /// Holds the replicated log. Created if missing; one process at a time.
    pub data_dir: PathBuf,
    /// Number in the group; may be left out where the directory or the peers tell it.
    pub node_id: Option<u64>,
    /// Where the internal service listens. Port 0 takes a free one, here and below.
    pub internal: SocketAddr,
    /// Where Flight SQL listens.
    pub flight: SocketAddr,
    /// Where HTTP listens, if at all.
    pub http: Option<SocketAddr>,
    /// Where Prometheus can scrape, if at all.
    pub metrics: Option<SocketAddr>,
    /// URL at which schedulers and executors reach the internal service; by default its bound address.
    pub advertise_url: Option<String>,
    /// All members of the group, this one included; empty for a group of one.
    pub peers: BTreeMap<u64, String>,
    /// How long an executor may serve after its last acknowledged beat.
    pub session_ttl: Duration,
    /// How long an executor must be down before its partitions are given to others where a snapshot has their rows.
    pub failover_after: Duration,
    /// The same for one that was stopped in order.
    pub restart_grace: Duration,
    /// How many partitions are placed or moved in one round, and what counts as even.
    pub placement: PlacementPolicy,
    /// Copies that one executor receives at a time; it gives twice as many.
    pub copies_per_executor: usize,
    /// How long a statement waits for a partition without a serving owner.
    pub partition_wait: Duration,
    /// Folders with local files that `COPY` may read and write; none unless set.
    pub local_files: Vec<PathBuf>,
    /// A transaction that nobody goes on with for so long is rolled back.
    pub transaction_idle: Duration,
    /// Streams per task; by default what the executors ask for.
    pub streams: Option<usize>,
    /// Bytes for the parts of queries that run here; 2 GiB unless set.
    pub memory_bytes: Option<usize>,
    /// Agrees that a cluster with an object store is raised from cluster version 1, 2 or 3.
    pub raise_cluster_version: bool,
    /// Longest time for planning one statement.
    pub planning_timeout: Duration,
    /// With this URL, a scheduler that is no member forms no group: it waits until that scheduler's cluster adds it.
    pub join: Option<String>,
    /// `replicas` of the tables that are created without that option while this scheduler leads.
    pub default_replicas: usize,
    /// Where clients reach Flight SQL; by default its port on the advertised host.
    pub advertise_flight_url: Option<String>,
    /// When a table without `PARTITION BY` gets partitions.
    pub growth: placement::growth::GrowthPolicy,
    /// Disk space with which results and ingestions survive the loss of an executor; zero turns that off.
    pub spool_bytes: u64,
    /// The range from which a follower draws its wait for the leader, after a lease as long as the maximum.
    pub election_timeout: (Duration, Duration),
    /// Refreshes that run at a time while this scheduler leads.
    pub refresh_concurrency: usize,
    /// How clients authenticate. Without it, every client is admin.
    pub auth: Option<AuthOptions>,
    /// The hosts of proxies, at which browsers may reach the ports too.
    pub allowed_hosts: Vec<ancho_core::origins::Authority>,
    /// The file of the audit log. Without one, records go to the log target `audit`.
    pub audit_log: Option<PathBuf>,
    /// Holds the datasets and locations of admins to [`SchedulerOptions::local_files`] too.
    pub restrict_local_files: bool,
    /// Keys and other secrets that only admins may read, even inside [`SchedulerOptions::local_files`].
    pub private_files: Vec<PathBuf>,
    /// Longest time for a statement whose session sets none; zero for no limit.
    pub statement_timeout: Duration,
    /// How many statements run and wait.
    pub admission: AdmissionOptions,
    pub postgres: PostgresOptions,
}

impl SchedulerOptions {
    /// A group of one on free loopback ports.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let sessions = SessionOptions::default();
        Self {
            data_dir: data_dir.into(),
            node_id: None,
            internal: any,
            flight: any,
            http: Some(any),
            metrics: None,
            advertise_url: None,
            peers: BTreeMap::new(),
            session_ttl: sessions.ttl,
            failover_after: sessions.failover_after,
            restart_grace: sessions.restart_grace,
            placement: sessions.placement,
            copies_per_executor: sessions.moving.copies_per_target,
            partition_wait: Duration::from_secs(30),
            local_files: Vec::new(),
            transaction_idle: Duration::from_secs(300),
            streams: None,
            memory_bytes: None,
            planning_timeout: DEFAULT_PLANNING_TIME,
            join: None,
            raise_cluster_version: false,
            default_replicas: 1,
            growth: placement::growth::GrowthPolicy::default(),
            advertise_flight_url: None,
            spool_bytes: spool::DEFAULT_BYTES,
            election_timeout: RaftOptions::ELECTION_TIMEOUT,
            refresh_concurrency: 4,
            auth: None,
            allowed_hosts: Vec::new(),
            audit_log: None,
            restrict_local_files: false,
            private_files: Vec::new(),
            statement_timeout: Duration::ZERO,
            admission: AdmissionOptions::default(),
            postgres: PostgresOptions::default(),
        }
    }
}

/// Starts schedulers.
#[derive(Debug)]
pub struct Scheduler;

/// A running scheduler. Dropping it stops it without waiting.
pub struct SchedulerHandle {
    node: RaftNode,
    publisher: Publisher,
    locks: Arc<crate::locks::Locks>,
    transactions: Transactions,
    internal_addr: SocketAddr,
    internal_url: String,
    frontends: Option<FrontendsHandle>,
    flight_addr: SocketAddr,
    http_addr: Option<SocketAddr>,
    metrics_addr: Option<SocketAddr>,
    duties: Supervisor,
    server: AbortOnDropHandle<()>,
    _stop: DropGuard,
}

impl Scheduler {
    /// Opens the directory, takes part in the group or forms it, and serves.
    ///
    /// # Errors
    /// A setting, the directory or a peer contradicts another, or an address is taken.
    pub async fn start(options: SchedulerOptions) -> Result<SchedulerHandle> {
        Self::starting(options).await
    }

    // An `async fn` is compiled in each crate that awaits it. A boxed one is compiled here.
    fn starting(options: SchedulerOptions) -> BoxFuture<'static, Result<SchedulerHandle>> {
        Box::pin(Self::assemble(options))
    }

    async fn assemble(options: SchedulerOptions) -> Result<SchedulerHandle> {
        let default_replicas = options.default_replicas;
        let most = ancho_core::durability::MAX_REPLICAS;
        if !(1..=most).contains(&default_replicas) {
            return Err(Error::invalid(format!("--default-replicas must be from 1 to {most}, not {default_replicas}")));
        }
        options.advertise_flight_url.as_deref().map(check_flight_url).transpose()?;
        let audit = AuditLog::open(options.audit_log.as_deref())?;
        if options.metrics.is_some() {
            // Before any task starts: what is set without a recorder is lost.
            ancho_core::recorder::start()?;
        }
        let started = Instant::now();
        let (listener, internal_addr) = listen(options.internal).await?;
        let internal_url = advertised(&options, internal_addr)?;
        let node = RaftNode::start(raft_options(&options, &internal_url)?, options.join.clone()).await?;
        let stop = CancellationToken::new();
        let stop_on_drop = stop.clone().drop_guard();

        let compute = Compute::start()?;
        let channels = Channels::default();
        let memory = options.memory_bytes.unwrap_or(DEFAULT_MEMORY);
        set_process_memory(memory);
        let runtime = RuntimeEnvBuilder::new()
            .with_max_temp_directory_size(spill_limit(&std::env::temp_dir()))
            .with_memory_pool(Arc::new(SharedPool::new(memory)))
            .with_object_store_registry(Arc::new(ObjectStores::default()))
            .build_arc()?;
        let assigner = Arc::new(RaftAssigner::new(node.clone()));
        let parts = WorkerParts {
            host: None,
            assigner,
            channels: channels.clone(),
            runtime,
            running: RunningQueries::default(),
        };
        let tasks_here = worker(parts.clone(), Some(ancho_sources::READER));
        let self_url = Url::parse(&internal_url).map_err(|e| Error::invalid(format!("{internal_url}: {e}")))?;
        let sessions =
            Sessions::try_new(&parts, || tasks_here.to_local_worker_context(self_url.clone()), options.streams)?;
        let sessions = sessions.federating(Arc::new(federation::Connectors::default()));

        let manager = SessionManager::new(node.clone(), session_options(&options, &internal_url), stop.clone());
        let leave_out_suspects = manager.suspect_filter();
        node.set_stamper(Arc::new(move |state, request| {
            placement::stamp(state, request, default_replicas);
            leave_out_suspects(state, &mut request.command);
        }));
        let service = SchedulerService::new(node.clone(), Arc::new(manager.clone())).into_server();
        let calls = NodeCalls::default();
        crate::scrub::serve(node.clone(), &calls);
        crate::failover::serve(manager.clone(), &calls);
        crate::disks::serve(node.clone(), &calls);
        crate::compute_groups::serve(node.clone(), &calls);
        crate::departures::serve(node.clone(), options.placement.clone(), &calls);
        let accounts = parts.running.accounts().clone();
        let server = rpc::server()
            // Schedulers keep HTTP/2's default frame size.
            .max_frame_size(None)
            .add_service(service)
            .add_service(calls.clone())
            .add_service(OnCompute::new(tasks_here.into_worker_server(), compute.clone()).charging(accounts))
            .serve_with_incoming_shutdown(
                Listener::new(listener, Port::Internal).incoming(),
                stop.clone().cancelled_owned(),
            );
        let server = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Err(error) = server.await {
                tracing::error!(%error, "the internal service ended");
            }
        }));
        node.wait_raised().await?;
        if node.is_alone() {
            node.wait_ready(SINGLE_NODE_PATIENCE).await?;
        }

        let mut engine = Engine::new(
            node.clone(),
            sessions,
            channels.clone(),
            patience(&options),
            options.local_files.clone().into(),
            options.placement.tolerance,
        );
        (engine.audit, engine.local_files.binds_admins) = (audit, options.restrict_local_files);
        engine.local_files.private = options.private_files.into_iter().chain(options.audit_log).collect();
        engine.stores_scram = options.auth.as_ref().is_some_and(|auth| auth.scram);
        engine.max_connections = options.postgres.max_connections;
        engine.set_growth(options.growth);
        engine.spools = Budget::quota(options.spool_bytes);
        let engine = Arc::new(engine);
        engine.registry.serve(&calls);
        engine.filter_counts.serve(&calls);
        engine.working_columns.serve(&calls);
        crate::former_owners::serve(node.clone(), Arc::clone(&engine.version_pins), &calls);
        crate::write::abandoned::serve(engine.writer(), &calls);
        crate::write::open_work::OpenWork::serve(engine.writer().clone(), &calls);
        let (publisher, locks) = (engine.publisher().clone(), Arc::clone(&engine.locks));
        let transactions = engine.transactions.clone();
        crate::statements::locks::tables::serve(transactions.clone(), Arc::clone(&locks), &calls);

        if options.metrics.is_some() {
            snapshot::metrics::describe();
            refresher::metrics::describe();
            streams::metrics::describe();
            crate::service::describe_metrics();
            short::describe_metrics();
            spool::describe_metrics();
        }
        let mut clients = FrontendOptions::new(options.flight);
        (clients.http, clients.metrics) = (options.http, options.metrics);
        clients.transaction_idle = options.transaction_idle;
        let duties = node.duties().scope(stop);
        let parts = Parts {
            node: node.clone(),
            sessions: manager,
            channels,
            engine: Arc::clone(&engine),
            cluster: Arc::new(engine.as_cluster()),
            compute: compute.clone(),
            absence: Absence::new(options.failover_after, options.restart_grace),
            refresh_concurrency: options.refresh_concurrency,
            started,
            has_quorum: options.metrics.map(|_| Arc::clone(&clients.has_quorum)),
        };
        duties::start(&duties, &parts);
        clients.duties = duties.clone();
        clients.peers = Some(engine.registry.share_jobs(&calls, clients.jobs.clone()));
        clients.cancels = engine.registry.share_cancels(&calls);
        clients.allowed_hosts = options.allowed_hosts;
        clients.postgres = options.postgres;
        if let Some(auth) = options.auth {
            clients.authenticator = Some(Authentication::start(auth, node.clone(), engine.audit.clone()).await?);
        }
        let peers = engine.peers();
        let sql =
            SchedulerSql::new(engine, compute, options.admission, options.statement_timeout, options.planning_timeout);
        let frontends = Frontends::serve(Arc::new(sql), clients).await?;
        let flight_url = options.advertise_flight_url.unwrap_or_else(|| flight_url(&self_url, frontends.flight_addr));
        peers.announce(&calls, flight_url);
        tracing::info!(internal = %internal_url, flight = %frontends.flight_addr, "scheduler started");
        Ok(SchedulerHandle {
            node,
            publisher,
            locks,
            transactions,
            internal_addr,
            internal_url,
            flight_addr: frontends.flight_addr,
            http_addr: frontends.http_addr,
            metrics_addr: frontends.metrics_addr,
            frontends: Some(frontends),
            duties,
            server,
            _stop: stop_on_drop,
        })
    }
}

async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr)> {
    let failed = |e: std::io::Error| {
        Error::unavailable(format!(
            "the internal service cannot listen on {address}: {e}; free the port or choose another"
        ))
    };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

fn advertised(options: &SchedulerOptions, bound: SocketAddr) -> Result<String> {
    match &options.advertise_url {
        Some(url) => Ok(url.trim_end_matches('/').to_owned()),
        None if bound.ip().is_unspecified() => Err(Error::invalid(format!(
            "the internal service listens on {bound}, which others cannot reach; set --advertise-url"
        ))),
        None => Ok(format!("http://{bound}")),
    }
}

fn flight_url(internal: &Url, bound: SocketAddr) -> String {
    let scheme = if ancho_core::tls::is_served_on(Port::Flight) { "grpc+tls" } else { "grpc+tcp" };
    format!("{scheme}://{}:{}", internal.host_str().unwrap_or_default(), bound.port())
}

fn check_flight_url(text: &str) -> Result<()> {
    if Url::parse(text)
        .is_ok_and(|url| matches!(url.scheme(), "grpc" | "grpc+tcp" | "grpc+tls") && url.port().is_some())
    {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "--advertise-flight-url must be grpc://HOST:PORT or grpc+tls://HOST:PORT, not {text:?}"
    )))
}

fn raft_options(options: &SchedulerOptions, url: &str) -> Result<RaftOptions> {
    let (min, max) = options.election_timeout;
    if min < Duration::from_millis(200) || min >= max || max > Duration::from_secs(60) {
        return Err(Error::invalid(format!(
            "--election-timeout-min must be below --election-timeout-max, and both from 200ms to 60s, not {min:?} and {max:?}"
        )));
    }
    let mut raft = RaftOptions::single(url, &options.data_dir);
    raft.node_id = options.node_id;
    (raft.may_raise_with_store, raft.executor_lease) = (options.raise_cluster_version, options.session_ttl);
    (raft.heartbeat, raft.election_timeout) = (raft.heartbeat.min(min / 2), (min, max));
    if options.peers.is_empty() {
        raft.peers = BTreeMap::from([(options.node_id.unwrap_or(1), url.to_owned())]);
    } else {
        raft.peers.clone_from(&options.peers);
    }
    Ok(raft)
}

fn session_options(options: &SchedulerOptions, url: &str) -> SessionOptions {
    let mut urls: Vec<String> = options.peers.values().cloned().collect();
    if urls.is_empty() {
        urls.push(url.to_owned());
    }
    SessionOptions {
        ttl: options.session_ttl,
        scheduler_urls: urls,
        failover_after: options.failover_after,
        restart_grace: options.restart_grace,
        placement: options.placement.clone(),
        moving: MovingOptions {
            copies_per_target: options.copies_per_executor,
            copies_per_source: 2 * options.copies_per_executor,
            ..MovingOptions::default()
        },
        load_patience: options.session_ttl * LOAD_PATIENCE,
        ..SessionOptions::default()
    }
}

fn patience(options: &SchedulerOptions) -> Patience {
    Patience {
        partition_wait: options.partition_wait,
        load_renewal: options.session_ttl / LOAD_RENEWALS,
        transaction_idle: options.transaction_idle,
    }
}

impl SchedulerHandle {
    /// Where Flight SQL listens.
    #[must_use]
    pub fn flight_addr(&self) -> SocketAddr {
        self.flight_addr
    }

    /// Where HTTP listens.
    #[must_use]
    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.http_addr
    }

    /// Where PostgreSQL clients connect.
    #[must_use]
    pub fn postgres_addr(&self) -> Option<SocketAddr> {
        self.frontends.as_ref()?.postgres_addr
    }

    /// Where Prometheus can scrape.
    #[must_use]
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        self.metrics_addr
    }

    /// Where the internal service listens.
    #[must_use]
    pub fn internal_addr(&self) -> SocketAddr {
        self.internal_addr
    }

    /// Where other processes reach the internal service.
    #[must_use]
    pub fn internal_url(&self) -> &str {
        &self.internal_url
    }

    /// This scheduler's part of the group.
    #[must_use]
    pub fn node(&self) -> &RaftNode {
        &self.node
    }

    /// Returns when the scheduler cannot go on, with the reason.
    pub async fn wait(&self) -> Error {
        self.node.stopped().await.into()
    }

    /// Reports not ready, and serves on until the transactions that are in use now have ended, for at most ten seconds.
    /// [`shutdown`](Self::shutdown) must follow.
    pub async fn drain(&self) {
        if let Some(frontends) = &self.frontends {
            frontends.report_not_ready();
        }
        if tokio::time::timeout(TRANSACTION_GRACE, self.transactions.drain()).await.is_err() {
            tracing::warn!("transactions were still open after {TRANSACTION_GRACE:?}; they will not be committed");
        }
    }

    /// Lets open statements end, transfers leadership, saves the catalog, then leaves the group.
    pub async fn shutdown(mut self) {
        // Without a majority its leases end by themselves.
        let _ = tokio::time::timeout(Duration::from_secs(2), self.publisher.resign()).await;
        if let Some(frontends) = self.frontends.take() {
            frontends.shutdown().await;
        }
        self.locks.release_all().await;
        // Last, so that it is not elected again while it waits for statements.
        self.node.step_down().await;
        self.node.shutdown().await;
        let ended = futures::future::join(self.duties.shutdown(), &mut self.server);
        // The server stops with the duties' token. What is left then ends with the handle.
        let _ = tokio::time::timeout(Duration::from_secs(5), ended).await;
    }
}

impl Drop for SchedulerHandle {
    fn drop(&mut self) {
        self.publisher.resigned.cancel();
    }
}
