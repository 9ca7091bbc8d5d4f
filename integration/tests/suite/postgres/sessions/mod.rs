//! Settings, locks, `pg_stat_activity`, temporary tables and `DO` blocks.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_integration::{
    client::first_column, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls};

use super::{
    harness::{connect, rows, sqlstate},
    transactions::compare,
};

const LIMIT: Duration = Duration::from_secs(30);

/// Starts a query. Its answer is its rows or its SQLSTATE, and comes once other sessions can see all its effects.
fn start(client: &Arc<Client>, sql: &str) -> JoinHandle<String> {
    let (client, sql) = (Arc::clone(client), sql.to_owned());
    tokio::spawn(async move {
        match rows(&client, &sql).await {
            Ok(rows) => format!("{rows:?}"),
            Err(error) => {
                // PostgreSQL sends an error before it rolls back. A terminated session does not answer.
                let _ = client.check_connection().await;
                error.code().map_or_else(|| error.to_string(), |state| state.code().to_owned())
            }
        }
    })
}

async fn wait_for(client: &Client, sql: &str, wanted: &str) -> Result<()> {
    wait_until(sql, LIMIT, || async move { Ok((rows(client, sql).await? == [wanted]).then_some(())) }).await
}

async fn wait_for_waiter(client: &Client, process_id: &str) -> Result<()> {
    wait_for(client, &format!("SELECT count(*) FROM pg_locks WHERE NOT granted AND pid = {process_id}"), "1").await
}

async fn process_id(client: &Client) -> Result<String> {
    Ok(rows(client, "SELECT pg_backend_pid()").await?.concat())
}

/// The answers to a script of the sessions a, b and c, whose clients follow that of an observer.
async fn play(script: &str, clients: Vec<Client>) -> Result<Vec<String>> {
    let mut clients = clients.into_iter().map(Arc::new);
    let (observer, mut sessions) = (clients.next().context("an observer")?, BTreeMap::new());
    for (name, client) in ["a", "b", "c"].into_iter().zip(clients) {
        sessions.insert(name, (process_id(&client).await?, client));
    }
    let (mut waiting, mut answers) = (BTreeMap::new(), Vec::new());
    for line in script.lines().filter(|line| !line.starts_with('#')) {
        let sql = sessions
            .iter()
            .fold(line[2..].trim().to_owned(), |sql, (name, (id, _))| sql.replace(&format!("@{name}"), id));
        let (id, client) = &sessions[&line[..1]];
        let query = match &line[1..2] {
            "&" => {
                waiting.insert(id, start(client, &sql));
                wait_for_waiter(&observer, id).await.context(line.to_owned())?;
                continue;
            }
            "?" => {
                wait_for(client, &sql, "t").await?;
                continue;
            }
            "<" => waiting.remove(id).context("nothing waits")?,
            _ => start(client, &sql),
        };
        answers.push(format!("{line} => {}", tokio::time::timeout(LIMIT, query).await.context(line.to_owned())??));
    }
    Ok(answers)
}

/// Plays a script on three schedulers and on PostgreSQL.
async fn compare_sessions(script: &str) -> Result<()> {
    let _turn = turns::shared().await?;
    let (cluster, postgres) = tokio::try_join!(ClusterBuilder::default().schedulers(3).start(), Postgres::start())?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for url in cluster.postgres_urls().iter().cycle().take(4) {
        ours.push(connect(url).await?);
        theirs.push(postgres.connect().await?);
    }
    let (found, wanted) = tokio::try_join!(play(script, ours), play(script, theirs))?;
    let different = found.iter().zip(&wanted).filter(|(found, wanted)| found != wanted);
    let differences: Vec<_> = different.map(|(found, wanted)| format!("{found}\n  PostgreSQL: {wanted}")).collect();
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    cluster.stop().await
}

#[test]
fn locks_across_schedulers_give_the_answers_of_postgresql() {
    run(compare_sessions(include_str!("locks.txt")));
}

#[test]
fn settings_give_the_answers_of_postgresql() {
    run(compare(include_str!("settings.sql")));
}

#[test]
fn temporary_tables_give_the_answers_of_postgresql() {
    run(compare(include_str!("temporary.sql")));
}

