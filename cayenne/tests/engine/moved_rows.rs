//! Compaction between a statement's read and its end is no conflict, and never makes it delete another row.
use cayenne::{
    CompactionResources, Error, KeyRule, Partition, PartitionOptions, PinnedVersion, RowOrder, ScanRequest,
    TableSettings, TransactionPart, WriteMode, WriteOptions, scan,
};
use uuid::Uuid;

use crate::harness::*;

/// Rows of the first files; enough for several blocks, and for several files after a rewriting.
const ROWS: i64 = 30_000;

async fn table(dir: &std::path::Path, keyed: bool, row_order: RowOrder) -> Partition {
    let key = numbers_schema().field(0).name().clone();
    let settings = TableSettings { primary_key: Vec::from_iter(keyed.then_some(key)), ..TableSettings::default() };
    let options = PartitionOptions { row_order, target_file_bytes: 16 << 10, ..PartitionOptions::default() };
    let partition = Partition::create_table(dir, identity(), numbers_schema(), settings, options).unwrap();
    for (from, to) in [(25_000, ROWS), (0, 3), (3, 25_000)] {
        put(&partition, WriteMode::Append, &[numbers(from, to)]).await;
    }
    delete(&partition, |id| id % 7 == 0).await;
    partition
}

async fn compact(partition: &Partition) {
    assert_eq!(partition.compact_all(&CompactionResources::new(256 << 20, None).unwrap()).await.unwrap().passes, 1);
}

/// A statement of a transaction that deletes rows as `read` names them, and writes the row `kept` again.
async fn statement(
    read: &PinnedVersion,
    over: Option<Uuid>,
    gone: fn(i64) -> bool,
    kept: i64,
) -> cayenne::Result<Uuid> {
    let (id, options) = (Uuid::new_v4(), WriteOptions { key_rule: Some(KeyRule::Unique), ..WriteOptions::default() });
    let mut writer = read.partition().begin_write_with(id, WriteMode::Append, options).await?;
    for names in row_ids(read, |id| gone(id) || id == kept).await {
        writer.delete_batch(&names)?;
    }
    writer.write(numbers(kept, kept + 1)).await?;
    writer.finish_within(TransactionPart { snapshot: read.version(), over }).await.map(|_| id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletes_follow_their_rows_through_rewritings() {
    let by_name = || RowOrder::Sorted(vec!["name".to_owned()]);
    for (keyed, order) in [(false, RowOrder::Arrival), (true, RowOrder::Arrival), (false, by_name()), (true, by_name())]
    {
        let dir = tempfile::tempdir().unwrap();
        let partition = table(dir.path(), keyed, order).await;
        let snapshot = partition.pin(None).unwrap();
        for rest in [1, 2] {
            delete(&partition, |id| id % 7 == rest).await;
            compact(&partition).await;
        }
        partition.collect_garbage(std::time::SystemTime::now()).await.unwrap();
        for deleted_by_others in [8, 9] {
            let refused = statement(&snapshot, None, |_| false, deleted_by_others).await;
            assert!(matches!(refused, Err(Error::WriteConflict { .. })), "{refused:?}");
        }
        let those = |rests: &[i64]| (0..ROWS).filter(|id| rests.contains(&(id % 7))).collect::<Vec<_>>();
        let first = statement(&snapshot, None, |id| id % 7 == 3, 5).await.unwrap();
        let own = partition.pin_with(snapshot.version(), first).unwrap();
        let mut seen = first_column(&run(scan(std::slice::from_ref(&own), &ScanRequest::default()).unwrap()).await);
        seen.sort_unstable();
        assert!(seen == those(&[1, 2, 4, 5, 6]), "it sees its snapshot and what it did");
        let second = statement(&own, Some(first), |id| id % 7 == 4, 6).await.unwrap();
        partition.publish(second, partition.version() + 1).await.unwrap();
        assert!(ids(&partition, None).await == those(&[5, 6]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_that_went_to_an_unknown_place_is_a_conflict_and_no_duplicate_of_itself() {
    let dir = tempfile::tempdir().unwrap();
    let partition = table(dir.path(), true, RowOrder::Arrival).await;
    let snapshot = partition.pin(None).unwrap();
    rewrite_all(&partition).await.unwrap();
    let refused = statement(&snapshot, None, |_| false, 5).await;
    assert!(matches!(refused, Err(Error::WriteConflict { .. })), "{refused:?}");
}
