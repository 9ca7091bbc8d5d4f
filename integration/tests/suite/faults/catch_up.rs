//! An executor that returns after its replicas were dropped fetches only the files that it lacks.
use std::{collections::BTreeMap, fs, future::ready, ops::Range, path::PathBuf, time::Duration};

use ancho_integration::{Client, client::single_integer, cluster::processes::Processes, run, turns, wait_until};
use anyhow::{Context, Result, ensure};

use super::{cluster_of, lose, wait_whole};

const LIMIT: Duration = Duration::from_secs(40);

/// Sizes of data files, by their paths in the executor's directory.
type Files = BTreeMap<PathBuf, u64>;

fn files(cluster: &Processes, executor: usize) -> Result<Files> {
    let (dir, mut files) = (cluster.executor_dir(executor), Files::new());
    for partition in fs::read_dir(dir.join("partitions"))? {
        for file in fs::read_dir(partition?.path().join("files"))? {
            let path = file?.path();
            if let Ok(metadata) = path.metadata() {
                files.insert(path.strip_prefix(dir)?.to_owned(), metadata.len());
            }
        }
    }
    Ok(files)
}

fn insert(table: &str, Range { start, end }: Range<i64>) -> String {
    format!("INSERT INTO {table} SELECT value, md5(CAST(value AS VARCHAR)) FROM range({start}, {end})")
}

async fn wait_dropped(client: &Client) -> Result<()> {
    wait_until("the replicas are dropped", LIMIT, || async {
        let others = client.query("SELECT count(*) FROM system.partitions WHERE replicas <> 2").await?;
        Ok((single_integer(&others)? == 0).then_some(()))
    })
    .await
}

/// Waits for executor 0, which had these files and had fetched so many bytes. Returns the new count.
async fn check_caught_up(cluster: &Processes, had: &Files, before: u64) -> Result<u64> {
    wait_whole(&cluster.client(0)?).await?;
    let has = files(cluster, 0)?;
    let lacked: u64 = has.iter().filter(|(path, _)| !had.contains_key(*path)).map(|(_, bytes)| bytes).sum();
    let total: u64 = has.values().sum();
    let fetched = cluster.metric("ancho_executor_copied_bytes_total").await? as u64 - before;
    println!("fetched {fetched} bytes, lacked {lacked} of {total}");
    ensure!(fetched > 0 && fetched == lacked && 2 * fetched < total, "had {had:?}, has {has:?}");
    Ok(before + fetched)
}

#[test]
fn a_returning_executor_fetches_only_what_it_lacks() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = cluster_of(3).executor_flags("--no-scrub").start().await?;
        cluster.kill_executor(0)?;
        cluster.set_executor_env(0, "ANCHO_FAILPOINT", Some("Replaced:0:kill"));
        cluster.start_executor(0)?;
        cluster.wait_executors_ready().await?;
        let client = cluster.client(0)?;
        for (table, buckets) in [("t", 6), ("compacted", 3)] {
            let layout = format!("PARTITION BY (bucket({buckets}, k))");
            client.update(&format!("CREATE TABLE {table} (k BIGINT, s VARCHAR) WITH (replicas = 3) {layout}")).await?;
        }
        wait_whole(&client).await?;
        client.update(&insert("t", 0..90_000)).await?;
        let spoilt = files(&cluster, 0)?.into_keys().next().context("no data file")?;
        client.update(&insert("compacted", 0..4_000)).await?;
        client.update(&insert("compacted", 4_000..8_000)).await?;

        // It dies with uncommitted rows, and with a compaction that no follower has seen.
        let transaction = client.begin().await?;
        transaction.update(&insert("t", -18_000..0)).await?;
        let _ = client.update("OPTIMIZE TABLE compacted").await;
        wait_until("the executor dies", LIMIT, || ready(cluster.executor_ended(0).map(|ended| ended.then_some(()))))
            .await?;
        wait_dropped(&client).await?;
        transaction.roll_back().await?;
        client.update(&insert("t", 90_000..99_000)).await?;
        client.update("DELETE FROM compacted WHERE k < 100").await?;
        let (mut had, others) = (files(&cluster, 0)?, files(&cluster, 1)?);
        let divergent: Vec<PathBuf> = had.keys().filter(|path| !others.contains_key(*path)).cloned().collect();
        ensure!(!divergent.is_empty(), "it has no file of its own: {had:?}");
        let length = had.remove(&spoilt).context("the first file is gone")?;
        fs::write(cluster.executor_dir(0).join(&spoilt), vec![0_u8; length as usize])?;
        cluster.set_executor_env(0, "ANCHO_FAILPOINT", None);
        cluster.start_executor(0)?;
        let fetched = check_caught_up(&cluster, &had, 0).await?;
        let had = files(&cluster, 0)?;
        ensure!(divergent.iter().all(|path| !had.contains_key(path)), "{divergent:?} in {had:?}");

        cluster.pause_executor(0, true)?;
        client.update("DELETE FROM t WHERE k < 100").await?;
        client.update(&insert("t", 99_000..108_000)).await?;
        cluster.pause_executor(0, false)?;
        check_caught_up(&cluster, &had, fetched).await?;

        lose(&mut cluster, 1)?;
        lose(&mut cluster, 2)?;
        for (table, keys) in [("t", 100..108_000_i64), ("compacted", 100..8_000)] {
            let count = client.query(&format!("SELECT count(*) FROM {table}")).await?;
            let sum = client.query(&format!("SELECT sum(k) FROM {table} WHERE s = md5(CAST(k AS VARCHAR))")).await?;
            let found = (single_integer(&count)?, single_integer(&sum)?);
            ensure!(found == (keys.end - keys.start, keys.sum::<i64>()), "{table}: {found:?}");
        }
        cluster.stop().await
    });
}
