//! Over a large table: a top-k reads few rows whole, the first row of each group needs no sort, and a hot window partition is
//! shared among tasks. The SQL corpus compares the answers with DuckDB's.
use ancho_core::error::ErrorKind;
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, bail, ensure};

use super::{
    SCAN, metric_in, plan, rows_in,
    shuffles::{busiest_share, check_same_answer},
};

const LATE_COLUMNS: &str = "ancho_late_columns";
const FIRST_ROW: &str = "ancho_first_row_per_group";
const SPLIT: &str = "ancho_split_hot_windows";
const PIECES: &str = "WindowPiecesExec";

/// Five of six rows have one `k`. Each of the 1,009 values of `t` is in many rows.
const TABLES: [&str; 2] = [
    "CREATE TABLE events (id BIGINT NOT NULL, k BIGINT, t BIGINT, v BIGINT, d DECIMAL(12, 2), f DOUBLE, s VARCHAR) \
     PARTITION BY (bucket(4, id))",
    "INSERT INTO events SELECT value, CASE WHEN value % 6 = 0 THEN value % 500 ELSE 0 END, value * 7919 % 1009, \
     NULLIF(value % 101, 7) - 50, CAST(value % 9973 AS DECIMAL(12, 2)) * 0.01, CAST(value AS DOUBLE) / 7, \
     'event ' || CAST(value AS VARCHAR) FROM generate_series(1, 48000)",
];

async fn a_top_k_reads_only_its_rows_whole(client: &Client) -> anyhow::Result<()> {
    for order in ["t DESC, id", "f * -2", "s DESC"] {
        let sql = format!("SELECT * FROM events WHERE s LIKE '%7%' ORDER BY {order} LIMIT 10");
        let (with, without) = (plan(client, "", &sql).await?, plan(client, LATE_COLUMNS, &sql).await?);
        // Ten on each executor.
        ensure!((rows_in(&with, SCAN)?, metric_in(&with, SCAN, "rows_read_late")?) == (20, 20), "{with}");
        ensure!(rows_in(&without, SCAN)? > 100 && !without.contains("rows_read_late"), "{without}");
        check_same_answer(client, LATE_COLUMNS, &sql).await?;
    }
    for sql in ["SELECT id, t FROM events ORDER BY t, id LIMIT 10", "SELECT * FROM events ORDER BY random() LIMIT 10"] {
        let plan = plan(client, "", sql).await?;
        ensure!(!plan.contains("rows_read_late"), "{plan}");
    }
    Ok(())
}

async fn the_first_row_of_each_group_needs_no_sort(client: &Client) -> anyhow::Result<()> {
    let first = |filter: &str| {
        format!(
            "SELECT count(*), sum(id), sum(v), max(s), sum(n) FROM \
             (SELECT *, row_number() OVER (PARTITION BY t ORDER BY v DESC, id) AS n FROM events) WHERE {filter}"
        )
    };
    for filter in ["n = 1", "n < 2 AND id > 900"] {
        let plan = plan(client, "", &first(filter)).await?;
        ensure!(!plan.contains("SortExec") && !plan.contains("WindowAggExec"), "{plan}");
        // Each of four streams sends a group at most once.
        ensure!((1000..=4100).contains(&rows_in(&plan, "NetworkShuffleExec")?), "{plan}");
        check_same_answer(client, FIRST_ROW, &first(filter)).await?;
    }
    let two = plan(client, "", &first("n <= 2")).await?;
    ensure!(two.contains("GroupTopNExec") && !two.contains(PIECES), "{two}");
    Ok(())
}

/// A query whose answer depends on the result of each row.
fn windowed(call: &str) -> String {
    format!("SELECT count(w), sum(CAST(w AS DECIMAL(20, 7)) * (id % 89 + 1)) FROM (SELECT id, {call} AS w FROM events)")
}

/// The plan of a query that is split once its sample has arrived, for which planning waits only briefly.
async fn split_plan(client: &Client, sql: &str) -> anyhow::Result<String> {
    for _ in 0..20 {
        let plan = plan(client, "", sql).await?;
        if plan.contains(PIECES) {
            return Ok(plan);
        }
    }
    bail!("{sql} is not split")
}

async fn a_hot_partition_is_shared(client: &Client) -> anyhow::Result<()> {
    let ranks = windowed("rank() OVER (PARTITION BY k ORDER BY t)");
    split_plan(client, &ranks).await?;
    let with = busiest_share(client, "", &ranks, "WindowAggExec").await?;
    let without = busiest_share(client, SPLIT, &ranks, "WindowAggExec").await?;
    ensure!(with < 75 && without > 85, "one task ranks {with} % of the rows, and {without} % without the rule");

    for call in [
        "row_number() OVER w + lag(v, 2, 0) OVER w + ntile(9) OVER w",
        "avg(d) OVER (PARTITION BY k ORDER BY t)",
        "cume_dist() OVER (ORDER BY t)",
        "sum(v) OVER (PARTITION BY k)",
    ] {
        let sql = windowed(&call.replace("OVER w", "OVER (PARTITION BY k ORDER BY t DESC, id)"));
        let plan = split_plan(client, &sql).await?;
        ensure!((48_001..54_000).contains(&rows_in(&plan, PIECES)?), "too many copies, or none\n{plan}");
        ensure!(plan.matches("SortExec").count() == 1, "{plan}");
        check_same_answer(client, SPLIT, &sql).await?;
    }

    let mut unsplit = Vec::from(
        [
            "dense_rank() OVER (PARTITION BY k ORDER BY t)",
            "sum(f) OVER (PARTITION BY k ORDER BY t)",
            "lag(v, 1000) OVER (PARTITION BY k ORDER BY t)",
            "rank() OVER (PARTITION BY t ORDER BY k)",
        ]
        .map(windowed),
    );
    unsplit.push("SELECT id, rank() OVER (ORDER BY t) FROM events".to_owned());
    for sql in unsplit {
        let shown = client.query(&format!("EXPLAIN {sql}")).await?.batches;
        let shown = arrow::util::pretty::pretty_format_batches(&shown)?.to_string();
        ensure!(shown.contains("WindowAggExec") && !shown.contains(PIECES), "{shown}");
    }

    let overflows = windowed("sum(id * 1000000000000) OVER (PARTITION BY k ORDER BY t)");
    let failure = client.query(&overflows).await.err().context("a running sum beyond 64 bits has an answer")?;
    ensure!(failure.kind() == ErrorKind::OutOfRange, "{failure}");
    Ok(())
}

#[test]
fn top_rows_and_hot_windows_do_less_work() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).streams(2).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        a_top_k_reads_only_its_rows_whole(&client).await?;
        the_first_row_of_each_group_needs_no_sort(&client).await?;
        a_hot_partition_is_shared(&client).await?;
        cluster.stop().await?;
        Ok(())
    });
}
