//! The messages that answer simple and extended queries. PostgreSQL gives the same ones.
use std::time::Duration;

use ancho_integration::{client::single_integer, cluster::in_process::ClusterBuilder, run, turns, wait_until};
use anyhow::{Result, ensure};

use super::raw::{Raw, bind, cancel, execute, extended, message, parse, port_of, query, sync};

/// They run in this order on one connection.
const SIMPLE: &[(&str, &str)] = &[
    ("; -- ping", "I, Z I"),
    ("CREATE TABLE t (k INT PRIMARY KEY)", "C CREATE TABLE, Z I"),
    ("INSERT INTO t VALUES (1), (2); INSERT INTO t VALUES (3) RETURNING k", "C INSERT 0 2, T, D 3, C INSERT 0 1, Z I"),
    ("DELETE FROM t; SELECT * FROM missing; SELECT 1", "C DELETE 3, E 42P01, Z I"),
    (
        "BEGIN; INSERT INTO t VALUES (4); COMMIT; DELETE FROM t; DELETE FROM missing",
        "C BEGIN, C INSERT 0 1, C COMMIT, C DELETE 4, E 42P01, Z I",
    ),
    ("CREATE TABLE u AS SELECT * FROM t", "C SELECT 4, Z I"),
    ("UPDATE u SET k = 0 WHERE k > 2", "C UPDATE 2, Z I"),
    ("TRUNCATE u", "C TRUNCATE TABLE, Z I"),
    ("SET application_name = 'a'", "C SET, S application_name a, Z I"),
    ("SHOW application_name", "T, D a, C SHOW, Z I"),
    ("COMMIT", "N WARNING 25P01, C COMMIT, Z I"),
    ("SET LOCAL timezone = 'UTC'", "N WARNING 25P01, C SET, Z I"),
    ("SET client_min_messages = warning; BEGIN; BEGIN; END", "C SET, C BEGIN, N WARNING 25001, C BEGIN, C COMMIT, Z I"),
    ("SET client_min_messages = error", "C SET, Z I"),
    ("ROLLBACK", "C ROLLBACK, Z I"),
    ("RESET client_min_messages", "C RESET, Z I"),
    ("DECLARE c CURSOR FOR SELECT 1", "E 25P01, Z I"),
    ("BEGIN; DECLARE c NO SCROLL CURSOR FOR SELECT k FROM t ORDER BY k", "C BEGIN, C DECLARE CURSOR, Z T"),
    ("DELETE FROM t; FETCH c; MOVE 1 IN \"c\"", "C DELETE 4, T, D 1, C FETCH 1, C MOVE 1, Z T"),
    ("FETCH ABSOLUTE 4 FROM C; FETCH ALL c", "T, D 4, C FETCH 1, T, C FETCH 0, Z T"),
    ("DECLARE c CURSOR FOR SELECT 1", "E 42P03, Z E"),
    ("SELECT 1", "E 25P02, Z E"),
    ("COMMIT", "C ROLLBACK, Z I"),
    ("CLOSE c", "E 34000, Z I"),
    (
        "BEGIN; DECLARE h CURSOR WITH HOLD FOR SELECT 1; ROLLBACK; FETCH h",
        "C BEGIN, C DECLARE CURSOR, C ROLLBACK, E 34000, Z I",
    ),
    (
        "BEGIN; INSERT INTO u VALUES (7); DECLARE h NO SCROLL CURSOR WITH HOLD FOR SELECT k FROM u; COMMIT",
        "C BEGIN, C INSERT 0 1, C DECLARE CURSOR, C COMMIT, Z I",
    ),
    ("FETCH FORWARD 5 h", "T, D 7, C FETCH 1, Z I"),
    ("MOVE PRIOR h", "E 55000, Z I"),
    ("BEGIN; SAVEPOINT a; DECLARE c CURSOR FOR SELECT 1", "C BEGIN, C SAVEPOINT, C DECLARE CURSOR, Z T"),
    ("RELEASE a; SAVEPOINT a; DECLARE d CURSOR FOR SELECT 2", "C RELEASE, C SAVEPOINT, C DECLARE CURSOR, Z T"),
    ("ROLLBACK TO a; FETCH c; FETCH d", "C ROLLBACK, T, D 1, C FETCH 1, E 34000, Z E"),
    ("ROLLBACK", "C ROLLBACK, Z I"),
    ("CLOSE ALL", "C CLOSE CURSOR ALL, Z I"),
];

