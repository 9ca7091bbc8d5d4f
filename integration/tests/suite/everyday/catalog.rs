//! Views, functions, schemas, temporary tables, comments, the search path and the time zone.
//!
//! The values in the time zone's steps are those of DuckDB.
use ancho_integration::{
    client::{Client, first_column},
    cluster::in_process::ClusterBuilder,
    run, turns,
};
use anyhow::{Result, ensure};

use self::Step::{Fails, Gives, Runs};

/// A statement and what comes of it.
enum Step<'a> {
    Runs(&'a str),
    /// The values of the first column, joined by commas.
    Gives(&'a str, &'a str),
    /// A part of the error.
    Fails(&'a str, &'a str),
}

async fn values(client: &Client, sql: &str) -> Result<String> {
    Ok(first_column(&client.query(sql).await?)?.join(","))
}

async fn check(client: &Client, steps: &[Step<'_>]) -> Result<()> {
    let mut failures = Vec::new();
    for step in steps {
        let (Runs(sql) | Gives(sql, _) | Fails(sql, _)) = step;
        let outcome = match matches!(step, Gives(..)) || sql.starts_with("SELECT") {
            true => values(client, sql).await,
            false => client.update(sql).await.map(|rows| rows.to_string()).map_err(Into::into),
        };
        match (step, &outcome) {
            (Runs(_), Ok(_)) => {}
            (Gives(_, expected), Ok(found)) if found.as_str() == *expected => {}
            (Fails(_, part), Err(error)) if error.to_string().contains(*part) => {}
            _ => failures.push(format!("{sql}: {:?}", outcome.as_ref().map_err(ToString::to_string))),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

const TABLE: [Step<'static>; 2] = [
    Runs("CREATE TABLE t (k INT, s VARCHAR) PARTITION BY (bucket(2, k))"),
    Runs("INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'b')"),
];

#[test]
fn views_schemas_and_temporary_tables_resolve_names() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, other) = (cluster.client()?, cluster.client()?);
        check(&client, &TABLE).await?;
        let steps = [
            Runs("CREATE VIEW v (n) AS SELECT * FROM t WHERE k > 1"),
            Gives("SELECT sum(n) FROM v", "5"),
            Gives("WITH t AS (SELECT 100 AS k, 'x' AS s) SELECT sum(n) FROM v", "5"),
            Runs("CREATE OR REPLACE VIEW v (n) AS SELECT * FROM t"),
            Gives("SELECT sum(n) FROM v", "6"),
            Runs("CREATE SCHEMA sales"),
            Runs("SET search_path = sales, public"),
            Gives("SELECT sum(k) FROM t", "6"),
            Runs("CREATE TABLE t AS SELECT 10 AS k"),
            Gives("SELECT sum(k) FROM t", "10"),
            Runs("CREATE TEMP TABLE t AS SELECT 20 AS k"),
            Runs("UPDATE t SET k = k + 1"),
            Gives("SELECT sum(k) FROM t", "21"),
            Gives("SELECT sum(n) FROM v", "6"),
            Gives("SELECT current_schema() || current_database() || current_user", "salesanchoanonymous"),
            Fails("DROP SCHEMA sales", "not empty"),
        ];
        check(&client, &steps).await?;
        let steps = [
            Gives("SELECT sum(k) FROM t", "6"),
            Gives("SELECT k FROM sales.t", "10"),
            Gives(
                "SELECT table_schema FROM information_schema.tables WHERE table_name = 't' ORDER BY 1",
                "public,sales",
            ),
        ];
        check(&other, &steps).await?;
        cluster.stop().await
    });
}

