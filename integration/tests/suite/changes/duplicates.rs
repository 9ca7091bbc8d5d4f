//! A duplicate primary key is an error, unless the statement or the table asks for an upsert.
use std::{fs, sync::Arc};

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, Result, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use futures::future::join_all;

use crate::{
    everyday::constraints::check,
    postgres::harness::{connect, rows, sqlstate},
};

const REMEDY: &str = "!23505 write ON CONFLICT or INSERT OR REPLACE, or for all inserts and loads, ALTER TABLE t SET";

fn batch(keys: &[i64], value: i64) -> Result<RecordBatch> {
    let column = |values: Vec<i64>| Arc::new(Int64Array::from(values)) as ArrayRef;
    Ok(RecordBatch::try_from_iter([("k", column(keys.to_vec())), ("v", column(vec![value; keys.len()]))])?)
}

#[test]
fn a_key_is_replaced_only_on_request() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, dir) = (cluster.client()?, cluster.dir().join("files"));
        fs::create_dir_all(&dir)?;
        let file = dir.join("t.csv");
        fs::write(&file, "k,v\n8,80\n1,11\n")?;
        let copy = format!("COPY t FROM '{}'", file.display());
        every_write_refuses(&client, &copy).await?;
        one_of_concurrent_writes_wins(&client).await?;

        let port = connect(&cluster.postgres_url()).await?;
        assert_eq!(sqlstate(&port, "INSERT INTO t VALUES (1, 0)").await, "23505");
        rows(&port, "INSERT OR REPLACE INTO t VALUES (2, 22); ALTER TABLE t SET (on_conflict = 'replace')").await?;
        rows(&port, "INSERT INTO t VALUES (3, 31), (3, 32)").await?;
        client.append("t", batch(&[4, 4], 44)?).await?;
        let steps = [
            (copy.as_str(), "2"),
            ("SELECT * FROM t", "1 11, 2 22, 3 32, 4 44, 8 80"),
            ("SELECT replaces_rows FROM system.tables WHERE table_name = 't'", "true"),
            ("ALTER TABLE t SET (on_conflict = DEFAULT)", "0"),
            ("INSERT INTO t VALUES (3, 0)", REMEDY),
            ("BEGIN; ALTER TABLE t SET (on_conflict = 'replace'); INSERT INTO t VALUES (3, 33); COMMIT", "1"),
            ("BEGIN; ALTER TABLE t SET (on_conflict = DEFAULT); INSERT INTO t VALUES (3, 0); COMMIT", REMEDY),
            ("SELECT v FROM t WHERE k = 3", "33"),
        ];
        check(&client, &steps).await?;
        the_newer_row_wins(&client).await?;
        cluster.stop().await
    });
}

async fn every_write_refuses(client: &Client, copy: &str) -> Result<()> {
    let steps = [
        ("CREATE TABLE t (k BIGINT, v BIGINT, PRIMARY KEY (k) NOT ENFORCED) PARTITION BY (bucket(3, k))", "0"),
        ("INSERT INTO t VALUES (1, 10), (2, 20)", "2"),
        ("INSERT INTO t VALUES (3, 30), (1, 11)", REMEDY),
        ("INSERT INTO t VALUES (3, 30), (3, 31)", REMEDY),
        ("INSERT INTO t (k) VALUES (1) RETURNING v", REMEDY),
        ("INSERT INTO t VALUES (3, 30), (3, 31) RETURNING v", REMEDY),
        ("INSERT INTO t SELECT value, 0 FROM range(2, 20000)", REMEDY),
        ("INSERT INTO t SELECT 3 + value % 19000, 0 FROM range(20000)", REMEDY),
        ("WITH i AS (INSERT INTO t VALUES (1, 0) RETURNING k) SELECT * FROM i", REMEDY),
        ("BEGIN; INSERT INTO t VALUES (3, 30); INSERT INTO t VALUES (3, 31); COMMIT", REMEDY),
        (copy, REMEDY),
        ("INSERT OVERWRITE t VALUES (5, 1), (5, 2)", "!23505 key, ALTER TABLE t SET"),
        ("UPDATE t SET k = 1 WHERE k = 2", "!23505 key (1)"),
        (
            "MERGE INTO t USING (VALUES (1)) s (k) ON false WHEN NOT MATCHED THEN INSERT VALUES (s.k, 0)",
            "!23505 key (1)",
        ),
        ("CREATE OR REPLACE TABLE t (k BIGINT PRIMARY KEY) AS VALUES (1), (1)", "!23505 create the table WITH"),
    ];
    check(client, &steps).await?;
    for keys in [[3, 1], [3, 3]] {
        let error = client.append("t", batch(&keys, 0)?).await.err().context("a duplicate was ingested")?.error;
        ensure!(error.sqlstate() == "23505" && error.message.contains("on_conflict = 'replace'"), "{error}");
    }
    check(client, &[("SELECT * FROM t", "1 10, 2 20")]).await
}

