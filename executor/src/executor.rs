//! An executor process: its parts, started in order and stopped in order.
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use ancho_core::{
    compute::{Compute, OnCompute},
    compute_group,
    duty::Supervisor,
    ids::ExecutorId,
    node_calls::NodeCalls,
    release::ExecutorRelease,
    trace::Traced,
};
use ancho_exec::plan::{host::ScanHost, one_call::TaskService, running::RunningQueries, session::plan_key};
use ancho_proto::v1 as proto;
use datafusion_distributed::Worker;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::service::Routes;
use tracing::{info, warn};
use uuid::Uuid;

use crate::{
    copy::TransferService,
    disk::{serve_room, warn_of_disk},
    duties,
    error::{Error, Result},
    hand_over::HandOver,
    host::{HostOptions, Mailbox, PartitionHost, PartitionInfo, ScrubOptions, Scrubber},
    identity::DataDir,
    ingest::Ingest,
    lookup::LookupService,
    metrics_server,
    options::ExecutorOptions,
    reads::ReadsService,
    recovery::RecoveryService,
    resources::Resources,
    server,
    session::{DiskGauge, Lease, Session, SessionLinks, SessionStatus},
    statistics::StatisticsService,
    worker::{
        SchedulerAssigner, cluster_worker, drop_finished_plans, forward::ForwardService, stable_scan::StableScanService,
    },
};

/// How long a stop waits for senders and running requests.
const STOP_PATIENCE: Duration = Duration::from_secs(10);
/// From the beginning of a stop: until partitions are handed over, and until running queries have ended.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(15);
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// How long connections get to close, at least, once the tasks have had their time.
const CLOSE_PATIENCE: Duration = Duration::from_secs(1);

/// Starts executors.
#[derive(Debug)]
pub struct Executor;

/// A running executor. Clones are the same one; it runs on when all are dropped.
#[derive(Debug, Clone)]
pub struct ExecutorHandle {
    inner: Arc<Running>,
}

#[derive(Debug)]
struct Running {
    id: ExecutorId,
    incarnation: String,
    url: String,
    address: SocketAddr,
    host: Arc<PartitionHost>,
    ingest: Ingest,
    transfer: TransferService,
    scrubber: Arc<Scrubber>,
    duties: Supervisor,
    status: watch::Receiver<SessionStatus>,
    stop_session: watch::Sender<bool>,
    stop_server: CancellationToken,
    /// Cancelled when it stops being ready.
    draining: CancellationToken,
    /// When that was.
    draining_since: std::sync::OnceLock<tokio::time::Instant>,
    /// Open calls of query tasks. Each task has one until its query ends.
    task_calls: TaskTracker,
    metrics_address: Option<SocketAddr>,
    /// `Some` once the executor has ended.
    ended: watch::Sender<Option<Result<(), Arc<Error>>>>,
    /// Keeps the directory locked until the executor is stopped.
    data_dir: Mutex<Option<Arc<DataDir>>>,
}

impl Executor {
    /// Opens the directory and its partitions, listens, and begins to look for the leading scheduler. Returns when
    /// requests are accepted; they are served once the session is held.
    ///
    /// # Errors
    /// The directory is in use, damaged or of another cluster, the address is taken, or a setting cannot be used.
    pub async fn start(options: ExecutorOptions) -> Result<ExecutorHandle> {
        let host_options = HostOptions::default();
        #[cfg(debug_assertions)]
        let host_options = {
            let mut host_options = host_options;
            host_options.partitions.failpoints = crate::failpoint::from_environment(&options.data_dir)?;
            host_options
        };
        Self::start_with(options, host_options).await
    }

