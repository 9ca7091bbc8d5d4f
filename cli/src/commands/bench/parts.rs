//! `ancho bench tpch --parts`: the disk holds one part of the generated files, and one engine's tables.
use std::path::{Path, PathBuf};

use ancho_benchmarks::{
    dataset::{Benchmark, Dataset, DatasetTable},
    runner::{DuckDbEngine, SqlEngine, SuiteOptions, Workload, record},
    tpch::{Table, parquet::write_part, schema::create_table_sql},
};
use anyhow::{Context, ensure};
use tempfile::TempDir;

use super::{
    engine::ClusterEngine,
    import::import,
    peers::{empty_duckdb, quoted},
    settle::settle,
    suite::{Outcome, SuiteArgs, Tables},
    until_signal,
};
use crate::{connection::Connection, tpch::check_rows};

/// Files of each large table in a part, which are generated in parallel.
const FILES: u32 = 4;

/// TPC-H at one scale, which is generated anew for each engine.
pub(super) struct Parts {
    /// Its directory does not exist, and the rows of `lineitem` are an estimate.
    pub(super) data: Dataset,
    work_dir: PathBuf,
    scale: f64,
    count: u32,
}

/// Runs the suite on DuckDB if it is wanted, removes its file, and then runs it on the cluster.
pub(super) async fn measure(
    suite: &SuiteArgs,
    dir: &Path,
    count: u32,
    buckets: u32,
    with_duckdb: bool,
    options: &SuiteOptions,
) -> anyhow::Result<Outcome> {
    let parts = Parts::new(dir, options.scale, count);
    let mut peers = Vec::new();
    if with_duckdb {
        peers.push(until_signal(parts.record_duckdb(suite, options)).await?);
        println!();
    }
    let start_peers = async |_: Vec<PathBuf>| anyhow::Ok(peers);
    suite.measure(dir, Tables::Parts(&parts), buckets, Workload::Tpch, options, start_peers).await
}

impl Parts {
    fn new(dir: &Path, scale: f64, count: u32) -> Self {
        let tables = Table::ALL.map(|table| DatasetTable {
            name: table.name().to_owned(),
            rows: table.estimated_rows(scale),
            bucket_column: table.bucket_column(),
        });
        let data = Dataset {
            benchmark: Benchmark::Tpch,
            dir: dir.join(format!("tpch-{scale}-parts-{count}")),
            version: format!("scale {scale}, appended in {count} parts"),
            tables: tables.into(),
        };
        Self { data, work_dir: dir.to_owned(), scale, count }
    }

    /// The files of a part, counted from 1, and the tables that have rows in it.
    async fn generate(&self, part: u32) -> anyhow::Result<(TempDir, Vec<(String, u64)>)> {
        eprintln!("part {part} of {}", self.count);
        let files = tempfile::tempdir_in(&self.work_dir).context("create a directory for a part")?;
        let (dir, scale, count) = (files.path().to_owned(), self.scale, self.count);
        let rows = tokio::task::spawn_blocking(move || write_part(&dir, scale, part, count, FILES)).await??;
        Ok((files, rows.into_iter().collect()))
    }

    /// Creates the tables, imports each part with `program`, and waits for compaction.
    pub(super) async fn append(
        &self,
        cluster: &mut ClusterEngine,
        program: &Path,
        url: &str,
        buckets: u32,
    ) -> anyhow::Result<()> {
        for table in Table::ALL {
            cluster.run_update(&create_table_sql(table, buckets)).await?;
        }
        let mut appended = self.data.clone();
        for table in &mut appended.tables {
            table.rows = 0;
        }
        for part in 1..=self.count {
            let (files, tables) = self.generate(part).await?;
            for (name, rows) in tables {
                import(program, url, files.path(), &name, &[]).await?;
                let table = appended.tables.iter_mut().find(|table| table.name == name);
                table.with_context(|| format!("{name} is no TPC-H table"))?.rows += rows;
            }
        }
        check_rows(&mut Connection::open(url).await?, &appended).await?;
        settle(url, &cluster.pids()).await
    }

    /// Returns an engine that repeats DuckDB's answers and times.
    async fn record_duckdb(&self, suite: &SuiteArgs, options: &SuiteOptions) -> anyhow::Result<Box<dyn SqlEngine>> {
        let scratch = tempfile::tempdir_in(&self.work_dir).context("create a directory for DuckDB")?;
        let mut duckdb = empty_duckdb(scratch.path(), Some(options.timeout)).await?;
        self.append_to_duckdb(&mut duckdb).await?;
        duckdb.restart_with(suite.total_memory(), false).await?;
        let [recorder, replay] = record(Box::new(duckdb))?;
        let (mut engines, alone) = ([recorder], SuiteOptions { verify: false, ..options.clone() });
        suite.run(&self.data, Workload::Tpch, &mut engines, &alone).await?;
        Ok(replay)
    }

    async fn append_to_duckdb(&self, duckdb: &mut DuckDbEngine) -> anyhow::Result<()> {
        for part in 1..=self.count {
            let (files, tables) = self.generate(part).await?;
            for (name, rows) in tables {
                let source = format!("FROM read_parquet({})", quoted(&files.path().join(&name).join("*.parquet")));
                let script =
                    format!("CREATE TABLE IF NOT EXISTS {name} AS {source} LIMIT 0; INSERT INTO {name} {source}");
                let inserted = duckdb.run_update(&script).await?;
                ensure!(u64::try_from(inserted) == Ok(rows), "DuckDB took {inserted} of {rows} rows of {name}");
            }
        }
        Ok(())
    }
}
