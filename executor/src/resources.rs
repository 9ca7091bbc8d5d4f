//! Memory and disk of an executor, and what each of its parts may take.
//!
//! | of the memory | for |
//! |---|---|
//! | a fraction (0.2) | compaction: sorting, and the file that it writes |
//! | an eighth | a pool of its own for primary keys: their indexes, and the keys of writes |
//! | a quarter | the segment cache, whose first 32 MiB come on top. Unless its size is given, it lends the rest to the pool |
//! | the rest | one pool of queries and writes; each query has a share, and spills beyond it |
//!
//! What finds no room fails alone, with `RESOURCE_EXHAUSTED`. Spilled rows go to the disk of the data directory.
mod closer;
mod spill;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use ancho_core::{machine::spill_limit, object_stores::ObjectStores};
use ancho_exec::plan::budget::SharedPool;
use cayenne::{CompactionResources, CompactionRunnerOptions, DiskLimit, PartitionOptions, ReadCache};
use datafusion::execution::{
    disk_manager::{DiskManagerBuilder, DiskManagerMode},
    memory_pool::{GreedyMemoryPool, MemoryPool},
    runtime_env::{RuntimeEnv, RuntimeEnvBuilder},
};

use crate::{
    disk::DiskSpace,
    error::{Error, Result},
    host::HostOptions,
    identity::DataDir,
    options::ExecutorOptions,
};

/// Memory where the options name none. The command line always does.
const DEFAULT_MEMORY: usize = 4 << 30;
/// Share of the memory that indexes of keys may take.
const KEY_SHARE: usize = 8;
/// The segment cache takes this share of the memory by default. No more than that counts against the memory.
const SEGMENT_SHARE: u64 = 4;
/// So much of the segment cache comes on top of the memory, so that a small executor keeps a usable pool.
const UNCOUNTED_SEGMENT_BYTES: u64 = 32 << 20;
/// Unless its size is given, the segment cache keeps so many bytes for each stream that the page cache has too.
const COPY_BYTES_PER_STREAM: u64 = 128 << 20;
/// It lends memory in these steps, so that few reservations have to evict.
const LOAN_STEP: usize = 8 << 20;
/// By default, each compaction thread takes so many streams and bytes of compaction's memory.
const STREAMS_PER_COMPACTION: usize = 8;
const BYTES_PER_COMPACTION: usize = 1 << 30;
/// Where what does not fit into memory goes, below the data directory. Emptied at each start.
const SPILL: &str = "spill";
/// Below it, for queries and for compaction.
const QUERIES: &str = "queries";
const COMPACTION: &str = "compaction";
/// What is left free of a disk unless it is said: this share of it …
const RESERVE_SHARE: u64 = 20;
/// … and no more than this.
const LARGEST_RESERVE: u64 = 1 << 30;

/// See the module.
#[derive(Debug)]
pub(crate) struct Resources {
    memory: usize,
    pool: Arc<dyn MemoryPool>,
    compaction: usize,
    keys: usize,
    key_pool: Arc<dyn MemoryPool>,
    threads: usize,
    cache: ReadCache,
    segments: u64,
    /// `None` where the disk has no room for a directory: then the system's temporary one is used.
    spill: Option<PathBuf>,
    reserve: u64,
}

impl Resources {
    /// Divides what the options give, and empties the directory for spilled rows.
    ///
    /// # Errors
    /// The directory cannot be emptied, or the disk cannot be looked at.
    pub(crate) fn new(options: &ExecutorOptions, data_dir: &DataDir) -> Result<Self> {
        let memory = match usize::try_from(options.memory_bytes) {
            Ok(0) | Err(_) => DEFAULT_MEMORY,
            Ok(bytes) => bytes,
        };
        ancho_core::limits::memory::set_process_memory(memory);
        let compaction = CompactionResources::share(memory, options.compaction_memory_fraction);
        let keys = memory / KEY_SHARE;
        let segments = options.segment_cache_bytes.unwrap_or(memory as u64 / SEGMENT_SHARE);
        let reserve = match options.disk_reserve_bytes {
            Some(bytes) => bytes,
            None => (DiskSpace::of(data_dir.path())?.total / RESERVE_SHARE).min(LARGEST_RESERVE),
        };
        let cache = ReadCache::new(usize::try_from(options.footer_cache_bytes).unwrap_or(usize::MAX));
        let cached = counted(segments, memory);
        let own = memory.saturating_sub(compaction + keys + cached);
        let (cache, pool) = if options.segment_cache_bytes.is_some() {
            (cache.with_segments(segments), SharedPool::new(own))
        } else {
            let copies = COPY_BYTES_PER_STREAM * u64::from(options.streams.max(1));
            let cache = cache.with_segments_by_need(segments, copies);
            (cache.clone(), borrowing_pool(own, cached, cache))
        };
        Ok(Self {
            memory,
            pool: Arc::new(pool),
            compaction,
            keys,
            key_pool: Arc::new(GreedyMemoryPool::new(keys)),
            threads: compaction_threads(options, compaction),
            cache,
            segments,
            spill: emptied(data_dir.path().join(SPILL))?,
            reserve,
        })
    }