    /// As [`start`](Self::start), with the host's options.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(options: ExecutorOptions, host_options: HostOptions) -> Result<ExecutorHandle> {
        Self::starting(options, host_options).await
    }

    // An `async fn` is compiled in each crate that awaits it. A boxed one is compiled here.
    fn starting(options: ExecutorOptions, host_options: HostOptions) -> BoxFuture<'static, Result<ExecutorHandle>> {
        Box::pin(Self::assemble(options, host_options))
    }

    async fn assemble(options: ExecutorOptions, host_options: HostOptions) -> Result<ExecutorHandle> {
        let group = options.group.clone();
        group.as_deref().map(compute_group::check_name).transpose().map_err(|error| Error::Options(error.message))?;
        let dir = options.data_dir.clone();
        let data_dir = tokio::task::spawn_blocking(move || DataDir::open(&dir))
            .await
            .map_err(|e| Error::Stopped(format!("opening the data directory: {e}")))??;
        let data_dir = Arc::new(data_dir);
        warn_of_disk(data_dir.path());
        let (listener, address) = server::listen(options.bind).await?;
        let url = advertised(options.advertise_url.as_deref(), address)?;
        let stop_server = CancellationToken::new();
        let draining = CancellationToken::new();
        let watched = Arc::new(std::sync::OnceLock::new());
        // For a recorder that the OTLP export has installed.
        crate::metric::describe();
        let metrics_address = match options.metrics {
            Some(address) => {
                let origins = ancho_core::origins::OriginCheck::new(&options.allowed_hosts);
                Some(
                    metrics_server::start(
                        address,
                        &origins,
                        Arc::clone(&watched),
                        draining.clone(),
                        stop_server.clone(),
                    )
                    .await?,
                )
            }
            None => None,
        };
        let lease = Arc::new(Lease::default());
        let resources = Resources::new(&options, &data_dir)?;
        resources.report();
        let host_options = HostOptions {
            copy_rate: options.copy_bytes_per_second,
            restore: options.restore,
            ..resources.of_host(host_options)
        };
        let host =
            PartitionHost::open_with_streams(&data_dir, Arc::clone(&lease), host_options, options.streams as usize)
                .await?;
        if group.is_some() {
            host.join_group(data_dir.path());
        }
        watched.get_or_init(|| Arc::downgrade(&host));
        let incarnation = Uuid::new_v4().to_string();
        let ingest =
            Ingest::new(Arc::clone(&host), &incarnation, options.memory_bytes).with_streams(options.streams as usize);
        let transfer = TransferService::new(Arc::clone(&host));
        let scrubber = Scrubber::open(Arc::clone(&host), data_dir.path());

        let (status, status_receiver) = watch::channel(SessionStatus::default());
        let assignments = Arc::new(Mailbox::default());
        let (stop_session, stop_receiver) = watch::channel(false);
        let disk = Arc::new(DiskGauge::default());
        let links = SessionLinks {
            lease,
            cluster: Arc::clone(host.cluster()),
            loaded: host.loaded(),
            hindered: host.hindered(),
            seen: Arc::clone(host.seen()),
            copies: host.copies().clone(),
            served: host.served(),
            assignments: Arc::clone(&assignments),
            status,
            disk: Arc::clone(&disk),
        };
        let hello = hello(&options, &data_dir, &incarnation, &url, group.as_deref());
        let session =
            Session::spawn(Arc::clone(&data_dir), hello, options.scheduler_urls.clone(), links, stop_receiver)?;

        let running = Arc::new(Running {
            id: data_dir.executor_id(),
            incarnation,
            url,
            address,
            host,
            ingest,
            transfer,
            scrubber,
            duties: Supervisor::default(),
            status: status_receiver,
            stop_session,
            stop_server,
            draining,
            draining_since: std::sync::OnceLock::new(),
            task_calls: TaskTracker::new(),
            metrics_address,
            ended: watch::Sender::new(None),
            data_dir: Mutex::new(Some(Arc::clone(&data_dir))),
        });
        info!(
            executor = %running.id,
            url = %running.url,
            dir = %data_dir.path().display(),
            zone = options.zone.as_deref().unwrap_or(""),
            "executor started"
        );
        let compute = Compute::start_with_refresh_hook(cayenne::use_refresh_encoders)
            .map_err(|error| Error::Stopped(error.to_string()))?;
        let (routes, worker) = routes(&running, &resources, &data_dir, compute.clone())?;
        let routes = routes.add_service(RecoveryService::server(Arc::clone(&running.host), &data_dir));
        let serving = server::serve(listener, routes, running.stop_server.clone());
        let serving = tokio::spawn(async move {
            let _worker = worker;
            serving.await
        });
        let parts = duties::Parts {
            host: Arc::clone(&running.host),
            assignments,
            scrubber: Arc::clone(&running.scrubber),
            compute,
            ingest: running.ingest.clone(),
            transfer: running.transfer.clone(),
            status: running.status.clone(),
            dir: data_dir.path().to_path_buf(),
            disk,
            disk_reserve: resources.disk_reserve(),
            pool: Arc::clone(resources.pool()),
            serves_metrics: metrics_address.is_some(),
            tasks: running.task_calls.clone(),
            is_in_group: group.is_some(),
        };
        duties::start(&running.duties, &parts);
        tokio::spawn(supervise(Arc::clone(&running), session, serving, data_dir.lost()));
        Ok(ExecutorHandle { inner: running })
    }
}

