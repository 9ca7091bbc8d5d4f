//! The forms of `ALTER TABLE`: their results, their cost, concurrent writes, and what a copy keeps.
use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_integration::{
    Client as Flight,
    client::first_column,
    cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
    run, turns, wait_until,
};
use anyhow::{Result, ensure};

use super::{
    alterations::{check, data_files},
    harness::{connect, rows},
    transactions::compare,
};
use crate::faults::evicted::{Files, check_padding, pad};

const VERSION: &str = "SELECT version FROM system.tables WHERE table_name = 't'";

async fn expect(client: &Flight, sql: &str, expected: &str) -> Result<()> {
    let found = first_column(&client.query(sql).await?)?.join(" ");
    ensure!(found == expected, "{sql}: {found}, not {expected}");
    Ok(())
}

#[test]
fn a_script_gives_the_answers_of_postgresql() {
    run(compare(include_str!("alter_table.sql")));
}

#[test]
fn rarer_forms_give_the_answers_of_postgresql() {
    run(compare(include_str!("alter_forms.sql")));
}

#[test]
fn partial_and_computed_unique_indexes_give_the_answers_of_postgresql() {
    run(compare(include_str!("unique_indexes.sql")));
}

#[test]
fn a_list_of_changes_is_one_version_and_rewrites_no_file() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let one = &connect(&cluster.postgres_url()).await?;
        // Most partitions stay without rows until after the change.
        let create = "CREATE TABLE t (p INT, k VARCHAR(32), a INT NOT NULL, b INT, PRIMARY KEY (p, k)) \
                      PARTITION BY (bucket(4, p))";
        rows(one, create).await?;
        rows(one, "INSERT INTO t SELECT 0, md5(n::text), n, n FROM generate_series(1, 50000) s (n)").await?;
        let files = data_files(cluster.dir());
        ensure!(!files.is_empty());
        let added: Vec<String> = (0..200).map(|n| format!("ADD c{n} INT DEFAULT {n}")).collect();
        let others = "ALTER a DROP NOT NULL, ALTER k TYPE VARCHAR(80), DROP b, ALTER a TYPE BIGINT, RENAME a TO b";
        check(&[
            (one, VERSION, "1"),
            (one, &format!("ALTER TABLE t {}, {others}", added.join(", ")), ""),
            (one, VERSION, "2"),
            (one, "SELECT max(version) FROM system.partitions WHERE table_name = 't'", "2"),
            (one, "SELECT sum(b), min(c199) FROM t", "1250025000|199"),
            (one, "SELECT sum(a), sum(b) FROM t FOR VERSION AS OF 1", "1250025000|1250025000"),
            (one, "ALTER TABLE t ALTER k TYPE TEXT", ""),
        ])
        .await?;
        ensure!(data_files(cluster.dir()) == files, "files were rewritten");
        check(&[
            (one, "INSERT INTO t (p, k) SELECT n, repeat('x', 90) FROM generate_series(0, 19) s (n)", ""),
            (one, "UPDATE t SET b = NULL WHERE b % 2 = 0", ""),
            (one, "SELECT count(*), count(b), max(length(k)) FROM t", "50020|25000|90"),
            (one, "OPTIMIZE TABLE t", ""),
            (one, "SELECT count(*) FROM t WHERE b IS NULL", "25020"),
            // Unlike PostgreSQL, and as in release 0.2.0.
            (one, "CREATE VIEW v AS SELECT c0, c1 FROM t", ""),
            (one, "ALTER TABLE t ALTER c1 TYPE BIGINT", ""),
            (one, "ALTER TABLE t DROP c0", "!2BP01"),
            (one, "SELECT max(c0), max(c1) FROM v", "0|1"),
            (one, "CREATE TABLE s (n SERIAL); CREATE VIEW w AS FROM s", ""),
            (one, "ALTER TABLE s ALTER n TYPE BIGINT", ""),
            (one, "ALTER TABLE s ALTER n RESTART WITH 3000000000", ""),
            (one, "ALTER TABLE s RENAME n TO m; INSERT INTO s DEFAULT VALUES; SELECT n FROM w", "3000000000"),
            (one, "INSERT INTO s VALUES (1) ON CONFLICT (abs(m)) DO NOTHING", "!0A000"),
            (one, "INSERT INTO s VALUES (1) ON CONFLICT (m) WHERE m > 0 DO NOTHING", "!0A000"),
            (one, "ALTER TABLE t INHERIT u", "!0A000"),
            (one, "ALTER TABLE t ADD d INT, ADD CONSTRAINT c EXCLUDE (b WITH =)", "!0A000"),
            (one, "ALTER TABLE t ATTACH PARTITION u FOR VALUES IN (1)", "!0A000"),
        ])
        .await?;
        cluster.stop().await
    });
}

