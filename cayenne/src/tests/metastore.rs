//! SQLite's settings and log under an open partition.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch, StringViewArray};
use arrow::datatypes::{DataType, Field, Schema};

use crate::format::layout;
use crate::{MetastoreTuning, Partition, PartitionIdentity, PartitionOptions, Tuning, WriteMode, WriteOptions};

#[tokio::test]
async fn a_small_commit_writes_few_pages() {
    const COMMITS: u64 = 40;
    const LOG_BYTES_PER_PAGE: u64 = 24 + 4096;
    let columns: [(&str, ArrayRef); 3] = [
        ("a", Arc::new(Int32Array::from_iter_values(0..16))),
        ("b", Arc::new(Int64Array::from_iter_values(0..16))),
        ("c", Arc::new(StringViewArray::from(vec!["a short text"; 16]))),
    ];
    let (rows, dir) = (RecordBatch::try_from_iter(columns).unwrap(), tempfile::tempdir().unwrap());
    let identity = PartitionIdentity { table: "t".into(), partition: "p".into(), partition_id: 1 };
    let partition = Partition::create(dir.path(), identity, rows.schema(), PartitionOptions::default()).unwrap();
    for version in 1..=COMMITS {
        let (id, options) = (uuid::Uuid::now_v7(), WriteOptions { tail_bytes: 1 << 20, ..WriteOptions::default() });
        let mut writer = partition.begin_new_write(id, WriteMode::Append, options).unwrap();
        writer.write(rows.clone()).await.unwrap();
        writer.finish().await.unwrap();
        partition.publish(id, version).await.unwrap();
    }
    let pages = std::fs::metadata(dir.path().join(layout::METASTORE_LOG)).unwrap().len() / LOG_BYTES_PER_PAGE;
    assert!(pages <= 17 * COMMITS, "{pages} pages");
}

#[tokio::test]
async fn the_bounds_of_a_write_of_one_file_are_stored_once() {
    let column = |number: i64| (format!("c{number}"), Arc::new(Int64Array::from(vec![number, 100])) as ArrayRef);
    let (rows, dir) = (RecordBatch::try_from_iter((0..8).map(column)).unwrap(), tempfile::tempdir().unwrap());
    let identity = PartitionIdentity { table: "t".into(), partition: "p".into(), partition_id: 1 };
    let partition = Partition::create(dir.path(), identity, rows.schema(), PartitionOptions::default()).unwrap();
    let id = uuid::Uuid::now_v7();
    let mut writer = partition.begin_write(id, WriteMode::Append).await.unwrap();
    writer.write(rows).await.unwrap();
    writer.finish().await.unwrap();
    let staged = partition.staged_write(id);
    partition.close();

    let partition = Partition::open(dir.path(), PartitionOptions::default()).unwrap();
    assert!(staged.is_some() && partition.staged_write(id) == staged);
    partition.publish(id, 1).await.unwrap();
    let manifest = partition.pin(None).unwrap().export().await.unwrap();
    assert_eq!(manifest.write.as_ref().unwrap().statistics.0, manifest.files[0].statistics.0);
    let (metastore, sql) = (partition.inner.metastore.lock(), "SELECT length(column_stats) FROM writes");
    let stored: i64 = metastore.connection().unwrap().query_row(sql, [], |row| row.get(0)).unwrap();
    assert!(stored < 500, "{stored} bytes");
}

#[tokio::test]
async fn expired_rows_leave_the_metastore_and_its_log() {
    const SECRET: &str = "mr-erased";
    // A single value is also the least and the greatest in the statistics of its write.
    let rows = |name: &str| {
        let names: ArrayRef = Arc::new(StringViewArray::from(vec![name]));
        RecordBatch::try_from_iter([("name", names)]).unwrap()
    };
    let dir = tempfile::tempdir().unwrap();
    let identity = PartitionIdentity { table: "t".into(), partition: "p".into(), partition_id: 1 };
    let partition = Partition::create(dir.path(), identity, rows("").schema(), PartitionOptions::default()).unwrap();
    let first = uuid::Uuid::now_v7();
    for (version, id, name) in [(1, first, SECRET), (2, uuid::Uuid::now_v7(), "kept")] {
        let options = WriteOptions { tail_bytes: 1 << 20, ..WriteOptions::default() };
        let mut writer = partition.begin_new_write(id, WriteMode::Overwrite, options).unwrap();
        writer.write(rows(name)).await.unwrap();
        writer.finish().await.unwrap();
        partition.publish(id, version).await.unwrap();
    }
    let is_stored = || {
        let files =
            [layout::METASTORE, layout::METASTORE_LOG].map(|name| std::fs::read(dir.path().join(name)).unwrap());
        files.concat().windows(SECRET.len()).any(|bytes| bytes == SECRET.as_bytes())
    };
    assert!(is_stored());
    partition.collect_garbage(SystemTime::now() + Duration::from_secs(3600)).await.unwrap();
    assert!(!is_stored());
    let repeated = partition.begin_write(first, WriteMode::Overwrite).await;
    assert!(matches!(repeated, Err(crate::Error::WriteSealed { published: Some(1), .. })));
}

#[tokio::test]
async fn settings_are_in_force_and_the_log_is_drained_beside_commits() {
    let dir = tempfile::tempdir().unwrap();
    let identity = PartitionIdentity { table: "t".into(), partition: "p".into(), partition_id: 1 };
    let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
    let partition = Partition::create(dir.path(), identity, schema, PartitionOptions::default()).unwrap();
    let tune = |metastore| partition.tune(Tuning { metastore, ..partition.tuning().as_ref().clone() }).unwrap();
    let write = async || partition.begin_write(uuid::Uuid::new_v4(), WriteMode::Append).await?.finish().await;
    let content = |name| std::fs::read(dir.path().join(name)).unwrap();
    let tuning = MetastoreTuning {
        cache_bytes: 5 << 20,
        mmap_bytes: 1 << 20,
        busy_timeout: Duration::from_millis(20),
        checkpoint_pages: 0,
        ..MetastoreTuning::default()
    };
    tune(tuning);
    write().await.unwrap();
    let before = content(layout::METASTORE);
    partition.collect_garbage(SystemTime::now()).await.unwrap();
    assert!(content(layout::METASTORE) != before && !content(layout::METASTORE_LOG).is_empty());
    tune(MetastoreTuning { truncate_bytes: 1, ..tuning });
    partition.collect_garbage(SystemTime::now()).await.unwrap();
    assert!(content(layout::METASTORE_LOG).is_empty());

    let setting = |name| -> i64 {
        partition.inner.metastore.lock().connection().unwrap().pragma_query_value(None, name, |row| row.get(0)).unwrap()
    };
    assert_eq!(["cache_size", "mmap_size", "busy_timeout", "wal_autocheckpoint"].map(setting), [-5120, 1 << 20, 20, 0]);
    let other = rusqlite::Connection::open(dir.path().join(layout::METASTORE)).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    assert!(write().await.unwrap_err().to_string().contains("locked"));
}
