//! Faults under a lease that outlasts the test, so that only a suspicion can let writes go on.
use std::{sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{
        executors_up,
        network::Network,
        processes::{ProcessBuilder, Processes},
        relays::Relays,
    },
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};

use super::{
    LIMIT, RESUMED,
    ingestions::{COLUMNS, Ingestion, ROWS, check},
    replicated,
    results::{Begun, has_each_once},
    wait_for_metric,
};
use crate::mixed_releases::holds;

const FAILOVERS: &str = "ancho_failovers_total";
const COUNT: &str = "SELECT count(*), count(DISTINCT k) FROM t";

fn builder() -> ProcessBuilder {
    replicated(3, "").session_ttl(Duration::from_secs(600)).partition_wait(LIMIT)
}

/// A cluster whose table `t` has three partitions, and the keys below 100.
async fn start(builder: ProcessBuilder) -> Result<(Processes, Client)> {
    let cluster = builder.start().await?;
    let client = cluster.client(0)?;
    client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(3, k))").await?;
    insert(&client, 0, 100).await?;
    Ok((cluster, client))
}

async fn insert(client: &Client, from: i64, to: i64) -> Result<()> {
    let sql = format!("INSERT INTO t SELECT value FROM range({from}, {to})");
    client.update(&sql).await.with_context(|| sql.clone()).map(drop)
}

async fn wait_for_replicas(client: &Client, partitions: u64) -> Result<()> {
    wait_until("each executor holds all partitions", LIMIT, || async {
        let status = client.status().await?;
        Ok(status["executors"].as_array().into_iter().flatten().all(|e| e["partitions"] == partitions).then_some(()))
    })
    .await
}

#[test]
fn statements_finish_without_a_frozen_executor_and_its_staged_rows_never_commit() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client) = start(builder()).await?;
        insert(&client, 100, 200_000).await?;
        let ingestion = Ingestion::begin(&cluster, cluster.client(0)?, "loaded", Some(&format!("({COLUMNS})"))).await?;
        // Each executor has 60 MB of distinct strings to send, which is more than all buffers hold.
        let sql = "SELECT n, repeat('x', 220) || n FROM (SELECT k + 200000 * unnest(range(0, 4)) AS n FROM t) AS u";
        let result = Begun::new(&cluster.client(0)?, sql).await?;
        let transaction = cluster.client(0)?.begin().await?;
        insert(&transaction, -100, 0).await?;

        cluster.pause_executor(0, true)?;
        let ingested = ingestion.end();
        let reader = cluster.client(0)?;
        let read = holds(&reader, "SELECT sum(k) FROM t WHERE k < 100", "4950");
        tokio::try_join!(insert(&client, 200_000, 200_100), read)?;
        ensure!(has_each_once(&result.all().await?, 800_000)?);
        ensure!(ingested.await?? == ROWS);
        ensure!(executors_up(&client.status().await?)? == 3);

        cluster.pause_executor(0, false)?;
        let failure = transaction.commit().await.err().context("a former primary has committed")?;
        ensure!(failure.kind() == ErrorKind::Conflict, "{failure}");
        ensure!(cluster.metric(FAILOVERS).await? >= 1.0 && cluster.metric(RESUMED).await? >= 2.0);
        wait_for_replicas(&client, 7).await?;

        cluster.kill_executor(1)?;
        client.update("DELETE FROM t WHERE k < 50").await?;
        // Only the executor that was frozen is left.
        cluster.kill_executor(2)?;
        holds(&client, COUNT, "200050 200050").await?;
        check(&client, "loaded", 0..ROWS).await?;
        cluster.stop().await
    });
}

#[test]
fn writes_go_on_during_a_one_way_partition_between_executors() {
    run(async {
        let _turn = turns::shared().await?;
        let network = Arc::new(Network::Relays(Relays::default()));
        let (cluster, client) = start(builder().network(Some(Arc::clone(&network)))).await?;
        // Host 0 is the scheduler.
        network.cut(1, 2)?;
        insert(&client, 100, 200).await?;
        client.update("UPDATE t SET k = k + 1000").await?;
        client.update("CREATE TABLE copied AS SELECT * FROM t").await?;
        holds(&client, "SELECT count(DISTINCT k), min(k) FROM copied", "200 1000").await?;
        wait_for_metric(&cluster, FAILOVERS, |count| count >= 1.0).await?;
        network.heal()?;
        wait_for_replicas(&client, 4).await?;
        holds(&client, COUNT, "200 200").await?;
        cluster.stop().await
    });
}

