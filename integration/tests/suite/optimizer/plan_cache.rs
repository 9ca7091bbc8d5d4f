//! A repeated query is not planned again, and still sees everything that has changed.
use std::{sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Answer, Client,
    client::{first_column, single_integer},
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow_flight::sql::client::FlightSqlServiceClient;
use futures::TryStreamExt;
use tonic::transport::Endpoint;

const MISSES: &str = "ancho_scheduler_plan_cache_misses_total";
pub(super) const REUSED: &str = "ancho_scheduler_reused_plans_total";
const PHYSICAL: &str = "ancho_scheduler_reused_physical_plans_total";
/// Two plans: the subquery's and its own.
const JOINED: &str = "SELECT sum(v) FROM t JOIN u ON t.k = u.k WHERE v < (SELECT max(v) FROM t)";

async fn integer(client: &Client, sql: &str) -> anyhow::Result<i64> {
    single_integer(&client.query(sql).await.with_context(|| sql.to_owned())?)
}

/// The answer, how often a query was planned from its text, and how many optimized plans were reused.
async fn measured(cluster: &Processes, answer: impl Future<Output = anyhow::Result<i64>>) -> anyhow::Result<[i64; 3]> {
    let before = cluster.scheduler_metrics([MISSES, REUSED]).await?;
    let answer = answer.await?;
    let after = cluster.scheduler_metrics([MISSES, REUSED]).await?;
    Ok([answer, (after[0] - before[0]) as i64, (after[1] - before[1]) as i64])
}

async fn counted(cluster: &Processes, sql: &str) -> anyhow::Result<[i64; 3]> {
    measured(cluster, integer(&cluster.client(0)?, sql)).await
}

async fn writes_and_hints_are_seen(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    ensure!(counted(cluster, JOINED).await? == [30, 1, 0]);
    ensure!(counted(cluster, JOINED).await? == [30, 0, 2]);
    client.update("CREATE TABLE unrelated (k BIGINT)").await?;
    ensure!(counted(cluster, JOINED).await? == [30, 0, 2]);
    ensure!(counted(cluster, &format!("/*+ disable_rules(all) */ {JOINED}")).await? == [30, 1, 0]);
    client.update("INSERT INTO t VALUES (4, 40)").await?;
    // The subquery has another value, for which the rest is optimized.
    assert_eq!(counted(cluster, JOINED).await?, [60, 0, 1]);
    client.update("INSERT INTO t VALUES (9, 1)").await?;
    assert_eq!(counted(cluster, JOINED).await?, [60, 0, 2]);

    let inside = client.begin().await?;
    inside.update("DELETE FROM u WHERE k = 1").await?;
    ensure!((integer(&inside, JOINED).await?, integer(client, JOINED).await?) == (50, 60));
    inside.commit().await?;
    ensure!(integer(client, JOINED).await? == 50);
    Ok(())
}

async fn nothing_that_came_from_rows_is_kept(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let writes = [
        "CREATE TABLE p (k BIGINT, v BIGINT, d DECIMAL(18, 0)) PARTITION BY (k)",
        "INSERT INTO p VALUES (1, 2, 1), (2, 3, 2)",
        "INSERT INTO p VALUES (3, 4, 900000000000000000), (2, 3, 2), (4, NULL, NULL)",
        "DELETE FROM p WHERE k = 2",
        "TRUNCATE p",
    ];
    // Each with its number of plans, and its answer after each write.
    let cases = [
        ("SELECT count(*) FROM p", 1, [0, 2, 5, 3, 0]),
        ("SELECT count(*) FROM p WHERE k = 3", 1, [0, 0, 1, 1, 0]),
        ("SELECT count(*) FROM p WHERE v IS NULL", 1, [0, 0, 1, 1, 0]),
        ("SELECT coalesce(max(v), 0) FROM p", 1, [0, 3, 4, 4, 0]),
        ("SELECT count(*) FROM p WHERE d * d > 900000000000000000", 1, [0, 0, 1, 1, 0]),
        ("SELECT count(*) FROM p a JOIN p b ON a.v = b.k", 1, [0, 1, 5, 1, 0]),
        ("SELECT count(*) FROM p WHERE k NOT IN (SELECT v FROM p)", 1, [0, 1, 0, 0, 0]),
        (
            "WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT v FROM r JOIN p ON k = n) SELECT max(n) FROM r",
            1,
            [1, 3, 4, 2, 1],
        ),
        ("SELECT count(*) FROM p WHERE now() > TIMESTAMP '2000-01-01'", 0, [0, 2, 5, 3, 0]),
    ];
    for (step, write) in writes.into_iter().enumerate() {
        client.update(write).await?;
        for (sql, plans, answers) in cases {
            let [answer, misses, reused] = counted(cluster, sql).await?;
            assert_eq!((answer, reused), (answers[step], if step == 0 { 0 } else { plans }), "{sql} after {write}");
            // A plan that reads the clock expires with time.
            ensure!(plans == 0 || misses == i64::from(step == 0), "{sql} was planned after {write}");
        }
    }
    client.update("INSERT INTO p SELECT 1, value, 1 FROM range(2000)").await?;
    assert_eq!(counted(cluster, cases[0].0).await?, [2000, 1, 0]);

    // Two plans: the shared subplan's and its own.
    let shared = "WITH s AS (SELECT k, count(*) AS n FROM p GROUP BY k) SELECT count(*) FROM s a JOIN s b ON a.n = b.n";
    assert_eq!(counted(cluster, shared).await?, [1, 1, 0]);
    client.update("INSERT INTO p VALUES (2, 1, 1)").await?;
    assert_eq!(counted(cluster, shared).await?, [2, 0, 2]);
    Ok(())
}

async fn types_and_former_versions_stay_right(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let year = "SELECT CAST(extract(year FROM max(coalesce(day, TIMESTAMP '2000-01-01'))) AS BIGINT) FROM days";
    client.update("CREATE TABLE days (day DATE)").await?;
    // The last date does not fit into nanoseconds.
    for expected in [[2020, 1, 0], [2021, 0, 1], [9999, 1, 0]] {
        client.update(&format!("INSERT INTO days VALUES (DATE '{}-01-01')", expected[0])).await?;
        assert_eq!(counted(cluster, year).await?, expected);
        assert_eq!(integer(client, "SELECT count(*) FROM days FOR VERSION AS OF 1").await?, 1);
    }
    Ok(())
}

async fn transactions_use_plans_on_their_own_rows(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let count = "SELECT count(*) FROM seen";
    client.update("CREATE TABLE base AS SELECT 1 AS k").await?;
    client.update("CREATE VIEW seen AS SELECT k FROM base").await?;
    assert_eq!(counted(cluster, count).await?, [1, 1, 0]);
    let inside = client.begin().await?;
    inside.update("INSERT INTO base VALUES (2)").await?;
    assert_eq!(measured(cluster, integer(&inside, count)).await?, [2, 0, 1]);
    assert_eq!(counted(cluster, count).await?, [1, 0, 1]);
    inside.roll_back().await?;
    for (change, before, after) in
        [("INSERT INTO base VALUES (2)", 1, 2), ("CREATE OR REPLACE VIEW seen AS SELECT k FROM base WHERE k > 9", 2, 0)]
    {
        // Only the first reads nothing but a cached plan.
        let (writer, reader) = (client.begin().await?, client.begin().await?);
        for inside in [&writer, &reader] {
            assert_eq!(measured(cluster, integer(inside, count)).await?, [before, 0, 1]);
        }
        writer.update("INSERT INTO unrelated VALUES (1)").await?;
        client.update(change).await?;
        assert_eq!((integer(client, count).await?, integer(&reader, count).await?), (after, before));
        assert_eq!(writer.commit().await.unwrap_err().kind(), ErrorKind::Conflict, "{change}");
        reader.commit().await?;
    }
    Ok(())
}

pub(super) async fn bound(client: &Client, sql: &str, value: Option<i64>) -> anyhow::Result<i64> {
    with_parameter(client, sql, Arc::new(Int64Array::from(vec![value]))).await
}

pub(super) async fn with_parameter(client: &Client, sql: &str, value: ArrayRef) -> anyhow::Result<i64> {
    let channel = Endpoint::from_shared(client.url().replace("grpc:", "http:"))?.connect().await?;
    let mut client = FlightSqlServiceClient::new(channel);
    let mut statement = client.prepare(sql.to_owned(), None).await?;
    statement.set_parameters(RecordBatch::try_from_iter([("$1", value)])?)?;
    let ticket = statement.execute().await?.endpoint.pop().and_then(|endpoint| endpoint.ticket).context("no ticket")?;
    let batches: Vec<RecordBatch> = client.do_get(ticket).await?.try_collect().await?;
    single_integer(&Answer { schema: batches[0].schema(), batches })
}

async fn parameters_are_bound_by_each_run(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    for (sql, expected) in [
        ("SELECT count(*) FROM t WHERE k > $1", [[3, 1, 0], [2, 0, 1], [0, 0, 0], [3, 0, 1]]),
        ("SELECT count(*) FROM t WHERE k > $1 + 0", [[3, 1, 0], [2, 0, 1], [0, 0, 0], [3, 0, 1]]),
        ("SELECT count(*) FROM t JOIN u ON t.k = u.k WHERE t.k > $1", [[2, 1, 0], [1, 0, 1], [0, 0, 0], [2, 0, 1]]),
        (
            "/*+ disable_rules(ancho_generic_plans) */ SELECT count(*) FROM t WHERE k > $1",
            [[3, 1, 0], [2, 0, 0], [0, 0, 0], [3, 0, 1]],
        ),
        ("SELECT count(*) FROM t WHERE k IN ($1, 2)", [[1, 1, 0], [2, 0, 0], [1, 0, 0], [1, 0, 1]]),
        ("SELECT sum(a) FROM (VALUES ($1), (2)) v(a)", [[4, 2, 0], [5, 1, 0], [2, 1, 0], [4, 0, 1]]),
    ] {
        for (value, expected) in [Some(2), Some(3), None, Some(2)].into_iter().zip(expected) {
            assert_eq!(measured(cluster, bound(client, sql, value)).await?, expected, "{sql} with {value:?}");
        }
    }
    Ok(())
}

async fn a_generic_plan_replaces_those_for_single_values(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT count(*) FROM simplified WHERE k > $1";
    // With the key of a subquery, the query is optimized for each value.
    for (view, rows) in [("SELECT k FROM t WHERE k IN (SELECT k FROM u)", 2), ("SELECT k FROM t", 3)] {
        client.update(&format!("CREATE OR REPLACE VIEW simplified AS {view}")).await?;
        assert_eq!(bound(client, sql, Some(2)).await?, rows, "{view}");
        assert_eq!(measured(cluster, bound(client, sql, Some(2))).await?, [rows, 0, 1], "{view}");
    }
    Ok(())
}

async fn definitions_are_seen(client: &Client) -> anyhow::Result<()> {
    let (all, unused) = ("SELECT * FROM d", "WITH unused AS (SELECT * FROM d) SELECT 1");
    client.update("CREATE TABLE d AS SELECT 1 AS a").await?;
    ensure!(integer(client, all).await? == 1 && integer(client, unused).await? == 1);
    client.update("ALTER TABLE d ADD COLUMN b INT").await?;
    ensure!(client.query(all).await?.batches.iter().any(|batch| batch.num_columns() == 2));
    client.update("ALTER TABLE d RENAME TO renamed").await?;
    ensure!(client.query(all).await.is_err() && client.query(unused).await.is_err());
    for value in ["x", "y"] {
        client.update(&format!("CREATE TABLE d AS SELECT '{value}' AS a")).await?;
        ensure!(first_column(&client.query(all).await?)? == [value]);
        client.update("DROP TABLE d").await?;
    }
    Ok(())
}

async fn time_and_chance_are_not_cached(client: &Client) -> anyhow::Result<()> {
    for sql in ["SELECT now()", "SELECT (SELECT now()) FROM u LIMIT 1", "SELECT random()", "SELECT (SELECT random())"] {
        let first = first_column(&client.query(sql).await?)?;
        ensure!(first != first_column(&client.query(sql).await?)?, "{sql} gave {first:?} twice");
    }
    Ok(())
}

async fn runs_of_a_physical_plan_share_no_state(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE kept (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))").await?;
    // Each with its answer after each insert, and whether its plan is kept. The scheduler runs their sorts and joins.
    let cases = [
        ("SELECT sum(k) AS s FROM kept GROUP BY v ORDER BY s DESC LIMIT 1", [5, 10], true),
        ("SELECT a + b FROM (SELECT min(k) AS a FROM kept), (SELECT max(v) AS b FROM kept)", [3, 3], true),
        ("SELECT count(*) FROM (SELECT k FROM kept ORDER BY k LIMIT 2) a LEFT JOIN kept b ON a.k = b.v", [3, 4], true),
        ("SELECT count(*) FROM kept WHERE random() < 2", [3, 4], false),
        ("/*+ disable_rules(ancho_reuse_physical_plans) */ SELECT sum(k) FROM kept", [6, 15], false),
    ];
    for (step, rows) in ["(1, 1), (2, 2), (3, 2)", "(9, 1)"].into_iter().enumerate() {
        client.update(&format!("INSERT INTO kept VALUES {rows}")).await?;
        // A query waits only briefly for statistics, and a join that was planned without them is not kept.
        client.update("ANALYZE kept").await?;
        for (sql, answers, is_kept) in cases {
            let answer = answers[step];
            assert_eq!(integer(client, sql).await?, answer, "{sql}");
            let before = cluster.metric(PHYSICAL).await?;
            assert_eq!(tokio::try_join!(integer(client, sql), integer(client, sql))?, (answer, answer), "{sql}");
            assert_eq!((cluster.metric(PHYSICAL).await? - before) as i64, 2 * i64::from(is_kept), "{sql}");
        }
    }
    Ok(())
}

