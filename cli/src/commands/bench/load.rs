//! `ancho bench load`: `lineitem` from Parquet files and from one CSV file, beside DuckDB.
use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    time::Instant,
};

use ancho_benchmarks::{
    load::{Checksum, FileFormat, FormatReport, Input, LoadReport, ProcessMemory, load_in_duckdb},
    python::PythonEnv,
    resident::peak_resident_bytes,
    runner::FlightSqlEngine,
    tpch::{DEFAULT_BUCKETS, Table},
};
use anyhow::{Context, ensure};
use clap::ValueEnum;

use super::{Cluster, OutputArgs, conditions::program, cores, import, suite::bucket_count, with_processes};
use crate::{
    apply,
    connection::Connection,
    local::{ClusterFile, UpOptions},
    tpch,
    values::{bytes, scale},
};

/// The scheduler's `--memory`: it inspects the files and reads no rows.
const SCHEDULER_MEMORY: u64 = 2 << 30;

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Scale factor of the table `lineitem`: 1 is 6 million rows
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    scale: f64,
    /// Executors of the cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    executors: u16,
    /// The `--memory` of each executor
    #[arg(long, value_name = "SIZE", default_value = "4GiB", value_parser = bytes)]
    memory: u64,
    /// Partitions of the table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
    /// Systems that load the same files
    #[arg(long, value_name = "LIST", value_enum, value_delimiter = ',')]
    peers: Vec<Peer>,
    /// Formats to load
    #[arg(long, value_name = "LIST", value_enum, value_delimiter = ',', default_value = "parquet,csv")]
    formats: Vec<Format>,
    /// Loads of each format; the median time counts
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeat: u32,
    /// Measure `ancho import` of all TPC-H tables and CREATE TABLE AS instead, with stored sizes; makes DuckDB a peer
    #[arg(long, conflicts_with_all = ["buckets", "formats"])]
    import: bool,
    /// The binary of the cluster's nodes and of `ancho import`; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

impl Args {
    fn cluster(&self, dir: &Path) -> anyhow::Result<UpOptions> {
        let cluster = Cluster { dir, executors: usize::from(self.executors), streams: None, keep: false };
        Ok(UpOptions { program: Some(program(self.binary.as_deref())?), ..cluster.options() })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    /// DuckDB from PyPI, into its own database file
    Duckdb,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// Four Parquet files
    Parquet,
    /// One uncompressed CSV file
    Csv,
}

/// Measures.
///
/// # Errors
/// A load failed, or two loads hold different rows.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let dir = args.output.dir()?;
    let data = tpch::generate(&dir.join(format!("tpch-{}", args.scale)), args.scale).await?;
    if args.import {
        let (up, tables) = (args.cluster(&dir)?, data.dataset());
        return Box::pin(import::run(&up, args.memory, &tables, args.repeat, &args.output)).await;
    }
    let python = if args.peers.contains(&Peer::Duckdb) {
        Some(tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await.context("prepare Python")??)
    } else {
        None
    };
    let (rows, executors) = (data.row_count(Table::Lineitem), usize::from(args.executors));
    let mut report = LoadReport { scale: args.scale, cores: cores(), executors, formats: Vec::new() };
    let mut out = io::stdout();
    writeln!(out, "lineitem at scale {}, {} cores, {executors} executors", args.scale, report.cores)?;
    let mut first: Option<Checksum> = None;
    let mut verify = |engine: &str, format: FileFormat, found: Checksum| -> anyhow::Result<()> {
        let loaded = format!("{engine} loaded {} rows from {}", found.rows(), format.name());
        ensure!(found.rows() == rows, "{loaded}, and the files hold {rows}");
        let expected = first.get_or_insert_with(|| found.clone());
        ensure!(found == *expected, "{loaded} with {found:?}, and Ancho's first load has {expected:?}");
        Ok(())
    };
    for format in &args.formats {
        let format = match format {
            Format::Parquet => FileFormat::Parquet,
            Format::Csv => FileFormat::Csv,
        };
        let data = data.clone();
        let input = tokio::task::spawn_blocking(move || Input::prepare(&data, format)).await.context("write CSV")??;
        let mut measured = FormatReport::new(format, rows);
        for _ in 0..args.repeat {
            let (seconds, memory, checksum) = load_in_ancho(&args, &dir, &input).await?;
            verify("Ancho", format, checksum)?;
            measured.add_ancho(seconds, memory);
            if let Some(python) = &python {
                let database = tempfile::tempdir_in(&dir).context("create a directory for DuckDB")?;
                let (seconds, checksum) = load_in_duckdb(python, &input, database.path(), report.cores).await?;
                verify("DuckDB", format, checksum)?;
                measured.duckdb_seconds.push(seconds);
            }
        }
        write!(out, "{measured}")?;
        report.formats.push(measured);
    }
    writeln!(out, "load: all row counts and checksums are equal")?;
    args.output.write(&report)
}

/// Each load has a new cluster: its peak memory is this load's, and no background work runs beside the peer.
async fn load_in_ancho(args: &Args, dir: &Path, input: &Input) -> anyhow::Result<(f64, Vec<ProcessMemory>, Checksum)> {
    let up = args.cluster(dir)?;
    let flag = |memory: u64| ["--memory".to_owned(), memory.to_string()];
    with_processes(&up, false, &flag(SCHEDULER_MEMORY), &flag(args.memory), async |url: String, _: Vec<PathBuf>| {
        let mut connection = Connection::open(&url).await?;
        let spec = input.spec(args.buckets);
        let start = Instant::now();
        let reply = apply::send(&mut connection, &spec).await?;
        let seconds = start.elapsed().as_secs_f64();
        if let Some(failure) = reply.failures().next() {
            return Err(anyhow::Error::from(failure));
        }
        let memory = peak_memory(&up.data_dir, args.memory)?;
        let checksum = Checksum::of(&mut FlightSqlEngine::connect("ancho", &url).await?).await?;
        Ok((seconds, memory, checksum))
    })
    .await
}

fn peak_memory(cluster_dir: &Path, executor_memory: u64) -> anyhow::Result<Vec<ProcessMemory>> {
    let cluster = ClusterFile::read(cluster_dir)?.context("the cluster has no cluster.json")?;
    let schedulers = cluster.schedulers.into_iter().map(|s| (s.name, s.process.pid, SCHEDULER_MEMORY));
    let executors = cluster.executors.into_iter().map(|e| (e.name, e.process.pid, executor_memory));
    let memory = schedulers.chain(executors).map(|(name, pid, limit_bytes)| ProcessMemory {
        name,
        peak_bytes: pid.and_then(peak_resident_bytes),
        limit_bytes,
    });
    Ok(memory.collect())
}
