//! The query that is furthest over its share is stopped for a modest one, and runs again.
use std::time::Duration;

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns, wait_until};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::timeout};

use super::answers;

const WAIT: Duration = Duration::from_secs(180);

const NO_SPILLING: &str = "/*+ disable_rules(ancho_spilling_join) */";

/// A join that, unless it spills, holds 1 KB for each of `rows`, all reserved before its first pair.
fn pairs(rows: i64, probe: &str) -> String {
    let wide = format!("SELECT repeat('x', 1000) || CAST(100000 + k AS VARCHAR) AS s FROM t WHERE k < {rows}");
    format!("FROM ({wide}) AS wide, {probe} AS p WHERE NOT ends_with(s, CAST(p.k AS VARCHAR))")
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Starts a query of billions of pairs, and returns once it has its memory. Its task checks the answer for a probe row of 7.
async fn hold(client: &Client, id: &str, rows: i64) -> anyhow::Result<JoinHandle<anyhow::Result<()>>> {
    let named = client.clone().with_header("x-ancho-query-id", id)?;
    let sql = format!("{NO_SPILLING} SELECT count(*) {}", pairs(rows, "probe"));
    let query = tokio::spawn(async move { answers(&named, &sql, rows / 10 * 9).await });
    wait_until(&format!("{id} has found pairs"), WAIT, || async {
        let profile = client.action("ancho.query_profile", json!({ "id": id }).to_string()).await?;
        let profile: Value = serde_json::from_slice(&profile)?;
        let has_pairs = items(&profile["plans"])
            .flat_map(|plan| items(&plan["stages"]))
            .flat_map(|stage| items(&stage["operators"]))
            .any(|operator| operator["name"] == "NestedLoopJoinExec" && operator["rows"].as_u64() > Some(0));
        Ok(has_pairs.then_some(()))
    })
    .await?;
    Ok(query)
}

#[test]
fn the_largest_query_is_stopped_for_a_modest_one_and_runs_again() {
    run(async {
        let _turn = turns::shared().await?;
        // The pool has 34 MB, or 51 MB with the overdraft. The share of one among three queries is 11 MB.
        let cluster = ClusterBuilder::default().executors(1).streams(1).memory(48 << 20).start().await?;
        let client = cluster.client()?;
        for sql in [
            "CREATE TABLE t (k BIGINT)",
            "INSERT INTO t SELECT value FROM range(24000)",
            "CREATE TABLE g (k BIGINT)",
            "INSERT INTO g SELECT value FROM range(200000)",
            "CREATE VIEW probe AS SELECT k FROM g",
        ] {
            client.update(sql).await.context(sql)?;
        }
        let largest = hold(&client, "largest", 24_000).await?;
        let second = hold(&client, "second", 20_000).await?;
        // Neither asks for more memory, so only an eviction makes one run again. Then it sees this view, and ends.
        client.update("CREATE OR REPLACE VIEW probe AS SELECT k FROM g WHERE k = 7").await?;
        ensure!(!largest.is_finished(), "the largest query ended before its memory was needed");

        let modest = format!("{NO_SPILLING} SELECT count(*) FROM (SELECT 1 {} LIMIT 10) AS pairs", pairs(9_500, "g"));
        answers(&client, &modest, 10).await?;
        timeout(WAIT, largest).await.context("the largest query did not run again")???;
        ensure!(client.update("KILL QUERY 'second'").await? == 1, "the second query was stopped too");
        ensure!(second.await?.is_err(), "a killed query gave an answer");
        cluster.stop().await
    });
}
