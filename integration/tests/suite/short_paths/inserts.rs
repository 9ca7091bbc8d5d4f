//! Small inserts: templates against the ordinary path, and group commit.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::{Client, first_column, single_integer, sorted_rows},
    cluster::{
        in_process::ClusterBuilder,
        processes::{ProcessBuilder, Processes},
    },
    run, turns, wait_until,
};
use anyhow::{Result, ensure};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

const WAIT: Duration = Duration::from_secs(60);

const COLUMNS: &str = "k INT NOT NULL, small SMALLINT, price DECIMAL(6, 2), ratio DOUBLE, \
    note VARCHAR DEFAULT 'none', born DATE, naive TIMESTAMP(6), instant TIMESTAMP WITH TIME ZONE, id UUID, doc JSON, \
    big BIGINT, single REAL, flag BOOLEAN, clock TIME, fine TIMESTAMP, bytes BYTEA";

/// A column, values of one shape that it takes, and values that it may refuse.
const VALUES: [(&str, &[&str], &[&str]); 15] = [
    ("small", &["7", "-32768", "NULL"], &["32768", "2.5", "'12'", "'x'"]),
    ("price", &["1.005", "-3", "'1.5e1'"], &["10000.5"]),
    ("ratio", &["0.1", "0.1234567890123456789", "9007199254740993"], &["-0.0", "'nan'"]),
    ("note", &["'it''s'", "''", "1.50", "DEFAULT"], &["'a\\b'"]),
    ("born", &["'2024/2/9'", "DATE '9999-12-31'"], &["'2023-02-29'", "20240102", "19000"]),
    ("naive", &["'9999-12-31 23:59:59'", "TIMESTAMP '2024-01-02 03:04:05.5'"], &["'2024-01-02 03:04:05+02:00'"]),
    ("instant", &["'2024-01-02 09:00:00'"], &["'2024-01-02 09:00:00+02:00'", "'9999-12-31'", "DATE '2024-01-02'"]),
    ("id", &["'ABABABAB-ABAB-ABAB-ABAB-ABABABABABAB'"], &["'nothing'"]),
    ("doc", &["'{\"a\": 1}'"], &["'{'"]),
    ("big", &["9223372036854775807", "-0"], &["9223372036854775808", "-2.5", "1e3", "' 1'"]),
    ("single", &["0.1", "16777217"], &["0.1234567890123456789", "'inf'"]),
    ("flag", &["true", "NULL"], &["'yes'", "2", "0.5"]),
    ("clock", &["'23:59:59.5'"], &["'24:00:01'", "5"]),
    ("fine", &["'2024-01-02 03:04:05.123456789'"], &["'9999-12-31'", "DATE '2024-01-02'", "1.5"]),
    ("bytes", &["X'00ff'"], &["'text'", "1"]),
];

/// The count, or the SQLSTATE.
pub(super) fn outcome(result: ancho_integration::client::Result<i64>) -> Result<i64, &'static str> {
    result.map_err(|failure| failure.error.sqlstate())
}

/// Each row as its values between spaces, sorted.
pub(super) async fn lines(client: &Client, sql: &str) -> Result<Vec<String>> {
    Ok(sorted_rows(&client.query(sql).await?)?.iter().map(|row| row.join(" ")).collect())
}

#[test]
fn small_inserts_mean_what_they_mean_alone_on_the_ordinary_path() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (short, ordinary) = (cluster.client()?, cluster.client()?);
        ordinary.update("SET short_paths = off").await?;
        values_are_converted_alike(&short, &ordinary).await?;
        text_forms_are_read(&short).await?;
        text_forms_are_read(&ordinary).await?;
        a_template_follows_its_table(&short).await?;
        neighbours_share_a_commit_but_no_failure(&cluster.client()?).await?;
        equal_keys_count_as_they_do_alone(&short, &ordinary).await?;
        cluster.stop().await
    });
}

