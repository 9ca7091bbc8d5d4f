//! Savepoints, DDL in transactions, and the statements of sessions.
use std::time::Duration;

use ancho_integration::{
    client::first_column,
    cluster::in_process::{Cluster, ClusterBuilder},
    postgres::Postgres,
    run, turns, wait_until,
};
use anyhow::{Result, ensure};
use arrow_flight::sql::{
    ActionBeginSavepointRequest, ActionBeginSavepointResult, ActionBeginTransactionRequest,
    ActionBeginTransactionResult, ActionEndSavepointRequest, Any, ProstMessageExt,
};
use prost::Message;
use tokio_postgres::Client;

use super::harness::{compare_lines, connect, rows, sqlstate};

/// Runs the lines of a script on Ancho and on PostgreSQL.
pub(super) async fn compare(script: &str) -> Result<()> {
    let _turn = turns::shared().await?;
    let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
    let urls = [cluster.postgres_url(), format!("postgresql://postgres@127.0.0.1:{}/postgres", postgres.port())];
    compare_lines(script, |_| urls.clone()).await?;
    cluster.stop().await
}

async fn expect(client: &Client, sql: &str, state: &str) -> Result<()> {
    let found = sqlstate(client, sql).await;
    ensure!(found == state, "{sql}: {found}, not {state}");
    Ok(())
}

/// Waits until the executors are assigned so many partitions, and no staged write.
async fn wait_for_partitions(cluster: &Cluster, count: usize) -> Result<()> {
    wait_until("nothing is left of the transaction", Duration::from_secs(30), || async move {
        let mut held: Vec<_> = cluster.executors().iter().flat_map(|executor| executor.partitions()).collect();
        held.retain(|partition| partition.epoch.is_some());
        Ok((held.len() == count && held.iter().all(|partition| partition.staged == 0)).then_some(()))
    })
    .await
}

#[test]
fn a_script_gives_the_answers_of_postgresql() {
    run(compare(include_str!("transactions.sql")));
}

#[test]
fn materialized_views_give_the_answers_of_postgresql() {
    run(compare(include_str!("materialized.sql")));
}

#[test]
fn definitions_are_shown_as_postgresql_shows_them() {
    run(compare(include_str!("expressions.sql")));
}

#[test]
fn indexes_and_tuning_give_the_answers_of_postgresql() {
    run(compare(include_str!("indexes.sql")));
}

#[test]
fn functions_give_the_answers_of_postgresql() {
    run(compare(include_str!("functions.sql")));
}

#[test]
fn others_see_ddl_only_after_its_commit_and_lose_no_rows() {
    run(async {
        const SWAP: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; CREATE TABLE u AS SELECT * FROM t; DROP TABLE t";
        let _turn = turns::shared().await?;
        let mut cluster = ClusterBuilder::default().start().await?;
        let (one, other) = (connect(&cluster.postgres_url()).await?, connect(&cluster.postgres_url()).await?);
        rows(&one, "CREATE TABLE t AS SELECT 1 AS k").await?;
        for (first, second) in [
            (SWAP, "INSERT INTO t VALUES (2)"),
            ("BEGIN; ALTER TABLE t ADD PRIMARY KEY (k)", "INSERT INTO t VALUES (3)"),
            ("BEGIN; ALTER TABLE t ADD PRIMARY KEY (k)", "ALTER TABLE t SET (replicas = 1)"),
            ("BEGIN; INSERT INTO t VALUES (9)", "ALTER TABLE t ADD PRIMARY KEY (k)"),
            ("BEGIN; DROP TABLE t", "CREATE OR REPLACE TABLE t AS SELECT * FROM t"),
            ("BEGIN; DELETE FROM t; CREATE TABLE v (k INT)", "CREATE VIEW v AS SELECT 1 AS k"),
        ] {
            rows(&one, first).await?;
            expect(&other, "SELECT * FROM u", "42P01").await?;
            rows(&other, second).await?;
            expect(&one, "COMMIT", "40001").await?;
        }
        for ddl in ["ALTER TABLE t PARTITION BY (bucket(2, k))", "DROP TABLE t PURGE"] {
            expect(&one, &format!("BEGIN; {ddl}"), "25001").await?;
            rows(&one, "ROLLBACK").await?;
        }
        errors_say_whether_a_retry_helps(&one, &other).await?;
        grants_commit_with_their_table(&one, &other).await?;
        rows(&one, &format!("{SWAP}; INSERT INTO u VALUES (4)")).await?;
        drop(one);
        wait_for_partitions(&cluster, 1).await?;
        rows(&other, SWAP).await?;
        cluster.restart_schedulers(2).await?;
        wait_for_partitions(&cluster, 1).await?;
        ensure!(first_column(&cluster.client()?.query("SELECT k FROM t ORDER BY k").await?)? == ["1", "2", "3"]);
        cluster.stop().await
    });
}

async fn errors_say_whether_a_retry_helps(one: &Client, other: &Client) -> Result<()> {
    rows(one, "CREATE TABLE p (k INT PRIMARY KEY); INSERT INTO p VALUES (1)").await?;
    for (concurrent, sql, state) in [
        ("INSERT INTO p VALUES (2)", "INSERT INTO p VALUES (1)", "23505"),
        ("INSERT INTO p VALUES (3)", "INSERT INTO p VALUES (3)", "23505"),
        ("INSERT INTO p VALUES (4)", "INSERT INTO p SELECT 4 WHERE NOT EXISTS (SELECT FROM p WHERE k = 4)", "40001"),
        ("DROP TABLE p", "SELECT * FROM p", "40001"),
    ] {
        rows(one, "BEGIN; SELECT * FROM t").await?;
        rows(other, concurrent).await?;
        expect(one, sql, state).await?;
        rows(one, "ROLLBACK").await?;
    }
    let error = rows(one, "BEGIN; CREATE TABLE p (k INT CHECK (k > 0)) AS SELECT 0").await;
    ensure!(format!("{error:?}").contains("table p "), "{error:?}");
    expect(one, "ROLLBACK", "00000").await
}

