//! Joins on ranges and on OR test few pairs, and an ASOF join works wherever a query does.
use ancho_integration::{Client, client::single_integer, cluster::in_process::ClusterBuilder, gate, run, turns};
use anyhow::{Context, ensure};

use super::{JOIN, metric_in, plan, plan_cache::bound};

const RANGE: &str = "ancho_range_join";

/// The rule, the condition, and its matches among 300 rows.
const SEARCHED: [(&str, &str, i64); 15] = [
    (RANGE, "a.k BETWEEN b.k AND b.k + 1", 599),
    (RANGE, "abs(a.k - b.k) < 2", 898),
    (RANGE, "abs(CAST(a.k AS DOUBLE) - CAST(b.k AS DOUBLE)) < 0.5", 300),
    (RANGE, "a.t - b.t BETWEEN INTERVAL '23 hours' AND INTERVAL '1 day'", 553),
    (RANGE, "a.g = b.g AND a.k > b.k AND a.k < b.k + 3", 298),
    ("ancho_or_join", "a.k = b.k OR a.k = b.g", 449),
    ("ancho_or_join", "a.k IN (b.k, b.k + 1, b.k + 2, b.k + 3)", 1194),
    (RANGE, "abs(a.k - b.k) <= b.g", 599),
    (RANGE, "a.k + b.k = 301", 300),
    (RANGE, "abs(extract(epoch FROM a.t - b.t)) < 60", 300),
    (RANGE, "CAST(a.k AS VARCHAR) LIKE CAST(b.k AS VARCHAR) || '_'", 291),
    (RANGE, "date_diff('minute', a.t, b.t) BETWEEN 0 AND 60", 599),
    (RANGE, "greatest(a.k, b.k) < least(a.k + 1, b.k + 1)", 300),
    (RANGE, "sqrt(power(a.k - b.k, 2) + power(a.g - b.g, 2)) < 1", 300),
    (RANGE, "a.k BETWEEN b.k AND coalesce(b.k + 1, a.k)", 599),
];

async fn integer(client: &Client, sql: &str) -> anyhow::Result<i64> {
    single_integer(&client.query(sql).await.with_context(|| sql.to_owned())?)
}

async fn indexes_replace_loops(client: &Client) -> anyhow::Result<()> {
    for (rule, on, matches) in SEARCHED.into_iter().step_by(gate::pick(5, 1)) {
        let sql = format!("SELECT count(*) FROM t a JOIN t b ON {on}");
        assert_eq!(integer(client, &sql).await?, matches, "{on}");
        for disabled in ["", rule] {
            let plan = plan(client, disabled, &sql).await?;
            let tests_few = plan.contains("tested_pairs") && metric_in(&plan, JOIN, "tested_pairs")? < 1000;
            ensure!(tests_few == disabled.is_empty(), "{on} without [{disabled}]\n{plan}");
        }
    }
    Ok(())
}

async fn asof_joins_work_everywhere(client: &Client) -> anyhow::Result<()> {
    let gaps = "SELECT a.k - b.k AS gap FROM t a ASOF JOIN t b ON a.g = b.g AND a.k > b.k";
    client.update(&format!("CREATE VIEW gaps AS {gaps}")).await?;
    for hint in ["", "/*+ disable_rules(all) */", "/*+ disable_rules(ancho_hash_join, ancho_select_joins) */"] {
        assert_eq!(integer(client, &format!("{hint} SELECT sum(gap) FROM gaps")).await?, 298 * 2, "{hint}");
    }
    let prepared = format!("SELECT coalesce(sum(gap), 0) FROM ({gaps} + $1) q");
    for (value, expected) in [(Some(0), 298 * 2), (Some(2), 296 * 4), (None, 0)] {
        assert_eq!(bound(client, &prepared, value).await?, expected, "{value:?}");
    }
    let delete =
        "DELETE FROM t WHERE k IN (SELECT b.k FROM (VALUES (0, 7), (1, 7)) a(g, k) ASOF JOIN t b USING (g, k))";
    assert_eq!(client.update(delete).await?, 2);
    assert_eq!(integer(client, "SELECT count(*) FROM gaps WHERE gap = 4").await?, 2);
    Ok(())
}

#[test]
fn range_or_and_asof_joins_run_on_a_cluster() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT, g BIGINT, t TIMESTAMP) PARTITION BY (bucket(4, k))").await?;
        let rows = "SELECT value, value % 2, TIMESTAMP '2024-01-01' + value * INTERVAL '1 hour' FROM range(1, 301)";
        client.update(&format!("INSERT INTO t {rows}")).await?;
        indexes_replace_loops(&client).await?;
        asof_joins_work_everywhere(&client).await?;
        cluster.stop().await?;
        Ok(())
    });
}
