//! Files that a journal has and the disk does not: they are read by blocks, filled and evicted, and their store may fail.

mod model;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use ancho_macros::async_trait;
use arrow::array::{Int64Array, RecordBatch, StringViewArray};
use bytes::Bytes;
use cayenne::transfer::RemoteSource;
use cayenne::{
    CompactionResources, DiskCache, Eviction, FileSource, FileStore, InstallOptions, ManifestFile, Outcome, Partition,
    PartitionOptions, ReadCache, ReadPriority, Repair, ScanRequest, StatisticsRequest, Step, StoreFolder, WriteMode,
    is_cold_unavailable, scan,
};
use datafusion::error::DataFusionError;
use datafusion::physical_plan::collect;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use uuid::Uuid;

use crate::failing_step::At;
use crate::harness::*;
use crate::keyed::{by_id, reopen};

/// So many rows make a file of just over 1 MiB.
const ROWS: i64 = 1200;

/// A journal in memory.
#[derive(Debug, Default)]
struct Store {
    /// Each file with its metadata.
    files: Mutex<BTreeMap<Uuid, (Bytes, Bytes)>>,
    is_down: AtomicBool,
    /// Reads of data files never end.
    hangs: AtomicBool,
    /// Of data files.
    read_bytes: AtomicU64,
}

impl Store {
    fn get(&self, file: Uuid) -> io::Result<(Bytes, Bytes)> {
        if self.is_down.load(SeqCst) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.files.lock().unwrap().get(&file).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// The large files of the current version that it does not have.
    async fn upload(&self, partition: &Partition) {
        let pin = partition.pin(None).unwrap();
        for file in pin.export().await.unwrap().files.into_iter().filter(|file| self.get(file.id).is_err()) {
            if let Some(metadata) = partition.stored_metadata(file.id).await.unwrap() {
                let content = pin.read(&file, 0..file.bytes).await.unwrap();
                self.files.lock().unwrap().insert(file.id, (content, metadata.into()));
            }
        }
    }

    fn cache(self: &Arc<Self>, limit: u64) -> Arc<DiskCache> {
        let cache = DiskCache::new(self.clone());
        cache.set_usage(0, limit);
        cache
    }

    fn corrupt(&self, file: Uuid) {
        let mut files = self.files.lock().unwrap();
        let (content, _) = files.get_mut(&file).unwrap();
        let mut changed = content.to_vec();
        changed[content.len() / 2] ^= 1;
        *content = changed.into();
    }
}

#[async_trait]
impl FileStore for Store {
    async fn read(&self, _: &StoreFolder, file: Uuid, range: Range<u64>, _: ReadPriority) -> io::Result<Bytes> {
        if self.hangs.load(SeqCst) {
            std::future::pending::<()>().await;
        }
        let content = self.get(file)?.0;
        self.read_bytes.fetch_add(range.end - range.start, SeqCst);
        Ok(content.slice(range.start as usize..range.end as usize))
    }

    async fn read_metadata(&self, _: &StoreFolder, file: Uuid, bytes: Option<u64>) -> io::Result<Bytes> {
        let metadata = self.get(file)?.1;
        Ok(metadata.slice(..bytes.map_or(metadata.len(), |bytes| bytes as usize)))
    }
}

/// An owner, from which a copy takes only what the journal lacks.
#[derive(Debug)]
struct Owner(Arc<dyn FileSource>, RemoteSource);

#[async_trait]
impl FileSource for Owner {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        self.0.read(file, range).await
    }

    fn remote(&self) -> Option<&RemoteSource> {
        Some(&self.1)
    }
}

fn folder() -> StoreFolder {
    StoreFolder { location: "memory".to_owned(), folder: "journal".to_owned() }
}

/// Nothing is read from memory.
fn uncached() -> PartitionOptions {
    PartitionOptions { cache: ReadCache::new(1 << 20).with_segments(0), ..PartitionOptions::default() }
}

