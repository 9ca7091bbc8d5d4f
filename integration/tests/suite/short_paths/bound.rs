//! Many bound rows of an `INSERT`: one write, with the outcome of running them one by one.
use std::sync::Arc;

use ancho_integration::{
    client::{Client, single_integer},
    cluster::in_process::ClusterBuilder,
    run, turns,
};
use anyhow::{Result, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use super::inserts::{lines, outcome};

fn rows(pairs: impl IntoIterator<Item = (i64, i64)>) -> Result<RecordBatch> {
    let (keys, values): (Vec<i64>, Vec<i64>) = pairs.into_iter().unzip();
    let columns = [("k", keys), ("v", values)].map(|(name, all)| (name, Arc::new(Int64Array::from(all)) as ArrayRef));
    Ok(RecordBatch::try_from_iter(columns)?)
}

async fn writes(client: &Client) -> Result<i64> {
    single_integer(&client.query("SELECT count(*) FROM system.writes").await?)
}

#[test]
fn bound_rows_are_one_write_with_the_outcome_of_many() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (short, ordinary) = (cluster.client()?, cluster.client()?);
        ordinary.update("SET short_paths = off").await?;
        one_write_is_applied_once(&short, &ordinary).await?;
        rows_before_a_bad_one_stay(&short, &ordinary).await?;
        conflicts_are_resolved_in_order(&short).await?;
        conflicts_count_as_they_do_one_by_one(&short, &ordinary).await?;
        cluster.stop().await
    });
}

async fn one_write_is_applied_once(short: &Client, ordinary: &Client) -> Result<()> {
    short.update("CREATE TABLE t (k INT, v BIGINT, note VARCHAR DEFAULT 'x') PARTITION BY (bucket(2, k))").await?;
    let (sql, many) = ("INSERT INTO t (k, v) VALUES (?, ?)", rows((0..10_000).map(|k| (k, 2 * k)))?);
    let before = writes(short).await?;
    // The repetition is recognized also where rows run one by one.
    for client in [short, short, ordinary] {
        let named = client.clone().with_header("x-ancho-request-id", "many")?;
        assert_eq!(named.update_bound(sql, many.clone()).await?, 10_000);
    }
    assert_eq!(writes(short).await?, before + 1);
    assert_eq!(lines(short, "SELECT count(*), sum(v), min(note) FROM t").await?, ["10000 99990000 x"]);

    let transaction = short.begin().await?;
    let two_rows = "INSERT INTO t VALUES (?, 0, 'a'), (?, 1, 'b')";
    assert_eq!(transaction.update_bound(two_rows, rows([(-1, -2), (-3, -4)])?).await?, 4);
    let added = "SELECT * FROM t WHERE k < 0";
    assert_eq!(lines(&transaction, added).await?, ["-1 0 a", "-2 1 b", "-3 0 a", "-4 1 b"]);
    transaction.roll_back().await?;
    assert!(lines(short, added).await?.is_empty());
    Ok(())
}

