//! What users get for typical mistakes: the SQLSTATE that other databases give, and one sentence without our internals.
use ancho_core::error::{Culprit, ErrorKind};
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

const TABLES: [&str; 4] = [
    "CREATE TABLE m (id BIGINT NOT NULL, name TEXT, price DECIMAL(5, 2), day DATE) PARTITION BY (bucket(3, id))",
    "INSERT INTO m VALUES (1, 'one', 1.50, '2024-01-31'), (2, 'two', NULL, '2024-02-29'), (3, NULL, 3, NULL)",
    "CREATE TABLE k (k BIGINT, v BIGINT, PRIMARY KEY (k)) PARTITION BY (bucket(3, k))",
    "INSERT INTO k VALUES (1, 10), (2, 20)",
];

/// Statement, SQLSTATE, part of the sentence.
const QUERIES: &[(&str, &str, &str)] = &[
    ("SELEC 1", "42601", "syntax error"),
    ("SELECT 'abc", "42601", "syntax error"),
    ("SELECT 1 +", "42601", "syntax error"),
    ("SELECT id FROM m UNION SELECT id, name FROM m", "42601", "columns"),
    ("SELECT * FROM nope", "42P01", "table nope does not exist"),
    ("SELECT * FROM other.nope", "42P01", "table other.nope does not exist"),
    ("SELECT * FROM other.m", "42P01", "table other.m does not exist; did you mean public.m?"),
    ("SUMMARIZE queries", "42P01", "did you mean system.queries?"),
    ("SUMMARIZE WITH a AS (SELECT 1) DELETE FROM m", "42000", "a query that changes nothing"),
    ("SELECT nam FROM m", "42703", "column nam does not exist here; there are m.id, m.name"),
    ("SELECT m.nam FROM m", "42703", "column m.nam does not exist"),
    ("SELECT x.id FROM m", "42P01", "column x.id does not exist"),
    ("SELECT id FROM m WHERE Nam = 'x'", "42703", "column nam does not exist"),
    ("SELECT id FROM m a, m b", "42702", "column id is ambiguous"),
    ("SELECT 1 FROM m, m", "42712", "called"),
    ("WITH a AS (SELECT 1), a AS (SELECT 2) SELECT * FROM a", "42712", "a"),
    ("SELECT strlen('a')", "42883", "function strlen does not exist; did you mean length?"),
    ("SELECT lenght('a')", "42883", "function lenght does not exist; did you mean length?"),
    ("SELECT group_concat('a')", "42883", "function group_concat does not exist; did you mean string_agg?"),
    ("SELECT flor(1.5)", "42883", "function flor does not exist; did you mean floor?"),
    ("SELECT sum(name) FROM m", "42883", "sum"),
    ("SELECT abs(1, 2)", "42883", "abs"),
    ("SELECT id, count(*) FROM m", "42803", "GROUP BY"),
    ("SELECT id FROM m WHERE count(*) > 1", "42803", "aggregate"),
    ("SELECT name + day FROM m", "42883", "Date32"),
    ("SELECT id FROM m WHERE day = TRUE", "42883", "Date32"),
    ("SELECT CAST(day AS BOOLEAN) FROM m", "42846", "Date32"),
    ("SELECT 1 / 0", "22012", "division by zero"),
    ("SELECT 1 / (id - 1) FROM m", "22012", "division by zero"),
    ("SELECT 1 % (id - 1) FROM m", "22012", "division by zero"),
    ("SELECT price / (id - 1) FROM m", "22012", "division by zero"),
    ("SELECT CAST('x' AS INT)", "22P02", "'x' cannot be read as Int32"),
    ("SELECT CAST(name AS INT) FROM m", "22P02", "cannot be read as Int32"),
    ("SELECT CAST(name AS BIGINT) FROM m WHERE id < 3 ORDER BY name", "22P02", "cannot be read as Int64"),
    ("SELECT CAST(name AS DECIMAL(5, 2)) FROM m", "22P02", "cannot be read as Decimal128"),
    ("SELECT CAST(name AS BOOLEAN) FROM m", "22P02", "cannot be read as Boolean"),
    ("SELECT CAST(name AS DATE) FROM m", "22007", "cannot be read as Date32"),
    ("SELECT CAST('2020-13-45' AS TIMESTAMP)", "22008", "2020-13-45"),
    ("SELECT DATE 'soon'", "22007", "soon"),
    ("SELECT INTERVAL 'soon'", "22007", "soon"),
    ("SELECT CAST(300 AS TINYINT)", "22003", "300 does not fit type Int8"),
    ("SELECT CAST(id + 300 AS TINYINT) FROM m", "22003", "does not fit type Int8"),
    ("SELECT 9223372036854775807 + id FROM m", "22003", "9223372036854775807"),
    ("SELECT sum(9223372036854775807) FROM m", "22003", "sum"),
    ("SELECT CAST(id + 123456 AS DECIMAL(5, 2)) FROM m", "22003", "too large"),
    ("SELECT extract(nonsense FROM day) FROM m", "22023", "nonsense"),
    ("SELECT date_trunc('nonsense', day) FROM m", "22023", "nonsense"),
    ("SELECT name FROM m WHERE name ~ '('", "2201B", "("),
    ("SELECT (SELECT id FROM m)", "21000", "at most one"),
    ("SELECT id, (SELECT k.k FROM k WHERE k.k <> m.id) FROM m", "21000", "at most one"),
    ("SELECT id, (SELECT max(k) FROM k WHERE k <> r) FROM (SELECT id, random() r FROM m) q", "0A000", "subquery"),
    ("SELECT id FROM m ORDER BY 7", "42P10", "7"),
    ("SELECT count(*) FROM m GROUP BY 9", "42P10", "9"),
    ("SELECT id FROM m LIMIT -1", "2201W", "LIMIT"),
    ("SELECT id FROM m LIMIT\n1 - 2", "2201W", "at Line: 2, Column: 1"),
    ("SELECT id FROM m LIMIT 1 OFFSET\n-1", "2201X", "at Line: 2"),
    ("SELECT id,\nextract(nonsense FROM day) FROM m", "22023", "at Line: 2"),
    ("SELECT id,\nday::uuid FROM m", "42846", "at Line: 2, Column: 1"),
    ("SELECT id,\nuuidv4() = 'x' FROM m", "22P02", "at Line: 2, Column: 1"),
    ("SELECT sum(id) OVER (ORDER BY id ROWS BETWEEN\n2 FOLLOWING AND 1 FOLLOWING) FROM m", "42P20", "at Line: 2"),
    ("SELECT id FROM m WHERE (id, name) IN ((1, 2, 3))", "42601", "2 values"),
    ("SELECT id || 1 FROM m", "42804", "Int64"),
    ("SELECT id FROM m WHERE id IN (SELECT id, name FROM m)", "42601", "one column"),
    ("SELECT substring(name) FROM m", "42601", "FROM 2"),
    ("SELECT * FROM m JOIN k ON m.id", "42804", "boolean"),
    ("SELECT id FROM m FOR UPDATE SKIP LOCKED", "0A000", "FOR UPDATE"),
    ("SHOW CREATE PROCEDURE m", "0A000", "SHOW CREATE TABLE"),
    ("EXPLAIN ANALYZE DELETE FROM m", "0A000", "ANALYZE"),
];

