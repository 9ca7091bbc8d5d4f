//! Changes of existing tables inside transactions: their results, their cost, other sessions and kills.
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_integration::{
    Client as Flight,
    client::sorted_rows,
    cluster::{
        in_process::ClusterBuilder,
        processes::{ProcessBuilder, Processes},
    },
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use tokio_postgres::Client;

use super::{
    harness::{connect, rows, sqlstate},
    transactions::compare,
};

const VERSION: &str = "SELECT version FROM system.tables WHERE table_name = 't'";
const COLUMNS: &str =
    "SELECT column_name FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position";

/// Runs statements, each with its rows, or its SQLSTATE after `!`.
pub(super) async fn check(steps: &[(&Client, &str, &str)]) -> Result<()> {
    for (client, sql, expected) in steps {
        let outcome = rows(client, sql).await;
        let found = match &outcome {
            Ok(rows) => rows.join(" "),
            Err(error) => format!("!{}", error.code().map_or("", |state| state.code())),
        };
        ensure!(found == *expected, "{sql}: {outcome:?}, not {expected}");
    }
    Ok(())
}

pub(super) fn data_files(directory: &Path) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.extension().is_some_and(|end| end == "vortex") {
            files.insert(path);
        } else {
            files.extend(data_files(&path));
        }
    }
    files
}

#[test]
fn a_script_gives_the_answers_of_postgresql() {
    run(compare(include_str!("alterations.sql")));
}

#[test]
fn columns_change_as_one_version_and_no_file_is_rewritten() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let one = &connect(&cluster.postgres_url()).await?;
        let create = "CREATE TABLE t AS SELECT k, k AS a, md5(k::text) AS b FROM generate_series(1, 50000) s (k)";
        rows(one, create).await?;
        let (files, version) = (data_files(cluster.dir()), rows(one, VERSION).await?.concat().parse::<u64>()?);
        ensure!(!files.is_empty());
        // More than the commits that a partition remembers.
        let added: Vec<String> = (0..100).map(|n| format!("ALTER TABLE t ADD c{n} INT DEFAULT {n}")).collect();
        let others = "ALTER TABLE t DROP b; ALTER TABLE t RENAME a TO b; ALTER TABLE t ALTER b TYPE BIGINT";
        let written = "BEGIN; ALTER TABLE t ADD d INT DEFAULT 1; INSERT INTO t (k, d) VALUES (0, 5); COMMIT";
        check(&[
            (one, &format!("BEGIN; {}; {others}; CREATE INDEX ON t (k); COMMIT", added.join("; ")), ""),
            (one, VERSION, &(version + 1).to_string()),
            (one, written, ""),
            (one, "SELECT count(*), sum(b), sum(c99), sum(d) FROM t", "50001|1250025000|4950099|50005"),
            (one, &format!("SELECT max(a) FROM t FOR VERSION AS OF {version}"), "50000"),
        ])
        .await?;
        ensure!(data_files(cluster.dir()) == files);
        cluster.stop().await
    });
}

