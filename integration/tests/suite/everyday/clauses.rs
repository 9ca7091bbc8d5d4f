//! Clauses and names have the meaning that they have in PostgreSQL or DuckDB, or are refused.
use ancho_core::error::ErrorKind;
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::text_types::check;

type Steps = &'static [(&'static str, Result<&'static str, &'static str>)];

const KEYWORDS_AS_COLUMNS: Steps = &[
    ("CREATE TABLE kv (key VARCHAR(20), value TEXT, index BIGINT, spatial DECIMAL(3, 1), PRIMARY KEY (key))", Ok("")),
    ("ALTER TABLE kv ADD fulltext TEXT", Ok("")),
    ("ALTER TABLE kv ADD projection INT", Ok("")),
    ("CREATE INDEX ix_kv_index ON kv (index)", Ok("")),
    ("INSERT INTO kv (key, value, index, spatial, fulltext) VALUES ('a', 'b', 1, 2.5, 'c')", Ok("")),
    ("UPDATE kv SET index = index + 1 WHERE key = 'a'", Ok("")),
    ("SELECT key, value, index, spatial, fulltext FROM kv", Ok("a,b,2,2.5,c")),
    ("ALTER TABLE kv DROP projection", Ok("")),
    ("CREATE TABLE like_kv (LIKE kv, partition INT)", Ok("")),
    ("CREATE TABLE words (top INT, sort INT, cluster INT, view INT, interval INT, exclude INT)", Ok("")),
    ("INSERT INTO words (top, sort, cluster, view, interval, exclude) VALUES (1, 2, 3, 4, 5, 6)", Ok("")),
    ("SELECT top, sort + 1, cluster, view, interval, exclude FROM words WHERE interval > 1", Ok("1,3,3,4,5,6")),
    ("SELECT TOP 1 max(interval), INTERVAL '1' DAY > INTERVAL '1' HOUR, FROM words", Ok("5,true")),
];

const WILDCARDS: Steps = &[
    ("CREATE SCHEMA s", Ok("")),
    ("CREATE TABLE t (id INT, n INT)", Ok("")),
    ("CREATE TABLE s.t (id INT, n INT)", Ok("")),
    ("INSERT INTO t VALUES (1, 10)", Ok("")),
    ("INSERT INTO s.t SELECT t.* FROM public.t UNION ALL SELECT 2, 20", Ok("")),
    ("SELECT public.t.* FROM t", Ok("1,10")),
    ("SELECT T.* FROM s.t ORDER BY id DESC", Ok("2,20,1,10")),
    ("SELECT count(t.*) FROM ancho.s.t", Ok("2")),
    ("SELECT t.* FROM s.t JOIN public.t AS u USING (id)", Ok("1,10")),
    ("SELECT q.n FROM (SELECT t.* FROM s.t) q JOIN t USING (id)", Ok("10")),
    ("SELECT t.* EXCLUDE (n) FROM public.t", Ok("1")),
    ("SELECT t.* FROM public.t, s.t", Err("ambiguous")),
    ("SELECT s.t.* FROM t", Err("s.t is no table of this FROM")),
    ("SET search_path = s", Ok("")),
    ("CREATE VIEW v AS SELECT t.* FROM t WHERE id = 2", Ok("")),
    ("SELECT v.* FROM v", Ok("2,20")),
    ("RESET search_path", Ok("")),
    ("SELECT * REPLACE (n + 1 AS N) FROM t", Ok("1,11")),
    ("SELECT * REPLACE (2 AS Big) FROM (SELECT 1 AS \"Big\") q", Ok("2")),
    ("SELECT * REPLACE (n + 1 AS m) FROM t", Err("column m of REPLACE")),
    ("SELECT * FROM (WITH q AS (SELECT * REPLACE (1 AS m) FROM t) SELECT * FROM q x) y", Err("column m of REPLACE")),
    ("SELECT * FROM (WITH unused AS (SELECT * REPLACE (1 AS n) FROM t), q AS (SELECT 2) SELECT * FROM q) y", Ok("2")),
];

