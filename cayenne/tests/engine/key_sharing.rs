//! Key indexes share one memory by their rows and use, and keys stay unique while they shrink and are built again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use arrow::array::{ArrayRef, Int64Array};
use cayenne::{GetRequest, Partition, PartitionOptions, Tuning, share_key_memory};
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryPool};
use tempfile::TempDir;

use crate::keyed::*;

/// Their exact index takes 320 KiB.
const ROWS: i64 = 12_000;
const MEMORY: usize = 800_000;

async fn write(partition: &Partition, ids: std::ops::Range<i64>) {
    let list: Vec<Row> = ids.map(|id| row(id, id)).collect();
    upsert(partition, &[rows(&list)]).await;
}

/// Partitions of `ROWS` rows, whose `key_memory_bytes` suffice only for filters.
async fn partitions(count: usize, pool: &Arc<dyn MemoryPool>) -> (Vec<TempDir>, Vec<Partition>) {
    let (mut dirs, mut all) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let dir = TempDir::new().unwrap();
        let key_pool = Some(Arc::clone(pool));
        let options = PartitionOptions { key_memory_bytes: 100_000, key_pool, ..PartitionOptions::default() };
        let partition = create_keyed(dir.path(), by_id(), options);
        write(&partition, 0..ROWS).await;
        partition.index_keys().await.unwrap();
        dirs.push(dir);
        all.push(partition);
    }
    (dirs, all)
}

/// Only an exact index answers a get. It counts as a use.
async fn is_exact(partition: &Partition) -> bool {
    let keys: [ArrayRef; 1] = [Arc::new(Int64Array::from(vec![7]))];
    let request = GetRequest { key_columns: &[0], keys: &keys, columns: &[2], max_rows: 1 };
    let pin = partition.pin(None).unwrap();
    pin.get(request).await.unwrap().inspect(|found| assert_eq!(found.len(), 1)).is_some()
}

/// Returns how many indexes were built again.
async fn share(all: &[Partition], start: Instant, minutes: u64) -> usize {
    let outgrown = share_key_memory(all, MEMORY, start + Duration::from_secs(60 * minutes));
    for partition in &outgrown {
        assert!(partition.lacks_keys().unwrap());
        partition.index_keys().await.unwrap();
        assert!(!partition.lacks_keys().unwrap());
    }
    outgrown.len()
}

#[tokio::test]
async fn the_exact_index_goes_to_the_partition_that_is_used() {
    let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(MEMORY));
    let ((_dirs, all), start) = (partitions(2, &pool).await, Instant::now());
    assert!(!is_exact(&all[0]).await && !is_exact(&all[1]).await);
    assert_eq!(share(&all, start, 0).await, 1);
    assert_eq!(share(&all, start, 1).await, 0);
    assert!(is_exact(&all[0]).await && !is_exact(&all[1]).await);
    assert_eq!(share(&all, start, 2).await, 0);

    write(&all[1], ROWS - 5..ROWS + 5).await;
    assert_eq!(share(&all, start, 20).await, 1);
    assert!(!is_exact(&all[0]).await && is_exact(&all[1]).await);
    for partition in &all {
        write(partition, ROWS - 100..ROWS + 100).await;
        assert_eq!(partition.summary().rows as i64, ROWS + 100);
    }
}

#[tokio::test]
async fn an_idle_index_shrinks_and_one_with_its_own_bound_keeps_to_it() {
    let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(MEMORY));
    let ((_dirs, all), start) = (partitions(1, &pool).await, Instant::now());
    assert_eq!(share(&all, start, 0).await, 1);
    let exact_bytes = pool.reserved();
    assert_eq!((share(&all, start, 59).await, pool.reserved()), (0, exact_bytes));
    assert_eq!(share(&all, start, 61).await, 0);
    assert!(pool.reserved() * 5 < exact_bytes, "{} of {exact_bytes}", pool.reserved());
    assert!(!is_exact(&all[0]).await);
    assert_eq!(share(&all, start, 62).await, 1);

    // A shared index outlasts a change of the partition's own bound.
    let tuning = Tuning { key_memory_bytes: 90_000, ..Tuning::clone(&all[0].tuning()) };
    all[0].tune(tuning).unwrap();
    write(&all[0], 0..10).await;
    assert!(is_exact(&all[0]).await);
    all[0].stop_sharing_key_memory();
    write(&all[0], 0..10).await;
    assert!(!is_exact(&all[0]).await);
    assert_eq!(all[0].summary().rows as i64, ROWS);
}
