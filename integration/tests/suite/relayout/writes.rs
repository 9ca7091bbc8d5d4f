//! Writes, DDL and kills during a relayout.
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use super::*;

/// Writes to the keys from `first` on until it is stopped, and returns the rows that they must have.
async fn write(client: &Client, table: &str, first: i64, stop: &AtomicBool) -> Result<Vec<(i64, i64)>> {
    let (mut model, mut step) = (Vec::new(), 0);
    while !stop.load(Ordering::Relaxed) {
        step += 1;
        let (k, v) = (first + step % 7, step % 2);
        match step % 6 {
            0 => {
                script(client, &format!("DELETE FROM {table} WHERE k = {k}")).await?;
                model.retain(|(key, _)| *key != k);
                continue;
            }
            1 => {
                script(client, &format!("UPDATE {table} SET v = 1 - v WHERE k BETWEEN {first} AND {k}")).await?;
                model.iter_mut().filter(|row: &&mut (i64, i64)| row.0 <= k).for_each(|row| row.1 = 1 - row.1);
                continue;
            }
            2 if first == 0 => {
                let column = |value| Arc::new(Int64Array::from(vec![value; 2])) as ArrayRef;
                client.append(table, RecordBatch::try_from_iter([("k", column(k)), ("v", column(v))])?).await?;
            }
            3 => script(client, &format!("INSERT INTO {table} SELECT {k}, {v} FROM generate_series(1, 2)")).await?,
            _ => script(client, &format!("INSERT INTO {table} VALUES ({k}, {v}), ({k}, {v})")).await?,
        }
        if table == "t" {
            model.retain(|(key, _)| *key != k)
        } else {
            model.push((k, v))
        }
        model.push((k, v));
        let count = text(client, &format!("SELECT count(*) FROM {table} WHERE k = {k}")).await?;
        assert_eq!(count, model.iter().filter(|(key, _)| *key == k).count().to_string(), "{table}, key {k}");
    }
    Ok(model)
}

#[test]
fn no_statement_fails_and_the_rows_equal_a_model() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster =
            ProcessBuilder::default().schedulers(3).executors(2).env(PAUSE, "copying:100,closing:50").start().await?;
        let (client, one, two) = (cluster.client(0)?, cluster.client(1)?, cluster.client(2)?);
        script(
            &client,
            &format!("{CREATE} WITH (replicas = 2, on_conflict = 'replace'); CREATE TABLE bag (k BIGINT, v BIGINT)"),
        )
        .await?;
        for (table, layouts) in
            [("t", ["bucket(4, k)", "bucket(3, k)", ""]), ("bag", ["v", "v, bucket(2, k)", "bucket(2, k)"])]
        {
            let stop = AtomicBool::new(false);
            let altering = async {
                for layout in layouts {
                    script(&client, &format!("ALTER TABLE {table} PARTITION BY ({layout})")).await?;
                    assert_eq!(text(&client, "SELECT max(restarts) FROM system.relayouts").await?, "0");
                }
                stop.store(true, Ordering::Relaxed);
                anyhow::Ok(())
            };
            let (a, b, ()) = tokio::try_join!(write(&one, table, 0, &stop), write(&two, table, 100, &stop), altering)?;
            let mut model: Vec<_> = a.iter().chain(&b).map(|(k, v)| vec![k.to_string(), v.to_string()]).collect();
            model.sort();
            assert_eq!(sorted_rows(&client.query(&format!("SELECT * FROM {table}")).await?)?, model);
        }
        cluster.stop().await
    });
}

#[test]
fn large_changes_compaction_and_ddl_reach_the_new_layout() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster =
            ProcessBuilder::default().schedulers(1).executors(2).env(PAUSE, "catching_up:1500").start().await?;
        let client = cluster.client(0)?;
        let setup = "CREATE TABLE t (id BIGINT GENERATED ALWAYS AS IDENTITY, k BIGINT CHECK (k >= 0), s TEXT, f DOUBLE, l BIGINT[]);
            INSERT INTO t (k, s, f, l) SELECT value % 10, nullif(repeat('x', value % 1000), ''), 'NaN', [value] FROM generate_series(1, 20000)";
        script(&client, setup).await?;
        let contents = "SELECT count(*), sum(id), sum(k), sum(length(s)), sum(l[1]) FROM t";
        for (buckets, changes, restarts) in [
            (4, "DELETE FROM t WHERE k < 2; OPTIMIZE TABLE t; UPDATE t SET k = 0 WHERE k = 9", "0"),
            (2, "ALTER TABLE t ADD COLUMN n INT DEFAULT 1", "1"),
        ] {
            let running = start(&client, &format!("ALTER TABLE t PARTITION BY (bucket({buckets}, k))"));
            wait_for_phase(&client, "catching_up").await?;
            script(&client, changes).await?;
            let expected = text(&client, contents).await?;
            running.await??;
            assert_eq!(text(&client, contents).await?, expected);
            assert_eq!(text(&client, "SELECT restarts FROM system.relayouts").await?, restarts);
        }
        refused(&client, "INSERT INTO t (k) VALUES (-1)", Invalid, "CHECK").await?;
        client.update("INSERT INTO t (k) VALUES (0)").await?;
        assert_eq!(text(&client, "SELECT count(DISTINCT id), sum(n), sum(k) FROM t").await?, "16001 16001 70000");
        cluster.stop().await
    });
}

