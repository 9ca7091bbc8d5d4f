//! `ancho scheduler`: one scheduler of the group, until it is told to stop.
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use ancho_control::placement::{PlacementPolicy, growth::GrowthPolicy};
use ancho_core::{machine::DefaultMemory, rpc::node_url, tls::Port};
use ancho_scheduler::{Scheduler, SchedulerOptions};

use super::{
    admission::AdmissionArgs,
    server,
    tls_flags::{self, ClientTlsArgs, NodeTlsArgs},
};
use crate::values::{bytes, duration, peer};

/// Options of a scheduler. A new group has 1, 3 or 5 members with the same list of peers; later ones use --join.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Directory of its own: identity, log and snapshots of the group
    #[arg(long, value_name = "DIR", env = "ANCHO_DATA_DIR")]
    data_dir: PathBuf,
    /// Number in the group; by default the stored one, or that of the peer with the advertised URL
    #[arg(long, value_name = "N", env = "ANCHO_NODE_ID")]
    node_id: Option<u64>,
    /// All members with the URLs of their internal services, as 1=http://a:50052,2=http://b:50052
    #[arg(long, value_name = "N=URL,…", value_delimiter = ',', value_parser = peer, env = "ANCHO_PEERS")]
    peers: Vec<(u64, String)>,
    /// Form no group, but wait for `ancho cluster add-scheduler` in the cluster of this internal service; a member ignores it
    #[arg(long, value_name = "URL", env = "ANCHO_JOIN")]
    join: Option<String>,
    /// Agree that a cluster with an object store is raised for good from cluster version 1, 2 or 3, which turns on journals and eviction
    #[arg(long, env = "ANCHO_RAISE_CLUSTER_VERSION")]
    raise_cluster_version: bool,
    /// Address to listen on; any but loopback needs a secure cluster, or --allow-insecure
    #[arg(long, value_name = "IP", default_value = "127.0.0.1", env = "ANCHO_BIND")]
    bind: IpAddr,
    /// Port for Flight SQL; 0 takes a free one, as for the other ports
    #[arg(long, value_name = "PORT", default_value_t = 50051)]
    flight_port: u16,
    /// Port for HTTP: /health, /v1/ready, /v1/sql
    #[arg(long, value_name = "PORT", default_value_t = 8090)]
    http_port: u16,
    /// Port for Prometheus: /metrics
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    metrics_port: u16,
    /// Port for the other schedulers and for executors
    #[arg(long, value_name = "PORT", default_value_t = 50052)]
    internal_port: u16,
    #[command(flatten)]
    postgres: Box<super::postgres_flags::PostgresArgs>,
    /// URL at which the others reach the internal service; needed when listening on all addresses
    #[arg(long, value_name = "URL", env = "ANCHO_ADVERTISE_URL")]
    advertise_url: Option<String>,
    /// URL at which clients reach Flight SQL, for results with several endpoints; by default its port on the advertised host
    #[arg(long, value_name = "URL", env = "ANCHO_ADVERTISE_FLIGHT_URL")]
    advertise_flight_url: Option<String>,
    /// Longest time that a query waits for a partition without a loaded owner
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    partition_wait: Duration,
    /// Space in TMPDIR with which results and ingestions of replicated tables survive the loss of an executor; 0 turns that off
    #[arg(long, value_name = "SIZE", default_value = "8GiB", env = "ANCHO_SPOOL_SIZE", value_parser = bytes_or_zero)]
    spool_size: u64,
    /// Directory with files that COPY and the read_* functions may use on this machine and on those of the executors; repeatable
    #[arg(long, value_name = "FOLDER", env = "ANCHO_LOCAL_FILES", value_delimiter = ':')]
    local_files: Vec<PathBuf>,
    /// Hold admins to --local-files too: datasets, snapshot locations and certificates of sources must be inside
    #[arg(long, env = "ANCHO_RESTRICT_LOCAL_FILES")]
    restrict_local_files: bool,
    /// File for the audit log, as JSON lines; by default records go to the log, with the target `audit`
    #[arg(long, value_name = "FILE", env = "ANCHO_AUDIT_LOG")]
    audit_log: Option<PathBuf>,
    /// Longest time that nobody goes on with an open transaction before it is rolled back
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = duration)]
    transaction_idle: Duration,
    /// Longest time for planning one statement; a statement that takes longer is refused
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    planning_timeout: Duration,
    #[command(flatten)]
    admission: AdmissionArgs,
    /// Time without a sign of life after which an executor's session ends; it is known to be down at most 2s later
    #[arg(long, value_name = "TIME", default_value = "8s", value_parser = duration)]
    session_ttl: Duration,
    /// Shortest random wait before an election, after the lease of a silent leader; keep it above a round trip plus an fsync
    #[arg(long, value_name = "TIME", default_value = "500ms", env = "ANCHO_ELECTION_TIMEOUT_MIN", value_parser = duration)]
    election_timeout_min: Duration,
    /// Longest such wait, and the length of that lease; give all schedulers the same
    #[arg(long, value_name = "TIME", default_value = "800ms", env = "ANCHO_ELECTION_TIMEOUT_MAX", value_parser = duration)]
    election_timeout_max: Duration,
    /// Time that a dead executor is waited for before others restore its partitions, or load them from their source; none by default
    #[arg(long, value_name = "TIME", value_parser = duration)]
    failover_after: Option<Duration>,
    /// The same for an executor that was stopped in order
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration)]
    restart_grace: Duration,
    /// Most partitions that are placed or moved automatically in one round
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(1..))]
    moves_per_round: u16,
    /// Partitions that an executor copies from others at a time
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    copies_per_executor: u16,
    /// Replicas of new tables and datasets without that option, up to the number of executors; the leader's value counts
    #[arg(long, value_name = "N", default_value_t = 1, env = "ANCHO_DEFAULT_REPLICAS")]
    default_replicas: usize,
    /// Rows above which a table without PARTITION BY is partitioned automatically; give all schedulers the same
    #[arg(long, value_name = "N", default_value_t = GrowthPolicy::default().rows, env = "ANCHO_SPREAD_ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    spread_rows: u64,
    /// Size above which such a table is partitioned; its partitions are split at 64 times this
    #[arg(long, value_name = "SIZE", default_value = "32MiB", env = "ANCHO_SPREAD_SIZE", value_parser = bytes)]
    spread_size: u64,
    /// Scheduled refreshes of datasets that run at a time; the leader's value counts
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    refresh_concurrency: u16,
    /// Executors whose bytes differ by no more than this share of the average count as even
    #[arg(long, value_name = "PERCENT", default_value_t = 5, value_parser = clap::value_parser!(u8).range(..=100))]
    balance_tolerance: u8,
    /// Streams per task of a plan; by default what the executors offer
    #[arg(long, value_name = "N")]
    streams: Option<usize>,
    /// Memory for the parts of queries that run here, as 2GiB; by default a quarter of what the machine or its cgroup has
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    memory: Option<usize>,
    #[command(flatten)]
    auth: Box<super::auth_args::AuthArgs>,
    #[command(flatten)]
    tls: NodeTlsArgs,
    #[command(flatten)]
    exposure: super::exposure_flags::ExposureArgs,
    #[command(flatten)]
    client_tls: ClientTlsArgs,
    #[command(flatten)]
    otlp: super::otlp_flags::OtlpArgs,
    /// Leave the terminal's process group (set by `ancho up`)
    #[arg(long, hide = true)]
    detached: bool,
    /// File to write once clients can connect (set by `ancho up`)
    #[arg(long, hide = true)]
    ready_file: Option<PathBuf>,
}

