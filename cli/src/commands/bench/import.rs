//! `ancho bench load --import`: `ancho import` of Parquet files and `CREATE TABLE … AS`, beside DuckDB.
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Instant,
};

use ancho_benchmarks::{
    compare::{RowSet, diff},
    dataset::Dataset,
    findings::{Findings, percentile},
    load::Checksum,
    runner::{DuckDbEngine, Observations, SqlEngine, unix_seconds},
};
use anyhow::{Context, ensure};
use tokio::process::Command;

use super::{
    OutputArgs,
    conditions::program,
    engine::{ClusterEngine, NAME},
    peers::{empty_duckdb, quoted},
    with_processes,
};
use crate::{connection::Connection, local::UpOptions, tpch::check_rows};

const STEPS: [&str; 2] = ["import", "CREATE TABLE AS"];

/// A step may take so many times DuckDB's time.
const AIM: f64 = 1.2;

const COPY: &str = "CREATE TABLE orders_copy AS SELECT * FROM orders";

const CHECK_COPY: &str = "SELECT o_orderstatus, o_orderpriority, o_shippriority, o_orderkey % 13, count(*), \
    sum(o_custkey), sum(o_totalprice), sum(year(o_orderdate)), max(o_clerk), sum(length(o_comment)) \
    FROM orders_copy GROUP BY 1, 2, 3, 4";

#[derive(Default, serde::Serialize)]
struct Figures {
    #[serde(flatten)]
    findings: Findings,
    #[serde(flatten)]
    observed: Observations,
}

/// What an engine holds after both steps.
struct Stored {
    /// What each step added.
    bytes: [u64; 2],
    lineitem: Checksum,
    copy: RowSet,
}

impl Stored {
    async fn of(engine: &mut dyn SqlEngine, imported_bytes: u64, all_bytes: u64) -> anyhow::Result<Self> {
        let lineitem = Checksum::of(engine).await?;
        let copy = RowSet::from_batches(&engine.run(CHECK_COPY).await?)?;
        Ok(Self { bytes: [imported_bytes, all_bytes.saturating_sub(imported_bytes)], lineitem, copy })
    }
}

/// The engines take turns, each time on a new cluster or file. `memory` is that of one executor.
pub(super) async fn run(
    up: &UpOptions,
    memory: u64,
    data: &Dataset,
    repeat: u32,
    output: &OutputArgs,
) -> anyhow::Result<()> {
    let (dir, total_memory) = (output.dir()?, memory.saturating_mul(up.executors as u64));
    let mut figures = Figures::default();
    let mut sizes = [[0; 2]; 2];
    for _ in 0..repeat {
        let ours = in_ancho(up, memory, data, &mut figures.observed).await?;
        let theirs = in_duckdb(&dir, total_memory, data, &mut figures.observed).await?;
        ensure!(
            ours.lineitem == theirs.lineitem,
            "lineitem has {:?}, and {:?} in DuckDB",
            ours.lineitem,
            theirs.lineitem
        );
        diff(&theirs.copy, &ours.copy).context("the copy of orders differs from DuckDB's")?;
        sizes = [ours.bytes, theirs.bytes];
    }
    let peer = DuckDbEngine::NAME;
    for (position, step) in STEPS.into_iter().enumerate() {
        let [ours, theirs] = [NAME, peer].map(|engine| percentile(&figures.observed.times_ms(step, engine), 50));
        figures.findings.cost(step, "ms", ours, (peer, theirs), Some(AIM));
        let [ours, theirs] = sizes.map(|bytes| bytes[position] as f64 / 1_048_576.0);
        figures.findings.cost(&format!("{step}, stored size"), "MiB", ours, (peer, theirs), None);
    }
    write!(io::stdout(), "{}", figures.observed)?;
    output.write(&figures)?;
    figures.findings.conclude()
}

async fn in_ancho(up: &UpOptions, memory: u64, data: &Dataset, observed: &mut Observations) -> anyhow::Result<Stored> {
    let (program, flags) = (program(up.program.as_deref())?, ["--memory".to_owned(), memory.to_string()]);
    let measure = async |url: String, _: Vec<PathBuf>| -> anyhow::Result<Stored> {
        let mut engine = ClusterEngine::connect(up, &flags, &url).await?;
        let mut connection = Connection::open(&url).await?;
        let (start, timer) = (unix_seconds(), Instant::now());
        for table in &data.tables {
            import(&program, &url, &data.dir, &table.name, &[]).await?;
        }
        observed.add_run(STEPS[0].to_owned(), &engine, start, Some(timer.elapsed()));
        check_rows(&mut connection, data).await?;
        let imported = table_bytes(&mut connection).await?;
        timed(STEPS[1], &mut engine, COPY, observed).await?;
        Stored::of(&mut engine, imported, table_bytes(&mut connection).await?).await
    };
    with_processes(up, false, &[], &flags, measure).await
}

/// Runs `ancho import` on the table's directory in `dir`.
pub(super) async fn import(program: &Path, url: &str, dir: &Path, table: &str, flags: &[&str]) -> anyhow::Result<()> {
    let mut command = Command::new(program);
    command.args(["import", "--url", url, "--table", table]).args(flags);
    let output = command.arg(dir.join(table)).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "import {table}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

async fn table_bytes(connection: &mut Connection) -> anyhow::Result<u64> {
    Ok(connection.cluster_status().await?.tables.iter().map(|table| table.bytes).sum())
}

async fn in_duckdb(dir: &Path, memory: u64, data: &Dataset, observed: &mut Observations) -> anyhow::Result<Stored> {
    let scratch = tempfile::tempdir_in(dir).context("create a directory for DuckDB")?;
    let mut engine = empty_duckdb(scratch.path(), None).await?;
    let file = engine.stored_paths().pop().context("DuckDB has no file")?;
    engine.restart_with(Some(memory), false).await?;
    let mut script = String::new();
    for table in &data.tables {
        let files = quoted(&data.dir.join(&table.name).join("*.parquet"));
        script += &format!("CREATE TABLE {} AS SELECT * FROM read_parquet({files}); ", table.name);
    }
    timed(STEPS[0], &mut engine, &format!("{script}CHECKPOINT"), observed).await?;
    let imported = fs::metadata(&file)?.len();
    timed(STEPS[1], &mut engine, &format!("{COPY}; CHECKPOINT"), observed).await?;
    Stored::of(&mut engine, imported, fs::metadata(&file)?.len()).await
}

async fn timed(step: &str, engine: &mut dyn SqlEngine, sql: &str, observed: &mut Observations) -> anyhow::Result<()> {
    let (start, timer) = (unix_seconds(), Instant::now());
    engine.run_update(sql).await?;
    observed.add_run(step.to_owned(), engine, start, Some(timer.elapsed()));
    Ok(())
}
