//! Queries that differ only in the literals of their filters share a plan, and still get their own rows.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use ancho_integration::{
    Client,
    client::{first_column, single_integer, sorted_rows},
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, bail, ensure};
use arrow::array::{Float32Array, Int16Array, StringViewArray};
use serde_json::{Value, json};

use super::plan_cache::{REUSED, bound, with_parameter};

const METRICS: [&str; 4] = [
    "ancho_scheduler_plan_cache_misses_total",
    "ancho_scheduler_generic_plan_replans_total",
    "ancho_scheduler_generic_plan_hits_total",
    "ancho_scheduler_reused_physical_plans_total",
];
/// What a query adds to those.
const AS_WRITTEN: [i64; 4] = [1, 0, 0, 0];
const COSTED: [i64; 4] = [0, 1, 0, 0];
const DISTRIBUTED: [i64; 4] = [0, 0, 1, 0];
const BOUND: [i64; 4] = [0, 0, 1, 1];

async fn metrics(cluster: &Processes) -> anyhow::Result<[i64; 4]> {
    Ok(cluster.scheduler_metrics(METRICS).await?.map(|count| count as i64))
}

async fn reused_plans(cluster: &Processes) -> anyhow::Result<i64> {
    Ok(cluster.scheduler_metrics([REUSED]).await?[0] as i64)
}

async fn added(cluster: &Processes, before: [i64; 4]) -> anyhow::Result<[i64; 4]> {
    let now = metrics(cluster).await?;
    Ok(std::array::from_fn(|at| now[at] - before[at]))
}

async fn counted(cluster: &Processes, client: &Client, sql: &str) -> anyhow::Result<(i64, [i64; 4])> {
    let before = metrics(cluster).await?;
    let answer = single_integer(&client.query(sql).await.with_context(|| sql.to_owned())?)?;
    Ok((answer, added(cluster, before).await?))
}

async fn a_plan_outlives_commits_but_not_ddl(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    for (before, day, kind, expected) in [
        ("", "01-01", "k1", (250, AS_WRITTEN)),
        ("", "02-01", "k1", (170, AS_WRITTEN)),
        ("", "03-01", "k1", (100, COSTED)),
        ("", "04-01", "k1", (20, BOUND)),
        ("INSERT INTO sales VALUES (1000, DATE '2024-05-01', 'k1', 1000)", "04-02", "k1", (21, BOUND)),
        ("", "05-01", "k1", (1, BOUND)),
        // A second literal begins to vary.
        ("", "01-01", "k2", (250, AS_WRITTEN)),
        ("", "01-02", "k0", (240, COSTED)),
        ("ALTER TABLE sales ADD COLUMN note VARCHAR", "01-01", "k3", (250, AS_WRITTEN)),
        ("", "01-01", "none", (0, COSTED)),
    ] {
        if !before.is_empty() {
            client.update(before).await?;
        }
        let sql = format!("SELECT count(*) FROM sales WHERE day >= DATE '2024-{day}' AND kind = '{kind}'");
        assert_eq!(counted(cluster, client, &sql).await?, expected, "{sql}");
    }
    ensure!(client.query("SELECT count(*) FROM sales WHERE day >= DATE '2024-13-01' AND kind = 'k1'").await.is_err());
    Ok(())
}

/// The tasks of each stage of a query that has run.
async fn tasks(client: &Client, id: &str) -> anyhow::Result<Vec<u64>> {
    let profile = client.action("ancho.query_profile", json!({ "id": id }).to_string()).await?;
    let profile: Value = serde_json::from_slice(&profile)?;
    let stages = profile["plans"][0]["stages"].as_array().context("stages")?;
    stages.iter().map(|stage| stage["tasks"].as_u64().context("tasks")).collect()
}

