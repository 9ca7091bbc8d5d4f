//! What a serializable transaction conflicts with and what not, and how the level is chosen.
use std::sync::atomic::{AtomicBool, Ordering};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{first_column, single_integer, sorted_rows},
    cluster::in_process::ClusterBuilder,
    run, turns,
};
use anyhow::{Context, ensure};
use futures::future::{join, try_join_all};

use super::{
    meaning::{number, refused},
    outside::post,
};

const LOG: &str = "CREATE TABLE log (n BIGINT)";

pub(super) async fn run_all(client: &Client, statements: &[&str]) -> anyhow::Result<()> {
    for sql in statements {
        client.update(sql).await.with_context(|| (*sql).to_owned())?;
    }
    Ok(())
}

/// Whether a transaction that runs `read` and writes elsewhere commits, if the statements `between` come before its commit.
async fn commits(client: &Client, read: &str, between: &[&str]) -> anyhow::Result<bool> {
    let open = client.begin().await?;
    open.query(read).await.with_context(|| read.to_owned())?;
    open.update("INSERT INTO log VALUES (1)").await?;
    run_all(client, between).await?;
    match open.commit().await {
        Ok(()) => Ok(true),
        failed => refused(failed, ErrorKind::Conflict, "could not serialize access").map(|()| false),
    }
}

/// Two transactions pass the same gate and zero a row each. Whether both commit.
async fn skews(client: &Client, first: Option<&str>) -> anyhow::Result<bool> {
    client.update("UPDATE t SET v = 1").await?;
    let both = [client.begin().await?, client.begin().await?];
    for (k, open) in both.iter().enumerate() {
        run_all(open, first.as_slice()).await?;
        open.query("SELECT assert(sum(v) >= 2) FROM t").await?;
        open.update(&format!("UPDATE t SET v = 0 WHERE k = {k}")).await?;
    }
    both[0].commit().await?;
    let second = both[1].commit().await;
    let is_skewed = second.is_ok();
    if !is_skewed {
        refused(second, ErrorKind::Conflict, "could not serialize access to table t")?;
    }
    ensure!(number(client, "SELECT sum(v) FROM t").await? == i64::from(!is_skewed));
    Ok(is_skewed)
}

async fn level(client: &Client) -> anyhow::Result<String> {
    Ok(first_column(&client.query("SHOW TRANSACTION ISOLATION LEVEL").await?)?.concat())
}

#[test]
fn write_skew_needs_snapshot_isolation() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT, v BIGINT) WITH (replicas = 2) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t VALUES (0, 1), (1, 1)").await?;
        ensure!(level(&client).await? == "serializable");
        ensure!(!skews(&client, None).await?);
        ensure!(skews(&client, Some("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")).await?);
        ensure!(level(&client).await? == "serializable", "the level of a transaction ends with it");

        // A driver has begun the transaction already when its user sets the default.
        let early = client.begin().await?;
        early.update("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SNAPSHOT").await?;
        ensure!(level(&early).await? == "repeatable read");
        ensure!(skews(&client, None).await?);
        ensure!(!skews(&client, Some("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")).await?);
        early.query("SELECT * FROM t").await?;
        client.update("RESET default_transaction_isolation").await?;
        ensure!(level(&early).await? == "repeatable read" && level(&client).await? == "serializable");
        let late = early.update("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE").await;
        refused(late, ErrorKind::Invalid, "before the transaction reads or writes")?;
        early.roll_back().await?;
        refused(client.update("SET transaction_isolation = 'strict'").await, ErrorKind::Invalid, "serializable")?;

        let at = cluster.http_address().context("HTTP is served")?;
        for (begin, shown) in
            [("BEGIN", "serializable"), ("START TRANSACTION ISOLATION LEVEL SNAPSHOT", "repeatable read")]
        {
            let script = format!("{begin}; SELECT current_setting('transaction_isolation') AS level; COMMIT");
            let (status, body) = post(&at, &script).await?;
            ensure!(status == 200 && body.contains(shown), "{begin}: {status}: {body}");
            ensure!(first_column(&client.query(&script).await?)? == [shown], "{begin}");
        }
        // Whichever comes second fails its gate, or its commit if they overlap.
        client.update("UPDATE t SET v = 1").await?;
        let leave = |k| format!("BEGIN; SELECT assert(sum(v) >= 2) FROM t; UPDATE t SET v = 0 WHERE k = {k}; COMMIT");
        let mut replies = try_join_all([post(&at, &leave(0)), post(&at, &leave(1))]).await?;
        replies.sort();
        ensure!(replies[0].0 == 200 && [400, 409].contains(&replies[1].0), "{replies:?}");
        ensure!(number(&client, "SELECT sum(v) FROM t").await? == 1);
        refused(client.update("BEGIN READ ONLY; CREATE SCHEMA s; COMMIT").await, ErrorKind::Invalid, "read-only")?;
        cluster.stop().await
    });
}

