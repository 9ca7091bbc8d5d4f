//! Open files and scans are charged what they hold.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringViewArray};
use cayenne::{CompactionOptions, CompactionResources, Partition, PartitionOptions, ScanRequest, WriteMode, scan};
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryPool};
use futures::TryStreamExt;
use tempfile::TempDir;

use crate::harness::*;

#[tokio::test]
async fn a_file_ends_when_the_pool_has_no_room_for_its_rows() {
    let batches: Vec<_> = (0..4).map(|n| numbers(n * 40_000, (n + 1) * 40_000)).collect();
    for (bytes, one_file) in [(2 << 20, false), (12 << 20, true)] {
        let dir = TempDir::new().unwrap();
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        let options = PartitionOptions { memory_pool: Some(Arc::clone(&pool)), ..PartitionOptions::default() };
        let partition = Partition::create(dir.path(), identity(), numbers_schema(), options).unwrap();
        put(&partition, WriteMode::Append, &batches).await;
        assert_eq!((partition.summary().files == 1, partition.summary().rows, pool.reserved()), (one_file, 160_000, 0));
    }
}

#[tokio::test]
async fn a_zone_of_long_values_is_charged_and_leaves_most_of_the_pool() {
    let batch = |first: usize| {
        let values = StringViewArray::from_iter_values((first..first + 50).map(|n| format!("{n:020000}")));
        RecordBatch::try_from_iter([("v", Arc::new(values) as ArrayRef)]).unwrap()
    };
    let batches: Vec<_> = (0..12).map(|n| batch(n * 50)).collect();
    // Each batch has 1 MB, which counts twice.
    for (bytes, files) in [(28 << 20, 3), (128 << 20, 1)] {
        let dir = TempDir::new().unwrap();
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        let options = PartitionOptions { memory_pool: Some(Arc::clone(&pool)), ..PartitionOptions::default() };
        let partition = Partition::create(dir.path(), identity(), batches[0].schema(), options).unwrap();
        put(&partition, WriteMode::Append, &batches).await;
        assert_eq!((partition.summary().files, partition.summary().rows, pool.reserved()), (files, 600, 0));
    }

    let (dir, resources) = (TempDir::new().unwrap(), CompactionResources::new(64 << 20, None).unwrap());
    let options = PartitionOptions {
        memory_pool: Some(Arc::new(GreedyMemoryPool::new(28 << 20))),
        compaction: CompactionOptions { trigger_files: 2, ..CompactionOptions::default() },
        ..PartitionOptions::default()
    };
    let partition = Partition::create(dir.path(), identity(), batches[0].schema(), options).unwrap();
    for batch in batches.chunks(1) {
        put(&partition, WriteMode::Append, batch).await;
    }
    assert!(partition.compact(&resources).await.unwrap().passes > 0);
    assert!((2..=4).contains(&partition.summary().files), "{:?}", partition.summary().files);
    assert_eq!((partition.compact(&resources).await.unwrap().passes, partition.summary().rows), (0, 600));
}

#[tokio::test]
async fn decoded_rows_are_charged_while_a_file_is_read() {
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), numbers_schema());
    put(&partition, WriteMode::Append, &[numbers(0, 10_000)]).await;
    let read = |bytes| {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        let request = ScanRequest { memory_pool: Some(Arc::clone(&pool)), ..ScanRequest::default() };
        (scan(&[partition.pin(None).unwrap()], &request).unwrap().execute(0, Arc::default()).unwrap(), pool)
    };
    let (mut rows, pool) = read(8 << 20);
    // As a sort does, which spills only when it gets more rows.
    let all = MemoryConsumer::new("sort").register(&pool);
    all.grow(8 << 20);
    rows.try_next().await.unwrap();
    drop(all);
    // The keys, views and texts of one batch.
    assert!(pool.reserved() >= 8192 * (8 + 16 + 14), "{}", pool.reserved());
    while rows.try_next().await.unwrap().is_some() {}
    assert_eq!(pool.reserved(), 0);
    let error = read(10_000).0.try_next().await.unwrap_err();
    assert!(matches!(error.find_root(), DataFusionError::ResourcesExhausted(_)), "{error}");
}

#[tokio::test]
async fn a_file_that_is_read_in_pieces_gives_each_row_once_and_in_its_order() {
    let dir = TempDir::new().unwrap();
    let partition = create(dir.path(), Arc::new(numbers_schema().project(&[0]).unwrap()));
    put(&partition, WriteMode::Append, &[numbers(0, 450_000).project(&[0]).unwrap()]).await;
    delete(&partition, |id| id % 1000 == 0).await;
    for streams in [1, 2] {
        let request = ScanRequest { splits: 1.try_into().ok(), in_order: true, streams, ..ScanRequest::default() };
        let plan = scan(&[partition.pin(None).unwrap()], &request).unwrap();
        let batches = datafusion::physical_plan::collect_partitioned(plan, Arc::default()).await.unwrap().concat();
        assert!(first_column(&batches).into_iter().eq((0..450_000).filter(|id| id % 1000 != 0)), "{streams}");
    }
}
