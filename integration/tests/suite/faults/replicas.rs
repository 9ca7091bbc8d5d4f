//! `replicas: R`: the loss of a copy costs no row and no statement.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{client::single_integer, gate, run, turns, wait_until};
use anyhow::ensure;

use super::{check_on_short_paths, cluster_of, delete, evicted::Files, ledger::Ledger, lose, spoil_files, wait_whole};

#[test]
fn disks_are_lost_one_after_the_other_and_no_statement_fails() {
    run(lose_disks(Files::Local));
}

async fn lose_disks(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, _store) = files.start(cluster_of(3)).await?;
    let clients = [cluster.client(0)?];
    let mut keyed = Ledger::start_with(files, &clients, "keyed", "PRIMARY KEY", "replicas = 2", false).await?;
    let mut plain = Ledger::start_with(files, &clients, "plain", "", "replicas = 2", false).await?;
    keyed.advance(6).await?;

    // Under the running process, which finds out and ends.
    delete(cluster.executor_dir(0))?;
    wait_until("the executor ends", Duration::from_secs(30), || {
        std::future::ready(cluster.executor_ended(0).map(|ended| ended.then_some(())))
    })
    .await?;
    keyed.advance(4).await?;
    wait_whole(&clients[0]).await?;
    clients[0].update("ALTER TABLE plain ADD COLUMN more INT").await?;

    // At the end of a full run no copy is one of the first.
    for executor in 1..=gate::pick(1, 2) {
        cluster.start_executor(executor - 1)?;
        lose(&mut cluster, executor)?;
        keyed.advance(4).await?;
        plain.advance(2).await?;
        wait_whole(&clients[0]).await?;
    }
    check_on_short_paths(&cluster, &mut keyed).await?;
    plain.check().await?;
    keyed.check_evicted(&cluster).await?;
    plain.check_evicted(&cluster).await?;
    ensure!(cluster.metric("ancho_executor_replicated_bytes_total").await? > 0.0);
    cluster.stop().await
}

#[test]
fn a_promise_of_two_copies_is_kept_or_the_write_is_refused() {
    run(async {
        let _turn = turns::shared().await?;
        // A copy that the scrub repairs is not replaced, and keeps its old versions.
        let builder = cluster_of(2).executor_flags("--no-scrub");
        // One query may find the two corrupt copies one after the other, and needs a third attempt then.
        let mut cluster = builder.partition_wait(Duration::from_secs(10)).start().await?;
        let client = cluster.client(0)?;
        let sum = async || anyhow::Ok(single_integer(&client.query("SELECT sum(k) FROM t").await?)?);
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 10000)").await?;
        client.update("UPDATE t SET k = k WHERE k < 20").await?;
        client.update("ALTER TABLE t SET (replicas = 2)").await?;
        wait_whole(&client).await?;
        for _ in 0..4 {
            let former = client.query("SELECT count(*) FROM t FOR VERSION AS OF 1").await?;
            ensure!(single_integer(&former)? == 10_000, "a version that only the first replicas have");
        }
        let transaction = client.begin().await?;
        // Too few of these rows are deleted to start a compaction, which could replace a file after it is spoilt.
        transaction.update("INSERT INTO t SELECT value FROM range(-1, 100) UNION ALL SELECT 50").await?;
        transaction.update("DELETE FROM t WHERE k < 1").await?;
        transaction.commit().await?;

        // A damaged copy is replaced by the other one.
        spoil_files(&cluster, 0)?;
        ensure!(sum().await? == 50_000_000);
        wait_until("both copies are sound", Duration::from_secs(60), || async {
            let report: serde_json::Value = serde_json::from_slice(&client.action("ancho.verify", "").await?)?;
            let copies = report["partitions"].as_array().into_iter().flatten();
            Ok((copies.filter(|copy| copy["problems"] == serde_json::json!([])).count() == 4).then_some(()))
        })
        .await?;
        wait_whole(&client).await?;

        let former = client.query("SELECT count(*) FROM t FOR VERSION AS OF 1").await;
        ensure!(former.as_ref().is_err_and(|f| f.kind() == ErrorKind::NotFound), "no retry brings it back: {former:?}");

        // Sooner than the cluster knows of the death.
        cluster.kill_executor(0)?;
        ensure!(sum().await? == 50_000_000);
        wait_until("a write is told why it is refused", Duration::from_secs(30), || async {
            let refused = client.update("INSERT INTO t VALUES (1)").await.err();
            Ok(refused
                .filter(|f| f.kind() == ErrorKind::Unavailable && f.error.message.contains("on one executor only")))
        })
        .await?;

        // The one that was left alone is the one that is lost. The other has missed nothing.
        lose(&mut cluster, 1)?;
        cluster.start_executor(0)?;
        ensure!(
            wait_until("it is served", Duration::from_secs(60), || async { sum().await.map(Some) }).await?
                == 50_000_000
        );
        client.update("ALTER TABLE t SET (durability = 'local')").await?;
        let once = client.clone().with_header("x-ancho-request-id", "alone")?;
        wait_until("it takes writes", Duration::from_secs(60), || async {
            Ok(Some(once.update("INSERT INTO t VALUES (1)").await?))
        })
        .await?;
        ensure!(sum().await? == 50_000_001);
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn disks_with_evicted_files_are_lost_and_no_statement_fails() {
        run(lose_disks(Files::Evicted));
    }
}