#[test]
fn one_flight_sql_statement_from_begin_to_commit() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT, v BIGINT)").await?;
        ensure!(
            client.update("BEGIN; INSERT INTO t VALUES (1, 1); INSERT INTO t VALUES (2, 1), (3, 1); COMMIT").await?
                == 2
        );
        let rows = client.query("START TRANSACTION; DELETE FROM t WHERE k = 3; SELECT k, v FROM t; COMMIT;").await?;
        ensure!(sorted_rows(&rows)? == [["1", "1"], ["2", "1"]]);
        ensure!(single_integer(&client.query("BEGIN; DELETE FROM t; ROLLBACK").await?)? == 2);
        for gate in ["sum(v) > 0", "sum(v) IS NOT NULL", "coalesce(sum(v), 0) > 0"] {
            let script = format!("BEGIN; DELETE FROM t; SELECT assert({gate}) FROM t; COMMIT");
            let failed = client.update(&script).await;
            refused(failed, ErrorKind::Invalid, "assertion failed: gate expression was false or NULL")?;
        }
        refused(client.update("BEGIN; DELETE FROM t").await, ErrorKind::Invalid, "must also end it")?;
        let named = client.clone().with_header("x-ancho-request-id", "once")?;
        for _ in 0..2 {
            named.update("BEGIN; UPDATE t SET v = v + 1; COMMIT").await?;
        }
        ensure!(number(&client, "SELECT sum(v) FROM t").await? == 4);

        // A retry that overlaps the first run is answered like it, although that has changed its rows.
        let named = client.clone().with_header("x-ancho-request-id", "overlapping")?;
        let runs = [named.begin().await?, named.begin().await?];
        for open in &runs {
            open.update("UPDATE t SET v = v + 1").await?;
        }
        for open in &runs {
            open.commit().await?;
        }
        ensure!(number(&client, "SELECT sum(v) FROM t").await? == 6);
        cluster.stop().await
    });
}