#[test]
fn rows_that_a_commit_could_not_delete_are_not_read() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = Arc::new(connect(&cluster.postgres_url()).await?);
        rows(&client, "CREATE TEMP TABLE p (k INT PRIMARY KEY) ON COMMIT DELETE ROWS").await?;
        rows(&client, "CREATE TEMP TABLE c (k INT REFERENCES p)").await?;
        rows(&client, "BEGIN; INSERT INTO p VALUES (1); INSERT INTO c VALUES (1); COMMIT").await?;
        assert_eq!(start(&client, "SELECT * FROM p").await?, "23503");
        rows(&client, "DROP TABLE c").await?;
        ensure!(rows(&client, "SELECT count(*) FROM p").await? == ["0"]);
        cluster.stop().await
    });
}

#[test]
fn do_blocks_give_the_answers_of_postgresql() {
    run(compare(include_str!("do_blocks.sql")));
}

#[test]
fn a_lock_waits_for_an_open_write_and_a_copy_for_the_lock() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let (holder, writer) = (connect(&cluster.postgres_url()).await?, connect(&cluster.postgres_url()).await?);
        let (id, holder) = (process_id(&holder).await?, Arc::new(holder));
        rows(&holder, "CREATE TABLE t (k INT)").await?;
        rows(&writer, "BEGIN; INSERT INTO t VALUES (1)").await?;
        let lock = start(&holder, "BEGIN; LOCK t IN SHARE MODE");
        wait_for_waiter(&writer, &id).await?;
        ensure!(first_column(&cluster.client()?.query("SELECT count(*) FROM t").await?)? == ["0"]);
        rows(&writer, "COMMIT").await?;
        ensure!(lock.await? == "[]" && rows(&holder, "SELECT * FROM t; COMMIT").await? == ["1"]);

        // `COPY` takes no lock, and waits at its commit.
        rows(&holder, "BEGIN; LOCK t IN SHARE MODE").await?;
        rows(&writer, "SET lock_timeout = '50ms'").await?;
        let mut copy = std::pin::pin!(writer.copy_in::<_, bytes::Bytes>("COPY t FROM STDIN").await?);
        futures::SinkExt::send(&mut copy, bytes::Bytes::from_static(b"2\n")).await?;
        let error = copy.finish().await.err().context("the copy was committed")?;
        ensure!(error.code().is_some_and(|state| state.code() == "55P03"), "{error:?}");
        drop((holder, writer));
        cluster.stop().await
    });
}

#[test]
fn a_statement_waits_for_a_table_that_it_reaches_through_another_object() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let (holder, other) = (connect(&cluster.postgres_url()).await?, connect(&cluster.postgres_url()).await?);
        let (id, other) = (process_id(&other).await?, Arc::new(other));
        for sql in [
            "CREATE TYPE e AS ENUM ('a', 'b')",
            "CREATE SEQUENCE s",
            "CREATE TABLE p (id INT PRIMARY KEY)",
            "CREATE TABLE k (n INT DEFAULT nextval('s'), x e, id INT REFERENCES p)",
            "CREATE VIEW v AS SELECT n FROM k",
            "CREATE MATERIALIZED VIEW m AS SELECT n FROM v",
        ] {
            rows(&holder, sql).await?;
        }
        for (table, sql) in [
            ("k", "REFRESH MATERIALIZED VIEW m"),
            ("m", "REFRESH MATERIALIZED VIEW m"),
            ("m", "DROP VIEW v CASCADE"),
            ("k", "TRUNCATE p CASCADE"),
            ("k", "ALTER TYPE e RENAME VALUE 'a' TO 'z'"),
            ("k", "DROP TYPE e CASCADE"),
            ("k", "DROP SEQUENCE s CASCADE"),
            ("k", "CREATE POLICY positive ON k USING (n > 0)"),
        ] {
            rows(&holder, &format!("BEGIN; LOCK TABLE {table}")).await?;
            let waiting = start(&other, sql);
            wait_for_waiter(&holder, &id).await.context(sql)?;
            rows(&holder, "INSERT INTO k (n) VALUES (1); COMMIT").await.context(sql)?;
            assert_eq!(waiting.await?, "[]", "{sql}");
        }
        // All that came after the `TRUNCATE`.
        assert_eq!(rows(&holder, "SELECT count(*) FROM k").await?, ["4"]);
        drop((holder, other));
        cluster.stop().await
    });
}

