//! Executors that are drained or stopped, and come back.
use ancho_cli::connection::{Connection, Outcome};
use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::processes::ProcessBuilder,
    run, turns, wait_until,
};
use anyhow::{bail, ensure};
use futures::TryStreamExt;

use super::{MOVE_LIMIT, end_load, prepare_with, start_load};

const ROWS: i64 = 2000;

#[test]
fn a_stopping_executor_hands_journaled_partitions_over_and_gets_them_back() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().scheduler_flags("--restart-grace 1h").start().await?;
        let client = cluster.client(0)?;
        let location = store.path().display();
        prepare_with(
            &client,
            ROWS,
            &format!("WITH (durability = 'object_store', snapshots_location = 'file://{location}')"),
        )
        .await?;
        fill(&client, "plain").await?;
        let before = listed(&client, "owners").await?;

        let (load, running) = start_load(&client, ROWS);
        cluster.stop_executor(1).await?;
        end_load(&client, &load, running).await?;
        let unserved = "SELECT table_name FROM system.partitions WHERE state <> 'served'";
        let unserved = first_column(&client.query(unserved).await?)?;
        ensure!(unserved == ["plain", "plain"], "{unserved:?}");

        cluster.start_executor(1)?;
        wait_until("the partitions are back", MOVE_LIMIT, || async {
            Ok((listed(&client, "owners").await? == before).then_some(()))
        })
        .await?;
        wait_for(&client, 0, "system.moves").await?;
        ensure!(count(&client, "system.executors WHERE state = 'up'").await? == 2);
        ensure!(count(&client, "fixed").await? == ROWS);

        let epochs = listed(&client, "epoch").await?;
        cluster.terminate_executor(0).and(cluster.terminate_executor(1))?;
        ensure!(cluster.executor_exit(0).await?.success() && cluster.executor_exit(1).await?.success());
        cluster.start_executor(0).and(cluster.start_executor(1))?;
        cluster.wait_executors_ready().await?;
        ensure!(listed(&client, "epoch").await? == epochs, "a stop of all has moved partitions");
        ensure!(count(&client, "fixed").await? == ROWS);
        cluster.stop().await
    });
}

#[test]
fn former_versions_outlast_a_hand_over() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().scheduler_flags("--restart-grace 1h").start().await?;
        let client = cluster.client(0)?;
        // A table that is older than the location has an asynchronous journal, which skips versions.
        fill(&client, "lagging").await?;
        client.apply(&format!("runtime: {{ state: {{ location: 'file://{}/' }} }}", store.path().display())).await?;
        fill(&client, "exact").await?;
        let before = listed(&client, "owners").await?;
        let open = client.begin().await?;
        let joined = "lagging JOIN exact USING (k)";
        ensure!(count(&open, joined).await? == ROWS);
        for _ in 0..4 {
            grow(&client, "lagging").await?;
        }
        grow(&client, "exact").await?;

        cluster.stop_executor(1).await?;
        ensure!(count(&open, "exact").await? == ROWS);
        // Its partitions come back as copies, so only the journal has the transaction's version.
        grow(&client, "exact").await?;
        cluster.start_executor(1)?;
        wait_until("the partitions are back", MOVE_LIMIT, || async {
            Ok((listed(&client, "owners").await? == before).then_some(()))
        })
        .await?;
        wait_for(&client, 0, "system.moves").await?;

        ensure!(count(&open, joined).await? == ROWS);
        ensure!(count(&open, "exact WHERE k < 10").await? == 10);
        open.commit().await?;
        for version in 1..=5 {
            let rows = count(&client, &format!("lagging FOR VERSION AS OF {version}")).await?;
            ensure!(rows == version * ROWS, "{rows} rows at version {version}");
        }
        grow(&client, "lagging").await?;
        ensure!(count(&client, "lagging").await? == 6 * ROWS && count(&client, "exact").await? == 3 * ROWS);
        cluster.stop().await
    });
}

#[test]
fn a_transaction_whose_version_was_left_behind_gets_a_conflict() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t").await?;
        let open = client.begin().await?;
        ensure!(count(&open, "t").await? == ROWS);
        grow(&client, "t").await?;
        client.action("ancho.drain", r#"{"executor":"executor-2"}"#).await?;
        wait_for(&client, 1, "system.executors WHERE partitions = 0").await?;
        let Err(failure) = open.query("SELECT sum(k) FROM t").await else { bail!("nobody has that version") };
        ensure!(failure.kind() == ErrorKind::Conflict && failure.to_string().contains("has moved"), "{failure}");
        cluster.stop().await
    });
}

