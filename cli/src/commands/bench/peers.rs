//! The systems that run the same queries as the cluster.
use std::path::{Path, PathBuf};

use ancho_benchmarks::{
    dataset::Dataset,
    python::PythonEnv,
    runner::{DataFusionEngine, DuckDbEngine, SqlEngine, SuiteOptions},
    tpch::GeneratedData,
};
use anyhow::Context;

use super::Peer;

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
    let mut engines: Vec<Box<dyn SqlEngine>> = Vec::new();
    if wanted.contains(&Peer::Duckdb) {
        engines.push(Box::new(duckdb(&data.dataset(), dir, options).await?));
    }
    if wanted.contains(&Peer::Datafusion) {
        if !executor_dirs.is_empty() {
            let vortex = DataFusionEngine::over_cayenne(executor_dirs, data, cores).await;
            engines.push(Box::new(vortex.context("read the cluster's files in this process")?));
        }
        engines.push(Box::new(DataFusionEngine::over_parquet(data, cores).await?));
    }
    Ok(engines)
}

pub(super) async fn duckdb(data: &Dataset, dir: &Path, options: &SuiteOptions) -> anyhow::Result<DuckDbEngine> {
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await.context("prepare Python")??;
    let database = dir.join(format!("{}-{}.duckdb", data.benchmark.name(), options.scale));
    DuckDbEngine::start_with(&python, &database, data, options.cores, Some(options.timeout)).await
}