#[test]
fn functions_outlast_a_restart_and_change_no_stored_row() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        check(&client, &TABLE).await?;
        let replace = "CREATE OR REPLACE FUNCTION twice(n INT) RETURNS INT RETURN 3 * n";
        let steps = [
            Runs("CREATE FUNCTION twice(n INT) RETURNS INT IMMUTABLE RETURN 2 * n"),
            Runs("CREATE FUNCTION quadruple(INT) RETURNS INT RETURN twice(twice($1))"),
            Runs("CREATE VIEW v AS SELECT quadruple(k) AS n FROM t"),
            Runs("CREATE MATERIALIZED VIEW m AS SELECT n FROM v"),
            Fails(replace, "m stores rows that function twice has computed"),
            Fails("CREATE OR REPLACE FUNCTION twice(n INT) RETURNS INT RETURN quadruple(n)", "would call itself"),
            Fails("CREATE FUNCTION twice(s TEXT) RETURNS INT RETURN 1", "overloading by type"),
            Fails("CREATE FUNCTION upper(a INT, b INT) RETURNS INT RETURN 1", "built-in"),
            Fails("CREATE FUNCTION try(a INT) RETURNS INT RETURN 1", "built-in"),
            Fails("CREATE FUNCTION f() RETURNS INT RETURN (SELECT max(k) FROM t)", "a subquery is not supported"),
            Fails("CREATE FUNCTION f() RETURNS INT LANGUAGE SQL AS 'SELECT k FROM t'", "one expression"),
            Fails("CREATE FUNCTION f() RETURNS INT RETURN unnest([1, 2])", "returns rows"),
            Fails("CREATE TABLE u (k INT DEFAULT twice(1))", "not supported in a default"),
            Fails("ALTER TABLE t ADD CHECK (twice(k) > 0)", "not supported in a default"),
        ];
        check(&client, &steps).await?;
        cluster.restart_schedulers(2).await?;
        let steps = [
            Runs("REFRESH MATERIALIZED VIEW m"),
            Gives("SELECT sum(n) FROM m", "24"),
            Gives(
                "SHOW CREATE FUNCTION twice",
                "CREATE OR REPLACE FUNCTION public.twice(n INT)\n RETURNS INT\n LANGUAGE sql\n IMMUTABLE\n\
                 AS $function$SELECT 2 * n$function$",
            ),
            Runs("DROP MATERIALIZED VIEW m"),
            Runs(replace),
            Gives("SELECT sum(n) FROM v", "54"),
            Runs("CREATE MATERIALIZED VIEW m AS SELECT twice(1) AS n"),
            Fails("DROP FUNCTION twice", "function quadruple depends on it"),
            Runs("DROP FUNCTION twice CASCADE"),
            Gives("SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'", "t"),
        ];
        check(&cluster.client()?, &steps).await?;
        cluster.stop().await
    });
}

