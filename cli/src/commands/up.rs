//! `ancho up`: a cluster of processes on this machine.
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, bail};

use crate::{
    local::{self, ClusterFile, StartFailure, UpOptions},
    output::{Reported, program},
    values::{bytes, duration},
};

/// What to start.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of schedulers: 1, 3 or 5; by default as many as the directory has, or 1
    #[arg(long, value_name = "N")]
    schedulers: Option<usize>,
    /// Number of executors; by default as many as the directory has, or 2
    #[arg(long, value_name = "N")]
    executors: Option<usize>,
    /// Directory for data, logs and cluster.json
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Turn on TLS and authentication, with certificates and an admin password in the directory; the cluster then stays secure
    #[arg(long)]
    secure: bool,
    /// First of the ports to use; by default free ones are taken
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Streams per task of each executor; by default one per core
    #[arg(long, value_name = "N")]
    streams: Option<u32>,
    /// Directory with files that COPY and the read_* functions may use; repeatable. Applies to the schedulers that this call starts
    #[arg(long, value_name = "DIR")]
    local_files: Vec<PathBuf>,
    /// Rows above which a table without PARTITION BY is partitioned. Applies to the schedulers that this call starts
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    spread_rows: Option<u64>,
    /// The same as a size
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    spread_size: Option<u64>,
    /// Binary for the processes that this call starts; by default the one last given here or to `ancho upgrade`, or else this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Agree that a cluster with an object store is raised for good from cluster version 1, 2 or 3, which turns on journals and eviction
    #[arg(long)]
    raise_cluster_version: bool,
    /// Longest time until everything is ready
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    timeout: Duration,
}

/// Starts what does not run, waits until it serves, and prints the addresses.
///
/// # Errors
/// A process did not come up; the end of its log is shown.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let existing = ClusterFile::read(&args.data_dir)?;
    let (schedulers, executors) = existing.map_or((1, 2), |file| (file.schedulers.len(), file.executors.len()));
    let binary = args.binary.as_deref().map(absolute_binary).transpose()?;
    let options = UpOptions {
        data_dir: args.data_dir.clone(),
        schedulers: args.schedulers.unwrap_or(schedulers),
        executors: args.executors.unwrap_or(executors),
        base_port: args.base_port,
        streams: args.streams,
        timeout: args.timeout,
        program: binary,
    };
    let tell = |text: &str| eprintln!("{text}");
    let mut scheduler_flags = Vec::new();
    for dir in &args.local_files {
        // The processes run in the cluster's directory.
        let dir = fs::canonicalize(dir).with_context(|| format!("--local-files {}", dir.display()))?;
        scheduler_flags.push(format!("--local-files={}", dir.display()));
    }
    scheduler_flags.extend(args.spread_rows.map(|rows| format!("--spread-rows={rows}")));
    scheduler_flags.extend(args.spread_size.map(|bytes| format!("--spread-size={bytes}")));
    scheduler_flags.extend(args.raise_cluster_version.then(|| local::RAISE_FLAG.to_owned()));
    let started = local::up(&options, args.secure, &scheduler_flags, &[], &tell).await.map_err(report)?;
    if let Some((flag, _)) = scheduler_flags.first().and_then(|flag| flag.split_once('='))
        && started.cluster.schedulers.iter().any(|s| !started.started.contains(&s.name))
    {
        bail!("{flag} does not apply to schedulers that were running: stop the cluster with `ancho down` first");
    }
    let mut out = std::io::stdout().lock();
    let shown = args.data_dir.display();
    if started.started.is_empty() {
        writeln!(out, "the cluster in {shown} is already running")?;
    } else {
        writeln!(out, "the cluster in {shown} is up")?;
    }
    print_addresses(&started.cluster, &args.data_dir, &mut out)?;
    print_how_to_connect(&started.cluster, &mut out)?;
    writeln!(out, "stop      {} down --data-dir {shown}", program())?;
    Ok(())
}

/// The processes run in the cluster's directory, and a link may point elsewhere later.
pub(super) fn absolute_binary(path: &Path) -> anyhow::Result<PathBuf> {
    fs::canonicalize(path).with_context(|| format!("--binary {}", path.display()))
}

fn print_addresses(cluster: &ClusterFile, dir: &Path, out: &mut dyn Write) -> anyhow::Result<()> {
    for s in &cluster.schedulers {
        writeln!(
            out,
            "{:<12} Flight SQL {}   HTTP {}   metrics http://{}/metrics",
            s.name,
            cluster.flight_url(s),
            cluster.http_url(s),
            s.metrics
        )?;
        if let Some(url) = cluster.postgres_url(s) {
            writeln!(out, "{:<12} PostgreSQL {url}", "")?;
        }
    }
    for e in &cluster.executors {
        writeln!(out, "{:<12} http://{}", e.name, e.address)?;
        // The cluster knows an executor by its ID.
        let identity = fs::read(dir.join(&e.name).join("executor.json")).unwrap_or_default();
        let identity: serde_json::Value = serde_json::from_slice(&identity).unwrap_or_default();
        if let Some(id) = identity["executor_id"].as_str() {
            writeln!(out, "{:<12} ID {id}", "")?;
        }
    }
    Ok(())
}

fn print_how_to_connect(cluster: &ClusterFile, out: &mut dyn Write) -> anyhow::Result<()> {
    let Some(first) = cluster.schedulers.first() else { return Ok(()) };
    let (program, flags) = (program(), cluster.client_flags(&cluster.flight_url(first)));
    writeln!(out, "\nconnect   {program} sql {flags}")?;
    writeln!(out, "look      {program} cluster status {flags}")?;
    writeln!(out, "console   {}/", cluster.http_url(first))?;
    if let Some(secrets) = cluster.secrets() {
        writeln!(out, "log in    as admin, with the password in {}", secrets.password_file().display())?;
        writeln!(out, "trust     the CA in {}", secrets.ca().display())?;
    }
    Ok(())
}

/// Shows a log's lines as they are; the one-line form of other errors would run them together.
pub(super) fn report(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<StartFailure>() {
        Some(failure) => {
            eprintln!("error: {failure}");
            anyhow::Error::new(Reported)
        }
        None => error,
    }
}
