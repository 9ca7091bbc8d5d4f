//! `UNDROP`, restores to a point in time, queries of snapshots, and purges.
mod model;
mod seeded;

use std::time::Duration;

use ancho_core::error::ErrorKind::{self, AlreadyExists, Invalid, NotFound};
use ancho_integration::{
    Client,
    cluster::{
        in_process::{Cluster, ClusterBuilder},
        processes::ProcessBuilder,
    },
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{PATIENCE, contents, files, fill, wait_for_rows, wipe};
use crate::scripts::{script, text};

async fn with_store(executors: usize) -> Result<(Cluster, Client)> {
    let cluster = ClusterBuilder::default().executors(executors).partition_wait(PATIENCE).start().await?;
    let client = cluster.client()?;
    client.apply(&format!("runtime:\n  state:\n    location: file://{}/store/\n", cluster.dir().display())).await?;
    Ok((cluster, client))
}

/// The objects of journals and packs below the root of a store, with their lengths.
fn journal_files(root: &std::path::Path) -> Result<std::collections::BTreeMap<String, u64>> {
    let mut found = files(root)?;
    found.retain(|key, _| key.starts_with("journals/") || key.starts_with("packs/"));
    Ok(found)
}

async fn refused(client: &Client, sql: &str, kind: ErrorKind) -> Result<()> {
    let outcome = client.update(sql).await;
    ensure!(outcome.as_ref().is_err_and(|failure| failure.kind() == kind), "{sql}: {outcome:?}");
    Ok(())
}

/// A time that is before the next statement, also in whole milliseconds.
async fn now(client: &Client) -> Result<String> {
    let at = text(client, "SELECT CAST(now() AS VARCHAR)").await?;
    tokio::time::sleep(Duration::from_millis(2)).await;
    Ok(at)
}

#[test]
fn dropped_tables_and_former_versions_come_back_from_the_store_alone() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client) = with_store(2).await?;
        let setup = "CREATE SCHEMA s;
            CREATE TABLE s.t (k INT PRIMARY KEY, v INT DEFAULT 7 CHECK (v > 0)) PARTITION BY (bucket(2, k));
            COMMENT ON TABLE s.t IS 'kept'; INSERT INTO s.t SELECT value, 1 FROM generate_series(1, 100);
            DELETE FROM s.t WHERE k > 90";
        script(&client, setup).await?;
        let at = now(&client).await?;
        // More commits than a partition remembers, and several checkpoints.
        for v in 2..=70 {
            client.update(&format!("INSERT OR REPLACE INTO s.t VALUES (1, {v})")).await?;
        }
        script(&client, "OPTIMIZE TABLE s.t; ALTER TABLE s.t RENAME COLUMN v TO w; DELETE FROM s.t WHERE k > 1")
            .await?;
        let definition = text(&client, "SHOW CREATE TABLE s.t").await?;
        fill(&client, "r", 50, " WITH (replicas = 2)").await?;
        script(&client, "DROP TABLE r; DROP SCHEMA s CASCADE").await?;
        wait_for_rows(&client, 2, "system.dropped_tables WHERE kept_in = 'object_store'").await?;
        for _ in 0..2 {
            cluster.stop_executor(0).await;
            cluster.add_executor().await?;
        }
        cluster.restart_schedulers(2).await?;
        let client = cluster.client()?;

        assert_eq!(text(&client, "SELECT table_name, rows FROM system.dropped_tables").await?, "r 50, s.t 1");
        assert_eq!(text(&client, &format!("SELECT sum(v) FROM s.t FOR TIMESTAMP AS OF '{at}'")).await?, "90");
        script(&client, "UNDROP TABLE s.t; UNDROP TABLE r; DELETE FROM r WHERE k = 50").await?;
        assert_eq!(text(&client, "SELECT sum(k) FROM r").await?, "1225");
        assert_eq!(text(&client, "SHOW CREATE TABLE s.t").await?, definition);
        assert_eq!(text(&client, "SELECT * FROM s.t").await?, "1 70");
        let both =
            "SELECT count(*), sum(b.v) FROM s.t FOR VERSION AS OF 1 a LEFT JOIN s.t FOR VERSION AS OF 41 b USING (k)";
        assert_eq!(text(&client, both).await?, "100 129");

        script(&client, &format!("RESTORE TABLE s.t TO VERSION 1 AS old; RESTORE TABLE s.t TO TIMESTAMP '{at}'"))
            .await?;
        client.update("INSERT OR REPLACE INTO s.old VALUES (1, 2)").await?;
        assert_eq!(text(&client, "SELECT count(*), sum(v) FROM s.old").await?, "100 101");
        assert_eq!(text(&client, "SELECT count(*), sum(w) FROM s.t").await?, "90 90");
        refused(&client, "RESTORE TABLE s.t TO TIMESTAMP now() - INTERVAL '1 hour'", NotFound).await?;
        refused(&client, "RESTORE TABLE s.t TO VERSION 1 AS old", AlreadyExists).await?;
        refused(&client, "RESTORE TABLE s.t TO VERSION 'one'", Invalid).await?;
        refused(&client, "RESTORE TABLE s.t TO TIMESTAMP now() + INTERVAL '1 hour'", Invalid).await?;
        client.update("PURGE HISTORY OF s.t").await?;
        refused(&client, "RESTORE TABLE s.t TO VERSION 1", NotFound).await?;
        cluster.stop().await
    });
}