/// The values are PostgreSQL's. DuckDB takes the earlier of two equal local times.
#[test]
fn days_can_be_added_across_changes_of_the_offset() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let steps = [
            // A column's own zone decides nothing.
            Runs(
                r#"CREATE TABLE eve AS
                   SELECT arrow_cast('2025-12-31T23:30:00Z', 'Timestamp(Microsecond, Some("Europe/Berlin"))') AS ts"#,
            ),
            Runs("DELETE FROM eve WHERE ts::date = '2026-01-01'"),
            Gives("SELECT ts::date FROM eve", "2025-12-31"),
            Runs("SET TIME ZONE 'Europe/Berlin'"),
            Runs("CREATE TABLE z (k INT, t TIMESTAMPTZ NOT NULL) PARTITION BY (bucket(2, k))"),
            Runs(
                "INSERT INTO z VALUES (1, '2024-03-30 02:30:00'), (2, '2024-03-30 12:00:00'), (3, '2024-10-26 02:30:00')",
            ),
            Runs("INSERT INTO z VALUES (4, '2024-10-27 02:45:00+02:00'), (5, '2024-10-28 02:30:00')"),
            Gives(
                "SELECT to_unixtime(t + INTERVAL '1 day') FROM z WHERE k < 4 ORDER BY k",
                "1711848600,1711879200,1729992600",
            ),
            Gives(
                "SELECT to_unixtime(t - (k - 4) * INTERVAL '1 day') FROM z WHERE k > 3 ORDER BY k",
                "1729989900,1729992600",
            ),
            Gives(
                "SELECT to_unixtime(INTERVAL '1 month 2 days 1 hour' + TIMESTAMPTZ '2024-01-31 02:30:00')",
                "1709346600",
            ),
            Gives("SELECT to_unixtime(TIMESTAMPTZ '2024-05-31 02:30:00' - INTERVAL '2 months')", "1711848600"),
            Gives("SELECT count(*) FROM z GROUP BY ROLLUP (t + INTERVAL '1 day') ORDER BY 1", "1,1,1,1,1,5"),
            Gives("SELECT k FROM z WHERE t + INTERVAL '1 day' < '2024-03-31 12:00:00'", "1"),
            Gives("SELECT count(*) FROM z a JOIN z b ON b.t BETWEEN a.t AND a.t + INTERVAL '1 day'", "8"),
            Gives(
                "SELECT count(*) OVER (ORDER BY t RANGE BETWEEN CURRENT ROW AND INTERVAL '1 day' FOLLOWING) FROM \
                 z ORDER BY k",
                "2,1,2,2,1",
            ),
            Gives("SELECT count(*) OVER (ORDER BY t RANGE INTERVAL '1 day' PRECEDING) FROM z ORDER BY k", "1,2,1,1,1"),
            Gives(
                "SELECT to_unixtime(d) FROM generate_series(TIMESTAMPTZ '2024-03-30 02:30:00', TIMESTAMPTZ \
                 '2024-04-01 03:30:00', INTERVAL '1 day') s(d) ORDER BY d",
                "1711762200,1711848600,1711935000",
            ),
            Gives(
                "SELECT count(*) FROM z JOIN generate_series(TIMESTAMPTZ '2024-10-28 02:30:00', TIMESTAMPTZ \
                 '2024-10-01 00:00:00', INTERVAL '-1 day') s(d) ON d = t",
                "2",
            ),
            Gives(
                "SELECT cardinality(generate_series(t, t + INTERVAL '80 hours', INTERVAL '1 day')) FROM z",
                "4,4,4,4,4",
            ),
            Gives("SELECT cardinality(range(t, t + INTERVAL '3 days', INTERVAL '1 day')) FROM z WHERE k = 3", "3"),
            // A skipped time, a repeated one, and summer time after 2099.
            Runs("CREATE TABLE said (k INT PRIMARY KEY, s TEXT, t TIMESTAMPTZ)"),
            Runs(
                "INSERT INTO said VALUES (1, '2024-03-31 02:30', '2024-03-31 02:30'), (2, '2024-10-27 02:30:00', NULL), \
                 (3, '2100-07-01 14:00:00', '2100-07-01 14:00:00')",
            ),
            Runs("INSERT INTO said (k) VALUES (2) ON CONFLICT (k) DO UPDATE SET t = '2024-10-27 02:30'"),
            Gives("SELECT to_unixtime(t) FROM said ORDER BY k", "1711848600,1729992600,4118126400"),
            Gives("SELECT k FROM said WHERE t = s::timestamptz AND t = TRY_CAST(s AS TIMESTAMPTZ) ORDER BY k", "1,2,3"),
            Gives(
                "SELECT k FROM said WHERE t IN ('2024-10-27 02:30', TIMESTAMPTZ '2024-03-31 02:30') ORDER BY k",
                "1,2",
            ),
            Gives("SELECT to_unixtime(('{2024-03-31 02:30:00}'::timestamptz[])[1])", "1711848600"),
            Gives("SELECT t = (concat('{', s, '}')::timestamptz[])[1] FROM said", "true,true,true"),
            // The items of a list are read like single strings.
            Gives("SELECT t = ([s]::timestamptz[])[1] FROM said", "true,true,true"),
            Gives("SELECT t = ([[s]]::timestamptz[][])[1][1] FROM said", "true,true,true"),
            Gives("SELECT to_unixtime((['2024-01-01 09:00']::timestamptz[])[1])", "1704096000"),
            Gives("SELECT extract(hour FROM (['2024-01-01 09:00+02']::timestamp[])[1]) = 9", "true"),
            Gives("SELECT extract(hour FROM ([['2024-01-01 09:00+02']]::timestamp[][])[1][1]) = 9", "true"),
            Gives("SELECT extract(hour FROM ('{{2024-03-31 09:30+02}}'::timestamp[][])[1][1]) = 9", "true"),
            Gives("SELECT (concat('{', s, '+05}')::timestamp[])[1] = s::timestamp FROM said", "true,true,true"),
            Gives("SELECT count(TRY_CAST(concat('{', s) AS TIMESTAMP[])) FROM said", "0"),
            Gives("SELECT count(d) FROM unnest(TRY_CAST(['Jan 5, 2024', 'x', NULL] AS DATE[])) AS u(d)", "1"),
            Gives("SELECT (['1e2']::decimal(5, 1)[])[1] = 100", "true"),
            Gives("SELECT (['infinity']::date[])[1] = 'infinity'::date", "true"),
            Gives("SELECT count(d) FROM unnest(TRY_CAST(['-infinity', 'x'] AS DATE[])) AS u(d)", "1"),
            Gives("SELECT ['2024-03-31 09:30:00'::timestamp] = '{2024-03-31 09:30:00+02}'", "true"),
            Gives("SELECT ['2024-03-31 09:30:00'::timestamp] = ['2024-03-31 09:30:00+02']", "true"),
            Gives("SELECT ['2024-03-31 09:30:00'::timestamp] @> '{2024-03-31 09:30:00+02}'", "true"),
            Gives("SELECT '2024-03-31 09:30:00'::timestamp >= ALL ('{2024-03-31 10:30:00+02}')", "false"),
            Gives("SELECT (['30']::interval[])[1] = INTERVAL '30 seconds'", "true"),
            Gives("SELECT in_dialect('ancho 0.3', (['30']::interval[])[1])::text LIKE '%mon%'", "true"),
            Gives("SELECT in_dialect('postgresql', t = s::timestamptz) FROM said", "true,true,true"),
            Gives("SELECT count(in_dialect('ancho 0.3', TRY_CAST(s AS TIMESTAMPTZ))) FROM said", "1"),
            Gives(
                "SELECT concat_ws(' ', extract(hour FROM u), u::date, to_unixtime(date_trunc('day', u))) \
                 FROM (SELECT t + INTERVAL '630 minutes' AS u FROM said WHERE k = 3) AS late",
                "0 2100-07-02 4118162400",
            ),
            Gives(
                "SELECT to_unixtime(t) FROM (SELECT t FROM said WHERE k = 1 UNION SELECT DATE '2024-07-01') AS u ORDER BY 1",
                "1711848600,1719784800",
            ),
            Runs("SET TIME ZONE 'America/Santiago'"),
            Gives("SELECT to_unixtime('2025-09-07'::timestamptz)", "1757217600"),
            Gives("SELECT k FROM said WHERE t >= '2025-09-07'", "3"),
            Runs("SET TIME ZONE 'Europe/Berlin'"),
            Fails("SELECT approx_distinct(k) OVER (ORDER BY t RANGE INTERVAL '1 day' PRECEDING) FROM z", "in hours"),
            Gives(
                "SELECT approx_distinct(k) OVER (ORDER BY t RANGE INTERVAL '1 day' PRECEDING) FROM z WHERE k < 5 \
                 ORDER BY k",
                "1,2,1,1",
            ),
        ];
        check(&cluster.client()?, &steps).await?;
        cluster.stop().await
    });
}