const MERGE_SCOPES: Steps = &[
    ("CREATE TABLE m (id INT, n INT, list INT[])", Ok("")),
    (
        "MERGE INTO m USING (SELECT 1 AS id) s ON m.id = s.id WHEN NOT MATCHED THEN INSERT (id, n) VALUES (id, 5)",
        Ok(""),
    ),
    (
        "MERGE INTO m USING (VALUES (2, 20, ARRAY[1]), (3, 30, ARRAY[1])) s (id, n, list) ON m.id = s.id \
         WHEN NOT MATCHED AND n < 30 THEN INSERT (id, n) VALUES (id, n + list[1] + s.list[1] + (SELECT max(n) FROM t)) \
         WHEN NOT MATCHED BY SOURCE AND id = 1 THEN UPDATE SET n = n + 1",
        Ok(""),
    ),
    ("SELECT id, n FROM m ORDER BY id", Ok("1,6,2,32")),
    ("MERGE INTO m USING t ON false WHEN NOT MATCHED AND m.id IS NULL THEN INSERT (id) VALUES (n)", Ok("")),
    ("MERGE INTO m USING t ON false WHEN NOT MATCHED THEN INSERT (list) VALUES (list)", Err("t.list")),
    ("SELECT id FROM m ORDER BY id", Ok("1,2,10")),
    ("MERGE INTO m USING t ON m.id = t.id WHEN MATCHED THEN UPDATE SET n = n", Err("mbiguous")),
];