    /// The host's options with the shares of its parts.
    pub(crate) fn of_host(&self, options: HostOptions) -> HostOptions {
        HostOptions {
            partitions: PartitionOptions {
                memory_pool: Some(Arc::clone(&self.pool)),
                key_pool: Some(Arc::clone(&self.key_pool)),
                disk: DiskLimit::keep_free(self.reserve),
                cache: self.cache.clone(),
                ..options.partitions
            },
            key_memory_bytes: self.keys,
            compaction: CompactionRunnerOptions {
                threads: self.threads,
                memory_bytes: self.compaction,
                spill_directory: self.spill.as_ref().map(|dir| dir.join(COMPACTION)),
            },
            ..options
        }
    }

    /// The bytes of the disk that writes leave free.
    pub(crate) fn disk_reserve(&self) -> u64 {
        self.reserve
    }

    /// What queries run in.
    ///
    /// # Errors
    /// The spill directory cannot be used.
    pub(crate) fn of_queries(&self) -> Result<Arc<RuntimeEnv>> {
        let unusable = |e| Error::Options(format!("the directory for spilled rows cannot be used: {e}"));
        let disk = DiskManagerBuilder::default();
        let disk = match &self.spill {
            Some(dir) => {
                let files = spill::files(dir.join(QUERIES), self.reserve).map_err(unusable)?;
                disk.with_mode(DiskManagerMode::Custom(files))
            }
            None => disk.with_max_temp_directory_size(spill_limit(&std::env::temp_dir())),
        };
        RuntimeEnvBuilder::new()
            .with_disk_manager_builder(disk)
            .with_memory_pool(Arc::clone(&self.pool))
            .with_object_store_registry(Arc::new(ObjectStores::default()))
            .build_arc()
            .map_err(unusable)
    }

    /// The pool of queries and writes.
    pub(crate) fn pool(&self) -> &Arc<dyn MemoryPool> {
        &self.pool
    }

    /// For the log.
    pub(crate) fn report(&self) {
        tracing::info!(
            memory_mib = self.memory >> 20,
            compaction_mib = self.compaction >> 20,
            compaction_threads = self.threads,
            keys_mib = self.keys >> 20,
            footers_mib = self.cache.limit_bytes() >> 20,
            segments_mib = self.segments >> 20,
            disk_reserve_mib = self.reserve >> 20,
            spill = %self.spill.as_deref().unwrap_or(Path::new("(temporary directory of the system)")).display(),
            "memory and disk"
        );
    }
}

/// A pool that takes what it needs beyond its `own` bytes from the cache, up to `cached`.
fn borrowing_pool(own: usize, cached: usize, cache: ReadCache) -> SharedPool {
    SharedPool::observed(own + cached, move |reserved| {
        cache.lend(reserved.saturating_sub(own).next_multiple_of(LOAN_STEP).min(cached) as u64);
    })
}

fn compaction_threads(options: &ExecutorOptions, bytes: usize) -> usize {
    match options.compaction_threads {
        0 => (options.streams as usize / STREAMS_PER_COMPACTION).min(bytes / BYTES_PER_COMPACTION).max(1),
        threads => threads,
    }
}

/// The bytes of the memory that a segment cache of this size takes. The rest of a larger one comes on top.
fn counted(segments: u64, memory: usize) -> usize {
    segments.min(memory as u64 / SEGMENT_SHARE).saturating_sub(UNCOUNTED_SEGMENT_BYTES) as usize
}