#[test]
fn writes_between_changes_of_columns_rewrite_no_file() {
    run(async {
        const CREATE: &str = "CREATE TABLE t AS SELECT k, k AS a, 'v'::varchar(2) AS v, md5(k::text) AS b \
                              FROM generate_series(1, 50000) s (k)";
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let one = &connect(&cluster.postgres_url()).await?;
        rows(one, CREATE).await?;
        rows(one, "CREATE TABLE u (k INT NOT NULL, b TEXT NOT NULL); INSERT INTO u SELECT k, b FROM t").await?;
        let (files, version) = (data_files(cluster.dir()), rows(one, VERSION).await?.concat().parse::<u64>()?);
        ensure!(!files.is_empty());
        for migration in [
            "UPDATE t SET a = 0 WHERE k = 1; ALTER TABLE t ADD c INT DEFAULT 1; UPDATE t SET c = 3 WHERE k < 3",
            "ALTER TABLE t ALTER a TYPE BIGINT; INSERT INTO t (k, a) VALUES (0, 5000000000)",
            "ALTER TABLE t ALTER v TYPE VARCHAR(9); UPDATE t SET v = 'longer' WHERE k = 3",
            "ALTER TABLE t ALTER v TYPE TEXT; UPDATE t SET v = 'longer than nine' WHERE k = 4",
            "SAVEPOINT s; ALTER TABLE t ALTER c TYPE BIGINT; UPDATE t SET c = 5000000000 WHERE k = 5; ROLLBACK TO s",
            "ALTER TABLE u ALTER b DROP NOT NULL; INSERT INTO u VALUES (0, NULL)",
        ] {
            check(&[(one, &format!("BEGIN; {migration}; COMMIT"), "")]).await?;
            // The few written rows may have been merged into a file of their own.
            let now = data_files(cluster.dir());
            let new_bytes: u64 = now.difference(&files).flat_map(fs::metadata).map(|file| file.len()).sum();
            ensure!(now.is_superset(&files) && new_bytes < 64 << 10, "{migration}: {new_bytes} new bytes");
        }
        let past = |later: u64| format!("SELECT min(a) FROM t FOR VERSION AS OF {}", version + later);
        check(&[
            (one, "SELECT count(*), max(a), sum(c), max(length(v)) FROM t", "50001|5000000000|50005|16"),
            (one, "SELECT count(*), count(b) FROM u", "50001|50000"),
            // The rows of the first migration appear together with its column.
            (one, &past(1), "1"),
            (one, &past(2), "0"),
        ])
        .await?;
        // Also once a partition has had more commits than it remembers.
        let version: u64 = rows(one, &VERSION.replace("'t'", "'u'")).await?.concat().parse()?;
        for _ in 0..64 {
            rows(one, "INSERT INTO u VALUES (0, '')").await?;
        }
        let past = |earlier: u64| format!("SELECT count(*), count(b) FROM u FOR VERSION AS OF {}", version - earlier);
        check(&[(one, &past(0), "50001|50000"), (one, &past(1), "50000|50000"), (one, &past(2), "50000|50000")])
            .await?;
        cluster.stop().await
    });
}

