//! Partitions without a directory.

use std::sync::Arc;

use cayenne::{
    CompactionResources, Error, InstallOptions, Partition, PartitionOptions, TableSettings, Tuning, WriteMode,
};
use datafusion::execution::memory_pool::{MemoryPool, UnboundedMemoryPool};
use tempfile::TempDir;

use crate::harness::*;

#[tokio::test]
async fn rows_are_changed_and_copied_within_their_bound_and_without_a_file() {
    let home = TempDir::new().unwrap();
    let (dir, pool) = (home.path().join("p"), Arc::new(UnboundedMemoryPool::default()));
    let options = PartitionOptions {
        in_memory: Some(1 << 20),
        memory_pool: Some(pool.clone()),
        indexes: vec![vec!["name".into()]],
        ..PartitionOptions::default()
    };
    let settings = TableSettings { primary_key: vec!["id".into()], ..TableSettings::default() };
    let partition = Partition::create_table(&dir, identity(), numbers_schema(), settings, options.clone()).unwrap();
    let part = |n: i64| [numbers(n * 3_000, (n + 1) * 3_000)];
    put(&partition, WriteMode::Append, &part(4)).await;
    let memory_bound = Some(partition.summary().bytes * 5 / 2);
    partition.tune(Tuning { memory_bound, ..partition.tuning().as_ref().clone() }).unwrap();
    // What was replaced makes room.
    for n in [4, 4, 4, 5] {
        put(&partition, WriteMode::Append, &part(n)).await;
    }
    let refused = stage(&partition, WriteMode::Append, &part(6)).await;
    assert!(matches!(refused, Err(Error::MemoryBound { .. })), "{refused:?}");
    assert_eq!(ids(&partition, None).await, Vec::from_iter(12_000..18_000));

    // So do deleted rows, although the partition is full when it is rewritten.
    delete(&partition, |id| !(14_000..16_000).contains(&id)).await;
    partition.compact_all(&CompactionResources::new(64 << 20, None).unwrap()).await.unwrap();
    put(&partition, WriteMode::Append, &part(6)).await;
    assert!(!partition.lacks_indexes().unwrap() && partition.damage().is_none());

    let pin = partition.pin(None).unwrap();
    let (manifest, before) = (pin.export().await.unwrap(), pool.reserved());
    let copy = Partition::install(&dir, &manifest, Arc::new(pin), options, &InstallOptions::default()).await.unwrap();
    assert_eq!((pool.reserved() - before) as u64, manifest.bytes);
    assert_eq!(ids(&copy, None).await, Vec::from_iter((14_000..16_000).chain(18_000..21_000)));
    assert!(copy.verify().await.unwrap().damaged.is_empty());
    assert!(!dir.exists());
}
