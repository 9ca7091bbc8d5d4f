//! The sketches and samples that files keep for the optimizer.

use std::path::Path;
use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use cayenne::{Partition, PartitionOptions, StatisticsRequest, WriteMode};
use rusqlite::Connection;
use tempfile::TempDir;

use crate::harness::*;

/// Checks the distinct count of the IDs and the size of a 2 % sample. Returns the rows read, and the sampled IDs.
async fn check(partition: &Partition, distinct: f64) -> (u64, Vec<i64>) {
    let request = StatisticsRequest { counted: vec![0], sampled: vec![0, 1], rate: 0.02 };
    let pin = partition.pin(None).unwrap();
    let found = pin.statistics(&request, &Arc::default()).await.unwrap();
    let estimate = found.sketches[0].estimate();
    assert!((0.97..1.03).contains(&(estimate / distinct)), "{estimate} for {distinct}");
    let mut ids = Vec::new();
    for piece in &found.sample {
        for (id, name) in piece[0].as_primitive::<Int64Type>().values().iter().zip(piece[1].as_string::<i32>()) {
            assert_eq!(name.map(str::to_owned), (id % 7 != 0).then(|| format!("name of number {id}")));
            ids.push(*id);
        }
    }
    let rows: u64 = pin.data_files().iter().map(|file| file.rows).sum();
    assert!((0.015..0.025).contains(&(ids.len() as f64 / rows as f64)), "{} of {rows}", ids.len());
    (found.rows_read, ids)
}

async fn analyze(partition: &Partition) -> u64 {
    partition.pin(None).unwrap().analyze(&Arc::default()).await.unwrap()
}

fn metastore(dir: &Path) -> Connection {
    Connection::open(dir.join("partition.db")).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statistics_outlive_a_restart_and_only_files_without_them_are_read() {
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), numbers_schema());
    put(&partition, WriteMode::Append, &[numbers(0, 15_000), numbers(15_000, 40_000)]).await;
    partition.close();
    let partition = Partition::open(dir.path(), PartitionOptions::default()).unwrap();
    assert_eq!((check(&partition, 40_000.0).await.0, analyze(&partition).await), (0, 0));

    assert_eq!(delete(&partition, |id| id % 10 == 3).await, 4000);
    for damage in ["UPDATE file_statistics SET content = x'00'", "DROP TABLE file_statistics"] {
        metastore(dir.path()).execute_batch(damage).unwrap();
        assert_eq!(check(&partition, 36_000.0).await.0, 72_000, "{damage}");
        assert_eq!(analyze(&partition).await, 1);
        let (read, ids) = check(&partition, 40_000.0).await;
        assert!(read == 0 && ids.iter().all(|id| id % 10 != 3), "{damage}: {read} rows read");
    }

    rewrite_all(&partition).await.unwrap();
    put(&partition, WriteMode::Append, &[numbers(40_000, 42_000)]).await;
    assert_eq!(check(&partition, 38_000.0).await.0, 4000, "the small file is read for sketch and sample");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statistics_go_with_their_file() {
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), numbers_schema());
    let write = stage(&partition, WriteMode::Append, &[numbers(0, 33_000)]).await.unwrap();
    let entries = || -> i64 {
        metastore(dir.path()).query_row("SELECT count(*) FROM file_statistics", [], |row| row.get(0)).unwrap()
    };
    assert_eq!(entries(), 5);
    partition.discard(write).await.unwrap();
    assert_eq!(entries(), 0);
}
