//! Statements outside a transaction whose rows change while they run. They also read an HTTP API, which answers when told to.
use std::time::Duration;

use ancho_common::error::ErrorKind;
use ancho_integration::{
    Client,
    client::Failure,
    cluster::in_process::{Cluster, ClusterBuilder},
    run, turns,
};
use anyhow::{Context, ensure};
use axum::Router;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{
    meaning::{number, refused},
    serializable::run_all,
};

const INSERT: &str = "INSERT INTO t VALUES (1)";
const COPY: &str = "INSERT INTO copied SELECT count(*) FROM t, gate";

/// The requests for the dataset `gate`.
struct Gate(mpsc::Receiver<oneshot::Sender<()>>);

impl Gate {
    /// Also creates `t` with one row, and `copied`.
    async fn start(client: &Client) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let spec = format!("datasets:\n  - name: gate\n    from: http://{}/gate\n", listener.local_addr()?);
        let (arrived, requests) = mpsc::channel(8);
        let routes: Router = Router::new().fallback(move || async move {
            let (release, released) = oneshot::channel::<()>();
            if arrived.send(release).await.is_ok() {
                let _ = released.await;
            }
            "ok"
        });
        tokio::spawn(axum::serve(listener, routes).into_future());
        client.apply(&spec).await?;
        run_all(client, &["CREATE TABLE t (k BIGINT)", INSERT, "CREATE TABLE copied (n BIGINT)"]).await?;
        Ok(Self(requests))
    }

    /// The next run of a statement, which waits until the result is dropped.
    async fn next_run(&mut self) -> anyhow::Result<oneshot::Sender<()>> {
        timeout(Duration::from_secs(30), self.0.recv()).await.context("no further run")?.context("the API has ended")
    }
}

fn begin(client: Client, sql: &'static str) -> JoinHandle<Result<i64, Failure>> {
    tokio::spawn(async move { client.update(sql).await })
}

async fn with_setting(cluster: &Cluster, sql: &str) -> anyhow::Result<Client> {
    let client = cluster.client()?;
    client.update(sql).await?;
    Ok(client)
}

#[test]
fn a_reservation_is_renewed_and_those_who_wait_can_time_out() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).partition_wait(Duration::from_secs(60)).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        let impatient = with_setting(&cluster, "SET statement_timeout = '1s'").await?;
        let open = client.begin().await?;
        open.update(INSERT).await?;

        let copying = begin(cluster.client()?, COPY);
        let first = gate.next_run().await?;
        client.update(INSERT).await?;
        // The reservation may last three times as long.
        sleep(Duration::from_secs(4)).await;
        drop(first);
        let second = gate.next_run().await?;
        let waiting = begin(cluster.client()?, INSERT);
        let committing = tokio::spawn(async move { open.commit().await });
        let lease = sleep(Duration::from_secs(7));
        refused(impatient.update(INSERT).await, ErrorKind::Deadline, "timeout")?;
        ensure!(number(&client, "SELECT count(*) FROM t").await? == 2, "queries do not wait");
        lease.await;
        ensure!(!waiting.is_finished() && !committing.is_finished(), "the reservation has ended with its first lease");
        drop((second, gate));
        ensure!(copying.await?? == 1 && waiting.await?? == 1);
        committing.await??;
        ensure!(number(&client, "SELECT sum(n) FROM copied").await? == 2);
        ensure!(number(&client, "SELECT count(*) FROM t").await? == 4, "what has timed out is not applied");
        cluster.stop().await
    });
}

#[test]
fn a_very_slow_statement_keeps_its_snapshot_unless_the_session_has_chosen_serializable() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).partition_wait(Duration::from_secs(5)).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        let strict = with_setting(&cluster, "SET default_transaction_isolation = 'serializable'").await?;
        let (lenient, strict) = (begin(cluster.client()?, COPY), begin(strict, COPY));
        let runs = (gate.next_run().await?, gate.next_run().await?);
        client.update(INSERT).await?;
        sleep(Duration::from_secs(5)).await;
        drop((runs, gate));
        ensure!(lenient.await?? == 1);
        refused(strict.await?, ErrorKind::Conflict, "SET default_transaction_isolation")?;
        ensure!(number(&client, "SELECT sum(n) FROM copied").await? == 1);
        cluster.stop().await
    });
}

#[test]
fn a_table_is_replaced_only_with_current_rows() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).partition_wait(Duration::from_secs(60)).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        // In the second case the first run has no rows.
        for (replace, total) in [
            ("CREATE OR REPLACE TABLE copied AS SELECT count(*) AS n FROM t, gate", 2),
            ("CREATE OR REPLACE TABLE copied AS SELECT count(*) AS n FROM t, gate HAVING count(*) > 2", 3),
        ] {
            let replacing = begin(cluster.client()?, replace);
            let first = gate.next_run().await?;
            // It reads the table that is being replaced and writes the source, so it must come first.
            client.update("INSERT INTO t SELECT count(*) FROM copied").await?;
            drop(first);
            drop(gate.next_run().await.context(replace)?);
            ensure!(replacing.await?? == 1, "{replace}");
            ensure!(number(&client, "SELECT sum(n) FROM copied").await? == total, "{replace}");
        }

        let replacing = begin(cluster.client()?, "CREATE OR REPLACE TABLE t AS SELECT k FROM t, gate");
        let first = gate.next_run().await?;
        client.update(INSERT).await?;
        drop((first, gate));
        refused(replacing.await?, ErrorKind::Conflict, "nothing was changed")?;
        ensure!(number(&client, "SELECT count(*) FROM t").await? == 4);
        cluster.stop().await
    });
}