#[test]
fn every_way_of_reading_is_validated() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let tables = [
            LOG,
            "CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT, name VARCHAR) PARTITION BY (bucket(2, k))",
            "INSERT INTO t SELECT value, 0, 'row ' || value FROM generate_series(1, 9) AS g(value)",
            "CREATE TABLE facts (k BIGINT, d BIGINT) PARTITION BY (bucket(2, d))",
            "INSERT INTO facts SELECT value % 9, value FROM generate_series(1, 5000) AS g(value)",
            "CREATE INDEX ON t (name)",
            "CREATE VIEW low AS SELECT k, v FROM t WHERE k < 3",
        ];
        run_all(&client, &tables).await?;
        let (same, other) = ("UPDATE t SET v = v + 1 WHERE k = 1", "UPDATE t SET v = v + 1 WHERE k > 3");
        // With whether the read leaves the other rows out.
        for (read, is_narrow) in [
            ("SELECT v FROM t WHERE k = 1", true),
            ("SELECT v FROM t WHERE k % 10 = 1 OR upper(name) LIKE '% 2'", true),
            ("SELECT (SELECT v FROM t WHERE k IN (1, 2) ORDER BY k LIMIT 1)", true),
            ("SELECT sum(v) FROM low", true),
            ("SELECT v FROM t WHERE name = 'row 1'", true),
            ("SELECT max(v) FROM t", false),
            ("SELECT sum(v) FROM t JOIN (VALUES ('row 1'), ('row 2')) AS wanted(name) USING (name)", false),
            ("SELECT sum(t.v) FROM facts f JOIN t ON f.k = t.k", false),
            (
                "WITH s AS (SELECT v, count(*) n FROM t GROUP BY v) SELECT count(*) FROM s a JOIN s b ON a.n = b.v",
                false,
            ),
            (
                "WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM r JOIN t ON t.k = r.n WHERE t.v >= 0) \
                 SELECT count(*) FROM r",
                false,
            ),
        ] {
            // Fills the caches of plans, templates and small tables.
            client.query(read).await.with_context(|| read.to_owned())?;
            ensure!(!commits(&client, read, &[same]).await?, "{read} misses a change");
            ensure!(!is_narrow || commits(&client, read, &[other]).await?, "{read} conflicts with other rows");
        }
        let count = "SELECT count(*) FROM t";
        ensure!(commits(&client, count, &[same]).await?, "no column that it read has changed");
        ensure!(!commits(&client, count, &["INSERT INTO t VALUES (10, 0, '')"]).await?);
        ensure!(!commits(&client, "SELECT v FROM t WHERE k = 11", &["INSERT INTO t VALUES (11, 0, '')"]).await?);
        ensure!(!commits(&client, "SELECT v FROM t WHERE k = 11", &["DELETE FROM t WHERE k = 11"]).await?);
        ensure!(commits(&client, "SELECT sum(v) FROM t FOR VERSION AS OF 1", &[same]).await?);
        // The filter fails on the new row, which the transaction never saw.
        ensure!(
            !commits(&client, "SELECT k FROM t WHERE 10 / (v + 5) > 1", &["INSERT INTO t VALUES (12, -5, '')"]).await?
        );
        ensure!(number(&client, "SELECT count(*) FROM log").await? == 7, "only commits leave a row");

        let maintained = [
            "CREATE TABLE m (g BIGINT, v BIGINT) WITH (maintained_aggregates = 'sum(v) WHERE v > 0 GROUP BY g')",
            "INSERT INTO m VALUES (1, 1), (2, 1)",
        ];
        run_all(&client, &maintained).await?;
        let totals = "SELECT g, sum(v) FROM m WHERE v > 0 GROUP BY g";
        let plan = sorted_rows(&client.query(&format!("EXPLAIN {totals}")).await?)?.concat().concat();
        ensure!(plan.contains("maintained_aggregate="), "{plan}");
        ensure!(commits(&client, totals, &["INSERT INTO m VALUES (1, 0)"]).await?);
        ensure!(!commits(&client, totals, &["UPDATE m SET v = 2 WHERE g = 2"]).await?);

        let reader = client.begin().await?;
        reader.query("SELECT * FROM t").await?;
        client.update(same).await?;
        reader.commit().await.context("a transaction that only reads never conflicts")?;
        cluster.stop().await
    });
}

