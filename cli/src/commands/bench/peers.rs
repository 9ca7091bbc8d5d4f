//! The systems that run the same queries as the cluster.
use std::path::{Path, PathBuf};

use ancho_benchmarks::{
    dataset::Dataset,
    python::PythonEnv,
    runner::{ClickHouseEngine, DataFusionEngine, DuckDbEngine, SqlEngine, SuiteOptions},
    tpch::GeneratedData,
};
use anyhow::Context;
use clap::ValueEnum;

use super::Peer;

/// The systems that run every benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum External {
    /// DuckDB from PyPI, on its own native file
    Duckdb,
    /// ClickHouse from PyPI (chdb), on its own MergeTree tables
    Clickhouse,
}

/// Starts the peers. The one whose answers serve as a measure (DataFusion over Parquet) comes last. `executor_dirs`
/// are the data directories of the cluster's executors, where they are on this machine.
pub(super) async fn start(
    wanted: &[Peer],
    data: &GeneratedData,
    dir: &Path,
    executor_dirs: &[PathBuf],
    options: &SuiteOptions,
) -> anyhow::Result<Vec<Box<dyn SqlEngine>>> {
    let cores = options.cores;
    let (duckdb, clickhouse) = (wanted.contains(&Peer::Duckdb), wanted.contains(&Peer::Clickhouse));
    let mut engines = external(duckdb, clickhouse, &data.dataset(), dir, options).await?;
    if wanted.contains(&Peer::Datafusion) {
        if !executor_dirs.is_empty() {
            let vortex = DataFusionEngine::over_cayenne(executor_dirs, data, cores).await;
            engines.push(Box::new(vortex.context("read the cluster's files in this process")?));
        }
        engines.push(Box::new(DataFusionEngine::over_parquet(data, cores).await?));
    }
    Ok(engines)
}

/// Starts DuckDB and ClickHouse, each if it is wanted.
pub(super) async fn external(
    duckdb: bool,
    clickhouse: bool,
    data: &Dataset,
    dir: &Path,
    options: &SuiteOptions,
) -> anyhow::Result<Vec<Box<dyn SqlEngine>>> {
    let database = |engine: &str| dir.join(format!("{}-{}.{engine}", data.benchmark.name(), options.scale));
    let (cores, timeout) = (options.cores, options.timeout);
    let mut engines: Vec<Box<dyn SqlEngine>> = Vec::new();
    if duckdb {
        let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await.context("prepare Python")??;
        let engine = DuckDbEngine::start_with(&python, &database("duckdb"), data, cores, Some(timeout)).await?;
        engines.push(Box::new(engine));
    }
    if clickhouse {
        let engine = ClickHouseEngine::start(&database("clickhouse"), data, cores, timeout).await?;
        engines.push(Box::new(engine));
    }
    Ok(engines)
}
