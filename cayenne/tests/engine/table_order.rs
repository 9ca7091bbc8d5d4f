//! Without a declared order, compaction keeps the one that a table has.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use cayenne::{CompactionResources, Partition, PartitionOptions, ScanRequest, TableSettings, WriteMode, scan};
use tempfile::TempDir;
use uuid::Uuid;

use crate::harness::*;
use crate::keyed::*;

const ZONE_ROWS: usize = 8192;
/// Eight zones. A power of two, so that the multiples of an odd number reach each row once.
const ROWS: i64 = 65_536;

const ID: usize = 0;
const VALUE: usize = 2;

fn resources() -> CompactionResources {
    CompactionResources::new(64 << 20, None).unwrap()
}

/// The row that arrives as number `n`: its key is random, and so is its value unless the table `is_ordered`.
fn arrived(n: i64, is_ordered: bool) -> Row {
    row(n * 7_919 % ROWS, if is_ordered { n } else { n * 20_011 % ROWS })
}

fn scattered(numbers: Range<i64>, is_ordered: bool) -> Vec<Row> {
    numbers.map(|n| arrived(n * 4_099 % ROWS, is_ordered)).collect()
}

async fn loaded(dir: &TempDir, settings: TableSettings, is_ordered: bool) -> Partition {
    let options = PartitionOptions { indexes: vec![vec!["value".to_owned()]], ..PartitionOptions::default() };
    let partition = create_keyed(&dir.path().join("p"), settings, options);
    put(&partition, WriteMode::Append, &[rows(&Vec::from_iter((0..ROWS).map(|n| arrived(n, is_ordered))))]).await;
    partition
}

/// Writes three eighths of the rows again, in three commits.
async fn change(partition: &Partition, is_ordered: bool) {
    for first in [0, 8_000, 16_000] {
        let changed = scattered(first..first + 8_000, is_ordered);
        if partition.settings().primary_key.is_empty() {
            let (write, ids) = (Uuid::new_v4(), changed.iter().map(|row| row.id).collect::<HashSet<_>>());
            stage_update(partition, write, |id| ids.contains(&id), Some(rows(&changed))).await.unwrap();
            publish_next(partition, write).await;
        } else {
            upsert(partition, &[rows(&changed)]).await;
        }
    }
}

/// How many zones a filter on the middle of a column reads.
async fn zones_read(partition: &Partition, column: usize) -> usize {
    let (pin, middle, mut read) = (partition.pin(None).unwrap(), ROWS / 2 + 4_000, 0);
    for file in pin.data_files() {
        let files = Some(Arc::new(HashSet::from([file.id])));
        let request = ScanRequest { projection: Some(vec![column]), files, in_order: true, ..ScanRequest::default() };
        let values = first_column(&run(scan(std::slice::from_ref(&pin), &request).unwrap()).await);
        let spans = |zone: &&[i64]| zone.iter().any(|at| *at <= middle) && zone.iter().any(|at| *at >= middle);
        read += values.chunks(ZONE_ROWS).filter(spans).count();
    }
    read
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_rows_return_to_the_order_of_arrival_or_else_of_the_key() {
    for (settings, is_ordered, column) in
        [(by_id(), true, VALUE), (TableSettings::default(), true, VALUE), (by_id(), false, ID)]
    {
        let (dir, what) = (TempDir::new().unwrap(), format!("{settings:?}, ordered: {is_ordered}"));
        let partition = loaded(&dir, settings, is_ordered).await;
        let before = current(&partition).await;
        change(&partition, is_ordered).await;
        assert!(zones_read(&partition, column).await >= 4, "{what}");
        assert_eq!(partition.compact_all(&resources()).await.unwrap().rows, ROWS as u64, "{what}");
        assert_eq!(zones_read(&partition, column).await, 1, "{what}");
        assert!(current(&partition).await == before, "{what}");
        assert!(!partition.lacks_indexes().unwrap() && partition.verify().await.unwrap().damaged.is_empty(), "{what}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_without_memory_for_sorting_merges_all_the_same() {
    let dir = TempDir::new().unwrap();
    let partition = loaded(&dir, by_id(), true).await;
    change(&partition, true).await;
    let for_the_open_file = CompactionResources::new((4 << 20) + (100 << 10), None).unwrap();
    assert_eq!(partition.compact_all(&for_the_open_file).await.unwrap().rows, ROWS as u64);
    assert!(zones_read(&partition, VALUE).await >= 3);
    assert_eq!(for_the_open_file.memory_pool().reserved(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_write_is_sorted_alone_unless_it_has_an_order() {
    let later: RecordBatch = rows(&Vec::from_iter((ROWS..ROWS + 20_000).map(|n| arrived(n, true))));
    let by_key = rows(&Vec::from_iter((0..20_000).map(|id| row(id, id * 4_099 % ROWS))));
    for (write, rewritten, zones) in [(rows(&scattered(0..20_000, true)), 20_000, 2), (later, 0, 1), (by_key, 0, 4)] {
        let dir = TempDir::new().unwrap();
        let partition = loaded(&dir, TableSettings::default(), true).await;
        put(&partition, WriteMode::Append, &[write]).await;
        assert_eq!(partition.compact(&resources()).await.unwrap().rows, rewritten);
        assert_eq!(zones_read(&partition, VALUE).await, zones);
        assert_eq!(partition.compact(&resources()).await.unwrap().passes, 0);
    }
}
