//! The sections on JSON documents: their queries, and their size and load time.
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    clients::ROUNDS,
    compare::{RowSet, diff},
    findings::{Findings, percentile},
    pipeline::documents::{CREATE_DOCUMENTS, CREATE_IN_CLICKHOUSE, DOCUMENTS, Engines, PLAIN, checksum, generate},
    runner::{ClickHouseEngine, DuckDbEngine, SqlEngine, stored_bytes},
};
use anyhow::Context;
use tempfile::TempDir;

use super::Setup;
use crate::commands::bench::{
    MB, cores,
    engine::ClusterEngine,
    import::import,
    peers::{empty_duckdb, no_tables, quoted},
    settle::settle,
    until_signal,
};

/// Of one statement in ClickHouse.
const TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// The generated files, and DuckDB with a view of each.
struct Files {
    duckdb: DuckDbEngine,
    checksum: RowSet,
    dir: TempDir,
}

impl Files {
    async fn generate(setup: &Setup<'_>) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir_in(&setup.dir).context("create a directory for the documents")?;
        for table in [PLAIN, DOCUMENTS] {
            fs::create_dir(dir.path().join(table)).context("create a directory for the documents")?;
        }
        let [plain, documents] = [PLAIN, DOCUMENTS].map(|table| quoted(&file(dir.path(), table)));
        let mut duckdb = empty_duckdb(dir.path(), None).await?;
        duckdb.run_update(&generate(setup.args.documents, &plain, &documents)).await?;
        let checksum = checksum(&mut duckdb).await?;
        Ok(Self { duckdb, checksum, dir })
    }

    /// Imports the documents, checks them, and returns the seconds of the import.
    async fn load(&self, program: &Path, ancho: &mut ClusterEngine, url: &str) -> anyhow::Result<f64> {
        ancho.run_update(CREATE_DOCUMENTS).await?;
        let started = Instant::now();
        import(program, url, self.dir.path(), DOCUMENTS, &[]).await?;
        let seconds = started.elapsed().as_secs_f64();
        diff(&self.checksum, &checksum(ancho).await?).context("the documents differ from those of the file")?;
        Ok(seconds)
    }

    async fn clickhouse(&self, memory: u64) -> anyhow::Result<ClickHouseEngine> {
        let dir = self.dir.path();
        let mut engine = ClickHouseEngine::start(&dir.join("clickhouse"), &no_tables(dir), cores(), TIMEOUT).await?;
        let source = quoted(&file(dir, DOCUMENTS));
        engine.run_update(CREATE_IN_CLICKHOUSE).await?;
        // One thread keeps the order of the rows. Merging now keeps background merges out of the timed runs.
        let insert = format!("INSERT INTO {DOCUMENTS} SELECT * FROM file({source}, Parquet) SETTINGS max_threads = 1");
        engine.run_update(&insert).await?;
        engine.run_update(&format!("OPTIMIZE TABLE {DOCUMENTS} FINAL")).await?;
        engine.restart_processes().await?;
        engine.run_update(&format!("SET max_memory_usage = {memory}")).await?;
        Ok(engine)
    }
}

fn file(dir: &Path, table: &str) -> PathBuf {
    dir.join(table).join("rows.parquet")
}

pub(super) async fn paths(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let args = setup.args;
    let measure = async |mut ancho: ClusterEngine, url: String| -> anyhow::Result<()> {
        let mut files = Files::generate(setup).await?;
        let clickhouse = files.clickhouse(args.memory.saturating_mul(u64::from(args.executors))).await;
        let mut clickhouse = clickhouse.context("load the documents into ClickHouse")?;
        files.load(&setup.program, &mut ancho, &url).await?;
        import(&setup.program, &url, files.dir.path(), PLAIN, &[]).await?;
        settle(&url, &ancho.pids()).await?;
        // The load must not warm a cache.
        ancho.restart_processes().await?;
        let mut engines = Engines { ancho: &mut ancho, clickhouse: &mut clickhouse, duckdb: &mut files.duckdb };
        engines.measure(args.repeat, findings).await
    };
    setup.on_cluster(&setup.program, measure).await
}

/// The binaries take turns, each time on a new cluster.
pub(super) async fn load(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    if setup.baseline.is_none() {
        findings.note("without --baseline, the size and the load time are compared with nothing".to_owned());
    }
    let files = until_signal(Files::generate(setup)).await?;
    let (mut seconds, mut megabytes) = ([vec![], vec![]], [vec![], vec![]]);
    for _ in 0..ROUNDS {
        for (side, program) in std::iter::once(&setup.program).chain(&setup.baseline).enumerate() {
            let measure = async |mut ancho: ClusterEngine, url: String| -> anyhow::Result<(f64, u64)> {
                let time = files.load(program, &mut ancho, &url).await?;
                settle(&url, &ancho.pids()).await?;
                Ok((time, stored_bytes(&ancho)?))
            };
            let (time, bytes) = setup.on_cluster(program, measure).await?;
            seconds[side].push(time);
            megabytes[side].push(bytes as f64 / MB);
        }
    }
    for (name, unit, figures, aim) in [("stored size", "MB", megabytes, 1.1), ("load time", "s", seconds, 1.6)] {
        let [ours, theirs] = figures.map(|of_side| percentile(&of_side, 50));
        findings.cost(&format!("{name} of the documents"), unit, ours, ("the baseline", theirs), Some(aim));
    }
    Ok(())
}
