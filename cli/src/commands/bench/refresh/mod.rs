//! `ancho bench refresh`: the copy of a PostgreSQL table, the lag of its changes, and appends with nothing new.
mod append;
mod copy;
mod stream;

use std::{
    io::{self, Write},
    net::{Ipv4Addr, TcpListener},
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    measure::Measure,
    postgres::{Server, programs},
    refresh::{DatabaseFigures, Orders, RefreshReport},
    tpch::DEFAULT_BUCKETS,
};
use anyhow::bail;

use super::{Cluster, OutputArgs, cores, suite::bucket_count};
use crate::{
    apply,
    commands::server::stop_signal,
    connection::Connection,
    values::{duration, scale},
};

/// No checkpoint may fall into one side's turn only.
const SETTINGS: &str = "max_wal_size = 4GB\ncheckpoint_timeout = 1h\n";

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Size of the table: 1 is 3 million rows, and 5 million for the largest transaction
    #[arg(long, value_name = "S", default_value = "1", value_parser = scale)]
    scale: f64,
    /// Executors of the cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    executors: u16,
    /// Partitions of the table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
    /// Rounds of initial copies; the median time counts
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeat: u32,
    /// Rows to insert, update or delete per second
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    rate: u32,
    /// How long to change rows
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
    duration: Duration,
    /// Tables that share the rows and the changes in a second run
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=500))]
    tables: u32,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(serde::Serialize)]
struct Report {
    #[serde(flatten)]
    report: RefreshReport,
    database: DatabaseFigures,
}

/// Measures.
///
/// # Errors
/// PostgreSQL or a cluster fails, a dataset differs from its source, or an append reads files needlessly.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    if !cfg!(feature = "postgres") {
        bail!("this build has no PostgreSQL connector; use a release build (`make bench-refresh`)");
    }
    let dir = args.output.dir()?;
    let cluster = Cluster { dir: &dir, executors: usize::from(args.executors), streams: None, keep: false };
    let orders = unless_stopped(start_source(args.scale)).await?;
    let (rows, cores, executors) = (orders.rows, cores(), cluster.executors);
    let mut out = io::stdout();
    writeln!(out, "{rows} rows, {cores} cores, {executors} executors; Ancho, what it is compared with, ratio, aim")?;

    let copy = copy::measure(&args, &cluster, &orders).await?;
    let mut measures = print(copy.measures())?;
    let stream = stream::measure(&args, &cluster, &orders).await?;
    measures.extend(print(stream.measures())?);
    let database = stream::measure_database(&args, &cluster, &orders).await?;
    measures.extend(print(database.measures())?);
    drop(orders);
    let appends_without_reads = append::check(&cluster).await?;
    for format in &appends_without_reads {
        writeln!(out, "append with nothing new, {}: no data file read", format.name())?;
    }
    writeln!(out, "refresh: all row counts and checksums are equal")?;

    let report = RefreshReport { scale: args.scale, cores, executors, copy, stream, appends_without_reads, measures };
    args.output.write(&Report { report, database })
}

async fn start_source(scale: f64) -> anyhow::Result<Orders> {
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
    // Nothing else runs yet, so this may block.
    let mut server = Server::create(programs()?, port, SETTINGS)?;
    server.restart().await?;
    Orders::create(server, scale).await
}

/// For work outside of a cluster: a signal becomes an error, so that the server is stopped and its data removed.
async fn unless_stopped<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::select! {
        biased;
        signal = stop_signal() => bail!("stopped by {} before the end", signal?),
        result = work => result,
    }
}

/// Applies a spec, and gives the seconds that it took.
async fn apply_timed(connection: &mut Connection, spec: &str) -> anyhow::Result<f64> {
    let start = Instant::now();
    let reply = apply::send(connection, spec).await?;
    let seconds = start.elapsed().as_secs_f64();
    let failure = reply.failures().next();
    failure.map_or(Ok(seconds), |failure| Err(failure.into()))
}

fn print(measures: Vec<Measure>) -> io::Result<Vec<Measure>> {
    for measure in &measures {
        writeln!(io::stdout(), "{}", measure.line())?;
    }
    Ok(measures)
}