#[test]
fn other_sessions_see_no_uncommitted_column_and_lose_no_row() {
    run(async {
        const ADD: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; ALTER TABLE t ADD c INT NOT NULL DEFAULT 7, ADD d INT";
        const WIDEN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; ALTER TABLE t ALTER w TYPE BIGINT; \
                             INSERT INTO t VALUES (0, -5000000000)";
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let (one, other) = (&connect(&cluster.postgres_url()).await?, &connect(&cluster.postgres_url()).await?);
        rows(one, "CREATE TABLE t (k INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1)").await?;
        let definition = rows(one, "SHOW CREATE TABLE t").await?.concat();
        check(&[
            (one, &format!("{ADD}; ALTER TABLE t ALTER c DROP DEFAULT; ALTER TABLE t RENAME v TO w"), ""),
            (other, "INSERT INTO t VALUES (2, 2) RETURNING *", "2|2"),
            (one, "INSERT INTO t VALUES (3, 3, 8, 9)", ""),
            (other, "INSERT INTO t VALUES (4, 4); UPDATE t SET v = 0 WHERE k = 1", ""),
            (other, "INSERT INTO t (k) VALUES (5)", ""),
            (other, "SELECT * FROM t ORDER BY k", "1|0 2|2 4|4 5|NULL"),
            (other, COLUMNS, "k v"),
            (other, "SHOW CREATE TABLE t", &definition),
            (other, "SELECT c FROM t", "!42703"),
            (one, "COMMIT", ""),
            (other, "SELECT * FROM t ORDER BY k", "1|0|7|NULL 2|2|7|NULL 3|3|8|9 4|4|7|NULL 5|NULL|7|NULL"),
            (other, "DELETE FROM t WHERE k > 2; ALTER TABLE t DROP c, DROP d", ""),
        ])
        .await?;
        for (change, concurrent, outcome) in [
            ("ADD CHECK (w < 10)", "INSERT INTO t VALUES (3, 10)", "!40001"),
            ("ADD CHECK (w < 20)", "INSERT INTO t VALUES (4, 11)", ""),
            ("ADD UNIQUE (w)", "INSERT INTO t VALUES (5, 11)", "!40001"),
            ("ALTER w SET NOT NULL", "UPDATE t SET w = NULL WHERE k = 1", "!40001"),
            ("ALTER w TYPE SMALLINT", "INSERT INTO t VALUES (6, 6)", "!40001"),
            ("RENAME w TO x", "ALTER TABLE t ADD c INT", "!40001"),
            ("DROP c", "INSERT INTO t VALUES (7, 7, 7)", ""),
        ] {
            let begin = format!("BEGIN ISOLATION LEVEL READ COMMITTED; ALTER TABLE t {change}");
            check(&[(one, &begin, ""), (other, concurrent, ""), (one, "COMMIT", outcome)]).await?;
        }
        check(&[
            // Rows that were checked against the former constraints cannot commit.
            (other, "BEGIN; INSERT INTO t VALUES (8, 15)", ""),
            (one, "BEGIN; ALTER TABLE t ADD CHECK (w < 15); COMMIT", ""),
            (other, "COMMIT", "!40001"),
            (one, &format!("{ADD}; SELECT count(*) FROM t"), "7"),
            (other, "INSERT INTO t VALUES (8, 8)", ""),
            (one, "UPDATE t SET d = 1", ""),
            (one, "ROLLBACK; SELECT * FROM t ORDER BY k", "1|NULL 2|2 3|10 4|11 5|11 6|6 7|7 8|8"),
            // Others are held to the committed type, and their transactions outlast a rollback.
            (one, WIDEN, ""),
            (other, "INSERT INTO t VALUES (9, 5000000000)", "!22003"),
            (other, "BEGIN; INSERT INTO t VALUES (9, 9); SELECT DISTINCT pg_typeof(w)::text FROM t", "integer"),
            (one, "ROLLBACK", ""),
            (other, "COMMIT", ""),
            (one, WIDEN, ""),
            (other, "INSERT INTO t VALUES (10, 10)", ""),
            (one, "COMMIT; SELECT * FROM t WHERE k NOT BETWEEN 1 AND 8 ORDER BY k", "0|-5000000000 9|9 10|10"),
        ])
        .await?;
        // The values that a transaction has copied before it drops their column must be all.
        for (key, copy) in [
            (11, "ALTER TABLE t ADD moved BIGINT; UPDATE t SET moved = w"),
            (12, "CREATE TABLE moved AS SELECT k, w FROM t"),
        ] {
            let begin = format!("BEGIN ISOLATION LEVEL READ COMMITTED; {copy}; ALTER TABLE t DROP w");
            let insert = format!("INSERT INTO t VALUES ({key}, {key})");
            check(&[(one, &begin, ""), (other, &insert, ""), (one, "COMMIT", "!40001")]).await?;
        }
        check(&[
            (one, "BEGIN ISOLATION LEVEL READ COMMITTED; ALTER TABLE t ADD moved BIGINT; UPDATE t SET moved = w", ""),
            (one, "ALTER TABLE t DROP w; COMMIT", ""),
            (other, "SELECT * FROM t WHERE k > 10 ORDER BY k", "11|11 12|12"),
        ])
        .await?;
        cluster.stop().await
    });
}

#[test]
fn a_statement_with_several_changes_is_not_starved_by_a_writer() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (one, other) = (&connect(&cluster.postgres_url()).await?, &connect(&cluster.postgres_url()).await?);
        rows(one, "CREATE TABLE t AS SELECT k, k AS v FROM generate_series(1, 20000) s (k)").await?;
        let done = &AtomicBool::new(false);
        let writing = async {
            let mut count = 20_000;
            while !done.load(Ordering::Relaxed) {
                count += 1;
                rows(other, &format!("INSERT INTO t (k, v) VALUES ({count}, {count})")).await?;
            }
            anyhow::Ok(count)
        };
        let altering = async {
            let changes = "ADD c INT DEFAULT 1, ADD UNIQUE (k), ALTER v TYPE NUMERIC(12, 1) USING v + 0.5";
            let state = sqlstate(one, &format!("ALTER TABLE t {changes}")).await;
            done.store(true, Ordering::Relaxed);
            anyhow::Ok(state)
        };
        let (count, state) = tokio::try_join!(writing, altering)?;
        ensure!(state == "00000", "{state}");
        check(&[(one, "SELECT count(DISTINCT k), sum(c) FROM t", &format!("{count}|{count}"))]).await?;
        cluster.stop().await
    });
}

