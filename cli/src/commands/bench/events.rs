//! `ancho bench events`: event analytics over a fact table in time order, timed beside DuckDB and verified by it.
use std::path::PathBuf;

use ancho_benchmarks::{
    dataset::Benchmark,
    events::{self, DEFAULT_BUCKETS, QUERIES},
    runner::Workload,
};
use anyhow::Context;

use super::{
    peers::{self, External},
    suite::{PeerArgs, SuiteArgs, bucket_count},
    working_dir,
};
use crate::tpch::bar;

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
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

/// Measures.
///
/// # Errors
/// The data cannot be generated, the cluster or a peer cannot be started, or a query failed.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let options = args.suite.options(Benchmark::Events, QUERIES.len(), args.verify)?;
    let dir = working_dir(args.suite.data_dir.as_deref())?;
    let (folder, scale) = (dir.join(format!("events-{}", options.scale)), options.scale);
    let progress = bar(1, "generating events");
    let data = tokio::task::spawn_blocking(move || events::generate(&folder, scale)).await;
    progress.finish_and_clear();
    let data = data.context("the generator ended early")??;

    let duckdb = args.verify || args.suite.chart.is_some() || args.compare.peers.contains(&External::Duckdb);
    let clickhouse = args.compare.peers.contains(&External::Clickhouse);
    let start_peers = async |_: Vec<PathBuf>| peers::external(duckdb, clickhouse, &data, &dir, &options).await;
    args.suite.measure(&dir, &data, args.buckets, Workload::Events, &options, start_peers).await
}