#[test]
fn the_history_of_an_asynchronous_journal_survives_the_cluster_and_can_be_purged() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let (url, journals) = (format!("file://{}", store.path().display()), store.path().join("snapshots/v1"));
        let bytes = || journal_files(&journals).map(|files| files.values().sum::<u64>());
        let start = || ClusterBuilder::default().executors(2).partition_wait(PATIENCE).start();
        let cluster = start().await?;
        let client = cluster.client()?;
        client.apply(&format!("runtime:\n  state:\n    location: {url}\n")).await?;

        // With a retention of 0, no history names the superseded files.
        for retention in ["0", "1d"] {
            fill(&client, "p", 10_000, &format!(" WITH (replicas = 2, undo_retention = '{retention}')")).await?;
            wait_for_rows(&client, 0, "system.partitions WHERE NOT journaled").await?;
            let full = bytes()?;
            script(&client, "DELETE FROM p WHERE k > 10; OPTIMIZE TABLE p; PURGE HISTORY OF p").await?;
            ensure!(bytes()? < full / 2, "{retention}: {:?} of {full} bytes", journal_files(&journals)?);
            client.update(if retention == "0" { "DROP TABLE p PURGE" } else { "DROP TABLE p" }).await?;
        }

        client.update("CREATE TABLE quick (k INT) WITH (replicas = 2)").await?;
        let mut times = Vec::new();
        for k in 1..=5 {
            client.update(&format!("INSERT INTO quick VALUES ({k})")).await?;
            times.push(now(&client).await?);
        }

        fill(&client, "t", 100, " WITH (replicas = 2)").await?;
        wait_for_rows(&client, 0, "system.partitions WHERE NOT journaled").await?;
        let (at, rows) = (now(&client).await?, contents(&client, "t").await?);
        let earlier = journal_files(&journals)?;
        script(&client, "DELETE FROM t WHERE k > 1; DROP TABLE t").await?;
        wait_until("the history of the delete", PATIENCE, || async {
            let segment = format!("/history/{:020}_", 2);
            let found =
                journal_files(&journals)?.into_keys().filter(|key| key.contains(&segment) && key.ends_with(".json"));
            Ok((found.filter(|key| !earlier.contains_key(key)).count() >= 4).then_some(()))
        })
        .await?;
        cluster.stop().await?;

        let cluster = start().await?;
        let client = cluster.client()?;
        client.action("ancho.restore_cluster", json!({ "from": url }).to_string()).await?;
        script(&client, "UNDROP TABLE p; UNDROP TABLE t").await?;
        assert_eq!(text(&client, "SELECT sum(k) FROM p UNION ALL SELECT sum(k) FROM t").await?, "1, 55");
        refused(&client, "RESTORE TABLE p TO VERSION 1", NotFound).await?;
        // The journal skips some of these commits. No time may give the rows of another.
        for (count, at) in (1..).zip(times) {
            match client.update(&format!("RESTORE TABLE quick TO TIMESTAMP '{at}' AS quick_{count}")).await {
                Ok(rows) => assert_eq!(rows, count),
                Err(failure) => ensure!(count < 5 && failure.kind() == NotFound, "{count}: {failure:?}"),
            }
        }
        client.update(&format!("RESTORE TABLE t TO TIMESTAMP '{at}'")).await?;
        assert_eq!(contents(&client, "t").await?, rows);
        cluster.stop().await
    });
}

