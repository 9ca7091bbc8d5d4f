//! Build sides go only to the executors that need them, and `HAVING` is estimated by the size of groups.
use ancho_integration::{Client, client::single_integer, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{JOIN, analyzed_without, metric_in};

const PLAN: &str = "distributed_plan_with_metrics";
const UNCACHED: &str = "ancho_cache_small_tables";
const FACT_ROWS: i64 = 8000;
const DIM_ROWS: i64 = 200;

/// Keys repeat, some are NULL, and both tables have keys that the other lacks.
const TABLES: [&str; 6] = [
    "CREATE TABLE fact (v BIGINT, k INT, units INT) PARTITION BY (bucket(6, k))",
    "CREATE TABLE named (v BIGINT, k VARCHAR) PARTITION BY (bucket(6, k))",
    "CREATE TABLE dim (v BIGINT, k BIGINT, name VARCHAR) PARTITION BY (bucket(3, v))",
    "INSERT INTO fact SELECT value, nullif(value % 2000, 0), value % 11 FROM generate_series(1, 8000)",
    "INSERT INTO named SELECT v, 'key ' || k FROM fact",
    "INSERT INTO dim SELECT value, nullif(value % 150 * 17, 0), 'key ' || nullif(value % 150 * 17, 0) \
     FROM generate_series(1, 200)",
];

/// The sum of `fact.v`, each weighted by a function of its number of matches.
fn model(nulls_match: bool, weight: fn(i64) -> i64) -> i64 {
    let matches = |k: i64| (1..=DIM_ROWS).filter(|v| v % 150 * 17 == k && (nulls_match || k > 0)).count() as i64;
    (1..=FACT_ROWS).map(|v| v * weight(matches(v % 2000))).sum()
}

async fn build_rows_go_to_one_executor(client: &Client, disabled: &str) -> anyhow::Result<()> {
    for (from, expected) in [
        ("fact f JOIN dim d ON f.k = d.k", model(false, |n| n)),
        ("named f JOIN dim d ON f.k = d.name", model(false, |n| n)),
        ("fact f JOIN dim d ON f.k IS NOT DISTINCT FROM d.k", model(true, |n| n)),
        ("fact f LEFT JOIN dim d ON f.k = d.k", model(false, |n| n.max(1))),
        ("fact f WHERE EXISTS (SELECT 1 FROM dim d WHERE f.k = d.k)", model(false, |n| n.min(1))),
        ("fact f WHERE NOT EXISTS (SELECT 1 FROM dim d WHERE f.k = d.k)", model(false, |n| 1 - n.min(1))),
    ] {
        let sql = format!("SELECT sum(f.v) FROM {from}");
        for (disabled, copies) in [(disabled.to_owned(), 1), (format!("{disabled}, ancho_shuffle_one_side"), 3)] {
            let plan = analyzed_without(client, &disabled, &sql, PLAN).await?;
            ensure!(metric_in(&plan, JOIN, "build_input_rows")? == copies * DIM_ROWS as u64, "{sql}\n{plan}");
            let found = single_integer(&client.query(&format!("/*+ disable_rules({disabled}) */ {sql}")).await?)?;
            ensure!(found == expected, "{sql}: {found}, not {expected}\n{plan}");
        }
    }
    Ok(())
}

async fn few_groups_are_far_above_the_mean(client: &Client) -> anyhow::Result<()> {
    for (having, expected) in
        [("count(*) > 12", 100..400), ("sum(units) > 60", 100..400), ("sum(units) > 5", 2000..FACT_ROWS as u64)]
    {
        let sql = format!("SELECT sum(v) FROM fact WHERE k IN (SELECT k FROM fact GROUP BY k HAVING {having})");
        let joins = analyzed_without(client, "", &sql, "join_estimates").await?;
        ensure!(expected.contains(&metric_in(&joins, "Join", "estimated_rows")?), "{having}: {joins}");
    }
    Ok(())
}

#[test]
fn build_sides_follow_buckets_and_large_groups_are_rare() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(3).executor_streams(32).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        build_rows_go_to_one_executor(&client, UNCACHED).await?;
        // With all streams, and so through narrow exchanges.
        build_rows_go_to_one_executor(&client, &format!("{UNCACHED}, ancho_size_stages")).await?;
        few_groups_are_far_above_the_mean(&client).await?;
        cluster.stop().await
    });
}