async fn a_string_parameter_adds_no_stage(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let sql = |kind: &str| format!("SELECT count(*) FROM (SELECT DISTINCT kind FROM sales WHERE kind <> '{kind}') g");
    for kind in ["k0", "k1", "k2"] {
        client.query(&sql(kind)).await?;
    }
    let as_written = format!("/*+ disable_rules(ancho_generic_plans) */ {}", sql("k3"));
    for (id, text, generic_plans) in [("generic", sql("k3"), 1), ("literal", as_written, 0)] {
        let named = client.clone().with_header("x-ancho-query-id", id)?;
        let (answer, [_, made, found, _]) = counted(cluster, &named, &text).await?;
        assert_eq!((answer, made + found), (3, generic_plans), "{text}");
    }
    assert_eq!(tasks(client, "generic").await?, tasks(client, "literal").await?);
    Ok(())
}

async fn partitions_are_pruned_by_each_value(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    for (kinds, least, expected) in [
        ("'k0', 'k1'", "0", (500, AS_WRITTEN)),
        ("'k1', 'k2'", "100", (450, AS_WRITTEN)),
        ("'k2', 'k2'", "200", (200, COSTED)),
        ("'k2', 'none'", "400", (150, BOUND)),
        ("'k2', 'k3'", "400", (300, DISTRIBUTED)),
        ("'k3', 'k2'", "399.5", (300, AS_WRITTEN)),
    ] {
        let sql = format!("SELECT count(*) FROM by_kind WHERE kind IN ({kinds}) AND v >= {least}");
        assert_eq!(counted(cluster, client, &sql).await?, expected, "{sql}");
    }
    Ok(())
}

async fn a_join_is_planned_again_for_other_estimates(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let sql = |below: i64, label: &str| {
        format!("SELECT count(*) FROM sales s JOIN kinds d ON s.kind = d.kind WHERE v < {below} AND label = '{label}'")
    };
    for (below, label, expected) in [(900, "a", (450, AS_WRITTEN)), (800, "b", (400, AS_WRITTEN))] {
        assert_eq!(counted(cluster, client, &sql(below, label)).await?, expected);
    }
    // Statistics may arrive late, and then the plan is made again.
    wait_until("the join to keep its plan", Duration::from_secs(120), || async {
        let (first, _) = counted(cluster, client, &sql(701, "a")).await?;
        let (second, counts) = counted(cluster, client, &sql(601, "b")).await?;
        assert_eq!((first, second), (351, 300));
        Ok((counts == BOUND).then_some(()))
    })
    .await?;
    assert_eq!(counted(cluster, client, &sql(10, "a")).await?, (6, COSTED));

    let inside = client.begin().await?;
    inside.update("DELETE FROM sales WHERE v < 100").await?;
    let (own, [misses, ..]) = counted(cluster, &inside, &sql(500, "a")).await?;
    assert_eq!((own, misses, counted(cluster, client, &sql(500, "a")).await?.0), (200, 0, 250));
    inside.roll_back().await?;
    Ok(())
}

async fn subqueries_get_their_values(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    // Each with its answers. Of the first 100 values, 25 have each kind.
    for (test, answers) in [
        ("kind IN (SELECT kind FROM kinds WHERE label IN (LABEL, 'none'))", [50, 100, 0, 200]),
        ("NOT EXISTS (SELECT 1 FROM kinds d WHERE d.kind = s.kind AND label = LABEL)", [50, 100, 300, 200]),
    ] {
        let calls = [(100, "'a'", 1), (200, "'b'", 1), (300, "'c'", 0), (400, "'a'", 0)];
        for ((below, label, misses), rows) in calls.into_iter().zip(answers) {
            let sql = format!("SELECT count(*) FROM sales s WHERE v < {below} AND {}", test.replace("LABEL", label));
            let (answer, counts) = counted(cluster, client, &sql).await?;
            assert_eq!((answer, counts[0]), (rows, misses), "{sql}");
        }
    }
    Ok(())
}