#[test]
fn a_copy_keeps_the_id_the_history_and_concurrent_writes() {
    run(async {
        const OID: &str = "SELECT 't'::regclass::oid";
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let (one, other) = (&connect(&cluster.postgres_url()).await?, &connect(&cluster.postgres_url()).await?);
        rows(one, "CREATE TABLE t (k INT PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))").await?;
        rows(one, "INSERT INTO t VALUES (0, 1); CREATE USER ann; GRANT SELECT ON t TO ann").await?;
        let (oid, grants) = (rows(one, OID).await?.concat(), rows(one, "SHOW GRANTS").await?.join(" "));
        let is_done = AtomicBool::new(false);
        let writes = async {
            let mut count = 0;
            while !is_done.load(Ordering::Relaxed) || count < 3 {
                count += 1;
                rows(other, &format!("INSERT INTO t VALUES ({count}, 1)")).await?;
            }
            anyhow::Ok(count)
        };
        let copies = async {
            for change in ["v TYPE SMALLINT", "k TYPE BIGINT", "v TYPE NUMERIC(4, 1) USING v * 1.0"] {
                rows(one, &format!("ALTER TABLE t ALTER {change}")).await?;
            }
            is_done.store(true, Ordering::Relaxed);
            anyhow::Ok(())
        };
        let (count, ()) = tokio::try_join!(writes, copies)?;
        check(&[
            (one, "ALTER TABLE t RENAME k TO id", ""),
            (other, "SELECT count(*), max(id), min(v) FROM t", &format!("{}|{count}|1.0", count + 1)),
            (other, "SELECT v FROM t WHERE id = 2", "1.0"),
            (other, OID, &oid),
            (other, "SHOW GRANTS", &grants),
            (other, "SELECT k, v FROM t FOR VERSION AS OF 1", "0|1"),
            (one, "BEGIN; ALTER TABLE t ALTER v TYPE TEXT USING 'x'", ""),
            (other, "UPDATE t SET v = 2 WHERE id = 0", ""),
            (one, "COMMIT", "!40001"),
            (one, "SELECT v FROM t WHERE id = 0", "2.0"),
        ])
        .await?;
        cluster.stop().await
    });
}