/// With names that do not compress.
fn wide(from: i64, to: i64) -> RecordBatch {
    let mut random = StdRng::seed_from_u64(from as u64);
    let mut name = || -> String {
        (0..160).flat_map(|_| random.random::<u64>().to_le_bytes()).map(|b| char::from(b & 127)).collect()
    };
    let names: StringViewArray = (from..to).map(|_| Some(name())).collect();
    RecordBatch::try_new(numbers_schema(), vec![Arc::new(Int64Array::from_iter_values(from..to)), Arc::new(names)])
        .unwrap()
}

/// With a key, and so many large files, which are in the store too.
async fn stored(dir: &Path, files: i64, options: PartitionOptions) -> (Partition, Arc<Store>) {
    let partition = Partition::create_table(dir, identity(), numbers_schema(), by_id(), options).unwrap();
    for file in 0..files {
        put(&partition, WriteMode::Append, &[wide(file * ROWS, (file + 1) * ROWS)]).await;
    }
    let store = Arc::new(Store::default());
    store.upload(&partition).await;
    assert_eq!(store.files.lock().unwrap().len(), files as usize);
    (partition, store)
}

async fn copy(
    from: &Partition,
    dir: &Path,
    cache: Arc<DiskCache>,
    options: PartitionOptions,
) -> cayenne::Result<Partition> {
    let pin = from.pin(None)?;
    let source = Arc::new(Owner(Arc::new(pin.clone()), RemoteSource { cache, folder: folder() }));
    Partition::install(dir, &pin.export().await?, source, options, &InstallOptions::default()).await
}

async fn restarted(partition: Partition, cache: &Arc<DiskCache>) -> Partition {
    partition.close();
    let partition = reopen(partition.dir(), uncached()).await;
    partition.set_disk_cache(cache);
    partition
}

/// The sorted IDs of a version, read with these columns.
async fn read(pin: &cayenne::PinnedVersion, columns: &[usize]) -> Result<Vec<i64>, DataFusionError> {
    let request = ScanRequest { projection: Some(columns.to_vec()), ..ScanRequest::default() };
    let mut ids = first_column(&collect(scan(std::slice::from_ref(pin), &request)?, Arc::default()).await?);
    ids.sort_unstable();
    Ok(ids)
}

async fn count(partition: &Partition, columns: &[usize]) -> Result<i64, DataFusionError> {
    Ok(read(&partition.pin(None)?, columns).await?.len() as i64)
}

