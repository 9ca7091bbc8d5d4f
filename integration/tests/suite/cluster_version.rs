//! Nodes that are too old, data that is too new, and what executors learn of the cluster.
use std::{path::Path, time::Duration};

use ancho_core::release::Release;
use ancho_executor::{Executor, ExecutorOptions};
use ancho_integration::{
    client::{Client, single_integer},
    cluster::{
        executors_up, next_binary,
        processes::{ProcessBuilder, Processes, binary},
    },
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use rusqlite::Connection;
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const OLDEST: u32 = Release::BUILT.cluster_versions.min.0;
const NEWEST: u32 = Release::BUILT.cluster_versions.max.0;

async fn act(client: &Client, action: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&client.action(action, "").await?)?)
}

async fn wait_sum(client: &Client, table: &str, expected: i64) -> anyhow::Result<()> {
    let sql = format!("SELECT sum(k) FROM {table}");
    let sum = wait_until(&sql, LIMIT, || async { Ok(Some(single_integer(&client.query(&sql).await?)?)) }).await?;
    ensure!(sum == expected, "{sql} gives {sum}, not {expected}");
    Ok(())
}

async fn wait_logged(cluster: &Processes, node: &str, text: &str) -> anyhow::Result<()> {
    wait_until(&format!("{node} logs `{text}`"), LIMIT, || async {
        Ok(cluster.log(node)?.contains(text).then_some(()))
    })
    .await
}

async fn wait_up(client: &Client, executors: usize) -> anyhow::Result<()> {
    let probe = || async { Ok((executors_up(&client.status().await?)? == executors).then_some(())) };
    wait_until(&format!("{executors} executors up"), LIMIT, probe).await
}

#[test]
fn an_old_binary_blocks_finalizing_and_is_refused_afterwards() {
    run(async {
        let _turn = turns::shared().await?;
        let (old, next) = (binary()?, next_binary()?);
        let mut cluster = ProcessBuilder::default().executors(2).start().await?;
        let client = cluster.client(0)?;
        ensure!(act(&client, "ancho.upgrade_finalize").await? == json!({"from": NEWEST, "to": NEWEST}));
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(4, k))").await?;
        client.update("INSERT INTO t SELECT value FROM generate_series(1, 100)").await?;

        cluster.stop_executor(0).await?;
        cluster.stop_scheduler(0).await?;
        cluster.set_scheduler_binary(0, &next);
        cluster.set_executor_binary(0, &next);
        cluster.start_scheduler(0)?;
        cluster.start_executor(0)?;
        cluster.wait_executors_ready().await?;
        let client = cluster.client(0)?;
        let status = act(&client, "ancho.upgrade_status").await?;
        let behind = status["nodes"].as_array().into_iter().flatten().find(|node| node["max"] == NEWEST);
        let behind = behind.and_then(|node| node["id"].as_str()).with_context(|| status.to_string())?;
        ensure!(status["can_finalize_to"].is_null(), "{status}");
        let blocked = act(&client, "ancho.upgrade_finalize").await.err().context("it was finalized")?.to_string();
        ensure!(blocked.contains(behind) && blocked.contains(&format!("versions {OLDEST} to {NEWEST}")), "{blocked}");

        cluster.stop_executor(1).await?;
        wait_up(&client, 1).await?;
        let blocked = act(&client, "ancho.upgrade_finalize").await.err().context("it was finalized")?.to_string();
        ensure!(blocked.contains(&format!("ancho cluster remove {behind}")), "{blocked}");

        // Once it has registered with the new binary, it may be down.
        cluster.set_executor_binary(1, &next);
        cluster.start_executor(1)?;
        cluster.wait_executors_ready().await?;
        wait_up(&client, 2).await?;
        cluster.stop_executor(1).await?;
        wait_up(&client, 1).await?;
        ensure!(act(&client, "ancho.upgrade_finalize").await? == json!({"from": NEWEST, "to": NEWEST + 1}));
        cluster.set_executor_binary(1, &old);
        let refusal =
            format!("supports cluster versions {OLDEST} to {NEWEST}, but the cluster is at version {}", NEWEST + 1);
        cluster.start_executor(1)?;
        wait_logged(&cluster, "executor-2", &refusal).await?;
        let deadline = tokio::time::Instant::now() + LIMIT;
        while !cluster.executor_ended(1)? {
            ensure!(tokio::time::Instant::now() < deadline, "the refused executor keeps running");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }

        cluster.stop_scheduler(0).await?;
        cluster.set_scheduler_binary(0, &old);
        cluster.start_scheduler(0)?;
        wait_logged(&cluster, "scheduler-1", &format!("scheduler 1 {refusal}")).await?;
        cluster.kill_scheduler(0)?;

        // Neither refusal has touched the data.
        cluster.set_scheduler_binary(0, &next);
        cluster.set_executor_binary(1, &next);
        cluster.start_scheduler(0)?;
        cluster.start_executor(1)?;
        cluster.wait_executors_ready().await?;
        wait_sum(&cluster.client(0)?, "t", 5050).await?;
        cluster.stop().await
    });
}

