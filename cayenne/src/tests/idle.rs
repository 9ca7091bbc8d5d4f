//! Partitions whose metastores are closed while they are idle.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arrow::array::{Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use uuid::Uuid;

use crate::format::layout;
use crate::{
    DirectoryLock, Error, MetastoreTuning, Partition, PartitionIdentity, PartitionOptions, Tuning, WriteMode,
    WriteOptions,
};

fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]))
}

fn create(dir: &Path) -> Partition {
    let identity = PartitionIdentity { table: "t".into(), partition: "p".into(), partition_id: 1 };
    Partition::create(dir, identity, schema(), PartitionOptions::default()).unwrap()
}

/// Stages rows in the tail.
async fn stage(partition: &Partition, rows: i64) -> crate::Result<Uuid> {
    let (id, options) = (Uuid::new_v4(), WriteOptions { tail_bytes: 1 << 20, ..WriteOptions::default() });
    let mut writer = partition.begin_write_with(id, WriteMode::Append, options).await?;
    writer
        .write(RecordBatch::try_new(schema(), vec![Arc::new(Int64Array::from_iter_values(0..rows))]).unwrap())
        .await?;
    writer.finish().await.map(|_| id)
}

fn close_idle(partition: &Partition) {
    assert!(partition.inner.metastore.lock().close_idle());
}

fn is_idle(partition: &Partition) -> bool {
    partition.inner.metastore.lock().is_idle()
}

/// What a process that is killed now leaves behind, opened.
fn after_crash(partition: &Partition, copy: &Path) -> Partition {
    fs::create_dir_all(copy.join(layout::FILES)).unwrap();
    for name in
        [layout::METASTORE, layout::METASTORE_LOG].into_iter().filter(|name| partition.dir().join(name).exists())
    {
        fs::copy(partition.dir().join(name), copy.join(name)).unwrap();
    }
    Partition::open(copy, PartitionOptions::default()).unwrap()
}

#[tokio::test]
async fn a_crash_after_an_idle_close_loses_nothing() {
    // A short log is kept, a long one is written into the database.
    for (rows, keeps_log) in [(10, true), (50_000, false)] {
        let home = tempfile::tempdir().unwrap();
        let partition = create(&home.path().join("p"));
        let id = stage(&partition, rows).await.unwrap();
        close_idle(&partition);
        assert_eq!(partition.dir().join(layout::METASTORE_LOG).exists(), keeps_log, "{rows}");
        assert!(after_crash(&partition, &home.path().join("staged")).staged_write(id).is_some());

        let published = partition.publish_soon(id, 1).await.unwrap();
        close_idle(&partition);
        published.durable().await.unwrap();
        assert!(is_idle(&partition), "a sync needs no connection");
        let recovered = after_crash(&partition, &home.path().join("published"));
        assert_eq!((recovered.version(), recovered.summary().rows), (1, rows.unsigned_abs()));
        assert!(recovered.verify().await.unwrap().damaged.is_empty());
    }
}

#[tokio::test]
async fn an_idle_partition_holds_no_descriptor_stays_locked_and_is_opened_only_for_work() {
    let home = tempfile::tempdir().unwrap();
    let _all = DirectoryLock::acquire(home.path()).unwrap();
    let partition = create(&home.path().join("p"));
    partition.publish(stage(&partition, 3).await.unwrap(), 1).await.unwrap();
    let dir = fs::canonicalize(partition.dir()).unwrap();
    let descriptors = || {
        let all = fs::read_dir("/proc/self/fd").unwrap().flatten();
        all.filter(|entry| fs::read_link(entry.path()).is_ok_and(|file| file.starts_with(&dir))).count()
    };
    assert_eq!(descriptors(), 4);
    close_idle(&partition);
    assert_eq!(descriptors(), 0);
    assert!(Partition::is_in_use(&dir));

    let metastore = MetastoreTuning { checkpoint_pages: 77, ..MetastoreTuning::default() };
    partition.tune(Tuning { metastore, ..partition.tuning().as_ref().clone() }).unwrap();
    assert_eq!(partition.pin(None).unwrap().summary().rows, 3);
    assert_eq!(partition.collect_garbage(SystemTime::now()).await.unwrap().versions, 0);
    assert!(partition.damage().is_none() && is_idle(&partition));

    let later = SystemTime::now() + Duration::from_secs(3600);
    assert_eq!(partition.collect_garbage(later).await.unwrap().versions, 1);
    let metastore = partition.inner.metastore.lock();
    let pages =
        metastore.connection().unwrap().pragma_query_value(None, "wal_autocheckpoint", |row| row.get::<_, i64>(0));
    assert_eq!(pages.unwrap(), 77);
}

#[tokio::test]
async fn an_idle_partition_does_not_write_to_one_that_took_its_place() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("p");
    let former = create(&dir);
    close_idle(&former);
    fs::rename(&dir, home.path().join("aside")).unwrap();
    let _successor = create(&dir);
    assert!(matches!(stage(&former, 1).await, Err(Error::MetastoreDamaged { .. })));
    assert!(former.damage().is_some());
}

#[tokio::test]
async fn an_idle_partition_that_lost_its_log_takes_no_write() {
    let home = tempfile::tempdir().unwrap();
    let partition = create(&home.path().join("p"));
    partition.publish(stage(&partition, 3).await.unwrap(), 1).await.unwrap();
    close_idle(&partition);
    fs::remove_file(partition.dir().join(layout::METASTORE_LOG)).unwrap();
    assert!(matches!(stage(&partition, 1).await, Err(Error::MetastoreDamaged { .. })));
    assert!(partition.damage().is_some());
}

#[tokio::test]
async fn a_new_metastore_does_not_inherit_a_kept_log() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("p");
    let former = create(&dir);
    former.publish(stage(&former, 3).await.unwrap(), 1).await.unwrap();
    close_idle(&former);
    former.close();
    fs::remove_file(dir.join(layout::METASTORE)).unwrap();
    assert_eq!(create(&dir).version(), 0);
}