#[test]
fn idle_sessions_end_and_lose_their_locks() {
    run(async {
        const COUNT: &str = "SELECT count(*) FROM pg_locks";
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let observer = connect(&cluster.postgres_url()).await?;
        for (sql, state) in [
            ("BEGIN; SELECT pg_advisory_xact_lock(1); SET idle_in_transaction_session_timeout = 50", "25P03"),
            ("SELECT pg_advisory_lock(1); SET idle_session_timeout = 50", "57P05"),
        ] {
            let url = format!("{}?options=-c%20work_mem%3D1GB%20-c%20app.tenant%3Da", cluster.postgres_url());
            let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
            let connection = tokio::spawn(connection);
            let reset = "SET app.tenant = b; RESET ALL; SHOW work_mem; SHOW app.tenant";
            ensure!(rows(&client, reset).await? == ["1GB", "a"]);
            rows(&client, sql).await?;
            let error = connection.await?.err().context("the connection ended without an error")?;
            ensure!(error.code().is_some_and(|found| found.code() == state), "{error:?}");
            wait_for(&observer, COUNT, "0").await?;
        }
        let unused = connect(&cluster.postgres_url()).await?;
        wait_for(&observer, "SELECT state FROM pg_stat_activity WHERE query = ''", "idle").await?;
        ensure!(sqlstate(&unused, "SELECT pg_terminate_backend(pg_backend_pid())").await == "57P01");

        let client = cluster.client()?;
        let open = client.begin().await?;
        open.query("SELECT pg_advisory_xact_lock(1)").await?;
        ensure!(rows(&observer, COUNT).await? == ["1"]);
        client.update("SET idle_in_transaction_session_timeout = 200").await?;
        open.query("SELECT 1").await?;
        wait_for(&observer, COUNT, "0").await?;
        ensure!(open.commit().await.is_err());
        drop(observer);
        cluster.stop().await
    });
}

