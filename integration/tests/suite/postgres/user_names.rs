//! Users' names that PostgreSQL's forms must not capture in the dialect `ancho`. The results are those of 5bc81ce6.
use ancho_integration::{cluster::in_process::ClusterBuilder, run};

use super::{catalog::expect, harness::connect};

const CASES: &[(&str, &str)] = &[
    ("SET dialect = 'ancho'", ""),
    ("CREATE SCHEMA pg_catalog", ""),
    ("CREATE TABLE pg_catalog.name (id INT PRIMARY KEY, character TEXT)", ""),
    ("INSERT INTO pg_catalog.name (id, character) VALUES (1, 'a')", ""),
    ("SELECT z, pg_catalog.name.character FROM (SELECT 2 AS z) a, pg_catalog.name", "2|a"),
    ("CREATE INDEX i ON pg_catalog.name (character)", ""),
    ("COMMENT ON COLUMN pg_catalog.name.id IS 'x'", ""),
    ("SELECT pg_catalog.text 'x' FROM (SELECT 1 AS text) pg_catalog, (SELECT 2 AS text) b", "1"),
    ("WITH pg_index AS (SELECT [5, 6] AS indkey) SELECT indkey[1], indkey::text AS t FROM pg_index", "5|[5, 6]"),
    ("WITH pg_class AS (SELECT 1 AS oid, 2 AS name) SELECT oid, name FROM pg_class", "1|2"),
    ("WITH only AS (SELECT 1 AS a) SELECT * FROM only t", "1"),
    ("WITH character (a) AS (SELECT 1) SELECT * FROM (character varying)", "1"),
    ("SELECT 1 AS x |> SELECT x AS current_role |> SELECT current_role", "1"),
    ("SELECT a + 1 AS t, to_json(t) FROM (SELECT 1 AS a) t", "2|2"),
    ("SELECT 5 AS g, g + 1 FROM generate_series(1, 1) g", "5|6"),
    (r#"SELECT "Utf8(""20200103"")" FROM (SELECT '20200103'::date)"#, "2020-01-03"),
];

#[test]
fn names_of_users_keep_their_released_meaning() {
    run(async {
        let cluster = ClusterBuilder::default().start().await?;
        expect(&connect(&cluster.postgres_url()).await?, CASES).await
    });
}
