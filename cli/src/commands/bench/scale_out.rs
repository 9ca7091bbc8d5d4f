//! `ancho bench scale-out`: the CPU time of TPC-H on clusters of several sizes.
use std::{
    io::{self, Write},
    path::PathBuf,
    time::Duration,
};

use ancho_benchmarks::{
    dataset::Benchmark,
    runner::{FlightSqlEngine, SuiteOptions},
    scale_out::{ScaleOut, cpu_seconds},
    tpch::{DEFAULT_BUCKETS, QUERIES},
};

use super::{
    Cluster, OutputArgs, cores, nodes,
    suite::{bucket_count, query_numbers, write_file},
    with_cluster,
};
use crate::{
    connection, tpch,
    values::{duration, scale},
};

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Scale factor: 1 is 1 GB of raw data
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    scale: f64,
    /// Executors of each cluster to start; the first cluster's CPU time is divided by the last one's
    #[arg(
        long,
        value_name = "N,…",
        value_delimiter = ',',
        default_value = "1,2,4,8",
        value_parser = clap::value_parser!(u16).range(1..=64)
    )]
    executors: Vec<u16>,
    /// Numbers of the queries to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "N,…")]
    queries: Vec<usize>,
    /// Runs per query before the timed ones
    #[arg(long, value_name = "W", default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=1000))]
    warmup: u16,
    /// Timed runs per query
    #[arg(long, value_name = "R", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=1000))]
    repeat: u16,
    /// Longest time for one run of a query; then the benchmark fails
    #[arg(long, value_name = "TIME", default_value = "600s", value_parser = duration)]
    timeout: Duration,
    /// Partitions of each large table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
    /// Streams per task of each executor, the same in every cluster
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    streams: u32,
    #[command(flatten)]
    output: OutputArgs,
}

/// Measures.
///
/// # Errors
/// A cluster cannot be started or loaded, a query failed, or two clusters gave different rows.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let mut measurement = ScaleOut::new(SuiteOptions {
        warmup: usize::from(args.warmup),
        repeat: usize::from(args.repeat),
        queries: query_numbers(Benchmark::Tpch, &args.queries, 1..=QUERIES.len())?,
        timeout: args.timeout,
        ..SuiteOptions::new(args.scale, cores())
    });
    let dir = args.output.dir()?;
    let data = tpch::generate(&dir.join(format!("tpch-{}", args.scale)), args.scale).await?;
    for executors in args.executors.iter().copied().map(usize::from) {
        eprintln!("measuring a cluster of size {executors}");
        let cluster = Cluster { dir: &dir, executors, streams: Some(args.streams), keep: false };
        let measure = async |url: String, _: Vec<PathBuf>| -> anyhow::Result<()> {
            tpch::load(&url, &data, args.buckets).await?;
            let nodes = nodes(&cluster.options().data_dir)?;
            let clocks = || nodes.iter().map(|(_, pid)| cpu_seconds(*pid)).collect::<anyhow::Result<Vec<f64>>>();
            let mut engine = FlightSqlEngine::from_channel("ancho", connection::channel(&url).await?);
            measurement.add(executors, &mut engine, clocks).await
        };
        with_cluster(&cluster, measure).await?;
    }
    write!(io::stdout(), "{}", measurement.report())?;
    if let Some(file) = &args.output.json {
        write_file(file, &(measurement.report().to_json()? + "\n"))?;
    }
    Ok(())
}