async fn values_are_converted_alike(short: &Client, ordinary: &Client) -> Result<()> {
    for (client, table) in [(short, "a"), (ordinary, "b")] {
        client.update(&format!("CREATE TABLE {table} ({COLUMNS})")).await?;
        client.update("SET TIME ZONE 'Asia/Tokyo'").await?;
    }
    let mut statements = vec![("(k) VALUES (NULL)".to_owned(), false), ("(note) VALUES ('x')".to_owned(), false)];
    for (k, (column, taken, doubtful)) in VALUES.into_iter().enumerate() {
        let rows: Vec<String> = taken.iter().map(|value| format!("({value}, {k})")).collect();
        statements.push((format!("({column}, k) VALUES {}", rows.join(", ")), true));
        statements.extend(doubtful.iter().map(|value| (format!("({column}, k) VALUES ({value}, -1)"), false)));
    }
    for (rest, must_succeed) in statements {
        let a = outcome(short.update(&format!("INSERT INTO a {rest}")).await);
        let b = outcome(ordinary.update(&format!("INSERT INTO b {rest}")).await);
        ensure!(a == b && (a.is_ok() || !must_succeed), "{rest}: {a:?}, but {b:?} on the ordinary path");
    }
    short.update("SET TIME ZONE 'UTC'").await?;
    assert_eq!(lines(short, "SELECT * FROM a").await?, lines(short, "SELECT * FROM b").await?);
    assert_eq!(lines(short, "SELECT note FROM a WHERE k = 3").await?, ["", "1.50", "it's", "none"]);
    assert_eq!(lines(short, "SELECT price FROM a WHERE k = 1").await?, ["-3.00", "1.01", "15.00"]);
    assert_eq!(lines(short, "SELECT instant, note FROM a WHERE k = 6").await?, ["2024-01-02T00:00:00Z none"]);
    Ok(())
}

/// Each statement runs twice, so the second finds a template.
async fn text_forms_are_read(client: &Client) -> Result<()> {
    client.update("SET TIME ZONE 'UTC'").await?;
    let columns = r#"k BYTEA PRIMARY KEY, tags TEXT[], ns INT[], ts ARROW('Timestamp(ms, "America/Denver")')"#;
    client.update(&format!("CREATE OR REPLACE TABLE forms ({columns})")).await?;
    let insert = |key: &str| format!("INSERT INTO forms VALUES ('{key}', '{{}}', '{{1,2}}', '2024-07-01 12:00:00')");
    for digits in ["00", "ff41"] {
        client.update(&insert(&format!(r"\x{digits}"))).await?;
        let expected = format!("{digits} [] [1, 2] 2024-07-01T06:00:00-06:00");
        for key in [format!(r"'\x{digits}'"), format!(r"'\x{digits}'::BYTEA"), format!("X'{digits}'")] {
            let sql = format!("SELECT * FROM forms WHERE k = {key} AND ts = '2024-07-01 12:00:00'");
            assert_eq!(lines(client, &sql).await?, [expected.as_str()], "{sql}");
        }
    }
    assert_eq!(client.update(&insert(r"\x0")).await.map_err(|failure| failure.kind()), Err(ErrorKind::Invalid));
    Ok(())
}

async fn a_template_follows_its_table(client: &Client) -> Result<()> {
    client.update("CREATE TABLE c (k INT, v INT DEFAULT 1, made TIMESTAMP WITH TIME ZONE DEFAULT now())").await?;
    let insert = |k: i32| async move { client.update(&format!("INSERT INTO c (k) VALUES ({k})")).await };
    insert(1).await?;
    insert(2).await?;
    client.update("ALTER TABLE c ALTER COLUMN v SET DEFAULT 5").await?;
    insert(3).await?;
    assert_eq!(lines(client, "SELECT k, v FROM c").await?, ["1 1", "2 1", "3 5"]);
    assert_eq!(single_integer(&client.query("SELECT count(DISTINCT made) FROM c").await?)?, 3);
    client.update("ALTER TABLE c RENAME TO former").await?;
    assert_eq!(insert(4).await.map_err(|failure| failure.kind()), Err(ErrorKind::NotFound));
    client.update("CREATE TABLE c (k VARCHAR)").await?;
    insert(5).await?;
    assert_eq!(lines(client, "SELECT * FROM c").await?, ["5"]);
    Ok(())
}