/// Runs it until SIGTERM or SIGINT, or until it is removed from the cluster.
///
/// # Errors
/// It cannot start, or ends by itself.
pub async fn run(args: Args) -> anyhow::Result<()> {
    server::detach(args.detached);
    let export = args.otlp.start("scheduler")?;
    tls_flags::install(&args.tls, &args.client_tls)?;
    let ready_file = args.ready_file.clone();
    let handle = Scheduler::start(options(args)?).await?;
    let optional = |name: &str, port: Port, address: Option<SocketAddr>| {
        address.map_or(String::new(), |a| format!(", {name} {}://{a}", tls_flags::scheme(port)))
    };
    let line = format!(
        "scheduler ready: Flight SQL {}://{}{}{}, internal {}://{}{}",
        tls_flags::scheme(Port::Flight),
        handle.flight_addr(),
        optional("HTTP", Port::Http, handle.http_addr()),
        optional("metrics", Port::Metrics, handle.metrics_addr()),
        tls_flags::scheme(Port::Internal),
        handle.internal_addr(),
        handle.postgres_addr().map_or(String::new(), |a| format!(", PostgreSQL postgresql://{a}/ancho")),
    );
    server::announce(&line, ready_file.as_deref())?;
    tokio::select! {
        signal = server::stop_signal() => tracing::info!("{}: stopping", signal?),
        error = handle.wait() => {
            if !handle.node().is_removed() {
                return Err(anyhow::Error::new(error).context("the scheduler ended by itself"));
            }
            tracing::info!("{}; stopping", error.message);
        }
    }
    server::unless_signalled(async {
        handle.drain().await;
        handle.shutdown().await;
        export.stop().await;
    })
    .await?;
    Ok(())
}

