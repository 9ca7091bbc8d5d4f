//! What works on a table with one partition goes on working while it spreads.
use std::{fs, sync::Arc};

use ancho_integration::{cluster::processes::ProcessBuilder, postgres::Postgres, run, turns};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use super::*;

#[test]
fn only_hashable_key_columns_spread_a_table() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        for (table, key, partitions) in [("wide", "d", 1), ("mixed", "d, g", 16)] {
            let script = format!(
                "CREATE TABLE {table} (d DECIMAL(50, 0), g BIGINT, PRIMARY KEY ({key}));
                 INSERT INTO {table} SELECT value, value % 2 FROM range(0, 2000);
                 INSERT OR REPLACE INTO {table} VALUES (1, 1), (-1, 1)"
            );
            execute(&client, &script).await?;
            expect(&client, &about(table, "partitions, rows"), &format!("{partitions} 2001")).await?;
        }
        // A repair of the larger, skewed table would come before this one's relayout.
        let script = "CREATE TABLE t (k BIGINT PRIMARY KEY); INSERT INTO t SELECT * FROM range(0, 1000);
                      INSERT INTO t VALUES (-1)";
        execute(&client, script).await?;
        eventually(&client, "SELECT table_name, phase FROM system.relayouts", "t done").await?;
        cluster.stop().await
    });
}

#[test]
fn a_lone_client_needs_no_retries_and_sees_no_hidden_name() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        let script = "CREATE TABLE u (k BIGINT); CREATE TABLE t (k BIGINT PRIMARY KEY);
                      INSERT INTO t SELECT * FROM range(0, 1000)";
        execute(&client, script).await?;
        let (mut rows, began) = (1000, std::time::Instant::now());
        while text(&client, &about("t", "partitions")).await? != "16" {
            ensure!(began.elapsed() < TIMEOUT, "the table did not spread");
            for _ in 0..10 {
                let open = client.begin().await?;
                execute(&open, &format!("INSERT INTO u VALUES (0); INSERT INTO t VALUES ({rows})")).await?;
                open.commit().await?;
                rows += 1;
            }
        }
        expect(&client, "SELECT count(*) FROM t", &rows.to_string()).await?;
        let failure = client.update("UPDATE t SET k = 1 WHERE k = 2").await.err().context("a key is there twice")?;
        ensure!(!failure.to_string().contains("__ancho"), "{failure}");
        cluster.stop().await
    });
}

#[test]
fn ingests_start_together_into_an_empty_table() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        let batch = |rows: i64| {
            RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from_iter_values(0..rows)) as ArrayRef)])
        };
        for (table, first, second) in [("a", 2000, 10), ("b", 10, 2000), ("c", 2000, 2000)] {
            execute(&client, &format!("CREATE TABLE {table} (k BIGINT)")).await?;
            let (one, two) = (batch(first)?, batch(second)?);
            tokio::try_join!(client.append(table, one), client.append(table, two))?;
            expect(&client, &format!("SELECT count(*) FROM {table}"), &(first + second).to_string()).await?;
        }
        cluster.stop().await
    });
}

