//! `ADD COLUMN` on a table with rows: constants, values that differ by row, and interrupted statements.
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns, wait_until};
use anyhow::{Result, ensure};

use super::constraints::{check, outcome};

const VERSION: &str = "SELECT version FROM system.tables WHERE table_name = 't'";

async fn create(client: &Client, rows: usize) -> Result<()> {
    client.update("CREATE TABLE t (k INT PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))").await?;
    client.update(&format!("INSERT INTO t SELECT value, 0 FROM generate_series(1, {rows})")).await?;
    Ok(())
}

#[test]
fn a_constant_default_is_one_commit_and_every_reader_sees_it() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        create(&client, 20_000).await?;
        client.update("INSERT INTO t VALUES (0, 0)").await?;
        let before: usize = outcome(&client, VERSION).await?.parse()?;
        let columns = [
            "d INT DEFAULT 3 + 4",
            "s TEXT NOT NULL DEFAULT 'more than twelve bytes'",
            "m DECIMAL(9, 2) DEFAULT 1.5",
            "y BOOLEAN DEFAULT true",
            "l INT[] DEFAULT [1, 2]",
            "ts TIMESTAMPTZ DEFAULT now()",
        ];
        for column in columns {
            client.update(&format!("ALTER TABLE t ADD COLUMN {column}")).await?;
        }
        check(&client, &[(VERSION, &(before + columns.len()).to_string())]).await?;
        let changes = [
            ("ALTER TABLE t ALTER d SET DEFAULT 8", "0"),
            ("INSERT INTO t (k, d, ts) VALUES (-1, DEFAULT, NULL), (-2, NULL, NULL)", "2"),
            ("INSERT INTO t (k, s) VALUES (-3, NULL)", "!23502 t_s_not_null"),
            ("UPDATE t SET v = d WHERE k = 5", "1"),
            ("ALTER TABLE t ALTER d TYPE BIGINT", "0"),
            ("ALTER TABLE t SET (indexes = '(d)', maintained_aggregates = 'count(*) GROUP BY d', replicas = 2)", "0"),
        ];
        let reads = [
            ("SELECT d, s, m, y, l FROM t WHERE k = 0", "7 more than twelve bytes 1.50 true [1, 2]"),
            ("SELECT v, d FROM t WHERE k IN (5, 6)", "0 7, 7 7"),
            ("SELECT d, count(*) FROM t GROUP BY d", "7 20001, 8 1, NULL 1"),
            ("SELECT count(*) FROM t WHERE d = 7 AND s LIKE 'more%' AND m > 1 AND y AND ts <= now()", "20001"),
            ("SELECT k FROM t WHERE d IS NULL OR d <> 7", "-1, -2"),
            ("SELECT min(d), max(d), count(d), count(DISTINCT ts), sum(l[2]) FROM t", "7 8 20002 1 40006"),
            ("SELECT d FROM t ORDER BY d LIMIT 1", "7"),
        ];
        check(&client, &[&changes[..], &reads, &[("OPTIMIZE TABLE t", "0")], &reads].concat()).await?;
        cluster.stop().await
    });
}

#[test]
fn columns_are_added_beside_a_writer_who_sees_them_complete_or_not_at_all() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, done) = (cluster.client()?, AtomicBool::new(false));
        create(&client, 2000).await?;
        let writing = async {
            let mut upserts = 0;
            while !done.load(Ordering::Relaxed) {
                let upsert = "INSERT INTO t (k, v) VALUES (1, 0) ON CONFLICT (k) DO UPDATE SET v = t.v + 1";
                upserts += client.update(upsert).await?;
                let row = outcome(&client, "SELECT * FROM t WHERE k = 2").await?;
                ensure!(row.starts_with("2 0") && !row.contains("NULL"), "{row}");
            }
            anyhow::Ok(upserts)
        };
        let altering = async {
            let steps = [
                ("ALTER TABLE t ADD COLUMN d INT NOT NULL DEFAULT 7", "0"),
                ("ALTER TABLE t ADD COLUMN u TEXT DEFAULT uuid()", "0"),
                ("ALTER TABLE t ADD COLUMN n SERIAL", "0"),
                ("ALTER TABLE t ADD COLUMN g INT NOT NULL GENERATED ALWAYS AS (v + d) STORED", "0"),
                ("ALTER TABLE t ADD COLUMN bad INT GENERATED ALWAYS AS (1 / (k - 9)) STORED", "!22012 zero"),
            ];
            let checked = check(&client, &steps).await;
            done.store(true, Ordering::Relaxed);
            checked
        };
        let (upserts, ()) = tokio::try_join!(writing, altering)?;
        let sums = "SELECT sum(v), count(DISTINCT u), count(DISTINCT n), count(*) FILTER (WHERE g = v + 7) FROM t";
        check(&client, &[(sums, &format!("{upserts} 2000 2000 2000")), ("SELECT bad FROM t", "!42703 bad")]).await?;
        cluster.stop().await
    });
}

#[test]
fn an_abandoned_working_column_is_hidden_and_removed() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = &cluster.client()?;
        create(client, 1).await?;
        let definition = outcome(client, "SHOW CREATE TABLE t").await?;
        let before: usize = outcome(client, VERSION).await?.parse()?;
        let steps = [
            // What a statement leaves whose scheduler is killed.
            ("ALTER TABLE t ADD COLUMN c__incomplete_0123456789abcdef0123456789abcdef INT DEFAULT 7", "0"),
            ("INSERT INTO t VALUES (2, 2) RETURNING *", "2 2"),
            ("MERGE INTO t USING (SELECT 3 AS j) s ON k = j WHEN NOT MATCHED THEN INSERT VALUES (j, j)", "1"),
            ("SELECT * FROM t", "1 0, 2 2, 3 3"),
            ("SELECT * FROM t WHERE k = 2", "2 2"),
            ("SELECT column_name FROM information_schema.columns WHERE table_name = 't'", "k, v"),
            ("SHOW CREATE TABLE t", definition.as_str()),
        ];
        check(client, &steps).await?;
        wait_until("the commit that drops the column", Duration::from_secs(60), || async move {
            Ok((outcome(client, VERSION).await? == (before + 4).to_string()).then_some(()))
        })
        .await?;
        cluster.stop().await
    });
}
