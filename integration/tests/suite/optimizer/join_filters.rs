//! The keys of a join's build side keep rows from leaving the scan on its probe side.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SCAN, output_rows, plan};

const RULE: &str = "ancho_join_filters";
/// The semi joins that this rule adds may have filters of their own.
const ADDS_JOINS: &str = "ancho_push_keys_below_aggregates";

/// 20,000 facts, and 200 keys spread over their whole range: more than a dynamic filter lists.
const TABLES: [&str; 4] = [
    "CREATE TABLE fact (k BIGINT, d INT, far BIGINT, day DATE, v BIGINT) PARTITION BY (bucket(4, k))",
    "CREATE TABLE dim (k BIGINT, d INT, far BIGINT, day DATE) PARTITION BY (bucket(4, k))",
    "INSERT INTO fact SELECT value, value % 4000, value * 1000003, DATE '2000-01-01' + CAST(value % 4000 AS INT), value \
     FROM generate_series(1, 20000)",
    "INSERT INTO dim SELECT value * 97, value * 19, value * 97 * 1000003, DATE '2000-01-01' + CAST(value * 19 AS INT) \
     FROM generate_series(1, 200)",
];

const FILTERED: [(&str, &str); 8] = [
    ("bitmap", "dim m JOIN fact f ON m.d = f.d"),
    ("Bloom filter", "dim m JOIN fact f ON m.far = f.far"),
    ("NULLs would match", "dim m JOIN fact f ON m.d IS NOT DISTINCT FROM f.d"),
    ("dates", "dim m JOIN fact f ON m.day = f.day"),
    ("semi join", "fact WHERE d IN (SELECT d FROM dim)"),
    ("stacked joins", "dim m JOIN fact f ON m.d = f.d JOIN dim n ON n.k = f.k"),
    ("co-located", "dim m LEFT JOIN fact f ON m.k = f.k"),
    ("below an aggregate", "dim m LEFT JOIN (SELECT k, sum(v) AS v FROM fact GROUP BY k) f ON m.k = f.k"),
];

const UNFILTERED: [&str; 5] = [
    "dim m RIGHT JOIN fact f ON m.d = f.d",
    "dim m FULL JOIN fact f ON m.k = f.k",
    "fact WHERE d NOT IN (SELECT d FROM dim)",
    "dim m LEFT JOIN (SELECT k, sum(v) / sum(far) AS v FROM fact GROUP BY k) f ON m.k = f.k",
    "dim m LEFT JOIN (SELECT k, CAST(min(CAST(v AS TEXT)) AS INT) AS v FROM fact GROUP BY k) f ON m.k = f.k",
];

async fn check_filtered(client: &Client, case: &str, from: &str) -> anyhow::Result<()> {
    let sql = format!("SELECT count(*), sum(v) FROM {from}");
    let (with, without) = (output_rows(client, "", &sql, SCAN).await?, output_rows(client, RULE, &sql, SCAN).await?);
    ensure!(with < 2_500 && without > 15_000, "{case}: {with} rows leave the scans, and {without} without the rule");
    Ok(())
}

#[test]
fn join_keys_filter_the_probe_scan() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for statement in TABLES {
            client.update(statement).await?;
        }
        super::collect_statistics(&client).await?;
        for (case, from) in FILTERED {
            check_filtered(&client, case, from).await?;
        }
        for from in UNFILTERED {
            let plan = plan(&client, ADDS_JOINS, &format!("SELECT count(*), sum(v) FROM {from}")).await?;
            ensure!(!plan.contains("JoinKeysExec"), "{from}\n{plan}");
        }
        client.update("ALTER TABLE fact ALTER COLUMN d TYPE BIGINT").await?;
        super::collect_statistics(&client).await?;
        let sql = "SELECT count(*), sum(v) FROM dim m JOIN fact f ON m.d = f.d";
        let rows = output_rows(&client, "", sql, SCAN).await?;
        ensure!(rows < 2_500, "{rows} rows of a widened column leave the scans");
        client.update("INSERT INTO dim (k) VALUES (0)").await?;
        client.update("INSERT INTO fact (k, v) VALUES (0, -7)").await?;
        let sql = "SELECT min(v) FROM dim m JOIN fact f ON m.d IS NOT DISTINCT FROM f.d";
        ensure!(ancho_integration::client::single_integer(&client.query(sql).await?)? == -7, "NULL has no match");
        cluster.stop().await?;
        Ok(())
    });
}