async fn neighbours_share_a_commit_but_no_failure(client: &Client) -> Result<()> {
    client.update("CREATE TABLE g (k INT CHECK (k <> 13))").await?;
    client.update("INSERT INTO g VALUES (-1), (-1)").await?;
    // The last four repeat earlier requests, and without a key a second application would show.
    let keys: Vec<i32> = (0..20).chain(0..4).collect();
    let insert = |k: i32| async move {
        let named = client.clone().with_header("x-ancho-request-id", &format!("g-{k}"))?;
        named.update(&format!("INSERT INTO g VALUES ({k}), ({})", k + 100)).await
    };
    let inserts: Vec<_> = keys.iter().copied().map(insert).collect();
    let results = join_all(inserts).await;
    for (k, result) in keys.iter().zip(results) {
        assert_eq!(outcome(result), if *k == 13 { Err("23514") } else { Ok(2) }, "{k}");
    }
    assert_eq!(lines(client, "SELECT count(*), count(DISTINCT k) FROM g WHERE k >= 0").await?, ["38 38"]);
    let recorded = "FROM system.writes WHERE request_id LIKE 'g-%'";
    assert_eq!(first_column(&client.query(&format!("SELECT \"rows\" {recorded}")).await?)?, ["2"; 19]);
    let writes = single_integer(&client.query(&format!("SELECT count(DISTINCT write_id) {recorded}")).await?)?;
    ensure!(writes < 19, "19 inserts took {writes} writes");
    Ok(())
}

async fn equal_keys_count_as_they_do_alone(short: &Client, ordinary: &Client) -> Result<()> {
    short.update("CREATE TABLE e (k INT PRIMARY KEY, v INT) WITH (on_conflict = 'replace')").await?;
    for client in [short, ordinary] {
        let texts: Vec<String> = (0..6).map(|v| format!("INSERT INTO e VALUES (1, -1), (1, {v}), (2, {v})")).collect();
        let inserts: Vec<_> = texts.iter().map(|sql| client.update(sql)).collect();
        let counts: Vec<_> = join_all(inserts).await.into_iter().map(outcome).collect();
        assert_eq!(counts, [Ok(3); 6]);
        // Both rows are those of the statement that came last.
        assert_eq!(lines(client, "SELECT count(*), count(DISTINCT v) FROM e WHERE v >= 0").await?, ["2 1"]);
    }
    Ok(())
}

#[test]
fn a_killed_or_departed_insert_cancels_only_itself() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().schedulers(1).executors(1).session_ttl(WAIT).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k INT)").await?;
        client.update("INSERT INTO t VALUES (0)").await?;

        // No write reaches its commit meanwhile.
        cluster.pause_executor(0, true)?;
        let (first, stays) = (start_insert(&client, 1).await?, start_insert(&client, 2).await?);
        let (queued, killed) = (start_insert(&client, 3).await?, start_insert(&client, 4).await?);
        let (departs, stays_too) = (start_insert(&client, 5).await?, start_insert(&client, 6).await?);
        // Once the first is gone, the rest are in one write.
        for (k, insert) in [(3, queued), (1, first), (4, killed)] {
            assert_eq!(client.update(&format!("KILL QUERY 'insert-{k}'")).await?, 1);
            assert_eq!(insert.await?, Err(ErrorKind::Cancelled), "{k}");
        }
        departs.abort();
        wait_for_state(&client, 5, "cancelled").await?;
        cluster.pause_executor(0, false)?;

        assert_eq!([stays.await?, stays_too.await?], [Ok(1); 2]);
        assert_eq!(lines(&client, "SELECT k FROM t").await?, ["0", "2", "6"]);
        let recorded = "SELECT count(*), count(DISTINCT write_id) FROM system.writes WHERE request_id LIKE 'insert-%'";
        assert_eq!(lines(&client, recorded).await?, ["2 1"]);
        cluster.stop().await
    });
}

