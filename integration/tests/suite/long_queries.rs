//! Short queries and small writes pass long queries, which take turns and all end.
use std::time::Duration;

use ancho_exec::plan::pace::OPEN_STREAMS;
use ancho_integration::{client::single_integer, cluster::processes::ProcessBuilder, run, turns, wait_until};
use anyhow::ensure;
use tokio::task::JoinSet;

const ROWS: i64 = 20_000;
const LIMIT: Duration = Duration::from_secs(120);

/// It compares 400 million pairs.
const ENDLESS: &str = "SELECT count(*) FROM t a, t b WHERE md5(a.h || b.h) = 'x'";
/// It compares 200,000 pairs.
const FINITE: &str = "SELECT count(*) FROM t a, t b WHERE b.id <= 10 AND md5(a.h || b.h) <> 'x'";

#[test]
fn short_statements_pass_long_queries_and_none_starves() {
    run(async {
        let _turn = turns::alone().await?;
        let streams = std::thread::available_parallelism()?.get();
        // More tasks than permits, on any machine: a scan of so few rows may have only one stream.
        let long_queries = streams + 2;
        let cluster = ProcessBuilder::default().executors(1).streams(streams).start().await?;
        let client = cluster.client(0)?;
        let fill = format!(
            "CREATE TABLE t PARTITION BY (bucket({streams}, id)) AS \
             SELECT value AS id, md5(CAST(value AS VARCHAR)) AS h FROM generate_series(1, {ROWS})"
        );
        ensure!(client.update(&fill).await? == ROWS);
        client.update("CREATE TABLE events (id BIGINT)").await?;

        let long_before = cluster.metric("ancho_long_queries_total").await?;
        let waits_before = cluster.metric("ancho_cpu_waits_total").await?;
        let mut endless = JoinSet::new();
        for _ in 0..long_queries {
            let client = cluster.client(0)?;
            endless.spawn(async move { client.query(ENDLESS).await.is_ok() });
        }
        wait_until("long queries take turns", LIMIT, || async {
            let long = cluster.metric("ancho_long_queries_total").await? - long_before;
            let waits = cluster.metric("ancho_cpu_waits_total").await? - waits_before;
            Ok((long >= long_queries as f64 && waits > 0.0).then_some(()))
        })
        .await?;

        for id in 1..=3 {
            ensure!(client.update(&format!("INSERT INTO events VALUES ({id})")).await? == 1);
            ensure!(single_integer(&client.query("SELECT count(id) FROM events").await?)? == id);
        }
        ensure!(single_integer(&client.query(FINITE).await?)? == ROWS * 10);
        ensure!(endless.try_join_next().is_none(), "a long query has ended, so nothing passed it");

        endless.shutdown().await;
        wait_until("the long queries end", LIMIT, || async {
            Ok((cluster.metric(OPEN_STREAMS).await? == 0.0).then_some(()))
        })
        .await?;
        cluster.stop().await
    });
}
