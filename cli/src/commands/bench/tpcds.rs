//! `ancho bench tpcds`: the 99 queries of TPC-DS, timed beside DuckDB and verified by it.
use std::path::PathBuf;

use ancho_benchmarks::{
    dataset::Benchmark,
    runner::Workload,
    tpcds::{self, DEFAULT_BUCKETS, QUERY_COUNT},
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
pub struct TpcdsArgs {
    #[command(flatten)]
    suite: SuiteArgs,
    /// Compare all rows with DuckDB's, which makes it a peer
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    compare: PeerArgs<External>,
    /// Partitions of each fact table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
}

/// Measures.
///
/// # Errors
/// The data cannot be generated, the cluster or a peer cannot be started, or a query failed.
pub(super) async fn run(args: TpcdsArgs) -> anyhow::Result<()> {
    let scales = args.suite.options(Benchmark::Tpcds, 1..=QUERY_COUNT, args.verify)?;
    let duckdb = args.verify || args.suite.chart.is_some() || args.compare.peers.contains(&External::Duckdb);
    let clickhouse = args.compare.peers.contains(&External::Clickhouse);
    args.suite.check_peers(clickhouse)?;
    let dir = working_dir(args.suite.data_dir.as_deref())?;
    let mut outcomes = Vec::new();
    for options in &scales {
        let data = generate(dir.join(format!("tpcds-{}", options.scale)), options.scale).await?;
        let (all, workload) = (data.dataset(), Workload::Tpcds(&data.queries));
        // A later run may pick other queries.
        let needed = if args.suite.conditions.reuse { all.clone() } else { data.dataset_for(&options.queries) };
        let start_peers = async |_: Vec<PathBuf>| peers::external(&args.suite, duckdb, clickhouse, &all, options).await;
        outcomes.push(
            args.suite.measure(&dir, Tables::Files(&needed), args.buckets, workload, options, start_peers).await?,
        );
    }
    args.suite.conclude(Benchmark::Tpcds, &outcomes)
}

async fn generate(dir: PathBuf, scale: f64) -> anyhow::Result<tpcds::GeneratedData> {
    let progress = bar(1, "generating TPC-DS");
    let data = tokio::task::spawn_blocking(move || tpcds::generate(&dir, scale)).await;
    progress.finish_and_clear();
    data.context("the generator ended early")?
}
