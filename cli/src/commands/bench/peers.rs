//! The systems that run the same queries as the cluster.
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    dataset::{Benchmark, Dataset},
    python::PythonEnv,
    runner::{ClickHouseEngine, DataFusionEngine, DuckDbEngine, SqlEngine, SuiteOptions},
    tpch::GeneratedData,
};
use anyhow::Context;
use clap::ValueEnum;

use super::{Peer, cores, suite::SuiteArgs};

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
    suite: &SuiteArgs,
    wanted: &[Peer],
    data: &GeneratedData,
    executor_dirs: &[PathBuf],
    options: &SuiteOptions,
) -> anyhow::Result<Vec<Box<dyn SqlEngine>>> {
    let cores = options.cores;
    let (duckdb, clickhouse) = (wanted.contains(&Peer::Duckdb), wanted.contains(&Peer::Clickhouse));
    let mut engines = external(suite, duckdb, clickhouse, &data.dataset(), options).await?;
    if wanted.contains(&Peer::Datafusion) {
        if !executor_dirs.is_empty() {
            let vortex = DataFusionEngine::over_cayenne(executor_dirs, data, cores).await;
            engines.push(Box::new(vortex.context("read the cluster's files in this process")?));
        }
        engines.push(Box::new(DataFusionEngine::over_parquet(data, cores).await?));
    }
    Ok(engines)
}

/// Starts DuckDB on its file beside the generated ones, which is loaded once.
pub(super) async fn start_duckdb(data: &Dataset, options: &SuiteOptions) -> anyhow::Result<DuckDbEngine> {
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await.context("prepare Python")??;
    let database = data.dir.with_added_extension("duckdb");
    DuckDbEngine::start(&python, &database, data, options.cores, Some(options.timeout)).await
}

/// Starts DuckDB on a new file in `dir`, without tables.
pub(super) async fn empty_duckdb(dir: &Path, timeout: Option<Duration>) -> anyhow::Result<DuckDbEngine> {
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await.context("prepare Python")??;
    DuckDbEngine::start(&python, &dir.join("tables.duckdb"), &no_tables(dir), cores(), timeout).await
}

/// What a peer starts with if statements make its tables.
pub(super) fn no_tables(dir: &Path) -> Dataset {
    Dataset { benchmark: Benchmark::Tpch, dir: dir.to_owned(), version: String::new(), tables: Vec::new() }
}

/// A path as a string literal.
pub(super) fn quoted(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', "''"))
}

/// Starts DuckDB and ClickHouse, each if it is wanted.
pub(super) async fn external(
    suite: &SuiteArgs,
    duckdb: bool,
    clickhouse: bool,
    data: &Dataset,
    options: &SuiteOptions,
) -> anyhow::Result<Vec<Box<dyn SqlEngine>>> {
    let mut engines: Vec<Box<dyn SqlEngine>> = Vec::new();
    if duckdb {
        let mut engine = start_duckdb(data, options).await?;
        engine.restart_with(suite.total_memory(), suite.conditions.writes).await?;
        engines.push(Box::new(engine));
    }
    if clickhouse {
        let database = data.dir.with_added_extension("clickhouse");
        let engine = ClickHouseEngine::start(&database, data, options.cores, options.timeout).await?;
        engines.push(Box::new(engine));
    }
    Ok(engines)
}