async fn rows_before_a_bad_one_stay(short: &Client, ordinary: &Client) -> Result<()> {
    let given = rows([(1, 1), (2, 2), (1, 3), (4, -4), (5, 5)])?;
    let sql = "INSERT INTO checked VALUES (?, ?)";
    short
        .update("CREATE TABLE checked (k INT PRIMARY KEY, v INT CHECK (v > 0)) WITH (on_conflict = 'replace')")
        .await?;
    let mut errors = Vec::new();
    for client in [short, ordinary] {
        let transaction = client.begin().await?;
        errors.push(transaction.update_bound(sql, given.clone()).await.unwrap_err().error);
        transaction.roll_back().await?;
        errors.push(client.update_bound(sql, given.clone()).await.unwrap_err().error);
        assert_eq!(lines(client, "SELECT * FROM checked").await?, ["1 3", "2 2"]);
        client.update("TRUNCATE checked").await?;
    }
    assert_eq!(errors[..2], errors[2..]);
    ensure!(errors[1].message.starts_with("parameter row 4 of 5 (the 3 before it are applied"), "{}", errors[1]);

    // As one write they would pass: the third row replaces the one that the second collides with.
    short.update("CREATE TABLE single (k INT PRIMARY KEY, v INT UNIQUE) WITH (on_conflict = 'replace')").await?;
    let collided = short.update_bound("INSERT INTO single VALUES (?, ?)", rows([(1, 1), (2, 1), (1, 2)])?).await;
    assert_eq!(outcome(collided), Err("23505"));
    assert_eq!(lines(short, "SELECT * FROM single").await?, ["1 1"]);
    short.update("CREATE TABLE strict (k INT PRIMARY KEY, v INT)").await?;
    let repeated = short.update_bound("INSERT INTO strict VALUES (?, ?)", given).await.unwrap_err().error;
    ensure!(repeated.sqlstate() == "23505" && repeated.message.starts_with("parameter row 3 of 5"), "{repeated}");
    assert_eq!(lines(short, "SELECT * FROM strict").await?, ["1 1", "2 2"]);
    Ok(())
}

async fn conflicts_are_resolved_in_order(client: &Client) -> Result<()> {
    client.update("CREATE TABLE u (k INT PRIMARY KEY, v INT)").await?;
    client.update("INSERT INTO u VALUES (1, 10)").await?;
    let before = writes(client).await?;
    let skipping = "INSERT INTO u VALUES (?, ?) ON CONFLICT DO NOTHING";
    assert_eq!(client.update_bound(skipping, rows([(1, 11), (2, 20), (2, 21), (3, 30)])?).await?, 2);
    let adding = "INSERT INTO u VALUES (?, ?) ON CONFLICT (k) DO UPDATE SET v = u.v + excluded.v";
    assert_eq!(client.update_bound(adding, rows([(1, 1), (4, 40), (4, 2), (2, 3)])?).await?, 4);
    assert_eq!(lines(client, "SELECT * FROM u").await?, ["1 11", "2 23", "3 30", "4 42"]);
    // The repeated key begins a second write.
    assert_eq!(writes(client).await?, before + 3);
    // A row that runs alone does not make the others do so.
    assert_eq!(client.update_bound(adding, rows([(5, 1), (5, 2), (6, 6), (7, 7)])?).await?, 4);
    assert_eq!(lines(client, "SELECT * FROM u WHERE k > 4").await?, ["5 3", "6 6", "7 7"]);
    assert_eq!(writes(client).await?, before + 5);
    Ok(())
}

async fn conflicts_count_as_they_do_one_by_one(short: &Client, ordinary: &Client) -> Result<()> {
    let given = rows([(1, 5), (2, 5), (1, 3), (3, 3), (1, 7)])?;
    let cases = [
        ("(k INT PRIMARY KEY, v INT) WITH (on_conflict = 'replace')", "INTO", "", 5),
        ("(k INT PRIMARY KEY, v INT)", "OR REPLACE INTO", "", 5),
        ("(k INT PRIMARY KEY, v INT)", "INTO", "ON CONFLICT (k) DO UPDATE SET v = excluded.v WHERE excluded.v > v", 4),
        ("(k INT UNIQUE, v INT UNIQUE)", "OR IGNORE INTO", "", 2),
    ];
    for (number, (columns, into, clause, count)) in cases.into_iter().enumerate() {
        let mut stored = Vec::new();
        for (client, table) in [(short, format!("a{number}")), (ordinary, format!("b{number}"))] {
            client.update(&format!("CREATE TABLE {table} {columns}")).await?;
            let sql = format!("INSERT {into} {table} VALUES (?, ?) {clause}");
            assert_eq!(client.update_bound(&sql, given.clone()).await?, count, "{sql}");
            stored.push(lines(client, &format!("SELECT * FROM {table}")).await?);
        }
        assert_eq!(stored[0], stored[1], "{columns}: {into} {clause}");
    }
    Ok(())
}
