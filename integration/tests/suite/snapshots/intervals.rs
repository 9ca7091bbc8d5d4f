//! `INTERVAL` columns keep their values in data files, exports and snapshots.
use std::{fs, path::Path, sync::Arc};

use ancho_integration::{cluster::processes::ProcessBuilder, run, turns};
use arrow::{
    array::{ArrayRef, AsArray, DurationSecondArray, Int32Array, RecordBatch},
    datatypes::{Int32Type, IntervalMonthDayNano, IntervalMonthDayNanoType},
};
use cayenne::{CayenneTable, Partition, PartitionOptions};
use datafusion::prelude::SessionContext;

use super::{PATIENCE, fails, files, wipe};
use crate::scripts::{script, text};

/// Checks rows that `fixtures/intervals/rows.sql` wrote, and counts them.
fn checked_rows(batches: &[RecordBatch]) -> usize {
    for batch in batches {
        let intervals = |column| batch.column(column).as_primitive::<IntervalMonthDayNanoType>().iter();
        let keys = batch.column(0).as_primitive::<Int32Type>().values();
        for (&k, found) in keys.iter().zip(intervals(1).zip(intervals(2))) {
            let took = (k % 7 != 3).then(|| IntervalMonthDayNano::new(k, -2 * k, i64::from(k) * 500_000_001));
            assert_eq!(found, (took, Some(IntervalMonthDayNano::new(0, 1, 0))), "{k}");
        }
    }
    batches.iter().map(RecordBatch::num_rows).sum()
}

#[test]
fn intervals_survive_a_restart_compaction_a_restore_and_exports() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        fs::create_dir(folder.path().join("files"))?;
        let dir = folder.path().display().to_string();
        let builder = ProcessBuilder::default().schedulers(1).executors(1).partition_wait(PATIENCE);
        let mut cluster = builder.scheduler_flags(&format!("--local-files {dir}/files")).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: file://{dir}/store/\n")).await?;
        script(&client, include_str!("../../../fixtures/intervals/rows.sql")).await?;
        cluster.kill_executor(0)?;
        cluster.start_executor(0)?;
        cluster.wait_executors_ready().await?;
        assert_eq!(checked_rows(&client.query("SELECT * FROM laps").await?.batches), 9010);
        let changes = "DELETE FROM laps WHERE k = 100; ALTER TABLE laps RENAME COLUMN took TO i; OPTIMIZE TABLE laps;
            ANALYZE laps; CREATE SNAPSHOT OF laps";
        script(&client, changes).await?;
        wipe(&mut cluster, 0).await?;
        for (filter, rows) in [("true", 9009), ("k = 8999", 1), ("i IS NULL", 1286), ("i < INTERVAL '57 days'", 13)] {
            let answer = client.query(&format!("SELECT * FROM laps WHERE {filter}")).await?;
            assert_eq!(checked_rows(&answer.batches), rows, "{filter}");
        }
        let definition = text(&client, "SHOW CREATE TABLE laps").await?;
        assert!(definition.contains(" INTERVAL,"), "{definition}");

        client.update("CREATE TABLE copied (k INT, i INTERVAL, pause INTERVAL)").await?;
        for format in ["csv", "jsonl", "parquet"] {
            let file = format!("'{dir}/files/laps.{format}'");
            script(&client, &format!("COPY (SELECT * FROM laps WHERE k < 10) TO {file}; COPY copied FROM {file}"))
                .await?;
        }
        assert_eq!(checked_rows(&client.query("SELECT * FROM copied").await?.batches), 60);
        let columns: [(&str, ArrayRef); 2] =
            [("k", Arc::new(Int32Array::from(vec![77]))), ("i", Arc::new(DurationSecondArray::from(vec![90])))];
        client.append("copied", RecordBatch::try_from_iter(columns)?).await?;
        assert_eq!(text(&client, "SELECT k FROM copied WHERE i = INTERVAL '90 seconds'").await?, "77");

        for sql in [
            "CREATE TABLE x (i INTERVAL PRIMARY KEY)",
            "CREATE TABLE x (i INTERVAL UNIQUE)",
            "CREATE TABLE x (i INTERVAL) PARTITION BY (i)",
            "CREATE TABLE x (i INTERVAL) CLUSTER BY (i)",
            "CREATE TABLE x (i INTERVAL) WITH (sort_columns = 'i')",
            "ALTER TABLE laps SET (indexes = 'i')",
        ] {
            fails(client.update(sql).await, "Interval")?;
        }
        cluster.stop().await
    });
}

#[test]
fn a_stored_partition_gives_its_intervals() {
    run(async {
        let (fixture, dir) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/intervals"), tempfile::tempdir()?);
        fs::create_dir(dir.path().join("files"))?;
        for name in files(&fixture)?.into_keys() {
            fs::copy(fixture.join(&name), dir.path().join(&name))?;
        }
        let table = CayenneTable::try_new(vec![Partition::open(dir.path(), PartitionOptions::default())?])?;
        assert_eq!(checked_rows(&SessionContext::new().read_table(Arc::new(table))?.collect().await?), 9010);
        Ok(())
    });
}