#[test]
fn evicted_files_aggregates_and_indexes_follow_a_copy() {
    run(async {
        const SUMS: &str = "SELECT concat_ws(' ', g, count(*), sum(v)) FROM t GROUP BY g ORDER BY g";
        let _turn = turns::shared().await?;
        let (cluster, _store) = Files::Evicted.start(ProcessBuilder::default().executors(1)).await?;
        let client = cluster.client(0)?;
        let options = "indexes = 'v', sort_columns = 'v', maintained_aggregates = 'count(*), sum(v) GROUP BY g'";
        let create =
            format!("CREATE TABLE t (k INT PRIMARY KEY, g INT, v INT) WITH ({options}) PARTITION BY (bucket(3, k))");
        client.update(&create).await?;
        pad(&client, "t", "n, n % 2, 1").await?;
        for sql in [
            "SET dialect = 'postgresql'",
            "DELETE FROM t WHERE k < 10",
            "CREATE MATERIALIZED VIEW m AS SELECT max(k) AS k FROM t",
            "BEGIN; ALTER TABLE t ALTER v TYPE BIGINT; UPDATE t SET v = 11 WHERE k = 11; COMMIT",
        ] {
            client.update(sql).await?;
        }
        expect(&client, SUMS, "0 295 295 1 295 305").await?;
        let version = first_column(&client.query(VERSION).await?)?.concat();
        client.update("ALTER TABLE t ALTER v TYPE SMALLINT USING v * 2, RENAME k TO id").await?;
        client.update("REFRESH MATERIALIZED VIEW m").await?;
        expect(&client, SUMS, "0 295 590 1 295 610").await?;
        expect(&client, "SELECT id + m.k FROM t, m WHERE v = 22", "610").await?;
        expect(&client, &format!("SELECT k FROM t FOR VERSION AS OF {version} WHERE v = 11 AND padding > ''"), "11")
            .await?;
        check_padding(&cluster, &client, "t", 590).await?;
        cluster.stop().await
    });
}

#[test]
fn replicas_journals_and_snapshots_have_lists_and_copies() {
    run(async {
        const ROWS: &str = "SELECT concat_ws(' ', count(*), count(n), max(c), max(d)) FROM";
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let url = format!("file://{}", store.path().display());
        let builder = || ProcessBuilder::default().schedulers(1).executors(2).failover_after(Duration::from_secs(1));
        let mut cluster = builder().start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: {url}\n")).await?;
        let tables = [("journaled", "durability = 'object_store'"), ("replicated", "replicas = 2")];
        for (name, option) in tables {
            for sql in [
                format!("CREATE TABLE $t (k INT, a INT NOT NULL, b INT) WITH ({option}) PARTITION BY (bucket(2, k))"),
                "INSERT INTO $t SELECT value, value, 0 FROM generate_series(1, 100)".to_owned(),
                "CREATE SNAPSHOT OF $t".to_owned(),
                "ALTER TABLE $t ALTER a TYPE SMALLINT USING a * 2".to_owned(),
                "ALTER TABLE $t ALTER a DROP NOT NULL, DROP b, ADD c INT DEFAULT 7, ADD d TEXT, RENAME a TO n"
                    .to_owned(),
                "INSERT INTO $t VALUES (101, NULL, 8, 'x')".to_owned(),
            ] {
                client.update(&sql.replace("$t", name)).await?;
            }
        }
        cluster.kill_executor(0)?;
        fs::remove_dir_all(cluster.executor_dir(0).join("partitions"))?;
        cluster.start_executor(0)?;
        for (name, _) in tables {
            expect(&client, &format!("{ROWS} {name}"), "101 100 8 x").await?;
            let listed =
                format!("SELECT snapshot_id FROM system.snapshots WHERE table_name = '{name}' AND version = 1");
            let id = first_column(&client.query(&listed).await?)?.concat();
            expect(&client, &format!("SELECT max(a) FROM {name} FOR SNAPSHOT AS OF '{id}'"), "100").await?;
        }
        wait_until("the journals", Duration::from_secs(60), || async {
            let behind = client.query("SELECT table_name FROM system.partitions WHERE NOT journaled").await?;
            Ok(first_column(&behind)?.is_empty().then_some(()))
        })
        .await?;
        cluster.stop().await?;

        let cluster = builder().start().await?;
        let client = cluster.client(0)?;
        client.action("ancho.restore_cluster", serde_json::json!({ "from": url }).to_string()).await?;
        for (name, _) in tables {
            expect(&client, &format!("{ROWS} {name}"), "101 100 8 x").await?;
        }
        expect(&client, "SELECT max(a) FROM journaled FOR VERSION AS OF 1", "100").await?;
        cluster.stop().await
    });
}
