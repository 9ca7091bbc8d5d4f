//! `ancho bench tpcds`: the 99 queries of TPC-DS, timed beside DuckDB and verified by it.
use std::{io, path::PathBuf};

use ancho_benchmarks::{
    dataset::Benchmark,
    runner::{Report, SqlEngine, run_tpcds},
    tpcds::{self, DEFAULT_BUCKETS, QUERY_COUNT},
};
use anyhow::Context;
use clap::ValueEnum;

use super::{
    peers,
    suite::{PeerArgs, SuiteArgs, bucket_count},
    working_dir,
};
use crate::tpch::bar;

/// Systems to run the same queries on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    /// DuckDB from PyPI, on its own native file
    Duckdb,
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct TpcdsArgs {
    #[command(flatten)]
    suite: SuiteArgs,
    /// Compare all rows with DuckDB's, which makes it a peer
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    compare: PeerArgs<Peer>,
    /// Partitions of each fact table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
}

/// Measures.
///
/// # Errors
/// The data cannot be generated, the cluster or DuckDB cannot be started, or a query failed.
pub(super) async fn run(args: TpcdsArgs) -> anyhow::Result<()> {
    let options = args.suite.options(Benchmark::Tpcds, QUERY_COUNT, args.verify)?;
    let dir = working_dir(args.suite.data_dir.as_deref())?;
    let data = generate(dir.join(format!("tpcds-{}", options.scale)), options.scale).await?;
    let suite = async |ancho: Box<dyn SqlEngine>, _: Vec<PathBuf>| -> anyhow::Result<Report> {
        let mut engines = vec![ancho];
        if args.verify || args.compare.peers.contains(&Peer::Duckdb) {
            engines.push(Box::new(peers::duckdb(&data.dataset(), &dir, &options).await?));
        }
        run_tpcds(&data.queries, &mut engines, &options, &mut io::stdout()).await
    };
    args.suite.measure(&dir, &data.dataset_for(&options.queries), args.buckets, suite).await
}

async fn generate(dir: PathBuf, scale: f64) -> anyhow::Result<tpcds::GeneratedData> {
    let progress = bar(1, "generating TPC-DS");
    let data = tokio::task::spawn_blocking(move || tpcds::generate(&dir, scale)).await;
    progress.finish_and_clear();
    data.context("the generator ended early")?
}
