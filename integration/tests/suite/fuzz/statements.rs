//! SQL extensions, placeholders, scripts, and the shell's splitter.
use ancho_cli::shell::split::split;
use ancho_core::sql_text::Text;
use ancho_frontend::script::Script;
use ancho_scheduler::Statement;

use super::runner::{fuzz_text, on_large_stack};

const EXTENSIONS: &[&str] = &[
    "SELECT * FROM t FOR VERSION AS OF 5",
    "SELECT 'it''s', x.a FROM public.\"T\" FOR SYSTEM_TIME AS OF TIMESTAMP '2026-01-01' AS x",
    "SELECT * FROM t TIMESTAMP AS OF now() - INTERVAL '5 minutes' o JOIN t VERSION AS OF $1 ON o.k = t.k",
    "CREATE SNAPSHOT OF public.t;",
    "PIN SNAPSHOT '01a2af12-349f-7267-8e96-22ec7b618b48' OF t",
    "UNPIN SNAPSHOT OF \"T\"",
    "RESTORE TABLE t FROM SNAPSHOT '01a2af12-349f-7267-8e96-22ec7b618b48'",
    "COPY t (a, b) FROM 'file:///data/t/*.csv' WITH (format csv, header, delimiter ';', quote '\"')",
    "COPY (SELECT a FROM t WHERE b > 1.5) TO 's3://lake/t.parquet' STORED AS parquet OPTIONS (s3_region 'eu-west-1')",
    "ALTER TABLE IF EXISTS t ADD COLUMN IF NOT EXISTS c DECIMAL(10, 2)",
    "ALTER TABLE t RENAME COLUMN a TO \"B\"",
    "ALTER TABLE t ALTER COLUMN a TYPE BIGINT",
    "ALTER TABLE t SET (indexes = 'a, (b, c)')",
    "CREATE INDEX ON t (a, b)",
    "CREATE TABLE t (k INT PRIMARY KEY, s TEXT) WITH (sort_columns = 's') PARTITION BY (bucket(4, k))",
    "OPTIMIZE TABLE t",
    "TABLE t",
    "ASSERT 1 < 2 AS 'holds'",
    "EXPLAIN ANALYZE SELECT a, count(*) FROM t WHERE (a, b) IN ((1, 2)) GROUP BY ROLLUP (1) ORDER BY 2",
    "WITH s AS (SELECT 1 AS k) DELETE FROM t WHERE k IN (SELECT k FROM s)",
    "MERGE INTO t USING s ON t.k = s.k WHEN MATCHED THEN UPDATE SET a = 1 WHEN NOT MATCHED THEN INSERT VALUES (s.k, 2)",
];

/// Every kind of quote and comment, with the characters that count only outside of them.
const QUOTED: &[&str] = &[
    "BEGIN; UPDATE t SET a = ?, b = 'it''s ?;' WHERE \"c?;\" = ? -- ?;\n; COMMIT",
    "START TRANSACTION; /* ? /* ; */ */ INSERT INTO `t;` VALUES (E'\\\\?;', $$?;$$, $é$ ; $é$, ?); ROLLBACK WORK;",
    "BEGIN WORK;\nDELETE FROM t WHERE a$b = $1 AND é = $2;\nEND",
];

#[test]
fn statement_extensions() {
    on_large_stack(|| fuzz_text("statements", EXTENSIONS, |sql| Statement::parse(sql).is_ok()));
}

#[test]
fn placeholders() {
    for (sql, expected) in [
        ("SELECT '?', ''' ?', \"a?\", ? -- ?\n, ?", "SELECT '?', ''' ?', \"a?\", $1 -- ?\n, $2"),
        ("SELECT /* ? /* ? */ ? */ ?", "SELECT /* ? /* ? */ ? */ $1"),
        ("SELECT E'\\'?', 'é?', ?", "SELECT E'\\'?', 'é?', $1"),
        ("SELECT $$ ? $$, $a$ ? $$ ? $a$, ?", "SELECT $$ ? $$, $a$ ? $$ ? $a$, $1"),
        ("SELECT $1, '?'", "SELECT $1, '?'"),
    ] {
        assert_eq!(Text::new(sql).numbered().unwrap().as_str(), expected);
    }
    assert!(Text::new("SELECT $1, ?").numbered().is_err());
    fuzz_text("placeholders", QUOTED, |sql| {
        let Ok(numbered) = Text::new(sql).numbered() else { return false };
        let rest = |text: &str| text.replace(|c: char| c == '?' || c == '$' || c.is_ascii_digit(), "");
        assert_eq!(rest(&numbered), rest(sql), "more than placeholders changed");
        true
    });
}

#[test]
fn scripts() {
    fuzz_text("scripts", QUOTED, |text| {
        let Ok(Some(script)) = Script::of(text) else { return false };
        assert!(script.statements.iter().all(|statement| text.contains(statement.as_str())));
        true
    });
}

#[test]
fn shell_input() {
    fuzz_text("shell", QUOTED, |text| {
        let parts = split(text);
        for statement in parts.statements.iter().chain(&parts.rest) {
            let from_its_line: String = text.split_inclusive('\n').skip(statement.line - 1).collect();
            assert!(!statement.sql.is_empty() && from_its_line.contains(&statement.sql));
        }
        !parts.open
    });
}
