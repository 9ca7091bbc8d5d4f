//! Joins by index stay right while index files are corrupt, an executor is lost, and the table is being clustered.
use std::{fs, time::Duration};

use ancho_integration::{
    Client,
    client::{single_integer, sorted_rows},
    cluster::processes::Processes,
    run, turns, wait_until,
};
use anyhow::ensure;

use super::{
    cluster_of,
    evicted::{Files, check_padding, wait_evicted, widen},
    lose, wait_whole,
};

const ROWS: i64 = 20_000;
const JOIN: &str = "SELECT count(t.id), sum(t.id) FROM wanted w LEFT JOIN t ON t.code = w.code";

async fn check(client: &Client) -> anyhow::Result<()> {
    let ids = || (0..ROWS).filter(|id| id % 5000 % 251 == 0 && id % 10 != 3);
    let expected = [[ids().count().to_string(), ids().sum::<i64>().to_string()]];
    let found = sorted_rows(&client.query(JOIN).await?)?;
    ensure!(found == expected, "{found:?}, not {expected:?}");
    Ok(())
}

/// Waits until the join finds its rows by the index in every file.
async fn wait_indexed(client: &Client) -> anyhow::Result<()> {
    wait_until("the index has all files", Duration::from_secs(90), || async {
        let plan = sorted_rows(&client.query(&format!("EXPLAIN ANALYZE {JOIN}")).await?)?.concat().join("\n");
        let is_complete = plan.split("uncovered_files=").skip(1).all(|rest| rest.starts_with('0'));
        ensure!(plan.contains("lookup_index_join_keys") && is_complete, "{plan}");
        Ok(Some(()))
    })
    .await?;
    check(client).await
}

/// Changes a byte in each block of each index file.
fn corrupt_indexes(cluster: &Processes, executor: usize) -> anyhow::Result<usize> {
    let mut corrupted = 0;
    for partition in fs::read_dir(cluster.executor_dir(executor).join("partitions"))? {
        for file in fs::read_dir(partition?.path().join("lookup_index")).into_iter().flatten() {
            let path = file?.path();
            let mut bytes = fs::read(&path)?;
            bytes.iter_mut().skip(8).step_by(1000).for_each(|byte| *byte ^= 1);
            fs::write(path, bytes)?;
            corrupted += 1;
        }
    }
    Ok(corrupted)
}

#[test]
fn corrupt_indexes_and_a_lost_executor_change_no_join() {
    run(corrupt_and_lose(Files::Local));
}

async fn corrupt_and_lose(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, _store) = files.start(cluster_of(3)).await?;
    let client = cluster.client(0)?;
    for sql in [
        "CREATE TABLE t (id BIGINT, code TEXT) WITH (indexes = 'code', replicas = 2) PARTITION BY (bucket(3, id))",
        format!("INSERT INTO t SELECT value, CAST(value % 5000 AS TEXT) FROM range(0, {ROWS})").as_str(),
        "DELETE FROM t WHERE id % 10 = 3",
        "CREATE TABLE wanted (code TEXT) WITH (replicas = 2)",
        "INSERT INTO wanted SELECT CAST(value AS TEXT) FROM range(0, 5000, 251)",
    ] {
        client.update(sql).await?;
    }
    if files == Files::Evicted {
        widen(&client, "id", ROWS).await?;
        wait_evicted(&client, "t").await?;
    }
    wait_indexed(&client).await?;

    let corrupted = (0..3).map(|executor| corrupt_indexes(&cluster, executor)).sum::<anyhow::Result<usize>>()?;
    ensure!(corrupted >= 3, "only {corrupted} index files");
    check(&client).await?;
    wait_indexed(&client).await?;

    // Before the cluster has noticed the loss.
    lose(&mut cluster, 0)?;
    let (clustered, checked) = tokio::join!(client.update("ALTER TABLE t CLUSTER BY (code)"), check(&client));
    clustered?;
    checked?;
    wait_whole(&client).await?;
    wait_indexed(&client).await?;
    ensure!(single_integer(&client.query("SELECT count(*) FROM t").await?)? == ROWS / 10 * 9);
    if files == Files::Evicted {
        check_padding(&cluster, &client, "t", ROWS / 10 * 9).await?;
    }
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn corrupt_indexes_and_a_lost_executor_change_no_join_of_evicted_files() {
        run(corrupt_and_lose(Files::Evicted));
    }
}
