//! Without a declared order, compaction keeps the one that a table has, or takes on one for its scans.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use cayenne::{
    CompactionResources, InstallOptions, Partition, PartitionOptions, RowOrder, ScanRequest, SchemaChange,
    TableSettings, Tuning, WriteMode, scan,
};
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

/// Counts scans that filter on a column, and gives the rows that compaction then rewrites.
async fn scanned(partition: &Partition, column: &str, scans: u64) -> u64 {
    partition.note_scans(&[column.to_owned()], &[], scans);
    partition.compact(&resources()).await.unwrap().rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_is_learned_once_it_pays_and_outlasts_restarts_and_moves() {
    let dir = TempDir::new().unwrap();
    let partition = loaded(&dir, TableSettings::default(), true).await;
    assert_eq!(scanned(&partition, "id", 300).await, 0);
    assert_eq!(scanned(&partition, "id", 100).await, ROWS as u64);
    assert_eq!(zones_read(&partition, ID).await, 1);
    let learned = partition.learned_order().unwrap();
    assert_eq!((learned.columns.join(","), learned.former.as_deref()), ("id".to_owned(), Some("value")));
    assert_eq!((learned.scans, learned.skippable_rows, learned.changes), (400, 300 * ROWS as u64, 1));

    drop(partition);
    let pin = reopen(&dir.path().join("p"), PartitionOptions::default()).await.pin(None).unwrap();
    let (manifest, to) = (pin.export().await.unwrap(), dir.path().join("moved"));
    let (options, install) = (PartitionOptions::default(), InstallOptions::default());
    let moved = Partition::install(&to, &manifest, Arc::new(pin), options, &install).await.unwrap();
    assert_eq!(moved.learned_order(), Some(learned));
    assert_eq!(scanned(&moved, "value", 20_000).await, 0, "the scans that led to it protect it");

    put(&moved, WriteMode::Append, &[rows(&Vec::from_iter((0..20_000).map(|n| arrived(n, true))))]).await;
    assert_eq!(moved.compact(&resources()).await.unwrap().rows, 20_000, "new rows follow it");
    assert_eq!(zones_read(&moved, ID).await, 2);

    let change = Uuid::new_v4();
    moved.alter(change, SchemaChange::Rename { path: vec!["id".to_owned()], to: "key".to_owned() }).await.unwrap();
    publish_next(&moved, change).await;
    assert_eq!(moved.learned_order().unwrap().columns, ["key"]);
    let change = Uuid::new_v4();
    moved.alter(change, SchemaChange::Drop { path: vec!["key".to_owned()] }).await.unwrap();
    publish_next(&moved, change).await;
    assert_eq!(moved.learned_order(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_override_only_an_order_that_is_neither_used_nor_declared() {
    let dir = TempDir::new().unwrap();
    let partition = loaded(&dir, TableSettings::default(), true).await;
    partition.set_reordering(false, false);
    assert_eq!(scanned(&partition, "id", 1_000).await, 0, "it is off");
    partition.set_reordering(true, false);
    let row_order = RowOrder::Sorted(vec!["value".to_owned()]);
    partition.tune(Tuning { row_order, ..partition.tuning().as_ref().clone() }).unwrap();
    assert_eq!(scanned(&partition, "id", 1_000).await, 0, "an order is declared");
    partition.set_reordering(true, true);
    partition.note_scans(&[], &["value".to_owned()], 10);
    assert_eq!(scanned(&partition, "id", 1_000).await, 0, "one scan in a hundred uses the present order");
    assert_eq!(scanned(&partition, "id", 1_000).await, ROWS as u64);
    partition.compact_all(&resources()).await.unwrap();
    assert_eq!(zones_read(&partition, ID).await, 1, "the inferred order does not come back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_rows_stay_apart_if_scans_ask_for_them() {
    let dir = TempDir::new().unwrap();
    let partition = loaded(&dir, by_id(), true).await;
    let changed: Vec<Row> = scattered(0..16_000, true).into_iter().map(|row| Row { region: "US", ..row }).collect();
    upsert(&partition, &[rows(&changed)]).await;
    partition.note_scans(&["region".to_owned()], &[], 1);
    assert_eq!(partition.compact_all(&resources()).await.unwrap().rows, ROWS as u64);
    assert!(zones_read(&partition, VALUE).await >= 3, "they were not sorted back");
}
