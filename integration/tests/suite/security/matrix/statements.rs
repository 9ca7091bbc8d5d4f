//! Every kind of statement, by every way of sending one.
use std::{collections::BTreeSet, path::Path};

use ancho_frontend::StatementKind;
use ancho_scheduler::Statement;
use anyhow::{Context, Result};

use super::{
    Allowed::{self, IsAnswered, Succeeds},
    Level::{self, Admin, Read, User, Write},
    Matrix,
    calls::Call,
    first_word, source,
};

/// They run in this order, each once. `DIR` stands for the URL of the local files.
const STATEMENTS: &[(&str, Level, Allowed)] = &[
    ("SELECT 1", User, Succeeds),
    ("SHOW TABLES", User, Succeeds),
    ("SELECT count(*) FROM system.queries", User, Succeeds),
    ("SELECT * FROM system.statement_shapes", User, Succeeds),
    ("SELECT * FROM system.sessions", User, Succeeds),
    ("SELECT * FROM system.clustering_advice", User, Succeeds),
    ("SET application_name = 'matrix'", User, Succeeds),
    ("SHOW timezone", User, Succeeds),
    ("KILL QUERY 'none'", User, IsAnswered),
    ("LOCK TABLE t", User, IsAnswered),
    ("SELECT pg_try_advisory_xact_lock(1), count(*) FROM pg_stat_activity", User, Succeeds),
    ("SELECT * FROM t", Read, Succeeds),
    ("SELECT (SELECT max(a) FROM t) AS a", Read, Succeeds),
    ("DESCRIBE t", Read, Succeeds),
    ("SHOW CREATE TABLE t", Read, Succeeds),
    ("EXPLAIN SELECT * FROM t", Read, Succeeds),
    ("EXPLAIN ANALYZE SELECT * FROM t", Read, Succeeds),
    ("SELECT * FROM system.topics", Read, Succeeds),
    ("SELECT * FROM system.write_back", Read, Succeeds),
    ("SELECT * FROM system.rejected_writes", Admin, Succeeds),
    ("SELECT * FROM system.users", Admin, Succeeds),
    ("SELECT * FROM system.api_keys", Admin, Succeeds),
    ("SELECT * FROM system.disks", Admin, Succeeds),
    ("SELECT * FROM system.scrubs", Admin, Succeeds),
    ("SELECT * FROM system.scrub_findings", Admin, Succeeds),
    ("CREATE TABLE u AS SELECT * FROM t", Write, Succeeds),
    ("CREATE TEMP TABLE scratch (a INT)", Write, Succeeds),
    ("INSERT INTO u VALUES (5)", Write, Succeeds),
    ("UPDATE u SET a = a + 1", Write, Succeeds),
    ("EXPLAIN DELETE FROM u WHERE a = 6", Write, Succeeds),
    ("DELETE FROM u WHERE a = 6", Write, Succeeds),
    ("MERGE INTO u USING (SELECT 2 AS a) s ON u.a = s.a WHEN MATCHED THEN DELETE", Write, Succeeds),
    ("TRUNCATE TABLE u", Write, Succeeds),
    ("COPY t TO 'DIR/t.csv'", Write, Succeeds),
    ("SELECT * FROM read_csv('DIR/t.csv')", Admin, Succeeds),
    ("GRANT READ FILES TO PUBLIC", Admin, Succeeds),
    ("COPY u FROM 'DIR/t.csv'", Write, Succeeds),
    ("REVOKE READ FILES FROM PUBLIC", Admin, Succeeds),
    ("ALTER TABLE u ADD COLUMN b INT", Write, Succeeds),
    ("CREATE INDEX u_b ON u (b)", Write, Succeeds),
    ("ALTER TABLE u CLUSTER BY (b)", Write, Succeeds),
    ("ALTER TABLE u PARTITION BY ()", Write, Succeeds),
    ("OPTIMIZE TABLE u", Write, Succeeds),
    ("DISCARD PENDING WRITES OF u", Write, IsAnswered),
    ("ANALYZE u", Write, Succeeds),
    ("ANALYZE", Write, Succeeds),
    ("VACUUM u", Write, Succeeds),
    ("TRUNCATE u, u", Write, Succeeds),
    ("PREPARE emptying AS DELETE FROM u", Write, IsAnswered),
    ("EXCHANGE TABLES u AND missing", Write, IsAnswered),
    ("CREATE SCHEMA s", Write, Succeeds),
    ("CREATE VIEW s.v AS SELECT * FROM u", Write, Succeeds),
    ("SELECT * FROM s.v", Read, Succeeds),
    ("COMMENT ON TABLE u IS 'text'", Write, Succeeds),
    ("ALTER VIEW s.v RENAME TO s.w", Write, Succeeds),
    ("DROP VIEW s.w", Write, Succeeds),
    ("CREATE MATERIALIZED VIEW s.m AS SELECT * FROM u", Write, Succeeds),
    ("REFRESH MATERIALIZED VIEW s.m", Write, Succeeds),
    ("ALTER MATERIALIZED VIEW s.m RENAME TO n", Write, Succeeds),
    ("DROP MATERIALIZED VIEW s.n", Write, Succeeds),
    ("CREATE FUNCTION s.f(a INT) RETURNS INT RETURN a", Write, Succeeds),
    ("SELECT s.f(1)", User, Succeeds),
    ("SHOW CREATE FUNCTION s.f", User, Succeeds),
    ("DROP FUNCTION s.f", Write, Succeeds),
    ("CREATE SEQUENCE s.q", Write, Succeeds),
    ("SELECT nextval('s.q')", Write, Succeeds),
    ("SELECT setval('s.q', 5)", Write, Succeeds),
    ("SELECT last_value FROM s.q", Read, Succeeds),
    ("ALTER SEQUENCE s.q RESTART", Write, Succeeds),
    ("DROP SEQUENCE s.q", Write, Succeeds),
    ("CREATE TYPE s.e AS ENUM ('a')", Write, Succeeds),
    ("ALTER TYPE s.e ADD VALUE 'b'", Write, Succeeds),
    ("DROP TYPE s.e", Write, Succeeds),
    ("DROP SCHEMA s", Write, Succeeds),
    ("CREATE TABLE kept (a INT) WITH (snapshots_location = 'DIR/snapshots/')", Admin, Succeeds),
    ("INSERT INTO kept VALUES (1)", Write, Succeeds),
    ("CREATE SNAPSHOT OF kept", Write, Succeeds),
    ("PIN SNAPSHOT '00000000-0000-0000-0000-000000000000' OF kept", Write, IsAnswered),
    ("UNPIN SNAPSHOT OF kept", Write, Succeeds),
    ("RESTORE TABLE kept FROM SNAPSHOT '00000000-0000-0000-0000-000000000000'", Write, IsAnswered),
    ("SELECT * FROM kept FOR SNAPSHOT AS OF '00000000-0000-0000-0000-000000000000'", Read, IsAnswered),
    ("ALTER SYSTEM SET undo_retention = '1h'", Admin, Succeeds),
    ("RESTORE TABLE kept TO VERSION 1", Write, Succeeds),
    ("RESTORE TABLE kept TO TIMESTAMP now() AS undone", Write, Succeeds),
    ("DROP TABLE undone", Write, Succeeds),
    ("SELECT * FROM system.catalogs", Read, Succeeds),
    ("SELECT * FROM system.dropped_tables", User, Succeeds),
    ("SELECT * FROM system.relayouts", User, Succeeds),
    ("SELECT * FROM system.reorders", User, Succeeds),
    ("UNDROP TABLE undone", Write, Succeeds),
    ("PURGE HISTORY OF undone", Write, Succeeds),
    ("DROP TABLE undone PURGE", Write, Succeeds),
    ("PURGE DROPPED TABLE undone", Write, IsAnswered),
    ("PURGE DROPPED TABLES", Admin, Succeeds),
    ("CREATE USER ann", Admin, Succeeds),
    ("ALTER USER ann ROLE read", Admin, Succeeds),
    ("CREATE API KEY of_ann FOR ann", Admin, Succeeds),
    ("DROP API KEY IF EXISTS gone", User, Succeeds),
    ("GRANT INSERT ON u TO ann", Admin, Succeeds),
    ("REVOKE INSERT ON u FROM ann", Admin, Succeeds),
    ("CREATE ROLE team", Admin, Succeeds),
    ("ALTER ROLE team BYPASSRLS", Admin, Succeeds),
    ("GRANT team TO ann", Admin, Succeeds),
    ("ALTER GROUP team DROP USER ann", Admin, Succeeds),
    ("GRANT SELECT (a) ON u TO team", Admin, Succeeds),
    ("CREATE POLICY own ON t USING (TRUE)", Admin, Succeeds),
    ("ALTER POLICY own ON t USING (FALSE)", Admin, Succeeds),
    ("COMMENT ON POLICY own ON t IS 'nothing'", Admin, Succeeds),
    ("ALTER DEFAULT PRIVILEGES FOR ROLE team REVOKE SELECT ON TABLES FROM ann", Admin, Succeeds),
    ("DROP POLICY own ON t", Admin, Succeeds),
    ("ALTER TABLE t DISABLE ROW LEVEL SECURITY", Admin, Succeeds),
    ("SET ROLE missing", User, IsAnswered),
    ("SET SESSION AUTHORIZATION missing", Admin, IsAnswered),
    ("ALTER TABLE t OWNER TO team", Admin, Succeeds),
    ("CREATE SCHEMA AUTHORIZATION team", Admin, Succeeds),
    ("REASSIGN OWNED BY team TO admin", Admin, Succeeds),
    ("DROP OWNED BY team", Admin, Succeeds),
    ("DROP ROLE team", Admin, Succeeds),
    ("CREATE WORKLOAD CLASS etl", Admin, Succeeds),
    ("ALTER WORKLOAD CLASS etl SET (slots = 2)", Admin, Succeeds),
    ("GRANT WORKLOAD CLASS etl TO ann", Admin, Succeeds),
    ("REVOKE WORKLOAD CLASS etl FROM ann", Admin, Succeeds),
    ("ALTER USER ann SET workload_class = background", Admin, Succeeds),
    ("SHOW WORKLOAD CLASSES", User, Succeeds),
    ("DROP WORKLOAD CLASS etl", Admin, Succeeds),
    ("DROP USER ann", Admin, Succeeds),
    ("DROP TABLE u", Write, Succeeds),
];