mod full {
    use std::time::Duration;

    use ancho_integration::wait::wait_until;

    use super::*;

    #[test]
    fn views_follow_their_tables() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = ClusterBuilder::default().executors(2).start().await?;
            let client = cluster.client()?;
            check(&client, &TABLE).await?;
            let steps = [
                Runs("CREATE VIEW v AS SELECT * FROM t"),
                Runs(
                    "CREATE VIEW w AS WITH c AS (SELECT * FROM v) \
                 SELECT k, (SELECT count(*) FROM c i WHERE i.s = c.s AND i.k <= c.k) AS n FROM c",
                ),
                Gives("WITH c AS (SELECT 1) SELECT n FROM w, c ORDER BY k", "1,1,2"),
                Gives("SELECT sum(k) FROM v JOIN w USING (k) WHERE n = 1", "3"),
                Gives("DESCRIBE w", "k,n"),
                Gives("SELECT table_type FROM information_schema.tables WHERE table_name = 'w'", "VIEW"),
                Fails("CREATE VIEW v AS SELECT 1", "exists"),
                Runs("CREATE VIEW IF NOT EXISTS v AS SELECT 1"),
                Fails("CREATE OR REPLACE VIEW v AS SELECT k FROM w", "read itself"),
                Fails("CREATE VIEW x AS SELECT k, k FROM t", "more than once"),
                Fails("CREATE TABLE v (a INT)", "view v exists"),
                Fails("DELETE FROM v", "is a view"),
                Fails("DROP VIEW t", "is a table"),
                Runs("CREATE TABLE u AS SELECT k FROM w WHERE n = 2"),
                Runs("INSERT INTO u SELECT k FROM v WHERE s = 'a'"),
                Runs("DELETE FROM u WHERE k IN (SELECT k FROM w WHERE n = 2)"),
                Gives("SELECT k FROM u", "1"),
                Runs("ALTER TABLE t ADD COLUMN z INT"),
                Gives("SELECT count(*) FROM (SELECT * FROM v UNION ALL SELECT 9, 'z')", "4"),
                Fails("ALTER TABLE t DROP COLUMN s", "view v depends on column s"),
                Fails("DROP TABLE t RESTRICT", "depends"),
                Runs("DROP TABLE t"),
                Fails("SELECT * FROM w", "table t does not exist"),
                Runs("CREATE TABLE t AS SELECT 7 AS k"),
                Fails("SELECT * FROM v", "view v: its query no longer has column s"),
                Runs("DROP TABLE t"),
                Runs("CREATE TABLE t AS SELECT 'q' AS s, 7 AS k"),
                Runs("ALTER VIEW w RENAME TO w2"),
                Runs("COMMENT ON VIEW v IS 'it''s all'"),
                Runs("COMMENT ON COLUMN t.k IS 'key'"),
                Runs("CREATE VIEW d0 AS SELECT 1 AS a"),
            ];
            check(&client, &steps).await?;
            let wide = |level: usize| {
                format!(
                    "CREATE VIEW d{level} AS {}",
                    vec![format!("SELECT a FROM d{}", level - 1); 100].join(" UNION ALL ")
                )
            };
            check(&client, &[Runs(&wide(1)), Fails(&wide(2), "each use of a view counts")]).await?;

