//! Datasets over queries. `postgres/materialized.sql` compares the statements with PostgreSQL's.
use std::{fs, path::Path, time::Duration};

use ancho_integration::{
    Client,
    client::first_column,
    cluster::in_process::{Cluster, ClusterBuilder},
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    loads::{becomes, is},
    scheduling::http,
};

/// A diamond below `base`, with every child before its parents.
fn diamond(dir: &Path) -> String {
    format!(
        "views:
  - {{name: joined, sql: 'SELECT sum(c.v) AS a, sum(d.v) AS b FROM child c JOIN doubled d USING (k)', acceleration: {{enabled: true}}}}
  - {{name: doubled, sql: 'SELECT k, 2 * v AS v FROM plain;', acceleration: {{partition_by: ['bucket(2, k)']}}}}
  - {{name: plain, sql: 'SELECT k, v FROM base'}}
datasets:
  - {{name: child, from: 'localpod:base', acceleration: {{indexes: {{k: enabled}}, refresh_sql: 'SELECT * FROM child WHERE k > 0'}}}}
  - {{name: base, from: 'file://{}/a.csv', acceleration: {{refresh_check_interval: 1h}}}}",
        dir.display()
    )
}

async fn actions(client: &Client, spec: &str) -> Result<String> {
    let changes = client.apply(spec).await?;
    Ok(changes.iter().map(|change| format!("{} {}", change.table, change.action)).collect::<Vec<_>>().join(", "))
}

async fn refused(client: &Client, sql: &str, words: &str) -> Result<()> {
    let outcome = format!("{:?}", client.update(sql).await);
    ensure!(outcome.contains(words), "{sql}: {outcome}");
    Ok(())
}

async fn children_follow_their_parents(client: &Client) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (spec, file) = (diamond(dir.path()), dir.path().join("a.csv"));
    fs::write(&file, "k,v\n0,100\n1,1\n2,2\n")?;
    assert_eq!(
        actions(client, &spec).await?,
        "base created, child created, plain created, doubled created, joined created"
    );
    is(client, "SELECT a * 100 + b FROM joined", 306).await?;
    assert_eq!(actions(client, &spec).await?.matches("unchanged").count(), 5);
    let listed: Vec<Value> = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
    let next = &listed[0]["next_refresh"];
    ensure!(next.is_string() && listed.iter().all(|entry| entry["next_refresh"] == *next), "{listed:?}");

    fs::write(&file, "k,v\n1,4\n3,5\n")?;
    client.action("ancho.refresh", r#"{"table": "base"}"#).await?;
    becomes(client, "SELECT a * 100 + b FROM joined", 918).await?;
    // One refresh, after both parents.
    is(client, "SELECT version FROM system.tables WHERE table_name = 'joined'", 2).await?;

    // A new copy of the parent, with another column.
    fs::write(&file, "k,v,w\n1,7,8\n")?;
    client.apply(&spec).await?;
    is(client, "SELECT a * 100 + w FROM joined, child", 708).await?;
    refused(client, "DELETE FROM doubled", "read-only").await
}