async fn one_of_concurrent_writes_wins(client: &Client) -> Result<()> {
    let loads = (0..4).map(|value| batch(&[100, 101, 102], value)).collect::<Result<Vec<_>>>()?;
    let outcomes = join_all(loads.into_iter().map(|load| client.append("t", load))).await;
    let states = Vec::from_iter(outcomes.iter().filter_map(|own| Some(own.as_ref().err()?.error.sqlstate())));
    ensure!(states == ["23505"; 3], "{outcomes:?}");

    // A repeated request is no duplicate, also if it overlaps the first.
    for (id, sql) in [
        ("statement", "INSERT INTO t SELECT value, 0 FROM range(300, 302)"),
        ("script", "BEGIN; INSERT INTO t VALUES (400, 0); COMMIT"),
    ] {
        let named = client.clone().with_header("x-ancho-request-id", id)?;
        futures::try_join!(named.update(sql), named.update(sql), named.update(sql))?;
        named.update(sql).await?;
        let other = client.clone().with_header("x-ancho-request-id", &format!("other-{id}"))?;
        ensure!(other.update(sql).await.is_err_and(|failure| failure.error.sqlstate() == "23505"), "{sql}");
    }

    // Another run helps a transaction that has looked for the key, or replaces it.
    let mut late = Vec::new();
    for (sql, state) in [
        ("INSERT INTO t VALUES (200, 1)", "23505"),
        ("INSERT INTO t SELECT 200, 1 WHERE NOT EXISTS (SELECT 1 FROM t WHERE k = 200)", "40001"),
        ("INSERT OR REPLACE INTO t VALUES (200, 1)", "40001"),
    ] {
        let open = client.begin().await?;
        open.update(sql).await?;
        late.push((open, sql, state));
    }
    client.update("INSERT INTO t VALUES (200, 0)").await?;
    for (open, sql, state) in late {
        let failure = open.commit().await.err().context(sql)?;
        ensure!(failure.error.sqlstate() == state, "{sql}: {failure}");
    }
    let steps = [
        ("SELECT count(*), count(DISTINCT v) FROM t WHERE k BETWEEN 100 AND 102", "3 1"),
        ("SELECT v FROM t WHERE k = 200", "0"),
        ("DELETE FROM t WHERE k >= 100", "7"),
    ];
    check(client, &steps).await
}

async fn the_newer_row_wins(client: &Client) -> Result<()> {
    let steps = [
        ("CREATE TABLE n (k BIGINT PRIMARY KEY, v BIGINT, s TEXT) WITH (time_column = 'v', replicas = 2)", "0"),
        ("INSERT INTO n VALUES (1, 5, 'new'), (1, 4, 'old'), (2, 1, 'first'), (2, 1, 'last'), (3, NULL, 'none')", "5"),
        ("INSERT INTO n VALUES (1, 3, 'late'), (2, NULL, 'none')", "2"),
        ("INSERT INTO n SELECT 3, value, 'many' FROM range(20000) ORDER BY value DESC", "20000"),
        ("SELECT * FROM n", "1 5 new, 2 1 last, 3 19999 many"),
        ("INSERT INTO n VALUES (1, 0, '') RETURNING k", "!0A000 ON CONFLICT"),
        ("INSERT OR REPLACE INTO n VALUES (3, 2, 'forced')", "1"),
    ];
    check(client, &steps).await?;
    let open = client.begin().await?;
    let steps = [
        ("INSERT INTO n VALUES (1, 4, 'late'), (2, 7, 'new'), (4, 2, 'new')", "3"),
        ("INSERT INTO n VALUES (1, 3, 'late'), (2, 6, 'late'), (4, 3, 'newer')", "3"),
        ("SELECT * FROM n", "1 5 new, 2 7 new, 3 2 forced, 4 3 newer"),
    ];
    check(&open, &steps).await?;
    open.commit().await?;
    client.append("n", batch(&[1, 3], 4)?).await?;
    let steps = [
        ("SELECT * FROM n", "1 5 new, 2 7 new, 3 4 NULL, 4 3 newer"),
        ("SELECT rows FROM system.tables WHERE table_name = 'n'", "4"),
        ("ALTER TABLE t SET (time_column = 'v')", "0"),
        ("INSERT INTO t VALUES (1, 10), (2, 23)", "2"),
        ("SELECT * FROM t WHERE k < 3", "1 11, 2 23"),
        ("ALTER TABLE t SET (on_conflict = DEFAULT)", "0"),
        ("INSERT INTO t VALUES (1, 12)", REMEDY),
    ];
    check(client, &steps).await?;
    for (table, option) in [("n", "on_conflict = 'replace'"), ("t", "on_conflict = 'error'")] {
        let shown =
            ancho_integration::client::first_column(&client.query(&format!("SHOW CREATE TABLE {table}")).await?)?;
        ensure!(shown.concat().contains(option), "{shown:?}");
    }
    Ok(())
}
