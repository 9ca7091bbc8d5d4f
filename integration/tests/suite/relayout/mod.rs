//! `ALTER TABLE … PARTITION BY` while the table is in use.
mod open_work;
mod stored;
mod writes;

use std::time::Duration;

use crate::scripts::{script, text};
use ancho_core::error::ErrorKind::{self, AlreadyExists, Cancelled, Conflict, Exhausted, Invalid, NotFound};
use ancho_integration::{
    Client, Failure, client::sorted_rows, cluster::processes::ProcessBuilder, run, turns, wait_until,
};
use anyhow::{Result, ensure};
use tokio::task::JoinHandle;

const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: &str = "ANCHO_RELAYOUT_PAUSE";
const CREATE: &str = "CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)";
const FILL: &str = "INSERT INTO t SELECT value, 1 FROM generate_series(1, 100)";
const ALTER: &str = "ALTER TABLE t PARTITION BY (bucket(4, k))";
const LAYOUT: &str = "SELECT partitions FROM system.tables";

async fn wait_for(client: &Client, sql: &str, wanted: &str) -> Result<()> {
    let probe = || async {
        let found = text(client, sql).await?;
        ensure!(found == wanted, "{found} instead of {wanted}");
        Ok(Some(()))
    };
    wait_until(sql, PATIENCE, probe).await
}

async fn wait_for_phase(client: &Client, phase: &str) -> Result<()> {
    wait_for(client, "SELECT phase FROM system.relayouts", phase).await
}

fn start(client: &Client, sql: &str) -> JoinHandle<Result<i64, Failure>> {
    let (client, sql) = (client.clone(), sql.to_owned());
    tokio::spawn(async move { client.update(&sql).await })
}

async fn refused(client: &Client, sql: &str, kind: ErrorKind, why: &str) -> Result<()> {
    let outcome = client.update(sql).await;
    ensure!(outcome.as_ref().is_err_and(|f| f.kind() == kind && f.error.message.contains(why)), "{sql}: {outcome:?}");
    Ok(())
}

#[test]
fn a_refused_or_cancelled_layout_leaves_the_table_as_it_was() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster =
            ProcessBuilder::default().schedulers(1).executors(1).env(PAUSE, "catching_up:60000").start().await?;
        let client = cluster.client(0)?;
        script(&client, &format!("{CREATE}; INSERT INTO t SELECT value, 1 FROM generate_series(1, 200000)")).await?;
        for (layout, why) in [
            ("(v)", "primary key"),
            ("(nope)", "nope"),
            ("(bucket(0, k))", "bucket"),
            ("(k) x", "too much"),
            ("(k)", "partitions"),
        ] {
            refused(&client, &format!("ALTER TABLE t PARTITION BY {layout}"), Invalid, why).await?;
        }
        refused(&client, "ALTER TABLE t CANCEL PARTITION BY", NotFound, "not being repartitioned").await?;
        script(&client, "ALTER TABLE IF EXISTS nope PARTITION BY (k); ALTER TABLE t PARTITION BY ()").await?;

        let running = start(&client, ALTER);
        let progress = "SELECT table_name, partition_by, phase, rows_copied, rows_total FROM system.relayouts";
        wait_for(&client, progress, "t bucket(4, k) catching_up 200000 200000").await?;
        refused(&client, "ALTER TABLE t PARTITION BY (bucket(8, k))", AlreadyExists, "CANCEL").await?;
        client.update("ALTER TABLE t CANCEL PARTITION BY").await?;
        assert_eq!(running.await?.map_err(|failure| failure.kind()), Err(Cancelled));
        assert_eq!(text(&client, "SELECT partitions FROM system.executors").await?, "1");

        cluster.stop_executor(0).await?;
        cluster.add_executor_flags(0, "--disk-reserve 1000000GiB");
        cluster.start_executor(0)?;
        refused(&client, ALTER, Exhausted, "second copy").await?;
        assert_eq!(text(&client, LAYOUT).await?, "1");
        assert_eq!(text(&client, "SELECT sum(v) FROM t").await?, "200000");
        cluster.stop().await
    });
}