/// Everything the server offers, and its worker, to which tasks hold only a weak reference.
fn routes(
    running: &Running,
    resources: &Resources,
    data_dir: &DataDir,
    compute: Compute,
) -> Result<(Routes, Arc<Worker>)> {
    let host = Arc::clone(&running.host) as Arc<dyn ScanHost>;
    let runtime = resources.of_queries()?;
    let ingest = OnCompute::new(running.ingest.clone().into_server(), compute.clone()).refreshes_only();
    let scans = OnCompute::new(StableScanService::server(Arc::clone(&host), Arc::clone(&runtime)), compute.clone());
    let scans = scans.tracked_by(running.task_calls.clone());
    let statistics = StatisticsService::server(Arc::clone(&running.host), Arc::clone(&runtime));
    let statistics = OnCompute::new(statistics, compute.clone());
    let (lookups, lookup_streams) =
        LookupService::servers(Arc::clone(&running.host), compute.clone(), running.stop_server.clone());
    let reads = OnCompute::new(ReadsService::server(Arc::clone(&running.host)), compute.clone());
    let (queries, calls) = (RunningQueries::default(), NodeCalls::default());
    queries.tasks().serve(&calls);
    running.scrubber.serve(&calls);
    running.transfer.serve(&calls);
    crate::probes::serve(&calls);
    crate::name::serve(&calls, data_dir.path());
    ancho_core::usage::serve(&calls, ancho_core::limits::memory::process_memory, || None);
    Arc::clone(running.host.cluster()).serve_leader(&calls);
    running.host.serve_holds(&calls);
    running.host.serve_journals(&calls);
    running.host.serve_disk_cache(&calls, compute.clone());
    running.ingest.serve_differences(&calls);
    running.host.serve_row_changes(&calls, compute.clone());
    running.host.serve_change_counts(&calls, compute.clone());
    running.host.serve_reorders(&calls, compute.clone());
    running.host.serve_aggregates(&calls, compute.clone());
    serve_room(&calls, data_dir.path().to_path_buf(), resources.disk_reserve());
    running.host.serve_cold_usage(&calls, running.task_calls.clone());
    let assigner = SchedulerAssigner::new(Arc::clone(running.host.cluster()));
    assigner.channels.set_own_stage(&running.url, Box::new(running.ingest.clone()));
    let forwarded = ForwardService::server(&running.url, Arc::clone(&assigner), Arc::clone(&runtime.memory_pool));
    let forwarded = OnCompute::new(forwarded, compute.clone()).tracked_by(running.task_calls.clone());
    let accounts = queries.accounts().clone();
    let worker = cluster_worker(host, assigner, runtime, queries);
    let planned = Worker::clone(&worker);
    running.host.serve_releases(&calls, move || {
        let planned = planned.clone();
        async move { drop_finished_plans(&planned).await }
    });
    let (scans, statistics) = (scans.charging(accounts.clone()), statistics.charging(accounts.clone()));
    let whole_tasks = OnCompute::new(TaskService(Worker::clone(&worker)), compute.clone()).charging(accounts.clone());
    let whole_tasks = whole_tasks.tracked_by(running.task_calls.clone());
    let tasks = OnCompute::new(Worker::clone(&worker).into_worker_server(), compute).charging(accounts);
    let tasks = tasks.tracked_by(running.task_calls.clone());
    let routes = Routes::new(Traced(ingest)).add_service(statistics).add_service(calls).add_service(Traced(lookups));
    let routes = routes.add_service(lookup_streams);
    let routes = routes.add_service(Traced(reads)).add_service(forwarded).add_service(whole_tasks);
    Ok((routes.add_service(running.transfer.clone().into_server()).add_service(tasks).add_service(scans), worker))
}

