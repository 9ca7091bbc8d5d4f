//! Keyless tables get more partitions, and reach more executors, without a copy of their rows.
use std::{collections::BTreeSet, ops::Range, sync::Arc};

use ancho_core::error::ErrorKind;
use ancho_integration::{run, turns};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use futures::stream;

use super::{snapshots::SUMS, *};

/// Even small writes make files.
const CREATE: &str = "CREATE TABLE t (k BIGINT) WITH (cayenne_tail_max_bytes = 0, undo_retention = '1h')";
const FILL: &str = "INSERT INTO t SELECT * FROM range(0, 900)";
const RELAYOUTS: &str = "SELECT count(*) FROM system.relayouts";
const FIRST_ROWS: &str = "SELECT rows FROM system.partitions WHERE table_name = 't' ORDER BY partition_id LIMIT 1";

/// The names of the data files on all executors. A move keeps them.
fn data_files(cluster: &Cluster) -> anyhow::Result<BTreeSet<String>> {
    let paths = crate::snapshots::files(cluster.dir())?.into_keys().filter(|path| path.ends_with(".vortex"));
    Ok(paths.filter_map(|path| Some(path.rsplit_once('/')?.1.to_owned())).collect())
}

async fn ingest(client: &Client, keys: Range<i64>, batch_rows: i64) -> anyhow::Result<()> {
    let batch = |first: i64| {
        let column = Int64Array::from_iter_values(first..keys.end.min(first + batch_rows));
        RecordBatch::try_from_iter([("k", Arc::new(column) as ArrayRef)])
    };
    let batches: Vec<_> = keys.clone().step_by(batch_rows as usize).map(batch).collect::<Result<_, _>>()?;
    client.append_stream("t", stream::iter(batches)).await?;
    Ok(())
}

async fn look_up(client: &Client, k: i64) -> anyhow::Result<()> {
    expect(client, &format!("SELECT k FROM t WHERE k = {k}"), &k.to_string()).await
}

/// Inserts 300 keys in small statements, and finds the rows of each.
async fn insert_300(client: &Client, first: i64) -> anyhow::Result<()> {
    for k in (first..first + 300).step_by(10) {
        let values: Vec<String> = (k..k + 10).map(|k| format!("({k})")).collect();
        execute(client, &format!("INSERT INTO t VALUES {}", values.join(", "))).await?;
        look_up(client, k).await?;
    }
    Ok(())
}

/// The table has each key below `end` once.
async fn has_keys(client: &Client, end: i64) -> anyhow::Result<()> {
    expect(client, "SELECT count(*), count(DISTINCT k), min(k), max(k) + 1 FROM t", &format!("{end} {end} 0 {end}"))
        .await
}

#[test]
fn executors_that_join_get_whole_partitions_of_an_import() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client) = start(2).await?;
        execute(&client, CREATE).await?;
        // Two partitions could take nearly all of it.
        ingest(&client, 0..2200, 1100).await?;
        let sizes = "SELECT min(rows), max(rows) FROM system.partitions WHERE table_name = 't'";
        expect(&client, sizes, "64 264").await?;
        expect(&client, &balance("t"), "2 true").await?;
        let files = data_files(&cluster)?;
        ensure!(files.len() == 22, "{files:?}");

        cluster.add_executor().await?;
        cluster.add_executor().await?;
        let held = "SELECT count(*) FROM system.partitions WHERE table_name = 't' GROUP BY owners";
        eventually(&client, held, "4; 4; 4; 4").await?;
        has_keys(&client, 2200).await?;
        let same_files = || async { Ok((data_files(&cluster)? == files).then_some(())) };
        wait_until("the files of the import, and no others", TIMEOUT, same_files).await?;
        expect(&client, &about("t", "partitions, version"), "16 1").await?;
        expect(&client, RELAYOUTS, "0").await?;
        cluster.stop().await
    });
}