/// As [`QUERIES`], for statements that change something and must not.
const UPDATES: &[(&str, &str, &str)] = &[
    ("INSERT INTO m VALUES (NULL, 'x', 1, NULL)", "23502", "column id of table m is declared NOT NULL"),
    ("INSERT INTO m (name) VALUES ('x')", "23502", "column id of table m"),
    ("UPDATE m SET id = NULL WHERE id = 1", "23502", "column id of table m"),
    ("INSERT INTO k VALUES (5, 1), (NULL, 1)", "23502", "column k of table k is in the primary key"),
    ("UPDATE k SET k = 2 WHERE k = 1", "23505", "table k: another row has the key (2)"),
    ("UPDATE k SET k = 7", "23505", "table k: two rows would get the key (7)"),
    ("UPDATE k SET v = x.b FROM (VALUES (1, 1), (1, 2)) AS x (a, b) WHERE k.k = x.a", "21000", "table k"),
    ("INSERT INTO m VALUES (4)", "42601", "expected 4"),
    ("INSERT INTO m (id, name) VALUES (4)", "42601", "expected 2"),
    ("INSERT INTO m (id, nope) VALUES (4, 1)", "42703", "nope"),
    ("INSERT INTO m (id, id) VALUES (4, 4)", "42701", "id"),
    ("INSERT INTO nope VALUES (1)", "42P01", "table nope does not exist"),
    ("INSERT INTO m (id, price) VALUES (4, 123456)", "22003", "123456"),
    ("INSERT INTO m (id, price) SELECT 4, id * 100000 FROM m", "22003", "too large"),
    ("INSERT INTO m (id, day) VALUES (4, 'soon')", "22007", "soon"),
    ("INSERT INTO m (id) VALUES ('x')", "22P02", "'x' cannot be read as Int64"),
    ("INSERT INTO m (id) SELECT 1 / (id - 1) FROM m", "22012", "division by zero"),
    ("INSERT INTO m (id) VALUES (4) RETURNING nope", "42703", "nope"),
    ("INSERT INTO k VALUES (1, 1) ON CONFLICT (v) DO NOTHING", "42P10", "ON CONFLICT"),
    ("INSERT INTO k VALUES (1, 1) ON CONFLICT (v) DO UPDATE SET v = 1", "42P10", "at Line: 1, Column: 42"),
    ("UPDATE m SET id = 1, id = 2", "42601", "at Line: 1, Column: 22"),
    ("MERGE INTO k USING m ON k = id WHEN MATCHED THEN UPDATE SET v =\nname + day", "42883", "Line: 2, Column: 1"),
    ("MERGE INTO k USING m ON k = id WHEN MATCHED AND\nday = TRUE THEN DELETE", "42883", "Line: 2, Column: 1"),
    ("MERGE INTO k USING m ON\nday = TRUE WHEN MATCHED THEN DELETE", "42883", "Line: 2, Column: 1"),
    ("MERGE INTO k USING (SELECT\nabs(1, 2) a) s ON k = a WHEN MATCHED THEN DELETE", "42883", "Line: 2, Column: 1"),
    ("MERGE INTO m USING m s ON FALSE WHEN NOT MATCHED THEN INSERT (id) VALUES (\nname + day)", "42883", "Line: 2"),
    ("INSERT INTO k VALUES (1, 1) ON CONFLICT (k) DO UPDATE SET v =\nabs(1, 2)", "42883", "Line: 2, Column: 1"),
    ("INSERT INTO k VALUES (1, 1) ON CONFLICT (k) DO UPDATE SET v =\nexcluded.v || 1", "42804", "Line: 2, Column: 1"),
    ("UPDATE m SET (id, name) = (1, 'a', 2)", "0A000", "at Line: 1, Column: 28"),
    ("MERGE INTO k USING m ON k = id WHEN NOT MATCHED THEN INSERT (k)\nVALUES (1, 2)", "42000", "at Line: 2"),
    ("MERGE INTO k USING m ON k = id WHEN NOT MATCHED THEN INSERT (k, k)\nVALUES (1, 2)", "42000", "at Line: 2"),
    ("CREATE VIEW w AS SELECT id, count(*) FROM m", "42803", "at Line: 1, Column: 25"),
    ("CREATE OR REPLACE VIEW w AS\n  SELECT abs(1, 2)", "42883", "at Line: 2, Column: 10"),
    ("UPDATE k SET v = sum(v)", "42803", "aggregate functions are not allowed in UPDATE"),
    ("MERGE INTO k USING m ON k = id WHEN MATCHED THEN UPDATE SET v = sum(id)", "42803", "not allowed in MERGE"),
    ("INSERT INTO k VALUES (1, 1) ON CONFLICT (k) DO UPDATE SET v = sum(excluded.v)", "42803", "not allowed in UPDATE"),
    ("UPDATE k SET v = (SELECT sum(k.v))", "42803", "an aggregate of the outer query is not allowed"),
    ("CREATE FUNCTION f(x INT) RETURNS DATE RETURN x > 1", "42846", "Date32"),
    ("UPDATE m SET nope = 1", "42703", "nope"),
    ("UPDATE m SET name = nope", "42703", "nope"),
    ("UPDATE m SET id = 5, id = 6", "42601", "id is set twice"),
    ("UPDATE nope SET a = 1", "42P01", "table nope does not exist"),
    ("DELETE FROM m WHERE nope = 1", "42703", "nope"),
    ("DELETE FROM m WHERE 1 / (id - 1) = 0", "22012", "division by zero"),
    ("DELETE FROM m RETURNING count(*)", "42803", "RETURNING"),
    ("CREATE TABLE m (id INT)", "42P07", "table m"),
    ("CREATE TABLE n (a INT, a INT)", "42701", "column a"),
    ("CREATE TABLE n (a INT, PRIMARY KEY (b))", "42703", "b"),
    ("CREATE TABLE n (a NOTYPE)", "42704", "NOTYPE"),
    ("CREATE TABLE n (a NUMERIC(77))", "42000", "a precision from 1 to 76"),
    ("CREATE TABLE n (a DECIMAL(300, 2)[])", "42000", "a precision from 1 to 76"),
    ("ALTER TABLE m ADD COLUMN wide DECIMAL(300)", "42000", "a precision from 1 to 76"),
    ("CREATE TABLE n AS SELECT nope FROM m", "42703", "nope"),
    ("CREATE TABLE n (a INT) PARTITION BY (bucket(4, b))", "42703", "b"),
    ("CREATE TABLE n (a INT CHECK (nope > 1))", "42703", "nope"),
    ("CREATE TABLE n (a INT DEFAULT nope)", "42703", "DEFAULT"),
    ("CREATE TABLE n (a INT CHECK (a > nope))", "42703", "at Line: 1, Column: 34"),
    ("CREATE TABLE n (a INT DEFAULT nope(1))", "42883", "at Line: 1, Column: 31"),
    ("CREATE FUNCTION f(a INT) RETURNS INT RETURN\na + nope", "42703", "at Line: 2, Column: 5"),
    ("CREATE TABLE n AS SELECT 1 a, 2 a", "42701", "at Line: 1, Column: 19"),
    ("CREATE VIEW w AS SELECT 1 a, 2 a", "42701", "at Line: 1, Column: 18"),
    ("CREATE VIEW w (a, a) AS SELECT 1, 2", "42701", "at Line: 1, Column: 19"),
    ("CREATE VIEW w (a, b) AS SELECT 1", "42000", "at Line: 1, Column: 19"),
    ("DROP TABLE nope", "42P01", "table nope does not exist"),
    ("ALTER TABLE nope RENAME TO n", "42P01", "table nope does not exist"),
    ("ALTER TABLE m RENAME TO k", "42P07", "table k"),
    ("ALTER MATERIALIZED VIEW v SET TABLESPACE x y", "0A000", "RENAME TO"),
    ("SET nope = 1", "42704", "nope"),
];

