//! `UNIQUE` on columns that do not decide a row's partition.
use ancho_integration::{client::Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use futures::future::try_join_all;

use super::constraints::{check, outcome};

/// Each ID has its own partition.
const BY_ID: &str = "CREATE TABLE u (id INT PRIMARY KEY, email TEXT UNIQUE, n INT) PARTITION BY (id)";

const STATEMENTS: &[(&str, &str)] = &[
    (BY_ID, "0"),
    ("INSERT INTO u VALUES (1, 'a', 0), (2, 'b', 0), (3, NULL, 0), (4, NULL, 0)", "4"),
    ("INSERT INTO u VALUES (5, 'a', 0)", "!23505 (email) = (a)"),
    ("INSERT INTO u VALUES (5, 'x', 0), (6, 'x', 0)", "!23505 (email) = (x)"),
    ("UPDATE u SET email = 'b' WHERE id = 3", "!23505 (email) = (b)"),
    ("UPDATE u SET email = CASE email WHEN 'a' THEN 'b' ELSE 'a' END WHERE id < 3", "2"),
    ("INSERT INTO u VALUES (5, 'a', 7) ON CONFLICT (email) DO UPDATE SET n = excluded.n RETURNING id", "2"),
    ("SELECT * FROM u", "1 b 0, 2 a 7, 3 NULL 0, 4 NULL 0"),
    // More keys than the tasks list.
    ("CREATE TABLE l (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(4, k))", "0"),
    ("INSERT INTO l SELECT value, value FROM range(5000)", "5000"),
    ("CREATE UNIQUE INDEX by_v ON l (v)", "0"),
    ("INSERT INTO l SELECT k + 5000, v + 4999 FROM l", "!23505 (v) = (4999)"),
    ("INSERT INTO l SELECT k + 5000, v + 4999 FROM l WHERE k < 1001", "!23505 (v) = (4999)"),
    ("INSERT INTO l SELECT k + 5000, v + 4999 FROM l WHERE k < 9", "!23505 (v) = (4999)"),
    ("INSERT OVERWRITE l SELECT k, v % 4999 FROM l", "!23505 (v) = (0)"),
    ("INSERT OVERWRITE l SELECT k + 1, v FROM l", "5000"),
    ("SELECT count(*), count(DISTINCT v), min(k) FROM l", "5000 5000 1"),
    // The last row of a primary key replaces the others.
    ("ALTER TABLE l SET (on_conflict = 'replace')", "0"),
    ("INSERT OVERWRITE l SELECT k % 10, k % 10 FROM l", "5000"),
    ("SELECT count(*), sum(v) FROM l", "10 45"),
    ("INSERT INTO l SELECT 20, v + 20 FROM l ORDER BY k * 7 % 10", "10"),
    ("SELECT v FROM l WHERE k = 20", "27"),
];

async fn transactions(client: &Client) -> Result<()> {
    let moving = client.begin().await?;
    let steps = [("DELETE FROM u WHERE id = 1", "1"), ("INSERT INTO u VALUES (5, 'b', 0)", "1")];
    check(&moving, &steps).await?;
    client.update("INSERT INTO u VALUES (6, 'f', 0)").await?;
    moving.commit().await?;

    let repeating = client.begin().await?;
    let steps = [("INSERT INTO u VALUES (7, 'g', 0)", "1"), ("INSERT INTO u VALUES (8, 'g', 0)", "!23505 (g)")];
    check(&repeating, &steps).await?;
    repeating.roll_back().await?;

    let late = client.begin().await?;
    late.update("INSERT INTO u VALUES (7, 'g', 0)").await?;
    client.update("INSERT INTO u VALUES (9, 'g', 0)").await?;
    let failure = late.commit().await.err();
    ensure!(failure.as_ref().is_some_and(|failure| failure.error.sqlstate() == "40001"), "{failure:?}");
    check(client, &[("SELECT id, email FROM u WHERE email IS NOT NULL", "2 a, 5 b, 6 f, 9 g")]).await
}

#[test]
fn statements_and_transactions_find_duplicates_in_other_partitions() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        check(&client, STATEMENTS).await?;
        transactions(&client).await?;
        cluster.stop().await
    });
}

