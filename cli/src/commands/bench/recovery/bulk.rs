//! A large ingestion and a large result: whether they survive a fault, and what that costs without one.
use std::{
    path::Path,
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    findings::Findings,
    outln,
    runner::{FlightSqlEngine, SqlEngine},
};
use anyhow::{bail, ensure};
use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Int64Type,
};
use arrow_flight::sql::{CommandStatementIngest, TableDefinitionOptions, TableExistsOption, TableNotExistOption};
use futures::{StreamExt, TryStreamExt, stream};

use super::cluster::create;
use crate::{
    commands::{
        bench::{Cluster, with_processes},
        import::send,
    },
    connection::{Connection, Outcome},
    local::UpOptions,
};

pub(super) const TABLE: &str = "bulk";
pub(super) const COLUMNS: &str = "k BIGINT, a BIGINT, x DOUBLE, s VARCHAR, c VARCHAR";
const INGESTIONS: usize = 15;
const RESULTS: usize = 41;

pub(super) struct Bulk {
    pub(super) rows: u64,
    batches: Vec<RecordBatch>,
}

impl Bulk {
    pub(super) async fn generate(sql: &mut FlightSqlEngine, rows: u64) -> anyhow::Result<Self> {
        let query = format!(
            "SELECT value AS k, value * 7919 % 100003 AS a, value / 3e0 AS x, 's' || value % 50 AS s, \
             'a comment of some length ' || value AS c FROM range(0, {rows})"
        );
        Ok(Self { rows, batches: sql.run(&query).await? })
    }

    /// Calls `midway` when half of the rows are sent.
    pub(super) async fn ingest(&self, url: &str, midway: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let command = CommandStatementIngest {
            table_definition_options: Some(TableDefinitionOptions {
                if_not_exist: TableNotExistOption::Fail.into(),
                if_exists: TableExistsOption::Append.into(),
            }),
            table: TABLE.to_owned(),
            ..CommandStatementIngest::default()
        };
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        let batches = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok).boxed();
        let feeding = async move {
            let mut midway = Some(midway);
            for (n, batch) in self.batches.iter().enumerate() {
                midway.take_if(|_| n == self.batches.len() / 2).map_or(Ok(()), |midway| midway())?;
                // The ingestion reports why it ended.
                let Ok(()) = sender.send(batch.clone()).await else { break };
            }
            anyhow::Ok(())
        };
        let mut connection = Connection::open(url).await?;
        let (fed, written) =
            tokio::join!(feeding, send::ingest(&mut connection, command, self.batches[0].schema(), batches));
        fed?;
        ensure!(written? == self.rows, "the ingestion reports another number of rows than {}", self.rows);
        Ok(())
    }

    /// Calls `begun` after the first batch, and checks that each row comes once.
    pub(super) async fn read(&self, url: &str, begun: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let outcome = Connection::open(url).await?.run(&format!("SELECT * FROM {TABLE}")).await?;
        let Outcome::Rows(mut rows) = outcome else { bail!("the query has no result") };
        let (mut begun, mut missing) = (Some(begun), vec![true; self.rows as usize]);
        while let Some(batch) = rows.batches.try_next().await? {
            begun.take().map_or(Ok(()), |begun| begun())?;
            for key in batch.column(0).as_primitive::<Int64Type>().values() {
                ensure!(missing.get_mut(*key as usize).is_some_and(std::mem::take), "row {key} is one too many");
            }
        }
        ensure!(!missing.contains(&true), "the result lacks rows");
        Ok(())
    }
}

/// Compares two clusters, of which one does not spool.
pub(super) async fn measure_cost(dir: &Path, rows: u64, replicas: u64) -> anyhow::Result<()> {
    let spooling = UpOptions { streams: None, ..Cluster { dir, executors: 3, streams: None, keep: false }.options() };
    let plain = UpOptions { data_dir: spooling.data_dir.with_extension("plain"), ..spooling.clone() };
    with_processes(&spooling, false, &[], &[], async |with: String, _| {
        let compare = async |without: String, _| Box::pin(compare([&with, &without], rows, replicas)).await;
        with_processes(&plain, false, &["--spool-size=0".to_owned()], &[], compare).await
    })
    .await
}

async fn compare(urls: [&str; 2], rows: u64, replicas: u64) -> anyhow::Result<()> {
    let bulk = Bulk::generate(&mut FlightSqlEngine::connect("ancho", urls[0]).await?, rows).await?;
    alternate(&format!("ingestion of {rows} rows"), urls, INGESTIONS, async |url| {
        create(&mut FlightSqlEngine::connect("ancho", url).await?, TABLE, COLUMNS, replicas).await?;
        let begun = Instant::now();
        bulk.ingest(url, || Ok(())).await.map(|()| begun.elapsed())
    })
    .await?;
    alternate(&format!("result of {rows} rows"), urls, RESULTS, async |url| {
        let begun = Instant::now();
        bulk.read(url, || Ok(())).await.map(|()| begun.elapsed())
    })
    .await
}

/// Prints the first and the median time of each side. The sides take turns at going first.
async fn alternate(
    name: &str,
    urls: [&str; 2],
    runs: usize,
    timed: impl AsyncFn(&str) -> anyhow::Result<Duration>,
) -> anyhow::Result<()> {
    let mut times = [Vec::new(), Vec::new()];
    for side in (0..runs).flat_map(|run| [run % 2, 1 - run % 2]) {
        times[side].push(timed(urls[side]).await?.as_secs_f64() * 1e3);
    }
    let first = format!("  first runs: {:.0} and {:.0} ms", times[0][0], times[1][0]);
    let [with, without] = times.map(|mut times| *times.select_nth_unstable_by(runs / 2, f64::total_cmp).1);
    Findings::default().cost(name, "ms", with, ("--spool-size 0", without), Some(1.1));
    outln!("{first}");
    Ok(())
}