/// `^` stands before the position of the error. A statement without it has none.
const PLACES: &[&str] = &[
    // Checks, defaults and generated columns.
    "CREATE TABLE n (\"é\" TEXT CHECK (\"é\" <> 'ñ' AND ^nope > 1 AND nope < 9))",
    "CREATE TABLE nope (a INT,\n  CHECK (nope.a > 0\n    AND ^nope(a)))",
    "CREATE TABLE n (a INT, d DATE,\n  CHECK (a > 0 AND ^d = TRUE))",
    "CREATE TABLE n (a INT CHECK (a > ^'x'::int))",
    "CREATE TABLE n (a INT CHECK (^a + 1))",
    "CREATE TABLE n (a INT CHECK (a > (^SELECT 1)))",
    "CREATE TABLE n (a INT, b INT DEFAULT 1 + ^a)",
    "CREATE TABLE n (a INT DEFAULT ^'x')",
    "CREATE TABLE n (a INT,\n  b INT GENERATED ALWAYS AS (a + ^abs(a, a)) STORED)",
    "ALTER TABLE m ADD CONSTRAINT nope CHECK (id > ^nope)",
    "ALTER TABLE m ALTER id SET DEFAULT\n1 + ^nope()",
    "ALTER TABLE m ADD nope INT GENERATED ALWAYS AS (id + ^other) STORED",
    // Functions.
    "CREATE FUNCTION nope(a INT) RETURNS INT\n  RETURN nope.a + $1 + ^nope",
    "CREATE FUNCTION f(d DATE) RETURNS BOOLEAN RETURN d IS NULL OR ^d = TRUE",
    "CREATE FUNCTION f(a TEXT) RETURNS TEXT LANGUAGE SQL AS 'SELECT ''é''''s'' ||\n  ''ñ'' || ^nope || nope'",
    r"CREATE FUNCTION f(a TEXT) RETURNS TEXT LANGUAGE SQL AS E'SELECT\n\'\u00e9\x41\101\' || ''ñ'' || ^nope'",
    "CREATE FUNCTION f(a TEXT) RETURNS TEXT AS $body$\n  SELECT 'é' || ^nope(a)\n$body$ LANGUAGE SQL",
    "CREATE FUNCTION f() RETURNS INT\nAS $$SELECT 1 + ^)$$ LANGUAGE SQL",
    "CREATE FUNCTION f() RETURNS INT\nAS $$SELECT 1 + ^$$ LANGUAGE SQL",
    "CREATE FUNCTION f() RETURNS INT\nAS $$SELECT ^'a$$ LANGUAGE SQL",
    "CREATE FUNCTION f() RETURNS INT RETURN 1 + (^SELECT 1)",
    "CREATE FUNCTION f(nope INT, b ^nope) RETURNS INT RETURN 1",
    "CREATE FUNCTION f() RETURNS INT LANGUAGE ^plpgsql AS ''",
    "CREATE FUNCTION f(x INT, ^x INT) RETURNS INT RETURN x",
    "CREATE FUNCTION f(x INT) RETURNS DATE RETURN ^x > 1",
    // The other clauses of definitions.
    "CREATE TABLE n (a INT, b INT,\n  ^a INT, c INT)",
    "CREATE TABLE n (nope INT, b ^nope[], c INT)",
    "CREATE TABLE nope (a INT, PRIMARY KEY (a, ^nope))",
    "CREATE TABLE n (a INT, b INT, UNIQUE (a), UNIQUE (b, ^b, a))",
    "CREATE TABLE n (a INT) PARTITION BY (a, bucket(4, ^nope))",
    "CREATE TABLE n (a INT) CLUSTER BY (a, ^nope)",
    "CREATE TABLE n (a INT) ORDER BY (^a)",
    "CREATE TABLE n (a INT) WITH (sort_columns = 'a', ^nope = 1)",
    "CREATE TABLE n (a INT) WITH (^sort_columns = 'nope')",
    "CREATE TABLE n (a BIGINT, FOREIGN KEY (a) REFERENCES k (^a))",
    "CREATE TABLE n AS SELECT id, 'é', ^nope, nope FROM m",
    "CREATE TABLE nope AS SELECT * FROM ^nope",
    "CREATE VIEW w AS SELECT ^nope, nope FROM m",
    "CREATE MATERIALIZED VIEW w AS\n  SELECT id, ^abs(1, 2) FROM m WITH NO DATA",
    "CREATE MATERIALIZED VIEW w WITH (^nope = 1) AS SELECT id FROM m",
    "CREATE INDEX nope ON m (id, ^nope)",
    "ALTER TABLE m ADD UNIQUE (id, ^nope)",
    "ALTER TABLE m ADD ^name TEXT",
    "ALTER TABLE m ADD nope ^nope",
    "ALTER TABLE m DROP ^nope",
    "ALTER TABLE m PARTITION BY (bucket(2, ^nope))",
    "ALTER TABLE m SET (^nope = 1)",
    "CREATE TABLE n (a INT, ^LIKE m INCLUDING COMMENTS)",
    "CREATE VIEW ^w WITH (security_barrier = true) AS SELECT 1",
    "CREATE OR REPLACE VIEW IF NOT EXISTS ^w AS SELECT 1",
    "CREATE INDEX i ON m (id) INCLUDE (^nope)",
    "CREATE INDEX i ON m (id) WHERE ^nope > 1",
    "CREATE UNIQUE INDEX i ON ^m (name) NULLS NOT DISTINCT",
    "CREATE INDEX i ON m USING ^nope (id)",
    // Clauses of a query.
    "INSERT INTO k\n^SELECT id, id FROM m FOR UPDATE NOWAIT",
    "CREATE VIEW w AS SELECT * FROM (^SELECT id FROM m FOR UPDATE NOWAIT) q",
    "CREATE TABLE n AS SELECT id FROM k, ^m TABLESAMPLE BERNOULLI (1) REPEATABLE (1)",
    "CREATE TABLE n AS SELECT id, ^abs(id) FILTER (WHERE id > 1) FROM m",
    "CREATE TABLE n AS SELECT id FROM m ^ASOF RIGHT SEMI JOIN k ON id > v",
    "CREATE TABLE n AS WITH ^r AS (SELECT random() AS a) SELECT r.a FROM r, r s",
    // Objects that are missing.
    "CREATE TABLE ^nope.n (nope INT)",
    "CREATE VIEW ^nope.w AS SELECT 1 AS a",
    "CREATE FUNCTION ^nope.f() RETURNS INT RETURN 1",
    "ALTER TABLE ^nope ADD COLUMN nope INT",
    "ALTER TABLE m DROP CONSTRAINT ^nope",
    // Names that are taken.
    "CREATE TABLE n (a INT, CONSTRAINT c CHECK (a > 0), CONSTRAINT ^c CHECK (a > 1))",
    "MERGE INTO k USING ^k ON TRUE WHEN MATCHED THEN DELETE",
    "CREATE TABLE ^k (k INT)",
    "CREATE TABLE ^m AS SELECT id FROM m",
    "CREATE VIEW ^k AS SELECT id FROM m",
    "CREATE MATERIALIZED VIEW ^k AS SELECT id FROM m",
    "CREATE INDEX ^by_v ON m (id)",
    "CREATE SCHEMA ^public",
    "CREATE FUNCTION ^abs(a INT) RETURNS INT RETURN a",
    "ALTER TABLE m RENAME TO ^k",
    "ALTER TABLE m RENAME name TO ^price",
    "ALTER TABLE k ADD CONSTRAINT ^positive CHECK (v > 1)",
    // COPY.
    "COPY m (id, ^nope) FROM 'file:///nope.csv'",
    "COPY m TO 'file:///nope.csv' (header, ^nope 1)",
    "COPY m TO 'file:///nope.csv' (header, ^skip 1)",
    "COPY m TO 'file:///nope.csv' (partition_by id, ^bom)",
    "COPY m TO ^'nope.csv' (header)",
    "COPY m FROM 'file:///nope.csv' PARTITIONED BY (^id)",
    "COPY m TO 'DIRECTORY/new/' STORED AS CSV PARTITIONED BY (id, ^nope)",
    "COPY m FROM ^STDIN",
    // Statements with a parser of their own.
    "ALTER TABLE m PARTITION BY (id + ^)",
    "UNDROP TABLE ^,",
    "CREATE POLICY p ON m USING ^id",
    // Changes of rows.
    "DELETE FROM m WHERE id = 1\nLIMIT ^1",
    "UPDATE m SET id = 1 ORDER BY ^id",
    "UPDATE m SET ^other.id = 1",
    "INSERT INTO k VALUES (1, 1) ON DUPLICATE KEY UPDATE ^v = 1",
    "MERGE INTO k USING m ON k = id WHEN NOT MATCHED THEN ^INSERT VALUES (1, 2), (3, 4)",
    "MERGE INTO k USING m ON k = id WHEN MATCHED THEN UPDATE SET v = (SELECT max(n) FROM g) + ^sum(id)",
    "MERGE INTO k USING m ON k = id WHEN MATCHED AND ^sum(id) > 0 THEN DELETE",
    "MERGE INTO k USING m ON k = id WHEN NOT MATCHED THEN INSERT VALUES (1, ^sum(id))",
    "UPDATE k SET v = 1 + ^sum(v)",
    "INSERT INTO k VALUES (1, 1) ON CONFLICT (k) DO UPDATE SET v = 1 + ^sum(v)",
    "INSERT INTO k VALUES (1, 1) ON CONFLICT (k) DO UPDATE SET v = 1 WHERE 0 < ^sum(v)",
    "INSERT INTO g VALUES (DEFAULT, 1), (^7, 2)",
    "INSERT INTO g (n) VALUES (1 + ^nope)",
    "UPDATE g SET n = n + ^nope",
    "UPDATE g SET id = ^7",
    // The part at fault is stored, or is inside a string.
    "CREATE TABLE n (n INT, LIKE g)",
    "CREATE TABLE n (a INT)\nWITH (^maintained_aggregates = 'sum(a) WHERE )')",
];

