//! Statements outside a transaction whose rows change while they run. They also read an HTTP API, which answers when told to.
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_core::error::ErrorKind;
use ancho_exec::plan::host::ScanPartition;
use ancho_integration::{
    Client,
    client::{Failure, first_column},
    cluster::in_process::{Cluster, ClusterBuilder},
    run, turns,
    wait::wait_until,
};
use anyhow::{Context, bail, ensure};
use axum::{Router, routing::get};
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
        let held = get(move || async move {
            let (release, released) = oneshot::channel::<()>();
            if arrived.send(release).await.is_ok() {
                let _ = released.await;
            }
            "ok"
        });
        // Only this path: nodes of other tests may still call the port's former user.
        let routes: Router = Router::new().route("/gate", held);
        tokio::spawn(axum::serve(listener, routes).into_future());
        client.apply(&spec).await?;
        run_all(client, &["CREATE TABLE t (k BIGINT)", INSERT, "CREATE TABLE copied (n BIGINT)"]).await?;
        Ok(Self(requests))
    }

    /// The next run of a statement, which waits until the result is dropped.
    async fn next_run(&mut self) -> anyhow::Result<oneshot::Sender<()>> {
        timeout(Duration::from_secs(30), self.0.recv()).await.context("no further run")?.context("the API has ended")
    }

    /// Waits for a statement, and answers it if a transient failure makes it read again.
    async fn finish<T>(&mut self, mut statement: JoinHandle<T>) -> anyhow::Result<T> {
        loop {
            tokio::select! {
                outcome = &mut statement => return Ok(outcome?),
                Some(_) = self.0.recv() => {}
            }
        }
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

/// Commits a transaction, and kills the commit unless it has ended first.
async fn commit_and_kill(client: &Client, transaction: Client) -> anyhow::Result<Result<(), Failure>> {
    let commit = tokio::spawn(async move { transaction.commit().await });
    wait_until("the commit ends", Duration::from_secs(60), || async {
        for id in first_column(&client.query("SELECT query_id FROM system.queries WHERE sql = 'COMMIT'").await?)? {
            client.update(&format!("KILL QUERY '{id}'")).await?;
        }
        Ok(commit.is_finished().then_some(()))
    })
    .await?;
    Ok(commit.await?)
}

/// Lets writers wait for a statement whose first run took `first_run`. Returns whether all of them did, to its end.
async fn writers_wait(cluster: &Cluster, gate: &mut Gate, first_run: Duration) -> anyhow::Result<bool> {
    const COUNT: &str = "SELECT count(*) FROM t";
    let (client, hasty) = (cluster.client()?, cluster.client()?);
    client.update("DELETE FROM copied").await?;
    let impatient = with_setting(cluster, "SET statement_timeout = '1s'").await?;
    let (open, killed, late) = (client.begin().await?, client.begin().await?, hasty.begin().await?);
    for transaction in [&open, &killed, &late] {
        transaction.update(INSERT).await?;
    }
    hasty.update("SET statement_timeout = '1s'").await?;

    let copying = begin(cluster.client()?, COPY);
    let first = gate.next_run().await?;
    client.update(INSERT).await?;
    let before = number(&client, COUNT).await?;
    // The reservation may last three times as long.
    sleep(first_run).await;
    drop(first);
    let second = gate.next_run().await?;
    let waiting = begin(cluster.client()?, INSERT);
    let first_lease = sleep(Duration::from_secs(7));
    let killed = commit_and_kill(&client, killed).await?;
    let committing = tokio::spawn(async move { open.commit().await });
    let (insert, commit) = tokio::join!(impatient.update(INSERT), late.commit());
    let meanwhile = number(&client, COUNT).await?;
    first_lease.await;
    let have_waited =
        killed.is_err() && insert.is_err() && commit.is_err() && !waiting.is_finished() && !committing.is_finished();
    drop(second);
    ensure!(gate.finish(copying).await?? == 1 && waiting.await?? == 1);
    committing.await??;
    if !have_waited || meanwhile != before || number(&client, "SELECT sum(n) FROM copied").await? != before {
        return Ok(false);
    }
    refused(killed, ErrorKind::Cancelled, "killed")?;
    refused(insert, ErrorKind::Deadline, "timeout")?;
    refused(commit, ErrorKind::Deadline, "timeout")?;
    ensure!(number(&client, COUNT).await? == before + 2, "what has timed out is not applied");
    Ok(true)
}

#[test]
fn a_reservation_is_renewed_and_those_who_wait_can_time_out() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).partition_wait(Duration::from_secs(60)).start().await?;
        let mut gate = Gate::start(&cluster.client()?).await?;
        // A stall may rightly end a reservation, so one must last, not each.
        for seconds in [4, 6, 8, 10] {
            if writers_wait(&cluster, &mut gate, Duration::from_secs(seconds)).await? {
                return cluster.stop().await;
            }
        }
        bail!("no reservation has held all writers beyond its first lease")
    });
}

