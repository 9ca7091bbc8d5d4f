//! Sorts, windows and distinct aggregates over more rows than fit in memory.
mod classes;
mod eviction;
mod neighbours;
mod tpch;
mod wide;

use ancho_core::error::ErrorKind;
use ancho_integration::{Client, client::single_integer, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};
use arrow::util::display::array_value_to_string;

const ROWS: i64 = 64_000;
/// 64 MB, in the order of `k`. Each bucket has whole ranges of it, so a merge reads its streams at different times.
const WIDE: &str = "(SELECT k, repeat('x', 1000) || CAST(100000 + k AS VARCHAR) AS s FROM t) AS wide";

/// The lines of `EXPLAIN ANALYZE` that contain `operator`.
async fn analyzed(client: &Client, sql: &str, operator: &str) -> anyhow::Result<Vec<String>> {
    let answer = client.query(&format!("EXPLAIN ANALYZE {sql}")).await.with_context(|| sql.to_owned())?;
    let mut lines = Vec::new();
    for batch in &answer.batches {
        for row in 0..batch.num_rows() {
            let text = array_value_to_string(batch.column(1), row)?;
            lines.extend(text.lines().filter(|line| line.contains(operator)).map(str::to_owned));
        }
    }
    Ok(lines)
}

async fn spills(client: &Client, sql: &str, operator: &str) -> anyhow::Result<()> {
    let lines = analyzed(client, sql, operator).await?;
    let has_spilled = |line: &String| line.contains("spill_count=") && !line.contains("spill_count=0");
    ensure!(lines.iter().any(has_spilled), "{sql}: {lines:#?}");
    Ok(())
}

async fn answers(client: &Client, sql: &str, expected: i64) -> anyhow::Result<()> {
    let found = single_integer(&client.query(sql).await.with_context(|| sql.to_owned())?)?;
    ensure!(found == expected, "{found} instead of {expected}: {sql}");
    Ok(())
}

#[test]
fn sorts_and_windows_spill_and_distinct_aggregates_are_grouped() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).streams(2).memory(48 << 20).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (p BIGINT, k BIGINT) PARTITION BY (bucket(4, p))").await?;
        client.update(&format!("INSERT INTO t SELECT value / 8000, value FROM range({ROWS})")).await?;

        let ranks = format!("SELECT count(*) FROM (SELECT k, rank() OVER (ORDER BY s) r FROM {WIDE}) WHERE r = k + 1");
        answers(&client, &ranks, ROWS).await?;
        spills(&client, &ranks, "SortExec").await?;

        let halves = |call: &str| {
            let windowed = format!("SELECT s, {call} AS w FROM {WIDE}");
            format!("SELECT sum(w) FROM ({windowed}) WHERE length(s) + w > 0")
        };
        let counts = halves("count(*) OVER (PARTITION BY k % 2)");
        answers(&client, &counts, ROWS * ROWS / 2).await?;
        spills(&client, &counts, "WindowAggExec").await?;
        let pinned = halves("nth_value(k, 2) OVER (PARTITION BY k % 2)");
        let failure = client.query(&pinned).await.err().context("a partition that cannot spill found enough memory")?;
        ensure!(failure.kind() == ErrorKind::Exhausted, "{failure}");

        let distinct = "SELECT count(DISTINCT k) + count(DISTINCT p) + count(*) FROM t";
        answers(&client, distinct, 2 * ROWS + 8).await?;
        let aggregates = analyzed(&client, distinct, "AggregateExec").await?;
        ensure!(!aggregates.is_empty() && !aggregates.concat().contains("DISTINCT"), "{aggregates:#?}");

        // The planner cannot tell that one probe row is left, so it broadcasts the wide rows, which can be read only once.
        client.update("CREATE TABLE g AS SELECT value AS k FROM range(200000)").await?;
        let build = "SELECT repeat('x', 1000) || CAST(100000 + k AS VARCHAR) AS s FROM g WHERE k < 24000";
        let probe = "SELECT k FROM g WHERE k + random() / 2 < 1";
        let loops = format!(
            "SELECT count(*) FROM ({build}) AS wide, ({probe}) AS p WHERE NOT ends_with(s, CAST(p.k AS VARCHAR))"
        );
        answers(&client, &loops, 21_600).await?;
        spills(&client, &loops, "NestedLoopJoinExec").await?;
        cluster.stop().await
    });
}

#[test]
fn only_distinct_keys_are_written_unsorted() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).streams(2).memory(48 << 20).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (p BIGINT, k BIGINT) PARTITION BY (bucket(4, p))").await?;
        client.update(&format!("INSERT INTO t SELECT value / 8000, value FROM range({ROWS})")).await?;
        client.update("CREATE TABLE u (k BIGINT PRIMARY KEY, v BIGINT) WITH (on_conflict = 'replace') PARTITION BY (bucket(2, k))").await?;
        // Only the order needs this window, which cannot spill.
        let windowed = format!("SELECT k, s, nth_value(k, 2) OVER (PARTITION BY k % 2) AS w FROM {WIDE}");
        let insert =
            |key: &str| format!("INSERT INTO u SELECT {key}, k FROM ({windowed}) ORDER BY length(s) + w, k DESC");
        let failure = client.update(&insert("k % 2")).await.err().context("repeated keys were written unsorted")?;
        ensure!(failure.kind() == ErrorKind::Exhausted, "{failure}");
        ensure!(failure.error.message.contains("repeat a primary key"), "{failure}");
        answers(&client, "SELECT count(*) FROM u", 0).await?;
        client.update(&insert("k")).await?;
        answers(&client, "SELECT count(*) FROM u", ROWS).await?;
        cluster.stop().await
    });
}