#[test]
fn errors_of_definitions_and_changes_have_their_position() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = cluster.client()?;
        let numbered =
            "CREATE TABLE g (id BIGINT GENERATED ALWAYS AS IDENTITY, n BIGINT GENERATED BY DEFAULT AS IDENTITY)";
        let named = ["CREATE INDEX by_v ON k (v)", "ALTER TABLE k ADD CONSTRAINT positive CHECK (v > 0)"];
        for definition in [TABLES[0], TABLES[2], numbered].into_iter().chain(named) {
            client.update(definition).await?;
        }
        let (directory, mut wrong) = (cluster.dir().join("files"), Vec::new());
        std::fs::create_dir_all(&directory)?;
        for dialect in ["ancho", "postgresql"] {
            client.update(&format!("SET dialect = '{dialect}'")).await?;
            for marked in PLACES {
                let marked = marked.replace("DIRECTORY", &directory.to_string_lossy());
                let expected = marked.split_once('^').map(|(before, _)| {
                    (before.split('\n').count(), before.chars().rev().take_while(|own| *own != '\n').count() + 1)
                });
                let error = client.update(&marked.replace('^', "")).await.err().context(marked.clone())?.error;
                let found =
                    if let Some(Culprit::Token(line, at, _)) = error.culprit() { Some((line, at)) } else { None };
                if found != expected {
                    wrong.push(format!("{dialect}: {marked}\n    {expected:?}: {error}"));
                }
            }
        }
        ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
        cluster.stop().await
    });
}