#[test]
fn filters_find_their_rows_in_the_stored_partitions() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client) = with_store(1).await?;
        let setup = "CREATE TABLE t (k INT, d INT) PARTITION BY (d, bucket(3, k));
            INSERT INTO t SELECT value, nullif(value % 3, 0) FROM generate_series(1, 30); DELETE FROM t WHERE d = 1;
            CREATE TABLE altered (d INT, k INT) PARTITION BY (bucket(4, k)); INSERT INTO altered VALUES (2, 1), (4, 3);
            ALTER TABLE altered DROP COLUMN d; INSERT INTO altered VALUES (5)";
        script(&client, setup).await?;
        let at = now(&client).await?;
        script(&client, "DROP TABLE t; DROP TABLE altered").await?;
        cluster.stop_executor(0).await;
        cluster.add_executor().await?;
        script(&client, "UNDROP TABLE t; UNDROP TABLE altered").await?;
        for (from, expected) in [
            ("t FOR VERSION AS OF 1 WHERE k = 7", "1"),
            ("t FOR VERSION AS OF 1 WHERE k IN (1, 2, 3) AND d < 2", "1"),
            ("t FOR VERSION AS OF 1 WHERE d IS NULL", "10"),
            ("t FOR VERSION AS OF 1 WHERE d = 9", "0"),
            (&format!("t FOR TIMESTAMP AS OF '{at}' WHERE k = 7 OR d = 2"), "10"),
            ("altered FOR VERSION AS OF 1 WHERE k = 1", "1"),
            ("altered FOR VERSION AS OF 1 WHERE k = 3 AND d = 4", "1"),
        ] {
            assert_eq!(text(&client, &format!("SELECT count(*) FROM {from}")).await?, expected, "{from}");
        }
        cluster.stop().await
    });
}

#[test]
fn a_recent_version_that_its_owner_has_lost_is_read_from_the_store() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).start().await?;
        let client = cluster.client(0)?;
        // Older than the store, so its journal is asynchronous, and a restore replays no former version.
        fill(&client, "t", 100, "").await?;
        client.apply(&format!("runtime:\n  state:\n    location: file://{}\n", store.path().display())).await?;
        wait_for_rows(&client, 4, "system.partitions WHERE journaled").await?;
        client.update("DELETE FROM t WHERE k > 1").await?;
        wait_for_rows(&client, 4, "system.partitions WHERE journaled").await?;
        wipe(&mut cluster, 0).await?;
        assert_eq!(text(&client, "SELECT sum(k) FROM t FOR VERSION AS OF 1").await?, "5050");
        assert_eq!(client.update("RESTORE TABLE t TO VERSION 1").await?, 100);
        cluster.stop().await
    });
}

#[test]
fn a_restore_in_place_gives_the_stored_values_and_all_rows_or_changes_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        let swap = "ALTER TABLE $t RENAME a TO x; ALTER TABLE $t RENAME b TO a; ALTER TABLE $t RENAME x TO b";
        let migrate = "ALTER TABLE $t ADD c BIGINT DEFAULT 0; UPDATE $t SET c = a * 100; ALTER TABLE $t DROP a;
            ALTER TABLE $t RENAME c TO a";
        let (key_first, key_last) = (
            format!("ALTER TABLE $t ADD PRIMARY KEY (a); {swap}"),
            format!("{swap}; ALTER TABLE $t ADD PRIMARY KEY (b)"),
        );
        let taken = "ALTER TABLE $t DROP a; ALTER TABLE $t RENAME b TO a; ALTER TABLE $t ADD b INT DEFAULT 0";
        let rekeyed = "CREATE OR REPLACE TABLE $t (a INT, b INT PRIMARY KEY); INSERT INTO $t VALUES (5, 6)";
        let cases = [
            (migrate, true, "1 7, 2 7"),
            (swap, true, "7 1, 7 2"),
            (key_first.as_str(), true, "7 1, 7 2"),
            (key_last.as_str(), true, "7 1, 7 2"),
            ("CREATE OR REPLACE TABLE $t (b INT, a INT PRIMARY KEY)", true, "1 7, 2 7"),
            (taken, false, "7 0, 7 0"),
            (rekeyed, false, "5 6"),
        ];
        for (number, (changes, is_restored, rows)) in cases.into_iter().enumerate() {
            let t = format!("t{number}");
            script(&client, &format!("CREATE TABLE {t} (a INT, b INT); INSERT INTO {t} VALUES (1, 7), (2, 7)")).await?;
            let restore = format!("RESTORE TABLE {t} TO TIMESTAMP '{}'", now(&client).await?);
            script(&client, &changes.replace("$t", &t)).await?;
            if is_restored {
                assert_eq!(client.update(&restore).await?, 2, "{changes}");
            } else {
                refused(&client, &restore, Invalid).await?;
            }
            assert_eq!(text(&client, &format!("SELECT a, b FROM {t}")).await?, rows, "{changes}");
        }

        client.update("CREATE TABLE n AS SELECT 1 AS a, 'x' AS s").await?;
        let restore = format!("RESTORE TABLE n TO TIMESTAMP '{}'", now(&client).await?);
        for (change, advice) in [("DROP s", "add one of type VARCHAR,"), ("ADD s INT", "was VARCHAR and is INT ")] {
            client.update(&format!("ALTER TABLE n {change}")).await?;
            let failure = client.update(&restore).await.err().context("a column was lost")?;
            ensure!(failure.error.message.contains(advice), "{failure}");
        }
        cluster.stop().await
    });
}

