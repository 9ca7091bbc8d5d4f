//! What keeps a table from spreading leaves it as it was.
use std::sync::Arc;

use ancho_integration::{run, turns};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use futures::channel::mpsc;

use super::{snapshots::SUMS, *};

const FILL: &str = "CREATE TABLE t (k BIGINT); INSERT INTO t SELECT * FROM range(0, 900)";
/// The filter hides its size, so it overfills the one partition, and the table is copied.
const GROW: &str = "INSERT INTO t SELECT * FROM range(0, 2000) WHERE value >= 900";

async fn swap_waits(client: &Client) -> anyhow::Result<()> {
    let waited = "SELECT phase FROM system.relayouts WHERE changed_at < now() - INTERVAL '2 seconds'";
    eventually(client, waited, "catching_up").await?;
    expect(client, &about("t", "partitions, rows"), "1 2000").await
}

#[test]
fn a_swap_waits_for_an_open_ingestion() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        execute(&client, FILL).await?;
        let batch = RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(vec![7])) as ArrayRef)])?;
        let (mut sender, batches) = mpsc::channel(2);
        sender.try_send(batch.clone())?;
        let ingestion = async { anyhow::Ok(client.append_stream("t", batches).await?) };
        let growth = async {
            execute(&client, GROW).await?;
            swap_waits(&client).await?;
            sender.try_send(batch)?;
            sender.close_channel();
            anyhow::Ok(())
        };
        tokio::try_join!(ingestion, growth)?;
        eventually(&client, &about("t", "partitions"), "16").await?;
        expect(&client, SUMS, "2002 1999014").await?;
        cluster.stop().await
    });
}

#[test]
fn a_layout_that_fails_for_one_row_leaves_no_copy() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        execute(&client, FILL).await?;
        fails(&client, "ALTER TABLE t PARTITION BY (1 % (k - 899))", "zero").await?;
        expect(&client, "SELECT phase, error LIKE '%zero%' FROM system.relayouts", "failed true").await?;
        expect(&client, &about("t", "partitions, version"), "1 1").await?;
        eventually(&client, "SELECT partitions FROM system.executors", "1").await?;
        execute(&client, GROW).await?;
        eventually(&client, &about("t", "partitions"), "16").await?;
        expect(&client, SUMS, "2000 1999000").await?;
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::cluster::processes::ProcessBuilder;

    use super::*;
    use crate::disaster::lagging::{block, set_store, unblock, wait_for_journals};

    #[test]
    fn a_swap_waits_until_the_copy_has_its_journal() {
        run(async {
            let _turn = turns::shared().await?;
            let ((cluster, client), store) = (start(1).await?, tempfile::tempdir()?);
            execute(&client, FILL).await?;
            set_store(&client, store.path()).await?;
            wait_for_journals(&client).await?;
            let journals = store.path().join("snapshots/v1/packs");
            block(&journals)?;
            execute(&client, GROW).await?;
            swap_waits(&client).await?;
            unblock(&journals)?;
            eventually(&client, &about("t", "partitions"), "16").await?;
            expect(&client, SUMS, "2000 1999000").await?;
            cluster.stop().await
        });
    }

    #[test]
    fn a_table_does_not_spread_without_disk_for_its_copy() {
        run(async {
            let _turn = turns::shared().await?;
            let builder = ProcessBuilder::default().schedulers(1).executors(1);
            let mut cluster = builder.scheduler_flags("--spread-rows 1000").start().await?;
            let client = cluster.client(0)?;
            execute(&client, &format!("{FILL}; ALTER TABLE t SET (spread = 'off'); {GROW}")).await?;
            cluster.stop_executor(0).await?;
            cluster.add_executor_flags(0, "--disk-reserve 1000000GiB");
            cluster.start_executor(0)?;
            cluster.wait_ready().await?;
            execute(&client, "ALTER TABLE t SET (spread = 'auto')").await?;
            let reason = || async { Ok(cluster.log("scheduler-1")?.contains("disk for a second copy").then_some(())) };
            wait_until("the reason in the log", TIMEOUT, reason).await?;
            expect(&client, &about("t", "partitions, version"), "1 2").await?;
            expect(&client, SUMS, "2000 1999000").await?;
            cluster.stop().await
        });
    }
}
