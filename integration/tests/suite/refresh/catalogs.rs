//! The spec's `catalogs`, and datasets outside of the schema `public`.
mod full;

use std::time::Duration;

use ancho_core::spec::ClusterSpec;
use ancho_integration::{
    Client, client::sorted_rows, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns, wait_until,
};
use anyhow::ensure;

const STATUS: &str = "SELECT table_name, status, refresh_mode FROM system.catalogs";

/// Waits until a query has these rows.
async fn expect(client: &Client, sql: &str, rows: &str) -> anyhow::Result<()> {
    wait_until(sql, Duration::from_secs(60), || async {
        let found = sorted_rows(&client.query(sql).await?)?;
        let found = Vec::from_iter(found.iter().map(|row| row.join(" "))).join(", ");
        ensure!(found == rows, "it gives {found}, not {rows}");
        Ok(Some(()))
    })
    .await
}

async fn slots(postgres: &Postgres) -> anyhow::Result<usize> {
    Ok(postgres.rows("TABLE pg_replication_slots").await?.len())
}

#[test]
fn one_entry_follows_a_database_and_touches_no_other_table() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        let tables = "CREATE SCHEMA sales; CREATE TABLE sales.t (id int PRIMARY KEY, words tsvector); \
                      CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT; \
                      CREATE TABLE sales.log AS SELECT 1 AS n; CREATE VIEW v AS TABLE t; CREATE TABLE bare (); \
                      CREATE TABLE late (id int PRIMARY KEY DEFERRABLE); \
                      CREATE TABLE mine (id int PRIMARY KEY); CREATE TABLE tmp_1 (id int PRIMARY KEY)";
        postgres.execute(tables).await?;
        client.update("CREATE TABLE mine AS SELECT 7 AS n").await?;
        let spec = format!(
            "catalogs: [{{from: pg, name: shop, exclude: ['tmp_*'], params: {}, acceleration: {{refresh_check_interval: 1s}}}}]",
            postgres.params()
        );
        for action in ["created", "unchanged"] {
            let actions = Vec::from_iter(client.apply(&spec).await?.into_iter().map(|change| change.action));
            ensure!(actions == [action; 4], "{actions:?}");
        }
        let status = "bare Skipped NULL, late Ready full, mine Skipped NULL, sales.log Ready full, \
                      sales.t Ready changes, t Ready changes";
        expect(&client, STATUS, status).await?;
        let remedy = "SELECT remedy FROM system.catalogs WHERE refresh_mode = 'full'";
        expect(&client, remedy, "ALTER TABLE sales.log REPLICA IDENTITY FULL;, NULL").await?;
        ensure!(slots(&postgres).await? == 1);

        postgres
            .execute("INSERT INTO t VALUES (1); INSERT INTO sales.t VALUES (2, 'a'); UPDATE sales.log SET n = 3")
            .await?;
        client.update("CREATE VIEW v AS SELECT a.id, words, n FROM t a, shop.sales.t b, sales.log").await?;
        expect(&client, "SELECT * FROM v", "1 'a' 3").await?;

        client.action("ancho.unfollow", r#"{"name": "shop"}"#).await?;
        ensure!(slots(&postgres).await? == 0);
        expect(&client, "SELECT * FROM shop.public.t", "1").await?;
        client.action("ancho.unfollow", r#"{"name": "shop", "drop": true}"#).await?;
        expect(&client, "SELECT table_name, rows FROM system.tables", "mine 1").await?;
        cluster.stop().await
    });
}

#[test]
fn specs_take_merge_keys_dotted_names_and_spaced_references() {
    let yaml = "datasets:
      - &a {name: public.a, from: 'postgres:a', params: {pg_connection_string: 'postgres://u:${ secrets:P }@h/d'}}
      - &b {<<: *a, name: s.b}
      - {<<: [*b], name: s.c, acceleration: {refresh_sql: 'SELECT * FROM s.c WHERE s.c.n > 0'}}";
    let datasets = ClusterSpec::parse(yaml).unwrap().datasets;
    assert_eq!(Vec::from_iter(datasets.iter().map(|dataset| dataset.name.as_str())), ["a", "s.b", "s.c"]);
    assert_eq!(datasets[2].source, datasets[0].source);

    for (yaml, path) in [
        ("datasets: [{name: a, from: 'postgres:a'}, {name: public.a, from: 'postgres:a'}]", "datasets[1].name"),
        ("datasets: [{name: pinned.a, from: 'postgres:a'}]", "datasets[0].name"),
        ("datasets: [{<<: 1}]", ""),
        ("catalogs: [{from: pg}]", "catalogs[0].name"),
        ("catalogs: [{from: pg, name: a}, {from: mysql, name: a}]", "catalogs[1].name"),
        ("catalogs: [{from: 'postgres://u:sesame@h/d', name: a}]", "catalogs[0].from"),
        ("catalogs: [{from: pg, name: a, schema: system}]", "catalogs[0].schema"),
        ("catalogs: [{from: pg, name: a, include: ['[a']}]", "catalogs[0].include[0]"),
        ("catalogs: [{from: pg, name: a, acceleration: {primary_key: id}}]", "catalogs[0].acceleration.primary_key"),
        (
            "catalogs: [{from: pg, name: a, params: {pg_connection_string: 'postgres://u:sesame@h/d'}}]",
            "catalogs[0].params.pg_connection_string",
        ),
    ] {
        let problems = ClusterSpec::parse(yaml).expect_err(yaml);
        assert!(problems.len() == 1 && problems[0].path == path, "{yaml}: {problems:?}");
        assert!(!problems[0].message.contains("sesame"), "{problems:?}");
    }
}