            cluster.restart_schedulers(2).await?;
            let steps = [
                Gives("SELECT k + n FROM w2", "8"),
                Gives(
                    "SHOW CREATE VIEW v",
                    "CREATE VIEW v (k, s) AS\nSELECT * FROM t;\nCOMMENT ON VIEW v IS 'it''s all'",
                ),
                Gives("SELECT comment FROM system.comments ORDER BY 1", "it's all,key"),
                Fails("DROP TABLE t, mistyped", "mistyped does not exist"),
                Gives("SELECT k + n FROM w2", "8"),
                Runs("DROP TABLE t CASCADE"),
                Fails("SELECT * FROM w2", "w2 does not exist"),
            ];
            check(&cluster.client()?, &steps).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn temporary_tables_end_with_their_session_or_scheduler() {
        run(async {
            let _turn = turns::shared().await?;
            const TEMPORARY: &str = "SELECT table_schema FROM system.tables WHERE table_name = 'mine'";
            let mut cluster = ClusterBuilder::default().executors(1).start().await?;
            for restarts in [false, true] {
                let client = cluster.client()?;
                let steps = [
                    Runs("CREATE TEMP TABLE mine AS SELECT 1 AS k"),
                    Runs("CREATE TEMP VIEW own AS SELECT k + 1 AS k FROM mine"),
                    Gives("SELECT k FROM own", "2"),
                    Fails("CREATE VIEW kept AS SELECT * FROM mine", "CREATE TEMP VIEW"),
                    Fails("CREATE SNAPSHOT OF mine", "has no snapshots"),
                ];
                check(&client, &steps).await?;
                let schema = values(&client, TEMPORARY).await?;
                let drop_it = format!("DROP TABLE {schema}.mine");
                let steps = [Fails("SELECT * FROM mine", "does not exist"), Fails(&drop_it, "does not exist")];
                check(&cluster.client()?, &steps).await?;
                if restarts {
                    cluster.restart_schedulers(2).await?;
                } else {
                    drop(client);
                }
                let other = &cluster.client()?;
                let is_gone = || async move { Ok(values(other, TEMPORARY).await?.is_empty().then_some(())) };
                wait_until("the temporary table is dropped", Duration::from_secs(60), is_gone).await?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn the_time_zone_applies_on_executors() {
        run(async {
            let _turn = turns::shared().await?;
            const HOURS: &str = "SELECT CAST(extract(hour FROM ts) AS INT) FROM e ORDER BY k";
            let cluster = ClusterBuilder::default().executors(2).start().await?;
            let client = cluster.client()?;
            let steps = [
                Runs("CREATE TABLE instants AS SELECT TIMESTAMPTZ '2024-01-01T01:00:00Z' AS at"),
                Runs("CREATE TABLE mornings (at TIMESTAMPTZ CHECK (extract(hour FROM at) < 12))"),
                Runs("SET TIME ZONE 'America/New_York'"),
                // A constraint does not follow the session.
                Runs("INSERT INTO mornings SELECT at FROM instants"),
                Runs("CREATE TABLE e (k INT, ts TIMESTAMPTZ) PARTITION BY (bucket(4, k))"),
                Runs("INSERT INTO e VALUES (1, '2024-03-10 03:30:00+00:00'), (2, '2024-03-10 12:00:00+00:00')"),
                Runs("INSERT INTO e VALUES (3, '2024-07-01 00:00:00'), (4, NULL), (5, NULL)"),
                Runs("UPDATE e SET ts = '2024-07-02 00:00:00' WHERE k = 4"),
                Runs(
                    "MERGE INTO e USING (SELECT 5 AS k) n ON e.k = n.k WHEN MATCHED THEN UPDATE SET ts = '2024-07-03'",
                ),
                Gives(HOURS, "22,8,0,0,0"),
                Gives("SELECT CAST(ts AS DATE) FROM e WHERE k < 4 ORDER BY k", "2024-03-09,2024-03-10,2024-07-01"),
                Gives(
                    "SELECT to_unixtime(date_trunc('day', ts)) FROM e WHERE k < 3 ORDER BY k",
                    "1709960400,1710046800",
                ),
                Gives("SELECT CAST(ts AS TIMESTAMP) FROM e WHERE k = 1", "2024-03-09T22:30:00"),
                Gives("SELECT k FROM e WHERE ts < DATE '2024-03-10'", "1"),
                Gives(
                    "SELECT k FROM e WHERE ts >= '2024-03-10 08:00:00' AND ts < TIMESTAMP '2024-07-01 00:00:01' ORDER BY k",
                    "2,3",
                ),
                Gives("SELECT to_unixtime(CAST(TIMESTAMP '2024-03-10 02:30:00' AS TIMESTAMPTZ))", "1710055800"),
                Gives("SELECT to_unixtime(CAST(TIMESTAMP '2024-11-03 01:30:00' AS TIMESTAMPTZ))", "1730615400"),
                Gives(
                    "SELECT CAST(extract(hour FROM (TIMESTAMP '2024-01-01 12:00:00' AT TIME ZONE 'UTC')) AS INT)",
                    "7",
                ),
                Gives("SELECT ts FROM e WHERE k = 1", "2024-03-09T22:30:00-05:00"),
                Gives("SELECT current_date = CAST(now() AT TIME ZONE current_setting('TimeZone') AS DATE)", "true"),
                Gives("SELECT CAST(now() AS TIMESTAMP) = (now() AT TIME ZONE 'America/New_York')", "true"),
            ];
            check(&client, &steps).await?;
            let steps = [
                Gives(HOURS, "3,12,4,4,4"),
                Gives("SELECT to_unixtime(ts) FROM e WHERE k > 2 ORDER BY k", "1719806400,1719892800,1719979200"),
            ];
            check(&cluster.client()?, &steps).await?;
            cluster.stop().await
        });
    }
}