fn extended_cases() -> Vec<(Vec<Vec<u8>>, &'static str)> {
    vec![
        (vec![extended(""), sync()], "1, 2, I, Z I"),
        (vec![extended("SELECT 1; SELECT 2"), sync()], "E 42601, Z I"),
        (
            vec![extended("DELETE FROM t"), bind("", "none"), extended("SELECT 1"), sync()],
            "1, 2, C DELETE 4, E 26000, Z I",
        ),
        (vec![parse("s", "SELECT k FROM t ORDER BY k"), message(b'D', "Ss\0"), sync()], "1, t, T, Z I"),
        (vec![parse("s", "SELECT 1"), sync()], "E 42P05, Z I"),
        (vec![extended("BEGIN"), bind("p", "s"), execute("p", 2), sync()], "1, 2, C BEGIN, 2, D 1, D 2, s, Z T"),
        (vec![extended("SELECT 9"), execute("p", 1), sync()], "1, 2, D 9, C SELECT 1, D 3, s, Z T"),
        (
            vec![execute("p", 2_000_000_000), extended("COMMIT"), execute("p", 0), sync()],
            "D 4, C SELECT 1, 1, 2, C COMMIT, E 34000, Z I",
        ),
        (vec![message(b'C', "Ss\0"), bind("", "s"), sync()], "3, E 26000, Z I"),
        (vec![parse("s", "SELECT * FROM u"), sync()], "1, Z I"),
        (vec![query("DEALLOCATE s")], "C DEALLOCATE, Z I"),
        (vec![message(b'Q', b"SELECT '\xff'\0")], "E 22021, Z I"),
        (vec![query("COPY t FROM STDIN"), message(b'd', "5\n"), message(b'f', "no\0")], "G, E 57014, Z I"),
        (
            vec![extended("COPY t FROM STDIN"), sync(), message(b'd', "5\n"), message(b'c', ""), sync()],
            "1, 2, G, C COPY 1, Z I",
        ),
        (vec![query("COPY t TO STDOUT")], "H, d, d, d, d, d, c, C COPY 5, Z I"),
    ]
}

async fn check_messages(port: u16) -> Result<()> {
    let (mut client, mut wrong) = (Raw::log_in(port).await?, Vec::new());
    let mut cases: Vec<_> = SIMPLE.iter().map(|(sql, expected)| (vec![query(sql)], *expected)).collect();
    cases.extend(extended_cases());
    for (messages, expected) in cases {
        let answer = client.ask(&messages).await?;
        if answer != expected {
            wrong.push(format!("{}\n  expected {expected}\n  got      {answer}", messages.concat().escape_ascii()));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn queries_portals_and_cursors_get_the_expected_messages() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let port = port_of(&cluster.postgres_url())?;
        check_messages(port).await?;
        let mut client = Raw::log_in(port).await?;
        for (level, notices) in [
            ("notice", "N NOTICE 00000, C CREATE TABLE, N WARNING 25P01"),
            ("warning", "C CREATE TABLE, N WARNING 25P01"),
        ] {
            client.ask(&[query(&format!("SET client_min_messages = {level}"))]).await?;
            let create = format!("CREATE UNLOGGED TABLE at_{level} (k INT); COMMIT");
            assert_eq!(client.ask(&[query(&create)]).await?, format!("{notices}, C COMMIT, Z I"));
        }
        cluster.stop().await
    });
}

