//! The same at the steps that no write of rows meets: of compaction, of indexes, of a change of columns and of the clean-up.
use std::time::{Duration, Instant};

use ancho_integration::{Client, client::first_column, gate, run, turns, wait_until};
use anyhow::{Context, ensure};
use tokio::time::{sleep, timeout};

use super::{
    Processes, VICTIM, arm,
    disk::{SmallDisk, check_tidy},
    start, start_unarmed,
};

const OPTIMIZE: &str = "OPTIMIZE TABLE t";
const BY_K: &str = "ALTER TABLE t SET (indexes = 'k')";
const BY_V: &str = "ALTER TABLE t SET (indexes = 'v')";

/// Each step with a statement that leads to it.
const STEPS: [(&str, &str); 12] = [
    ("CompactionPicked", OPTIMIZE),
    ("Replace", OPTIMIZE),
    ("Replaced", OPTIMIZE),
    ("Expire", OPTIMIZE),
    ("Seal", "ALTER TABLE t ADD COLUMN IF NOT EXISTS more INT"),
    ("Publish", "ALTER TABLE t DROP COLUMN IF EXISTS more"),
    ("CreateRun", BY_K),
    ("SyncRun", BY_V),
    ("RecordRuns", BY_K),
    ("RunsRecorded", BY_V),
    ("DropRuns", BY_K),
    ("RemoveRun", BY_V),
];

/// The sample of a quick run.
const QUICK: [&str; 3] = ["Replace", "Seal", "CreateRun"];

const PATIENCE: Duration = Duration::from_secs(40);

/// Sends a statement until it is applied, once.
async fn apply(client: &Client, id: &str, sql: &str) -> anyhow::Result<i64> {
    let client = client.clone().with_header("x-ancho-request-id", id)?;
    wait_until(sql, PATIENCE, || async { Ok(Some(client.update(sql).await?)) }).await
}

async fn at_every_step(action: &str) -> anyhow::Result<()> {
    let _turn = turns::alone().await?;
    let mut cluster = start().await?;
    cluster.stop_executor(VICTIM).await?;
    let small =
        (action == "fill").then(|| SmallDisk::mount_over(cluster.executor_dir(VICTIM), 96 << 20)).transpose()?;
    cluster.start_executor(VICTIM)?;
    cluster.wait_ready().await?;
    let client = cluster.client(0)?;
    client.update("CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))").await?;
    client.update("INSERT INTO t SELECT value, 0 FROM range(0, 6000)").await?;
    let mut steps = STEPS.to_vec();
    steps.retain(|(step, _)| gate::is_full() || QUICK.contains(step));
    for (round, (step, sql)) in (1..).zip(steps) {
        apply(&client, step, "UPDATE t SET v = v + 1 WHERE k < 100").await?;
        arm(&mut cluster, &format!("{step}:0:{action}")).await?;
        let is_met = |cluster: &mut Processes| match &small {
            Some(small) => Ok(small.is_full()),
            None => cluster.executor_ended(VICTIM),
        };
        // The statement is sent once, so it must not time out while the victim starts.
        let begun = Instant::now();
        while !is_met(&mut cluster)? && !cluster.executor_is_ready(VICTIM).await.unwrap_or(false) {
            ensure!(begun.elapsed() < PATIENCE, "{step}: the executor does not become ready");
            sleep(Duration::from_millis(50)).await;
        }
        let sender = client.clone();
        let mut statement = tokio::spawn(async move { sender.update(sql).await });
        let met = wait_until("the step is met", PATIENCE, || {
            std::future::ready(is_met(&mut cluster).map(|met| met.then_some(())))
        });
        met.await.context(step)?;
        // Whether it is acknowledged depends on the step.
        let _ = timeout(Duration::from_secs(2), &mut statement).await;
        statement.abort();
        if let Some(small) = &small {
            sleep(Duration::from_millis(500)).await;
            cluster.check_alive().context(step)?;
            cluster.kill_executor(VICTIM)?;
            small.make_room()?;
        }
        start_unarmed(&mut cluster)?;
        apply(&client, &format!("{step}-again"), sql).await?;
        // Nothing is left for the next start to meet its step too early.
        apply(&client, &format!("{step}-settled"), OPTIMIZE).await?;
        let changed = format!("(SELECT count(*) FROM t WHERE v = {round})");
        let found = client.query(&format!("SELECT concat_ws(' ', count(*), sum(v), {changed}) FROM t")).await?;
        ensure!(first_column(&found)? == [format!("6000 {} 100", round * 100)], "{step}: {:?}", first_column(&found));
        let partitions = cluster.executor_dir(VICTIM).join("partitions");
        wait_until("no file is left that nothing names", PATIENCE, || async { check_tidy(&partitions).map(Some) })
            .await?;
    }
    cluster.stop().await
}

#[test]
fn killed_at_every_step_of_upkeep() {
    run(at_every_step("kill"));
}

#[test]
fn a_full_disk_at_every_step_of_upkeep() {
    run(at_every_step("fill"));
}