#[test]
fn new_partitions_and_redefined_tables_conflict_and_compaction_does_not() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        run_all(&client, &[LOG, "CREATE TABLE days (day BIGINT, v BIGINT) PARTITION BY (day)"]).await?;
        ensure!(!commits(&client, "SELECT count(*) FROM days", &["INSERT INTO days VALUES (1, 1)"]).await?);
        let late = "SELECT count(*) FROM days WHERE day >= 5 AND v > 0";
        ensure!(commits(&client, late, &["INSERT INTO days VALUES (2, 1), (5, 0)"]).await?);
        ensure!(!commits(&client, late, &["INSERT INTO days VALUES (6, 1)"]).await?);

        let sorted = [
            "CREATE TABLE s (k BIGINT, v BIGINT) WITH (sort_columns = 'v')",
            "INSERT INTO s SELECT value, -value FROM generate_series(1, 500) AS g(value)",
            "INSERT INTO s SELECT value, -value FROM generate_series(501, 600) AS g(value)",
        ];
        run_all(&client, &sorted).await?;
        let read = "SELECT sum(v) FROM s WHERE k <= 550";
        ensure!(commits(&client, read, &["DELETE FROM s WHERE k = 551", "OPTIMIZE TABLE s"]).await?);
        ensure!(!commits(&client, read, &["UPDATE s SET v = 0 WHERE k = 7", "OPTIMIZE TABLE s"]).await?);

        for change in [
            "TRUNCATE TABLE r",
            "INSERT OVERWRITE r VALUES (2)",
            "ALTER TABLE r ADD COLUMN w BIGINT",
            "CREATE OR REPLACE TABLE r AS SELECT 1 AS k",
            "ALTER TABLE r RENAME TO renamed",
            "DROP TABLE r",
        ] {
            client.update("CREATE OR REPLACE TABLE r AS SELECT 1 AS k").await?;
            ensure!(!commits(&client, "SELECT k FROM r", &[change]).await?, "{change}");
        }

        let views = [
            "CREATE OR REPLACE VIEW below(a, b) AS SELECT 1, 2",
            "CREATE OR REPLACE VIEW above AS SELECT a FROM below",
        ];
        for (change, is_same) in [
            (views[0], true),
            ("COMMENT ON VIEW below IS 'two numbers'", true),
            ("CREATE OR REPLACE VIEW below(a, b) AS SELECT 3, 2", false),
            ("CREATE OR REPLACE VIEW below(b, a) AS SELECT 1, 2", false),
            ("DROP VIEW above", false),
        ] {
            run_all(&client, &views).await?;
            ensure!(commits(&client, "SELECT a FROM above", &[change]).await? == is_same, "{change}");
        }
        let open = client.begin().await?;
        open.query("SELECT a FROM below").await?;
        run_all(&open, &["DROP VIEW below", "INSERT INTO log VALUES (3)"]).await?;
        open.commit().await.context("it has dropped the view itself")?;

        // Its own DDL is no conflict, and what it read of other tables before still counts.
        for (write, is_applied) in [("INSERT INTO log VALUES (2)", true), ("DELETE FROM s WHERE k = 1", false)] {
            let open = client.begin().await?;
            open.query("SELECT sum(v) FROM s, renamed").await?;
            run_all(&open, &["CREATE OR REPLACE TABLE renamed (k BIGINT)", "INSERT INTO renamed VALUES (1)"]).await?;
            client.update(write).await?;
            ensure!(open.commit().await.is_ok() == is_applied, "{write}");
        }
        cluster.stop().await
    });
}

