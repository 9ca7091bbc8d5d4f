//! What is beyond a limit is refused with the limit's name, and the cluster goes on.
use std::{fs, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{run, turns, wait_until};
use anyhow::{Context, ensure};
use tokio::time::sleep;

use super::{Capped, chained, joined, nested};

#[test]
fn oversized_statements_are_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let t = Capped::start("170s").await?;
        for (sql, limit) in [
            (format!("SELECT {}1{}", "(".repeat(50_000), ")".repeat(50_000)), "500 levels"),
            (format!("SELECT {}", nested(250, "1", "CAST(@ AS INT)")), "nested too deep"),
            (format!("SELECT k{} FROM t", "::INT".repeat(50_000)), "500 levels in an expression"),
            (format!("SELECT {}", joined(600_000, "1", "+")), "1000000 tokens"),
            (joined(20_000, "SELECT 1", " UNION ALL "), "10000 set operations"),
            (format!("{}SELECT 1", "EXPLAIN ".repeat(50_000)), "500 levels"),
            (chained(30, "SELECT * FROM @ UNION ALL SELECT * FROM @", "SELECT * FROM @"), "10000 SELECTs and tables"),
            (format!("SELECT {}", nested(30, "1", "(SELECT @)")), "nested subqueries"),
            (chained(1000, "SELECT * FROM @", "SELECT * FROM @"), "500 levels of queries"),
            (format!("SELECT 1 FROM t GROUP BY CUBE ({})", joined(30, "k + #", ", ")), "16 items in a CUBE"),
            (nested(30, "SELECT 1 AS a", "SELECT struct(a, a) AS a FROM (@)"), "10000 nested fields"),
            (chained(30, "SELECT struct(k, k) AS k FROM @", "SELECT 1 FROM @"), "10000 nested fields"),
            (nested(30, "SELECT 1 AS a", "SELECT [named_struct('x', a, 'y', a)] AS a FROM (@)"), "10000 nested fields"),
            (nested(30, "SELECT 1 AS a", "@ |> SELECT make_array(struct(a, a)) AS a"), "10000 nested fields"),
            (nested(30, "SELECT [1] AS a", "@ |> SELECT arrays_zip(a, a) AS a"), "10000 nested fields"),
            (format!("SELECT arrow_cast(NULL, '{}Int64{}')", "List(".repeat(20_000), ")".repeat(20_000)), "64 levels"),
        ] {
            t.refuses(&sql, "54001", limit).await?;
        }
        for expression in [nested(30, "k", "coalesce(@, k)"), nested(30, "k", "ifnull(@, k)")] {
            let refusal = t.client.update(&format!("CREATE TABLE p (k INT) PARTITION BY ({expression})")).await;
            ensure!(refusal.as_ref().is_err_and(|failure| failure.error.message.contains("12 levels")), "{refusal:?}");
        }
        // The chain is dropped when the parser fails behind it.
        t.refuses(&format!("SELECT {} +", joined(100_000, "1", "+")), "42601", "syntax error").await?;
        let reply = t.post(&format!("SELECT {}", "1,".repeat(1_100_000))).await?;
        ensure!(reply.starts_with("HTTP/1.1 400") && reply.contains("54000") && reply.contains("--memory"), "{reply}");
        t.finish().await
    });
}