#[test]
fn a_new_table_gets_the_partitioning_of_that_time() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        let history = "CREATE TABLE t (id INT, a INT) PARTITION BY (a); INSERT INTO t VALUES (1, 2);
            ALTER TABLE t ADD r TEXT DEFAULT 'x'; ALTER TABLE t PARTITION BY (r); ALTER TABLE t RENAME a TO b;
            CREATE TABLE e (id INT); ALTER TABLE e ADD r INT; ALTER TABLE e PARTITION BY (r)";
        script(&client, history).await?;
        script(&client, "RESTORE TABLE t TO VERSION 1 AS t1; RESTORE TABLE e TO VERSION 0 AS e0").await?;
        assert_eq!(text(&client, "SELECT id, a FROM t1").await?, "1 2");
        assert_eq!(text(&client, "SELECT partition_by FROM system.tables WHERE table_name = 't1'").await?, "a");
        assert_eq!(text(&client, "SELECT count(id) FROM e0").await?, "0");
        cluster.stop().await
    });
}

#[test]
fn a_time_reaches_the_table_that_had_the_name() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        let (old, new) = ("CREATE TABLE $t AS SELECT 1 AS v", "CREATE TABLE $t_new AS SELECT 2 AS v");
        let swap = "ALTER TABLE $t RENAME TO $t_old; ALTER TABLE $t_new RENAME TO $t";
        let keyed = "ALTER TABLE $t_old ADD PRIMARY KEY (v); ALTER TABLE $t_old RENAME TO $t";
        // The statements before and after the time.
        let cases = [
            (format!("{old}; {new}"), "DROP TABLE $t; ALTER TABLE $t_new RENAME TO $t".to_owned()),
            (format!("{old}; {new}"), swap.to_owned()),
            (old.to_owned(), format!("{new}; {swap}; DROP TABLE $t_old")),
            ("CREATE TABLE $t_old AS SELECT 1 AS v".to_owned(), format!("{keyed}; DELETE FROM $t")),
        ];
        for (number, (before, after)) in cases.into_iter().enumerate() {
            let t = format!("t{number}");
            script(&client, &before.replace("$t", &t)).await?;
            let at = now(&client).await?;
            script(&client, &after.replace("$t", &t)).await?;
            assert_eq!(text(&client, &format!("SELECT v FROM {t} FOR TIMESTAMP AS OF '{at}'")).await?, "1", "{after}");
            client.update(&format!("RESTORE TABLE {t} TO TIMESTAMP '{at}'")).await?;
            assert_eq!(text(&client, &format!("SELECT v FROM {t}")).await?, "1", "{after}");
        }
        cluster.stop().await
    });
}

#[test]
fn no_dropped_table_stands_in_for_lost_history() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        script(&client, "CREATE TABLE a AS SELECT 1 AS v; CREATE TABLE b AS SELECT 2 AS v").await?;
        let sql = format!("SELECT v FROM t FOR TIMESTAMP AS OF '{}'", now(&client).await?);
        script(&client, "ALTER TABLE b RENAME TO t; DROP TABLE t").await?;
        script(&client, "ALTER TABLE a ADD PRIMARY KEY (v); ALTER TABLE a RENAME TO t").await?;
        assert_eq!(text(&client, &sql).await?, "1");
        client.update("PURGE HISTORY OF t").await?;
        let failure = client.query(&sql).await.err().context("another table was read")?;
        ensure!(failure.kind() == NotFound, "{failure}");
        cluster.stop().await
    });
}

