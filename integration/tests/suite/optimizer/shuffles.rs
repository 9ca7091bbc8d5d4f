//! Join keys filter scans beyond a shuffle, and the rows of a hot key are spread over the tasks of a shuffled join.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

use super::{SCAN, output_rows, plan, rows_in};

const SCAN_KEYS: &str = "ancho_push_keys_to_scans";
const HOT_KEYS: &str = "ancho_spread_hot_keys";

/// 20 of the 2,000 keys have each color. Nine in ten rows of `skewed` have one `k`, and no `n`.
const TABLES: [&str; 6] = [
    "CREATE TABLE dim (k BIGINT, color BIGINT)",
    "CREATE TABLE fact (v BIGINT, k BIGINT) PARTITION BY (bucket(4, v))",
    "CREATE TABLE skewed (v BIGINT, k BIGINT, n BIGINT) PARTITION BY (bucket(4, v))",
    "INSERT INTO dim SELECT value, value % 100 FROM generate_series(0, 1999)",
    "INSERT INTO fact SELECT value, value % 2000 FROM generate_series(1, 20000)",
    "INSERT INTO skewed SELECT value, CASE WHEN value > 800 THEN 5 ELSE value END, CASE WHEN value <= 800 THEN value END \
     FROM generate_series(1, 8000)",
];

pub(super) async fn check_same_answer(client: &Client, rule: &str, sql: &str) -> anyhow::Result<()> {
    let with = client.query(sql).await?.batches;
    let without = client.query(&format!("/*+ disable_rules({rule}) */ {sql}")).await?.batches;
    ensure!(with == without, "{sql}: {with:?}, and without {rule} {without:?}");
    Ok(())
}

async fn keys_filter_scans_in_other_stages(client: &Client) -> anyhow::Result<()> {
    for join in [
        "LEFT JOIN fact f",
        "LEFT JOIN (SELECT k, v FROM fact UNION ALL SELECT k, v + 1 FROM fact) f",
        "JOIN (SELECT k, sum(v) OVER (PARTITION BY k) AS v FROM fact) f",
        "LEFT JOIN (SELECT a.k, b.v FROM fact a JOIN fact b ON a.k = b.k AND a.v < b.v) f",
    ] {
        let sql = format!("SELECT count(*), sum(f.v + d.k) FROM dim d {join} ON d.k = f.k WHERE d.color = 7");
        let with = output_rows(client, "", &sql, SCAN).await?;
        let without = output_rows(client, SCAN_KEYS, &sql, SCAN).await?;
        ensure!(with < 2_500 && without > 15_000, "{sql}: {with} rows leave the scans, and {without} without the rule");
        check_same_answer(client, SCAN_KEYS, &sql).await?;
    }
    for filter in ["d.color <> 7", "d.color + random() < 1", "700 / (d.color + 1) > 300"] {
        let sql = format!("SELECT sum(f.v + d.k) FROM dim d LEFT JOIN fact f ON d.k = f.k WHERE {filter}");
        let plan = plan(client, "", &sql).await?;
        ensure!(!plan.contains("__ancho_scan_key"), "{filter}\n{plan}");
    }
    Ok(())
}

/// The percentage of an operator's rows that its busiest task makes.
pub(super) async fn busiest_share(client: &Client, disabled: &str, sql: &str, operator: &str) -> anyhow::Result<u64> {
    let plan = plan(client, disabled, &format!("VERBOSE {sql}")).await?;
    let line = plan.lines().find(|line| line.contains(operator));
    let tasks = line.and_then(|line| line.split_once("output_rows={")?.1.split('}').next());
    let mut rows = Vec::new();
    for (_, count) in tasks.with_context(|| plan.clone())?.split(',').filter_map(|task| task.split_once(':')) {
        rows.push(rows_in(&format!("output_rows={count}"), "")?);
    }
    Ok(100 * rows.iter().copied().max().with_context(|| plan.clone())? / rows.iter().sum::<u64>())
}

async fn hot_keys_are_spread(client: &Client) -> anyhow::Result<()> {
    for join in ["LEFT JOIN skewed s ON d.k = s.k", "FULL JOIN skewed s ON d.k = s.n"] {
        let sql = format!("SELECT count(*), count(s.v), sum(s.v + d.color) FROM dim d {join}");
        let with = busiest_share(client, "", &sql, "HashJoinExec").await?;
        let without = busiest_share(client, HOT_KEYS, &sql, "HashJoinExec").await?;
        ensure!(
            with < 75 && without > 85,
            "{sql}: one task makes {with} % of the rows, and {without} % without the rule"
        );
        check_same_answer(client, HOT_KEYS, &sql).await?;
    }
    let even = plan(client, "", "SELECT sum(s.k + d.color) FROM dim d FULL JOIN skewed s ON d.k = s.v").await?;
    ensure!(!even.contains("SaltExec"), "{even}");
    Ok(())
}

#[test]
fn shuffles_carry_few_rows_and_load_tasks_evenly() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        keys_filter_scans_in_other_stages(&client).await?;
        hot_keys_are_spread(&client).await?;
        cluster.stop().await?;
        Ok(())
    });
}