/// It defers changes, writes uncommitted columns, verifies a constraint and copies the table.
const MIGRATION: [&str; 9] = [
    "ALTER TABLE t ADD c INT DEFAULT 5",
    "UPDATE t SET c = v + 1 WHERE k > 1",
    "ALTER TABLE t ALTER v TYPE BIGINT",
    "UPDATE t SET v = v + 5000000000 WHERE k < 3",
    "ALTER TABLE t RENAME v TO w",
    "ALTER TABLE t ADD UNIQUE (c)",
    "ALTER TABLE t ALTER w TYPE TEXT USING 'w' || w",
    "INSERT INTO t (k, w, c) VALUES (4, 'new', 0)",
    "ALTER TABLE t DROP k2",
];

#[derive(Debug, Clone, Copy)]
enum Victim {
    Scheduler,
    Executor,
}

async fn session(cluster: &Processes) -> Result<Flight> {
    let client = cluster.client(0)?;
    client.update("SET dialect = 'postgresql'").await?;
    Ok(client)
}

async fn contents(client: &Flight) -> Result<String> {
    let rows = sorted_rows(&client.query("SELECT * FROM t").await?)?;
    Ok(rows.iter().map(|row| row.join("|")).collect::<Vec<_>>().join(" "))
}

/// Kills a node while the transaction runs the statement after so many `steps`, or its commit after the first `length`.
async fn interrupt(cluster: &mut Processes, victim: Victim, steps: usize, length: usize) -> Result<()> {
    const OLD: &str = "1|10|NULL 2|20|NULL 3|30|NULL";
    let client = session(cluster).await?;
    client.update("CREATE OR REPLACE TABLE t (k INT PRIMARY KEY, v INT, k2 INT) PARTITION BY (bucket(2, k))").await?;
    client.update("INSERT INTO t (k, v) VALUES (1, 10), (2, 20), (3, 30)").await?;
    let open = client.begin().await?;
    for sql in &MIGRATION[..steps] {
        open.update(sql).await.with_context(|| sql.to_string())?;
    }
    let is_commit = steps == length;
    let new = if is_commit { contents(&open).await? } else { OLD.to_owned() };
    let running = open.clone();
    let running = tokio::spawn(async move {
        if is_commit { running.commit().await } else { running.update(MIGRATION[steps]).await.map(drop) }
    });
    tokio::time::sleep(Duration::from_millis(rand::random_range(0..20))).await;
    match victim {
        Victim::Scheduler => cluster.kill_scheduler(0).and_then(|()| cluster.start_scheduler(0))?,
        Victim::Executor => cluster.kill_executor(0).and_then(|()| cluster.start_executor(0))?,
    }
    cluster.wait_ready().await?;
    let is_committed = running.await?.is_ok() && is_commit;
    // It is over already if its scheduler was killed.
    let _ = open.roll_back().await;
    let client = &session(cluster).await?;
    let found = contents(client).await?;
    ensure!(found == new || (found == OLD && !is_committed), "{victim:?} after {steps} steps: {found}");
    wait_until("a table that takes a new column", Duration::from_secs(60), || async move {
        let added = client.update("BEGIN; ALTER TABLE t ADD z INT; UPDATE t SET z = 1; COMMIT").await;
        Ok(added.ok())
    })
    .await?;
    let after = contents(client).await?;
    ensure!(after == format!("{}|1", found.replace(' ', "|1 ")), "{victim:?} after {steps} steps: {after}");
    Ok(())
}

async fn interrupt_all(cases: Vec<(Victim, usize, usize)>) -> Result<()> {
    let _turn = turns::shared().await?;
    let mut cluster = ProcessBuilder::default().executors(1).start().await?;
    for (victim, steps, length) in cases {
        interrupt(&mut cluster, victim, steps, length).await?;
    }
    cluster.stop().await
}

#[test]
fn a_kill_leaves_the_old_table_or_the_new_one() {
    run(interrupt_all(vec![(Victim::Scheduler, 2, MIGRATION.len()), (Victim::Executor, 6, 6)]));
}

mod full {
    use super::{MIGRATION, Victim, interrupt_all, run};

    #[test]
    fn a_kill_at_each_step_leaves_the_old_table_or_the_new_one() {
        let mut cases = Vec::new();
        for victim in [Victim::Scheduler, Victim::Executor] {
            for steps in 1..=MIGRATION.len() {
                cases.extend([(victim, steps - 1, MIGRATION.len()), (victim, steps, steps)]);
            }
        }
        run(interrupt_all(cases));
    }
}
