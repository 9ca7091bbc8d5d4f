//! Random histories of writes, evictions, fills, moves and restarts, with a sweep without grace after each step. Whatever a
//! reader can reach exists.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use cayenne::PinnedVersion;

use super::*;

const STEPS: usize = 24;

/// What keeps an object from the sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hold {
    /// The remote files of the owner's versions.
    Owner,
    /// Those of a former owner, which still has readers.
    FormerOwner,
    /// The owner's current files, which a move may leave in the store.
    Evictable,
}

struct World {
    root: TempDir,
    store: Arc<Store>,
    cache: Arc<DiskCache>,
    owner: Partition,
    former: Vec<Partition>,
    /// Each with the IDs that it must find.
    readers: Vec<(PinnedVersion, Vec<i64>)>,
    rows: BTreeSet<i64>,
    without: Option<Hold>,
}

impl World {
    /// What is to be kept, as the executors answer now.
    fn held(&self) -> BTreeSet<Uuid> {
        let remote = |partition: &Partition| partition.held_objects().into_iter().map(|(file, _)| file);
        let holds = [
            (Hold::Owner, remote(&self.owner).collect()),
            (Hold::FormerOwner, self.former.iter().flat_map(remote).collect()),
            (Hold::Evictable, self.owner.evictable_files()),
        ];
        holds.into_iter().filter(|(hold, _)| Some(*hold) != self.without).flat_map(|(_, files)| files).collect()
    }

    async fn step(&mut self, random: &mut StdRng) -> cayenne::Result<()> {
        let files = self.owner.evictable_files();
        let file = files.get(random.random_range(0..files.len().max(1))).copied().unwrap_or_default();
        match random.random_range(0..13) {
            step @ (0 | 1 | 12) => {
                let (from, mode) = (
                    random.random_range(0..2 * ROWS),
                    if step == 0 { WriteMode::Append } else { WriteMode::Overwrite },
                );
                self.rows.retain(|_| mode == WriteMode::Append);
                let write = stage(&self.owner, mode, &[wide(from, from + ROWS)]).await?;
                self.owner.publish(write, self.owner.version() + 1).await?;
                self.rows.extend(from..from + ROWS);
            }
            2 => _ = self.owner.compact_all(&CompactionResources::new(64 << 20, None)?).await?,
            3..=5 => _ = self.owner.evict(file, &folder()).await?,
            6 => self.owner.fill(file).await?,
            7 | 8 => self.readers.push((self.owner.pin(None)?, self.rows.iter().copied().collect())),
            9 => {
                self.readers.truncate(random.random_range(0..=self.readers.len()));
                self.owner.collect_garbage(SystemTime::now() + Duration::from_secs(3600)).await?;
            }
            10 => {
                let dir = self.root.path().join(self.former.len().to_string());
                let moved = copy(&self.owner, &dir, self.cache.clone(), uncached()).await?;
                self.former.push(std::mem::replace(&mut self.owner, moved));
            }
            _ => {
                self.readers.retain(|(pin, _)| pin.partition().dir() != self.owner.dir());
                self.owner = restarted(self.owner.clone(), &self.cache).await;
            }
        }
        Ok(())
    }

    async fn check(&self) -> Result<(), String> {
        let current = (self.owner.pin(None).unwrap(), self.rows.iter().copied().collect());
        for (pin, ids) in self.readers.iter().chain([&current]) {
            assert_eq!(&read(pin, &[0]).await.map_err(|error| error.to_string())?, ids);
        }
        Ok(())
    }
}

/// The first failure of a history.
async fn history(seed: u64, without: Option<Hold>) -> Result<(), String> {
    let (root, mut random) = (TempDir::new().unwrap(), StdRng::seed_from_u64(seed));
    let (owner, store) = stored(&root.path().join("first"), 1, uncached()).await;
    let cache = store.cache(if seed.is_multiple_of(2) { 0 } else { 1 << 20 });
    owner.set_disk_cache(&cache);
    let rows = (0..ROWS).collect();
    let mut world = World { root, store, cache, owner, former: Vec::new(), readers: Vec::new(), rows, without };
    for _ in 0..STEPS {
        world.store.upload(&world.owner).await;
        // The answers are older than the step, as a sweep's are older than its deletes.
        let held = world.held();
        world.step(&mut random).await.map_err(|error| error.to_string())?;
        world.store.files.lock().unwrap().retain(|file, _| held.contains(file));
        world.check().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_a_reader_can_reach_exists() {
    for seed in [0, 1, 6] {
        history(seed, None).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_hold_is_needed() {
    for (hold, seed) in [(Hold::Owner, 0), (Hold::FormerOwner, 6), (Hold::Evictable, 0)] {
        let failure = history(seed, Some(hold)).await.expect_err(&format!("seed {seed} without {hold:?}"));
        assert!(failure.contains("is missing"), "{hold:?}: {failure}");
    }
}