/// What a query adds to the metrics. It must give the columns and rows that it has without the plan cache, or fail alike.
async fn compared(cluster: &Processes, client: &Client, sql: &str) -> anyhow::Result<[i64; 4]> {
    static SERIAL: AtomicUsize = AtomicUsize::new(0);
    let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
    let uncached = format!("/*+ disable_rules(ancho_generic_plans) */ /* {serial} */ {sql}");
    let (expected, before) = (client.query(&uncached).await, metrics(cluster).await?);
    match (client.query(sql).await, expected) {
        (Ok(actual), Ok(expected)) => {
            assert_eq!((&actual.schema, sorted_rows(&actual)?), (&expected.schema, sorted_rows(&expected)?), "{sql}");
        }
        (Err(actual), Err(expected)) => assert_eq!(actual.kind(), expected.kind(), "{sql}"),
        (Err(error), _) | (_, Err(error)) => bail!("only one form of {sql} fails: {error}"),
    }
    added(cluster, before).await
}

/// Runs a query with each of these in place of its `?`. Only the first two are planned as written.
async fn shares_a_plan(cluster: &Processes, client: &Client, sql: &str, literals: &[&str]) -> anyhow::Result<()> {
    for (call, literal) in literals.iter().enumerate() {
        let sql = sql.replace('?', literal);
        let [misses, ..] = compared(cluster, client, &sql).await?;
        assert_eq!(misses, i64::from(call < 2), "{sql}");
    }
    Ok(())
}

async fn scalar_subqueries_run_with_each_value(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE orders (k BIGINT, g BIGINT, v BIGINT) PARTITION BY (bucket(1, k))").await?;
    client.update("INSERT INTO orders SELECT value, value % 4, value % 10 FROM range(100)").await?;
    let latest = "SELECT sum(k) FROM orders WHERE v = (SELECT max(v) FROM orders WHERE k > ?) AND k > ?";
    for sql in [
        latest,
        "SELECT g, 100.0 * sum(k) / (SELECT sum(k) FROM orders WHERE k > ?) AS s FROM orders WHERE k > ? GROUP BY g",
        "SELECT sum(k) FROM orders WHERE k > ? AND v > (SELECT avg(v) FROM orders)",
        "SELECT k FROM orders WHERE k = (SELECT min(k) FROM orders WHERE v >= (SELECT max(v) FROM orders WHERE k < ?))",
        // Too many rows, one, or none.
        "SELECT count(*) FROM orders WHERE k < (SELECT k FROM orders WHERE k > ?)",
        // The division could fail, so the outer query is optimized for each value.
        "SELECT sum(k) FROM orders WHERE k > ? AND 500 / (k + 1) > (SELECT min(v) FROM orders WHERE k > ?)",
    ] {
        shares_a_plan(cluster, client, sql, &["98", "500", "3", "50", "99", "7", "3", "0"]).await?;
    }
    // Equal columns share a name, and others do not.
    for least in [2, 3, 1] {
        let sql =
            format!("SELECT (SELECT min(k) FROM orders WHERE k > {least}), (SELECT min(k) FROM orders WHERE k > 1)");
        assert_eq!(compared(cluster, client, &sql).await?, AS_WRITTEN, "{sql}");
    }
    // Both the subquery and the rest are bound, also when the subquery has a new value.
    assert_eq!(compared(cluster, client, &latest.replace('?', "20")).await?, [0, 0, 2, 2]);
    client.update("INSERT INTO orders VALUES (100, 0, 10)").await?;
    let reused = reused_plans(cluster).await?;
    assert_eq!(counted(cluster, client, &latest.replace('?', "21")).await?, (100, [0, 0, 2, 2]));
    assert_eq!(reused_plans(cluster).await? - reused, 2);
    Ok(())
}

async fn averages_are_bound_into_filters(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    for test in [
        "k >= (SELECT avg(k) FROM orders WHERE k >= ?)",
        "(SELECT CAST(avg(k) AS DECIMAL(9, 2)) FROM orders WHERE k >= ?) < k",
    ] {
        let sql = format!("SELECT count(*) FROM orders WHERE {test}");
        shares_a_plan(cluster, client, &sql, &["0", "1", "2", "500"]).await?;
        for least in ["3", "4", "51"] {
            let reused = reused_plans(cluster).await?;
            compared(cluster, client, &sql.replace('?', least)).await?;
            assert_eq!(reused_plans(cluster).await? - reused, 2, "{sql} with {least}");
        }
    }
    Ok(())
}

