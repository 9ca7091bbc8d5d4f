//! `pg_catalog` and `information_schema`. The tests in `full` compare them with PostgreSQL's.
use ancho_integration::{cluster::in_process::ClusterBuilder, run};
use anyhow::{Result, ensure};
use tokio_postgres::Client;

use super::harness::{connect, rows};

const LAYOUTS: &str = include_str!("../../../../scheduler/planner/src/catalog/postgres/layouts.txt");

/// Each statement with its rows, or its SQLSTATE.
pub(super) async fn expect(client: &Client, cases: &[(&str, &str)]) -> Result<()> {
    let mut wrong = Vec::new();
    for (sql, expected) in cases {
        match rows(client, sql).await {
            Ok(found) if found.join(" ") == *expected => {}
            Err(error) if error.code().is_some_and(|state| state.code() == *expected) => {}
            other => wrong.push(format!("{sql}: {other:?}, not {expected}")),
        }
    }
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

const COLUMNS: &str = "SELECT data_type, is_nullable, numeric_precision FROM information_schema.columns \
                       WHERE table_name = 't' ORDER BY ordinal_position";

const IN_POSTGRESQL: &[(&str, &str)] = &[
    ("CREATE TABLE t (id BIGINT PRIMARY KEY, name TEXT, x DOUBLE PRECISION) PARTITION BY (bucket(4, id))", ""),
    ("INSERT INTO t VALUES (1, 't', 0), (2, 'later', 0), (3, 'pg_class', 0)", ""),
    (COLUMNS, "bigint|NO|64 text|YES|NULL double precision|YES|53"),
    ("DESCRIBE t", "id|bigint|NO name|text|YES x|double precision|YES"),
    ("SELECT version() LIKE 'PostgreSQL 15.%'", "t"),
    (
        "SELECT indexrelid::pg_catalog.regclass, indkey, indkey[0] FROM pg_index WHERE indrelid = 't'::regclass",
        "t_pkey|1|1",
    ),
    ("SELECT relname FROM pg_class WHERE relname OPERATOR(pg_catalog.~) '^t$' COLLATE pg_catalog.default", "t"),
    ("SELECT 'later'::regclass", "42P01"),
    ("DELETE FROM pg_class", "42000"),
    ("CREATE TABLE leak (v TEXT DEFAULT pg_get_viewdef(1))", "42000"),
    ("CREATE TABLE copied AS SELECT 't'::regclass AS r; SELECT r FROM copied", "t"),
    ("SELECT pg_typeof(1), pg_typeof('1'::json), pg_typeof(max(id)) FROM t", "integer|json|bigint"),
    // Over stored rows, and not from a cached plan.
    ("SELECT id FROM t WHERE to_regclass(name) IS NOT NULL ORDER BY id", "1 3"),
    ("CREATE VIEW later AS SELECT relname FROM pg_class WHERE pg_table_is_visible(oid)", ""),
    ("SELECT id FROM t WHERE to_regclass(name) IS NOT NULL ORDER BY id", "1 2 3"),
    ("SELECT count(*) FROM t JOIN later ON name = relname", "3"),
    ("BEGIN; CREATE TABLE undone (a INT); SELECT to_regclass('undone'); ROLLBACK", "undone"),
    ("SELECT to_regclass('undone')", "NULL"),
    ("CREATE TEMP TABLE mine (a INT)", ""),
    ("SELECT relname, relpersistence FROM pg_class WHERE relnamespace = pg_my_temp_schema()", "mine|t"),
];

const IN_ANCHO: &[(&str, &str)] = &[
    ("SET dialect = 'ancho'", ""),
    (COLUMNS, "Int64|YES|NULL Utf8View|YES|NULL Float64|YES|24"),
    ("SELECT version() LIKE 'Ancho %', current_schema", "t|public"),
    ("SELECT DISTINCT table_schema FROM information_schema.tables ORDER BY 1", "information_schema public system"),
    (
        "SELECT data_type FROM information_schema.key_column_usage JOIN information_schema.columns USING (table_name, column_name)",
        "Int64",
    ),
    ("SELECT relname FROM pg_class WHERE relname IN ('t', 'mine')", "t"),
    ("CREATE TABLE pg_am AS SELECT 7 AS current_schema", ""),
    ("SELECT current_schema FROM pg_am", "7"),
];

#[test]
fn the_catalog_follows_the_state_and_the_dialect() {
    run(async {
        let cluster = ClusterBuilder::default().start().await?;
        let (client, other) = (connect(&cluster.postgres_url()).await?, connect(&cluster.postgres_url()).await?);
        expect(&client, IN_POSTGRESQL).await?;
        expect(&other, IN_ANCHO).await?;
        for layout in LAYOUTS.trim_end().split_terminator(';') {
            let name = layout.split_whitespace().take(2).collect::<Vec<_>>().join(".");
            rows(&client, &format!("SELECT * FROM {name} LIMIT 1")).await?;
        }
        let oids = "SELECT oid, conrelid, conindid FROM pg_constraint";
        let before = rows(&client, oids).await?;
        assert_eq!(before.len(), 1);
        rows(&client, "ALTER TABLE t RENAME TO u").await?;
        assert_eq!(rows(&other, oids).await?, before);
        cluster.stop().await
    });
}

mod full {
    use super::{super::harness::compare_client, run};

    #[test]
    fn psql() {
        run(compare_client("psql_client"));
    }

    #[test]
    fn sqlalchemy_and_pandas() {
        run(compare_client("sqlalchemy_client"));
    }
}