#[test]
fn an_endless_statement_streams_and_ends_with_a_cancel_or_its_client() {
    const ENDLESS: &str = "FROM generate_series(1, 1000000000000) g(v)";
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (port, flight) = (port_of(&cluster.postgres_url())?, &cluster.client()?);
        let running = |count: i64| {
            wait_until("the running statements", Duration::from_secs(30), move || async move {
                let all = flight.query("SELECT count(*) FROM system.queries WHERE state = 'running'").await?;
                Ok((single_integer(&all)? == count + 1).then_some(()))
            })
        };
        let mut client = Raw::log_in(port).await?;
        client.ask(&[query("CREATE TABLE t (v BIGINT)")]).await?;
        let first = [parse("", &format!("SELECT v {ENDLESS}")), bind("", ""), execute("", 1), sync()];
        assert_eq!(client.ask(&first).await?, "1, 2, D 1, s, Z I");
        for (start, expected) in [("", "T, E 57014, Z I"), ("INSERT INTO t ", "E 57014, Z I")] {
            running(0).await?;
            client.send(&[query(&format!("{start}SELECT max(v % 7) {ENDLESS}"))]).await?;
            running(1).await?;
            assert_eq!(Raw::open(port).await?.ask(&[cancel(&client.key)]).await?, "closed");
            assert_eq!(client.ask(&[]).await?, expected);
        }
        // One that comes too late does not hit the next statement.
        Raw::open(port).await?.ask(&[cancel(&client.key)]).await?;
        assert_eq!(client.ask(&[query("SELECT count(*) FROM t")]).await?, "T, D 0, C SELECT 1, Z I");

        client.send(&[query(&format!("SELECT max(v % 7) {ENDLESS}"))]).await?;
        running(1).await?;
        drop(client);
        running(0).await?;
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::{cluster::processes::ProcessBuilder, ports::free_port, postgres::Postgres};

    use super::*;
    use crate::postgres::harness::{compare_client, connect};

    #[test]
    fn prepared_look_ups_and_inserts_take_their_short_paths() {
        run(async {
            let (_turn, port) = (turns::shared().await?, free_port()?);
            let builder = ProcessBuilder::default().schedulers(1).executors(1);
            let cluster = builder.scheduler_flags(&format!("--postgres-port {port}")).start().await?;
            let client = connect(&format!("postgresql://ancho@127.0.0.1:{port}/ancho")).await?;
            client.batch_execute("CREATE TABLE t (k BIGINT PRIMARY KEY); INSERT INTO t VALUES (0)").await?;
            let insert = client.prepare("INSERT INTO t VALUES ($1)").await?;
            let look_up = client.prepare("SELECT k FROM t WHERE k = $1").await?;
            let before = cluster.metric("ancho_short_path_statements_total").await?;
            for k in 1..=10_i64 {
                assert_eq!(client.execute(&insert, &[&k]).await?, 1);
                assert_eq!(client.query_one(&look_up, &[&k]).await?.get::<_, i64>(0), k);
            }
            assert_eq!(cluster.metric("ancho_short_path_statements_total").await? - before, 20.0);
            assert_eq!(cluster.metric("ancho_postgres_connections").await?, 1.0);
            cluster.stop().await
        });
    }

    /// The sum of the processes' memory, without their code.
    fn memory_mib(pids: &[u32]) -> Result<u64> {
        let mut kib = 0;
        for pid in pids {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
            let size = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap_or_default();
            kib += size.trim().trim_end_matches(" kB").parse::<u64>()?;
        }
        Ok(kib >> 10)
    }

    #[test]
    fn a_slow_reader_of_100_million_rows_holds_bounded_memory() {
        const ROWS: &str = "SELECT a.v, b.s FROM t a, t b";
        run(async {
            let (_turn, port) = (turns::shared().await?, free_port()?);
            let builder = ProcessBuilder::default().schedulers(1).executors(1);
            let cluster = builder.scheduler_flags(&format!("--postgres-port {port}")).start().await?;
            let create = "CREATE TABLE t AS SELECT v, repeat('x', 200) || v AS s FROM generate_series(1, 10000) g(v)";
            cluster.client(0)?.update(create).await?;
            for (request, row) in [
                (vec![query(ROWS)], 'D'),
                (vec![parse("", ROWS), bind("", ""), execute("", 90_000_000), sync()], 'D'),
                (vec![query(&format!("BEGIN; DECLARE c CURSOR FOR {ROWS}; FETCH ALL c"))], 'D'),
                (vec![query(&format!("COPY ({ROWS}) TO STDOUT"))], 'd'),
            ] {
                let (before, mut client) = (memory_mib(&cluster.pids())?, Raw::log_in(port).await?);
                client.send(&request).await?;
                for _ in 0..10 {
                    client.next().await?;
                }
                // The rows have 20 GB, so a server that reads ahead never comes to rest.
                let mut last = 0;
                loop {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    let now = memory_mib(&cluster.pids())?;
                    ensure!(now < before + 128, "{before} MiB became {now}: {}", request.concat().escape_ascii());
                    if now <= std::mem::replace(&mut last, now) {
                        break;
                    }
                }
                // More than the sockets hold.
                for _ in 0..50_000 {
                    let message = client.next().await?;
                    ensure!(message.starts_with(row), "{message}");
                }
            }
            cluster.stop().await
        });
    }

    #[test]
    fn adbc_agrees_with_postgresql() {
        run(compare_client("adbc"));
    }

    #[test]
    fn postgresql_sends_the_same_messages() {
        run(async {
            let postgres = Postgres::start().await?;
            check_messages(postgres.port()).await
        });
    }

    #[test]
    fn psycopg_agrees_with_postgresql() {
        run(compare_client("psycopg_client"));
    }

    #[test]
    fn pgjdbc_agrees_with_postgresql() {
        run(compare_client("jdbc"));
    }

    #[test]
    fn psqlodbc_agrees_with_postgresql() {
        run(compare_client("odbc"));
    }
}
