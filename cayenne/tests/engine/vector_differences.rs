//! Commits and retained versions cost what they deleted, and the versions stay as they were.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use cayenne::{
    FaultPart, FaultState, InstallOptions, MetastoreTuning, Outcome, Partition, PartitionOptions, Step, Tuning,
    WriteMode,
};
use tempfile::TempDir;

use crate::failing_step::At;
use crate::harness::*;
use crate::scrub::scrub;

const ROWS: i64 = 6_000;
const NEWEST: u64 = 12;

/// Version 2 deletes a third of the rows, and each later one a single row.
fn is_deleted(id: i64, version: u64) -> bool {
    version >= 2 && (id % 3 == 0 || (id % 3 == 1 && id / 3 + 3 <= version as i64))
}

fn expected(version: u64) -> Vec<i64> {
    (0..ROWS).filter(|id| !is_deleted(*id, version)).collect()
}

async fn filled(dir: &Path) -> Partition {
    let partition = create(dir, numbers_schema());
    put(&partition, WriteMode::Append, &[numbers(0, ROWS)]).await;
    for version in 2..=NEWEST {
        delete(&partition, |id| is_deleted(id, version)).await;
    }
    partition
}

fn reopen(partition: Partition) -> Partition {
    partition.close();
    Partition::open(partition.dir(), PartitionOptions::default()).unwrap()
}

fn metastore(dir: &Path) -> rusqlite::Connection {
    rusqlite::Connection::open(dir.join("partition.db")).unwrap()
}

/// The format, and how many times the bytes of the largest vector all of them take.
fn stored(dir: &Path) -> (i64, i64) {
    let sql = "SELECT (SELECT value FROM settings WHERE key = 'format'),
                      sum(length(positions)) / max(length(positions)) FROM deletion_vectors";
    metastore(dir).query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?))).unwrap()
}