/// The directory for spilled rows, without those of an earlier start. None where the disk is too full even for that: an
/// executor starts on it, and serves reads.
fn emptied(dir: PathBuf) -> Result<Option<PathBuf>> {
    match fs::remove_dir_all(&dir) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(Error::io("emptying", &dir)(e)),
        _ => {}
    }
    for part in [QUERIES, COMPACTION] {
        let path = dir.join(part);
        match ancho_core::private::directory(&path) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::StorageFull => {
                tracing::warn!(dir = %path.display(), "no room on the disk to spill rows");
                return Ok(None);
            }
            Err(e) => return Err(Error::io("creating", &path)(e)),
        }
    }
    Ok(Some(dir))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use ancho_core::error::ErrorKind;
    use arrow::error::ArrowError;
    use bytes::Bytes;
    use datafusion::execution::memory_pool::MemoryConsumer;
    use futures::TryStreamExt;

    use super::*;

    #[test]
    fn what_was_spilled_before_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let spill = dir.path().join("spill");
        fs::create_dir_all(spill.join("queries/old")).unwrap();
        fs::write(spill.join("queries/old/rows"), "x").unwrap();
        assert_eq!(emptied(spill.clone()).unwrap(), Some(spill.clone()));
        assert_eq!(fs::read_dir(spill.join(QUERIES)).unwrap().count(), 0);
    }

    #[test]
    fn the_segment_cache_counts_up_to_a_quarter_of_the_memory() {
        let mib = [(32, 128), (0, 4096), (1024, 4096), (8192, 4096)]
            .map(|(segments, memory): (u64, usize)| counted(segments << 20, memory << 20) >> 20);
        assert_eq!(mib, [0, 0, 992, 992]);
    }

    #[test]
    fn compaction_threads_follow_streams_and_memory_unless_given() {
        for (given, streams, gib, expected) in
            [(0, 2, 64, 1), (0, 32, 64, 4), (0, 64, 2, 2), (0, 64, 0, 1), (1, 64, 64, 1)]
        {
            let options =
                ExecutorOptions { compaction_threads: given, streams, ..ExecutorOptions::new("", Vec::new()) };
            assert_eq!(compaction_threads(&options, gib << 30), expected);
        }
    }

    /// Spills four bytes under a reserve that follows from the disk's space, and reads them back.
    async fn spill_with(reserve: impl FnOnce(DiskSpace) -> u64) -> ancho_core::error::Result<Vec<u8>> {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let mut options = ExecutorOptions::new(dir.path(), Vec::new());
        options.disk_reserve_bytes = Some(reserve(DiskSpace::of(dir.path()).unwrap()));
        let runtime = Resources::new(&options, &data_dir).unwrap().of_queries().unwrap();
        let file = runtime.disk_manager.create_tmp_file("a test")?;
        let mut writer = file.open_writer()?;
        writer.write_all(b"rows").map_err(ArrowError::from)?;
        writer.finish()?;
        let chunks: Vec<Bytes> = file.read_stream()?.try_collect().await?;
        Ok(chunks.concat())
    }

    #[tokio::test]
    async fn spilling_leaves_the_reserve_free() {
        assert_eq!(spill_with(|_| 0).await.unwrap(), b"rows");
        // Less than the disk's size, but more than is free.
        let error = spill_with(|disk| disk.total - 1024).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Exhausted, "{error}");
        assert!(error.message.contains("--disk-reserve"), "{error}");
    }

    #[test]
    fn the_default_segment_cache_gives_way_to_a_large_join() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let options = ExecutorOptions { memory_bytes: 1 << 30, ..ExecutorOptions::new(dir.path(), Vec::new()) };
        let resources = Resources::new(&options, &data_dir).unwrap();
        assert_eq!(resources.segments, 256 << 20);
        let cache = resources.of_host(HostOptions::default()).partitions.cache;
        let join = MemoryConsumer::new("HashJoinInput").register(resources.pool());
        let all = (1 << 30) - resources.keys - resources.compaction;
        let own = all - (224 << 20);
        for (bytes, lent_mib) in [(own, 0), (own + 1, 8), (all, 224), (own + (40 << 20), 40), (0, 0)] {
            join.try_resize(bytes).unwrap();
            assert_eq!(cache.bytes().lent >> 20, lent_mib);
        }
        assert!(join.try_resize(all + 1).is_err());
    }

    #[test]
    fn the_memory_is_shared_out_once() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let mut options = ExecutorOptions::new(dir.path(), Vec::new());
        options.memory_bytes = 1 << 30;
        options.disk_reserve_bytes = Some(7);
        options.segment_cache_bytes = Some(256 << 20);
        let resources = Resources::new(&options, &data_dir).unwrap();
        let host = resources.of_host(HostOptions::default());
        assert_eq!(host.key_memory_bytes, 128 << 20);
        assert_eq!(host.compaction.memory_bytes, CompactionResources::share(1 << 30, 0.2));
        let pool = host.partitions.memory_pool.unwrap();
        let all = pool.memory_limit();
        assert_eq!(resources.segments, 256 << 20);
        let left = (1 << 30) - host.key_memory_bytes - host.compaction.memory_bytes - (224 << 20);
        assert!(matches!(all, datafusion::execution::memory_pool::MemoryLimit::Finite(n) if n == left));
        // Tables that ask for more than there is for keys do not get it.
        let keys = host.partitions.key_pool.unwrap();
        assert!(
            matches!(keys.memory_limit(), datafusion::execution::memory_pool::MemoryLimit::Finite(n) if n == 128 << 20)
        );
        // Queries draw on the same pool as writes.
        assert!(Arc::ptr_eq(&pool, &resources.of_queries().unwrap().memory_pool));
    }
}
