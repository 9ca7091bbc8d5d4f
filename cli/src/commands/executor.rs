//! `ancho executor`: one executor, until it is told to stop.
use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use ancho_core::{machine::DefaultMemory, tls::Port};
use ancho_executor::{Executor, ExecutorOptions, RestoreLimits};

use super::{
    server,
    tls_flags::{self, ClientTlsArgs, NodeTlsArgs},
};
use crate::values::{bytes, bytes_or_zero, fraction, http_url};

/// Options of an executor.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// URLs of the schedulers' internal services; one is enough, the others are learned
    #[arg(
        long,
        value_name = "URL,…",
        value_delimiter = ',',
        value_parser = http_url,
        required = true,
        env = "ANCHO_SCHEDULER_ADDRESS"
    )]
    scheduler_address: Vec<String>,
    /// Directory of its own: identity and partitions
    #[arg(long, value_name = "DIR", env = "ANCHO_DATA_DIR")]
    pub(crate) data_dir: PathBuf,
    /// Address to listen on; any but loopback needs a secure cluster, or --allow-insecure
    #[arg(long, value_name = "IP", default_value = "127.0.0.1", env = "ANCHO_BIND")]
    bind: IpAddr,
    /// Port to listen on; 0 takes a free one
    #[arg(long, value_name = "PORT", default_value_t = 50053)]
    port: u16,
    /// URL at which schedulers and other executors reach it; needed when listening on all addresses
    #[arg(long, value_name = "URL", value_parser = http_url, env = "ANCHO_ADVERTISE_URL")]
    advertise_url: Option<String>,
    /// Streams per task of a plan; by default one per core
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    streams: Option<u32>,
    /// Memory for queries, writes, compaction and the segment cache together, as 4GiB; by default half of what the machine or its cgroup has
    #[arg(long, visible_alias = "memory-limit", value_name = "SIZE", value_parser = bytes)]
    memory: Option<u64>,
    /// Share of the memory that is compaction's, from 0.05 to 0.5
    #[arg(long, value_name = "FRACTION", default_value_t = 0.2, value_parser = fraction)]
    compaction_memory_fraction: f64,
    /// Partitions that are compacted at the same time; by default one per 8 streams, if each gets 1GiB of compaction's memory
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256))]
    compaction_threads: Option<u32>,
    /// Memory for footers of data files, beside the other memory; by default an eighth of that, at most 128MiB
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    footer_cache: Option<u64>,
    /// Memory for segments of data files, decoded blocks and the rows of small writes; 0 for none; by default as needed, up to a
    /// quarter of --memory. What exceeds that quarter comes on top of --memory
    #[arg(long, value_name = "SIZE", value_parser = bytes_or_zero)]
    segment_cache: Option<u64>,
    /// Space that writes leave free on the disk of the data directory: with less no rows are taken in, and reads go on; by
    /// default a twentieth of the disk, at most 1GiB
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    disk_reserve: Option<u64>,
    /// Disk space for the data files of tables with a journal; what exceeds it is evicted and read from the object store. By
    /// default files are evicted only when the disk is nearly full
    #[arg(long, value_name = "SIZE", value_parser = bytes, env = "ANCHO_DISK_CACHE")]
    disk_cache: Option<u64>,
    /// Bytes per second that copies of partitions from other executors and from the object store may take, all together; no limit by default
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    copy_rate: Option<u64>,
    /// Memory that all downloads from the object store share, beside the other memory
    #[arg(long, value_name = "SIZE", default_value = "128MiB", value_parser = bytes)]
    restore_memory: u64,
    /// Partitions that are restored from the object store at a time; those that queries wait for come first
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    restores: u16,
    /// What it fails together with, as a rack or an availability zone: replicas are spread over zones
    #[arg(long, value_name = "NAME", env = "ANCHO_ZONE")]
    zone: Option<String>,
    /// Join this compute group: own nothing, and serve only the queries that choose the group
    #[arg(long, value_name = "NAME", env = "ANCHO_GROUP")]
    group: Option<String>,
    /// Port for /metrics, /health and /v1/ready, at the address it listens on; without it nothing is served
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    #[command(flatten)]
    tls: NodeTlsArgs,
    #[command(flatten)]
    exposure: super::exposure_flags::ExposureArgs,
    #[command(flatten)]
    scrub: super::scrub_flags::ScrubArgs,
    #[command(flatten)]
    otlp: super::otlp_flags::OtlpArgs,
    /// Leave the terminal's process group (set by `ancho up`)
    #[arg(long, hide = true)]
    detached: bool,
    /// File to write once others can connect (set by `ancho up`)
    #[arg(long, hide = true)]
    ready_file: Option<PathBuf>,
}

impl Args {
    /// `--memory`, or its default.
    pub(crate) fn memory(&self) -> u64 {
        self.memory.unwrap_or_else(|| DefaultMemory::alone().executor)
    }
}

/// Runs it until SIGTERM or SIGINT.
///
/// # Errors
/// It cannot start (its directory is in use, or belongs to another cluster), or ends by itself.
pub async fn run(args: Args) -> anyhow::Result<()> {
    server::detach(args.detached);
    let export = args.otlp.start("executor")?;
    if args.bind.is_unspecified() && args.advertise_url.is_none() {
        anyhow::bail!(
            "--bind {} has no address that others could connect to: give --advertise-url http://this-host:{}",
            args.bind,
            args.port
        );
    }
    // An executor has no clients.
    args.exposure.check(args.bind, args.tls.is_required(), false)?;
    tls_flags::install(&args.tls, &ClientTlsArgs::default())?;
    let memory = args.memory();
    let mut options = ExecutorOptions::new(args.data_dir, args.scheduler_address);
    options.bind = SocketAddr::new(args.bind, args.port);
    options.metrics = args.metrics_port.map(|port| SocketAddr::new(args.bind, port));
    options.advertise_url = args.advertise_url;
    options.streams = args.streams.unwrap_or(options.streams);
    options.memory_bytes = memory;
    options.compaction_memory_fraction = args.compaction_memory_fraction;
    options.compaction_threads = args.compaction_threads.map_or(Ok(options.compaction_threads), usize::try_from)?;
    options.footer_cache_bytes = args.footer_cache.unwrap_or(options.footer_cache_bytes.min(memory / 8));
    options.segment_cache_bytes = args.segment_cache;
    options.disk_reserve_bytes = args.disk_reserve;
    options.copy_bytes_per_second = args.copy_rate;
    options.restore = RestoreLimits { memory_bytes: args.restore_memory, partitions: args.restores.into() };
    options.zone = args.zone;
    options.allowed_hosts = args.exposure.allowed_hosts;
    options.group = args.group;
    let handle = Executor::start(options).await?;
    handle.configure_scrub(args.scrub.options());
    handle.limit_disk_cache(args.disk_cache);
    let scheme = tls_flags::scheme(Port::Metrics);
    let metrics = handle.metrics_address().map(|at| format!(", metrics {scheme}://{at}/metrics")).unwrap_or_default();
    let line = format!("executor ready: {} at {}{metrics}", handle.id(), handle.url());
    server::announce(&line, args.ready_file.as_deref())?;
    tokio::select! {
        signal = server::stop_signal() => tracing::info!("{}: stopping", signal?),
        ended = handle.wait() => {
            ended?;
            anyhow::bail!("the executor ended by itself; its log says why");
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