/// What no user should have to read.
const INTERNALS: &[&str] = &[
    "DataFusion",
    "Arrow",
    "External",
    "Internal error",
    "Execution error",
    "Error during",
    "partition id",
    "partition '",
    "executor",
    "sender",
    "://",
    "\n",
    "ParserError",
    "__ancho",
    "ancho_cast",
];

#[test]
fn mistakes_are_told_in_one_sentence_with_their_state() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for table in TABLES {
            client.update(table).await?;
        }
        let mut wrong = Vec::new();
        for (sql, state, part) in QUERIES {
            check(sql, state, part, client.query(sql).await.map(|_| ()), &mut wrong);
        }
        let before = all_rows(&client).await?;
        for (sql, state, part) in UPDATES {
            check(sql, state, part, client.update(sql).await.map(|_| ()), &mut wrong);
        }
        ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
        ensure!(all_rows(&client).await? == before, "a statement failed and changed something");
        cluster.stop().await
    });
}

fn check(sql: &str, state: &str, part: &str, outcome: ancho_integration::client::Result<()>, wrong: &mut Vec<String>) {
    let Err(failure) = outcome else { return wrong.push(format!("{sql}: succeeded")) };
    let error = failure.error;
    let told = &error.message;
    let hidden = INTERNALS.iter().find(|internal| told.contains(**internal));
    if error.sqlstate() != state
        || !told.contains(part)
        || hidden.is_some()
        || told.len() > 300
        || error.kind == ErrorKind::Internal
    {
        wrong.push(format!("{sql}\n    {} for {state}, {part:?}: {error} {hidden:?}", error.sqlstate()));
    }
}

async fn all_rows(client: &Client) -> anyhow::Result<String> {
    let mut all = String::new();
    for sql in
        ["SELECT * FROM m ORDER BY id", "SELECT * FROM k ORDER BY k", "SELECT table_name FROM system.tables ORDER BY 1"]
    {
        let answer = client.query(sql).await.context(sql)?;
        all += &format!("{:?}", answer.batches);
    }
    Ok(all)
}
