//! An executor that returns after its replicas were dropped fetches only the files that it lacks.
use std::{collections::BTreeMap, fs, future::ready, ops::Range, path::PathBuf, time::Duration};

use ancho_integration::{Client, client::single_integer, cluster::processes::Processes, run, turns, wait_until};
use anyhow::{Context, Result, ensure};

use super::{
    cluster_of,
    evicted::{Files, PADDED_ROWS, check_padding, pad},
    lose, wait_whole,
};

const LIMIT: Duration = Duration::from_secs(40);

/// Sizes of data files, by their paths in the executor's directory.
type Sizes = BTreeMap<PathBuf, u64>;

fn sizes(cluster: &Processes, executor: usize) -> Result<Sizes> {
    let (dir, mut files) = (cluster.executor_dir(executor), Sizes::new());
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
    format!("INSERT INTO {table} (k, s) SELECT value, md5(CAST(value AS VARCHAR)) FROM range({start}, {end})")
}

async fn wait_dropped(client: &Client) -> Result<()> {
    wait_until("the replicas are dropped", LIMIT, || async {
        let others = client.query("SELECT count(*) FROM system.partitions WHERE replicas <> 2").await?;
        Ok((single_integer(&others)? == 0).then_some(()))
    })
    .await
}

/// Waits for executor 0, which had these files and had fetched so many bytes. Returns the new count.
async fn check_caught_up(cluster: &Processes, files: Files, had: &Sizes, before: u64) -> Result<u64> {
    wait_whole(&cluster.client(0)?).await?;
    let has = sizes(cluster, 0)?;
    let lacked: u64 = has.iter().filter(|(path, _)| !had.contains_key(*path)).map(|(_, bytes)| bytes).sum();
    let total: u64 = has.values().sum();
    let fetched = cluster.metric("ancho_executor_copied_bytes_total").await? as u64 - before;
    println!("fetched {fetched} bytes, lacked {lacked} of {total}");
    // With a journal, timing decides what comes from the store instead.
    let is_exact = fetched > 0 && fetched == lacked && 2 * fetched < total;
    ensure!(is_exact || files == Files::Evicted, "had {had:?}, has {has:?}");
    Ok(before + fetched)
}

#[test]
fn a_returning_executor_fetches_only_what_it_lacks() {
    run(leave_and_return(Files::Local));
}

async fn leave_and_return(files: Files) -> Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, _store) = files.start(cluster_of(3).executor_flags("--no-scrub")).await?;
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
    let spoilt = sizes(&cluster, 0)?.into_keys().next().context("no data file")?;
    if files == Files::Evicted {
        pad(&client, "compacted", "n, CAST(NULL AS VARCHAR)").await?;
    }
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
    let (mut had, others) = (sizes(&cluster, 0)?, sizes(&cluster, 1)?);
    let divergent: Vec<PathBuf> = had.keys().filter(|path| !others.contains_key(*path)).cloned().collect();
    ensure!(!divergent.is_empty(), "it has no file of its own: {had:?}");
    let length = had.remove(&spoilt).context("the first file is gone")?;
    fs::write(cluster.executor_dir(0).join(&spoilt), vec![0_u8; length as usize])?;
    cluster.set_executor_env(0, "ANCHO_FAILPOINT", None);
    cluster.start_executor(0)?;
    let fetched = check_caught_up(&cluster, files, &had, 0).await?;
    let had = sizes(&cluster, 0)?;
    ensure!(divergent.iter().all(|path| !had.contains_key(path)), "{divergent:?} in {had:?}");

    cluster.pause_executor(0, true)?;
    client.update("DELETE FROM t WHERE k < 100").await?;
    client.update(&insert("t", 99_000..108_000)).await?;
    cluster.pause_executor(0, false)?;
    check_caught_up(&cluster, files, &had, fetched).await?;

    lose(&mut cluster, 1)?;
    lose(&mut cluster, 2)?;
    let padded = if files == Files::Evicted { PADDED_ROWS - 100 } else { 0 };
    for (table, keys, more) in [("t", 100..108_000_i64, 0), ("compacted", 100..8_000, padded)] {
        let count = client.query(&format!("SELECT count(*) FROM {table}")).await?;
        let sum = client.query(&format!("SELECT sum(k) FROM {table} WHERE s = md5(CAST(k AS VARCHAR))")).await?;
        let found = (single_integer(&count)?, single_integer(&sum)?);
        ensure!(found == (keys.end - keys.start + more, keys.sum::<i64>()), "{table}: {found:?}");
    }
    if files == Files::Evicted {
        cluster.start_executor(1)?;
        cluster.start_executor(2)?;
        cluster.wait_executors_ready().await?;
        wait_whole(&client).await?;
        check_padding(&cluster, &client, "compacted", padded).await?;
    }
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn a_returning_executor_catches_up_with_evicted_files() {
        run(leave_and_return(Files::Evicted));
    }
}
