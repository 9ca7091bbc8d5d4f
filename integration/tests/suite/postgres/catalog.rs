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
    (
        "SELECT ('{int,text}'::regtype[])[2], unnest('{pg_class}'::regclass[]), ARRAY['pg_class'::regclass], ('{int}'::regtype[])[1]::oid",
        "text|pg_class|{pg_class}|23",
    ),
    ("SELECT array_agg(e), max(e::text) FROM unnest('{int8}'::regtype[]) e", "{bigint}|bigint"),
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
    (COLUMNS, "Int64|NO|NULL Utf8View|YES|NULL Float64|YES|24"),
    ("DESCRIBE t", "id|Int64|NO name|Utf8View|YES x|Float64|YES"),
    ("CREATE TABLE docs (doc JSON, id UUID PRIMARY KEY)", ""),
    ("DESCRIBE docs", "doc|JSON|YES id|UUID|NO"),
    ("DROP TABLE docs", ""),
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

/// Statements, and the stored column that RowDescription names for each of their columns.
const ORIGINS: &[(&str, &str)] = &[
    ("SELECT z, k AS renamed, s, c, j, k + 1, k::text FROM a", "a.z a.k a.s a.c a.j - -"),
    ("SELECT s, k FROM a WHERE k = $1", "a.s a.k"),
    ("SELECT s FROM a WHERE k = 1", "a.s"),
    ("SELECT $1, s FROM a ORDER BY z LIMIT 1", "- a.s"),
    ("SELECT * FROM (SELECT k FROM a) x LEFT JOIN other.b y ON x.k = y.n", "a.k other.b.n other.b.k"),
    ("SELECT k, n FROM a JOIN other.b USING (k)", "a.k other.b.n"),
    ("WITH w (x) AS (SELECT DISTINCT s FROM a) SELECT x, count(*), rank() OVER () FROM w GROUP BY x", "a.s - -"),
    ("SELECT k FROM (SELECT k + 1 AS k FROM a) a", "-"),
    ("SELECT k FROM a UNION ALL SELECT k FROM a", "-"),
    ("SELECT * FROM v, other.w x", "v.s v.one other.w.k"),
    ("INSERT INTO a (k) VALUES ($1) RETURNING s, k, 1", "a.s a.k -"),
    ("DELETE FROM other.b RETURNING *", "other.b.n other.b.k"),
];

async fn check_origins(client: &Client) -> Result<()> {
    let setup = "CREATE TABLE a (k INT PRIMARY KEY, s VARCHAR(9), z TIMESTAMPTZ, c CHAR(2), j JSONB); CREATE SCHEMA other; \
                 CREATE TABLE other.b (n INT, k INT); CREATE VIEW v AS SELECT s, 1 AS one FROM a; \
                 CREATE VIEW other.w AS SELECT k FROM a";
    client.batch_execute(setup).await?;
    let names =
        "SELECT attrelid, attnum, attrelid::regclass::text || '.' || attname FROM pg_attribute WHERE attrelid > 16383";
    let (names, mut wrong) = (rows(client, names).await?, Vec::new());
    for zone in ["UTC", "Asia/Tokyo"] {
        client.batch_execute(&format!("SET timezone = '{zone}'")).await?;
        for (sql, expected) in ORIGINS {
            let (statement, mut found) = (client.prepare(sql).await?, Vec::new());
            for column in statement.columns() {
                let key = column.table_oid().map(|table| format!("{table}|{}|", column.column_id().unwrap_or(0)));
                found.push(key.map_or("-", |key| names.iter().find_map(|name| name.strip_prefix(&key)).unwrap_or("?")));
            }
            if found.join(" ") != *expected {
                wrong.push(format!("{sql} in {zone}: {found:?}, not {expected}"));
            }
        }
    }
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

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
        check_origins(&client).await?;
        let flight = cluster.client()?;
        flight.update("SET dialect = 'postgresql'").await?;
        assert!(flight.query("SELECT k FROM a").await?.schema.metadata().is_empty());
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::postgres::Postgres;

    use super::{super::harness::compare_client, check_origins, connect, run};

    #[test]
    fn postgresql_names_the_same_origins() {
        run(async {
            let postgres = Postgres::start().await?;
            let client = connect(&format!("postgresql://postgres@127.0.0.1:{}", postgres.port())).await?;
            check_origins(&client).await
        });
    }

    #[test]
    fn psql() {
        run(compare_client("psql_client"));
    }

    #[test]
    fn sqlalchemy_and_pandas() {
        run(compare_client("sqlalchemy_client"));
    }
}
