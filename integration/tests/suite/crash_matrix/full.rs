//! Nodes whose disks are full: what operators see, and how they get out of it.
mod derived_files;
mod evicted;

use ancho_core::error::ErrorKind;
use ancho_integration::{Client, client::single_integer, cluster::processes::binary};

use super::*;

const DEADLINE: Duration = Duration::from_secs(60);
const FULL: &str = "SELECT count(*) FROM system.disks WHERE state = 'full'";
/// About 3 MB.
const ROWS: &str = "SELECT value, encode(sha512(concat(value, 'a')), 'hex') \
                    FROM generate_series(1, 30000) AS g(value)";

async fn wait_for(client: &Client, sql: &str, expected: i64) -> anyhow::Result<()> {
    wait_until(sql, DEADLINE, || async { Ok((single_integer(&client.query(sql).await?)? == expected).then_some(())) })
        .await
}

async fn exhausted(client: &Client, sql: &str, words: &str) -> anyhow::Result<()> {
    let error = client.update(sql).await.err().with_context(|| format!("{sql} is not refused"))?.error;
    ensure!(error.kind == ErrorKind::Exhausted && error.message.contains(words), "{sql}: {error}");
    Ok(())
}

async fn small_scheduler_disk(cluster: &mut Processes, scheduler: usize) -> anyhow::Result<SmallDisk> {
    cluster.stop_scheduler(scheduler).await?;
    let disk = SmallDisk::mount_over(cluster.scheduler_dir(scheduler), 24 << 20)?;
    cluster.start_scheduler(scheduler)?;
    cluster.wait_ready().await?;
    Ok(disk)
}

#[test]
fn full_executors_are_shown_and_avoided_and_removals_free_them() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(1).executors(2).start().await?;
        let mut disks = Vec::new();
        for executor in 0..2 {
            cluster.stop_executor(executor).await?;
            disks.push(SmallDisk::mount_over(cluster.executor_dir(executor), 32 << 20)?);
            cluster.start_executor(executor)?;
        }
        cluster.wait_ready().await?;
        let client = cluster.client(0)?;
        for table in ["deleted", "truncated"] {
            let options = "WITH (replicas = 2) PARTITION BY (bucket(2, k))";
            client.update(&format!("CREATE TABLE {table} (k BIGINT PRIMARY KEY, v TEXT) {options}")).await?;
            client.update(&format!("INSERT INTO {table} {ROWS}")).await?;
        }

        disks[0].fill(1 << 20)?;
        wait_for(&client, "SELECT count(*) FROM system.executors WHERE has_disk_space", 1).await?;
        let mut status = tokio::process::Command::new(binary()?);
        let status = status.args(["cluster", "status", "--url", &cluster.flight_url(0)]).output().await?;
        let status = String::from_utf8(status.stdout)?;
        ensure!(status.matches("DISK FULL: executor").count() == 1, "{status}");
        client.update("CREATE TABLE placed (k BIGINT) PARTITION BY (bucket(2, k))").await?;
        ensure!(client.update("INSERT INTO placed SELECT * FROM generate_series(1, 20)").await? == 20);

        for (table, removal, left) in
            [("deleted", "DELETE FROM deleted WHERE k % 10 > 0", 3000), ("truncated", "TRUNCATE truncated", 0)]
        {
            disks.iter().try_for_each(|disk| disk.fill(1 << 20))?;
            wait_for(&client, FULL, 2).await?;
            let insert = format!("INSERT INTO {table} VALUES (0, NULL)");
            exhausted(&client, &insert, "delete rows").await?;
            client.update(removal).await?;
            wait_for(&client, FULL, 0).await.context(removal)?;
            client.update(&insert).await?;
            ensure!(single_integer(&client.query(&format!("SELECT count(*) FROM {table}")).await?)? == left + 1);
        }
        cluster.stop().await
    });
}

#[test]
fn a_full_scheduler_serves_reads_and_deletes_and_recovers_without_a_restart() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(1).executors(1).start().await?;
        let disk = small_scheduler_disk(&mut cluster, 0).await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t AS SELECT value AS k FROM generate_series(1, 10) AS g(value)").await?;
        disk.fill(0)?;
        ensure!(client.update("DELETE FROM t WHERE k > 5").await? == 5);
        for sql in ["INSERT INTO t VALUES (0)", "UPDATE t SET k = 0", "CREATE TABLE u (k INT)"] {
            exhausted(&client, sql, "the disk of scheduler").await?;
        }
        wait_for(&client, FULL, 1).await?;
        ensure!(single_integer(&client.query("SELECT sum(k) FROM t").await?)? == 15);
        disk.make_room()?;
        wait_for(&client, FULL, 0).await?;
        ensure!(client.update("INSERT INTO t VALUES (0)").await? == 1);
        cluster.check_alive()?;
        cluster.stop().await
    });
}

#[test]
fn a_full_leader_hands_over() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(1).start().await?;
        let mut disks = Vec::new();
        for scheduler in 0..3 {
            disks.push(small_scheduler_disk(&mut cluster, scheduler).await?);
        }
        let full = cluster.wait_leader(DEADLINE).await?;
        disks[full].fill(0)?;
        let other = || async { Ok(Some(cluster.wait_leader(DEADLINE).await?).filter(|leader| *leader != full)) };
        let leader = wait_until("another leader", DEADLINE, other).await?;
        cluster.client(leader)?.update("CREATE TABLE t AS SELECT 7 AS k").await?;
        ensure!(single_integer(&cluster.client(full)?.query("SELECT k FROM t").await?)? == 7);
        cluster.check_alive()?;
        cluster.stop().await
    });
}