#[test]
fn a_purge_reaches_the_table_from_before_the_key() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        let purges = [
            "DROP TABLE $t PURGE",
            "DELETE FROM $t; PURGE HISTORY OF $t",
            "ALTER TABLE $t RENAME TO $t_new; DROP TABLE $t_new; PURGE DROPPED TABLE $t_new",
        ];
        for (number, purge) in purges.into_iter().enumerate() {
            let t = format!("t{number}");
            client.update(&format!("CREATE TABLE {t} AS SELECT 1 AS v")).await?;
            let at = now(&client).await?;
            script(&client, &format!("ALTER TABLE {t} ADD PRIMARY KEY (v); {}", purge.replace("$t", &t))).await?;
            refused(&client, &format!("RESTORE TABLE {t} TO TIMESTAMP '{at}' AS back"), NotFound).await?;
            refused(&client, &format!("UNDROP TABLE {t} AS back"), NotFound).await?;
        }
        cluster.stop().await
    });
}

#[test]
fn purged_versions_are_not_read_from_the_executors() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        for (t, options) in [("journaled", ""), ("unjournaled", "WITH (durability = 'local')")] {
            script(&client, &format!("CREATE TABLE {t} (k INT) {options}; INSERT INTO {t} VALUES (1), (2)")).await?;
            let points = ["VERSION AS OF 1".to_owned(), format!("TIMESTAMP AS OF '{}'", now(&client).await?)];
            let reads = points.map(|point| format!("SELECT sum(k) FROM {t} FOR {point}"));
            client.update(&format!("DELETE FROM {t} WHERE k = 2")).await?;
            for sql in &reads {
                assert_eq!(text(&client, sql).await?, "3");
            }
            script(&client, &format!("OPTIMIZE TABLE {t}; PURGE HISTORY OF {t}; INSERT INTO {t} VALUES (4)")).await?;
            for sql in &reads {
                let failure = client.query(sql).await.err().with_context(|| format!("{sql} has read purged rows"))?;
                ensure!(failure.kind() == NotFound, "{sql}: {failure}");
            }
            refused(&client, &format!("RESTORE TABLE {t} TO VERSION 1 AS back"), NotFound).await?;
            assert_eq!(text(&client, &format!("SELECT sum(k) FROM {t} FOR VERSION AS OF 2")).await?, "1");
        }
        cluster.stop().await
    });
}

#[test]
fn without_a_store_an_unwritten_table_is_empty_and_a_replaced_one_is_gone() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (a INT)").await?;
        let at = now(&client).await?;
        script(&client, "ALTER TABLE t RENAME a TO b; INSERT INTO t VALUES (1)").await?;
        let count = format!("SELECT count(a) FROM t FOR TIMESTAMP AS OF '{at}'");
        assert_eq!(text(&client, &count).await?, "0");
        script(&client, &format!("RESTORE TABLE t TO TIMESTAMP '{at}' AS e; RESTORE TABLE t TO TIMESTAMP '{at}'"))
            .await?;
        assert_eq!(text(&client, "SELECT count(a) FROM e UNION ALL SELECT count(b) FROM t").await?, "0, 0");

        client.update("CREATE OR REPLACE TABLE t AS SELECT 2 AS a").await?;
        let failure = client.query(&count).await.err().context("a replaced table was read")?;
        ensure!(failure.kind() == NotFound && failure.error.message.contains("no object store"), "{failure}");
        cluster.stop().await
    });
}

