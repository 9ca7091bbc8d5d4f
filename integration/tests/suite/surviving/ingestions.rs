//! Each ingestion sends more than a spool keeps in memory before the kill, and more rows afterwards.
use std::{ops::Range, sync::Arc};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client, Failure,
    client::{single_integer, sorted_rows},
    cluster::processes::Processes,
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use arrow_flight::sql::{
    CommandStatementIngest, TableDefinitionOptions, TableExistsOption, TableNotExistOption,
    client::FlightSqlServiceClient,
};
use futures::{StreamExt, stream};
use tokio::{sync::mpsc, task::JoinHandle};
use tonic::transport::Endpoint;

use super::{LIMIT, RESUMED, SPOOLED, replicated, wait_for_metric};

const OVERFLOWS: &str = "ancho_scheduler_spool_overflows_total";
/// Batches of 1,000 rows and 1 MB.
const BEFORE: Range<i64> = 0..20;
const AFTER: Range<i64> = 20..24;
pub(super) const ROWS: i64 = 24_000;
/// `n` numbers the rows; `k` repeats after 10,000.
pub(super) const COLUMNS: &str = "k BIGINT, n BIGINT, s VARCHAR";

fn batch(number: i64) -> RecordBatch {
    let rows = 1000 * number..1000 * (number + 1);
    let columns: [(&str, ArrayRef); 3] = [
        ("k", Arc::new(Int64Array::from_iter_values(rows.clone().map(|n| n % 10_000)))),
        ("n", Arc::new(Int64Array::from_iter_values(rows))),
        ("s", Arc::new(StringArray::from(vec!["x".repeat(1000); 1000]))),
    ];
    RecordBatch::try_from_iter(columns).expect("columns of one length")
}

pub(super) struct Ingestion {
    batches: mpsc::Sender<i64>,
    call: JoinHandle<Result<i64, Failure>>,
}

impl Ingestion {
    /// Returns once the scheduler has the first rows. Without `columns`, the ingestion creates the table.
    pub(super) async fn begin(
        cluster: &Processes,
        client: Client,
        table: &'static str,
        columns: Option<&str>,
    ) -> Result<Self> {
        let admin = cluster.client(0)?;
        let (batches, mut numbers) = mpsc::channel(32);
        let rows = stream::iter(BEFORE).chain(stream::poll_fn(move |context| numbers.poll_recv(context))).map(batch);
        let call = if let Some(columns) = columns {
            admin.update(&format!("CREATE TABLE {table} {columns} PARTITION BY (bucket(4, k))")).await?;
            tokio::spawn(async move { client.append_stream(table, rows).await })
        } else {
            let options = TableDefinitionOptions {
                if_not_exist: TableNotExistOption::Create.into(),
                if_exists: TableExistsOption::Fail.into(),
            };
            let command = CommandStatementIngest {
                table: table.to_owned(),
                table_definition_options: Some(options),
                ..CommandStatementIngest::default()
            };
            let channel = Endpoint::try_from(client.url().replace("grpc://", "http://"))?.connect_lazy();
            tokio::spawn(async move {
                FlightSqlServiceClient::new(channel).execute_ingest(command, rows.map(Ok)).await.map_err(Failure::from)
            })
        };
        let sql = format!("SELECT count(*) FROM system.queries WHERE sql LIKE '%{table}%' AND \"rows\" = 20000");
        wait_until(table, LIMIT, || async { Ok((single_integer(&admin.query(&sql).await?)? > 0).then_some(())) })
            .await?;
        Ok(Self { batches, call })
    }

    /// Sends the other rows.
    pub(super) fn end(self) -> JoinHandle<Result<i64, Failure>> {
        for number in AFTER {
            // A call that has failed says so itself.
            let _ = self.batches.try_send(number);
        }
        self.call
    }
}

/// The column `n` has each of `numbers` once.
pub(super) async fn check(client: &Client, table: &str, numbers: Range<i64>) -> Result<()> {
    let sql = format!("SELECT count(*), count(DISTINCT n), min(n), max(n), min(length(s)) FROM {table}");
    let (found, count) = (sorted_rows(&client.query(&sql).await?)?, numbers.end - numbers.start);
    let expected = [count, count, numbers.start, numbers.end - 1, 1000].map(|value| value.to_string());
    ensure!(found == [expected], "{table}: {found:?}");
    Ok(())
}

#[test]
fn ingestions_write_each_row_once() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = replicated(4, "--spread-rows 10000").start().await?;
        let client = cluster.client(0)?;
        let keyed = format!("({COLUMNS}, PRIMARY KEY (k)) WITH (on_conflict = 'replace')");
        let numbered = format!("({COLUMNS}, id BIGINT GENERATED ALWAYS AS IDENTITY, made TIMESTAMP DEFAULT now())");
        let mut ingestions = Vec::new();
        for (table, columns) in [("keyed", Some(keyed.as_str())), ("numbered", Some(&numbered)), ("created", None)] {
            ingestions.push((table, Ingestion::begin(&cluster, cluster.client(0)?, table, columns).await?));
        }
        wait_for_metric(&cluster, "ancho_executor_forwarded_bytes_total", |bytes| bytes > 0.0).await?;
        wait_for_metric(&cluster, SPOOLED, |bytes| bytes > 0.0).await?;
        cluster.kill_executor(0)?;
        let calls: Vec<_> = ingestions.into_iter().map(|(table, ingestion)| (table, ingestion.end())).collect();
        for (table, call) in calls {
            ensure!(call.await?.context(table)? == ROWS, "{table}");
        }
        check(&client, "keyed", ROWS - 10_000..ROWS).await?;
        check(&client, "numbered", 0..ROWS).await?;
        check(&client, "created", 0..ROWS).await?;
        let sql = "SELECT count(DISTINCT id) FROM numbered WHERE made = (SELECT min(made) FROM numbered)";
        ensure!(single_integer(&client.query(sql).await?)? == ROWS);
        let replayed = cluster.metric(RESUMED).await?;
        ensure!(replayed == 3.0, "{replayed} ingestions were replayed");
        wait_for_metric(&cluster, SPOOLED, |bytes| bytes == 0.0).await?;
        cluster.stop().await
    });
}

