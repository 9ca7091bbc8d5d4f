//! A statement that would give a table too many partitions is refused, and a write needs only the owners that it touches.
use std::{fs, sync::Arc, time::Duration};

use ancho_core::{error::ErrorKind, partition::limit::MAX_PARTITIONS};
use ancho_integration::{
    Client, Failure,
    client::{first_column, single_integer},
    cluster::in_process::ClusterBuilder,
    run,
    wait::wait_until,
};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use crate::loading::SpecText;

const TOO_MANY: i64 = 2 * MAX_PARTITIONS as i64;

fn keys(keys: impl IntoIterator<Item = i64>) -> anyhow::Result<RecordBatch> {
    let column: ArrayRef = Arc::new(Int64Array::from_iter_values(keys));
    Ok(RecordBatch::try_from_iter([("k", column)])?)
}

async fn number(client: &Client, sql: &str) -> anyhow::Result<i64> {
    single_integer(&client.query(sql).await?)
}

fn check_refused<T>(outcome: Result<T, Failure>) -> anyhow::Result<()> {
    let failure = outcome.err().context("it was accepted")?;
    let text = &failure.error.message;
    ensure!(failure.kind() == ErrorKind::Invalid, "{text}");
    ensure!(text.contains("the limit is 10000") && text.contains("bucket(n, column)"), "{text}");
    Ok(())
}

#[test]
fn too_many_partitions_are_refused_and_none_stays() {
    run(async {
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (k)").await?;
        client.update("INSERT INTO t VALUES (-1)").await?;
        let many = format!("SELECT value AS k FROM range(0, {TOO_MANY})");
        fs::create_dir_all(cluster.dir().join("files"))?;
        let file = cluster.dir().join("files/many.csv");
        let lines: Vec<String> = (0..TOO_MANY).map(|k| k.to_string()).collect();
        fs::write(&file, format!("k\n{}\n", lines.join("\n")))?;
        let file = format!("file://{}", file.display());
        for sql in [
            "CREATE TABLE u (k BIGINT) PARTITION BY (bucket(65536, k))".to_owned(),
            format!("CREATE TABLE u PARTITION BY (k) AS {many}"),
            format!("INSERT INTO t {many}"),
            format!("COPY t FROM '{file}'"),
        ] {
            check_refused(client.update(&sql).await).with_context(|| sql.clone())?;
        }
        check_refused(client.append("t", keys(0..TOO_MANY)?).await)?;
        check_refused(client.update_bound("INSERT INTO t VALUES (?)", keys(0..TOO_MANY)?).await)?;
        client.update("CREATE TABLE keyed (k BIGINT PRIMARY KEY) PARTITION BY (k)").await?;
        let skipping = "INSERT INTO keyed VALUES (?) ON CONFLICT DO NOTHING";
        check_refused(client.update_bound(skipping, keys(0..TOO_MANY)?).await)?;
        let dataset = SpecText::new().dataset("d", &file, &[("file_format", "csv")], &["k"]);
        check_refused(client.apply(&dataset.0).await).context("a dataset")?;
        ensure!(number(&client, "SELECT count(*) FROM system.partitions").await? == 1);

        // Ids are never used again, so the next one tells how many were made meanwhile.
        client.update("INSERT INTO t VALUES (-2)").await?;
        let gap = "SELECT max(CAST(partition_id AS BIGINT)) - min(CAST(partition_id AS BIGINT)) FROM system.partitions";
        ensure!(number(&client, gap).await? == 1);
        cluster.stop().await
    });
}

#[test]
fn a_write_needs_only_the_owners_that_it_touches() {
    run(async {
        let builder = ClusterBuilder::default().executors(2).partition_wait(Duration::from_secs(2));
        let mut cluster = builder.start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (k)").await?;
        client.update("INSERT INTO t VALUES (1), (2), (3), (4)").await?;
        let served = "SELECT partition_key FROM system.partitions WHERE state = 'served'";
        let wait_for = |all: bool| {
            let client = &client;
            wait_until("the owners are known", Duration::from_secs(60), move || async move {
                let keys = first_column(&client.query(served).await?)?;
                Ok(((keys.len() == 4) == all).then_some(keys))
            })
        };
        wait_for(true).await?;
        cluster.stop_executor(0).await;
        let left = wait_for(false).await?;
        let is_left = |k: &i64| left.contains(&format!("k={k}"));
        let up = (1..=4).find(is_left).context("one executor had all partitions")?;
        let down = (1..=4).find(|k| !is_left(k)).context("no partition is down")?;

        ensure!(client.update(&format!("INSERT INTO t VALUES ({up})")).await? == 1);
        ensure!(client.update(&format!("INSERT INTO t SELECT {up} FROM range(0, 2)")).await? == 2);
        ensure!(client.append("t", keys([up])?).await? == 1);
        ensure!(client.update(&format!("DELETE FROM t WHERE k = {up}")).await? == 5);
        let merge = format!("MERGE INTO t USING (VALUES ({up})) AS s(k) ON t.k = s.k");
        for sql in [
            format!("{merge} WHEN NOT MATCHED THEN INSERT VALUES (s.k)"),
            format!("UPDATE t SET k = k + 0 WHERE k = {up}"),
            format!("MERGE INTO t USING (SELECT {up} AS k) AS s ON s.k = t.k WHEN MATCHED THEN DELETE"),
        ] {
            ensure!(client.update(&sql).await.with_context(|| sql.clone())? == 1, "{sql}");
        }
        let refused = client.update(&format!("INSERT INTO t VALUES ({up}), ({down})")).await.err();
        ensure!(refused.as_ref().map(Failure::kind) == Some(ErrorKind::Unavailable), "{refused:?}");
        ensure!(number(&client, &format!("SELECT count(*) FROM t WHERE k = {up}")).await? == 0);
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn partitions_that_came_before_the_refusal_are_removed() {
        run(async {
            let cluster = ClusterBuilder::default().executors(1).streams(1).start().await?;
            let client = cluster.client()?;
            client.update("CREATE TABLE t (k BIGINT) PARTITION BY (k)").await?;
            // More rows of a few keys than a sender holds back, and then many keys.
            let gradual = "SELECT CASE WHEN value < 3000000 THEN value % 5 ELSE value END FROM range(0, 3020000)";
            check_refused(client.update(&format!("INSERT INTO t {gradual}")).await)?;
            ensure!(number(&client, "SELECT count(*) FROM system.partitions").await? == 0);

            ensure!(client.update("INSERT INTO t SELECT value FROM range(0, 300)").await? == 300);
            ensure!(client.update("DELETE FROM t WHERE k IN (7, 8, 1000)").await? == 2);
            ensure!(client.update("UPDATE t SET k = 9 WHERE k = 10").await? == 1);
            for (filter, rows) in [("k = 9", 2), ("k = 1000", 0), ("k IN (1, 7, 299)", 2), ("k > 289", 10)] {
                ensure!(number(&client, &format!("SELECT count(*) FROM t WHERE {filter}")).await? == rows, "{filter}");
            }
            cluster.stop().await
        });
    }
}