#[test]
fn a_swap_is_no_write_to_an_append_dataset() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        fs::create_dir_all(cluster.dir().join("files"))?;
        let file = cluster.dir().join("files/rows.csv");
        fs::write(&file, format!("k,ts\n{}", "1,2025-01-01T00:00:00\n".repeat(2000)))?;
        // The filter hides the size from the first load.
        let spec = |mode: &str| {
            format!(
                "datasets: [{{name: t, from: 'file://{}', time_column: ts, \
                 acceleration: {{refresh_mode: {mode}, refresh_sql: 'SELECT * FROM t WHERE k > 0'}}}}]",
                file.display()
            )
        };
        client.apply(&spec("append")).await?;
        eventually(&client, "SELECT phase FROM system.relayouts", "done").await?;
        let reply = client.action("ancho.apply", spec("full")).await?;
        ensure!(!String::from_utf8_lossy(&reply).contains("written to"), "{reply:?}");
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn a_unique_table_spreads_and_still_rejects_duplicates() {
        run(async {
            let _turn = turns::shared().await?;
            let builder = ProcessBuilder::default().schedulers(1).executors(2);
            let cluster = builder.scheduler_flags("--spread-rows 1000 --spread-size 256").start().await?;
            let client = cluster.client(0)?;
            let script = "CREATE TABLE t (k BIGINT PRIMARY KEY, u TEXT UNIQUE); INSERT INTO t VALUES (0, 'first');
                          INSERT INTO t SELECT value, md5(CAST(value AS TEXT)) FROM range(1, 3000)";
            execute(&client, script).await?;
            eventually(&client, &about("t", "partitions"), "16").await?;
            for k in 1..5 {
                fails(&client, &format!("INSERT INTO t VALUES (-{k}, md5('{k}'))"), "violates unique").await?;
                fails(&client, &format!("UPDATE t SET u = 'first' WHERE k = {k}"), "violates unique").await?;
            }
            execute(&client, "INSERT INTO t VALUES (-1, 'new')").await?;
            expect(&client, "SELECT count(*), count(DISTINCT u) FROM t", "3001 3001").await?;
            cluster.stop().await
        });
    }

    #[test]
    fn an_outbox_keeps_its_writes_across_a_relayout() {
        run(async {
            let _turn = turns::shared().await?;
            let (postgres, (cluster, client)) = tokio::try_join!(Postgres::start(), start(2))?;
            let setup = "CREATE TABLE t (k int PRIMARY KEY, v int CONSTRAINT small CHECK (v < 5));
                         INSERT INTO t SELECT i, 0 FROM generate_series(1, 900) i";
            postgres.execute(setup).await?;
            let spec = format!(
                "datasets: [{{name: t, from: 'postgres:public.t', params: {}, replication: {{enabled: true}}, \
                 acceleration: {{refresh_mode: changes, write_mode: write_back}}}}]",
                postgres.params()
            );
            client.apply(&spec).await?;
            // The source rejects the update, so it stays in the outbox.
            execute(&client, "UPDATE t SET v = 7 WHERE k = 1; INSERT INTO t SELECT value, 0 FROM range(901, 1101)")
                .await?;
            eventually(&client, &about("t", "partitions"), "16").await?;
            let is_pending = "SELECT pending_writes > 0 FROM system.write_back";
            expect(&client, is_pending, "true").await?;
            execute(&client, "UPDATE t SET v = 1 WHERE k = 2; DELETE FROM t WHERE k = 3").await?;
            postgres.execute("ALTER TABLE t DROP CONSTRAINT small").await?;
            eventually(&client, is_pending, "false").await?;
            let sums = "SELECT concat(count(*), ' ', sum(v)) FROM t";
            assert_eq!(postgres.rows(sums).await?.remove(0).remove(0).as_deref(), Some("1099 8"));
            eventually(&client, sums, "1099 8").await?;
            cluster.stop().await
        });
    }

    #[test]
    fn a_mirror_follows_a_changed_declared_partitioning() {
        run(async {
            let _turn = turns::shared().await?;
            let ((publishing, client), (reading, mirror)) = tokio::try_join!(start(1), start(1))?;
            let store = tempfile::tempdir()?;
            let url = format!("file://{}/", store.path().display());
            let script = format!(
                "CREATE TABLE t (k BIGINT PRIMARY KEY) WITH (snapshots_location = '{url}') PARTITION BY (bucket(2, k));
                 INSERT INTO t SELECT * FROM range(0, 100); CREATE SNAPSHOT OF t"
            );
            execute(&client, &script).await?;
            let spec = format!(
                "datasets: [{{name: t, from: '{url}', params: {{file_format: snapshot}}, \
                 acceleration: {{refresh_check_interval: 1s}}}}]"
            );
            mirror.apply(&spec).await?;
            expect(&mirror, &about("t", "partitions, rows"), "2 100").await?;
            let script = "INSERT INTO t VALUES (100); ALTER TABLE t PARTITION BY (bucket(4, k)); CREATE SNAPSHOT OF t";
            execute(&client, script).await?;
            eventually(&mirror, &about("t", "partitions, rows"), "4 101").await?;
            expect(&mirror, "SELECT sum(k) FROM t", "5050").await?;
            tokio::try_join!(publishing.stop(), reading.stop()).map(drop)
        });
    }
}