async fn pages_share_a_plan(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    // Each with its misses, and whether an optimized plan is reused.
    for (offset, expected) in [
        (1, [1, 0]),
        (2, [1, 0]),
        (7, [0, 0]),
        (14, [0, 1]),
        (15, [0, 0]),
        (0, [0, 0]),
        (9, [0, 1]),
        (999, [0, 0]),
        (1000, [0, 1]),
        (i64::MAX, [0, 0]),
    ] {
        let sql = format!("SELECT k FROM sales WHERE v < 1000 ORDER BY v LIMIT 2 OFFSET {offset}");
        let (before, reused) = (metrics(cluster).await?, reused_plans(cluster).await?);
        let rows: Vec<String> = (offset..1000).take(2).map(|k: i64| k.to_string()).collect();
        assert_eq!(first_column(&client.query(&sql).await?)?, rows, "{sql}");
        let [misses, ..] = added(cluster, before).await?;
        assert_eq!([misses, reused_plans(cluster).await? - reused], expected, "{sql}");
    }
    for sql in [
        "SELECT k FROM sales WHERE v > ? ORDER BY k LIMIT 3",
        "SELECT k FROM sales WHERE v > ? ORDER BY k DESC LIMIT 5 OFFSET ?",
        "SELECT k FROM sales ORDER BY v OFFSET ?",
        "SELECT k FROM sales ORDER BY v LIMIT 0 OFFSET ?",
        "SELECT k FROM sales ORDER BY v LIMIT NULL OFFSET ?",
        "SELECT k FROM sales ORDER BY v LIMIT 5000000000 OFFSET ?",
        "SELECT k FROM sales ORDER BY v OFFSET ? ROWS FETCH NEXT 2 ROWS ONLY",
        "SELECT day, count(*) FROM sales WHERE v < (SELECT max(v) FROM sales) GROUP BY 1 ORDER BY 1 LIMIT 2 OFFSET ?",
        "SELECT k FROM (SELECT k, v FROM sales ORDER BY v DESC) s LIMIT 2 OFFSET ?",
        // A row soon after the third page would fail.
        "SELECT 10 / (k - 7) AS q FROM (SELECT k FROM sales ORDER BY k) s LIMIT 2 OFFSET ?",
    ] {
        shares_a_plan(cluster, client, sql, &["1", "2", "3", "0", "997"]).await?;
    }
    Ok(())
}

async fn prepared_pages_share_a_plan(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT k FROM sales ORDER BY v LIMIT 1 OFFSET $1";
    for (offset, reuses) in [(Some(40), 0), (Some(63), 1), (Some(0), 0), (None, 0), (Some(33), 1)] {
        let reused = reused_plans(cluster).await?;
        assert_eq!(bound(client, sql, offset).await?, offset.unwrap_or(0));
        assert_eq!(reused_plans(cluster).await? - reused, reuses, "{offset:?}");
    }
    assert_eq!(with_parameter(client, sql, Arc::new(Int16Array::from(vec![50_i16]))).await?, 50);
    ensure!(bound(client, sql, Some(-1)).await.is_err());
    assert_eq!(bound(client, "SELECT k FROM sales ORDER BY v LIMIT $1 OFFSET 5", Some(1)).await?, 5);
    Ok(())
}

async fn doubles_are_bound_too(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE readings (k BIGINT, f DOUBLE) PARTITION BY (bucket(1, k))").await?;
    let values = "(1, '0.1'), (2, '2.5'), (3, 'NaN'), (4, '-0.0'), (5, NULL)";
    client.update(&format!("INSERT INTO readings SELECT k, CAST(f AS DOUBLE) FROM (VALUES {values}) v(k, f)")).await?;
    for (least, expected) in
        [("1.5", (2, AS_WRITTEN)), ("3", (1, AS_WRITTEN)), ("2.5", (2, COSTED)), ("0.1", (3, BOUND)), ("0", (4, BOUND))]
    {
        let sql = format!("SELECT count(*) FROM readings WHERE f >= {least}");
        assert_eq!(counted(cluster, client, &sql).await?, expected, "{sql}");
    }
    Ok(())
}