pub(super) async fn check(matrix: &mut Matrix, files: &Path) -> Result<()> {
    let mut covered = BTreeSet::new();
    for (number, &(sql, needs, allowed)) in STATEMENTS.iter().enumerate() {
        let sql = sql.replace("DIR", &format!("file://{}", files.display()));
        // Only its kind is needed, and without a session nothing is temporary.
        let statement = Statement::parse(&sql.replace(" TEMP ", " ")).with_context(|| sql.clone())?;
        covered.insert(first_word(&format!("{statement:?}")).to_owned());
        let mut ways = vec![Call::Http("POST", "/v1/sql".to_owned(), sql.clone()), Call::Query(sql.clone())];
        ways.push(Call::Postgres(sql.clone()));
        if !sql.starts_with("CREATE API KEY") {
            ways.push(Call::Submit(sql.clone()));
        }
        if statement.kind() == StatementKind::Update {
            ways.push(Call::Update(sql));
        }
        for way in &ways {
            matrix.refuses(way, needs).await?;
        }
        matrix.allows(&ways[number % ways.len()], needs, allowed).await?;
    }
    let transaction = "BEGIN; SELECT 1; DELETE FROM t WHERE a = 2; COMMIT";
    for way in [Call::Http("POST", "/v1/sql".to_owned(), transaction.to_owned()), Call::Submit(transaction.to_owned())]
    {
        matrix.check(&way, Write, Succeeds).await?;
    }
    for (sql, needs) in [
        (transaction, Write),
        ("BEGIN; DECLARE c CURSOR FOR SELECT * FROM t; FETCH c", Read),
        ("BEGIN; LOCK t IN ACCESS SHARE MODE; COMMIT", Read),
        ("BEGIN; LOCK t; COMMIT", Write),
        ("DO $$ BEGIN DELETE FROM t WHERE a = 2; END $$", Write),
    ] {
        matrix.check(&Call::Postgres(sql.to_owned()), needs, Succeeds).await?;
    }
    for (sql, needs) in [("COPY t TO STDOUT", Read), ("COPY t FROM STDIN", Write)] {
        matrix.refuses(&Call::Postgres(sql.to_owned()), needs).await?;
    }
    matrix.covers("the cases of statements", &covered, &variants()?);
    Ok(())
}

/// The names of the variants of [`Statement`].
fn variants() -> Result<BTreeSet<String>> {
    let text = source("scheduler/src/statements/statement.rs")?;
    let lines = text.lines().skip_while(|line| *line != "pub enum Statement {").take_while(|line| *line != "}");
    let names = lines.filter_map(|line| line.strip_prefix("    ")).map(first_word);
    Ok(names.filter(|name| !name.is_empty()).map(str::to_owned).collect())
}
