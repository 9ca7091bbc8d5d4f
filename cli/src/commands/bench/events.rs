//! `ancho bench events`: event analytics over a fact table in time order, timed beside DuckDB and verified by it.
use std::path::PathBuf;

use ancho_benchmarks::{
    dataset::Benchmark,
    events::{self, DEFAULT_BUCKETS, Suite},
    runner::Workload,
};
use anyhow::Context;

use super::{
    peers::{self, External},
    suite::{PeerArgs, SuiteArgs, Tables, bucket_count},
    working_dir,
};
use crate::tpch::bar;

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The tables and queries
    #[arg(long = "suite", value_name = "NAME", value_enum, default_value = "shop")]
    name: SuiteName,
    #[command(flatten)]
    suite: SuiteArgs,
    /// Compare all rows with DuckDB's, which makes it a peer
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    compare: PeerArgs<External>,
    /// Partitions of the fact table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum SuiteName {
    /// Queries 1 to 20, on a web shop's events and three dimensions
    Shop,
    /// Queries 101 to 130, on page views with 100 columns
    Web,
    /// Queries 201 to 232, on a log of requests
    Log,
}

/// Measures.
///
/// # Errors
/// The data cannot be generated, the cluster or a peer cannot be started, or a query failed.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let (suite, prefix) = match args.name {
        SuiteName::Shop => (Suite::Shop, "events"),
        SuiteName::Web => (Suite::Web, "events-web"),
        SuiteName::Log => (Suite::Log, "events-log"),
    };
    let queries = suite.queries();
    let numbers = queries[0].number..=queries[queries.len() - 1].number;
    let scales = args.suite.options(Benchmark::Events, numbers, args.verify)?;
    let duckdb = args.verify || args.suite.chart.is_some() || args.compare.peers.contains(&External::Duckdb);
    let clickhouse = args.compare.peers.contains(&External::Clickhouse);
    args.suite.check_peers(clickhouse)?;
    let dir = working_dir(args.suite.data_dir.as_deref())?;
    let mut outcomes = Vec::new();
    for options in &scales {
        let (folder, scale) = (dir.join(format!("{prefix}-{}", options.scale)), options.scale);
        let progress = bar(1, "generating events");
        let data = tokio::task::spawn_blocking(move || events::generate(suite, &folder, scale)).await;
        progress.finish_and_clear();
        let data = data.context("the generator ended early")??;
        let start_peers =
            async |_: Vec<PathBuf>| peers::external(&args.suite, duckdb, clickhouse, &data, options).await;
        outcomes.push(
            args.suite
                .measure(&dir, Tables::Files(&data), args.buckets, Workload::Events, options, start_peers)
                .await?,
        );
    }
    args.suite.conclude(Benchmark::Events, &outcomes)
}