#[test]
fn a_drain_waits_only_for_readers_and_ends_when_the_executor_is_forgotten() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).start().await?;
        let leader = cluster.wait_leader(MOVE_LIMIT).await?;
        let client = cluster.client(leader)?;
        fill(&client, "busy").await?;
        fill(&client, "idle").await?;
        let mut follower = Connection::open(&cluster.flight_url((leader + 1) % 3)).await?;
        let Outcome::Rows(mut endless) = follower.run("SELECT k, value FROM busy, range(1000000000)").await? else {
            bail!("a query without rows");
        };
        ensure!(endless.batches.try_next().await?.is_some());

        client.action("ancho.drain", r#"{"executor":"executor-2"}"#).await?;
        wait_for(&client, 1, "system.executors WHERE state = 'draining' AND partitions = 0").await?;
        wait_for(&client, 0, "system.moves WHERE table_name = 'idle'").await?;
        ensure!(count(&client, "system.moves WHERE table_name = 'busy' AND phase = 'leaving'").await? == 2);
        ensure!(endless.batches.try_next().await?.is_some());
        drop(endless);
        wait_for(&client, 0, "system.moves").await?;

        cluster.stop_executor(1).await?;
        client.action("ancho.remove_executor", r#"{"executor":"executor-2"}"#).await?;
        cluster.start_executor(1)?;
        wait_for(&client, 2, "system.executors WHERE state = 'up' AND partitions = 4").await?;
        ensure!(count(&client, "busy JOIN idle USING (k)").await? == ROWS);
        cluster.stop().await
    });
}

#[test]
fn an_executor_that_owns_nothing_is_forgotten_after_ten_minutes_down() {
    run(async {
        let _turn = turns::shared().await?;
        // Absence is timed by the monotonic clock, so that jumps too.
        let builder = ProcessBuilder::default().own_clocks()?.env("FAKETIME_DONT_FAKE_MONOTONIC", "0");
        let mut cluster = builder.start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t").await?;
        client.action("ancho.drain", r#"{"executor":"executor-2"}"#).await?;
        wait_for(&client, 1, "system.executors WHERE partitions = 0").await?;
        wait_for(&client, 0, "system.moves").await?;
        let empty =
            first_column(&client.query("SELECT executor_id FROM system.executors WHERE partitions = 0").await?)?;
        cluster.kill_executor(0).and(cluster.kill_executor(1))?;
        wait_for(&client, 2, "system.executors WHERE state = 'down'").await?;

        let began = single_integer(&client.query("SELECT to_unixtime(now())").await?)?;
        cluster.set_clock(0, 480)?;
        wait_for(&client, 2, &format!("system.executors WHERE to_unixtime(now()) >= {began} + 483")).await?;
        cluster.set_clock(0, 610)?;
        wait_for(&client, 1, "system.executors").await?;
        let status = client.status().await?;
        ensure!(status["expired_executors"] == serde_json::json!(empty), "{status}");

        // Its drain has ended with it.
        cluster.start_executor(0).and(cluster.start_executor(1))?;
        wait_for(&client, 2, "system.executors WHERE state = 'up' AND partitions = 2").await?;
        ensure!(count(&client, "t").await? == ROWS);
        cluster.stop().await
    });
}

/// A table of four partitions, without a journal unless the cluster has a location.
async fn fill(client: &Client, table: &str) -> anyhow::Result<()> {
    client.update(&format!("CREATE TABLE {table} (k BIGINT) PARTITION BY (bucket(4, k))")).await?;
    grow(client, table).await
}

async fn grow(client: &Client, table: &str) -> anyhow::Result<()> {
    ensure!(client.update(&format!("INSERT INTO {table} SELECT value FROM range({ROWS})")).await? == ROWS);
    Ok(())
}

/// A column of all partitions.
async fn listed(client: &Client, column: &str) -> anyhow::Result<Vec<String>> {
    let sql = format!("SELECT CAST({column} AS VARCHAR) FROM system.partitions ORDER BY partition_id");
    first_column(&client.query(&sql).await?)
}

async fn count(client: &Client, from: &str) -> anyhow::Result<i64> {
    single_integer(&client.query(&format!("SELECT count(*) FROM {from}")).await?)
}

async fn wait_for(client: &Client, rows: i64, from: &str) -> anyhow::Result<()> {
    wait_until(from, MOVE_LIMIT, || async { Ok((count(client, from).await? == rows).then_some(())) }).await
}
