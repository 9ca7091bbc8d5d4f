//! `SHOW CREATE TABLE` gives a statement that creates the same table.
use std::fs;

use ancho_core::error::ErrorKind;
use ancho_integration::{Client, client::first_column, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

/// Statements as they are shown.
const TABLES: &[(&str, &str)] = &[
    ("t", "CREATE TABLE t (\n  k BIGINT\n)"),
    (
        "orders",
        "CREATE TABLE orders (\n  k BIGINT NOT NULL,\n  d DATE NOT NULL,\n  a INT,\n  b VARCHAR,\n  PRIMARY KEY (k, d)\n)\n\
         WITH (cayenne_compression_strategy = 'zstd', indexes = 'a, (b, k)', replicas = '2')\n\
         PARTITION BY (bucket(4, k), year(d))\nCLUSTER BY (a, b)",
    ),
    (
        "kinds",
        "CREATE TABLE kinds (\n  a BOOLEAN,\n  b TINYINT,\n  c SMALLINT UNSIGNED,\n  d REAL,\n  e DOUBLE,\n  \
         f DECIMAL(12, 3),\n  g BYTEA,\n  h TIME,\n  i TIMESTAMP(3),\n  j TIMESTAMP(9) WITH TIME ZONE,\n  k INT[][],\n  \
         l STRUCT<x INT, \"Y\" STRUCT<z VARCHAR> >[],\n  m ARROW('LargeUtf8') NOT NULL,\n  \
         n ARROW('Timestamp(ms, \"Europe/Madrid\")')\n)",
    ),
    (
        r#""It's ""odd"".""#,
        "CREATE TABLE \"It's \"\"odd\"\".\" (\n  \"select\" INT NOT NULL,\n  \"Größe it's\" INT,\n  \
         PRIMARY KEY (\"select\")\n)\nWITH (sort_columns = 'Größe it''s')\nPARTITION BY (bucket(2, \"select\"))",
    ),
];

async fn shown(client: &Client, table: &str) -> anyhow::Result<String> {
    first_column(&client.query(&format!("SHOW CREATE TABLE {table}")).await?)?.pop().context("a row")
}

/// Drops a table and creates it from what was shown, which is returned.
async fn round_trip(client: &Client, table: &str) -> anyhow::Result<String> {
    let types = format!(
        "SELECT replace(data_type, 'Utf8View', 'Utf8') || is_nullable \
         FROM information_schema.columns WHERE table_name = '{table}'"
    );
    let (text, before) = (shown(client, table).await?, first_column(&client.query(&types).await?)?);
    client.update(&format!("DROP TABLE {table}")).await?;
    client.update(&text).await.with_context(|| text.clone())?;
    let after = first_column(&client.query(&types).await?)?;
    ensure!(!before.is_empty() && after == before && text.ends_with(&shown(client, table).await?), "{text}");
    Ok(text)
}

#[test]
fn o13_what_is_shown_creates_the_same_table() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        for (table, statement) in TABLES {
            client.update(statement).await.context(*statement)?;
            let text = shown(&client, table).await?;
            ensure!(text == *statement, "{text}\ninstead of\n{statement}");
        }
        client.update("ALTER TABLE orders RENAME COLUMN a TO renamed").await?;
        ensure!(round_trip(&client, "orders").await?.contains("CLUSTER BY (renamed, b)"));
        client
            .update("CREATE TABLE made AS SELECT arrow_cast('x', 'Dictionary(Int32, Utf8)') AS s, [1.5] AS l")
            .await?;
        round_trip(&client, "made").await?;

        let dir = tempfile::tempdir()?;
        let source = dir.path().join("loaded.csv");
        fs::write(&source, "k,s\n1,one\n")?;
        let dataset = format!("from: 'file://{}', name: loaded, acceleration: {{enabled: true}}", source.display());
        client.apply(&format!("datasets: [{{{dataset}}}]")).await?;
        let text = round_trip(&client, "loaded").await?;
        ensure!(
            text.starts_with("-- A dataset from") && text.contains("loaded.csv") && text.contains("s VARCHAR"),
            "{text}"
        );

        ensure!(client.query("SHOW CREATE TABLE nothing").await.is_err_and(|f| f.kind() == ErrorKind::NotFound));
        let wrong = client.update("CREATE TABLE wrong (a ARROW('Nothing'))").await;
        ensure!(wrong.is_err_and(|f| f.kind() == ErrorKind::Invalid && f.error.message.contains("column a")));
        cluster.stop().await
    });
}
