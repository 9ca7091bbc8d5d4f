//! Little disk, little memory: clear errors, and nothing that is stored suffers.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use cayenne::*;
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryPool};
use datafusion::logical_expr::Operator;
use tempfile::TempDir;
use uuid::Uuid;

use crate::gate;
use crate::harness::*;
use crate::keyed::{by_id, counts, create_keyed, found, keyed_schema, reopen, row, rows, upsert};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_stop_at_the_high_water_mark_and_everything_else_goes_on() {
    let home = TempDir::new().unwrap();
    let free = Arc::new(AtomicU64::new(1_000));
    let disk = DiskLimit::keep_free(500).with_probe({
        let free = Arc::clone(&free);
        move |_| Ok(DiskSpace { total: 10_000, free: free.load(Ordering::SeqCst) })
    });
    let retention = Retention { versions: 0, grace: Duration::ZERO };
    let options = PartitionOptions { disk, retention, ..PartitionOptions::default() };
    let partition = Partition::create(&home.path().join("p"), identity(), numbers_schema(), options).unwrap();
    put(&partition, WriteMode::Append, &[numbers(0, 10)]).await;
    let staged = stage(&partition, WriteMode::Overwrite, &[numbers(0, 20)]).await.unwrap();
    let mut begun = partition.begin_write(Uuid::new_v4(), WriteMode::Append).await.unwrap();

    free.store(499, Ordering::SeqCst);
    for refused in [
        stage(&partition, WriteMode::Append, &[numbers(0, 1)]).await.unwrap_err(),
        begun.write(numbers(0, 1)).await.unwrap_err(),
    ] {
        assert!(matches!(refused, Error::DiskAlmostFull { free: 499, limit: 500, .. }), "{refused}");
        assert!(refused.is_disk_full() && refused.is_retryable());
        assert!(refused.to_string().contains("reads go on"), "{refused}");
    }
    drop(begun);
    // A finished write is known still, and can be published; old files go.
    let known = partition.begin_write(staged, WriteMode::Overwrite).await.err().unwrap();
    assert!(matches!(known, Error::WriteSealed { .. }), "{known}");
    assert_eq!(ids(&partition, None).await.len(), 10);
    partition.publish(staged, 2).await.unwrap();
    assert_eq!(ids(&partition, None).await.len(), 20);
    let removed = partition.collect_garbage(SystemTime::now() + Duration::from_secs(1)).await.unwrap();
    assert_eq!(removed.files, 1);
    free.store(500, Ordering::SeqCst);
    put(&partition, WriteMode::Append, &[numbers(20, 30)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removals_use_the_reserve_and_free_space() {
    let home = TempDir::new().unwrap();
    let free = Arc::new(AtomicU64::new(1 << 30));
    let disk = DiskLimit::keep_free(1 << 24).with_probe({
        let free = Arc::clone(&free);
        move |_| Ok(DiskSpace { total: 1 << 30, free: free.load(Ordering::SeqCst) })
    });
    let retention = Retention { versions: 0, grace: Duration::ZERO };
    let options = PartitionOptions { disk, retention, ..PartitionOptions::default() };
    let partition = Partition::create(&home.path().join("p"), identity(), numbers_schema(), options).unwrap();
    put(&partition, WriteMode::Append, &[numbers(0, 100)]).await;
    put(&partition, WriteMode::Append, &[numbers(100, 200)]).await;
    let resources = CompactionResources::new(64 << 20, None).unwrap();
    let removed = async || partition.collect_garbage(SystemTime::now() + Duration::from_secs(1)).await.unwrap().files;

    free.store(8, Ordering::SeqCst);
    assert!(stage_with(&partition, WriteMode::Append, &[numbers(0, 1)], 1 << 20).await.unwrap_err().is_disk_full());
    let delete = Uuid::new_v4();
    assert_eq!(stage_update(&partition, delete, |id| id < 110, None).await.unwrap(), 110);
    partition.publish(delete, 3).await.unwrap();
    // Only the file without rows fits, and then the other one.
    assert_eq!(partition.compact(&resources).await.unwrap().rows, 0);
    assert_eq!(removed().await, 1);
    free.store(1 << 20, Ordering::SeqCst);
    assert_eq!(partition.compact(&resources).await.unwrap().rows_dropped, 10);
    assert_eq!((removed().await, ids(&partition, None).await.len()), (1, 90));
    put(&partition, WriteMode::Overwrite, &[]).await;
    assert_eq!((removed().await, ids(&partition, None).await.len()), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_real_disk_is_looked_at() {
    let home = TempDir::new().unwrap();
    let options = PartitionOptions { disk: DiskLimit::keep_free(u64::MAX), ..PartitionOptions::default() };
    let partition = Partition::create(&home.path().join("p"), identity(), numbers_schema(), options).unwrap();
    let refused = stage(&partition, WriteMode::Append, &[numbers(0, 1)]).await.unwrap_err();
    let Error::DiskAlmostFull { free, total, .. } = refused else { panic!("{refused}") };
    assert!(free > 0 && free <= total);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_files_are_accounted_in_the_pool() {
    let home = TempDir::new().unwrap();
    let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(3 << 20));
    let options = PartitionOptions { memory_pool: Some(Arc::clone(&pool)), ..PartitionOptions::default() };
    let partition = Partition::create(&home.path().join("p"), identity(), numbers_schema(), options).unwrap();
    let mut first = partition.begin_write(Uuid::new_v4(), WriteMode::Append).await.unwrap();
    assert_eq!(pool.reserved(), 0);
    first.write(numbers(0, 10)).await.unwrap();
    assert_eq!(pool.reserved(), 2 << 20, "two columns");
    let mut second = partition.begin_write(Uuid::new_v4(), WriteMode::Append).await.unwrap();
    second.write(numbers(10, 20)).await.unwrap();
    assert!(pool.reserved() < (2 << 20) + (100 << 10), "without room for its blocks, a file takes what its rows need");
    second.finish().await.unwrap();
    let rest = MemoryConsumer::new("somebody else").register(&pool);
    rest.grow(1 << 20);
    let refused = stage(&partition, WriteMode::Append, &[numbers(20, 30)]).await.unwrap_err();
    assert!(matches!(&refused, Error::OutOfMemory { bytes: 65_536, .. }) && refused.is_retryable(), "{refused}");
    drop(rest);
    first.finish().await.unwrap();
    assert_eq!(pool.reserved(), 0);
    put(&partition, WriteMode::Append, &[numbers(0, 10)]).await;
    assert_eq!(pool.reserved(), 0);
}

/// Rows `from..to` of so many equal columns.
fn wide(columns: usize, from: i64, to: i64) -> RecordBatch {
    let values: ArrayRef = Arc::new(Int64Array::from_iter_values(from..to));
    RecordBatch::try_from_iter((0..columns).map(|at| (format!("c{at}"), Arc::clone(&values)))).unwrap()
}

fn create_wide(dir: &Path, columns: usize, pool_bytes: usize) -> Partition {
    let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(pool_bytes));
    let options = PartitionOptions { memory_pool: Some(pool), ..PartitionOptions::default() };
    Partition::create(dir, identity(), wide(columns, 0, 1).schema(), options).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn few_rows_of_many_columns_are_written_with_little_memory() {
    let home = TempDir::new().unwrap();
    let partition = create_wide(&home.path().join("enough"), 300, 12 << 20);
    put(&partition, WriteMode::Append, &[wide(300, 0, 50), wide(300, 50, 100)]).await;
    assert_eq!((ids(&partition, None).await, data_files(partition.dir()).len()), (Vec::from_iter(0..100), 1));

    let partition = create_wide(&home.path().join("too_little"), 300, 8 << 20);
    let refused = stage(&partition, WriteMode::Append, &[wide(300, 0, 1)]).await.unwrap_err();
    assert!(matches!(&refused, Error::PoolTooSmall { columns: 300, .. }) && !refused.is_retryable(), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_rows_of_many_columns_go_into_files_that_fit_the_memory() {
    let home = TempDir::new().unwrap();
    let partition = create_wide(&home.path().join("p"), 100, 32 << 20);
    // 37.5 MiB, of which a file holds 16.
    let batches: Vec<_> = (0..24).map(|at| wide(100, at * 2048, (at + 1) * 2048)).collect();
    put(&partition, WriteMode::Append, &batches).await;
    assert_eq!(data_files(partition.dir()).len(), 3);
    let report = partition.compact_all(&CompactionResources::new(32 << 20, None).unwrap()).await.unwrap();
    assert!(report.files_in == 3 && report.files_out > 1, "{report:?}");
    assert_eq!(ids(&partition, None).await, Vec::from_iter(0..24 * 2048));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_are_accounted_in_the_pool() {
    let home = TempDir::new().unwrap();
    let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(16 << 20));
    let options = PartitionOptions {
        memory_pool: Some(Arc::clone(&pool)),
        retention: Retention { versions: 0, grace: Duration::ZERO },
        indexes: vec![vec!["name".to_owned()]],
        ..PartitionOptions::default()
    };
    let partition = Partition::create(&home.path().join("p"), identity(), numbers_schema(), options).unwrap();
    put(&partition, WriteMode::Append, &[numbers(0, 20_000)]).await;
    assert_eq!((pool.reserved(), partition.index_bytes().0), (0, 0), "nothing was looked up yet");
    let (ours, memory) = sessions(vec![partition.clone()], vec![numbers(0, 20_000)], 1);
    let query = "SELECT * FROM t WHERE name = 'name of number 77'";

    // A look-up without a free byte finds its rows all the same, and keeps nothing.
    let all = MemoryConsumer::new("somebody else").register(&pool);
    all.grow(16 << 20);
    same(&ours, &memory, query).await;
    assert_eq!(partition.index_bytes().0, 0);
    drop(all);
    same(&ours, &memory, query).await;
    let held = partition.index_bytes().0;
    assert!(held > 0);
    assert_eq!(pool.reserved(), held);

    // It goes with the files.
    put(&partition, WriteMode::Overwrite, &[]).await;
    partition.collect_garbage(SystemTime::now() + Duration::from_secs(1)).await.unwrap();
    assert_eq!((pool.reserved(), partition.index_bytes().0), (0, 0));
    // A small one is in memory at once.
    put(&partition, WriteMode::Append, &[numbers(0, 100)]).await;
    let held = partition.index_bytes().0;
    assert!(held > 0);
    assert_eq!(pool.reserved(), held);
    drop((ours, memory, partition));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_accounted_in_their_pool_and_stay_within_it() {
    const MANY: i64 = 60_000;
    let home = TempDir::new().unwrap();
    for (at, (bytes, exact)) in [(64 << 20, true), (512 << 10, false)].into_iter().enumerate() {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(bytes));
        let options = PartitionOptions { key_pool: Some(Arc::clone(&pool)), ..PartitionOptions::default() };
        let partition = create_keyed(&home.path().join(format!("p{at}")), by_id(), options);
        let batch = |ids: std::ops::Range<i64>, value| rows(&ids.map(|id| row(id, value)).collect::<Vec<_>>());
        // More keys than the small pool has room for, and a few that are there already.
        assert_eq!(upsert(&partition, &[batch(0..MANY, 1)]).await, counts(MANY as u64, 0, 0, 0));
        assert_eq!(upsert(&partition, &[batch(MANY - 10..MANY + 10, 2)]).await, counts(10, 10, 0, 0));
        assert!((1..=bytes).contains(&pool.reserved()), "{} of {bytes}", pool.reserved());
        let two = [(7, "EU"), (MANY - 1, "EU")];
        let values: Vec<i64> = found(&partition, &two).await.iter().map(|row| row.value).collect();
        assert_eq!(values, [1, 2]);
        let plan = scan(&[partition.pin(None).unwrap()], &key_equals(7)).unwrap();
        let shown = datafusion::physical_plan::displayable(plan.as_ref()).indent(false).to_string();
        assert_eq!(shown.contains("key_lookup=exact"), exact, "{shown}");
        assert_eq!(partition.summary().rows, MANY as u64 + 10);
        // Somebody else has taken everything: small writes find their way all the same.
        let all = MemoryConsumer::new("somebody else").register(&pool);
        all.grow(bytes);
        assert_eq!(upsert(&partition, &[batch(0..20, 3)]).await, counts(0, 20, 0, 0));
        assert_eq!(upsert(&partition, &[batch(0..5_000, 4)]).await, counts(0, 5_000, 0, 0));
        drop(all);
        assert_eq!(partition.summary().rows, MANY as u64 + 10);
        partition.close();
        drop((plan, partition));
        // Work in the background may hold it for a moment.
        for _ in 0..500 {
            if pool.reserved() > 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        assert_eq!(pool.reserved(), 0);
    }
}

/// Rows with one key.
fn key_equals(id: i64) -> ScanRequest {
    let equal = comparison(&keyed_schema(), "id", Operator::Eq, ScalarValue::Int64(Some(id)));
    ScanRequest { predicates: vec![equal], ..ScanRequest::default() }
}

/// A file system of a few megabytes, which only root can make.
#[derive(Debug)]
struct SmallDisk {
    home: TempDir,
}

impl SmallDisk {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", "size=3m", "tmpfs"]).arg(home.path()).output();
        let mounted = mount.as_ref().is_ok_and(|output| output.status.success());
        assert!(mounted, "this test needs the right to mount, else `make test` skips it: {mount:?}");
        Self { home }
    }

    fn path(&self) -> &Path {
        self.home.path()
    }

    /// Takes every byte that is left.
    fn fill(&self) {
        use std::io::Write;
        let mut filler = std::fs::File::create(self.path().join("filler")).unwrap();
        while filler.write_all(&[7; 512]).is_ok() {}
    }

    fn make_room(&self) {
        std::fs::remove_file(self.path().join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        Command::new("umount").arg("-l").arg(self.home.path()).status().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_on_a_full_disk_opens_and_reads_and_recovers() {
    let disk = SmallDisk::new();
    let dir = disk.path().join("p");
    let options = || PartitionOptions {
        retention: Retention { versions: 0, grace: Duration::ZERO },
        ..PartitionOptions::default()
    };
    let partition = Partition::create(&dir, identity(), numbers_schema(), options()).unwrap();
    put(&partition, WriteMode::Append, &[numbers(0, 1_000)]).await;
    let staged = stage(&partition, WriteMode::Append, &[numbers(1_000, 2_000)]).await.unwrap();
    drop(partition);
    std::fs::write(dir.join("files/00000000000000000000000000000001.vortex"), b"left behind").unwrap();
    disk.fill();

    let partition = Partition::open(&dir, options()).unwrap();
    assert_eq!(partition.version(), 1);
    assert_eq!(partition.staged().len(), 1);
    assert_eq!(ids(&partition, None).await, (0..1_000).collect::<Vec<_>>());
    disk.fill();
    let refused = stage(&partition, WriteMode::Append, &[numbers(2_000, 90_000)]).await.unwrap_err();
    assert!(refused.is_disk_full(), "{refused}");
    assert_eq!(ids(&partition, None).await, (0..1_000).collect::<Vec<_>>());
    // Whether the last blocks suffice to publish or not: the rows are there in full or not at all.
    let published = partition.publish(staged, 2).await;
    let rows = if published.is_ok() { 2_000 } else { 1_000 };
    assert_eq!(ids(&partition, None).await, (0..rows).collect::<Vec<_>>());

    disk.make_room();
    partition.publish(staged, 2).await.unwrap();
    put(&partition, WriteMode::Append, &[numbers(2_000, 3_000)]).await;
    drop(partition);
    let partition = Partition::open(&dir, options()).unwrap();
    assert_eq!(ids(&partition, None).await, (0..3_000).collect::<Vec<_>>());
    assert!(partition.verify().await.unwrap().damaged.is_empty());
    assert_eq!(data_files(&dir).len() as u64, partition.summary().files);

    // An expiry makes do with the room of the log, if free pages let a checkpoint empty it.
    partition.set_vacuum(Vacuum::Off);
    let mut pins = Vec::new();
    for _ in 0..20 {
        pins.push(partition.pin(None).unwrap());
        put(&partition, WriteMode::Overwrite, &[numbers(0, 10)]).await;
        // It only keeps the log short.
        partition.collect_garbage(SystemTime::now()).await.unwrap();
    }
    drop(pins);
    partition.collect_garbage(SystemTime::now()).await.unwrap();
    for _ in 0..2 {
        put(&partition, WriteMode::Overwrite, &[numbers(0, 3)]).await;
    }
    disk.fill();
    assert_eq!(partition.collect_garbage(SystemTime::now()).await.unwrap().files, 2);
    drop(partition);
    assert_eq!(ids(&Partition::open(&dir, options()).unwrap(), None).await, [0, 1, 2]);
}

/// The disk fills up at a step of a rewriting or of making an index.
#[derive(Debug)]
struct FillAt {
    step: Step,
    disk: Arc<SmallDisk>,
    done: AtomicBool,
}

impl Failpoints for FillAt {
    fn at(&self, step: Step) -> Outcome {
        if step == self.step && !self.done.swap(true, Ordering::SeqCst) {
            self.disk.fill();
        }
        Outcome::Continue
    }
}

/// Steps of a compaction and of an index that need room, or come after one that did.
const REWRITING: [Step; 14] = [
    Step::CompactionPicked,
    Step::CreateFile,
    Step::FileCreated,
    Step::WriteBytes,
    Step::CreateRun,
    Step::SyncRun,
    Step::SyncFile,
    Step::VerifyFile,
    Step::SyncDirectory,
    Step::Replace,
    Step::Replaced,
    Step::DropRuns,
    Step::RecordRuns,
    Step::RunsRecorded,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_fills_up_during_a_rewriting_costs_no_row_and_leaves_nothing() {
    let index = |column: &str| vec![vec![column.to_owned()]];
    for step in gate::sample(REWRITING, 3) {
        let disk = Arc::new(SmallDisk::new());
        let dir = disk.path().join("p");
        let hook = Arc::new(FillAt { step, disk: Arc::clone(&disk), done: AtomicBool::new(false) });
        let options = |failpoints| PartitionOptions {
            retention: Retention { versions: 0, grace: Duration::ZERO },
            indexes: index("id"),
            failpoints,
            ..PartitionOptions::default()
        };
        let partition = Partition::create(&dir, identity(), numbers_schema(), options(None)).unwrap();
        for part in 0..3 {
            put(&partition, WriteMode::Append, &[numbers(part * 2_000, (part + 1) * 2_000)]).await;
        }
        drop(partition);
        let partition = Partition::open(&dir, options(Some(Arc::clone(&hook) as Arc<dyn Failpoints>))).unwrap();
        let resources = CompactionResources::new(32 << 20, None).unwrap();
        let all: Vec<i64> = (0..6_000).collect();
        let compacted = partition.compact_all(&resources).await;
        partition.tune(Tuning { indexes: index("name"), ..partition.tuning().as_ref().clone() }).unwrap();
        let indexed = partition.build_indexes(&resources).await;
        assert!(hook.done.load(Ordering::SeqCst), "{step:?} is never met");
        assert_eq!(ids(&partition, None).await, all, "{step:?}: {compacted:?}, {indexed:?}");
        drop(partition);

        // It starts twice on the full disk, and again when there is room; each time with the same rows and files.
        disk.fill();
        for _ in 0..2 {
            let partition = reopen(&dir, options(None)).await;
            assert_eq!(ids(&partition, None).await, all, "{step:?}, full");
            assert_eq!(partition.version(), 3, "{step:?}");
        }
        disk.make_room();
        let partition = reopen(&dir, options(None)).await;
        partition.collect_garbage(SystemTime::now() + Duration::from_secs(1)).await.unwrap();
        assert_eq!(data_files(&dir).len() as u64, partition.summary().files, "{step:?}: no orphans");
        partition.compact_all(&resources).await.unwrap();
        assert_eq!(partition.summary().files, 1, "{step:?}");
        let report = partition.build_indexes(&resources).await.unwrap();
        assert_eq!(report.covered, report.files, "{step:?}");
        put(&partition, WriteMode::Append, &[numbers(6_000, 6_010)]).await;
        assert_eq!(ids(&partition, None).await, (0..6_010).collect::<Vec<_>>(), "{step:?}");
        assert!(partition.verify().await.unwrap().damaged.is_empty(), "{step:?}");
    }
}
