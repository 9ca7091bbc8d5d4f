//! Joins run in the cheapest order and build on their smaller side, however a query is written.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

use super::{JOIN, analyzed, metric_in, output_rows, plan};

/// Filters from a later join would hide a bad order.
const NO_FILTERS: &str = "ancho_push_dynamic_filters, ancho_join_filters";

/// `fact` has 20,000 rows, `half` every second of its IDs, and `dim` 100 rows.
async fn load(client: &Client) -> anyhow::Result<()> {
    let name = "'n' || CAST(value % 100 AS VARCHAR)";
    for statement in [
        "CREATE TABLE fact (id BIGINT, a BIGINT, b BIGINT, c BIGINT, tag VARCHAR) PARTITION BY (bucket(4, id))",
        "CREATE TABLE half (id BIGINT) PARTITION BY (bucket(4, id))",
        "CREATE TABLE dim (k BIGINT, name VARCHAR)",
        &format!(
            "INSERT INTO fact SELECT value, value % 97, value % 89, value % 100, {name} FROM range(20000) AS r(value)"
        ),
        "INSERT INTO half SELECT value * 2 FROM range(10000) AS r(value)",
        &format!("INSERT INTO dim SELECT value, {name} FROM range(100) AS r(value)"),
    ] {
        client.update(statement).await?;
    }
    super::collect_statistics(client).await
}

async fn the_selective_dimension_is_joined_first(client: &Client) -> anyhow::Result<()> {
    let last = "SELECT f.id, x.name, y.name AS other FROM fact f JOIN dim x ON f.a = x.k JOIN dim y ON f.b = y.k \
                JOIN dim z ON f.c = z.k WHERE z.name = 'n7'";
    let nested = "SELECT v.* FROM (SELECT f.id, f.c, x.name, y.name AS other FROM dim y, fact f, dim x \
                  WHERE f.a = x.k AND f.b = y.k) v JOIN dim z ON v.c = z.k WHERE z.name = 'n7'";
    for sql in [last, nested] {
        let ordered = output_rows(client, NO_FILTERS, sql, JOIN).await?;
        let written = output_rows(client, &format!("{NO_FILTERS}, ancho_join_order"), sql, JOIN).await?;
        ensure!(ordered == 600 && written > 30_000, "{sql}: {ordered} rows, and {written} as written");
    }
    Ok(())
}

async fn the_smaller_input_is_the_build_side(client: &Client) -> anyhow::Result<()> {
    // DataFusion takes any filter on text to keep a fifth. A broadcast is built once on each executor.
    for (condition, rows) in [("f.tag = 'n8'", 200..=400), ("f.tag <> 'n8'", 9_900..=20_100)] {
        let sql = format!("SELECT f.id FROM half h JOIN fact f ON h.id = f.id WHERE {condition}");
        let built = metric_in(&plan(client, "", &sql).await?, JOIN, "build_input_rows")?;
        ensure!(rows.contains(&built), "{sql}: {built} rows");
    }
    Ok(())
}

async fn true_rows_stand_beside_the_estimates(client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT f.id FROM fact f JOIN half h ON f.id = h.id JOIN dim z ON f.c = z.k WHERE z.name = 'n7'";
    let text = analyzed(client, NO_FILTERS, sql, "join_estimates").await?;
    let figures = |line: &str| -> Option<(u64, u64)> {
        let (estimated, actual) = line.split_once("estimated_rows=")?.1.split_once(", actual_rows=")?;
        estimated.parse().ok().zip(actual.parse().ok())
    };
    let joins: Vec<(u64, u64)> = text.lines().map(figures).collect::<Option<_>>().with_context(|| text.clone())?;
    // The dimension keeps odd IDs only, which no estimate foresees.
    ensure!(matches!(joins[..], [(20..=1000, 0), (50..=1000, 200)]), "{text}");
    Ok(())
}

async fn keys_of_using_are_shown_by_their_names(client: &Client) -> anyhow::Result<()> {
    let sql = "WITH w AS (SELECT a, count(*) c FROM fact GROUP BY a) SELECT * FROM w x JOIN w y USING (c)";
    for row in ["join_estimates", "distributed_plan_with_metrics"] {
        let text = analyzed(client, "", sql, row).await?;
        ensure!(text.contains("Join") && !text.contains('\u{2063}') && !text.contains("cU1"), "{text}");
    }
    Ok(())
}

#[test]
fn joins_follow_the_estimates() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        load(&client).await?;
        the_selective_dimension_is_joined_first(&client).await?;
        the_smaller_input_is_the_build_side(&client).await?;
        true_rows_stand_beside_the_estimates(&client).await?;
        keys_of_using_are_shown_by_their_names(&client).await?;
        cluster.stop().await
    });
}