const MERGED_LITERALS: Steps = &[
    (r#"CREATE TABLE l (id INT PRIMARY KEY, b BYTEA, ts ARROW('Timestamp(ms, "America/Denver")'))"#, Ok("")),
    (r"MERGE INTO l USING t ON false WHEN NOT MATCHED THEN INSERT VALUES (1, '\x01', '2024-07-01 12:00:00')", Ok("")),
    ("SELECT encode(b, 'hex'), ts = '2024-07-01 12:00:00Z' FROM l", Ok("01,true")),
    (r"INSERT INTO l (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET b = '\x02', ts = '2024-07-02 12:00:00'", Ok("")),
    ("SELECT encode(b, 'hex'), ts = '2024-07-02 12:00:00Z' FROM l", Ok("02,true")),
    (r"SELECT encode((ARRAY['\x41', NULL]::BYTEA[])[1], 'hex')", Ok("41")),
];

const BINARY_NAMES: Steps = &[
    ("CREATE TABLE bytes (a BLOB, b VARBINARY[])", Ok("")),
    ("ALTER TABLE bytes ADD COLUMN c BINARY", Ok("")),
    (r"INSERT INTO bytes VALUES ('\x01', ARRAY['\x02'::BLOB], CAST('\x03' AS VARBINARY))", Ok("")),
    ("SELECT encode(a, 'hex'), encode(b[1], 'hex'), encode(c, 'hex') FROM bytes", Ok("01,02,03")),
    // The items of a list are read like single strings.
    (r"UPDATE bytes SET b = ARRAY['\x41']", Ok("")),
    ("SELECT encode(b[1], 'hex') FROM bytes", Ok("41")),
    (r"MERGE INTO bytes USING (SELECT ARRAY['\x42'] AS s) src ON true WHEN MATCHED THEN UPDATE SET b = s", Ok("")),
    ("SELECT encode(b[1], 'hex') FROM bytes", Ok("42")),
    (r"SELECT encode((ARRAY[ARRAY['\x41']]::BYTEA[][])[1][1], 'hex')", Ok("41")),
    (r"SELECT count(b) FROM unnest(TRY_CAST(ARRAY['\x41', '\x4'] AS BYTEA[])) AS u(b)", Ok("1")),
    (r"SELECT in_dialect('ancho 0.3', encode((ARRAY['\x41']::BYTEA[])[1], 'hex'))", Ok("41")),
    (r"SELECT in_dialect('ancho 0.3', encode((string_to_array('\x41', ',')::BYTEA[])[1], 'hex'))", Ok("5c783431")),
    ("ALTER TABLE bytes ADD COLUMN d BINARY(16)", Err("the length of BINARY(16) is not supported")),
];

const UNORDERED: Result<&str, &str> = Err("ordering by collation");

/// In German, `b` sorts before `Z`.
const COLLATIONS: Steps = &[
    (r#"CREATE TABLE de (k INT PRIMARY KEY, s TEXT COLLATE "de_DE" UNIQUE, plain TEXT)"#, Ok("")),
    ("INSERT INTO de VALUES (1, 'b', 'b'), (2, 'Z', 'Z')", Ok("")),
    ("CREATE TABLE like_de (LIKE de)", Ok("")),
    ("CREATE VIEW sorted AS SELECT k FROM de ORDER BY s LIMIT 1", Ok("")),
    ("CREATE VIEW renamed AS SELECT s AS word FROM de", Ok("")),
    ("SELECT k FROM de ORDER BY s", UNORDERED),
    ("SELECT upper(s) || '!' AS loud FROM de ORDER BY 1", UNORDERED),
    ("SELECT k FROM de WHERE s < 'c'", UNORDERED),
    ("SELECT k FROM de WHERE s BETWEEN 'a' AND 'c'", UNORDERED),
    ("SELECT k FROM de WHERE (s, k) > ('a', 0)", UNORDERED),
    ("SELECT max(s) FROM de", UNORDERED),
    ("SELECT min_by(k, s) FROM de", UNORDERED),
    ("SELECT least(s, 'c') FROM de", UNORDERED),
    ("SELECT string_agg(plain, ',' ORDER BY s) FROM de", UNORDERED),
    ("SELECT rank() OVER (ORDER BY s) FROM de", UNORDERED),
    ("SELECT array_agg(k ORDER BY s) OVER (ORDER BY k) FROM de", UNORDERED),
    ("SELECT DISTINCT ON (k) k FROM de ORDER BY k, s", UNORDERED),
    ("SELECT s, count(*) FROM de GROUP BY s ORDER BY s", UNORDERED),
    ("SELECT plain FROM de UNION SELECT s FROM de ORDER BY 1", UNORDERED),
    ("SELECT unnest(ARRAY[s]) AS element FROM de ORDER BY 1", UNORDERED),
    ("SELECT 'c' > ALL (SELECT s FROM de)", UNORDERED),
    ("SELECT k FROM de a WHERE EXISTS (SELECT 1 FROM de b WHERE b.plain < a.s)", UNORDERED),
    ("SELECT * FROM sorted", UNORDERED),
    ("SELECT word FROM renamed ORDER BY word", UNORDERED),
    ("SELECT k FROM like_de ORDER BY s", UNORDERED),
    (r#"CREATE TABLE as_de AS SELECT k, upper(s) AS loud, s COLLATE "C" AS bytes FROM de"#, Ok("")),
    ("SELECT k FROM as_de ORDER BY loud", UNORDERED),
    ("SELECT min(bytes) FROM as_de", Ok("Z")),
    ("CREATE TABLE of_view AS SELECT * FROM renamed", Ok("")),
    ("SELECT * FROM of_view ORDER BY word", UNORDERED),
    ("CREATE MATERIALIZED VIEW kept AS SELECT * FROM renamed", Err("in a materialized view; write COLLATE")),
    (r#"CREATE MATERIALIZED VIEW kept AS SELECT s COLLATE "C" AS s FROM de"#, Ok("")),
    ("SELECT min(s) FROM kept", Ok("Z")),
    ("DROP MATERIALIZED VIEW kept", Ok("")),
    ("DELETE FROM de WHERE s < 'c'", UNORDERED),
    ("UPDATE de SET plain = NULL WHERE s < 'c'", UNORDERED),
    (r#"SELECT k FROM de ORDER BY plain COLLATE "de_DE""#, Err("strings sort by their bytes")),
    (r#"SELECT s FROM de ORDER BY s COLLATE "C" LIMIT 1"#, Ok("Z")),
    (r#"SELECT s FROM de WHERE s < 'a' COLLATE "C""#, Ok("Z")),
    (r#"SELECT max(word COLLATE "C") FROM renamed"#, Ok("b")),
    ("SELECT s FROM de ORDER BY length(s), plain LIMIT 1", Ok("Z")),
    ("SELECT max_by(s, k), count(DISTINCT s) FROM de WHERE s IN ('b', 'Z') AND s <> 'c'", Ok("Z,2")),
    (r#"UPDATE de SET plain = NULL WHERE s COLLATE "C" < 'a'"#, Ok("")),
    ("SELECT k FROM de WHERE plain IS NULL", Ok("2")),
    (r#"SELECT min(q.s) FROM (SELECT s COLLATE "C" FROM de) q"#, Ok("Z")),
    (
        r#"BEGIN; ALTER TABLE de ADD z TEXT COLLATE "sv_SE"; UPDATE de SET z = s; DELETE FROM de WHERE z < 'c'; COMMIT"#,
        UNORDERED,
    ),
    (r#"ALTER TABLE de ALTER COLUMN s TYPE TEXT COLLATE "C""#, Ok("")),
    ("SELECT * FROM sorted", Ok("2")),
    ("SELECT max(s) FROM de", Ok("b")),
    (r#"ALTER TABLE de ALTER COLUMN s TYPE TEXT COLLATE "de_DE""#, Ok("")),
    ("SELECT max(s) FROM de", UNORDERED),
    (r#"CREATE TABLE no (s TEXT COLLATE "de_DE" CHECK (s < 'b'))"#, UNORDERED),
    (r#"CREATE TABLE no (s TEXT COLLATE "de_DE", g BOOLEAN GENERATED ALWAYS AS (s < 'b') STORED)"#, UNORDERED),
    (r#"CREATE TABLE no (s TEXT COLLATE "de_DE") PARTITION BY (s < 'b')"#, UNORDERED),
    ("ALTER TABLE like_de PARTITION BY (s < 'b')", UNORDERED),
    ("ALTER TABLE like_de ADD CHECK (s < 'b')", UNORDERED),
    ("ALTER TABLE like_de ADD CHECK (s < 'b') NOT VALID", UNORDERED),
    ("ALTER TABLE like_de ADD g TEXT GENERATED ALWAYS AS (least(s, 'b')) STORED", UNORDERED),
    (r#"ALTER TABLE like_de ADD z TEXT COLLATE "sv_SE" CHECK (z < 'b')"#, UNORDERED),
    ("CREATE UNIQUE INDEX ON like_de (k) WHERE s < 'b'", UNORDERED),
    (r#"ALTER TABLE like_de ADD CHECK (s COLLATE "C" < 'b' AND s <> '' AND plain < 'b')"#, Ok("")),
    (r#"ALTER TABLE like_de ALTER COLUMN plain TYPE TEXT COLLATE "de_DE""#, UNORDERED),
    ("INSERT INTO like_de VALUES (1, 'Z', 'Z')", Ok("")),
];

/// PostgreSQL would not run the actions of foreign keys after these.
const WITHOUT_TRIGGERS: Steps = &[
    ("SET session_replication_role = replica", Err("it is always 'origin'")),
    ("CREATE TABLE checked (k INT REFERENCES de)", Ok("")),
    ("ALTER TABLE de DISABLE TRIGGER ALL", Ok("")),
    ("CREATE TABLE cascaded (k INT REFERENCES de ON DELETE CASCADE)", Ok("")),
    ("ALTER TABLE de DISABLE TRIGGER ALL", Err("would not stop the actions")),
    ("ALTER TABLE cascaded DISABLE TRIGGER ALL", Ok("")),
];

/// `t` has the row (1, 10).
const REFUSED: &[(&str, ErrorKind)] = &[
    ("DROP TEMPORARY TABLE t", ErrorKind::NotFound),
    ("DROP TEMPORARY TABLE t CASCADE", ErrorKind::NotFound),
    ("DROP TEMPORARY TABLE public.t", ErrorKind::Unsupported),
    ("CREATE TABLE IF NOT EXISTS x (a TEXT COLLATE NOCASE)", ErrorKind::Unsupported),
    ("CREATE UNIQUE INDEX ON kv (value COLLATE NOCASE)", ErrorKind::Unsupported),
    ("CREATE TABLE x (k INT) WITH (replicas = 1) OPTIONS (spread = 'off')", ErrorKind::Unsupported),
    ("CREATE TABLE x (k INT INVISIBLE)", ErrorKind::Unsupported),
    ("CREATE TABLE x (price FLOAT(7, 2))", ErrorKind::Unsupported),
    ("CREATE TEMP SCHEMA x", ErrorKind::Unsupported),
    ("CREATE TEMP INDEX x ON t (n)", ErrorKind::Unsupported),
    ("DROP TEMPORARY SCHEMA s CASCADE", ErrorKind::Unsupported),
    ("DROP TABLE t ON other", ErrorKind::Unsupported),
    ("DELETE FROM t (2)", ErrorKind::Unsupported),
    ("WITH gone AS (DELETE FROM t RETURNING *) DELETE FROM t", ErrorKind::Unsupported),
    ("UPDATE t SET m.n = 0 FROM m", ErrorKind::Unsupported),
    ("MERGE INTO t USING m ON m.id = t.id WHEN MATCHED THEN UPDATE SET m.n = 0", ErrorKind::Unsupported),
    ("CREATE TABLE x (a INT PRIMARY KEY, b INT PRIMARY KEY)", ErrorKind::Invalid),
    ("CREATE TABLE x (a INT, KEY by_a (a))", ErrorKind::Unsupported),
    ("CREATE TABLE x AS SELECT quantile_cont(n, 0.5 ORDER BY id DESC) FROM t", ErrorKind::Unsupported),
];

const KEPT: Steps = &[
    ("CREATE TABLE IF NOT EXISTS t (a TEXT COLLATE NOCASE, b TIMESTAMP ON UPDATE now())", Ok("")),
    ("DROP TEMPORARY TABLE IF EXISTS t", Ok("")),
    ("CREATE TEMP TABLE t (a INT)", Ok("")),
    ("DROP TEMPORARY TABLE t", Ok("")),
    ("UPDATE t AS x SET x.n = n + 1", Ok("")),
    ("SELECT * FROM t", Ok("1,11")),
    ("SELECT quantile_cont(n, 0.5 ORDER BY id) = 11 FROM t", Ok("true")),
    ("CREATE TABLE options (a INT PRIMARY KEY, PRIMARY KEY (a)) WITH (replicas = 1)", Ok("")),
];

#[test]
fn clauses_have_their_effect_or_are_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        check(&client, &[KEYWORDS_AS_COLUMNS, WILDCARDS, MERGE_SCOPES, MERGED_LITERALS, BINARY_NAMES].concat()).await?;
        for (sql, kind) in REFUSED {
            let outcome = client.update(sql).await;
            ensure!(outcome.as_ref().is_err_and(|failure| failure.kind() == *kind), "{sql}: {outcome:?}");
        }
        check(&client, KEPT).await?;
        check(&client, &[COLLATIONS, WITHOUT_TRIGGERS].concat()).await?;
        ensure!(client.query("DELETE FROM s.t WHERE id = 2 RETURNING s.t.*").await?.rows() == 1);
        ensure!(client.query("SHOW FUNCTIONS LIKE 'it''s'").await?.rows() == 0);
        for sql in [
            "SHOW FUNCTIONS LIKE 'upper'",
            "SELECT 1 FROM information_schema.routines WHERE routine_name = 'sum'",
            "SELECT 1 FROM t JOIN information_schema.parameters p ON p.ordinal_position = t.id AND specific_name = 'lpad'",
        ] {
            ensure!(client.query(sql).await?.rows() > 0, "{sql}");
        }
        // The query of `COPY` is read like any other.
        let query = "SELECT * FROM t WHERE id IS DISTINCT FROM 2 AND n < 1_000";
        std::fs::create_dir_all(cluster.dir().join("files"))?;
        let file = cluster.dir().join("files/t.csv");
        ensure!(client.update(&format!("-- export\nCOPY/**/({query}) TO '{}'", file.display())).await? == 1);
        cluster.stop().await
    });
}