async fn reals_are_compared_as_doubles(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE reals (k BIGINT, r REAL) PARTITION BY (bucket(1, k))").await?;
    let values = "(1, '0.1'), (2, '0.7'), (4, '2.5'), (8, 'NaN'), (16, '-0.0'), (32, NULL), (64, '16777216')";
    client.update(&format!("INSERT INTO reals SELECT k, CAST(r AS REAL) FROM (VALUES {values}) v(k, r)")).await?;
    // The nearest REAL is above 0.1, and below 0.7.
    for test in ["> ?", ">= ?", "< ?", "<= ?", "BETWEEN ? AND ?"] {
        let sql = format!("SELECT sum(k) FROM reals WHERE r {test}");
        shares_a_plan(cluster, client, &sql, &["1", "1.5", "0.1", "0.7", "2.5", "0"]).await?;
    }
    let equal = "SELECT sum(k) FROM reals WHERE r = ?";
    shares_a_plan(cluster, client, equal, &["1", "1.5", "2.5", "0"]).await?;
    for inexact in ["0.1", "16777217"] {
        assert_eq!(compared(cluster, client, &equal.replace('?', inexact)).await?, AS_WRITTEN, "{inexact}");
    }
    // The union's column is a DOUBLE, so no bound may be rounded.
    let both = "(SELECT r FROM reals UNION ALL SELECT CAST(k AS DOUBLE) / 10 FROM reals) u";
    for least in ["1", "2", "0.1"] {
        let sql = format!("SELECT count(*) FROM {both} WHERE r >= {least} AND r < (SELECT max(k) FROM reals)");
        compared(cluster, client, &sql).await?;
    }
    for (value, sum) in [(0.1, 1), (f32::NAN, 8), (-f32::NAN, 8), (0.0, 16), (-0.0, 16)] {
        let given = Arc::new(Float32Array::from(vec![value]));
        assert_eq!(with_parameter(client, &equal.replace('?', "$1"), given).await?, sum, "{value}");
    }
    Ok(())
}

async fn patterns_are_bound_too(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE words (k BIGINT, s VARCHAR) PARTITION BY (bucket(1, k))").await?;
    client.update("INSERT INTO words VALUES (1, 'abc'), (2, 'Abd'), (3, 'cab'), (4, 'a%'), (5, NULL)").await?;
    for (test, expected) in [
        ("LIKE 'a%'", (2, AS_WRITTEN)),
        ("LIKE '%b'", (1, AS_WRITTEN)),
        ("LIKE '%b%'", (3, COSTED)),
        ("LIKE '_b%'", (2, BOUND)),
        ("LIKE 'c%b'", (1, BOUND)),
        ("LIKE 'abc'", (1, AS_WRITTEN)),
        (r"LIKE '%\%'", (1, AS_WRITTEN)),
        ("NOT ILIKE 'x%'", (4, AS_WRITTEN)),
        ("NOT ILIKE '%C'", (3, AS_WRITTEN)),
        ("NOT ILIKE 'AB%'", (2, COSTED)),
        ("NOT ILIKE '%B%'", (1, BOUND)),
    ] {
        let sql = format!("SELECT count(*) FROM words WHERE s {test}");
        assert_eq!(counted(cluster, client, &sql).await?, expected, "{sql}");
    }
    for test in ["lower(s) LIKE", "upper(s) NOT LIKE", "lower(s) ILIKE"] {
        let sql = format!("SELECT k FROM words WHERE {test} '?'");
        shares_a_plan(cluster, client, &sql, &["x%", "%c", "ab%", "%B%", "_b%"]).await?;
    }
    Ok(())
}