async fn start_insert(client: &Client, k: i32) -> Result<JoinHandle<Result<i64, ErrorKind>>> {
    let id = format!("insert-{k}");
    let named = client.clone().with_header("x-ancho-query-id", &id)?.with_header("x-ancho-request-id", &id)?;
    let sql = format!("INSERT INTO t VALUES ({k})");
    let insert = tokio::spawn(async move { named.update(&sql).await.map_err(|failure| failure.kind()) });
    wait_for_state(client, k, "running").await?;
    Ok(insert)
}

async fn wait_for_state(client: &Client, k: i32, state: &str) -> Result<()> {
    wait_until(&format!("insert {k} is {state}"), WAIT, || async {
        let status = client.action("ancho.query_status", json!({ "id": format!("insert-{k}") }).to_string()).await?;
        Ok((serde_json::from_slice::<Value>(&status)?["state"] == state).then_some(()))
    })
    .await
}

/// Groups that follow each other into a table without a key are published by the next group's `Prepare`.
#[test]
fn acknowledged_inserts_are_read_at_once_and_after_a_crash() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(1).executors(1).partition_wait(WAIT).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT) WITH (indexes = 'k') PARTITION BY (bucket(2, k))").await?;
        insert_concurrently(&client, 0).await?;
        every_path_reads(&cluster, ROUND).await?;

        insert_concurrently(&client, ROUND).await?;
        cluster.kill_executor(0)?;
        cluster.start_executor(0)?;
        cluster.wait_executors_ready().await?;
        every_path_reads(&cluster, 2 * ROUND).await?;

        insert_concurrently(&client, 2 * ROUND).await?;
        cluster.kill_scheduler(0)?;
        cluster.start_scheduler(0)?;
        cluster.wait_executors_ready().await?;
        every_path_reads(&cluster, 3 * ROUND).await?;
        cluster.stop().await
    });
}

const WRITERS: i64 = 6;
/// The rows of one [`insert_concurrently`].
const ROUND: i64 = 4 * WRITERS;

/// Each writer inserts one key after the other. Together they insert all from `first` on.
async fn insert_concurrently(client: &Client, first: i64) -> Result<()> {
    let write = |writer: i64| async move {
        for step in 0..ROUND / WRITERS {
            let k = first + step * WRITERS + writer;
            ensure!(client.update(&format!("INSERT INTO t VALUES ({k})")).await? == 1, "{k}");
        }
        anyhow::Ok(())
    };
    let writers: Vec<_> = (0..WRITERS).map(write).collect();
    join_all(writers).await.into_iter().collect()
}

/// Checks that the table has each key below `end` once. Look-ups of the last keys come first, since any read publishes.
async fn every_path_reads(cluster: &Processes, end: i64) -> Result<()> {
    let client = cluster.client(0)?;
    for k in end - WRITERS..end {
        assert_eq!(first_answer(&client, &format!("SELECT k FROM t WHERE k = {k}")).await?, [k.to_string()]);
    }
    let mut keys: Vec<String> = (0..end).map(|k| k.to_string()).collect();
    let mut scanned = first_answer(&client, "SELECT k FROM t").await?;
    keys.sort();
    scanned.sort();
    assert_eq!(scanned, keys);
    assert_eq!(first_answer(&client, "SELECT count(*) FROM t").await?, [end.to_string()]);
    Ok(())
}

/// A node that has just restarted may refuse a query, but never gives wrong rows.
async fn first_answer(client: &Client, sql: &str) -> Result<Vec<String>> {
    wait_until(sql, WAIT, || async { lines(client, sql).await.map(Some) }).await
}
