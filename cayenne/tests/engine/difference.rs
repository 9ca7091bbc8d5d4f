//! A partition follows the manifests of another one, and fetches only the files that it lacks.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ancho_macros::async_trait;
use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field};
use bytes::Bytes;
use cayenne::{
    CompactionResources, ConflictDetection, Difference, Error, FileSource, InstallOptions, ManifestFile, Partition,
    PinnedVersion, SchemaChange, TableSettings, WriteMode,
};
use uuid::Uuid;

use crate::harness::*;
use crate::replicas::replicate;

/// Counts the bytes that are read, and fails beyond `limit`.
#[derive(Debug)]
struct Counted {
    pin: PinnedVersion,
    bytes: AtomicU64,
    limit: u64,
}

#[async_trait]
impl FileSource for Counted {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        if self.bytes.fetch_add(range.end - range.start, Ordering::SeqCst) > self.limit {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.pin.read(file, range).await
    }
}

fn table(dir: &Path, is_keyed: bool) -> Partition {
    let primary_key = if is_keyed { vec!["id".to_owned()] } else { Vec::new() };
    let settings = TableSettings { primary_key, ..TableSettings::default() };
    Partition::create_table(dir, identity(), numbers_schema(), settings, small_files()).unwrap()
}

async fn stage_from(
    to: &Partition,
    pin: &PinnedVersion,
    write: Uuid,
    limit: u64,
) -> (cayenne::Result<Difference>, u64) {
    let manifest = pin.export().await.unwrap();
    let source = Arc::new(Counted { pin: pin.clone(), bytes: AtomicU64::new(0), limit });
    let options = InstallOptions { range_bytes: 1 << 10, in_flight: 1, ..InstallOptions::default() };
    let scratch = tempfile::tempdir().unwrap();
    let staged = to.stage_difference(write, Some(&manifest), false, Arc::clone(&source) as _, scratch.path(), &options);
    let staged = Box::pin(staged).await;
    assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0);
    (staged, source.bytes.load(Ordering::SeqCst))
}

/// Brings a mirror and its replica to a pinned version, and returns the bytes that were fetched.
async fn follow([mirror, replica]: [&Partition; 2], pin: &PinnedVersion) -> u64 {
    let (write, before) = (Uuid::new_v4(), mirror.summary().rows);
    let (staged, bytes) = stage_from(mirror, pin, write, u64::MAX).await;
    match staged.unwrap() {
        Difference::Staged { base_version, added, removed_rows } => {
            assert_eq!(before + added.rows - removed_rows, pin.summary().rows);
            let is_altered = pin.export().await.unwrap().schemas.len() > 1;
            assert!(is_altered || added.bytes == bytes);
            assert!(!replicate(mirror, replica, write).await.unwrap());
            mirror.publish(write, base_version + 1).await.unwrap();
            replica.publish(write, base_version + 1).await.unwrap();
        }
        other => assert_eq!((other, bytes), (Difference::None, 0)),
    }
    let scan = cayenne::scan(std::slice::from_ref(pin), &cayenne::ScanRequest::default()).unwrap();
    let mut expected = first_column(&run(scan).await);
    expected.sort_unstable();
    for copy in [mirror, replica] {
        assert_eq!(ids(copy, None).await, expected);
        assert!(copy.verify().await.unwrap().damaged.is_empty());
    }
    bytes
}

async fn found(partition: &Partition, wanted: Vec<i64>) -> Vec<i64> {
    let keys = RecordBatch::try_from_iter([("id", Arc::new(Int64Array::from(wanted)) as ArrayRef)]).unwrap();
    let mut found = first_column(&partition.get(&keys).await.unwrap());
    found.sort_unstable();
    found
}

#[tokio::test]
async fn only_new_files_are_fetched_and_any_version_can_follow_any_other() {
    for is_keyed in [false, true] {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let [publisher, mirror, replica] = [0, 1, 2].map(|at| table(dirs[at].path(), is_keyed));
        let copies = [&mirror, &replica];
        let mut versions = Vec::new();
        let mut pin = || {
            versions.push(publisher.pin(None).unwrap());
            publisher.pin(None).unwrap()
        };

        put(&publisher, WriteMode::Append, &[numbers(0, 1_000)]).await;
        put(&publisher, WriteMode::Append, &[numbers(1_000, 2_000)]).await;
        delete(&publisher, |id| id == 5).await;
        let loaded = follow(copies, &pin()).await;
        assert_eq!(loaded, publisher.summary().bytes);
        assert_eq!(follow(copies, &pin()).await, 0);
        assert_eq!(mirror.version(), 1, "no difference, no version");

        put(&publisher, WriteMode::Append, &[numbers(2_000, 2_001)]).await;
        assert_eq!(follow(copies, &pin()).await, publisher.summary().bytes - loaded);
        delete(&publisher, |id| id % 3 == 0 || id == 2_000).await;
        assert_eq!(follow(copies, &pin()).await, 0);
        let update = Uuid::new_v4();
        stage_update(&publisher, update, |id| id == 7, Some(numbers(7, 8))).await.unwrap();
        publisher.publish(update, publisher.version() + 1).await.unwrap();
        assert!((1..loaded).contains(&follow(copies, &pin()).await));
        if is_keyed {
            for copy in copies {
                assert_eq!(found(copy, vec![3, 5, 7, 1_999, 2_000]).await, [7, 1_999]);
                assert_eq!(copy.settings().conflict_detection, ConflictDetection::Auto);
            }
        }
        rewrite_all(&publisher).await.unwrap();
        assert_eq!(follow(copies, &pin()).await, publisher.summary().bytes);
        put(&publisher, WriteMode::Overwrite, &[]).await;
        assert_eq!(follow(copies, &pin()).await, 0);

        // Replaced files are still known here, and deleted rows come back.
        for older in versions.iter().rev().chain(versions.iter().step_by(2)).chain(&versions[..1]) {
            follow(copies, older).await;
        }
        drop(mirror);
        let mirror = Partition::open(dirs[1].path(), small_files()).unwrap();
        assert_eq!(follow([&mirror, &replica], &versions[0]).await, 0);
        if is_keyed {
            assert_eq!(found(&mirror, vec![3, 5, 7, 2_000]).await, [3, 7]);
        }
    }
}

