//! Sequences and enum types.
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use futures::{SinkExt, future::try_join_all};
use tokio_postgres::Client;

use super::{
    harness::{connect, rows, sqlstate},
    transactions::compare,
};

async fn expect(client: &Client, sql: &str, wanted: &[&str]) -> Result<()> {
    let found = rows(client, sql).await?;
    ensure!(found == wanted, "{sql}: {found:?}");
    Ok(())
}

async fn expect_state(client: &Client, sql: &str, wanted: &str) -> Result<()> {
    let found = sqlstate(client, sql).await;
    ensure!(found == wanted, "{sql}: {found}, not {wanted}");
    Ok(())
}

#[test]
fn sequences_give_the_answers_of_postgresql() {
    run(compare(include_str!("sequences.sql")));
}

#[test]
fn enums_give_the_answers_of_postgresql() {
    run(compare(include_str!("enums.sql")));
}

#[test]
fn schedulers_share_sequences_and_types_across_a_restart() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ClusterBuilder::default().schedulers(3).start().await?;
        let urls = cluster.postgres_urls();
        let (one, other) = (connect(&urls[0]).await?, connect(&urls[1]).await?);
        rows(&one, "CREATE SEQUENCE gone; CREATE TYPE lost AS ENUM ('a')").await?;
        for (column, drop) in [("a INT DEFAULT nextval('gone')", "DROP SEQUENCE gone"), ("a lost", "DROP TYPE lost")] {
            rows(&one, &format!("BEGIN; CREATE TABLE late ({column})")).await?;
            rows(&other, drop).await?;
            expect_state(&one, "COMMIT", "40001").await?;
        }
        rows(&one, "CREATE SEQUENCE s; CREATE TYPE e AS ENUM ('b', 'a')").await?;
        rows(&one, "CREATE TABLE t (id INT PRIMARY KEY DEFAULT nextval('s'), who INT, e e)").await?;
        for (value, client) in ["1", "2", "3", "4"].into_iter().zip([&one, &other].into_iter().cycle()) {
            expect(client, "SELECT nextval('s')", &[value]).await?;
        }
        expect(&one, "SELECT currval('s')", &["3"]).await?;

        let mut clients = Vec::new();
        for url in urls.iter().cycle().take(6) {
            clients.push(connect(url).await?);
        }
        try_join_all(clients.iter().zip(0..).map(|(client, who)| insert_own_rows(client, who))).await?;
        expect(&other, "SELECT count(DISTINCT id), min(id) FROM t", &["30|5"]).await?;

        uncommitted_objects_are_private(&one, &other).await?;
        labels_are_checked_and_never_stale(&one, &other).await?;
        let last: i64 = one.query_one("SELECT nextval('s')", &[]).await?.get(0);
        drop((one, other, clients));
        cluster.restart_schedulers(2).await?;
        let client = connect(&cluster.postgres_url()).await?;
        expect(&client, "SELECT nextval('s'), enum_range(NULL::e)", &[&format!("{}|{{b,c,a}}", last + 1)]).await?;
        drop(client);
        cluster.stop().await
    });
}

/// Small inserts of several sessions share a write, and each session learns its own value.
async fn insert_own_rows(client: &Client, who: i32) -> Result<()> {
    let insert = client.prepare("INSERT INTO t (who) VALUES ($1)").await?;
    for _ in 0..5 {
        client.execute(&insert, &[&who]).await?;
        let found = rows(client, "SELECT currval('s')").await?;
        expect(client, &format!("SELECT max(id) FROM t WHERE who = {who}"), &[&found[0]]).await?;
    }
    Ok(())
}

async fn uncommitted_objects_are_private(one: &Client, other: &Client) -> Result<()> {
    rows(one, "SELECT setval('s', 100)").await?;
    rows(one, "BEGIN; CREATE SEQUENCE n; CREATE TYPE f AS ENUM ('x'); ALTER SEQUENCE s RESTART WITH 500").await?;
    expect(one, "SELECT nextval('n'), nextval('s')", &["1|500"]).await?;
    expect_state(other, "SELECT nextval('n')", "42P01").await?;
    expect_state(other, "SELECT 'x'::f", "42704").await?;
    expect(other, "SELECT nextval('s')", &["101"]).await?;
    rows(one, "COMMIT").await?;
    expect(other, "SELECT nextval('n'), nextval('s'), 'x'::f", &["2|501|x"]).await?;

    rows(one, "BEGIN; ALTER SEQUENCE n INCREMENT 2").await?;
    rows(other, "ALTER SEQUENCE n INCREMENT 3").await?;
    expect_state(one, "COMMIT", "40001").await?;

    for change in ["ALTER TYPE f RENAME VALUE 'x' TO 'y'", "DROP TYPE f"] {
        rows(one, "BEGIN; CREATE TABLE labelled AS SELECT enum_first(NULL::f) AS f").await?;
        rows(other, change).await?;
        expect_state(one, "COMMIT", "40001").await?;
    }
    Ok(())
}

