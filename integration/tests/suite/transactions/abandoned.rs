//! Transactions whose scheduler or client has gone silent.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    cluster::{
        in_process::ClusterBuilder,
        processes::{ProcessBuilder, Processes},
    },
    run, turns, wait_until,
};
use anyhow::ensure;

use super::{
    meaning::{number, refused},
    serializable::run_all,
};

const PATIENCE: Duration = Duration::from_secs(90);

/// Creates a table of 3,000 rows on both executors, and leaves a transaction open that has updated one.
async fn open_update(client: &Client, table: &str) -> anyhow::Result<Client> {
    client.update(&format!("CREATE TABLE {table} (k BIGINT, v BIGINT) WITH (replicas = 2)")).await?;
    client.update(&format!("INSERT INTO {table} SELECT value, 0 FROM generate_series(1, 3000) AS g(value)")).await?;
    let open = client.begin().await?;
    ensure!(open.update(&format!("UPDATE {table} SET v = 1 WHERE k = 1")).await? == 1);
    Ok(open)
}

async fn wait_discarded(cluster: &Processes) -> anyhow::Result<()> {
    wait_until("the abandoned write is discarded", PATIENCE, || async move {
        let logs = [cluster.log("executor-1")?, cluster.log("executor-2")?];
        Ok(logs.iter().any(|log| log.contains("that its scheduler abandoned")).then_some(()))
    })
    .await
}

#[test]
fn the_leader_discards_the_writes_of_a_killed_scheduler_and_no_others() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(2).start().await?;
        let leader = cluster.wait_leader(PATIENCE).await?;
        let (client, victim) = (cluster.client(leader)?, (leader + 1) % 3);
        let at_leader = open_update(&client, "a").await?;
        let at_follower = open_update(&cluster.client((leader + 2) % 3)?, "b").await?;
        let _lost = open_update(&cluster.client(victim)?, "t").await?;
        cluster.kill_scheduler(victim)?;
        cluster.start_scheduler(victim)?;
        wait_discarded(&cluster).await?;

        let passes = cluster.metric("cayenne_compaction_passes_total").await?;
        run_all(&client, &["DELETE FROM t WHERE k > 10", "OPTIMIZE TABLE t"]).await?;
        let nodes = &cluster;
        wait_until("the table is rewritten", PATIENCE, || async move {
            Ok((nodes.metric("cayenne_compaction_passes_total").await? > passes).then_some(()))
        })
        .await?;
        at_leader.commit().await?;
        at_follower.commit().await?;
        for (table, sum) in [("a", 1), ("b", 1), ("t", 0)] {
            ensure!(number(&client, &format!("SELECT sum(v) FROM {table}")).await? == sum, "{table}");
        }
        cluster.stop().await
    });
}

#[test]
fn an_idle_reader_goes_on_unless_its_tables_have_changed() {
    run(async {
        let _turn = turns::shared().await?;
        let limit = Duration::from_secs(2);
        let cluster = ClusterBuilder::default().executors(1).transaction_idle(limit).start().await?;
        let client = cluster.client()?;
        run_all(&client, &["CREATE TABLE calm AS SELECT 1 AS k", "CREATE TABLE busy AS SELECT 1 AS k"]).await?;
        let (calm, busy, done) = (client.begin().await?, client.begin().await?, client.begin().await?);
        for (open, table) in [(&calm, "calm"), (&busy, "busy"), (&done, "busy")] {
            ensure!(number(open, &format!("SELECT count(*) FROM {table}")).await? == 1);
        }
        client.update("INSERT INTO busy VALUES (2)").await?;
        tokio::time::sleep(limit * 2).await;

        ensure!(number(&calm, "SELECT count(*) FROM calm, busy").await? == 2, "it has a new snapshot");
        calm.update("INSERT INTO calm VALUES (2)").await?;
        calm.commit().await?;
        ensure!(number(&client, "SELECT count(*) FROM calm").await? == 2);
        for kind in [ErrorKind::Conflict, ErrorKind::Invalid] {
            let advice = "call rollback(), or connect with autocommit";
            refused(busy.query("SELECT count(*) FROM busy").await.map(drop), kind, advice)?;
        }
        busy.roll_back().await?;
        done.commit().await?;
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn a_scheduler_that_was_only_paused_cannot_commit_a_discarded_write() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = ProcessBuilder::default().schedulers(3).executors(2).start().await?;
            let leader = cluster.wait_leader(PATIENCE).await?;
            let (client, victim) = (cluster.client(leader)?, (leader + 1) % 3);
            // With one replica and no other write, the commit asks no executor: only the log can refuse it.
            client.update("CREATE TABLE t (k BIGINT) WITH (replicas = 1)").await?;
            let open = cluster.client(victim)?.begin().await?;
            open.update("INSERT INTO t VALUES (1)").await?;
            cluster.pause_scheduler(victim, true)?;
            wait_discarded(&cluster).await?;
            cluster.pause_scheduler(victim, false)?;
            cluster.wait_scheduler_ready(victim).await?;
            refused(open.commit().await, ErrorKind::Conflict, "was aborted")?;
            client.update("INSERT INTO t VALUES (2)").await?;
            ensure!(number(&client, "SELECT sum(k) FROM t").await? == 2);
            cluster.stop().await
        });
    }
}