#[tokio::test]
async fn equal_files_are_told_apart_by_their_deletes() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [publisher, mirror, replica] = [0, 1, 2].map(|at| table(dirs[at].path(), false));
    put(&publisher, WriteMode::Append, &[numbers(0, 10)]).await;
    let once = follow([&mirror, &replica], &publisher.pin(None).unwrap()).await;
    delete(&publisher, |id| id == 1).await;
    put(&publisher, WriteMode::Append, &[numbers(0, 10)]).await;
    assert_eq!(follow([&mirror, &replica], &publisher.pin(None).unwrap()).await, once);
    assert_eq!(mirror.summary().rows, 19);
}

async fn alter(partition: &Partition, change: SchemaChange) {
    let write = Uuid::new_v4();
    partition.alter(write, change).await.unwrap();
    partition.publish(write, partition.version() + 1).await.unwrap();
}

/// Counts the values of the second column that are not NULL.
async fn names(partition: &Partition) -> usize {
    let scan = cayenne::scan(&[partition.pin(None).unwrap()], &cayenne::ScanRequest::default()).unwrap();
    run(scan).await.iter().map(|batch| batch.num_rows() - batch.column(1).null_count()).sum()
}

#[tokio::test]
async fn files_of_other_columns_are_converted_once() {
    for is_keyed in [false, true] {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let [publisher, mirror, replica] = [0, 1, 2].map(|at| table(dirs[at].path(), is_keyed));
        let (copies, pin) = ([&mirror, &replica], || publisher.pin(None).unwrap());
        put(&publisher, WriteMode::Append, &[numbers(0, 20_000)]).await;
        delete(&publisher, |id| id == 5).await;
        follow(copies, &pin()).await;

        // The columns look as before, and the old files still have the dropped values.
        let empty_names = async || {
            alter(&publisher, SchemaChange::Drop { path: vec!["name".to_owned()] }).await;
            let (staged, bytes) = stage_from(&mirror, &pin(), Uuid::new_v4(), u64::MAX).await;
            assert_eq!((staged.unwrap(), bytes), (Difference::Incompatible, 0));
            let field = Field::new("name", DataType::Utf8View, true);
            alter(&publisher, SchemaChange::Add { parent: Vec::new(), field, default: None }).await;
            assert_eq!(follow(copies, &pin()).await, publisher.summary().bytes);
            assert_eq!((names(&mirror).await, names(&replica).await), (0, 0));
        };
        empty_names().await;
        let loaded = publisher.summary().bytes;
        put(&publisher, WriteMode::Append, &[numbers(20_000, 20_010)]).await;
        assert_eq!(follow(copies, &pin()).await, publisher.summary().bytes - loaded);
        delete(&publisher, |id| id % 3 == 0).await;
        assert_eq!(follow(copies, &pin()).await, 0);
        assert!(names(&mirror).await > 0 && names(&mirror).await == names(&publisher).await);
        let files: Vec<Uuid> = pin().data_files().iter().map(|file| file.id).collect();
        let rows = publisher.summary().rows;
        assert!(replica.has_copies_of(&files, rows) && !replica.has_copies_of(&files[1..], rows));
        if is_keyed {
            assert_eq!(found(&mirror, vec![3, 5, 7, 20_000, 20_001]).await, [7, 20_000]);
        }
        empty_names().await;
    }
}

#[tokio::test]
async fn a_failed_copy_names_the_original_and_leaves_nothing() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (publisher, mirror) = (create(dirs[0].path(), numbers_schema()), table(dirs[1].path(), false));
    put(&publisher, WriteMode::Append, &[numbers(0, 20_000)]).await;
    let pin = publisher.pin(None).unwrap();
    let original = pin.export().await.unwrap().files[0].name();
    let (staged, _) = stage_from(&mirror, &pin, Uuid::new_v4(), 2 << 10).await;
    assert!(matches!(&staged, Err(Error::CopyFailed { file, .. }) if *file == original), "{staged:?}");
    assert!(mirror.staged().is_empty());
    assert_eq!(std::fs::read_dir(dirs[1].path().join("files")).unwrap().count(), 0);
}

#[tokio::test]
async fn copies_are_recognized_until_they_are_compacted() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [publisher, mirror, replica] = [0, 1, 2].map(|at| create(dirs[at].path(), numbers_schema()));
    for part in 0..12 {
        put(&publisher, WriteMode::Append, &[numbers(part * 10, part * 10 + 10)]).await;
        follow([&mirror, &replica], &publisher.pin(None).unwrap()).await;
    }
    let files: Vec<Uuid> = publisher.pin(None).unwrap().data_files().iter().map(|file| file.id).collect();
    assert!(mirror.has_copies_of(&files, 120) && replica.has_copies_of(&files, 120));
    assert!(!mirror.has_copies_of(&files, 119) && !mirror.has_copies_of(&files[1..], 120));

    let resources = CompactionResources::new(64 << 20, None).unwrap();
    mirror.keep_files(true);
    assert_eq!(mirror.compact(&resources).await.unwrap().passes, 0);
    mirror.keep_files(false);
    assert!(mirror.compact(&resources).await.unwrap().passes > 0);
    assert!(!mirror.has_copies_of(&files, 120));
}