async fn bad_specs_change_nothing(client: &Client) -> Result<()> {
    client.update(r#"CREATE TABLE de (s TEXT COLLATE "de_DE")"#).await?;
    for (spec, words) in [
        ("{views: [{name: x, sql: SELECT * FROM y}], datasets: [{name: y, from: 'localpod:x'}]}", "y -> x -> y"),
        ("datasets: [{name: base, from: 'localpod:child', acceleration: {}}]", "base -> child -> base"),
        ("views: [{name: x, sql: 'SELECT 1; DROP TABLE base'}]", "one query"),
        ("views: [{name: x, sql: SELECT 1}, {name: x, sql: SELECT 2}]", "also the name"),
        ("views: [{name: x, sql: 'SELECT k, k FROM base', acceleration: {}}]", "more than once"),
        ("datasets: [{name: x, from: 'localpod:nothing', acceleration: {}}]", "nothing"),
        ("views: [{name: x, sql: SELECT s FROM de, acceleration: {}}]", "write COLLATE"),
        ("datasets: [{name: x, from: 'localpod:de', acceleration: {}}]", "write COLLATE"),
        ("views: [{name: fixed, sql: SELECT 1, acceleration: {}}]", "is a materialized view"),
    ] {
        let outcome = client.apply(spec).await;
        ensure!(outcome.is_err() && format!("{outcome:?}").contains(words), "{spec}: {outcome:?}");
    }
    client.update("DROP TABLE de").await?;
    is(client, "SELECT count(*) FROM information_schema.tables WHERE table_name IN ('x', 'y')", 0).await
}

async fn materialized_views_refresh_as_their_options_say(client: &Client) -> Result<()> {
    for sql in [
        "CREATE TABLE t AS SELECT 1 AS k",
        "CREATE MATERIALIZED VIEW fixed AS SELECT count(*) AS n FROM t",
        "CREATE MATERIALIZED VIEW live WITH (refresh_on_change = true) AS SELECT sum(6 % k) AS n FROM t",
        "CREATE MATERIALIZED VIEW timed WITH (refresh_check_interval = '500ms', refresh_mode = 'append', time_column = 'k') AS SELECT k FROM t",
        "INSERT INTO t VALUES (0), (4)",
    ] {
        client.update(sql).await?;
    }
    becomes(client, "SELECT sum(k) FROM timed", 5).await?;
    client.update("DROP MATERIALIZED VIEW timed").await?;
    // Without a key, a group that grows would be appended a second time.
    let counts = |key: &str, query: &str| {
        format!("CREATE MATERIALIZED VIEW counts WITH (refresh_mode = 'append', time_column = 'k'{key}) AS {query}")
    };
    let grouped = "SELECT k, count(*) AS n FROM t GROUP BY k";
    for query in [
        grouped,
        "SELECT k, count(*) OVER (PARTITION BY k) AS n FROM t",
        "SELECT k, (SELECT count(*) FROM t) AS n FROM t",
        "SELECT k, k IN (SELECT k + 1 FROM t) AS n FROM t",
        "SELECT a.k, b.k AS n FROM t a LEFT JOIN t b ON b.k = a.k + 1",
        "SELECT a.k, b.k AS n FROM t a ASOF JOIN t b ON a.k > b.k",
        "SELECT k FROM t ORDER BY k DESC LIMIT 1",
        "SELECT k FROM t a WHERE NOT EXISTS (SELECT 1 FROM t b WHERE b.k > a.k)",
        "SELECT k FROM t WHERE k NOT IN (SELECT k + 1 FROM t)",
        "SELECT k FROM t WHERE k IN (SELECT max(k) FROM t)",
        "SELECT k FROM t EXCEPT SELECT k + 1 FROM t",
        "SELECT k, now() AS n FROM t",
        "SELECT * FROM (SELECT k, random() + 1 AS n FROM t) r",
    ] {
        refused(client, &counts("", query), "set primary_key").await?;
    }
    let monotone = "SELECT DISTINCT a.k FROM t a JOIN t b ON a.k = b.k WHERE a.k IN (SELECT k FROM t)";
    client.update(&counts("", monotone)).await?;
    client.update("DROP MATERIALIZED VIEW counts").await?;
    // So would one of a stored view, however far below.
    client.update(&format!("CREATE MATERIALIZED VIEW sums AS {grouped}")).await?;
    client.update("CREATE VIEW of_sums AS SELECT * FROM sums").await?;
    client.update("CREATE MATERIALIZED VIEW above AS SELECT * FROM of_sums").await?;
    for input in ["sums", "of_sums", "above"] {
        refused(client, &counts("", &format!("SELECT k, n FROM {input}")), "the rows of sums").await?;
    }
    for query in [grouped, "SELECT k, n FROM above"] {
        client.update(&counts(", primary_key = 'k'", query)).await?;
        client.update("DROP MATERIALIZED VIEW counts").await?;
    }
    client.update("DROP MATERIALIZED VIEW sums CASCADE").await?;
    // In the mode `full` a key is a constraint, unless a version column chooses among its rows.
    let keyed = |more: &str| {
        format!("CREATE OR REPLACE MATERIALIZED VIEW keyed WITH (primary_key = 'id'{more}) AS SELECT * FROM src")
    };
    client.update("CREATE TABLE src AS SELECT 1 AS id, 10 AS v").await?;
    client.update(&keyed("")).await?;
    client.update("INSERT INTO src VALUES (1, 20)").await?;
    for sql in [keyed("").as_str(), "REFRESH MATERIALIZED VIEW keyed"] {
        refused(client, sql, "Choose among the query's rows").await?;
        is(client, "SELECT sum(v) FROM keyed", 10).await?;
    }
    client.update(&keyed(", time_column = 'v'")).await?;
    is(client, "SELECT sum(v) FROM keyed", 20).await?;
    client.update("DROP TABLE src CASCADE").await?;
    // A failure keeps the rows, and the next change ends it.
    becomes(client, "SELECT count(*) FROM system.refreshes WHERE table_name = 'live' AND status = 'failed'", 1).await?;
    is(client, "SELECT n FROM live", 0).await?;
    client.update("DELETE FROM t WHERE k = 0").await?;
    becomes(client, "SELECT n FROM live", 2).await?;
    is(client, "SELECT n FROM fixed", 1).await?;
    client.action("ancho.refresh", r#"{"table": "fixed"}"#).await?;

    let shown = first_column(&client.query("SHOW CREATE VIEW live").await?)?.remove(0);
    client.update(&shown.replace("CREATE", "CREATE OR REPLACE").replace('6', "7")).await?;
    is(client, "SELECT n FROM live", 3).await?;
    for (sql, words) in [
        ("CREATE OR REPLACE MATERIALIZED VIEW fixed AS SELECT 1 % (k - 1) AS n FROM t", "zero"),
        ("CREATE OR REPLACE MATERIALIZED VIEW fixed AS SELECT * FROM fixed", "fixed -> fixed"),
        ("CREATE OR REPLACE MATERIALIZED VIEW t AS SELECT 1", "not a materialized view"),
        ("CREATE MATERIALIZED VIEW x WITH (refresh_cron = 'often') AS SELECT 1", "option refresh_cron"),
        ("ALTER MATERIALIZED VIEW fixed RENAME TO \"a.b\"", "dot"),
        ("DROP TABLE t RESTRICT", "fixed depends on it"),
    ] {
        refused(client, sql, words).await?;
    }
    client.update("ALTER TABLE t RENAME TO u").await?;
    client.update("REFRESH MATERIALIZED VIEW fixed").await?;
    is(client, "SELECT n FROM fixed", 2).await
}

async fn lost_views_do_not_count_for_readiness(cluster: &mut Cluster) -> Result<()> {
    let (client, at) = (&cluster.client()?, cluster.http_address().context("no HTTP")?);
    client.update("DROP TABLE u, joined, doubled, child, base").await?;
    while !cluster.executors().is_empty() {
        cluster.stop_executor(0).await;
    }
    wait_until("the views are not served", Duration::from_secs(30), || async move {
        let listed: Vec<Value> = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
        Ok(listed.iter().all(|view| view["ready"] == false).then_some(()))
    })
    .await?;
    let (_, probe) = http(&at, "GET", "/v1/ready", "").await?;
    assert_eq!(probe["reasons"], json!(["no executor is up"]));
    Ok(())
}

#[test]
fn datasets_over_queries_are_loaded_and_refreshed_in_order() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ClusterBuilder::default().start().await?;
        let client = cluster.client()?;
        children_follow_their_parents(&client).await?;
        materialized_views_refresh_as_their_options_say(&client).await?;
        bad_specs_change_nothing(&client).await?;
        lost_views_do_not_count_for_readiness(&mut cluster).await?;
        cluster.stop().await
    });
}