#[test]
fn oversized_values_are_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let t = Capped::start("170s").await?;
        let doubled = chained(40, "SELECT k || CAST(k AS VARCHAR) AS k FROM @", "SELECT max(length(k)) FROM @");
        for sql in [
            "SELECT length(repeat('x', 2000000000))",
            "SELECT length(repeat('x', 2000000000 + k)) FROM t",
            "SELECT k FROM t WHERE length(rpad(s, 2000000000)) > k",
            "SELECT length(replace(repeat(s, 100000), 'x', repeat(s, 100000))) FROM t",
            "SELECT cardinality(array_repeat(k, 2000000000)) FROM t",
            "SELECT cardinality(generate_series(1, 2000000000))",
            "SELECT repeat('x', 20000000 + value) FROM range(8192) ORDER BY value DESC",
            "SELECT max(length(a)) FROM \
             (SELECT string_agg(repeat('x', 4000 + value % 2), '') AS a FROM range(10000000) GROUP BY value % 2)",
            "SELECT length(string_agg(s, repeat('x', 3000000))) FROM t",
            "SELECT length(string_agg(repeat('x', 4000 + value % 2), '')) FROM range(10000000)",
            "SELECT max(cardinality(a)) FROM (SELECT array_agg(value) OVER () AS a FROM range(100000))",
            "WITH RECURSIVE r AS (SELECT 'x' AS s UNION ALL SELECT s || s FROM r) SELECT max(length(s)) FROM r",
            "SELECT max(array_length(l)) FROM (SELECT unnest(l), l FROM (SELECT range(100000 + k) AS l FROM t WHERE k = 1))",
            &doubled,
        ] {
            t.refuses(sql, "54000", "--memory").await?;
        }
        for (sql, limit) in [
            ("SELECT approx_percentile_cont(v, 0.5, 100000 * 1000000) FROM t", "centroids"),
            (
                "SELECT approx_percentile_cont_with_weight(k, 0.5, 100000000000) WITHIN GROUP (ORDER BY v) FROM t",
                "centroids",
            ),
            ("SELECT arrow_cast(NULL, 'FixedSizeList(2000000000, Int64)') IS NULL", "fixed-size type"),
            ("SELECT k FROM t WHERE CAST(NULL AS BIGINT[2000000000]) IS NULL", "fixed-size type"),
            ("SELECT levenshtein(repeat('a', 1000000 + k), repeat('b', 1000000)) FROM t", "product of the lengths"),
        ] {
            t.refuses(sql, "54000", limit).await?;
        }
        let lists = "SELECT max(l[value + 1]) FROM (SELECT k, range(100000 + k) AS l FROM t WHERE k < 3) a";
        for join in ["CROSS JOIN range(5000)", "JOIN range(5000) ON k = value % 3", "JOIN range(5000) ON k < value"] {
            t.refuses(&format!("{lists} {join}"), "54000", "a join would make").await?;
        }
        t.answers(&format!("{lists} JOIN range(5000) ON k = value"), 2).await?;
        t.answers("SELECT CAST(approx_percentile_cont(k * 0 + 7, 0.5, 10 * 20) AS BIGINT) FROM t", 7).await?;
        t.changes("CREATE TABLE p (k INT) PARTITION BY (k + length(repeat('x', 2000000000)))", 0).await?;
        let refusal = t.client.update("INSERT INTO p VALUES (1)").await;
        ensure!(refusal.as_ref().is_err_and(|failure| failure.error.sqlstate() == "54000"), "{refusal:?}");
        // Each of them is within the limit.
        let wide = format!("SELECT {} FROM t WHERE k = 1", joined(100, "repeat(s, 20000000 + #) AS c#", ", "));
        let error = t.error(&wide).await?;
        ensure!(error.kind == ErrorKind::Exhausted && error.message.contains("--memory"), "{error}");
        t.answers("SELECT length(repeat('x', 20000000))", 20_000_000).await?;
        // As one batch these would exceed the limit; they are computed a few rows at a time.
        let constant = "CASE WHEN value > 0 THEN repeat('x', 1000000) END";
        t.answers(&format!("SELECT count(*) FROM (SELECT DISTINCT {constant} FROM range(100))"), 2).await?;
        t.answers("SELECT min(length(repeat('x', 2000000 + value))) FROM range(100)", 2_000_000).await?;
        t.finish().await
    });
}

/// Within all limits of size, and many minutes of planning in any build.
fn slow_to_plan() -> String {
    let branch = format!("SELECT 1 AS x FROM {}", joined(400, "t AS t#", ", "));
    [branch.as_str(); 20].join(" UNION ALL ")
}

#[test]
fn planning_ends_at_its_time_limit() {
    run(async {
        let _turn = turns::shared().await?;
        let t = Capped::start("3s").await?;
        t.refuses(&slow_to_plan(), "54001", "--planning-timeout").await?;
        t.finish().await
    });
}

/// The clock ticks of CPU time that a process takes per second. A busy machine may stretch the sleep.
async fn ticks_per_second(pid: u32) -> anyhow::Result<f64> {
    let ticks = || -> anyhow::Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
        let fields = stat.rsplit_once(')').context("no name")?.1.split_whitespace();
        fields.skip(11).take(2).map(|field| Ok(field.parse::<f64>()?)).sum()
    };
    let (start, before) = (std::time::Instant::now(), ticks()?);
    sleep(Duration::from_secs(1)).await;
    Ok((ticks()? - before) / start.elapsed().as_secs_f64())
}

/// Whether a thread of a process is runnable for a whole second. Its CPU time would depend on the machine's other work.
async fn is_computing(pid: u32) -> anyhow::Result<bool> {
    let mut threads: Vec<_> = fs::read_dir(format!("/proc/{pid}/task"))?.collect::<Result<_, _>>()?;
    for _ in 0..20 {
        threads.retain(|thread| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R'))
        });
        sleep(Duration::from_millis(50)).await;
    }
    Ok(!threads.is_empty())
}

#[test]
fn planning_ends_when_the_client_has_left() {
    run(async {
        let _turn = turns::alone().await?;
        let t = Capped::start("1h").await?;
        let scheduler = t.cluster.pids()[0];
        let connection = t.send(&slow_to_plan()).await?;
        let busy = || async { Ok(is_computing(scheduler).await?.then_some(())) };
        wait_until("the scheduler plans", Duration::from_secs(60), busy).await?;
        drop(connection);
        // A starved planner takes few ticks too, and work that moves between threads keeps none of them runnable.
        let idle = || async {
            let (is_busy, ticks) = tokio::try_join!(is_computing(scheduler), ticks_per_second(scheduler))?;
            ensure!(!is_busy && ticks < 8.0, "{ticks:.1} ticks a second; a thread stays runnable: {is_busy}");
            Ok(Some(()))
        };
        wait_until("the scheduler is idle", Duration::from_secs(60), idle).await?;
        t.finish().await
    });
}