#[test]
fn transactions_time_travel_and_cached_plans_know_their_layout() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().schedulers(1).executors(2).start().await?;
        let client = cluster.client(0)?;
        script(
            &client,
            &format!(
                "{CREATE} WITH (on_conflict = 'replace') PARTITION BY (bucket(2, k)) CLUSTER BY (v); {FILL}; \
                 CREATE TABLE u AS SELECT 7 AS k"
            ),
        )
        .await?;
        let at = text(&client, "SELECT CAST(now() AS VARCHAR)").await?;
        let repeated = async |v: i64| {
            for k in 1..=8 {
                client.update(&format!("INSERT INTO t VALUES ({k}, {v})")).await?;
                assert_eq!(text(&client, &format!("SELECT v FROM t WHERE k = {k}")).await?, v.to_string());
            }
            for _ in 0..3 {
                assert_eq!(text(&client, "SELECT sum(v) FROM t").await?, (92 + 8 * v).to_string());
                assert_eq!(text(&client, "SELECT v FROM u JOIN t USING (k)").await?, v.to_string());
            }
            anyhow::Ok(())
        };
        repeated(2).await?;
        let (reader, skewed, writer) = (client.begin().await?, client.begin().await?, client.begin().await?);
        assert_eq!(text(&reader, "SELECT sum(v) FROM t").await?, "108");
        skewed.update("INSERT INTO u SELECT v FROM t WHERE k = 1").await?;
        writer.update("INSERT INTO t VALUES (500, 1)").await?;

        client.update(ALTER).await?;
        repeated(3).await?;
        assert_eq!(text(&reader, "SELECT sum(v) FROM t").await?, "108");
        assert_eq!(text(&reader, "SELECT v FROM t WHERE k = 3").await?, "2");
        reader.commit().await?;
        for transaction in [skewed, writer] {
            assert_eq!(transaction.commit().await.map_err(|failure| failure.kind()), Err(Conflict));
        }

        client.update("ALTER TABLE t PARTITION BY ()").await?;
        repeated(4).await?;
        // The swaps are versions 10 and 19.
        for (version, sum) in [(1, "100"), (9, "108"), (10, "108"), (11, "109"), (18, "116"), (19, "116"), (20, "117")]
        {
            assert_eq!(text(&client, &format!("SELECT sum(v) FROM t FOR VERSION AS OF {version}")).await?, sum);
        }
        let joined = format!(
            "SELECT sum(b.v - a.v) FROM t FOR TIMESTAMP AS OF '{at}' a JOIN t FOR VERSION AS OF 18 b USING (k)"
        );
        assert_eq!(text(&client, &joined).await?, "16");
        client.update("RESTORE TABLE t TO VERSION 1").await?;
        assert_eq!(text(&client, "SELECT sum(v) FROM t").await?, "100");
        cluster.stop().await
    });
}

#[test]
fn an_automatic_swap_waits_for_an_open_transaction() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster =
            ProcessBuilder::default().schedulers(1).executors(1).scheduler_flags("--spread-rows 1000").start().await?;
        let client = cluster.client(0)?;
        script(&client, &format!("{CREATE}; {FILL}")).await?;
        let open = client.begin().await?;
        open.update("UPDATE t SET v = 2 WHERE k = 1").await?;
        client.update("INSERT INTO t SELECT value, 1 FROM generate_series(101, 2000)").await?;
        let waited = "SELECT phase FROM system.relayouts WHERE changed_at < now() - INTERVAL '2 seconds'";
        wait_for(&client, waited, "catching_up").await?;
        open.commit().await?;
        wait_for(&client, LAYOUT, "16").await?;
        assert_eq!(text(&client, "SELECT sum(v) FROM t").await?, "2001");
        cluster.stop().await
    });
}