mod full {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Runs six statements at once, two on each scheduler, and sorts their outcomes.
    async fn at_once(clients: &[Client], sql: impl Fn(usize) -> String) -> Result<Vec<String>> {
        let statements: Vec<String> = (0..6).map(sql).collect();
        let runs: Vec<_> = clients.iter().cycle().zip(&statements).map(|(client, sql)| outcome(client, sql)).collect();
        let mut outcomes = try_join_all(runs).await?;
        outcomes.sort();
        Ok(outcomes)
    }

    #[test]
    fn of_concurrent_writers_to_different_partitions_one_gets_a_value() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().schedulers(3).executors(2).start().await?;
            let clients = cluster.clients()?;
            // Without a primary key, inserts share commits.
            for (table, key) in [("keyed", "PRIMARY KEY"), ("keyless", "")] {
                let columns = format!("(id INT {key}, v INT UNIQUE, n INT) PARTITION BY (bucket(8, id))");
                clients[0].update(&format!("CREATE TABLE {table} {columns}")).await?;
                for value in 1..=2 {
                    let found =
                        at_once(&clients, |n| format!("INSERT INTO {table} VALUES ({value}{n}, {value}, 0)")).await?;
                    ensure!(
                        found[..5].iter().all(|one| one.starts_with("!23505")) && found[5] == "1",
                        "{table}: {found:?}"
                    );
                }
                let found = at_once(&clients[..1], |n| format!("INSERT INTO {table} VALUES (4{n}, 4{n}, 0)")).await?;
                ensure!(found == ["1"; 6], "{table}: {found:?}");
                let count = "ON CONFLICT (v) DO UPDATE SET n = n + 1 RETURNING n";
                let found = at_once(&clients, |n| format!("INSERT INTO {table} VALUES (5{n}, 5, 1) {count}")).await?;
                ensure!(found == ["1", "2", "3", "4", "5", "6"], "{table}: {found:?}");
                let skip = "ON CONFLICT DO NOTHING";
                let found = at_once(&clients, |n| format!("INSERT INTO {table} VALUES (6{n}, 6, 0) {skip}")).await?;
                ensure!(found == ["0", "0", "0", "0", "0", "1"], "{table}: {found:?}");
                check(&clients[0], &[(&format!("SELECT count(*), count(DISTINCT v) FROM {table}"), "10 10")]).await?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn a_constraint_holds_while_its_table_changes_its_layout() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().schedulers(3).executors(2).start().await?;
            let clients = cluster.clients()?;
            clients[0].update("CREATE TABLE t (id INT PRIMARY KEY, v INT UNIQUE) AS VALUES (0, 0)").await?;
            let is_done = AtomicBool::new(false);
            let changing = async {
                for buckets in [4, 7] {
                    clients[0].update(&format!("ALTER TABLE t PARTITION BY (bucket({buckets}, id))")).await?;
                }
                is_done.store(true, Ordering::Relaxed);
                anyhow::Ok(())
            };
            let writing = async {
                let mut values = 1;
                while !is_done.load(Ordering::Relaxed) {
                    let found = at_once(&clients, |n| format!("INSERT INTO t VALUES ({values}{n}, {values})")).await?;
                    ensure!(found[..5].iter().all(|one| one.starts_with("!23505")) && found[5] == "1", "{found:?}");
                    values += 1;
                }
                Ok(values)
            };
            let (values, ()) = tokio::try_join!(writing, changing)?;
            let steps = [
                ("INSERT INTO t SELECT -1 - value, value FROM range(1)", "!23505 (v) = (0)"),
                ("SELECT count(*), count(DISTINCT v) FROM t", &format!("{values} {values}")),
            ];
            check(&clients[0], &steps).await?;
            cluster.stop().await
        });
    }
}
