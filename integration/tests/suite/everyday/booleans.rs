//! String literals that meet booleans.
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};

use super::text_types::check;

/// Conditions, and the keys of the rows that meet them.
const CONDITIONS: &[(&str, &str)] = &[
    ("flag = 'true'", "1"),
    ("'f' = flag", "2"),
    ("flag <> ' NO '", "1"),
    ("flag > 'off'", "1"),
    ("(k > 1) = '1'", "2,3"),
    ("k = 1 AND flag = 't'", "1"),
    ("(k, flag) = (2, 'f')", "2"),
    ("flag AND 'yes'", "1"),
    ("flag IN ('t', 'f')", "1,2"),
    ("flag IN ('t', false, NULL)", "1,2"),
    ("flag NOT IN ('t')", "2"),
    ("'t' IN (flag, false)", "1"),
    ("flag BETWEEN 'f' AND 'f'", "2"),
    ("flag IS DISTINCT FROM 't'", "2,3"),
    ("flag IS NOT DISTINCT FROM ('y')", "1"),
    ("CASE flag WHEN 'f' THEN true END", "2"),
    ("CASE WHEN k = 1 THEN 'f' ELSE flag OR k = 3 END", "3"),
    ("nullif(flag, 't') IS NULL", "1,3"),
    ("coalesce(flag, 't')", "1,3"),
    ("ifnull(flag, 't')", "1,3"),
    ("EXISTS (SELECT 1 FROM t AS u WHERE u.k = t.k AND t.flag IN ('t'))", "1"),
    // Strings and numbers stay what they are.
    ("s IN ('t', 'f')", "2"),
    ("coalesce(s, 't') = 't'", "3"),
    ("CASE WHEN flag THEN 'y' ELSE 'n' END = 'y'", "1"),
    ("k IN ('1', '0')", "1"),
];

#[test]
fn a_string_literal_that_meets_a_boolean_is_one() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k INT PRIMARY KEY, flag BOOLEAN, s TEXT)").await?;
        client.update("INSERT INTO t VALUES (1, true, 'true'), (2, false, 'f'), (3, NULL, NULL)").await?;
        let queries: Vec<_> =
            CONDITIONS.iter().map(|(test, keys)| (format!("SELECT k FROM t WHERE {test} ORDER BY k"), *keys)).collect();
        let mut steps: Vec<(&str, Result<&str, &str>)> =
            queries.iter().map(|(sql, keys)| (sql.as_str(), Ok(*keys))).collect();
        steps.extend([
            (
                "SELECT flag = 't', flag IS DISTINCT FROM 't', nullif(flag, 't') FROM t WHERE k = 2",
                Ok("false,true,false"),
            ),
            (
                "SELECT flag IN ('t'), count(*) FROM t WHERE k < 3 GROUP BY flag IN ('t') ORDER BY 1",
                Ok("false,1,true,1"),
            ),
            ("SELECT k FROM t GROUP BY k HAVING bool_and(flag) = 't'", Ok("1")),
            ("SELECT k FROM t WHERE flag = 'maybe'", Err("'maybe' cannot be read as Boolean")),
            ("SELECT k FROM t WHERE flag IN ('t', '')", Err("'' cannot be read as Boolean")),
            ("SELECT k FROM t WHERE flag = s", Err("Boolean")),
            ("CREATE VIEW v AS SELECT k FROM t WHERE flag IN ('t')", Ok("")),
            ("UPDATE t SET flag = coalesce(flag, 'on') WHERE flag IS DISTINCT FROM 'f'", Ok("")),
            ("SELECT k FROM v ORDER BY k", Ok("1,3")),
            ("DELETE FROM t WHERE flag = 't'", Ok("")),
            ("SELECT k FROM t", Ok("2")),
            ("CREATE TABLE c (flag BOOLEAN CHECK (flag IN ('t')))", Ok("")),
            ("INSERT INTO c VALUES (true)", Ok("")),
            ("INSERT INTO c VALUES (false)", Err("constraint")),
        ]);
        check(&client, &steps).await?;
        cluster.stop().await
    });
}