#[test]
fn statements_outside_a_transaction_are_serializable() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().schedulers(3).executors(2).start().await?;
        let clients = cluster.clients()?;
        let client = &clients[0];
        let tables = [
            "CREATE TABLE numbers (n BIGINT) PARTITION BY (bucket(2, n))",
            "CREATE TABLE duty (k BIGINT, v BIGINT) PARTITION BY (k)",
            "INSERT INTO duty VALUES (0, 1), (1, 1), (2, 1)",
        ];
        run_all(client, &tables).await?;
        let next = ["INSERT INTO numbers SELECT coalesce(max(n), 0) + 1 FROM numbers"; 3];
        try_join_all(clients.iter().map(|client| run_all(client, &next)).collect::<Vec<_>>()).await?;
        let found = sorted_rows(&client.query("SELECT n FROM numbers").await?)?.concat();
        ensure!(found == ["1", "2", "3", "4", "5", "6", "7", "8", "9"], "{found:?}");

        let leave: Vec<String> =
            (0..3).map(|k| format!("UPDATE duty SET v = 0 WHERE k = {k} AND (SELECT sum(v) FROM duty) >= 2")).collect();
        let leaving: Vec<_> = clients.iter().zip(&leave).map(|(client, sql)| client.update(sql)).collect();
        ensure!(try_join_all(leaving).await?.iter().sum::<i64>() == 2);
        ensure!(number(client, "SELECT sum(v) FROM duty").await? == 1);

        // Inserts without pause, through other schedulers, do not starve statements that read the whole table.
        client.update("CREATE TABLE copied (n BIGINT)").await?;
        let stop = AtomicBool::new(false);
        let inserting: Vec<_> = clients[1..].iter().map(|client| insert_until(client, &stop)).collect();
        let updating = async {
            let copy = "INSERT INTO copied SELECT count(*) FROM numbers";
            let updated = run_all(client, &["UPDATE numbers SET n = n + 100 WHERE n < 100", copy]).await;
            stop.store(true, Ordering::Relaxed);
            updated
        };
        let (inserted, updated) = join(try_join_all(inserting), updating).await;
        updated?;
        ensure!(number(client, "SELECT count(*) FROM numbers").await? == 9 + inserted?.iter().sum::<i64>());
        ensure!(number(client, "SELECT count(*) FROM numbers WHERE n > 100").await? == 9);
        ensure!(number(client, "SELECT count(*) FROM copied WHERE n >= 9").await? == 1);
        cluster.stop().await
    });
}

async fn insert_until(client: &Client, stop: &AtomicBool) -> anyhow::Result<i64> {
    let mut rows = 0;
    while !stop.load(Ordering::Relaxed) {
        rows += client.update("INSERT INTO numbers VALUES (0)").await?;
    }
    Ok(rows)
}

async fn increment(client: &Client, k: usize, times: usize) -> anyhow::Result<()> {
    for _ in 0..times {
        let open = client.begin().await?;
        let v = number(&open, &format!("SELECT v FROM t WHERE k = {k}")).await?;
        open.update(&format!("UPDATE t SET v = {} WHERE k = {k}", v + 1)).await?;
        open.commit().await.with_context(|| format!("key {k}"))?;
    }
    Ok(())
}

#[test]
fn disjoint_keys_of_one_partition_never_conflict() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k INT PRIMARY KEY, v BIGINT)").await?;
        client.update("INSERT INTO t SELECT value, 0 FROM generate_series(0, 99) AS g(value)").await?;
        try_join_all((0..8).map(|k| increment(&client, k, 4)).collect::<Vec<_>>()).await?;
        ensure!(number(&client, "SELECT sum(v) FROM t").await? == 32);

        let statements = [
            "INSERT INTO t VALUES (200, 1) ON CONFLICT (k) DO UPDATE SET v = t.v + 1",
            "INSERT INTO t VALUES (10, 1), (201, 1) ON CONFLICT DO NOTHING",
            "INSERT OR REPLACE INTO t VALUES (11, 1), (202, 1)",
            "MERGE INTO t USING (VALUES (12), (203)) AS s(k) ON t.k = s.k \
             WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT (k, v) VALUES (s.k, 1)",
            "UPDATE t SET v = 1 WHERE k BETWEEN 20 AND 29",
            "DELETE FROM t WHERE k IN (30, 31)",
        ];
        let mut transactions = Vec::new();
        for sql in statements {
            let open = client.begin().await?;
            open.update(sql).await.context(sql)?;
            transactions.push((sql, open));
        }
        for (sql, open) in transactions.into_iter().rev() {
            open.commit().await.context(sql)?;
        }
        ensure!(number(&client, "SELECT sum(v) FROM t").await? == 47);
        cluster.stop().await
    });
}