#[test]
fn one_full_disk_refuses_no_write_and_a_second_does() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client) = start(builder()).await?;
        fill_disk(&mut cluster, 0).await?;
        wait_for_replicas(&client, 3).await?;
        insert(&client, 100, 200).await?;
        wait_for_metric(&cluster, FAILOVERS, |count| count >= 1.0).await?;
        fill_disk(&mut cluster, 1).await?;
        let failure = client.update("INSERT INTO t VALUES (-1)").await.err().context("one copy was enough")?;
        ensure!(failure.kind() == ErrorKind::Exhausted, "{failure}");
        holds(&client, COUNT, "200 200").await?;
        cluster.stop().await
    });
}

#[test]
fn transactions_commit_beside_a_full_disk() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = builder().start().await?;
        let client = cluster.client(0)?;
        // With one partition, no primary changes for the sake of balance.
        client.update("CREATE TABLE days (d BIGINT) PARTITION BY (d)").await?;
        client.update("INSERT INTO days VALUES (1)").await?;
        fill_disk(&mut cluster, 0).await?;
        wait_for_replicas(&client, 1).await?;
        wait_until("the leader knows of the full disk", LIMIT, || async {
            let full = client.query("SELECT count(*) FROM system.executors WHERE NOT has_disk_space").await?;
            Ok((single_integer(&full)? == 1).then_some(()))
        })
        .await?;
        // A stall makes suspects of other executors too, and any change of owners is a conflict.
        for tries_left in (0..3).rev() {
            let transaction = client.begin().await?;
            let committing = async {
                transaction.update("INSERT INTO days VALUES (1)").await?;
                // It outlasts the back-off of a suspect, who must get neither its replicas back nor new ones.
                tokio::time::sleep(Duration::from_secs(3)).await;
                transaction.update("INSERT INTO days VALUES (2)").await?;
                transaction.commit().await
            };
            let Err(failure) = committing.await else { break };
            ensure!(failure.kind() == ErrorKind::Conflict && tries_left > 0, "{failure}");
            transaction.roll_back().await?;
            wait_until("a failover explains the conflict", LIMIT, || async {
                Ok((other_failovers(&cluster).await? >= 1.0).then_some(()))
            })
            .await?;
        }
        holds(&client, "SELECT count(*), sum(d) FROM days", "3 4").await?;
        cluster.stop().await
    });
}

/// The failovers whose cause was not a full disk.
async fn other_failovers(cluster: &Processes) -> Result<f64> {
    let silent = cluster.metric(r#"ancho_failovers_total{cause="silent"}"#).await?;
    Ok(silent + cluster.metric(r#"ancho_failovers_total{cause="partitioned"}"#).await?)
}

async fn fill_disk(cluster: &mut Processes, executor: usize) -> Result<()> {
    cluster.stop_executor(executor).await?;
    cluster.add_executor_flags(executor, "--disk-reserve 1000000GiB");
    cluster.start_executor(executor)?;
    cluster.wait_executors_ready().await
}

#[test]
fn the_successor_of_a_frozen_leader_takes_writes_and_drops_replicas() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, _) = start(builder().schedulers(3)).await?;
        let leader = cluster.wait_leader(LIMIT).await?;
        let client = cluster.client((leader + 1) % 3)?;
        cluster.pause_scheduler(leader, true)?;
        insert(&client, 100, 200).await?;
        cluster.kill_executor(0)?;
        insert(&client, 200, 300).await?;
        cluster.pause_scheduler(leader, false)?;
        holds(&cluster.client(leader)?, COUNT, "300 300").await?;
        wait_for_metric(&cluster, "ancho_leader_changes_total", |count| count >= 3.0).await?;
        cluster.stop().await
    });
}
