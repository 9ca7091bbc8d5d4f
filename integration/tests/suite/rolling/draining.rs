//! What SIGTERM does to work that is running.
use ancho_cli::connection::{Connection, Outcome};
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{
        executors_up,
        processes::{ProcessBuilder, Processes},
    },
    run, turns, wait_until,
};
use anyhow::{bail, ensure};
use futures::TryStreamExt;

use super::LIMIT;

#[test]
fn running_work_ends_before_its_node_does() {
    run(async {
        let _turn = turns::alone().await?;
        let mut cluster = ProcessBuilder::default().start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(100000)").await?;
        an_open_result_outlasts_its_executor(&mut cluster, &client).await?;
        a_transaction_holds_an_executor(&mut cluster, &client).await?;
        a_transaction_holds_a_scheduler(&mut cluster, &client).await?;
        a_second_signal_does_not_wait(&mut cluster, &client).await?;
        cluster.stop().await
    });
}

async fn an_open_result_outlasts_its_executor(cluster: &mut Processes, client: &Client) -> anyhow::Result<()> {
    let mut connection = Connection::open(&cluster.flight_url(0)).await?;
    // The client reads on only once the executor is down. Its tasks may have ended before, if their rows fit the buffers.
    let Outcome::Rows(mut result) = connection.run("SELECT k, repeat(CAST(k AS TEXT), 80) FROM t").await? else {
        bail!("a query without rows");
    };
    let mut rows = result.batches.try_next().await?.map_or(0, |batch| batch.num_rows());
    cluster.terminate_executor(1)?;
    wait_until("the executor is down", LIMIT, || async {
        Ok((executors_up(&client.status().await?)? == 1).then_some(()))
    })
    .await?;
    while let Some(batch) = result.batches.try_next().await? {
        rows += batch.num_rows();
    }
    ensure!(rows == 100_000, "{rows} rows");
    ensure!(cluster.executor_exit(1).await?.success());
    cluster.start_executor(1)?;
    cluster.wait_executors_ready().await
}

async fn a_transaction_holds_an_executor(cluster: &mut Processes, client: &Client) -> anyhow::Result<()> {
    let transaction = client.begin().await?;
    add_rows(&transaction).await?;
    cluster.terminate_executor(0)?;
    let shared = &*cluster;
    wait_until("the executor is not ready", LIMIT, || async {
        Ok((!shared.executor_is_ready(0).await?).then_some(()))
    })
    .await?;
    add_rows(&transaction).await?;
    transaction.commit().await?;
    ensure!(cluster.executor_exit(0).await?.success());
    cluster.start_executor(0)?;
    check_added(cluster, client, 40).await
}

async fn a_transaction_holds_a_scheduler(cluster: &mut Processes, client: &Client) -> anyhow::Result<()> {
    let transaction = begin_and_terminate(cluster, client).await?;
    add_rows(&transaction).await?;
    transaction.commit().await?;
    ensure!(cluster.scheduler_exit(0).await?.success());
    cluster.start_scheduler(0)?;
    check_added(cluster, client, 80).await
}

async fn a_second_signal_does_not_wait(cluster: &mut Processes, client: &Client) -> anyhow::Result<()> {
    begin_and_terminate(cluster, client).await?;
    cluster.terminate_scheduler(0)?;
    ensure!(cluster.scheduler_exit(0).await?.code() == Some(1));
    cluster.start_scheduler(0)?;
    check_added(cluster, client, 80).await?;
    // A graceful stop would wait for the rows that the transaction left staged.
    for executor in 0..2 {
        cluster.kill_executor(executor)?;
    }
    Ok(())
}

/// A transaction with rows, at a scheduler that is draining.
async fn begin_and_terminate(cluster: &Processes, client: &Client) -> anyhow::Result<Client> {
    let transaction = client.begin().await?;
    add_rows(&transaction).await?;
    cluster.terminate_scheduler(0)?;
    wait_until("the scheduler is not ready", LIMIT, || async {
        Ok((!cluster.scheduler_is_ready(0).await?).then_some(()))
    })
    .await?;
    Ok(transaction)
}

/// Twenty rows, in both partitions.
async fn add_rows(client: &Client) -> anyhow::Result<()> {
    ensure!(client.update("INSERT INTO t SELECT -1 - value FROM range(20)").await? == 20);
    Ok(())
}

async fn check_added(cluster: &mut Processes, client: &Client, expected: i64) -> anyhow::Result<()> {
    cluster.wait_executors_ready().await?;
    let added = single_integer(&client.query("SELECT count(*) FROM t WHERE k < 0").await?)?;
    ensure!(added == expected, "{added} rows were added, not {expected}");
    Ok(())
}
