//! Defaults, `CHECK`, `UNIQUE`, `ON CONFLICT`, `RETURNING`, `LIKE` and named indexes.
use ancho_integration::{client::Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use arrow::util::display::{ArrayFormatter, FormatOptions};

/// The rows of a statement, sorted, or its count; for a failure its SQLSTATE and message.
pub(super) async fn outcome(client: &Client, sql: &str) -> Result<String> {
    let answer = match client.query(sql).await {
        Ok(answer) => answer,
        Err(failure) => return Ok(format!("!{} {}", failure.error.sqlstate(), failure.error.message)),
    };
    let options = FormatOptions::default().with_null("NULL");
    let mut rows = Vec::new();
    for batch in &answer.batches {
        let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column.as_ref(), &options));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            rows.push(columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join(" "));
        }
    }
    rows.sort();
    Ok(rows.join(", "))
}

/// Runs statements, each with its outcome. An error is written `!SQLSTATE` and a part of its message.
pub(crate) async fn check(client: &Client, steps: &[(&str, &str)]) -> Result<()> {
    let mut failures = Vec::new();
    for (sql, expected) in steps {
        let found = outcome(client, sql).await?;
        let is_expected = match expected.split_once(' ').filter(|_| expected.starts_with('!')) {
            Some((state, part)) => found.starts_with(state) && found.contains(part),
            None => found == *expected,
        };
        if !is_expected {
            failures.push(format!("{sql}\n  expected {expected}\n  found    {found}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

const USERS: &str = "CREATE TABLE u (id INT PRIMARY KEY, email TEXT UNIQUE, n INT DEFAULT 7 CHECK (n >= 0))";

#[test]
fn writes_keep_constraints_and_return_their_rows() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let steps = [
            (USERS, "0"),
            ("INSERT INTO u (id, email) VALUES (1, 'a'), (2, NULL), (3, NULL) RETURNING id, n", "1 7, 2 7, 3 7"),
            ("INSERT INTO u VALUES (4, 'd', NULL), (5, 'e', -1)", "!23514 u_n_check"),
            ("INSERT INTO u VALUES (4, 'a', DEFAULT)", "!23505 (email) = (a)"),
            ("INSERT INTO u VALUES (4, 'x', 0), (5, 'x', 0)", "!23505 u_email_key"),
            ("UPDATE u SET email = 'a' WHERE id = 2", "!23505 u_email_key"),
            (
                "INSERT INTO u VALUES (8, 'a', 2), (4, 'd', NULL) ON CONFLICT (email) DO UPDATE SET n = u.n + excluded.n \
                 RETURNING *",
                "1 a 9, 4 d NULL",
            ),
            ("INSERT INTO u VALUES (1, 'y', 0), (5, 'e', 0), (5, 'f', 0) ON CONFLICT (id) DO NOTHING", "1"),
            ("UPDATE u SET n = DEFAULT WHERE id > 3 RETURNING id, n * 2", "4 14, 5 14"),
            ("DELETE FROM u WHERE email IS NULL RETURNING id", "2, 3"),
            ("SELECT * FROM u", "1 a 9, 4 d 7, 5 e 7"),
        ];
        check(&cluster.client()?, &steps).await?;
        cluster.stop().await
    });
}

mod full {
    use std::{fs, sync::Arc};

    use ancho_core::error::ErrorKind;
    use arrow::array::{ArrayRef, Int32Array, RecordBatch};
    use futures::future::{join_all, try_join_all};

    use super::*;

    const DEFAULTS: &[(&str, &str)] = &[
        (
            "CREATE TABLE d (k INT DEFAULT 1, token TEXT DEFAULT uuid(), at TIMESTAMP NOT NULL DEFAULT now(), \
             note TEXT DEFAULT 'it''''s', CONSTRAINT small CHECK (d.k < 100)) PARTITION BY (bucket(3, k))",
            "0",
        ),
        ("INSERT INTO d DEFAULT VALUES RETURNING k, note", "1 it''s"),
        ("INSERT INTO d (k) SELECT value FROM generate_series(2, 9)", "8"),
        ("INSERT INTO d (k, note) VALUES (10, DEFAULT), (11, NULL) RETURNING note", "NULL, it''s"),
        ("MERGE INTO d USING (SELECT 12 AS k) s ON d.k = s.k WHEN NOT MATCHED THEN INSERT (k) VALUES (s.k)", "1"),
        ("SELECT count(DISTINCT token), count(at), count(note) FROM d", "12 12 11"),
        ("MERGE INTO d USING (SELECT 12 AS k) s ON d.k = s.k WHEN MATCHED THEN UPDATE SET k = 100", "!23514 small"),
        ("INSERT INTO d (k) SELECT value FROM generate_series(90, 100)", "!23514 small"),
        ("INSERT OVERWRITE d (k) VALUES (100)", "!23514 small"),
        ("ALTER TABLE d ALTER COLUMN note SET DEFAULT 'new'", "0"),
        ("ALTER TABLE d ALTER COLUMN token DROP DEFAULT", "0"),
        ("INSERT INTO d (k) VALUES (13) RETURNING token, note", "NULL new"),
        (
            "SELECT column_name, column_default FROM information_schema.columns WHERE table_name = 'd'",
            "at now(), k 1, note 'new', token NULL",
        ),
        ("ALTER TABLE d ADD COLUMN size INT NOT NULL DEFAULT 5", "0"),
        ("SELECT sum(size) FROM d", "65"),
        ("UPDATE d SET size = NULL", "!23502 d_size_not_null"),
        ("ALTER TABLE d ADD COLUMN bad INT DEFAULT 0 CHECK (bad > 0)", "!23514 d_bad_check"),
        ("SELECT bad FROM d", "!42703 bad"),
        ("CREATE TABLE x (a INT DEFAULT 'one')", "!22P02 DEFAULT of column a"),
        ("CREATE TABLE x (a UUID DEFAULT 'one')", "!22P02 DEFAULT of column a"),
        ("CREATE TABLE x (a JSON DEFAULT '{')", "!22P02 DEFAULT of column a"),
        ("CREATE TABLE x (a INT, b INT DEFAULT a)", "!42703 cannot refer to a column"),
        ("CREATE TABLE x (a INT CHECK (a > random()))", "!42000 volatile"),
        ("CREATE TABLE x (a INT CHECK (a IN (SELECT k FROM d)))", "!42000 subquery"),
        ("CREATE TABLE x (a INT CHECK (a + 1))", "!42804 Boolean"),
        (
            "CREATE TABLE x (a INT, b INT UNIQUE) PARTITION BY (bucket(2, a)) AS SELECT value, 1 FROM range(9)",
            "!23505 x_b_key",
        ),
        ("CREATE TABLE x (a INT UNIQUE) AS VALUES (1), (1)", "!23505 x_a_key"),
    ];

    const DEFINITIONS: &[(&str, &str)] = &[
        ("CREATE TABLE c (a INT NOT NULL DEFAULT 1, b INT, CHECK (a < b))", "0"),
        ("INSERT INTO c VALUES (1, 2), (1, 3), (2, NULL)", "3"),
        ("ALTER TABLE c ADD UNIQUE (a)", "!23505 (a) = (1)"),
        ("ALTER TABLE c ADD CONSTRAINT big CHECK (b > 2)", "!23514 big"),
        ("CREATE UNIQUE INDEX by_b ON c (b)", "0"),
        ("CREATE INDEX by_b ON c (a)", "!42P07 index by_b"),
        ("ALTER TABLE c RENAME COLUMN b TO z", "0"),
        ("INSERT INTO c VALUES (9, 4)", "!23514 c_check"),
        ("INSERT INTO c VALUES (0, 3)", "!23505 by_b"),
        ("UPDATE c SET z = 5 - z", "3"),
        ("CREATE TABLE bare (LIKE c, extra INT)", "0"),
        ("INSERT INTO bare VALUES (9, 4, 0), (9, 4, 0)", "2"),
        ("INSERT INTO bare (z) VALUES (1)", "!23502 column a"),
        ("CREATE TABLE whole (LIKE c INCLUDING ALL)", "0"),
        (
            "SHOW CREATE TABLE whole",
            "CREATE TABLE whole (\n  a INT NOT NULL DEFAULT 1,\n  z INT,\n  CONSTRAINT by_b UNIQUE (z),\n  \
             CONSTRAINT c_check CHECK (a < \"z\")\n)\nWITH (indexes = 'z')",
        ),
        ("CREATE INDEX \"By z\" ON whole (z)", "0"),
        (
            "SHOW CREATE TABLE whole",
            "CREATE TABLE whole (\n  a INT NOT NULL DEFAULT 1,\n  z INT,\n  CONSTRAINT by_b UNIQUE (z),\n  \
             CONSTRAINT c_check CHECK (a < \"z\")\n)\nWITH (indexes = 'z');\nCREATE INDEX \"By z\" ON whole (z)",
        ),
        ("DROP INDEX by_b", "0"),
        ("DROP INDEX by_b", "!2BP01 constraint of table whole"),
        ("DROP INDEX IF EXISTS by_b", "!2BP01 constraint of table whole"),
        ("INSERT INTO c VALUES (0, 3)", "1"),
        ("ALTER TABLE c DROP COLUMN z", "0"),
        ("ALTER TABLE c DROP CONSTRAINT c_check", "!42704 c_check"),
    ];

    const UPSERTS: &[(&str, &str)] = &[
        ("CREATE TABLE firsts (k INT PRIMARY KEY, v INT UNIQUE, w INT)", "0"),
        (
            "INSERT INTO firsts SELECT 1, i, i FROM range(10) t(i) ORDER BY i DESC ON CONFLICT (k) DO NOTHING RETURNING w",
            "9",
        ),
        (
            "INSERT INTO firsts SELECT i, -1, i FROM range(30000) t(i) ORDER BY i DESC OFFSET 3 \
             ON CONFLICT (v) DO NOTHING RETURNING w",
            "29996",
        ),
        (
            "INSERT OR IGNORE INTO firsts SELECT 2, i, i FROM (SELECT i FROM range(30000) t(i) ORDER BY i DESC) q \
             WHERE i % 2 = 0 RETURNING w",
            "29998",
        ),
        (USERS, "0"),
        (
            "INSERT INTO u VALUES (1, 'a', 0), (2, 'a', 0), (2, 'b', 0) ON CONFLICT DO NOTHING RETURNING id, email",
            "1 a, 2 b",
        ),
        ("INSERT OR IGNORE INTO u VALUES (3, 'a', 0), (1, 'c', 0)", "0"),
        ("INSERT INTO u VALUES (1, 'c', 0) ON CONFLICT (email) DO NOTHING", "!23505 key"),
        ("INSERT OR REPLACE INTO u (id, n) VALUES (1, 4) RETURNING *", "1 a 4"),
        (
            "INSERT INTO u AS old SELECT value, NULL, 3 FROM generate_series(1, 3) ON CONFLICT (id) \
             DO UPDATE SET n = excluded.n WHERE old.n < excluded.n RETURNING *",
            "2 b 3, 3 NULL 3",
        ),
        ("INSERT INTO u VALUES (1, 'a', 0) ON CONFLICT (id) DO UPDATE SET n = -1", "!23514 u_n_check"),
        ("INSERT INTO u VALUES (1, 'a', 0) ON CONFLICT (n) DO NOTHING", "!42P10 no primary key"),
        ("INSERT OR REPLACE INTO u VALUES (7, 'g', 1), (7, 'h', 2) RETURNING email", "h"),
        ("DELETE FROM u RETURNING 1 / (id - 7)", "!22012 division by zero"),
        ("DELETE FROM u RETURNING count(*)", "!42803 RETURNING"),
        ("UPDATE u SET n = 0 RETURNING repeat('x', 2000000)", "!54000 nothing was changed"),
        ("SELECT * FROM u", "1 a 4, 2 b 3, 3 NULL 3, 7 h 2"),
        // The `WITH` query hides the table `d`.
        (
            "WITH d AS (SELECT 77 AS k) INSERT INTO u VALUES (1, 'a', 0) ON CONFLICT (id) \
             DO UPDATE SET n = (SELECT max(k) FROM d) RETURNING n, (SELECT min(k) FROM d)",
            "77 77",
        ),
    ];

    /// The rows are DuckDB's.
    const MERGES: &[(&str, &str)] = &[
        ("CREATE TABLE m (k INT PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))", "0"),
        ("INSERT INTO m VALUES (1, 10), (2, 20), (4, 40)", "3"),
        (
            "MERGE INTO m AS t USING (VALUES (1, 0), (2, 5), (3, 7)) AS s(k, d) ON t.k = s.k \
             WHEN MATCHED AND s.d = 0 THEN DELETE WHEN MATCHED THEN UPDATE SET v = t.v + s.d \
             WHEN NOT MATCHED THEN INSERT VALUES (s.k, s.d) RETURNING *",
            "1 10, 2 25, 3 7",
        ),
        (
            "MERGE INTO m USING (SELECT 2 AS j) s ON k = j WHEN MATCHED THEN DELETE RETURNING 1 / (v - 25)",
            "!22012 division by zero",
        ),
        ("MERGE INTO m USING (SELECT 2 AS j) s ON k = j WHEN MATCHED THEN DELETE RETURNING j", "!42703 FROM or USING"),
        ("UPDATE m SET v = 0 FROM (SELECT 2 AS j) s WHERE k = j RETURNING s.j", "!42703 FROM or USING"),
        ("DELETE FROM m USING (SELECT 2 AS j) s WHERE k = j RETURNING j", "!42703 FROM or USING"),
        // What a statement leaves whose scheduler crashes before the rows are filled.
        ("ALTER TABLE m ADD COLUMN c__incomplete_0123456789abcdef0123456789abcdef INT", "0"),
        ("ALTER TABLE m ADD COLUMN IF NOT EXISTS c INT DEFAULT 9", "0"),
        ("INSERT INTO m (k) VALUES (5)", "1"),
        ("SELECT * FROM m", "2 25 9, 3 7 9, 4 40 9, 5 NULL 9"),
        // `MERGE` and `ON CONFLICT` read strings as `UPDATE` does.
        ("CREATE TABLE spelled (k INT PRIMARY KEY, ts TIMESTAMP, d DATE, n DECIMAL(5, 1), r REAL, l TIMESTAMP[])", "0"),
        ("INSERT INTO spelled (k) VALUES (1), (2)", "2"),
        (
            "INSERT INTO spelled (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET ts = '2024-01-03 09:00', \
             d = 'Jan 5, 2024', n = '1e2', l = '{2024-01-03 09:00+02}' RETURNING ts, d, n, l[1]",
            "2024-01-03T09:00:00 2024-01-05 100.0 2024-01-03T09:00:00",
        ),
        (
            "MERGE INTO spelled USING (SELECT 2 AS j, '2024-01-03 09:00+02' AS s) src ON k = j \
             WHEN MATCHED THEN UPDATE SET ts = s, l = [s] RETURNING ts, l[1]",
            "2024-01-03T09:00:00 2024-01-03T09:00:00",
        ),
        ("INSERT INTO spelled (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET r = '1e300'", "!22003 REAL"),
        ("UPDATE spelled SET l = '{2024-01-03 10:00+02}' WHERE k = 1 RETURNING l[1]", "2024-01-03T10:00:00"),
    ];

    fn keys(values: &[i32]) -> Result<RecordBatch> {
        Ok(RecordBatch::try_from_iter([("k", Arc::new(Int32Array::from(values.to_vec())) as ArrayRef)])?)
    }

    #[test]
    fn every_statement_and_write_path_follows_the_definition() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(2).start().await?;
            let (client, files) = (cluster.client()?, cluster.dir().join("files"));
            check(&client, &[DEFAULTS, DEFINITIONS, UPSERTS, MERGES].concat()).await?;

            client.update("CREATE TABLE l (k INT UNIQUE CHECK (k > 0), token TEXT NOT NULL DEFAULT uuid())").await?;
            ensure!(client.append("l", keys(&[1, 2])?).await? == 2);
            for (values, state) in [([3, 0], "23514"), ([3, 1], "23505")] {
                let failure = client.append("l", keys(&values)?).await.err();
                ensure!(failure.as_ref().is_some_and(|failure| failure.error.sqlstate() == state), "{failure:?}");
            }
            fs::create_dir_all(&files)?;
            fs::write(files.join("k.csv"), "k\n3\n4\n")?;
            let copy = format!("COPY l (k) FROM '{}/k.csv'", files.display());
            let count = "SELECT count(*), count(DISTINCT token) FROM l";
            check(&client, &[(copy.as_str(), "2"), (copy.as_str(), "!23505 l_k_key"), (count, "4 4")]).await?;

            let named = client.clone().with_header("x-ancho-request-id", "once")?;
            let insert = "INSERT INTO l (k) VALUES (5) RETURNING token";
            let token = outcome(&named, insert).await?;
            check(&named, &[(insert, "!42P07 applied before")]).await?;
            check(&client, &[("SELECT token FROM l WHERE k = 5", token.as_str())]).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn concurrent_writers_make_no_duplicate_and_lose_no_update() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().schedulers(3).executors(2).start().await?;
            let clients = cluster.clients()?;
            let client = &clients[0];
            client.update("CREATE TABLE q (k INT UNIQUE, n INT) PARTITION BY (bucket(2, k))").await?;
            client.update("CREATE TABLE p (k INT PRIMARY KEY, n INT)").await?;
            let writers = || clients.iter().chain(&clients);

            let inserts = join_all(writers().map(|client| outcome(client, "INSERT INTO q VALUES (1, 0)"))).await;
            let inserts = inserts.into_iter().collect::<Result<Vec<_>>>()?;
            let refused = inserts.iter().filter(|found| found.starts_with("!23505")).count();
            ensure!(refused == 5 && inserts.contains(&"1".to_owned()), "{inserts:?}");
            for table in ["q", "p"] {
                let sql =
                    format!("INSERT INTO {table} VALUES (2, 1) ON CONFLICT (k) DO UPDATE SET n = n + 1 RETURNING n");
                let mut counts = try_join_all(writers().map(|client| outcome(client, &sql))).await?;
                counts.sort();
                ensure!(counts == ["1", "2", "3", "4", "5", "6"], "{table}: {counts:?}");
            }

            let (first, second, third) = (client.begin().await?, client.begin().await?, client.begin().await?);
            check(&first, &[("INSERT INTO q VALUES (3, 0) RETURNING k", "3")]).await?;
            check(&second, &[("INSERT INTO q VALUES (3, 0)", "1")]).await?;
            check(&third, &[("INSERT INTO q VALUES (4, 0), (5, 0), (6, 0)", "3")]).await?;
            first.commit().await?;
            ensure!(second.commit().await.is_err_and(|failure| failure.kind() == ErrorKind::Conflict));
            third.commit().await?;

            let late = client.begin().await?;
            late.update("INSERT INTO q VALUES (7, -1)").await?;
            client.update("ALTER TABLE q ADD CHECK (n >= 0)").await?;
            ensure!(late.commit().await.is_err_and(|failure| failure.kind() == ErrorKind::Conflict));
            check(client, &[("SELECT k FROM q", "1, 2, 3, 4, 5, 6")]).await?;
            cluster.stop().await
        });
    }
}
