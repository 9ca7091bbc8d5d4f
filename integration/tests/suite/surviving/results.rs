//! Each executor's part of a result is too long for all buffers, so it is still sending when it is killed.
use ancho_core::error::ErrorKind;
use ancho_exec::plan::pace::OPEN_STREAMS;
use ancho_integration::{Client, Failure, cluster::processes::Processes, run, turns, wait_until};
use anyhow::{Context, Result, ensure};
use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Int64Type,
};
use arrow_flight::decode::FlightRecordBatchStream;
use futures::TryStreamExt;

use super::{LIMIT, RESUMED, SPOOLED, replicated, wait_for_metric};

/// The buffers between one executor and a client hold about 21 MB and 13 batches: 200,000 rows with [`WIDE`].
const ROWS: i64 = 780_000;
/// It differs in each row, since a repeated string is sent only once for each batch.
const WIDE: &str = "repeat(s, 20) || k";
/// More rows than two executors have, together with the buffered ones of the third.
const MOST_ROWS: usize = 750_000;

/// A result whose first batch was read, and the values of its first column so far.
pub(super) struct Begun {
    rest: FlightRecordBatchStream,
    values: Vec<i64>,
}

impl Begun {
    pub(super) async fn new(client: &Client, sql: &str) -> Result<Self> {
        let mut begun = Self { rest: client.stream(sql).await.context(sql.to_owned())?, values: Vec::new() };
        begun.read(1).await?;
        Ok(begun)
    }

    async fn read(&mut self, rows: usize) -> Result<(), Failure> {
        while self.values.len() < rows {
            let batch: Option<RecordBatch> = self.rest.try_next().await?;
            let Some(batch) = batch else { break };
            self.values.extend_from_slice(batch.column(0).as_primitive::<Int64Type>().values());
        }
        Ok(())
    }

    pub(super) async fn all(mut self) -> Result<Vec<i64>, Failure> {
        self.read(usize::MAX).await.map(|()| self.values)
    }

    async fn fails(self, text: &str) -> Result<()> {
        let failure = self.all().await.err().with_context(|| format!("all rows came, instead of: {text}"))?;
        ensure!(failure.kind() == ErrorKind::Unavailable && failure.error.message.contains(text), "{failure}");
        Ok(())
    }
}

/// How often each number of `0..end` occurs; any other is an error. Sorting so many is slow in a debug build.
fn occurrences(values: &[i64], end: i64) -> Result<Vec<i64>> {
    let mut counts = vec![0; usize::try_from(end)?];
    for &value in values {
        ensure!(0 <= value && value < end, "{value} is not in 0..{end}");
        counts[value as usize] += 1;
    }
    Ok(counts)
}

pub(super) fn has_each_once(values: &[i64], end: i64) -> Result<bool> {
    Ok(occurrences(values, end)?.iter().all(|count| *count == 1))
}

async fn start(flags: &str) -> Result<Processes> {
    let cluster = replicated(3, flags).start().await?;
    let client = cluster.client(0)?;
    client.update("CREATE TABLE t (k BIGINT, s VARCHAR) PARTITION BY (bucket(6, k))").await?;
    client.update(&format!("INSERT INTO t SELECT value, 'some text ' || (value % 2) FROM range(0, {ROWS})")).await?;
    Ok(cluster)
}

#[test]
fn results_go_on_at_their_versions_with_each_row_once() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = start("").await?;
        // An executor that has stalled is avoided for a while.
        let random = wait_until("the first executor sends rows", LIMIT, || async {
            let begun = Begun::new(&cluster.client(0)?, &format!("SELECT k, random(), {WIDE} FROM t")).await?;
            Ok((cluster.metric_by_node(OPEN_STREAMS).await?[1] > 0.0).then_some(begun))
        })
        .await?;
        let sql = format!("SELECT k % 1000, now(), 'NaN'::DOUBLE * (k % 2), [nullif(k % 2, 0)], {WIDE} FROM t");
        let mut duplicates = Begun::new(&cluster.client(0)?, &sql).await?;
        let ties = Begun::new(&cluster.client(0)?, &format!("SELECT k, {WIDE} FROM t ORDER BY k % 7")).await?;
        // Without `unnest`, the scheduler would compute the strings, after the limit.
        let sql = format!("SELECT k, unnest([{WIDE}]) FROM t LIMIT {MOST_ROWS}");
        let limited = Begun::new(&cluster.client(0)?, &sql).await?;
        let transaction = cluster.client(0)?.begin().await?;
        let within = Begun::new(&transaction, &format!("SELECT k, {WIDE} FROM t")).await?;
        cluster.client(0)?.update("UPDATE t SET k = -1 - k WHERE k % 999 = 0").await?;
        cluster.kill_executor(0)?;

        random.fails("table t: partition").await?;
        ensure!(has_each_once(&within.all().await.context("in a transaction")?, ROWS)?);
        transaction.commit().await?;
        let ties = ties.all().await.context("ORDER BY")?;
        ensure!(ties.is_sorted_by_key(|k| k % 7) && has_each_once(&ties, ROWS)?);
        let limited = limited.all().await.context("LIMIT")?;
        ensure!(limited.len() == MOST_ROWS && occurrences(&limited, ROWS)?.iter().all(|count| *count <= 1));
        duplicates.read(400_000).await.context("duplicates")?;
        cluster.kill_executor(1)?;
        let duplicates = duplicates.all().await.context("a second loss")?;
        ensure!(occurrences(&duplicates, 1000)? == [ROWS / 1000; 1000]);
        // Each was resumed after the first loss. Whether the second one still had rows to send depends on their order.
        let resumed = cluster.metric(RESUMED).await?;
        ensure!(resumed >= 4.0, "only {resumed} results were resumed");
        wait_for_metric(&cluster, SPOOLED, |bytes| bytes == 0.0).await?;
        cluster.stop().await
    });
}

#[test]
fn a_result_fails_past_the_budget() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = start("--spool-size 1MiB").await?;
        // Numbers that are close together would be sent in a byte or two.
        let sql = "SELECT (k + unnest(range(0, 100))) * 10000000000 FROM t";
        let mut long = Begun::new(&cluster.client(0)?, sql).await?;
        long.read(2_500_000).await?;
        cluster.kill_executor(0)?;
        long.fails("--spool-size").await?;
        cluster.stop().await
    });
}
