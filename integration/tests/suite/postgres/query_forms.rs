//! Query forms that depend on the dialect or the transaction. The SQL corpus has the others.
use ancho_integration::{cluster::in_process::ClusterBuilder, run};

use super::{casts, catalog::expect, harness::connect};

const CASES: &[(&str, &str)] = &[
    ("SELECT generate_series(1, 3) * 2, unnest(ARRAY['a']) ORDER BY 1", "2|a 4|NULL 6|NULL"),
    ("SELECT * FROM generate_series(DATE '2024-01-01', DATE '2024-01-01', '1 day')", "2024-01-01 00:00:00+00"),
    ("SELECT (q.k).x, (q.k).n FROM (SELECT information_schema._pg_expandarray(ARRAY[7]) AS k) q", "7|1"),
    ("SELECT to_json(ARRAY['{}'::json]), '[\"a\"]'::jsonb ? lower('A')", "[{}]|t"),
    ("SELECT pg_typeof(a), b FROM generate_series(1, 1) a FULL JOIN unnest(ARRAY[1]) b ON a = b", "integer|1"),
    ("BEGIN; SELECT a FROM (SELECT 1 AS a) t FOR UPDATE; COMMIT", "1"),
    ("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT a FROM (SELECT 1 AS a) t FOR UPDATE", "1"),
    ("ROLLBACK", ""),
    ("SELECT j#>'{a}' FROM (SELECT '{\"a\": 1}'::json AS j) t", "1"),
    ("SELECT 1 AS x, q FROM (VALUES (5)) t(q) GROUP BY GROUPING SETS (1, 2) ORDER BY q", "NULL|5 1|NULL"),
    ("CREATE TABLE c (a INT, CONSTRAINT mine CHECK (a IS NOT NULL))", ""),
    ("ALTER TABLE c ALTER a DROP NOT NULL", ""),
    ("INSERT INTO c VALUES (NULL)", "23514"),
    ("CREATE TABLE few (interval pg_catalog.int4, b INT DEFAULT 7, c CHARACTER)", ""),
    (
        "INSERT INTO few VALUES (1); INSERT INTO few SELECT 2, 3; INSERT INTO few SELECT * FROM generate_series(3, 3)",
        "",
    ),
    ("INSERT INTO few (interval, b) VALUES (1)", "42601"),
    ("SELECT interval + 1, b, c FROM ONLY few ORDER BY interval * 2", "2|7|NULL 3|3|NULL 4|7|NULL"),
    ("SELECT current_timestamp(0) = date_trunc('second', current_timestamp(0))", "t"),
    (
        "SELECT count(*) OVER (ORDER BY DATE '2024-01-01' + b RANGE CAST('4 days' AS INTERVAL) PRECEDING) FROM few ORDER BY 1",
        "1 3 3",
    ),
    // The released results.
    ("SET dialect = 'ancho'", ""),
    ("INSERT INTO few VALUES (1)", "42601"),
    ("SELECT generate_series(1, 3)", "{1,2,3}"),
    ("SELECT g, value, localtime FROM (SELECT 5 AS g, 6 AS localtime) t, generate_series(1, 1) g", "5|1|6"),
    ("SELECT to_json(ARRAY['{}'::json])", "[{}]"),
    ("SELECT character varying, 2::character varying FROM (SELECT 1 AS character) t", "1|2"),
    ("SELECT n#>'[a' FROM (SELECT 'z' AS n#) t", "t"),
    ("SELECT 1 AS current_schema, current_schema + 1", "1|2"),
    ("SELECT '2020-01-05 10:00'::timestamp(0) - '2020-01-05 09:59:59.5'", "00:00:00.5"),
    ("SELECT ARRAY(SELECT 1 AS x UNION ALL SELECT 2 ORDER BY -x)", "0A000"),
    ("SELECT count(*) FROM generate_series(1, 3) b JOIN few USING (b)", "1"),
    ("SELECT sum AS s, s + 1 FROM (SELECT sum(g) FROM generate_series(1, 3) g) q", "6|7"),
    ("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT substring('abc' FROM 1 FOR no) FROM (SELECT 2 AS no) t", "ab"),
];

#[test]
fn forms_follow_the_dialect_and_the_isolation_level() {
    run(async {
        let cluster = ClusterBuilder::default().start().await?;
        casts::try_cast_reads_what_cast_reads(&connect(&cluster.postgres_url()).await?).await?;
        expect(&connect(&cluster.postgres_url()).await?, CASES).await
    });
}
