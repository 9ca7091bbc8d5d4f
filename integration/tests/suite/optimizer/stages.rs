//! A query gets only the stages and tasks that its data needs, and cached small tables are never stale.
use ancho_integration::{Client, client::single_integer, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

use super::{analyzed_without, metric_in};

const CACHE: &str = "ancho_cache_small_tables";
const COLOCATE: &str = "ancho_colocate_broadcasts";
const PRUNE: &str = "ancho_prune_tasks";
const SIZE: &str = "ancho_size_stages";

const TABLES: [&str; 8] = [
    "CREATE TABLE fact (k BIGINT, d BIGINT, v BIGINT) PARTITION BY (bucket(4, k))",
    "CREATE TABLE other (k BIGINT, w BIGINT) PARTITION BY (bucket(4, k))",
    "CREATE TABLE dim (d BIGINT, r BIGINT)",
    "CREATE TABLE region (r BIGINT, weight BIGINT)",
    "INSERT INTO fact SELECT value, value % 100, value FROM generate_series(1, 4000)",
    "INSERT INTO other SELECT value * 10, value FROM generate_series(1, 400)",
    "INSERT INTO dim SELECT value, value % 5 FROM generate_series(0, 99)",
    "INSERT INTO region SELECT value, 1 FROM generate_series(0, 4)",
];

async fn plan(client: &Client, disabled: &str, sql: &str) -> anyhow::Result<String> {
    analyzed_without(client, disabled, sql, "distributed_plan_with_metrics").await
}

/// The tasks of each stage.
pub(super) fn tasks(plan: &str) -> anyhow::Result<Vec<usize>> {
    let counts = plan.split(" tasks=").skip(1).filter_map(|rest| rest.split(',').next());
    counts.map(|count| count.parse::<usize>().with_context(|| plan.to_owned())).collect()
}

async fn check_tasks(client: &Client, disabled: &str, sql: &str, expected: &[usize]) -> anyhow::Result<()> {
    let plan = plan(client, disabled, sql).await?;
    ensure!(tasks(&plan)? == expected, "{sql} without [{disabled}] should have the tasks {expected:?}\n{plan}");
    Ok(())
}

async fn small_tables_are_sent_once(client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT f.v, r.weight FROM fact f JOIN dim m ON f.d = m.d JOIN region r ON m.r = r.r";
    // The first run gives both executors both tables.
    for expected in [2 * (100 + 5), 0] {
        let plan = plan(client, "", sql).await?;
        ensure!(tasks(&plan)? == [2] && metric_in(&plan, "SmallTableExec", "fetched_rows")? == expected, "{plan}");
    }
    check_tasks(client, CACHE, sql, &[2, 1, 1]).await?;
    // Each task would draw other rows.
    let volatile = "SELECT f.v FROM fact f JOIN (SELECT d FROM dim WHERE random() < 0.5) m ON f.d = m.d";
    let plan = plan(client, "", volatile).await?;
    ensure!(!plan.contains("SmallTableExec"), "{plan}");
    Ok(())
}

async fn stages_fit_their_data(client: &Client) -> anyhow::Result<()> {
    let join = "SELECT f.v, o.w FROM fact f JOIN other o ON f.k = o.k";
    check_tasks(client, CACHE, join, &[2]).await?;
    check_tasks(client, &format!("{CACHE}, {COLOCATE}"), join, &[2, 2]).await?;

    let point = "SELECT v FROM fact WHERE k = 7";
    check_tasks(client, "", point, &[1]).await?;
    check_tasks(client, PRUNE, point, &[2]).await?;

    for sql in [
        "SELECT d, count(*) FROM fact GROUP BY d ORDER BY d",
        "SELECT k, row_number() OVER (PARTITION BY d ORDER BY k) FROM fact",
    ] {
        check_tasks(client, "", sql, &[2]).await?;
        check_tasks(client, SIZE, sql, &[2, 2]).await?;
    }
    Ok(())
}

async fn buckets_need_no_shuffle(client: &Client) -> anyhow::Result<()> {
    for sql in [
        "SELECT k, d, count(*) AS n FROM fact GROUP BY k, d ORDER BY n, k LIMIT 3",
        "SELECT k, v % 7, count(*) FROM fact GROUP BY k, v % 7",
        "SELECT DISTINCT f.k, m.r FROM fact f JOIN dim m ON f.d = m.d",
        "SELECT k, sum(v) OVER (PARTITION BY d, k ORDER BY v) FROM fact",
    ] {
        let (with, without) = (plan(client, "", sql).await?, plan(client, "ancho_colocate_buckets", sql).await?);
        ensure!(!with.contains("NetworkShuffleExec") && without.contains("NetworkShuffleExec"), "{with}\n{without}");
    }
    Ok(())
}

/// `tree` links each number to its half, so that the iterations visit 1 to 8191 once.
async fn recursion_repeats_only_what_changes(client: &Client) -> anyhow::Result<()> {
    const RULE: &str = "ancho_plan_recursion";
    let tree = "WITH RECURSIVE tree AS (SELECT DISTINCT k * 3 - r AS id, k * 3 - r - (k * 3 - r) % 2 AS even
            FROM fact, region WHERE r < 3),
        walk(id) AS (SELECT k FROM fact WHERE v = 1
            UNION ALL SELECT t.id FROM tree t JOIN walk w ON t.even = w.id * 2 WHERE t.id < 8192)";
    let all = format!("{tree} SELECT count(*) FROM walk");
    let (with, without) = (plan(client, "", &all).await?, plan(client, RULE, &all).await?);
    ensure!(!with.contains("FilterExec") && without.contains("FilterExec"), "{with}\n{without}");
    ensure!(with.find("WorkTableExec") > with.rfind("DataSourceExec"), "the work table is not the probe side\n{with}");
    let joined = format!("{tree} SELECT count(*) FROM walk JOIN other ON id = k");
    // No iteration runs, so nothing is divided by zero.
    let unreached = "WITH RECURSIVE walk(id) AS (SELECT k FROM fact WHERE v < 0
        UNION ALL SELECT k FROM fact JOIN walk ON id = v WHERE 1 / d > 0) SELECT count(*) FROM walk";
    for (sql, expected) in [(all.as_str(), 8191), (joined.as_str(), 400), (unreached, 0)] {
        for hint in [String::new(), format!("/*+ disable_rules({RULE}) */")] {
            let found = single_integer(&client.query(&format!("{hint} {sql}")).await?)?;
            ensure!(found == expected, "{hint} {sql} gives {found}, not {expected}");
        }
    }
    Ok(())
}