fn options(args: Args) -> anyhow::Result<SchedulerOptions> {
    if args.bind.is_unspecified() && args.advertise_url.is_none() {
        anyhow::bail!(
            "--bind {} has no address that others could connect to: give --advertise-url http://this-host:{}",
            args.bind,
            args.internal_port
        );
    }
    let mut peers = BTreeMap::new();
    for (id, url) in args.peers {
        if peers.insert(id, url).is_some() {
            anyhow::bail!("--peers lists node {id} twice");
        }
    }
    let auth = args.auth.options()?;
    args.exposure.check(args.bind, args.tls.is_required(), auth.is_none())?;
    let at = |port| SocketAddr::new(args.bind, port);
    let secrets = [&args.tls.tls_dir, &args.client_tls.tls_key, &args.auth.admin_password_file];
    let mut options = SchedulerOptions {
        node_id: args.node_id,
        internal: at(args.internal_port),
        flight: at(args.flight_port),
        http: Some(at(args.http_port)),
        metrics: Some(at(args.metrics_port)),
        advertise_url: args.advertise_url.as_deref().map(node_url),
        peers,
        session_ttl: args.session_ttl,
        failover_after: args.failover_after.unwrap_or_default(),
        restart_grace: args.restart_grace,
        placement: PlacementPolicy {
            max_placements: args.moves_per_round.into(),
            tolerance: args.balance_tolerance,
            ..PlacementPolicy::default()
        },
        copies_per_executor: args.copies_per_executor.into(),
        partition_wait: args.partition_wait,
        local_files: args.local_files,
        transaction_idle: args.transaction_idle,
        streams: args.streams,
        memory_bytes: args.memory.or_else(|| usize::try_from(DefaultMemory::alone().scheduler).ok()),
        planning_timeout: args.planning_timeout,
        raise_cluster_version: args.raise_cluster_version,
        join: args.join.filter(|url| !url.is_empty()),
        refresh_concurrency: args.refresh_concurrency.into(),
        restrict_local_files: args.restrict_local_files,
        private_files: secrets.into_iter().flatten().cloned().collect(),
        advertise_flight_url: args.advertise_flight_url,
        audit_log: args.audit_log,
        default_replicas: args.default_replicas,
        growth: GrowthPolicy { rows: args.spread_rows, bytes: args.spread_size },
        election_timeout: (args.election_timeout_min, args.election_timeout_max),
        spool_bytes: args.spool_size,
        auth,
        allowed_hosts: args.exposure.allowed_hosts,
        ..SchedulerOptions::new(args.data_dir)
    };
    args.postgres.apply(args.bind, &mut options)?;
    args.admission.apply(&mut options);
    Ok(options)
}

fn bytes_or_zero(text: &str) -> Result<u64, String> {
    if text == "0" { Ok(0) } else { bytes(text) }
}

fn memory(text: &str) -> Result<usize, String> {
    usize::try_from(bytes(text)?).map_err(|_| format!("`{text}` is more than this machine can address"))
}