async fn prepared_patterns_are_bound_if_they_search(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    // Each with the rows for `s` and for `lower(s)`, and whether the generic plan runs.
    let calls = [
        (Some("a%"), [2, 3], 1),
        (Some("%b"), [1, 1], 1),
        (Some("abd"), [0, 1], 0),
        (Some("%"), [4, 4], 0),
        (Some(r"%\%"), [1, 1], 0),
        (None, [0, 0], 0),
        (Some("ab%"), [1, 2], 1),
    ];
    for (at, operand) in ["s", "lower(s)"].into_iter().enumerate() {
        let sql = format!("SELECT count(*) FROM words WHERE {operand} LIKE $1");
        for (pattern, rows, generic_plans) in calls {
            let before = metrics(cluster).await?;
            let answer = with_parameter(client, &sql, Arc::new(StringViewArray::from(vec![pattern]))).await?;
            let [_, made, found, _] = added(cluster, before).await?;
            assert_eq!((answer, made + found), (rows[at], generic_plans), "{sql} with {pattern:?}");
        }
    }
    Ok(())
}

async fn the_clock_is_read_on_each_run(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE events (at TIMESTAMP, day DATE, kind VARCHAR) PARTITION BY (bucket(1, kind))").await?;
    let insert = "INSERT INTO events VALUES (now(), current_date, 'a'), (now(), current_date - 100, 'b')";
    client.update(insert).await?;
    let past = "SELECT count(*) FROM events WHERE at <= now() AND day >= current_date - 7";
    assert_eq!(counted(cluster, client, past).await?, (1, [1, 1, 0, 0]));
    assert_eq!(counted(cluster, client, past).await?, (1, BOUND));
    client.update(insert).await?;
    assert_eq!(counted(cluster, client, past).await?, (2, BOUND));

    for (kind, rows, misses) in [("a", 2, 1), ("b", 0, 1), ("c", 0, 0)] {
        let sql = format!("SELECT count(*) FROM events WHERE now() - INTERVAL '7 days' < day AND kind = '{kind}'");
        let (answer, counts) = counted(cluster, client, &sql).await?;
        assert_eq!((answer, counts[0]), (rows, misses), "{sql}");
    }
    // No date is at noon.
    let noon = "SELECT count(*) FROM events WHERE day <> CAST(current_date AS TIMESTAMP) + INTERVAL '12 hours'";
    assert_eq!(counted(cluster, client, noon).await?, (4, AS_WRITTEN));
    Ok(())
}

#[test]
fn fresh_literals_are_bound_into_a_finished_plan() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(2).start().await?;
        let client = cluster.client(0)?;
        for statement in [
            "CREATE TABLE sales (k BIGINT, day DATE, kind VARCHAR, v BIGINT) PARTITION BY (bucket(2, k))",
            "INSERT INTO sales SELECT value, DATE '2024-01-01' + CAST(value % 100 AS INT), 'k' || (value % 4), value \
             FROM range(1000)",
            "CREATE TABLE by_kind (kind VARCHAR, v BIGINT) PARTITION BY (kind)",
            "INSERT INTO by_kind SELECT kind, v FROM sales",
            "CREATE TABLE kinds (kind VARCHAR, label VARCHAR)",
            "INSERT INTO kinds VALUES ('k0', 'a'), ('k1', 'a'), ('k2', 'b'), ('k3', 'b')",
        ] {
            client.update(statement).await?;
        }
        a_plan_outlives_commits_but_not_ddl(&cluster, &client).await?;
        a_string_parameter_adds_no_stage(&cluster, &client).await?;
        partitions_are_pruned_by_each_value(&cluster, &client).await?;
        a_join_is_planned_again_for_other_estimates(&cluster, &client).await?;
        subqueries_get_their_values(&cluster, &client).await?;
        scalar_subqueries_run_with_each_value(&cluster, &client).await?;
        averages_are_bound_into_filters(&cluster, &client).await?;
        pages_share_a_plan(&cluster, &client).await?;
        prepared_pages_share_a_plan(&cluster, &client).await?;
        doubles_are_bound_too(&cluster, &client).await?;
        reals_are_compared_as_doubles(&cluster, &client).await?;
        patterns_are_bound_too(&cluster, &client).await?;
        prepared_patterns_are_bound_if_they_search(&cluster, &client).await?;
        the_clock_is_read_on_each_run(&cluster, &client).await?;
        cluster.stop().await
    });
}