#[test]
fn rows_without_a_key_are_found_by_filters_and_then_by_a_temporary_index() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster =
            ProcessBuilder::default().schedulers(1).executors(1).scheduler_flags("--spread-rows 1000").start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (a INT, b INT, c INT, d INT, f DOUBLE, k BIGINT)").await?;
        let delaying = client.begin().await?;
        text(&delaying, "SELECT count(*) FROM t").await?;
        // Only the last column tells rows apart, and each row is there twice. The filter hides the size from the write.
        let fill = "INSERT INTO t SELECT 1, 1, 1, NULL, CAST(['NaN', '-0.0', '0.0', NULL][value % 4 + 1] AS DOUBLE), \
                    nullif(value % 50000, 0) FROM range(0, 100001) WHERE value < 100000";
        client.update(fill).await?;
        wait_for_phase(&client, "catching_up").await?;
        client.update("DELETE FROM t WHERE k % 20 = 1 OR k IN (2, 3) OR k IS NULL").await?;
        wait_for(&client, "SELECT rows_copied FROM system.relayouts", "94994").await?;
        assert_eq!(cluster.metric("ancho_relayout_compared_rows_total").await?, 5006.0);

        let (mut updates, began) = (0, std::time::Instant::now());
        let mut update = async || {
            ensure!(began.elapsed() < 2 * PATIENCE, "{}", text(&client, "SELECT * FROM system.relayouts").await?);
            updates += client.update("UPDATE t SET a = a + 1 WHERE k BETWEEN 4 AND 7").await?;
            tokio::time::sleep(Duration::from_millis(300)).await;
            anyhow::Ok(())
        };
        while cluster.metric("cayenne_lookup_index_probe_total").await? == 0.0 {
            update().await?;
        }
        delaying.commit().await?;
        while text(&client, "SELECT phase, restarts FROM system.relayouts").await? != "done 0" {
            update().await?;
        }
        let keys: i64 = (4..50_000).filter(|k| k % 20 != 1).sum();
        let expected = format!("94994 {} {}", 94_994 + updates, 2 * keys);
        assert_eq!(text(&client, "SELECT count(*), sum(a), sum(k) FROM t").await?, expected);
        for (sql, trace) in
            [("SHOW CREATE TABLE t", "index"), ("EXPLAIN ANALYZE SELECT * FROM t WHERE k = 5", "lookup_index")]
        {
            let is_gone = || async { anyhow::Ok((!text(&client, sql).await?.contains(trace)).then_some(())) };
            wait_until(sql, PATIENCE, is_gone).await?;
        }
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn it_survives_the_leader_and_an_owner_in_each_phase() {
        run(async {
            let _turn = turns::shared().await?;
            let builder = ProcessBuilder::default().schedulers(3).executors(2);
            let mut cluster = builder.env(PAUSE, "copying:600,catching_up:600,closing:600").start().await?;
            script(&cluster.client(0)?, &format!("{CREATE}; {FILL}; CREATE TABLE ahead AS SELECT 1 AS k")).await?;
            let about = |table: &str, column: &str| {
                format!("SELECT {column} FROM system.relayouts WHERE table_name = '{table}'")
            };
            let phases = ["waiting", "copying", "catching_up", "closing", "done"];
            for (round, phase) in phases.repeat(2).into_iter().enumerate() {
                let leader = cluster.wait_leader(PATIENCE).await?;
                let client = cluster.client((leader + 1) % 3)?;
                let (layout, kills_leader) = (format!("bucket({}, k)", round + 2), round < phases.len());
                let mut running = Vec::new();
                if phase == "waiting" {
                    running.push(start(&client, &format!("ALTER TABLE ahead PARTITION BY ({layout})")));
                    wait_for(&client, &about("ahead", "phase"), "copying").await?;
                }
                running.push(start(&client, &format!("ALTER TABLE t PARTITION BY ({layout})")));
                wait_for(&client, &about("t", "partition_by, phase"), &format!("{layout} {phase}")).await?;
                if kills_leader {
                    cluster.kill_scheduler(leader)?;
                    cluster.start_scheduler(leader)?;
                } else {
                    cluster.kill_executor(round % 2)?;
                    cluster.start_executor(round % 2)?;
                }
                cluster.wait_ready().await?;
                script(&client, "UPDATE t SET v = v + 1").await?;
                for statement in running {
                    statement.await??;
                }
                if kills_leader && !["waiting", "done"].contains(&phase) {
                    assert_eq!(text(&client, &about("t", "restarts > 0")).await?, "true", "the kill missed {phase}");
                }
                // Both executors are owners, also in the next round.
                let placed = "SELECT count(*), count(DISTINCT owners) FROM system.partitions WHERE table_name = 't'";
                wait_for(&client, placed, &format!("{} 2", round + 2)).await?;
                assert_eq!(text(&client, "SELECT sum(k), sum(v) FROM t").await?, format!("5050 {}", 100 * (round + 2)));
            }
            cluster.stop().await
        });
    }
}