/// The answer, and whether it came from a kept distributed plan.
async fn from_kept_plan(cluster: &Processes, client: &Client, sql: &str) -> anyhow::Result<(i64, bool)> {
    let before = cluster.metric(PHYSICAL).await?;
    let answer = integer(client, sql).await?;
    Ok((answer, cluster.metric(PHYSICAL).await? > before))
}

async fn a_physical_plan_outlives_commits_of_rows(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    for statement in [
        "CREATE TABLE facts (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))",
        "INSERT INTO facts SELECT value, value % 10 FROM range(1000)",
        "CREATE TABLE weights (v BIGINT, w BIGINT) PARTITION BY (bucket(1, v))",
        "INSERT INTO weights SELECT value, 1 FROM range(10)",
        "CREATE TABLE parts (k BIGINT, v BIGINT) PARTITION BY (k)",
        "INSERT INTO parts VALUES (1, 5)",
    ] {
        client.update(statement).await?;
    }
    let (joined, all) = ("SELECT sum(w) FROM facts JOIN weights USING (v)", "SELECT sum(v) FROM parts");
    let above_limit = "SELECT sum(v) FROM (SELECT v FROM parts ORDER BY k LIMIT 100) p WHERE v >= 7";
    for (sql, write, expected) in [
        (joined, "INSERT INTO facts VALUES (1000, 0)", (1001, true)),
        // Executors have cached the former version of this table.
        (joined, "UPDATE weights SET w = 2 WHERE v = 0", (1102, true)),
        (joined, "DELETE FROM facts WHERE k < 10", (1091, true)),
        // The bounds of the former version excluded the partition.
        ("SELECT count(*) FROM facts WHERE k > 5000", "INSERT INTO facts VALUES (5001, 0)", (1, true)),
        ("SELECT count(*) FROM facts", "INSERT INTO facts SELECT value, 0 FROM range(1500)", (2492, false)),
        (all, "INSERT INTO parts VALUES (1, 7)", (12, true)),
        (all, "INSERT INTO parts VALUES (2, 6)", (18, false)),
        (above_limit, "INSERT INTO parts VALUES (2, 7)", (14, true)),
        (above_limit, "INSERT INTO parts VALUES (2, 8)", (22, false)),
    ] {
        // Statistics may arrive late, and then the plan is made again.
        wait_until("the query to keep its plan", Duration::from_secs(120), || async {
            Ok(from_kept_plan(cluster, client, sql).await?.1.then_some(()))
        })
        .await?;
        client.update(write).await?;
        assert_eq!(from_kept_plan(cluster, client, sql).await?, expected, "{sql} after {write}");
    }
    Ok(())
}

