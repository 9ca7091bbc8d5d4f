//! Small writes without files of their own, and the cache that they and other reads come from.
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringViewArray, StructArray};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Field};
use cayenne::{InstallOptions, Partition, PartitionOptions, ReadCache, WriteMode};

use crate::harness::*;

async fn append(partition: &Partition, from: i64, to: i64) {
    let batches = [numbers(from, from + 1), numbers(from + 1, to)];
    let staged = stage_with(partition, WriteMode::Append, &batches, 4096).await.unwrap();
    partition.publish(staged, partition.version() + 1).await.unwrap();
}

fn cached(bytes: u64) -> PartitionOptions {
    PartitionOptions { cache: ReadCache::new(1 << 20).with_segments(bytes), ..PartitionOptions::default() }
}

#[tokio::test]
async fn the_tail_has_no_files_and_loses_nothing() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let partition = create(dir.path(), numbers_schema());
    append(&partition, 0, 5).await;
    append(&partition, 5, 10).await;
    delete(&partition, |id| id == 0).await;
    assert!(data_files(dir.path()).is_empty());
    append(&partition, 10, 2_000).await;
    assert!(!data_files(dir.path()).is_empty(), "what outgrows the tail gets a file");
    drop(partition);

    let all: Vec<i64> = (1..2_000).collect();
    let partition = Partition::open(dir.path(), cached(0)).unwrap();
    assert_eq!(ids(&partition, None).await, all);
    let pin = partition.pin(None).unwrap();
    let manifest = pin.export().await.unwrap();
    let copy = Partition::install(other.path(), &manifest, Arc::new(pin), cached(0), &InstallOptions::default()).await;
    assert_eq!(ids(&copy.unwrap(), None).await, all);

    rewrite_all(&partition).await.unwrap();
    partition.collect_garbage(std::time::SystemTime::now() + std::time::Duration::from_secs(3600)).await.unwrap();
    assert_eq!(ids(&partition, None).await, all);
    let metastore = rusqlite::Connection::open(dir.path().join("partition.db")).unwrap();
    assert_eq!(metastore.query_row("SELECT count(*) FROM tail", [], |row| row.get::<_, i64>(0)).unwrap(), 0);
}

#[tokio::test]
async fn nested_strings_are_stored_without_their_unused_buffers() {
    let (views, mut buffers, nulls) = StringViewArray::from(vec!["too long to be inlined", "a"]).into_parts();
    buffers = buffers.iter().cloned().chain(std::iter::repeat_n(Buffer::from(b"unused"), 70_000)).collect();
    let texts: ArrayRef = Arc::new(StringViewArray::new(views, buffers, nulls));
    let structs = StructArray::from(vec![(Arc::new(Field::new("s", DataType::Utf8View, true)), texts)]);
    let rows = [RecordBatch::try_from_iter([("st", Arc::new(structs) as ArrayRef)]).unwrap()];
    for tail_bytes in [4096, 0] {
        let dir = tempfile::tempdir().unwrap();
        let partition = create(dir.path(), rows[0].schema());
        let staged = stage_with(&partition, WriteMode::Append, &rows, tail_bytes).await.unwrap();
        partition.publish(staged, 1).await.unwrap();
        assert_eq!(read_version(&partition, None).await[0].column(0), rows[0].column(0));
        assert!(partition.pin(None).unwrap().summary().bytes < 20_000);
    }
}

#[tokio::test]
async fn a_damaged_tail_is_named() {
    let dir = tempfile::tempdir().unwrap();
    append(&create(dir.path(), numbers_schema()), 0, 5).await;
    let metastore = rusqlite::Connection::open(dir.path().join("partition.db")).unwrap();
    metastore.execute("UPDATE tail SET content = zeroblob(length(content))", []).unwrap();
    let partition = Partition::open(dir.path(), cached(0)).unwrap();
    let plan = cayenne::scan(&[partition.pin(None).unwrap()], &cayenne::ScanRequest::default()).unwrap();
    let failure = datafusion::physical_plan::collect(plan, Arc::default()).await.unwrap_err().to_string();
    assert!(failure.contains(".vortex") && failure.contains("SHA-256"), "{failure}");
    assert!(partition.damage().is_some());
    assert_eq!(partition.verify().await.unwrap().damaged.len(), 1);
}

#[tokio::test]
async fn segments_are_read_once_and_kept_within_their_bound() {
    let dir = tempfile::tempdir().unwrap();
    append(&create(dir.path(), numbers_schema()), 0, 20_000).await;
    for bound in [0, 4096, 64 << 20] {
        let options = cached(bound);
        let partition = Partition::open_read_only(dir.path(), options.clone()).unwrap();
        for _ in 0..3 {
            assert_eq!(ids(&partition, None).await.len(), 20_000);
        }
        let stats = options.cache.segment_stats().await;
        assert!(stats.bytes <= bound && stats.misses > 0, "{stats:?}");
        assert!(bound == 4096 || (stats.hits > 0) == (bound > 0), "{stats:?}");
    }
}