#[test]
fn a_replay_works_in_a_transaction_and_after_a_restart_and_can_be_killed() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = replicated(3, "").start().await?;
        let (client, columns) = (cluster.client(0)?, format!("({COLUMNS})"));
        let transaction = cluster.client(0)?.begin().await?;
        let inside = Ingestion::begin(&cluster, transaction.clone(), "inside", Some(&columns)).await?;
        let late = Ingestion::begin(&cluster, cluster.client(0)?, "late", Some(&columns)).await?;
        let stopped = Ingestion::begin(&cluster, cluster.client(0)?, "stopped", Some(&columns)).await?;
        let sql = "SELECT query_id FROM system.queries WHERE sql LIKE '%stopped%' AND \"rows\" = 20000";
        let id = sorted_rows(&client.query(sql).await?)?.concat().concat();
        cluster.kill_executor(0)?;

        // Its client stays, so it cannot commit.
        for number in AFTER {
            stopped.batches.send(number).await?;
        }
        ensure!(inside.end().await?.context("in a transaction")? == ROWS);
        transaction.commit().await?;
        check(&client, "inside", 0..ROWS).await?;
        client.update(&format!("KILL QUERY '{id}'")).await?;
        let failure = stopped.end().await?.err().context("it was not stopped")?;
        ensure!(failure.kind() == ErrorKind::Cancelled, "{failure}");
        ensure!(single_integer(&client.query("SELECT count(*) FROM stopped").await?)? == 0);

        cluster.start_executor(0)?;
        cluster.wait_executors_ready().await?;
        ensure!(late.end().await?.context("after a restart")? == ROWS);
        check(&client, "late", 0..ROWS).await?;
        wait_for_metric(&cluster, SPOOLED, |bytes| bytes == 0.0).await?;
        cluster.stop().await
    });
}

#[test]
fn past_the_budget_only_a_loss_fails_an_ingestion_and_one_replica_spools_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = replicated(3, "--spool-size 1MiB").start().await?;
        let (client, columns) = (cluster.client(0)?, format!("({COLUMNS})"));
        for (table, replicas, overflows) in [("single", 1, 0.0), ("triple", 3, 1.0)] {
            let columns = format!("{columns} WITH (replicas = {replicas})");
            Ingestion::begin(&cluster, client.clone(), table, Some(&columns)).await?.end().await??;
            check(&client, table, 0..ROWS).await?;
            ensure!(cluster.metric(OVERFLOWS).await? == overflows, "{table}");
        }
        let lost = Ingestion::begin(&cluster, client.clone(), "lost", Some(&columns)).await?;
        cluster.kill_executor(0)?;
        let failure = lost.end().await?.err().context("it was replayed")?;
        ensure!(
            failure.kind() == ErrorKind::Unavailable && failure.error.message.contains("--spool-size"),
            "{failure}"
        );
        ensure!(single_integer(&client.query("SELECT count(*) FROM lost").await?)? == 0);
        cluster.stop().await
    });
}

mod full {
    use ancho_core::disk::Disk;

    use super::*;
    use crate::crash_matrix::disk::SmallDisk;

    #[test]
    fn a_crash_frees_the_spool_and_a_full_disk_fails_no_ingestion() {
        run(async {
            let _turn = turns::shared().await?;
            let parent = tempfile::tempdir()?;
            let dir = parent.path().join("tmp");
            std::fs::create_dir(&dir)?;
            let disk = SmallDisk::mount_over(&dir, 32 << 20)?;
            let used = || Disk::of(&dir, 0).map(|disk| disk.total_bytes - disk.free_bytes);
            let mut cluster = replicated(3, "").env("TMPDIR", &dir.to_string_lossy()).start().await?;
            let columns = format!("({COLUMNS})");

            let crashed = Ingestion::begin(&cluster, cluster.client(0)?, "crashed", Some(&columns)).await?;
            wait_until("a spool on disk", LIMIT, || async { Ok((used()? > 4 << 20).then_some(())) }).await?;
            cluster.kill_scheduler(0)?;
            ensure!(crashed.end().await?.is_err(), "the ingestion outlived its scheduler");
            wait_until("an empty disk", LIMIT, || async { Ok((used()? == 0).then_some(())) }).await?;
            cluster.start_scheduler(0)?;
            cluster.wait_ready().await?;
            let client = cluster.client(0)?;
            ensure!(single_integer(&client.query("SELECT count(*) FROM crashed").await?)? == 0);

            // Enough to begin a segment, but not to end it.
            disk.fill(5 << 20)?;
            Ingestion::begin(&cluster, client.clone(), "tight", Some(&columns)).await?.end().await??;
            check(&client, "tight", 0..ROWS).await?;
            ensure!(cluster.metric(OVERFLOWS).await? == 1.0);
            wait_for_metric(&cluster, SPOOLED, |bytes| bytes == 0.0).await?;
            cluster.stop().await
        });
    }
}