async fn large_results_keep_their_strings(client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE texts (k BIGINT, s VARCHAR) PARTITION BY (bucket(2, k))").await?;
    client
        .update("INSERT INTO texts SELECT value, 'the row ' || value FROM range(20000) UNION ALL SELECT 0, 'ä'")
        .await?;
    let mut expected: Vec<String> = (0..20_000).map(|k| format!("the row {k}")).chain(["ä".to_owned()]).collect();
    expected.sort();
    let sql = "SELECT s FROM texts ORDER BY s";
    let plan = client.query(&format!("EXPLAIN {sql}")).await?;
    ensure!(format!("{:?}", plan.batches).contains("packed=true"));
    for hint in ["", "", "/*+ disable_rules(ancho_pack_rows) */"] {
        ensure!(first_column(&client.query(&format!("{hint} {sql}")).await?)? == expected);
    }
    Ok(())
}

async fn moves_are_seen(cluster: &mut Processes, client: &Client) -> anyhow::Result<()> {
    let executors = "SELECT executor_id FROM system.executors";
    let drained = first_column(&client.query(executors).await?)?.pop().context("an executor")?;
    ensure!(integer(client, JOINED).await? == 50);
    client.action("ancho.drain", format!(r#"{{"executor":"{drained}"}}"#)).await?;
    let owned = format!("SELECT partitions FROM system.executors WHERE executor_id = '{drained}'");
    wait_until("the executor to be empty", Duration::from_secs(120), || async {
        Ok((integer(client, &owned).await? == 0).then_some(()))
    })
    .await?;
    ensure!(integer(client, JOINED).await? == 50);
    cluster.check_alive()
}

/// Refreshes keep the plans of their change, of the view's rows and of the merge, also where they read a former version.
async fn refreshes_reuse_their_plans(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    const TOTALS: &str = "SELECT name, sum(v) AS v FROM facts JOIN labels ON label = labels.k GROUP BY name";
    for statement in [
        "CREATE TABLE labels AS SELECT value AS k, value % 3 AS name FROM range(50)",
        "CREATE TABLE facts AS SELECT value AS k, value % 50 AS label, value AS v FROM range(500)",
        format!("CREATE MATERIALIZED VIEW totals AS {TOTALS}").as_str(),
    ] {
        client.update(statement).await?;
    }
    let mut most_reused = 0;
    for round in 0..4 {
        client.update(&format!("UPDATE facts SET v = v + 1000 WHERE label = {round}")).await?;
        client.update(&format!("UPDATE labels SET name = (name + 1) % 3 WHERE k = {round}")).await?;
        let [before] = cluster.scheduler_metrics([PHYSICAL]).await?;
        client.update("REFRESH MATERIALIZED VIEW totals").await?;
        let [after] = cluster.scheduler_metrics([PHYSICAL]).await?;
        most_reused = most_reused.max((after - before) as i64);
        ensure!(integer(client, &format!("SELECT count(*) FROM ({TOTALS} EXCEPT SELECT * FROM totals)")).await? == 0);
    }
    ensure!(most_reused == 3, "{most_reused}");
    ensure!(integer(client, "SELECT count(*) FROM system.refreshes WHERE mode = 'incremental'").await? == 4);
    client.update("DROP TABLE facts, labels CASCADE").await?;
    Ok(())
}

#[test]
fn repeated_queries_reuse_their_plans_and_are_never_stale() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(2).start().await?;
        let client = cluster.client(0)?;
        for statement in [
            "CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))",
            "INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)",
            "CREATE TABLE u AS SELECT value AS k FROM range(5) AS r(value)",
        ] {
            client.update(statement).await?;
        }
        refreshes_reuse_their_plans(&cluster, &client).await?;
        writes_and_hints_are_seen(&cluster, &client).await?;
        nothing_that_came_from_rows_is_kept(&cluster, &client).await?;
        types_and_former_versions_stay_right(&cluster, &client).await?;
        transactions_use_plans_on_their_own_rows(&cluster, &client).await?;
        parameters_are_bound_by_each_run(&cluster, &client).await?;
        a_generic_plan_replaces_those_for_single_values(&cluster, &client).await?;
        runs_of_a_physical_plan_share_no_state(&cluster, &client).await?;
        a_physical_plan_outlives_commits_of_rows(&cluster, &client).await?;
        large_results_keep_their_strings(&client).await?;
        definitions_are_seen(&client).await?;
        time_and_chance_are_not_cached(&client).await?;
        moves_are_seen(&mut cluster, &client).await?;
        cluster.stop().await
    });
}