fn hello(
    options: &ExecutorOptions,
    data_dir: &DataDir,
    incarnation: &str,
    url: &str,
    group: Option<&str>,
) -> proto::Hello {
    proto::Hello {
        cluster_id: data_dir.cluster_id().unwrap_or_default(),
        executor_id: data_dir.executor_id().0,
        incarnation: incarnation.to_owned(),
        url: url.to_owned(),
        version: ExecutorRelease { group: group.map(str::to_owned), ..ExecutorRelease::current() }.to_string(),
        plan_key: plan_key(),
        streams: options.streams.max(1),
        memory_bytes: options.memory_bytes,
        zone: options.zone.clone().unwrap_or_default(),
    }
}

fn advertised(given: Option<&str>, address: SocketAddr) -> Result<String> {
    let unspecified = match address.ip() {
        IpAddr::V4(ip) => ip.is_unspecified(),
        IpAddr::V6(ip) => ip.is_unspecified(),
    };
    match given {
        Some(url) => {
            let parsed = url::Url::parse(url)
                .map_err(|e| Error::Options(format!("advertised address {url:?} is not a URL: {e}")))?;
            if !matches!(parsed.scheme(), "http" | "https") || parsed.host().is_none() {
                return Err(Error::Options(format!("advertised address {url:?} is not like http://10.0.0.1:50061")));
            }
            Ok(url.trim_end_matches('/').to_owned())
        }
        None if unspecified => Err(Error::Options(format!(
            "an executor that listens on {address} needs an advertised address at which others reach it"
        ))),
        None => Ok(format!("http://{address}")),
    }
}

/// Waits for the first part that ends and then ends the others.
async fn supervise(
    running: Arc<Running>,
    session: tokio::sync::oneshot::Receiver<Result<()>>,
    serving: JoinHandle<Result<(), tonic::transport::Error>>,
    lost: impl Future<Output = Error>,
) {
    let mut serving = serving;
    // Without its directory it can keep no promise. It says goodbye, so that others take over at once.
    let session = async {
        let mut session = session;
        tokio::select! {
            ended = &mut session => ended,
            error = lost => {
                running.stop_session.send_replace(true);
                session.await.map(|_| Err(error))
            }
        }
    };
    let session_result =
        |r: Result<Result<()>, _>| r.unwrap_or_else(|_| Err(Error::Stopped("the session's thread died".into())));
    let served = |r: Result<Result<(), tonic::transport::Error>, _>| match r {
        Ok(Ok(())) => Ok(()),
        Ok(Err(e)) => Err(Error::Stopped(format!("the server ended: {e}"))),
        Err(e) => Err(Error::Stopped(format!("the server ended: {e}"))),
    };
    let result = tokio::select! {
        result = session => {
            running.ingest.stop();
            let deadline = tokio::time::Instant::now() + STOP_PATIENCE;
            let deadline = running.draining_since.get().map_or(deadline, |since| deadline.min(*since + STOP_LIMIT));
            if running.draining.is_cancelled() {
                // The server stays open: a running query makes further calls to its tasks.
                running.task_calls.close();
                let _ = tokio::time::timeout_at(deadline, running.task_calls.wait()).await;
            }
            running.stop_server.cancel();
            let result = session_result(result);
            let deadline = deadline.max(tokio::time::Instant::now() + CLOSE_PATIENCE);
            if tokio::time::timeout_at(deadline, &mut serving).await.is_err() {
                serving.abort();
                warn!("requests were still running when the executor stopped");
            }
            result
        }
        result = &mut serving => {
            running.stop_session.send_replace(true);
            served(result)
        }
    };
    running.duties.shutdown().await;
    running.scrubber.stopped().await;
    running.stop_server.cancel();
    match &result {
        Ok(()) => info!(executor = %running.id, "executor stopped"),
        Err(error) => tracing::error!(executor = %running.id, %error, "executor stopped"),
    }
    running.ended.send_replace(Some(result.map_err(Arc::new)));
}