#[test]
fn a_table_grows_beside_writers_and_keeps_its_file_and_its_history() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(2).await?;
        execute(&client, &format!("{CREATE}; CREATE INDEX ON t (k); {FILL}")).await?;
        let files = data_files(&cluster)?;
        // The plan is cached while the table has one partition.
        for k in 0..3 {
            look_up(&client, k).await?;
        }
        let open = client.begin().await?;
        execute(&open, "INSERT INTO t VALUES (1500)").await?;

        let partitions = about("t", "partitions");
        tokio::try_join!(insert_300(&client, 900), insert_300(&client, 1200), eventually(&client, &partitions, "16"))?;
        execute(&open, "INSERT INTO t VALUES (1501)").await?;
        open.commit().await?;

        let commits = "SELECT sum(version) FROM system.partitions WHERE table_name = 't'";
        let (first, before) = (text(&client, FIRST_ROWS).await?, text(&client, commits).await?.parse::<u64>()?);
        for k in 1502..1510 {
            execute(&client, &format!("INSERT INTO t VALUES ({k})")).await?;
            look_up(&client, k).await?;
        }
        expect(&client, commits, &(before + 8).to_string()).await?;
        expect(&client, FIRST_ROWS, &first).await?;
        has_keys(&client, 1510).await?;
        ensure!(!files.is_empty() && data_files(&cluster)?.is_superset(&files));
        expect(&client, RELAYOUTS, "0").await?;

        expect(&client, &format!("{SUMS} FOR VERSION AS OF 1"), "900 404550").await?;
        execute(&client, "UPDATE t SET k = 1509 - k; DROP TABLE t; UNDROP TABLE t").await?;
        has_keys(&client, 1510).await?;
        execute(&client, "RESTORE TABLE t TO VERSION 1").await?;
        has_keys(&client, 900).await?;
        cluster.stop().await
    });
}

#[test]
fn a_large_write_adds_partitions_before_it_fills_the_first() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(2).await?;
        let create = format!("CREATE OR REPLACE TABLE t (k BIGINT) WITH (replicas = 2); {FILL}");
        let insert = "INSERT INTO t SELECT * FROM range(900, 9000)";
        for sql in [Some(insert), Some("INSERT OVERWRITE t SELECT * FROM range(0, 9000)"), None] {
            execute(&client, &create).await?;
            match sql {
                Some(sql) => execute(&client, sql).await?,
                None => ingest(&client, 900..9000, 50).await?,
            }
            let sizes =
                "SELECT count(*), max(rows) < 2500, min(replicas) FROM system.partitions WHERE table_name = 't'";
            expect(&client, sizes, "16 true 2").await?;
            has_keys(&client, 9000).await?;
            expect(&client, RELAYOUTS, "0").await?;
        }
        cluster.stop().await
    });
}

#[test]
fn a_transaction_conflicts_with_rows_in_partitions_that_it_did_not_know() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        execute(&client, &format!("{CREATE}; {FILL}; CREATE TABLE u (n BIGINT)")).await?;
        let open = client.begin().await?;
        execute(&open, "INSERT INTO u SELECT count(*) FROM t WHERE k >= 900").await?;
        execute(&client, "INSERT INTO t SELECT * FROM range(900, 1200)").await?;
        expect(&client, FIRST_ROWS, "900").await?;
        has_keys(&open, 900).await?;
        let outcome = open.commit().await;
        ensure!(outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::Conflict), "{outcome:?}");
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::cluster::processes::ProcessBuilder;

    use super::*;
    use crate::disaster::{back_up, lose_schedulers, restore, wait_for_advice};

    #[test]
    fn a_cluster_restore_finds_the_partitions_that_came_after_its_backup() {
        run(async {
            let _turn = turns::shared().await?;
            let builder = ProcessBuilder::default().schedulers(1).executors(2);
            let mut cluster = builder.scheduler_flags("--spread-rows 1000").start().await?;
            execute(&cluster.client(0)?, &format!("{CREATE}; {FILL}")).await?;
            back_up(&mut cluster).await?;
            let script = "INSERT INTO t SELECT * FROM range(900, 3000);
                          CREATE TABLE u AS SELECT * FROM range(0, 900); INSERT INTO u SELECT * FROM range(900, 3000)";
            execute(&cluster.client(0)?, script).await?;
            lose_schedulers(&mut cluster, true).await?;
            let client = cluster.client(0)?;
            wait_for_advice(&client).await?;
            let (restored, report) = restore(&cluster, "").await?;
            ensure!(restored, "{report}");
            execute(&client, "INSERT INTO t VALUES (3000)").await?;
            has_keys(&client, 3001).await?;
            expect(&client, "SELECT count(DISTINCT value) FROM u", "3000").await?;
            expect(&client, "SELECT partitions, rows FROM system.tables", "16 3000; 16 3001").await?;
            cluster.stop().await
        });
    }
}
