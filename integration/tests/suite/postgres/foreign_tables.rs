//! `postgres_fdw` on Ancho's tables, and the `ctid` and `FOR UPDATE` that it needs.
use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::{Result, ensure};
use tokio_postgres::Client;

use super::harness::{connect, rows, sqlstate};

const TABLES: &str = "CREATE TABLE t (id INT PRIMARY KEY, v TEXT, n INT); \
    INSERT INTO t SELECT g, 'v' || g, g FROM generate_series(1, 250) g; \
    CREATE TABLE pair (u UUID, at TIMESTAMP, c CHAR(3), n INT, PRIMARY KEY (u, at, c)); \
    INSERT INTO pair VALUES ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '2020-01-01 00:00:00.000001', 'a', 1), \
    ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '2020-01-01 00:00:00.000002', 'a', 2); \
    CREATE TABLE bag (id INT); INSERT INTO bag VALUES (1), (1), (2)";

/// `here` runs only in PostgreSQL. The second statement fetches further rows after it has written the first.
const CHANGES: [&str; 9] = [
    "UPDATE t SET n = here(n) + 10 WHERE id < 3 RETURNING *",
    "UPDATE t SET id = here(id) + 1000 WHERE here(id) % 100 = 1 RETURNING id, v",
    "DELETE FROM t WHERE here(id) IN (5, 6) RETURNING v",
    "UPDATE pair SET n = here(n) * 7 WHERE here(n) = 2 RETURNING *",
    "UPDATE t SET n = t.n + here(1) FROM bag WHERE t.id = bag.id + 2 RETURNING t.*",
    "UPDATE t SET n = t.n + 1 FROM (VALUES (7), (7)) l (id) WHERE t.id = l.id RETURNING t.*",
    "SELECT * FROM t WHERE id = 8 FOR UPDATE",
    "SELECT t.v, count(*) FROM t JOIN bag ON t.id = bag.id + 1 GROUP BY 1",
    "SELECT count(*), sum(id), sum(n) FROM t",
];

async fn changes_give_the_rows_of_local_tables(client: &Client) -> Result<()> {
    for sql in CHANGES {
        let mut found = rows(client, &format!("SET search_path = remote, public; {sql}")).await?;
        let mut wanted = rows(client, &format!("SET search_path = public; {sql}")).await?;
        found.sort();
        wanted.sort();
        ensure!(found == wanted, "{sql}: {found:?}, not {wanted:?}");
    }
    Ok(())
}

#[test]
fn postgres_fdw_changes_rows_and_reads_estimates() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().start(), Postgres::start())?;
        let (ours, theirs) = (connect(&cluster.postgres_url()).await?, postgres.connect().await?);
        let port = cluster.postgres_url().parse::<tokio_postgres::Config>()?.get_ports()[0];
        rows(&ours, TABLES).await?;
        let setup = format!(
            "{TABLES}; CREATE EXTENSION postgres_fdw; CREATE SCHEMA remote; \
             CREATE SERVER ancho FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{port}', \
             dbname 'ancho', use_remote_estimate 'true'); \
             CREATE USER MAPPING FOR CURRENT_USER SERVER ancho OPTIONS (user 'ancho'); \
             IMPORT FOREIGN SCHEMA public FROM SERVER ancho INTO remote; \
             CREATE FUNCTION public.here(a INT) RETURNS INT LANGUAGE plpgsql AS 'BEGIN RETURN a; END'"
        );
        rows(&theirs, &setup).await?;
        let plan = rows(&theirs, "EXPLAIN SELECT id FROM remote.t").await?;
        ensure!(plan[0].ends_with("rows=250 width=4)"), "{plan:?}");
        changes_give_the_rows_of_local_tables(&theirs).await?;
        ensure!(sqlstate(&theirs, "DELETE FROM remote.bag WHERE here(id) = 1").await == "0A000");
        drop((ours, theirs));
        cluster.stop().await
    });
}

async fn ctid_of(client: &Client, id: i32) -> Result<String> {
    Ok(rows(client, &format!("SELECT ctid FROM t WHERE id = {id}")).await?.concat())
}

#[test]
fn a_ctid_never_means_another_row() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let (client, other) = (connect(&cluster.postgres_url()).await?, connect(&cluster.postgres_url()).await?);
        let delete = |table: &str, ctid: &str| format!("DELETE FROM {table} WHERE ctid = '{ctid}' RETURNING id");
        rows(&client, TABLES).await?;
        rows(&client, "CREATE TABLE twin (id INT PRIMARY KEY); INSERT INTO twin VALUES (3)").await?;
        ensure!(sqlstate(&client, "SELECT ctid FROM t").await == "0A000");

        rows(&client, "BEGIN").await?;
        let [first, second, third] =
            [ctid_of(&client, 1).await?, ctid_of(&client, 2).await?, ctid_of(&client, 3).await?];
        ensure!(rows(&client, &delete("t", &first)).await? == ["1"]);
        rows(&client, &format!("UPDATE t SET id = 1 WHERE ctid = '{second}'")).await?;
        ensure!(rows(&client, &delete("t", &first)).await?.is_empty(), "another row has taken its key");
        rows(&client, "SAVEPOINT s").await?;
        for (sql, state) in [
            (delete("twin", &third), "55000"),
            (delete("t", "3"), "22P02"),
            (format!("DELETE FROM t WHERE id = 3; INSERT INTO t VALUES (3); {}", delete("t", &third)), "55000"),
        ] {
            ensure!(sqlstate(&client, &sql).await == state, "{sql}");
            rows(&client, "ROLLBACK TO s").await?;
        }
        rows(&client, "COMMIT; BEGIN").await?;
        ensure!(sqlstate(&client, &delete("t", &third)).await == "55000");

        // In place of the lock, the commit finds that the row has changed.
        rows(&client, "ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT n FROM t WHERE id = 9 FOR UPDATE")
            .await?;
        rows(&other, "UPDATE t SET n = 0 WHERE id = 9").await?;
        rows(&client, "INSERT INTO bag VALUES (9)").await?;
        ensure!(sqlstate(&client, "COMMIT").await == "40001");
        drop((client, other));
        cluster.stop().await
    });
}