/// Changes a number in the settings of a metastore, and returns the former one.
fn swap_setting(partition: &Path, key: &str, value: i64) -> anyhow::Result<i64> {
    let metastore = Connection::open(partition.join("partition.db"))?;
    let former = metastore.query_row("SELECT value FROM settings WHERE key = ?1", [key], |row| row.get(0))?;
    metastore.execute("UPDATE settings SET value = ?2 WHERE key = ?1", (key, value))?;
    Ok(former)
}

#[test]
fn a_partition_of_a_newer_release_is_refused_and_not_restored_over() {
    run(async {
        let _turn = turns::shared().await?;
        let builder = ProcessBuilder::default().executors(1).partition_wait(Duration::from_secs(2));
        let mut cluster = builder.start().await?;
        let (client, store) = (cluster.client(0)?, tempfile::tempdir()?);
        // A corrupt partition of these tables would be restored from its journal at once.
        let options = format!("durability = 'object_store', snapshots_location = 'file://{}'", store.path().display());
        let cases = [("a", "format", "metastore format 99"), ("b", "key_encoding", "encoding 99")];
        for (table, ..) in cases {
            client.update(&format!("CREATE TABLE {table} (k BIGINT, PRIMARY KEY (k)) WITH ({options})")).await?;
            let insert = format!("INSERT INTO {table} VALUES (1), (2)");
            wait_until(&insert, LIMIT, || async { Ok(Some(client.update(&insert).await?)) }).await?;
        }
        cluster.stop_executor(0).await?;
        let partitions = ["partitions/1", "partitions/2"].map(|dir| cluster.executor_dir(0).join(dir));
        let mut settings = Vec::new();
        for (partition, (_, key, _)) in partitions.iter().zip(cases) {
            settings.push((key, swap_setting(partition, key, 99)?));
        }

        cluster.start_executor(0)?;
        for (table, _, named) in cases {
            let sql = format!("SELECT sum(k) FROM {table}");
            wait_until(&format!("{sql} fails with `{named}`"), LIMIT, || async {
                let failure = client.query(&sql).await.err().context("it was answered")?.to_string();
                ensure!(failure.contains(named) && !failure.contains("damaged"), "{failure}");
                Ok(Some(()))
            })
            .await?;
        }
        cluster.stop_executor(0).await?;
        for (partition, (key, value)) in partitions.iter().zip(settings) {
            ensure!(swap_setting(partition, key, value)? == 99, "{} was replaced", partition.display());
        }
        cluster.start_executor(0)?;
        for (table, ..) in cases {
            wait_sum(&client, table, 3).await?;
        }
        cluster.stop().await
    });
}

#[test]
fn an_executor_asks_a_learned_scheduler_for_new_partitions() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(1).start().await?;
        // Only the executor below is to hold rows.
        cluster.stop_executor(0).await?;
        let follower = (cluster.wait_leader(LIMIT).await? + 1) % 3;
        let (client, dir) = (cluster.client((follower + 1) % 3)?, tempfile::tempdir()?);
        // Otherwise the stopped executor could pass for the new one.
        wait_up(&client, 0).await?;
        let executor = Executor::start(ExecutorOptions::new(dir.path(), vec![cluster.scheduler_url(follower)])).await?;
        wait_up(&client, 1).await?;
        client.update("CREATE TABLE numbers (k BIGINT)").await?;
        client.update("INSERT INTO numbers VALUES (1), (2), (3)").await?;
        client.update("CREATE TABLE by_value (k BIGINT) PARTITION BY (k)").await?;

        cluster.kill_scheduler(follower)?;
        ensure!(client.update("INSERT INTO by_value SELECT k FROM numbers").await? == 3);
        wait_sum(&client, "by_value", 6).await?;
        executor.shutdown().await;
        cluster.stop().await
    });
}