#[test]
fn snapshots_follow_their_table() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(1).await?;
        script(&client, "CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1), (2); CREATE SNAPSHOT OF t")
            .await?;
        let id = text(&client, "SELECT snapshot_id FROM system.snapshots").await?;
        let changes = "DELETE FROM t; ALTER TABLE t RENAME TO u; ALTER TABLE u ADD COLUMN n INT NOT NULL DEFAULT 5";
        script(&client, &format!("{changes}; CREATE SNAPSHOT OF u; RESTORE TABLE u FROM SNAPSHOT '{id}'")).await?;
        assert_eq!(text(&client, "SELECT * FROM u").await?, "1 5, 2 5");

        client.update("CREATE OR REPLACE TABLE u AS SELECT 'other' AS s").await?;
        refused(&client, "UNDROP TABLE u", AlreadyExists).await?;
        refused(&client, &format!("RESTORE TABLE u FROM SNAPSHOT '{id}'"), Invalid).await?;
        let replaced = text(&client, "SELECT table_id FROM system.dropped_tables").await?;
        for (step, name) in [("DROP TABLE u".to_owned(), "u"), (format!("UNDROP TABLE u ID {replaced} AS v"), "v")] {
            client.update(&step).await?;
            let listed = client.action("ancho.snapshots", json!({ "table": name }).to_string()).await?;
            let listed: Value = serde_json::from_slice(&listed)?;
            assert_eq!(
                (&listed["snapshots"][0]["snapshot_id"], &listed["snapshots"][1]["rows"]),
                (&json!(id), &json!(0))
            );
            assert_eq!(text(&client, &format!("SELECT * FROM {name} FOR SNAPSHOT AS OF '{id}'")).await?, "1, 2");
            client.update(&format!("RESTORE TABLE {name} FROM SNAPSHOT '{id}' AS {name}2")).await?;
            assert_eq!(text(&client, &format!("SELECT * FROM {name}2")).await?, "1, 2");
        }
        assert_eq!(text(&client, "SELECT * FROM v").await?, "1 5, 2 5");
        cluster.stop().await
    });
}

#[test]
fn a_purge_frees_the_store_and_leaves_what_is_in_use() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client) = with_store(1).await?;
        let journals = cluster.dir().join("store/snapshots/v1");
        let bytes = || journal_files(&journals).map(|files| files.values().sum::<u64>());
        fill(&client, "t", 20_000, "").await?;
        let full = bytes()?;
        script(&client, "DELETE FROM t WHERE k > 10; OPTIMIZE TABLE t; PURGE HISTORY OF t").await?;
        ensure!(bytes()? < full / 4, "{:?} of {full} bytes", journal_files(&journals)?);

        let rows = contents(&client, "t").await?;
        client.update("DROP TABLE t").await?;
        cluster.stop_executor(0).await;
        cluster.add_executor().await?;
        client.update("UNDROP TABLE t").await?;
        assert_eq!(contents(&client, "t").await?, rows);

        let purges = "DROP TABLE t; PURGE DROPPED TABLE t; CREATE TABLE t AS SELECT 1 AS k; DROP TABLE t PURGE;
            CREATE SCHEMA s; CREATE TABLE s.t AS SELECT 1 AS k; DROP SCHEMA s CASCADE PURGE";
        script(&client, purges).await?;
        ensure!(
            journal_files(&journals)?.keys().all(|key| key.contains("/history/")),
            "{:?}",
            journal_files(&journals)?
        );
        refused(&client, "UNDROP TABLE t", NotFound).await?;
        cluster.stop().await
    });
}

/// Executors hold large files, and a follower does so until it has the primary's compaction.
#[test]
fn a_purge_removes_large_files_with_their_metadata_once_no_replica_holds_them() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_store(2).await?;
        let root = cluster.dir().join("store/snapshots/v1");
        let stored = |extension: &str| -> Result<Vec<String>> {
            Ok(journal_files(&root)?.into_keys().filter(|key| key.ends_with(extension)).collect())
        };
        client.update("CREATE TABLE t (k BIGINT, s TEXT) WITH (replicas = 2, durability = 'object_store')").await?;
        client.update("INSERT INTO t SELECT value, md5(CAST(value AS TEXT)) FROM range(0, 200000)").await?;
        let replaced = stored(".meta")?;
        ensure!(!replaced.is_empty(), "{:?}", journal_files(&root)?);

        script(&client, "DELETE FROM t WHERE k % 2 = 0; OPTIMIZE TABLE t; PURGE HISTORY OF t").await?;
        let (sidecars, data) = (stored(".meta")?, stored(".vortex")?);
        for sidecar in &replaced {
            ensure!(
                !sidecars.contains(sidecar) && !data.contains(&sidecar.replace(".meta", ".vortex")),
                "{sidecar} stays"
            );
        }
        ensure!(!sidecars.is_empty(), "{:?}", journal_files(&root)?);
        assert_eq!(text(&client, "SELECT count(DISTINCT s) FROM t").await?, "100000");

        script(&client, "DROP TABLE t; PURGE DROPPED TABLE t").await?;
        assert_eq!([stored(".meta")?, stored(".vortex")?].concat(), Vec::<String>::new());
        cluster.stop().await
    });
}