#[test]
fn a_commit_behind_a_running_statement_can_be_killed() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        let open = client.begin().await?;
        open.update(INSERT).await?;
        let (copying, held) = (begin(open.clone(), COPY), gate.next_run().await?);
        refused(commit_and_kill(&client, open.clone()).await?, ErrorKind::Cancelled, "killed")?;
        ensure!(!copying.is_finished(), "the commit has waited for the statement");
        drop((held, gate));
        let _either_way = copying.await?;
        ensure!(open.commit().await.is_err(), "a killed commit ends its transaction");
        ensure!(number(&client, "SELECT count(*) + (SELECT count(*) FROM copied) FROM t").await? == 1);
        cluster.stop().await
    });
}

/// Both the statement and the writer that waits for it outlast `--partition-wait`.
#[test]
fn a_very_slow_statement_is_serializable_and_commits() {
    run(async {
        let _turn = turns::shared().await?;
        let wait = Duration::from_secs(5);
        let cluster = ClusterBuilder::default().executors(1).partition_wait(wait).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        run_all(&client, &["CREATE TABLE src (k BIGINT)", "INSERT INTO src VALUES (4), (5)"]).await?;
        let slow = "INSERT INTO t SELECT k FROM src, gate WHERE NOT EXISTS (SELECT 1 FROM t WHERE t.k = src.k)";
        let slow = begin(cluster.client()?, slow);
        let first = gate.next_run().await?;
        ensure!(client.update("INSERT INTO t SELECT 4 WHERE NOT EXISTS (SELECT 1 FROM t WHERE k = 4)").await? == 1);
        sleep(wait).await;
        drop(first);
        let second = gate.next_run().await?;
        let merge = "MERGE INTO t USING src ON t.k = src.k WHEN NOT MATCHED THEN INSERT VALUES (src.k)";
        let waiting = begin(cluster.client()?, merge);
        sleep(wait + Duration::from_secs(1)).await;
        drop((second, gate));
        ensure!((slow.await??, waiting.await??) == (1, 0));
        ensure!(number(&client, "SELECT sum(k) FROM t").await? == 1 + 4 + 5);
        cluster.stop().await
    });
}