impl ExecutorHandle {
    /// URL at which it is reached.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.inner.url
    }

    /// Address it listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.inner.address
    }

    /// Address of its metrics, if they are served.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.inner.metrics_address
    }

    /// Stable id.
    #[must_use]
    pub fn id(&self) -> &ExecutorId {
        &self.inner.id
    }

    /// Id of this start of the process.
    #[must_use]
    pub fn incarnation(&self) -> &str {
        &self.inner.incarnation
    }

    /// Its partitions as they stand now.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionInfo> {
        self.inner.host.partitions()
    }

    /// The host, for services in the same process.
    #[must_use]
    pub fn host(&self) -> &Arc<PartitionHost> {
        &self.inner.host
    }

    /// The supervisor of its background duties.
    pub fn duties(&self) -> &Supervisor {
        &self.inner.duties
    }

    /// Changes how it scrubs, which begins with [`ScrubOptions::default`].
    pub fn configure_scrub(&self, options: ScrubOptions) {
        self.inner.scrubber.configure(options);
    }

    /// Bounds the bytes on disk of the large files that a journal has too. By default only the disk does.
    pub fn limit_disk_cache(&self, bytes: Option<u64>) {
        self.inner.host.limit_disk_cache(bytes);
    }

    /// How its session stands.
    #[must_use]
    pub fn session(&self) -> watch::Receiver<SessionStatus> {
        self.inner.status.clone()
    }

    /// Hands its work over; [`shutdown`](Self::shutdown) must follow.
    ///
    /// It reports not ready and serves on until the writes that run now have ended, and until others serve the
    /// partitions that have a journal and no replica. Then it releases its lease, so that replicas take over at once, and
    /// lets running queries end. Writes and queries get ten seconds each, and all of it twenty.
    pub async fn drain(&self) {
        self.inner.draining.cancel();
        let since = *self.inner.draining_since.get_or_init(tokio::time::Instant::now);
        let hand_over = HandOver {
            executor: &self.inner.id,
            incarnation: &self.inner.incarnation,
            cluster: self.inner.host.cluster(),
            channels: self.inner.host.copies().channels(),
        };
        let has_session = self.inner.status.borrow().scheduler.is_some();
        let announcing = async { has_session && hand_over.announce().await };
        // Writes come first, since a change of owners would abort them.
        let writing = tokio::time::timeout(STOP_PATIENCE, self.inner.ingest.drain());
        let (hands_over, written) = tokio::join!(announcing, writing);
        if written.is_err() {
            warn!("writes or transactions were still open after {STOP_PATIENCE:?}; they will not be committed");
        }
        if hands_over {
            hand_over.run(since + HAND_OVER_LIMIT).await;
        }
        self.inner.host.lease().keep_reading();
        self.inner.stop_session.send_replace(true);
        // A failure was logged; whoever waits for it is told by `wait`.
        let _ = self.wait().await;
    }

    /// Stops it: no new rows, a moment for the senders that are connected, then the session, the server and the
    /// partitions. Staged and committed rows stay.
    pub async fn shutdown(&self) {
        self.inner.ingest.stop();
        let deadline = tokio::time::Instant::now() + STOP_PATIENCE;
        let drained = self.inner.draining.is_cancelled();
        while !drained && self.inner.ingest.is_busy() && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.inner.stop_session.send_replace(true);
        // A failure was logged; whoever waits for it is told by `wait`.
        let _ = self.wait().await;
        self.inner.host.stop_compaction().await;
        let host = Arc::clone(&self.inner.host);
        if let Err(error) = tokio::task::spawn_blocking(move || host.close()).await {
            tracing::error!(%error, "the partitions were not closed");
        }
        self.inner.data_dir.lock().take();
    }

    /// Waits until it has ended.
    ///
    /// # Errors
    /// What forbade it to go on: another cluster, a refusal, a server that died.
    pub async fn wait(&self) -> Result<(), Arc<Error>> {
        let mut ended = self.inner.ended.subscribe();
        let result = ended.wait_for(Option::is_some).await.map(|r| r.clone());
        match result {
            Ok(Some(result)) => result,
            _ => Err(Arc::new(Error::Stopped("the executor's tasks are gone".into()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_others_cannot_use_is_not_advertised() {
        let any: SocketAddr = "0.0.0.0:7".parse().unwrap();
        let one: SocketAddr = "127.0.0.1:7".parse().unwrap();
        assert!(advertised(None, any).is_err() && advertised(Some("10.0.0.1:7"), any).is_err());
        assert_eq!(advertised(None, one).unwrap(), "http://127.0.0.1:7");
        assert_eq!(advertised(Some("http://node:7/"), any).unwrap(), "http://node:7");
    }
}