async fn labels_are_checked_and_never_stale(one: &Client, other: &Client) -> Result<()> {
    let insert = other.prepare("INSERT INTO t (who, e) VALUES (-1, $1)").await?;
    let above = other.prepare("SELECT e::text FROM t WHERE e > $1 ORDER BY t.e").await?;
    let is_refused = |error: tokio_postgres::Error| error.code().is_some_and(|state| state.code() == "22P02");
    other.execute(&insert, &[&"a"]).await?;
    ensure!(other.execute(&insert, &[&"c"]).await.is_err_and(is_refused));
    ensure!(other.query(&above, &[&"c"]).await.is_err_and(is_refused));
    ensure!(other.query(&above, &[&"b"]).await?.len() == 1);
    for (line, is_label) in [("c\n", false), ("b\n", true)] {
        let mut copy = std::pin::pin!(other.copy_in::<_, &[u8]>("COPY t (e) FROM STDIN").await?);
        copy.send(line.as_bytes()).await?;
        let copied = copy.finish().await;
        ensure!(if is_label { copied.is_ok() } else { copied.is_err_and(is_refused) }, "{line}");
    }
    rows(one, "ALTER TYPE e ADD VALUE 'c' AFTER 'b'").await?;
    other.execute(&insert, &[&"c"]).await?;
    let found: Vec<String> = other.query(&above, &[&"b"]).await?.iter().map(|row| row.get(0)).collect();
    ensure!(found == ["c", "a"], "{found:?}");
    Ok(())
}

#[test]
fn a_sequence_needs_its_privileges() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = connect(&cluster.postgres_url()).await?;
        for (sql, state) in [
            (
                "CREATE ROLE ann; CREATE SEQUENCE s; CREATE TYPE e AS ENUM ('a'); CREATE TABLE t (k SERIAL, v INT)",
                "00000",
            ),
            ("GRANT INSERT ON t TO ann; CREATE SCHEMA own AUTHORIZATION ann; SET ROLE ann", "00000"),
            ("SELECT nextval('s')", "42501"),
            ("SELECT last_value FROM s", "42501"),
            ("ALTER SEQUENCE s RESTART", "42501"),
            ("DROP SEQUENCE t_k_seq CASCADE", "42501"),
            ("ALTER TYPE e ADD VALUE 'b'", "42501"),
            ("CREATE SEQUENCE other", "42501"),
            ("CREATE TABLE own.t (k INT NOT NULL DEFAULT nextval('s'))", "42501"),
            ("INSERT INTO t (v) VALUES (1)", "00000"),
            ("CREATE SEQUENCE own.s; SELECT setval('own.s', 4); SELECT * FROM own.s; DROP SEQUENCE own.s", "00000"),
            ("RESET ROLE; GRANT USAGE ON SEQUENCE s TO ann; ALTER SEQUENCE s RENAME TO r; SET ROLE ann", "00000"),
            ("SELECT nextval('r'), currval('r')", "00000"),
            ("SELECT setval('r', 4)", "42501"),
            ("SELECT last_value FROM r", "42501"),
            ("RESET ROLE; DROP SEQUENCE r; CREATE SEQUENCE r; ALTER TYPE e OWNER TO ann; SET ROLE ann", "00000"),
            ("SELECT nextval('r')", "42501"),
            ("ALTER TYPE e ADD VALUE 'b'", "00000"),
            ("CREATE MATERIALIZED VIEW own.m AS SELECT setval('public.r', 9)", "42501"),
            ("RESET ROLE", "00000"),
            ("CREATE MATERIALIZED VIEW own.m AS SELECT setval('public.r', 9)", "0A000"),
        ] {
            expect_state(&client, sql, state).await?;
        }
        drop(client);
        cluster.stop().await
    });
}