mod full {
    use super::*;
    use crate::loading::integer;

    #[test]
    fn views_keep_up_with_constant_writes_on_one_snapshot_and_after_a_restart() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = ClusterBuilder::default().start().await?;
            for sql in ["CREATE TABLE a (v BIGINT)", "CREATE TABLE b (v BIGINT)"] {
                cluster.client()?.update(sql).await?;
            }
            let spec = "views:
  - {name: pair, sql: 'SELECT (SELECT count(*) FROM a) AS x, (SELECT count(*) FROM b) AS y', acceleration: {}}
datasets: [{name: below, from: 'localpod:pair', acceleration: {}}]";
            cluster.client()?.apply(spec).await?;
            cluster.restart_schedulers(2).await?;
            let client = &cluster.client()?;
            wait_until("the grandchild is refreshed under writes", Duration::from_secs(60), || async move {
                let inside = client.begin().await?;
                inside.update("INSERT INTO a VALUES (1)").await?;
                inside.update("INSERT INTO b VALUES (1)").await?;
                inside.commit().await?;
                assert_eq!(integer(client, "SELECT x - y FROM below").await?, 0);
                let version = integer(client, "SELECT version FROM system.tables WHERE table_name = 'below'").await?;
                Ok((version > 3).then_some(()))
            })
            .await?;
            becomes(client, "SELECT x - (SELECT count(*) FROM a) FROM below", 0).await?;
            cluster.stop().await
        });
    }
}
