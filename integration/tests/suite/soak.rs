//! Mixed use for `ANCHO_SOAK_SECONDS`, an hour by default: what the cluster keeps must not grow with the time.
use std::{env, fs, path::Path, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::Failure,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use tokio::time::{Instant, sleep_until};

use crate::{mixed_releases::holds, scripts};

const EXECUTORS: usize = 2;
/// The least time of a round.
const ROUND: Duration = Duration::from_secs(2);
/// Executors keep a dropped partition for about a minute.
const SETTLING: Duration = Duration::from_secs(300);
/// The rounds of twelve minutes. Executors keep superseded files for ten.
const RECENT_ROUNDS: usize = 360;
/// The rounds of two hours. The store keeps catalogs for one.
const CATALOG_ROUNDS: usize = 3600;

/// What a node uses.
#[derive(Debug)]
struct Usage {
    memory_mib: usize,
    descriptors: usize,
    series: usize,
    /// Of the tables that rounds create and drop.
    job_series: usize,
}

async fn usage(cluster: &Processes) -> Result<Vec<Usage>> {
    let mut all = Vec::new();
    for (pid, address) in cluster.pids().into_iter().zip(cluster.metrics_addresses()) {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let memory = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no resident memory")?;
        let metrics = cluster.http_client()?.get(format!("http://{address}/metrics")).send().await?.text().await?;
        all.push(Usage {
            memory_mib: memory.trim_end_matches("kB").trim().parse::<usize>()? / 1024,
            descriptors: fs::read_dir(format!("/proc/{pid}/fd"))?.count(),
            series: metrics.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).count(),
            job_series: metrics.matches("=\"job_").count(),
        });
    }
    Ok(all)
}

/// A directory that is removed meanwhile has none.
fn count_files(directory: &Path) -> usize {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.map(|path| if path.is_dir() { count_files(&path) } else { 1 }).sum()
}

async fn transact(client: &Client, script: &str) -> Result<()> {
    let transaction = client.begin().await?;
    if let Err(error) = scripts::script(&transaction, script).await {
        transaction.roll_back().await?;
        return Err(error);
    }
    Ok(transaction.commit().await?)
}

/// Takes a table with a new name through its life, and changes the lasting ones without making them larger.
async fn round(client: &Client, number: usize, minute: u64) -> Result<()> {
    let (job, done) = (format!("job_{number}"), format!("job_{number}_done"));
    let script = format!(
        "CREATE TABLE {job} PARTITION BY (bucket(2, k)) AS SELECT k, v FROM totals;
         ALTER TABLE {job} ADD COLUMN note TEXT DEFAULT 'x';
         DELETE FROM {job} WHERE k >= 500;
         ALTER TABLE {job} RENAME TO {done};
         INSERT INTO minutes VALUES ({minute});
         DELETE FROM minutes WHERE m < {minute}"
    );
    scripts::script(client, &script).await?;
    let script = format!(
        "UPDATE totals SET v = v + 1 WHERE k < 100;
         INSERT INTO recent VALUES ({number});
         DELETE FROM recent WHERE n <= {number} - 10"
    );
    // A partition that changes hands for the sake of balance ends a transaction.
    while let Err(error) = transact(client, &script).await {
        if error.downcast_ref::<Failure>().is_none_or(|failure| failure.kind() != ErrorKind::Conflict) {
            return Err(error);
        }
    }
    holds(client, &format!("SELECT sum(t.v - j.v) FROM totals t JOIN {done} j ON t.k = j.k"), "100").await?;
    scripts::script(client, &format!("DROP TABLE {done}; UNDROP TABLE {done}")).await?;
    holds(client, &format!("SELECT count(*) FROM {done}"), "500").await?;
    // Without PURGE, the store would keep it for a day.
    scripts::script(client, &format!("DROP TABLE {done} PURGE")).await
}

async fn check_bounds(cluster: &Processes, store: &Path, warm: &[Usage], rounds: usize) -> Result<()> {
    for (warm, now) in warm.iter().zip(usage(cluster).await?) {
        ensure!(now.memory_mib <= warm.memory_mib * 3 / 2 + 128, "memory: from {warm:?} to {now:?}");
        ensure!(now.descriptors <= warm.descriptors + 100, "descriptors: from {warm:?} to {now:?}");
        ensure!(now.series <= warm.series + 200 && now.job_series == 0, "series: from {warm:?} to {now:?}");
    }
    // Three partitions of the other tables, and a minute's stays for 16 more.
    let partitions = "SELECT count(*) <= 25 FROM system.partitions";
    holds(&cluster.client(0)?, partitions, "true").await?;
    for executor in 0..EXECUTORS {
        let directory = cluster.executor_dir(executor);
        let (held, files) = (fs::read_dir(directory.join("partitions"))?.count(), count_files(directory));
        ensure!(held <= 25, "executor {executor} has {held} partitions");
        ensure!(files <= 200 + 2 * rounds.min(RECENT_ROUNDS), "executor {executor} has {files} files");
    }
    let catalogs = count_files(&store.join("snapshots/v1/catalog"));
    let others = count_files(store).saturating_sub(catalogs);
    ensure!((1..=100 + 30 * rounds.min(CATALOG_ROUNDS)).contains(&catalogs), "the store has {catalogs} catalogs");
    ensure!(others <= 100, "the store has {others} objects besides its catalogs");
    Ok(())
}

#[test]
#[ignore = "takes an hour"]
fn an_hour_of_mixed_use_leaves_bounded_memory_files_series_and_objects() {
    run(async {
        let _turn = turns::shared().await?;
        let seconds = env::var("ANCHO_SOAK_SECONDS").map_or(Ok(3600), |text| text.parse::<u64>())?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(EXECUTORS).start().await?;
        let client = cluster.client(0)?;
        client
            .apply(&format!("runtime:\n  state:\n    location: file://{}\ndatasets: []\n", store.path().display()))
            .await?;
        let tables = "CREATE TABLE totals (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(2, k));
            INSERT INTO totals SELECT value, 0 FROM range(1000);
            CREATE TABLE recent (n BIGINT) WITH (replicas = 2);
            CREATE TABLE minutes (m BIGINT) WITH (durability = 'local') PARTITION BY (m)";
        scripts::script(&client, tables).await?;

        let (start, mut rounds, mut warm) = (Instant::now(), 0, None);
        while start.elapsed().as_secs() < seconds {
            let next = Instant::now() + ROUND;
            rounds += 1;
            round(&client, rounds, start.elapsed().as_secs() / 60).await.with_context(|| format!("round {rounds}"))?;
            if warm.is_none() && start.elapsed().as_secs() >= seconds / 3 {
                warm = Some(usage(&cluster).await?);
            }
            sleep_until(next).await;
        }
        let warm = warm.context("the run was too short")?;
        holds(&client, "SELECT max(v) FROM totals", &rounds.to_string()).await?;
        // The history of a day is bounded too, but an hour cannot show that.
        for table in ["totals", "recent"] {
            scripts::script(&client, &format!("OPTIMIZE TABLE {table}; PURGE HISTORY OF {table}")).await?;
        }
        wait_until("the cluster to be within its bounds", SETTLING, || async {
            check_bounds(&cluster, store.path(), &warm, rounds).await.map(Some)
        })
        .await?;
        println!("{rounds} rounds, from {warm:?} to {:?}", usage(&cluster).await?);
        cluster.check_alive()?;
        cluster.stop().await
    });
}
