//! Cases of storage that other systems got wrong, through a cluster.
use std::{fs, sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
    run, turns, wait_until,
};
use anyhow::ensure;
use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use super::{refused, texts};

#[test]
fn t02_two_streams_at_once_leave_one_whole_row_per_key() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT PRIMARY KEY, a BIGINT, b BIGINT) WITH (on_conflict = 'replace') PARTITION BY (bucket(4, k))").await?;
        let column =
            |value: &dyn Fn(i64) -> i64| Arc::new(Int64Array::from_iter_values((0..20_000).map(value))) as ArrayRef;
        // Each key twice.
        let rows = |own| {
            RecordBatch::try_from_iter([
                ("k", column(&|n| n % 10_000)),
                ("a", column(&|_| own)),
                ("b", column(&|n| n * own)),
            ])
        };
        futures::try_join!(client.append("t", rows(1)?), client.append("t", rows(2)?))?;
        let found = client.query("SELECT count(*), count(DISTINCT a), bool_and(b = (k + 10000) * a) FROM t").await?;
        ensure!(texts(&found)? == ["10000 1 true"], "{:?}", texts(&found));
        cluster.stop().await
    });
}

#[test]
fn t19_a_type_is_stored_as_it_is_or_refused_when_the_table_is_made() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let mut stored = 0;
        for value in [
            "INTERVAL '1 day'",
            "arrow_cast(5, 'Duration(Second)')",
            "arrow_cast(X'0102', 'FixedSizeBinary(2)')",
            "map(['a'], [1])",
            "arrow_cast(1.5e0, 'Float16')",
            "TIME '23:59:59.999999999'",
            "CAST('1234567890123456789012345678901234567890.12' AS DECIMAL(60, 2))",
        ] {
            let select = format!("SELECT {value} AS odd");
            if let Err(failure) = client.update(&format!("CREATE OR REPLACE TABLE t AS {select} LIMIT 0")).await {
                ensure!(
                    failure.kind() != ErrorKind::Internal && failure.error.message.contains("odd"),
                    "{value}: {failure}"
                );
                continue;
            }
            client.update(&format!("INSERT INTO t {select}")).await?;
            ensure!(
                texts(&client.query("SELECT * FROM t").await?)? == texts(&client.query(&select).await?)?,
                "{value}"
            );
            stored += 1;
        }
        ensure!(stored >= 2);
        cluster.stop().await
    });
}

#[test]
fn t23_old_elements_have_null_in_a_new_field() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (l STRUCT<a BIGINT>[])").await?;
        client.update("INSERT INTO t SELECT [named_struct('a', 1)]").await?;
        client.update("ALTER TABLE t ALTER COLUMN l TYPE STRUCT<a BIGINT, b BIGINT>[]").await?;
        client.update("INSERT INTO t SELECT [named_struct('a', 2, 'b', 3)]").await?;
        let found = texts(&client.query("SELECT e['a'], e['b'] FROM (SELECT unnest(l) AS e FROM t)").await?)?;
        ensure!(found == ["1 NULL", "2 3"], "{found:?}");
        cluster.stop().await
    });
}

#[test]
fn t22_a_column_is_widened_everywhere_or_not_at_all() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().partition_wait(Duration::from_secs(3)).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT, v INT) PARTITION BY (bucket(3, k))").await?;
        client.update("INSERT INTO t SELECT value, 1 FROM range(0, 30)").await?;
        let (widen, wide) = ("ALTER TABLE t ALTER COLUMN v TYPE BIGINT", "INSERT INTO t VALUES (1, 5000000000)");
        cluster.stop_executor(1).await?;
        refused(&client, widen, ErrorKind::Unavailable, "is down").await?;
        ensure!(client.update(wide).await.is_err());
        cluster.start_executor(1)?;
        cluster.wait_ready().await?;
        ensure!(client.update(wide).await.is_err(), "a value is never narrowed");
        client.update(widen).await?;
        client.update(wide).await?;
        ensure!(texts(&client.query("SELECT sum(v) FROM t").await?)? == ["5000000030"]);
        cluster.stop().await
    });
}

#[test]
fn t16_a_table_without_rows_is_written_snapshot_and_restored() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).start().await?;
        let client = cluster.client(0)?;
        client
            .update(&format!(
                "CREATE TABLE t (s STRUCT<a BIGINT>) WITH (snapshots_location = 'file://{}')",
                store.path().display()
            ))
            .await?;
        let nothing = client.query("SELECT * FROM t").await?;
        ensure!(client.append("t", RecordBatch::new_empty(nothing.schema)).await? == 0);
        ensure!(client.update("INSERT OVERWRITE t SELECT * FROM t").await? == 0);
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 0);
        cluster.kill_executor(0)?;
        fs::remove_dir_all(cluster.executor_dir(0).join("partitions"))?;
        cluster.start_executor(0)?;
        ensure!(client.query("SELECT * FROM t").await?.rows() == 0);
        ensure!(client.update("INSERT INTO t SELECT named_struct('a', 1)").await? == 1);
        cluster.stop().await
    });
}

#[test]
fn skipped_zones_cached_segments_and_superseded_rows_are_counted() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT) WITH (sort_columns = 'k', cayenne_scan_concurrency = 'off')").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 81920)").await?;
        client.update("OPTIMIZE TABLE t").await?;
        let sql = "SELECT count(*) FROM t WHERE k BETWEEN 8000 AND 8999";
        ensure!(texts(&client.query(sql).await?)? == ["1000"]);
        let plan = texts(&client.query(&format!("EXPLAIN ANALYZE {sql}")).await?)?.concat();
        ensure!(plan.contains("zones_total=10") && plan.contains("zones_pruned=8"), "{plan}");

        client.update("CREATE TABLE u (k BIGINT PRIMARY KEY) WITH (on_conflict = 'replace')").await?;
        client.update("INSERT INTO u VALUES (1), (1), (2), (1)").await?;
        // A small insert is answered before its owner publishes it.
        wait_until("two superseded rows are counted", Duration::from_secs(30), || async {
            Ok(((cluster.metric("dataset_acceleration_rows_superseded").await? - 2.0).abs() < 0.5).then_some(()))
        })
        .await?;
        wait_until("the cache is in the metrics", Duration::from_secs(30), || async {
            let footers = cluster.metric("cayenne_memory_account_bytes{kind=\"footer_cache\"}").await?;
            Ok((footers > 0.0 && cluster.metric("cayenne_segment_cache_reads_total").await? > 0.0).then_some(()))
        })
        .await?;
        cluster.stop().await
    });
}