async fn unused_columns_are_dropped_early(client: &Client) -> anyhow::Result<()> {
    let (sql, later) = ("SELECT sum(v) FROM fact", "optimize_projections");
    for (disabled, columns) in [(later.to_owned(), "[v]"), (format!("{later}, ancho_drop_unused_columns"), "[k, d, v]")]
    {
        let plan = plan(client, &disabled, sql).await?;
        ensure!(plan.contains(&format!("projection={columns}")), "{plan}");
    }
    Ok(())
}

/// `region` is the build side of a join.
async fn check_weight(client: &Client, region: &str, expected: i64) -> anyhow::Result<()> {
    let sql = format!("SELECT max(weight) FROM fact f JOIN (SELECT * FROM {region}) r ON f.d % 5 = r.r");
    let weight = single_integer(&client.query(&sql).await?)?;
    ensure!(weight == expected, "{sql} gives {weight}, not {expected}");
    Ok(())
}

async fn each_reader_sees_its_version(client: &Client) -> anyhow::Result<()> {
    check_weight(client, "region", 1).await?;
    let transaction = client.begin().await?;
    for weight in [2, 3] {
        transaction.update("UPDATE region SET weight = weight + 1").await?;
        check_weight(&transaction, "region", weight).await?;
        check_weight(client, "region", 1).await?;
    }
    transaction.commit().await?;
    check_weight(client, "region", 3).await?;
    check_weight(client, "region FOR VERSION AS OF 1", 1).await
}

#[test]
fn queries_get_the_stages_and_tasks_that_their_data_needs() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        small_tables_are_sent_once(&client).await?;
        stages_fit_their_data(&client).await?;
        buckets_need_no_shuffle(&client).await?;
        recursion_repeats_only_what_changes(&client).await?;
        unused_columns_are_dropped_early(&client).await?;
        each_reader_sees_its_version(&client).await?;
        cluster.stop().await?;
        Ok(())
    });
}
