//! Schedulers are added, removed, replaced and moved while the cluster serves.
use std::{fs, time::Duration};

use ancho_integration::{
    Client,
    client::first_column,
    cluster::processes::{ProcessBuilder, Processes, binary},
    object_store::S3Server,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use crate::faults::ledger::Ledger;

const PATIENCE: Duration = Duration::from_secs(60);

/// Runs `ancho cluster …` against a scheduler, and returns what it printed.
async fn command(cluster: &Processes, via: usize, words: [&str; 2]) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new(binary()?);
    let output = command.arg("cluster").args(words).args(["--url", &cluster.flight_url(via)]).output().await?;
    ensure!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Starts a scheduler with `--join` and adds it.
async fn join(cluster: &mut Processes, via: usize, new: usize) -> anyhow::Result<()> {
    let (member, url) = (cluster.scheduler_url(via), cluster.scheduler_url(new));
    cluster.set_scheduler_flag(new, "--join", Some(&member));
    cluster.start_scheduler(new)?;
    let shown = command(cluster, via, ["add-scheduler", &url]).await?;
    ensure!(shown.contains(&url) && !shown.contains("learner"), "{shown}");
    cluster.wait_scheduler_ready(new).await
}

async fn members(client: &Client) -> anyhow::Result<Vec<u64>> {
    let status = client.status().await?;
    let schedulers = status["schedulers"].as_array().context("schedulers")?;
    Ok(schedulers.iter().filter_map(|scheduler| scheduler["node_id"].as_u64()).collect())
}

#[test]
fn one_scheduler_becomes_three_five_and_three_under_writes() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(1).executors(1).start().await?;
        let first = [cluster.client(0)?];
        let mut growing = Ledger::start(&first, "growing", "PRIMARY KEY", "replicas = 1", false).await?;
        for size in 2..=5 {
            let new = cluster.add_scheduler()?;
            join(&mut cluster, new - 1, new).await?;
            ensure!(members(&first[0]).await? == Vec::from_iter(1..=size));
            growing.advance(1).await?;
        }
        growing.check().await?;

        // The first one leads, and is the only scheduler on the executor's command line.
        let last = [cluster.client(4)?];
        let mut shrinking = Ledger::start(&last, "shrinking", "PRIMARY KEY", "replicas = 1", true).await?;
        for (removed, number) in [(0, "1"), (1, "2")] {
            command(&cluster, removed, ["remove-scheduler", number]).await?;
            ensure!(cluster.scheduler_exit(removed).await?.success());
            ensure!(cluster.log(&format!("scheduler-{number}"))?.contains("was removed from the cluster"));
            shrinking.advance(1).await?;
        }
        ensure!(members(&last[0]).await? == [3, 4, 5]);

        // Its --join names a scheduler that is gone.
        cluster.stop_scheduler(2).await?;
        cluster.wait_leader(PATIENCE).await?;
        let refused = command(&cluster, 4, ["remove-scheduler", "4"]).await.err().context("the quorum was given up")?;
        ensure!(refused.to_string().contains("lose its quorum"), "{refused}");
        cluster.move_scheduler(2)?;
        cluster.start_scheduler(2)?;
        command(&cluster, 4, ["add-scheduler", &cluster.scheduler_url(2)]).await?;
        cluster.wait_scheduler_ready(2).await?;
        // Now nothing is committed without the moved one.
        cluster.stop_scheduler(3).await?;
        shrinking.advance(2).await?;
        shrinking.check().await?;

        // The executor asks a scheduler to create each of these partitions.
        last[0].update("CREATE TABLE by_value (k BIGINT) PARTITION BY (k)").await?;
        ensure!(last[0].update("INSERT INTO by_value SELECT DISTINCT k % 2 FROM growing").await? == 2);
        cluster.stop().await
    });
}

async fn insert(client: &Client, table: &str, from: u32, to: u32) -> anyhow::Result<()> {
    client.update(&format!("INSERT INTO {table} SELECT value, value FROM range({from}, {to})")).await?;
    Ok(())
}

async fn has_all_rows(client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT concat(count(*), ' ', sum(v)) \
               FROM (SELECT v FROM a UNION ALL SELECT v FROM b UNION ALL SELECT v FROM c)";
    let answer = wait_until("an answer", PATIENCE, || async { Ok(Some(client.query(sql).await?)) }).await?;
    let rows = first_column(&answer)?;
    ensure!(rows == ["400 27300"], "{rows:?}");
    Ok(())
}

#[test]
fn an_older_copy_is_repaired_and_a_lost_directory_replaced() {
    run(async {
        let _turn = turns::shared().await?;
        let s3 = S3Server::start().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(2).s3(&s3, &s3.endpoint()).start().await?;
        let leader = cluster.wait_leader(PATIENCE).await?;
        let (victim, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let client = cluster.client(leader)?;
        client.apply(&format!("runtime:\n  state:\n    location: s3://{}/state/\n", S3Server::BUCKET)).await?;
        for table in ["a", "b"] {
            client.update(&format!("CREATE TABLE {table} (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))")).await?;
            insert(&client, table, 0, 100).await?;
        }
        client.update("CREATE SNAPSHOT OF a").await?;

        let dir = cluster.scheduler_dir(victim).to_owned();
        cluster.stop_scheduler(victim).await?;
        let copy = fs::read(dir.join("raft.db"))?;
        cluster.start_scheduler(victim)?;
        insert(&client, "a", 100, 150).await?;
        insert(&client, "b", 100, 150).await?;
        client.update("CREATE TABLE c (k BIGINT, v BIGINT) WITH (replicas = 2) PARTITION BY (bucket(4, k))").await?;
        insert(&client, "c", 0, 100).await?;
        has_all_rows(&cluster.client(victim)?).await?;

        cluster.stop_scheduler(victim).await?;
        fs::write(dir.join("raft.db"), copy)?;
        cluster.start_scheduler(victim)?;
        has_all_rows(&cluster.client(victim)?).await.context("on the older copy")?;

        cluster.kill_scheduler(victim)?;
        fs::remove_dir_all(&dir)?;
        cluster.start_scheduler(victim)?;
        ensure!(!cluster.scheduler_exit(victim).await?.success(), "an empty directory voted");
        let log = cluster.log(&format!("scheduler-{}", victim + 1))?;
        ensure!(log.contains("ancho cluster add-scheduler"), "{log}");
        join(&mut cluster, other, victim).await?;
        ensure!(members(&client).await? == [1, 2, 3]);

        // The replacement is a part of every majority that is left.
        cluster.kill_scheduler(leader)?;
        has_all_rows(&cluster.client(victim)?).await.context("on the replacement")?;
        cluster.stop().await
    });
}