async fn grants_commit_with_their_table(one: &Client, other: &Client) -> Result<()> {
    rows(one, "CREATE USER ann").await?;
    let before = rows(other, "SHOW GRANTS").await?;
    for (end, added) in [("ROLLBACK", 0), ("COMMIT", 2)] {
        rows(one, "BEGIN; CREATE TABLE g AS SELECT 1 AS k; GRANT SELECT ON g, t TO ann; ALTER TABLE g RENAME TO h")
            .await?;
        ensure!(rows(other, "SHOW GRANTS").await? == before);
        rows(one, end).await?;
        let grants = rows(other, "SHOW GRANTS").await?;
        ensure!(grants.len() == before.len() + added, "{grants:?}");
    }
    expect(one, "DROP TABLE h", "00000").await
}

fn unpacked<T: ProstMessageExt>(body: &[u8]) -> Result<T> {
    Ok(T::decode(Any::decode(body)?.value)?)
}

#[test]
fn flight_sql_has_savepoints_and_the_new_ddl() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k INT PRIMARY KEY, parent INT REFERENCES t ON DELETE CASCADE)").await?;
        client.update("ALTER TABLE t ALTER parent SET NOT NULL").await?;
        let open = client.begin().await?;
        for sql in ["INSERT INTO t VALUES (1, 1)", "SAVEPOINT a", "INSERT OR REPLACE INTO t VALUES (1, 9), (9, 9)"] {
            open.update(sql).await?;
        }
        ensure!(open.update("INSERT INTO t VALUES (2, NULL)").await.is_err() && open.query("SELECT 1").await.is_err());
        open.update("ROLLBACK TO a").await?;
        open.commit().await?;
        client.update("BEGIN; SAVEPOINT a; DELETE FROM t; ROLLBACK TO a; COMMIT").await?;
        ensure!(first_column(&client.query("SELECT parent FROM t").await?)? == ["1"]);
        client.update("ALTER TABLE t ALTER parent DROP NOT NULL").await?;
        client.update("INSERT INTO t VALUES (2, NULL)").await?;
        let deleted = client.query("WITH d AS (DELETE FROM t WHERE k = 2 RETURNING k) SELECT k + 1 FROM d").await?;
        ensure!(first_column(&deleted)? == ["3"] && first_column(&client.query("SELECT k FROM t").await?)? == ["1"]);
        let shown = first_column(&client.query("SHOW CREATE TABLE t").await?)?.concat();
        ensure!(
            shown.contains("FOREIGN KEY (parent) REFERENCES t (k) ON DELETE CASCADE") && !shown.contains("ENFORCED"),
            "{shown}"
        );

        let begun =
            client.action("BeginTransaction", ActionBeginTransactionRequest {}.as_any().encode_to_vec()).await?;
        let ActionBeginTransactionResult { transaction_id } = unpacked(&begun)?;
        let save = ActionBeginSavepointRequest { transaction_id, name: String::new() }.as_any();
        let ActionBeginSavepointResult { savepoint_id } =
            unpacked(&client.action("BeginSavepoint", save.encode_to_vec()).await?)?;
        // A rollback (2) keeps the savepoint, and a release (1) ends it.
        for (action, outcome) in [(2, "without a reply"), (1, "without a reply"), (2, "does not exist")] {
            let end = ActionEndSavepointRequest { savepoint_id: savepoint_id.clone(), action }.as_any();
            let answer = format!("{:?}", client.action("EndSavepoint", end.encode_to_vec()).await);
            ensure!(answer.contains(outcome), "{answer}");
        }
        cluster.stop().await
    });
}

mod full {
    use rand::prelude::*;

    use super::{super::harness::compare_client, compare, run};

    #[test]
    fn dbt_builds_twice() {
        run(compare_client("dbt_client"));
    }

    #[test]
    fn random_savepoints_give_the_answers_of_postgresql() {
        let mut random = StdRng::seed_from_u64(1);
        let mut lines = vec![
            "CREATE TABLE t0 (k INT PRIMARY KEY, v INT) --+ WITH (replicas = 2) PARTITION BY (bucket(4, k))".to_owned(),
            "CREATE TABLE t1 (k INT, v INT) --+ PARTITION BY (bucket(2, k))".to_owned(),
            "BEGIN; SAVEPOINT s0".to_owned(),
        ];
        for _ in 0..300 {
            let [t, s, k, choice] = [2, 3, 30, 14].map(|end: u32| random.random_range(0..end));
            let read = format!("SELECT * FROM t{t} ORDER BY k, v");
            lines.push(match choice {
                0..=2 => format!("INSERT INTO t{t} VALUES ({k}, 0), ({k} + 1, 1), ({k} + 2, 2)"),
                3 | 4 => format!("UPDATE t{t} SET v = v + 1 WHERE k > {k}"),
                5 => format!("DELETE FROM t{t} WHERE k % 3 = {s}"),
                6..=8 => format!("SAVEPOINT s{s}"),
                9 => format!("RELEASE s{s}"),
                10..=12 => format!("ROLLBACK TO s{s}; {read}"),
                _ => format!("COMMIT; BEGIN; SAVEPOINT s0; SAVEPOINT s1; SAVEPOINT s2; {read}"),
            });
        }
        run(async move { compare(&lines.join("\n")).await });
    }
}