#[test]
fn explain_gives_json_with_estimates() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = connect(&cluster.postgres_url()).await?;
        rows(&client, "CREATE TABLE t AS SELECT * FROM generate_series(1, 100) g (k)").await?;
        let explained = rows(&client, "EXPLAIN (FORMAT JSON, COSTS) SELECT k, pg_advisory_lock(1) FROM t").await?;
        let plan = &serde_json::from_str::<serde_json::Value>(&explained.concat())?[0]["Plan"];
        ensure!(plan["Plan Rows"] == 100 && plan["Plans"][0]["Relation Name"] == "t", "{plan}");
        ensure!(plan["Plans"][0]["Total Cost"] == 1.0 && plan["Plans"][0]["Plan Width"] == 4, "{plan}");
        ensure!(rows(&client, "SELECT count(*) FROM pg_locks").await? == ["0"]);
        ensure!(rows(&client, "EXPLAIN SELECT k FROM t").await?[0].starts_with("logical_plan|"));
        let text = rows(&client, "SET explain_format = postgresql; EXPLAIN SELECT k FROM t").await?;
        ensure!(text[0] == "TableScan on t  (cost=0.00..1.00 rows=100 width=4)", "{text:?}");
        ensure!(rows(&client, "SHOW is_superuser; SHOW max_connections; SHOW ssl").await? == ["on", "1000", "off"]);
        let analyzed = rows(&client, "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT * FROM t WHERE k % 2 = 0").await?;
        ensure!(serde_json::from_str::<serde_json::Value>(&analyzed.concat())?[0]["Plan"]["Actual Rows"] == 50);
        drop(client);
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::{
        cluster::processes::{ProcessBuilder, Processes},
        ports::free_port,
    };

    use super::*;

    const MODES: [&str; 8] = [
        "ACCESS SHARE",
        "ROW SHARE",
        "ROW EXCLUSIVE",
        "SHARE UPDATE EXCLUSIVE",
        "SHARE",
        "SHARE ROW EXCLUSIVE",
        "EXCLUSIVE",
        "ACCESS EXCLUSIVE",
    ];

    #[test]
    fn all_modes_conflict_as_in_postgresql() {
        let mut script = vec!["a CREATE TABLE m (k INT)".to_owned()];
        for held in MODES {
            script.push(format!("a BEGIN; LOCK m IN {held} MODE"));
            for wanted in MODES {
                script.extend([format!("b BEGIN; LOCK m IN {wanted} MODE NOWAIT"), "b ROLLBACK".to_owned()]);
            }
            script.push("a COMMIT".to_owned());
        }
        run(async move { compare_sessions(&script.join("\n")).await });
    }

    /// With the URLs of their PostgreSQL ports.
    async fn three_schedulers() -> Result<(Processes, Vec<String>)> {
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(1).start().await?;
        let mut urls = Vec::new();
        for scheduler in 0..3 {
            let port = free_port()?.to_string();
            cluster.stop_scheduler(scheduler).await?;
            cluster.set_scheduler_flag(scheduler, "--postgres-port", Some(&port));
            cluster.start_scheduler(scheduler)?;
            cluster.wait_scheduler_ready(scheduler).await?;
            urls.push(format!("postgresql://ancho@127.0.0.1:{port}/ancho"));
        }
        Ok((cluster, urls))
    }

    /// Each holder appends the next number. The isolation level would let two of them append the same.
    #[test]
    fn no_two_holders_of_a_lock_both_commit() {
        const NEXT: &str = "INSERT INTO c SELECT coalesce(max(n), 0) + 1 FROM c";
        const LOCKS: [&str; 3] =
            ["SELECT pg_advisory_xact_lock(78)", "LOCK TABLE c IN EXCLUSIVE MODE", "SELECT pg_advisory_lock(78)"];
        run(async {
            let _turn = turns::shared().await?;
            let (mut cluster, urls) = three_schedulers().await?;
            rows(&connect(&urls[0]).await?, "CREATE TABLE c (n INT)").await?;
            let rounds = [false, false, true].into_iter().flat_map(|is_killed| LOCKS.map(|lock| (lock, is_killed)));
            for (round, (lock, is_killed)) in rounds.enumerate() {
                // The leader fails too, in some rounds.
                let failing = (cluster.wait_leader(LIMIT).await? + usize::from(round % 4 != 3)) % 3;
                let (former, next) = (connect(&urls[failing]).await?, connect(&urls[(failing + 1) % 3]).await?);
                let append = format!("BEGIN ISOLATION LEVEL READ COMMITTED; {lock}; {NEXT}");
                rows(&former, &append).await?;
                cluster.pause_scheduler(failing, true)?;
                let late = start(&Arc::new(former), "COMMIT");
                if is_killed {
                    cluster.kill_scheduler(failing)?;
                }
                // A statement may fail during an election.
                let (next, append) = (&next, &append);
                wait_until("the next holder has written", 4 * LIMIT, || async move {
                    rows(next, "ROLLBACK").await?;
                    Ok(rows(next, append).await.ok())
                })
                .await?;
                rows(next, "COMMIT; SELECT pg_advisory_unlock_all()").await?;
                if is_killed {
                    cluster.start_scheduler(failing)?;
                } else {
                    cluster.pause_scheduler(failing, false)?;
                }
                ensure!(late.await? != "[]", "{lock}: the former holder has committed");
                cluster.wait_scheduler_ready(failing).await?;
                // A commit that comes even later shows in the next round.
                let (resumed, count) = (connect(&urls[failing]).await?, round + 1);
                let counts = "SELECT count(*), count(DISTINCT n) FROM c";
                wait_for(&resumed, counts, &format!("{count}|{count}")).await.context(lock)?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn a_scheduler_that_is_killed_or_paused_loses_its_locks() {
        run(async {
            let _turn = turns::shared().await?;
            let (mut cluster, urls) = three_schedulers().await?;
            let leader = cluster.wait_leader(LIMIT).await?;
            let [second, third] = [(leader + 1) % 3, (leader + 2) % 3];
            let (killed, paused) = (connect(&urls[leader]).await?, Arc::new(connect(&urls[second]).await?));
            let last = connect(&urls[third]).await?;
            rows(&last, "SET lock_timeout = '60s'; SELECT pg_advisory_lock(2)").await?;
            rows(&killed, "SELECT pg_advisory_lock(1)").await?;
            let (id, waiter) = (process_id(&paused).await?, start(&paused, "SELECT pg_advisory_lock(1)"));
            wait_for_waiter(&last, &id).await?;
            cluster.kill_scheduler(leader)?;
            ensure!(tokio::time::timeout(2 * LIMIT, waiter).await?? == r#"[""]"#);
            // The locks of the others have outlasted the election.
            ensure!(rows(&paused, "SELECT pg_try_advisory_lock(2)").await? == ["f"]);
            cluster.start_scheduler(leader)?;
            cluster.wait_scheduler_ready(leader).await?;

            cluster.pause_scheduler(second, true)?;
            rows(&last, "SELECT pg_advisory_lock(1)").await?;
            cluster.pause_scheduler(second, false)?;
            let is_closed = || std::future::ready(Ok(paused.is_closed().then_some(())));
            wait_until("the former holder is disconnected", LIMIT, is_closed).await?;
            drop(last);
            cluster.stop().await
        });
    }
}
