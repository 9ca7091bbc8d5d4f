//! The encoding of appends, and the shrinking of the metastore.

use std::path::Path;
use std::time::{Duration, SystemTime};

use cayenne::{CompactionResources, DeltaEncoding, Partition, PartitionOptions, Vacuum, WriteMode, WriteOptions};
use rusqlite::Connection;
use tempfile::TempDir;
use uuid::Uuid;

use crate::harness::*;

#[tokio::test]
async fn the_delta_encoding_applies_to_new_appends_only() {
    const ROWS: i64 = 3_000;
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), numbers_schema());
    // The bytes that the last write has added.
    let write = async |mode, encoding| {
        partition.set_delta_encoding(encoding);
        let before = if mode == WriteMode::Append { partition.summary().bytes } else { 0 };
        put(&partition, mode, &[numbers(0, ROWS)]).await;
        partition.summary().bytes - before
    };
    let whole = write(WriteMode::Overwrite, DeltaEncoding::Plain).await;
    let plain = write(WriteMode::Append, DeltaEncoding::Plain).await;
    let light = write(WriteMode::Append, DeltaEncoding::Light).await;
    let full = write(WriteMode::Append, DeltaEncoding::Full).await;
    let is_compressed = [light, full, whole].iter().all(|bytes| 3 * bytes < plain);
    assert!(is_compressed && light != full, "{plain} {light} {full}, and {whole} for an overwrite");
    let expected: Vec<i64> = (0..ROWS).flat_map(|id| [id; 4]).collect();
    assert_eq!(ids(&partition, None).await, expected);

    partition.set_delta_encoding(DeltaEncoding::Plain);
    partition.compact_all(&CompactionResources::new(64 << 20, None).unwrap()).await.unwrap();
    assert!(partition.summary().bytes < 2 * plain, "compaction wrote {} bytes", partition.summary().bytes);
    assert_eq!(ids(&partition, None).await, expected);
}

fn pragma(dir: &Path, name: &str) -> i64 {
    Connection::open(dir.join("partition.db")).unwrap().pragma_query_value(None, name, |row| row.get(0)).unwrap()
}

/// Passes about 100 pages through the tail, and collects them.
async fn churn(partition: &Partition) {
    for _ in 0..8 {
        let (id, options) = (Uuid::new_v4(), WriteOptions { tail_bytes: 256 << 10, ..WriteOptions::default() });
        let mut writer = partition.begin_write_with(id, WriteMode::Append, options).await.unwrap();
        writer.write(numbers(0, 1_200)).await.unwrap();
        writer.finish().await.unwrap();
        partition.publish(id, partition.version() + 1).await.unwrap();
    }
    put(partition, WriteMode::Overwrite, &[numbers(0, 10)]).await;
    collect(partition).await;
}

async fn collect(partition: &Partition) {
    partition.collect_garbage(SystemTime::now() + Duration::from_secs(3_600)).await.unwrap();
}

#[tokio::test]
async fn free_pages_of_the_metastore_are_given_back_as_set() {
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), numbers_schema());
    let free = || pragma(dir.path(), "freelist_count");
    partition.set_vacuum(Vacuum::Off);
    churn(&partition).await;
    let (unused, pages) = (free(), pragma(dir.path(), "page_count"));
    assert!(unused > 20, "{unused} free pages");
    for (vacuum, left) in
        [(Vacuum::Incremental(0), unused), (Vacuum::Incremental(5), unused - 5), (Vacuum::default(), 0)]
    {
        partition.set_vacuum(vacuum);
        collect(&partition).await;
        assert_eq!(free(), left, "{vacuum:?}");
    }
    assert!(pragma(dir.path(), "page_count") <= pages - unused);

    partition.set_vacuum(Vacuum::Full);
    collect(&partition).await;
    churn(&partition).await;
    assert_eq!((pragma(dir.path(), "auto_vacuum"), free()), (1, 0));
    drop(partition);
    let partition = Partition::open(dir.path(), PartitionOptions::default()).unwrap();
    assert_eq!(ids(&partition, None).await, Vec::from_iter(0..10));
}

#[tokio::test]
async fn a_metastore_of_the_first_release_shrinks_once_it_is_converted() {
    let dir = TempDir::new().unwrap();
    drop(create(dir.path(), numbers_schema()));
    for (mode, shrinks) in [("NONE", false), ("INCREMENTAL", true)] {
        let database = Connection::open(dir.path().join("partition.db")).unwrap();
        database.execute_batch(&format!("PRAGMA auto_vacuum = {mode}; VACUUM")).unwrap();
        drop(database);
        let partition = Partition::open(dir.path(), PartitionOptions::default()).unwrap();
        churn(&partition).await;
        assert_eq!(pragma(dir.path(), "freelist_count") == 0, shrinks, "{mode}");
        assert_eq!(ids(&partition, None).await, Vec::from_iter(0..10));
        partition.close();
    }
}
