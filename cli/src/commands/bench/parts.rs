//! `ancho bench tpch --parts`: the disk holds one part of the generated files, and one engine's tables.
use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    dataset::{Benchmark, Dataset, DatasetTable},
    outln,
    runner::{DuckDbEngine, SqlEngine, SuiteOptions, Workload, record, stored_bytes},
    tpch::{Table, parquet::write_part, schema::create_table_sql},
};
use ancho_core::disk::Disk;
use ancho_exec::plan::host::VERSION_RETENTION;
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
/// About what an engine's tables, or the generated files, take for each unit of the scale.
const BYTES_PER_SCALE: f64 = 0.3e9;
/// Executors look for expired versions more often than this.
const SWEEP: Duration = Duration::from_secs(30);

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
    // A kept cluster has taken its room already.
    if with_duckdb || !suite.conditions.reuse {
        parts.check_room()?;
    }
    let mut peers = Vec::new();
    if with_duckdb {
        peers.push(until_signal(parts.record_duckdb(suite, options)).await?);
        outln!();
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

    fn free_bytes(&self) -> anyhow::Result<u64> {
        let disk = Disk::of(&self.work_dir, 0).with_context(|| format!("measure {}", self.work_dir.display()))?;
        Ok(disk.free_bytes)
    }

    /// Refuses a disk that cannot hold one engine's tables and one part.
    fn check_room(&self) -> anyhow::Result<()> {
        let needed = self.scale * BYTES_PER_SCALE * (1.0 + 1.0 / f64::from(self.count));
        let free = self.free_bytes()? as f64;
        ensure!(
            free >= needed,
            "scale {} in {} parts needs about {:.1} GB, and {} has {:.1} GB free",
            self.scale,
            self.count,
            needed / 1e9,
            self.work_dir.display(),
            free / 1e9
        );
        Ok(())
    }

    /// Files that compaction has replaced stay while former versions do. Waits for their removal until the free space is so
    /// many `times` theirs.
    async fn make_room(&self, cluster: &ClusterEngine, url: &str, times: u64) -> anyhow::Result<()> {
        let status = Connection::open(url).await?.cluster_status().await?;
        let live: u64 = status.tables.iter().map(|table| table.bytes).sum();
        let started = Instant::now();
        while started.elapsed() < VERSION_RETENTION + SWEEP {
            let replaced = stored_bytes(cluster)?.saturating_sub(live);
            if replaced.saturating_mul(times) <= self.free_bytes()? {
                break;
            }
            eprintln!("waiting for the removal of {} MiB of replaced files", replaced >> 20);
            tokio::time::sleep(SWEEP).await;
        }
        Ok(())
    }

    /// The files of a part, counted from 1, and the tables that have rows in it.
    async fn generate(&self, part: u32) -> anyhow::Result<(TempDir, Vec<(String, u64)>)> {
        eprintln!("part {part} of {}", self.count);
        let files = tempfile::tempdir_in(&self.work_dir).context("create a directory for a part")?;
        let (dir, scale, count) = (files.path().to_owned(), self.scale, self.count);
        let rows = tokio::task::spawn_blocking(move || write_part(&dir, scale, part, count, FILES)).await??;
        Ok((files, rows.into_iter().collect()))
    }

    /// Creates the tables, imports each part with `program`, and waits for compaction and for room on the disk.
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
            self.make_room(cluster, url, 1).await?;
            let (files, tables) = self.generate(part).await?;
            for (name, rows) in tables {
                import(program, url, files.path(), &name, &[]).await?;
                let table = appended.tables.iter_mut().find(|table| table.name == name);
                table.with_context(|| format!("{name} is no TPC-H table"))?.rows += rows;
            }
        }
        check_rows(&mut Connection::open(url).await?, &appended).await?;
        settle(url, &cluster.pids()).await?;
        // The queries need the room for their spills.
        self.make_room(cluster, url, 10).await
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_that_the_disk_cannot_hold_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        Parts::new(dir.path(), 0.001, 2).check_room().expect("room");
        let error = Parts::new(dir.path(), 1e8, 2).check_room().expect_err("no room").to_string();
        assert!(error.contains("in 2 parts needs about 45000000.0 GB"), "{error}");
    }
}