/// The generations whose vectors are stored whole. A difference of one position takes 30 bytes.
fn whole(dir: &Path) -> Vec<i64> {
    let metastore = metastore(dir);
    let sql = "SELECT added_generation FROM deletion_vectors WHERE length(positions) > 30 ORDER BY 1";
    let mut select = metastore.prepare(sql).unwrap();
    select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

/// Drops the superseded versions but those given, and answers how many vectors went.
async fn expire_but(partition: &Partition, versions: &[u64]) -> cayenne::Result<u64> {
    let _pins: Vec<_> = versions.iter().map(|version| partition.pin(Some(*version)).unwrap()).collect();
    Ok(partition.collect_garbage(SystemTime::now() + Duration::from_secs(3600)).await?.vectors)
}

/// Opens the partition again, and reads versions.
async fn check_reopened(partition: Partition, versions: &[u64]) -> Partition {
    let partition = reopen(partition);
    for &version in versions {
        assert_eq!(ids(&partition, Some(version)).await, expected(version), "version {version}");
    }
    partition
}

/// Installs the manifest of a version in a new directory.
async fn check_copy(partition: &Partition, version: u64) {
    let home = TempDir::new().unwrap();
    let pin = partition.pin(Some(version)).unwrap();
    let (manifest, target) = (pin.export().await.unwrap(), home.path().join("copy"));
    let (options, install) = (PartitionOptions::default(), InstallOptions::default());
    let copy = Partition::install(&target, &manifest, Arc::new(pin), options, &install).await.unwrap();
    assert_eq!(ids(&copy, None).await, expected(version));
    assert_eq!(stored(&target), (3, 1));
}

async fn check_versions(partition: &Partition) {
    for version in 1..=NEWEST {
        assert_eq!(ids(partition, Some(version)).await, expected(version), "version {version}");
    }
    assert!(partition.verify().await.unwrap().damaged.is_empty());
    assert!(scrub(partition).await.unwrap().is_empty());
}

#[tokio::test]
async fn superseded_vectors_take_little_room() {
    let home = TempDir::new().unwrap();
    let partition = reopen(filled(&home.path().join("p")).await);
    assert_eq!(stored(partition.dir()), (5, 1));
    check_versions(&partition).await;
    for version in [2, 5, NEWEST] {
        check_copy(&partition, version).await;
    }
}

#[tokio::test]
async fn a_vector_is_stored_whole_only_when_its_base_expires() {
    let dir = TempDir::new().unwrap();
    let partition = filled(dir.path()).await;
    assert_eq!(whole(dir.path()), [2]);
    assert_eq!(expire_but(&partition, &[4, 5, 8]).await.unwrap(), 7);
    assert_eq!(whole(dir.path()), [4, 8, 12]);
    let partition = check_reopened(partition, &[4, 5, 8, NEWEST]).await;
    assert_eq!(expire_but(&partition, &[5]).await.unwrap(), 2);
    assert_eq!(whole(dir.path()), [5, 12]);
    check_reopened(partition, &[5, NEWEST]).await;
}

#[tokio::test]
async fn a_damaged_base_expires_without_harm() {
    let beginning = Beginning::new(async |dir: &Path| filled(dir).await).await;
    for damage in [
        "UPDATE deletion_vectors SET sha256 = zeroblob(32) WHERE added_generation = 2",
        "DELETE FROM deletion_vectors WHERE added_generation <= 7",
        "UPDATE deletion_vectors SET rows = rows + 1 WHERE added_generation = 8",
    ] {
        let home = TempDir::new().unwrap();
        let dir = home.path().join("p");
        beginning.copy(&dir);
        let partition = Partition::open(&dir, PartitionOptions::default()).unwrap();
        assert_ne!(metastore(&dir).execute(damage, []).unwrap(), 0, "{damage}");
        expire_but(&partition, &[8, 9]).await.unwrap();
        check_reopened(partition, &[8, 9, NEWEST]).await;
    }
}

#[tokio::test]
async fn an_expiry_that_was_rolled_back_is_repeated() {
    let dir = TempDir::new().unwrap();
    let partition = filled(dir.path()).await;
    let refuse = "CREATE TRIGGER refuse BEFORE UPDATE ON deletion_vectors BEGIN SELECT RAISE(ABORT, 'full'); END";
    metastore(dir.path()).execute_batch(refuse).unwrap();
    expire_but(&partition, &[2]).await.unwrap_err();
    assert_eq!(whole(dir.path()), [2]);
    metastore(dir.path()).execute_batch("DROP TRIGGER refuse").unwrap();
    assert_eq!(expire_but(&partition, &[2]).await.unwrap(), 9);
    assert_eq!(whole(dir.path()), [2, 12]);
    check_reopened(partition, &[2, NEWEST]).await;
}

/// Its expiries fail until the hook's `left` is raised.
fn open_with_failing_expiry(dir: &Path) -> (Partition, Arc<At>) {
    let (left, hit) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let hook = Arc::new(At { step: Step::Expire, left, outcome: Outcome::Fail, hit });
    let options = PartitionOptions { failpoints: Some(hook.clone()), ..PartitionOptions::default() };
    (Partition::open(dir, options).unwrap(), hook)
}

#[tokio::test]
async fn the_versions_of_a_failed_expiry_go_with_the_next_one() {
    let beginning = Beginning::new(async |dir: &Path| filled(dir).await).await;
    // The next one drops the base of their vectors, or their file.
    for (overwrites, vectors, rows) in [(false, 10, expected(NEWEST)), (true, 0, vec![0, 1, 2])] {
        let home = TempDir::new().unwrap();
        let dir = home.path().join("p");
        beginning.copy(&dir);
        let (partition, hook) = open_with_failing_expiry(&dir);
        expire_but(&partition, &[2]).await.unwrap_err();
        assert!(matches!(partition.pin(Some(3)), Err(cayenne::Error::VersionExpired { .. })));

        hook.left.store(usize::MAX, Ordering::SeqCst);
        if overwrites {
            put(&partition, WriteMode::Overwrite, &[numbers(0, 3)]).await;
        }
        assert_eq!(expire_but(&partition, &[]).await.unwrap(), vectors);
        assert_eq!(expire_but(&partition, &[]).await.unwrap(), 0);
        let partition = reopen(partition);
        assert_eq!(ids(&partition, None).await, rows);
        assert!(matches!(partition.pin(Some(3)), Err(cayenne::Error::VersionExpired { .. })));
    }
}

#[tokio::test]
async fn a_damaged_difference_is_repaired_or_refused() {
    let beginning = Beginning::new(async |dir: &Path| filled(dir).await).await;
    for damage in [
        "DELETE FROM deletion_vectors WHERE added_generation = 2",
        "DELETE FROM deletion_vectors WHERE added_generation = 6",
        "DELETE FROM deletion_vectors WHERE removed_generation IS NULL",
        "UPDATE deletion_vectors SET rows = rows + 1 WHERE added_generation = 6",
        "UPDATE deletion_vectors SET positions = zeroblob(length(positions)) WHERE added_generation = 6",
    ] {
        let home = TempDir::new().unwrap();
        let (closed, open) = (home.path().join("closed"), home.path().join("open"));
        beginning.copy(&closed);
        assert_eq!(metastore(&closed).execute(damage, []).unwrap(), 1, "{damage}");
        let error = Partition::open(&closed, PartitionOptions::default()).unwrap_err();
        assert!(error.is_damage(), "{damage}: {error}");

        beginning.copy(&open);
        let partition = Partition::open(&open, PartitionOptions::default()).unwrap();
        metastore(&open).execute(damage, []).unwrap();
        let repaired = (partition.files_to_scrub()[0], FaultPart::DeletionVector, FaultState::Repaired);
        assert_eq!(scrub(&partition).await.unwrap(), [repaired], "{damage}");
        check_versions(&reopen(partition)).await;
    }
}

#[tokio::test]
async fn a_missing_base_is_found_even_if_its_expiry_has_failed() {
    let beginning = Beginning::new(async |dir: &Path| filled(dir).await).await;
    for base in [2, 6] {
        let home = TempDir::new().unwrap();
        let dir = home.path().join("p");
        beginning.copy(&dir);
        let (partition, hook) = open_with_failing_expiry(&dir);
        expire_but(&partition, &[8]).await.unwrap_err();
        assert!(scrub(&partition).await.unwrap().is_empty());

        let damage = "DELETE FROM deletion_vectors WHERE added_generation = ?1";
        assert_eq!(metastore(&dir).execute(damage, [base]).unwrap(), 1);
        assert_eq!(partition.verify().await.unwrap().damaged.len(), 1, "base {base}");
        let found = |state: FaultState| [(partition.files_to_scrub()[0], FaultPart::DeletionVector, state)];
        assert_eq!(scrub(&partition).await.unwrap(), found(FaultState::Corrupt), "base {base}");
        hook.left.store(usize::MAX, Ordering::SeqCst);
        assert_eq!(scrub(&partition).await.unwrap(), found(FaultState::Repaired), "base {base}");
        assert!(partition.verify().await.unwrap().damaged.is_empty(), "base {base}");
        check_reopened(partition, &[8, NEWEST]).await;
    }
}

#[tokio::test]
async fn a_log_that_outgrows_the_data_is_cut_unless_its_limit_is_set_and_the_versions_stay() {
    let dir = TempDir::new().unwrap();
    let partition = filled(dir.path()).await;
    let log_bytes = || fs::metadata(dir.path().join("partition.db-wal")).unwrap().len();
    let collect = async |metastore: MetastoreTuning| {
        partition.tune(Tuning { metastore, ..partition.tuning().as_ref().clone() }).unwrap();
        partition.collect_garbage(SystemTime::now()).await.unwrap();
    };
    collect(MetastoreTuning { truncate_bytes: 64 << 20, ..MetastoreTuning::default() }).await;
    assert!(log_bytes() > 256 << 10, "{}", log_bytes());
    collect(MetastoreTuning::default()).await;
    assert_eq!(log_bytes(), 0);
    check_versions(&reopen(partition)).await;
}

/// Metastore format 5, with differences from the previous vector.
#[tokio::test]
async fn the_stored_fixture_of_forward_differences_opens() {
    let home = TempDir::new().unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/forward_differences");
    if !fixture.exists() && std::env::var("ANCHO_UPDATE_GOLDEN").is_ok_and(|value| value == "1") {
        let first = home.path().join("first");
        filled(&first).await.close();
        copy_directory(&first, &fixture);
    }
    let dir = home.path().join("p");
    copy_directory(&fixture, &dir);
    assert_eq!((stored(&dir), whole(&dir)), ((5, 1), vec![2]));
    check_versions(&Partition::open(&dir, PartitionOptions::default()).unwrap()).await;
}
