//! What writes do for later queries: rows stay in order, and files keep statistics.
use std::time::Duration;

use ancho_integration::{
    Client,
    cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
    gate, run,
    sources::write_file,
    turns, wait_until,
};
use anyhow::ensure;
use arrow::compute::concat_batches;

use super::{SCAN, metric_in, plan};

/// Rows so wide that a message to a primary holds less than a zone.
fn rows(from: u64, to: u64) -> String {
    format!("SELECT value AS k, random() AS r, repeat('x', 250) AS pad FROM range({from}, {to}) AS r(value)")
}

async fn create(client: &Client, table: &str) -> anyhow::Result<()> {
    client
        .update(&format!("CREATE TABLE {table} (k BIGINT, r DOUBLE, pad VARCHAR) PARTITION BY (bucket(2, k))"))
        .await?;
    Ok(())
}

/// Each of the two partitions reads the zone with the range, and those where two runs meet.
async fn reads_few_zones(client: &Client, table: &str) -> anyhow::Result<()> {
    let text = plan(client, "", &format!("SELECT sum(r) FROM {table} WHERE k BETWEEN 90000 AND 90100")).await?;
    let (total, pruned) = (metric_in(&text, SCAN, "zones_total")?, metric_in(&text, SCAN, "zones_pruned")?);
    ensure!(total >= 20 && total - pruned <= 7, "{table}: {text}");
    Ok(())
}

#[test]
fn a_range_of_rows_that_came_in_order_is_in_few_zones() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).streams(2).start().await?;
        let (client, dir) = (cluster.client()?, cluster.dir().join("files/ordered"));
        for (name, first) in [("a.parquet", 0), ("b.parquet", 100_000)] {
            write_file(&dir.join(name), &format!("{} ORDER BY k", rows(first, first + 100_000))).await?;
        }
        let from = format!("file://{}/*.parquet", dir.display());
        create(&client, "copied").await?;
        client.update(&format!("COPY copied FROM '{from}'")).await?;
        reads_few_zones(&client, "copied").await?;
        if gate::is_full() {
            other_paths_keep_the_order(&client, &from).await?;
        }
        cluster.stop().await
    });
}

async fn other_paths_keep_the_order(client: &Client, from: &str) -> anyhow::Result<()> {
    let acceleration = r#"{ refresh_mode: full, partition_by: ["bucket(2, k)"] }"#;
    client.apply(&format!("datasets:\n  - name: loaded\n    from: {from}\n    acceleration: {acceleration}\n")).await?;
    reads_few_zones(client, "loaded").await?;

    let scattered = "SELECT k * 7919 % 200000 AS scattered, r, pad FROM copied ORDER BY scattered";
    for (table, query) in [("selected", "SELECT * FROM copied WHERE k % 10 > 0"), ("sorted", scattered)] {
        create(client, table).await?;
        client.update(&format!("INSERT INTO {table} {query}")).await?;
        reads_few_zones(client, table).await?;
    }

    // `ancho import` sends its rows this way too.
    create(client, "ingested").await?;
    for first in (0..200_000).step_by(10_000) {
        let batches = client.query(&format!("{} ORDER BY k", rows(first, first + 10_000))).await?.batches;
        client.append("ingested", concat_batches(&batches[0].schema(), &batches)?).await?;
    }
    for table in ["ingested", "copied"] {
        client.update(&format!("DELETE FROM {table} WHERE k % 10 = 0")).await?;
        client.update(&format!("OPTIMIZE TABLE {table}")).await?;
        reads_few_zones(client, table).await?;
    }
    Ok(())
}

#[test]
fn statistics_come_from_the_metastore_except_for_small_files() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).start().await?;
        let client = cluster.client(0)?;
        for statement in [
            "CREATE TABLE fact (k BIGINT, v BIGINT) PARTITION BY (bucket(2, v))",
            "CREATE TABLE dim (k BIGINT)",
            "INSERT INTO fact SELECT value % 1000, value FROM range(300000) AS r(value)",
            "INSERT INTO dim SELECT value FROM range(100) AS r(value)",
        ] {
            client.update(statement).await?;
        }
        let sql = "SELECT f.v FROM fact f JOIN dim d ON f.k = d.k WHERE f.v % 4 = 0";
        // Statistics may arrive after the first run.
        wait_until("an estimate from statistics", Duration::from_secs(120), || async {
            let text = super::analyzed(&client, "", sql, "join_estimates").await?;
            let estimated = metric_in(&text, "estimated_rows", "estimated_rows")?;
            ensure!((5000..12_000).contains(&estimated), "{text}");
            Ok(Some(()))
        })
        .await?;
        let read = cluster.metric("ancho_executor_statistics_rows_total").await?;
        ensure!(read == 100.0, "{read} rows were read for statistics");
        cluster.stop().await
    });
}