async fn evict_all(partition: &Partition) {
    for file in partition.evictable_files() {
        assert_eq!(partition.evict(file, &folder()).await.unwrap(), Eviction::Done);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_serves_at_once_and_fetches_each_block_once() {
    let (dir, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (owner, store) = stored(dir.path(), 2, uncached()).await;
    put(&owner, WriteMode::Append, &[numbers(5000, 5010)]).await;
    let (all, cache) = (2 * ROWS + 10, store.cache(u64::MAX));
    let copy = copy(&owner, to.path(), cache.clone(), uncached()).await.unwrap();
    let bytes = copy.remote_bytes();
    assert_eq!((store.read_bytes.load(SeqCst), data_files(to.path()).len()), (0, 1));

    assert_eq!(count(&copy, &[0]).await.unwrap(), all);
    let for_ids = store.read_bytes.load(SeqCst);
    assert!(for_ids > 0 && for_ids < bytes / 8, "{for_ids} of {bytes}");
    let request = StatisticsRequest { counted: vec![0], ..StatisticsRequest::default() };
    let statistics = copy.pin(None).unwrap().statistics(&request, &Arc::default()).await.unwrap();
    assert!(statistics.rows_read <= 10 && statistics.sketches[0] != Default::default());

    let copy = restarted(copy, &cache).await;
    store.is_down.store(true, SeqCst);
    assert_eq!(count(&copy, &[0]).await.unwrap(), all);
    assert!(is_cold_unavailable(&count(&copy, &[0, 1]).await.unwrap_err()));
    assert!(copy.fill(copy.evictable_files()[0]).await.unwrap_err().is_retryable());
    assert_eq!(copy.damage(), None);

    store.is_down.store(false, SeqCst);
    copy.warm(&copy.evictable_files(), &|_| ()).await.unwrap();
    assert!(store.read_bytes.load(SeqCst) < bytes + for_ids);
    store.files.lock().unwrap().clear();
    let copy = restarted(copy, &cache).await;
    assert_eq!((copy.remote_bytes(), count(&copy, &[0, 1]).await.unwrap()), (0, all));
    assert_eq!(copy.verify().await.unwrap().damaged, []);
    assert_eq!(fs::read_dir(to.path().join("cache")).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_preloads_the_columns_that_its_owner_has_in_memory() {
    let (dir, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let cached = || PartitionOptions { cache: ReadCache::new(1 << 20).with_segments(16 << 20), ..uncached() };
    let (owner, store) = stored(dir.path(), 2, uncached()).await;
    owner.close();
    let owner = reopen(dir.path(), cached()).await;
    count(&owner, &[0]).await.unwrap();
    let columns = owner.cached_columns().unwrap();
    assert_eq!(columns.iter().map(|(_, columns)| columns.as_slice()).collect::<Vec<_>>(), [[0], [0]]);

    let (options, staged, placed) = (cached(), to.path().join("staged"), to.path().join("placed"));
    let copy = copy(&owner, &staged, store.cache(u64::MAX), options.clone()).await.unwrap();
    copy.preload(&columns).await.unwrap();
    assert_eq!(store.read_bytes.load(SeqCst), 0, "remote files are left alone");
    copy.warm(&copy.evictable_files(), &|_| ()).await.unwrap();
    copy.preload(&columns).await.unwrap();
    copy.close();
    std::fs::rename(&staged, &placed).unwrap();
    let (copy, before) = (reopen(&placed, options.clone()).await, options.cache.segment_stats().await);
    assert!(before.bytes < 1 << 20, "{before:?}");
    assert_eq!(count(&copy, &[0]).await.unwrap(), 2 * ROWS);
    let after = options.cache.segment_stats().await;
    assert_eq!((after.misses - before.misses, after.hits - before.hits), (0, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_stay_unique_while_files_come_and_go() {
    let (dir, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (owner, store) = stored(dir.path(), 2, uncached()).await;
    let cache = store.cache(0);
    let mut copy = copy(&owner, to.path(), cache.clone(), uncached()).await.unwrap();
    let files = copy.evictable_files();
    for step in 0..6 {
        match step {
            1 => copy.filter_remote_keys().await.unwrap(),
            2 => copy.fill(files[0]).await.unwrap(),
            3 => evict_all(&copy).await,
            4 => copy = restarted(copy, &cache).await,
            5 => copy.fill(files[1]).await.unwrap(),
            _ => {}
        }
        put(&copy, WriteMode::Append, &[numbers(step, step + 1), numbers(ROWS + step, ROWS + step + 1)]).await;
        assert_eq!(read(&copy.pin(None).unwrap(), &[0]).await.unwrap(), Vec::from_iter(0..2 * ROWS), "step {step}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_eviction_holds_its_object_although_the_file_is_superseded() {
    let dir = TempDir::new().unwrap();
    let (partition, store) = stored(dir.path(), 1, uncached()).await;
    partition.set_disk_cache(&store.cache(0));
    let (file, folder) = (partition.evictable_files()[0], folder());
    store.hangs.store(true, SeqCst);
    let mut eviction = Box::pin(partition.evict(file, &folder));
    assert!(futures::FutureExt::now_or_never(eviction.as_mut()).is_none());
    // A journal skips the upload of a remote file, and nothing has shown yet that this one has an object.
    assert!(partition.remote_files().is_empty());
    put(&partition, WriteMode::Overwrite, &[wide(0, 1)]).await;
    assert_eq!((partition.evictable_files(), partition.held_objects()), (vec![], vec![(file, folder.clone())]));
    drop(eviction);
    assert!(partition.held_objects().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_file_that_reads_back_is_evicted() {
    let dir = TempDir::new().unwrap();
    let (partition, store) = stored(dir.path(), 3, uncached()).await;
    partition.set_disk_cache(&store.cache(0));
    let files = partition.evictable_files();
    store.files.lock().unwrap().remove(&files[0]);
    store.corrupt(files[1]);
    store.is_down.store(true, SeqCst);
    assert!(partition.evict(files[2], &folder()).await.unwrap_err().is_retryable());
    store.is_down.store(false, SeqCst);
    for (file, outcome) in files.iter().zip([Eviction::NotStored, Eviction::Corrupt, Eviction::Done]) {
        assert_eq!(partition.evict(*file, &folder()).await.unwrap(), outcome);
    }
    assert_eq!((data_files(dir.path()).len(), partition.damage()), (2, None));
    assert_eq!(count(&partition, &[0, 1]).await.unwrap(), 3 * ROWS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_room_only_a_second_read_asks_for_some() {
    let dir = TempDir::new().unwrap();
    let (partition, store) = stored(dir.path(), 1, uncached()).await;
    partition.set_disk_cache(&store.cache(0));
    evict_all(&partition).await;
    for asks in [false, true] {
        count(&partition, &[0, 1]).await.unwrap();
        let file = partition.cached_files()[0];
        assert_eq!((file.local_bytes, file.demand > file.bytes / 2), (0, asks), "{file:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_object_is_a_corrupt_file_that_a_replica_repairs() {
    let (dir, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (owner, store) = stored(dir.path(), 1, uncached()).await;
    let copy = copy(&owner, to.path(), store.cache(u64::MAX), uncached()).await.unwrap();
    let file = copy.evictable_files()[0];
    store.corrupt(file);
    let error = count(&copy, &[0, 1]).await.unwrap_err().to_string();
    assert!(error.contains("its object in journal fails the checksums"), "{error}");
    assert!(copy.has_corrupt_remote_file());
    Repair::of(&copy, file).unwrap().run(Arc::new(owner), &InstallOptions::default()).await.unwrap();
    assert_eq!((copy.damage(), copy.remote_bytes(), count(&copy, &[0, 1]).await.unwrap()), (None, 0, ROWS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_fetches_only_the_objects_that_are_still_corrupt() {
    let dirs: [TempDir; 4] = std::array::from_fn(|_| TempDir::new().unwrap());
    let (owner, store) = stored(dirs[0].path(), 2, uncached()).await;
    let cache = store.cache(0);
    let first = copy(&owner, dirs[1].path(), Arc::clone(&cache), uncached()).await.unwrap();
    let (all, file) = (first.remote_bytes(), first.cached_files()[0]);
    let valid = store.get(file.id).unwrap();
    store.corrupt(file.id);
    count(&first, &[0, 1]).await.unwrap_err();

    let repaired = copy(&owner, dirs[2].path(), Arc::clone(&cache), uncached()).await.unwrap();
    assert_eq!((repaired.remote_bytes(), count(&repaired, &[0, 1]).await.unwrap()), (all - file.bytes, 2 * ROWS));

    store.files.lock().unwrap().insert(file.id, valid);
    let healed = copy(&owner, dirs[3].path(), cache, uncached()).await.unwrap();
    assert_eq!((healed.remote_bytes(), count(&healed, &[0, 1]).await.unwrap()), (all, 2 * ROWS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn optimize_erases_deleted_rows_of_remote_files() {
    let dir = TempDir::new().unwrap();
    let (partition, store) = stored(dir.path(), 2, uncached()).await;
    partition.set_disk_cache(&store.cache(0));
    evict_all(&partition).await;
    delete(&partition, |id| id == 7).await;
    let report = partition.compact_all(&CompactionResources::new(64 << 20, None).unwrap()).await.unwrap();
    assert_eq!((report.files_in, report.rows_dropped), (1, 1));
    assert_eq!(count(&partition, &[0, 1]).await.unwrap(), 2 * ROWS - 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_or_crash_at_any_step_loses_nothing() {
    let dir = TempDir::new().unwrap();
    let (mut partition, store) = stored(dir.path(), 1, uncached()).await;
    let (cache, file) = (store.cache(u64::MAX), partition.evictable_files()[0]);
    for outcome in [Outcome::Fail, Outcome::Crash] {
        for step in [Step::RecordCold, Step::RemoveLocalCopy, Step::InstallFiles, Step::Install] {
            let at = Arc::new(At { step, left: AtomicUsize::new(0), outcome, hit: AtomicUsize::new(0) });
            partition.close();
            partition = reopen(dir.path(), PartitionOptions { failpoints: Some(at.clone()), ..uncached() }).await;
            partition.set_disk_cache(&cache);
            let cycle = async { partition.evict(file, &folder()).await.and(partition.fill(file).await) };
            assert!(cycle.await.is_err() && at.hit.load(SeqCst) == 1, "{step:?}");
            assert_eq!(count(&partition, &[0, 1]).await.unwrap(), ROWS, "{step:?}");
            partition = restarted(partition, &cache).await;
            assert_eq!(count(&partition, &[0, 1]).await.unwrap(), ROWS, "{step:?}");
            partition.fill(file).await.unwrap();
            assert_eq!((partition.remote_bytes(), partition.verify().await.unwrap().damaged), (0, Vec::new()));
        }
    }
}

/// Metastore format 5 with a remote file, and that file's objects, as they were first written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stored_fixture_opens() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/remote_files");
    if !fixture.exists() && std::env::var("ANCHO_UPDATE_GOLDEN").is_ok_and(|value| value == "1") {
        write_fixture(&fixture).await;
    }
    let (home, store) = (TempDir::new().unwrap(), Arc::new(Store::default()));
    let dir = home.path().join("p");
    copy_directory(&fixture.join("partition"), &dir);
    assert_eq!(metastore_format(&dir), 5);
    let partition = Partition::open(&dir, uncached()).unwrap();
    let [(file, at)] = <[_; 1]>::try_from(partition.remote_files()).unwrap();
    assert_eq!(at, folder());
    let object = |extension: &str| Bytes::from(fs::read(fixture.join(format!("objects/{file}.{extension}"))).unwrap());
    store.files.lock().unwrap().insert(file, (object("vortex"), object("meta")));
    partition.set_disk_cache(&store.cache(0));
    assert_eq!(read(&partition.pin(None).unwrap(), &[0, 1]).await.unwrap(), Vec::from_iter(100..ROWS + 10));
    assert!(store.read_bytes.load(SeqCst) > 1_000_000);

    // Each key must pass the stored filter, or it would be there twice.
    put(&partition, WriteMode::Append, &[numbers(50, 300)]).await;
    partition.fill(file).await.unwrap();
    assert_eq!(read(&partition.pin(None).unwrap(), &[0, 1]).await.unwrap(), Vec::from_iter(50..ROWS + 10));
    assert_eq!((partition.remote_bytes(), partition.verify().await.unwrap().damaged.len()), (0, 0));
}

async fn write_fixture(fixture: &Path) {
    let dir = TempDir::new().unwrap();
    let (partition, store) = stored(dir.path(), 1, uncached()).await;
    put(&partition, WriteMode::Append, &[numbers(ROWS, ROWS + 10)]).await;
    delete(&partition, |id| id < 100).await;
    partition.set_disk_cache(&store.cache(0));
    evict_all(&partition).await;
    partition.close();
    fs::create_dir_all(fixture.join("objects")).unwrap();
    copy_directory(dir.path(), &fixture.join("partition"));
    for (file, (content, metadata)) in store.files.lock().unwrap().iter() {
        fs::write(fixture.join(format!("objects/{file}.vortex")), content).unwrap();
        fs::write(fixture.join(format!("objects/{file}.meta")), metadata).unwrap();
    }
}
