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
        script(&client, &format!("{CREATE} WITH (replicas = 2); CREATE TABLE bag (k BIGINT, v BIGINT)")).await?;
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

mod full {
    use super::*;

    #[test]
    fn it_survives_the_leader_and_an_owner_in_each_phase() {
        run(async {
            let _turn = turns::shared().await?;
            let builder = ProcessBuilder::default().schedulers(3).executors(2);
            let mut cluster = builder.env(PAUSE, "copying:600,catching_up:600,closing:600").start().await?;
            script(&cluster.client(0)?, &format!("{CREATE}; {FILL}")).await?;
            for (round, phase) in ["copying", "catching_up", "closing"].repeat(2).into_iter().enumerate() {
                let leader = cluster.wait_leader(PATIENCE).await?;
                let client = cluster.client((leader + 1) % 3)?;
                let running = start(&client, &format!("ALTER TABLE t PARTITION BY (bucket({}, k))", round + 2));
                wait_for_phase(&client, phase).await?;
                if round < 3 {
                    cluster.kill_scheduler(leader)?;
                    cluster.start_scheduler(leader)?;
                } else {
                    cluster.kill_executor(round % 2)?;
                    cluster.start_executor(round % 2)?;
                }
                cluster.wait_ready().await?;
                script(&client, "UPDATE t SET v = v + 1").await?;
                running.await??;
                assert_eq!(text(&client, LAYOUT).await?, (round + 2).to_string());
                assert_eq!(text(&client, "SELECT sum(k), sum(v) FROM t").await?, format!("5050 {}", 100 * (round + 2)));
            }
            cluster.stop().await
        });
    }
}