#[test]
fn a_bulk_change_commits_beside_a_steady_writer() {
    const FILL: &str = "INSERT OVERWRITE c SELECT value, 0, 0 FROM generate_series(1, 100) AS g(value)";
    const UPSERT: &str = "INSERT INTO c VALUES (1, 0, 1) ON CONFLICT (k) DO UPDATE SET n = c.n + 1";
    const UPDATE: &str = "UPDATE c SET v = v + (SELECT count(*) FROM gate)";
    const DELETE: &str = "DELETE FROM c WHERE k >= (SELECT count(*) FROM gate)";
    const OVERWRITE: &str = "INSERT OVERWRITE c SELECT k, v + 1, n FROM c, gate";
    const MERGE: &str =
        "MERGE INTO c USING (SELECT k FROM c, gate) s ON c.k = s.k WHEN MATCHED THEN UPDATE SET v = c.v + 1";
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().schedulers(3).executors(1).start().await?;
        let client = cluster.client()?;
        let other = cluster.clients()?.pop().context("no scheduler")?;
        let mut gate = Gate::start(&client).await?;
        client.update("CREATE TABLE c (k BIGINT PRIMARY KEY, v BIGINT, n BIGINT) PARTITION BY (bucket(2, k))").await?;
        for (level, sql) in [
            ("serializable", UPDATE),
            ("snapshot", UPDATE),
            ("serializable", MERGE),
            ("snapshot", OVERWRITE),
            ("serializable", DELETE),
        ] {
            client.update(FILL).await?;
            let session = with_setting(&cluster, &format!("SET default_transaction_isolation = '{level}'")).await?;
            let (mut bulk, mut upserts) = (begin(session, sql), Vec::new());
            // Every run meets an upsert, which has a second to commit.
            let changed = loop {
                let held = tokio::select! {
                    changed = &mut bulk => break changed?.context(sql)?,
                    held = gate.next_run() => held?,
                };
                upserts.push(begin(other.clone(), UPSERT));
                sleep(Duration::from_secs(1)).await;
                drop(held);
            };
            let mut count = 0;
            for upsert in upserts {
                count += upsert.await?.context(sql)?;
            }
            ensure!(changed == 100 && count <= 4, "{sql}: {changed} rows in {count} runs");
            let found =
                (number(&client, "SELECT sum(v) FROM c").await?, number(&client, "SELECT sum(n) FROM c").await?);
            if sql == DELETE {
                ensure!(number(&client, "SELECT count(*) FROM c").await? == 1, "the last upsert came after it");
            } else {
                ensure!(found == (100, count), "{sql}: {found:?} after {count} upserts");
            }
        }
        cluster.stop().await
    });
}

#[test]
fn a_slow_transaction_commits_when_its_client_runs_it_again() {
    const SLOW: &str = "UPDATE t SET k = k + 10 * (SELECT count(*) FROM gate)";
    const QUICK: &str = "UPDATE t SET k = k + 1";
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        let first = client.begin().await?;
        let (slow, held) = (begin(first.clone(), SLOW), gate.next_run().await?);
        client.update(QUICK).await?;
        sleep(Duration::from_secs(3)).await;
        drop(held);
        refused(gate.finish(slow).await?.and(first.commit().await), ErrorKind::Conflict, "")?;

        let second = client.begin().await?;
        let (slow, held) = (begin(second.clone(), SLOW), gate.next_run().await?);
        let waiting = begin(cluster.client()?, QUICK);
        sleep(Duration::from_secs(1)).await;
        drop(held);
        ensure!(gate.finish(slow).await?? == 1);
        second.commit().await?;
        ensure!(waiting.await?? == 1 && number(&client, "SELECT k FROM t").await? == 13);
        cluster.stop().await
    });
}

#[test]
fn quick_bulk_changes_commit_beside_a_writer_that_never_pauses() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, writer, done) = (cluster.client()?, cluster.client()?, AtomicBool::new(false));
        client.update("CREATE TABLE c (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO c SELECT value, 0 FROM generate_series(1, 5000) AS g(value)").await?;
        let writing = async {
            let mut inserted = 0;
            while !done.load(Ordering::Relaxed) {
                inserted += writer.update("INSERT INTO c VALUES (0, 0)").await?;
            }
            anyhow::Ok(inserted)
        };
        let changing = async {
            let updated = loop {
                let open = client.begin().await?;
                let updated = open.update("UPDATE c SET v = v + 1").await?;
                match open.commit().await {
                    Ok(()) => break updated,
                    Err(failure) => ensure!(failure.kind() == ErrorKind::Conflict, "{failure}"),
                }
            };
            ensure!(number(&client, "SELECT sum(v) FROM c").await? == updated);
            let removed = client.update("TRUNCATE c").await?;
            done.store(true, Ordering::Relaxed);
            anyhow::Ok(removed)
        };
        let both = futures::future::try_join(writing, changing);
        let (inserted, removed) = timeout(Duration::from_secs(90), both).await.context("it starves")??;
        ensure!(number(&client, "SELECT count(*) FROM c").await? == 5000 + inserted - removed);
        cluster.stop().await
    });
}

#[test]
fn a_statement_outlasts_the_drop_rename_or_replacement_of_its_source() {
    const FROM_TABLE: &str = "INSERT INTO copied SELECT sum(k) FROM src, gate";
    const FROM_VIEW: &str = "INSERT INTO copied SELECT sum(k) FROM v, gate";
    const CREATE: &str = "CREATE OR REPLACE TABLE src AS SELECT 1 AS k";
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        client.update("CREATE VIEW v AS SELECT k FROM t").await?;
        for (sql, ddl) in
            [(FROM_TABLE, "DROP TABLE src"), (FROM_TABLE, "ALTER TABLE src RENAME TO old"), (FROM_VIEW, "DROP VIEW v")]
        {
            client.update(CREATE).await?;
            let (copying, held) = (begin(cluster.client()?, sql), gate.next_run().await?);
            client.update(ddl).await?;
            drop(held);
            ensure!(copying.await?.context(ddl)? == 1);
        }

        // The second run reserves the new table, so the next replacement waits.
        let (copying, first) = (begin(cluster.client()?, FROM_TABLE), gate.next_run().await?);
        client.update("CREATE OR REPLACE TABLE src AS SELECT 10 AS k").await?;
        sleep(Duration::from_secs(2)).await;
        drop(first);
        let second = gate.next_run().await?;
        let replacing = begin(cluster.client()?, CREATE);
        sleep(Duration::from_secs(1)).await;
        drop((second, gate));
        ensure!((copying.await??, replacing.await??) == (1, 1));
        ensure!(number(&client, "SELECT sum(n) FROM copied").await? == 13);
        cluster.stop().await
    });
}

#[test]
fn a_statement_keeps_its_versions_beyond_the_retention() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).version_retention(Duration::from_secs(10)).start().await?;
        let client = cluster.client()?;
        let mut gate = Gate::start(&client).await?;
        run_all(&client, &["CREATE VIEW v AS SELECT k FROM t", "INSERT INTO copied VALUES (1)"]).await?;
        let (reader, sql) = (cluster.client()?, "SELECT sum(k) FROM v WHERE k >= (SELECT count(*) FROM gate)");
        let reading = tokio::spawn(async move { number(&reader, sql).await });
        let held = gate.next_run().await?;
        run_all(&client, &["UPDATE t SET k = 7", "OPTIMIZE TABLE t", "UPDATE copied SET n = 7"]).await?;

        let host = cluster.executors()[0].host();
        let unread = host.partitions().into_iter().find(|p| p.table.ends_with("copied")).context("no partition")?;
        let epoch = unread.epoch.context("no epoch")?;
        let first = &ScanPartition { partition: unread.partition, epoch, version: 1, write_id: None, staged: None };
        host.pin(first).await?;
        wait_until("a version that nobody reads expires", Duration::from_secs(60), || async move {
            host.sweep().await;
            Ok(host.pin(first).await.err())
        })
        .await?;
        drop((held, gate));
        ensure!(reading.await?? == 1);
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

        let sql = "CREATE OR REPLACE TABLE t AS SELECT k FROM t, gate WHERE k <= (SELECT max(n) FROM copied)";
        let replacing = begin(cluster.client()?, sql);
        let first = gate.next_run().await?;
        client.update("INSERT INTO copied VALUES (9)").await?;
        drop(first);
        drop(gate.next_run().await.context("only another table has changed")?);
        ensure!(replacing.await?? == 3);

        let replacing = begin(cluster.client()?, "CREATE OR REPLACE TABLE t AS SELECT k FROM t, gate");
        let first = gate.next_run().await?;
        client.update(INSERT).await?;
        drop((first, gate));
        refused(replacing.await?, ErrorKind::Conflict, "nothing was changed")?;
        ensure!(number(&client, "SELECT count(*) FROM t").await? == 4);
        cluster.stop().await
    });
}
