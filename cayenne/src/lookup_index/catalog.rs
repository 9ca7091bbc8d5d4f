//! The runs of an open partition, by data file and index.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool};
use parking_lot::Mutex;
use uuid::Uuid;

use super::record::{RunRecord, StoredRun};
use super::run::{Place, Run};

/// See the module.
#[derive(Debug)]
pub(crate) struct Catalog {
    /// What runs hold in memory is of this.
    pool: Option<Arc<dyn MemoryPool>>,
    runs: Mutex<HashMap<Uuid, Vec<Known>>>,
    /// Look-ups since they were last taken, by definition.
    probes: Mutex<HashMap<String, u64>>,
}

#[derive(Debug)]
struct Known {
    definition: String,
    run: Arc<Run>,
    condition: Condition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    Usable,
    /// Missing or corrupt: it is built again.
    Corrupt,
    /// A newer build wrote it: it is neither used nor replaced.
    TooNew,
}

impl Catalog {
    /// Without any run. What runs hold in memory is told to the pool.
    pub(crate) fn new(pool: Option<Arc<dyn MemoryPool>>) -> Self {
        Self { pool, runs: Mutex::default(), probes: Mutex::default() }
    }

    /// Counts one look-up in an index, however many keys and files it has.
    pub(crate) fn count_probe(&self, definition: &str) {
        let mut probes = self.probes.lock();
        if let Some(count) = probes.get_mut(definition) {
            *count += 1;
            return;
        }
        probes.insert(definition.to_owned(), 1);
    }

    pub(crate) fn take_probes(&self) -> HashMap<String, u64> {
        std::mem::take(&mut *self.probes.lock())
    }

    /// Runs of a data file with so many rows.
    pub(crate) fn add(&self, dir: &Path, file: Uuid, rows: u64, records: &[RunRecord]) {
        if records.is_empty() {
            return;
        }
        let mut runs = self.runs.lock();
        let known = runs.entry(file).or_default();
        for record in records {
            let place = match &record.stored {
                StoredRun::File { name, bytes } => {
                    Place::File { name: name.clone(), path: dir.join(name), bytes: *bytes }
                }
                StoredRun::Inline(bytes) => Place::Inline(Bytes::from(bytes.clone())),
            };
            known.retain(|known| known.definition != record.definition);
            let memory = self.pool.as_ref().map(|pool| MemoryConsumer::new("cayenne index").register(pool));
            let run = Arc::new(Run::new(place, rows, memory));
            known.push(Known { definition: record.definition.clone(), run, condition: Condition::Usable });
        }
    }

    pub(crate) fn find(&self, file: Uuid, definition: &str) -> Option<Arc<Run>> {
        let runs = self.runs.lock();
        let known = runs
            .get(&file)?
            .iter()
            .find(|known| known.condition == Condition::Usable && known.definition == definition)?;
        Some(Arc::clone(&known.run))
    }

    /// The usable runs of a data file, with their definitions.
    pub(crate) fn of_file(&self, file: Uuid) -> Vec<(String, Arc<Run>)> {
        let runs = self.runs.lock();
        let usable = runs.get(&file).into_iter().flatten().filter(|known| known.condition == Condition::Usable);
        usable.map(|known| (known.definition.clone(), Arc::clone(&known.run))).collect()
    }

    /// Whether a data file has a run that must not be built again.
    pub(crate) fn has(&self, file: Uuid, definition: &str) -> bool {
        let runs = self.runs.lock();
        let mut known = runs.get(&file).into_iter().flatten();
        known.any(|known| known.condition != Condition::Corrupt && known.definition == definition)
    }

    /// A run could not be read. It stays until another one takes its place, or its data file goes.
    pub(crate) fn give_up(&self, partition: &crate::error::Place, file: Uuid, run: &Arc<Run>, error: &io::Error) {
        if crate::error::is_out_of_descriptors(error) {
            return;
        }
        let condition = if error.kind() == io::ErrorKind::Unsupported {
            tracing::warn!(%partition, %file, %error, "an index of a newer release is kept; its data file is read in full");
            Condition::TooNew
        } else {
            tracing::warn!(%partition, %file, %error, "an index of a data file is damaged and made again");
            Condition::Corrupt
        };
        if let Some(known) = self.runs.lock().get_mut(&file) {
            known.iter_mut().filter(|known| Arc::ptr_eq(&known.run, run)).for_each(|known| known.condition = condition);
        }
    }

    /// Forgets the runs of data files that go; the files that hold them.
    pub(crate) fn remove<'a>(&self, files: impl IntoIterator<Item = &'a Uuid>) -> Vec<PathBuf> {
        let mut runs = self.runs.lock();
        files.into_iter().filter_map(|file| runs.remove(file)).flatten().filter_map(|known| path(&known.run)).collect()
    }

    /// Runs of indexes that nobody wants: of which data file, of which index.
    pub(crate) fn unwanted(&self, wanted: &HashSet<String>) -> Vec<(Uuid, String)> {
        let runs = self.runs.lock();
        let of = |(file, known): (&Uuid, &Vec<Known>)| {
            let unwanted = known.iter().filter(|known| !wanted.contains(&known.definition));
            unwanted.map(|known| (*file, known.definition.clone())).collect::<Vec<_>>()
        };
        runs.iter().flat_map(of).collect()
    }

    /// Forgets one run; the file that holds it.
    pub(crate) fn strike(&self, file: Uuid, definition: &str) -> Option<PathBuf> {
        let mut runs = self.runs.lock();
        let known = runs.get_mut(&file)?;
        let at = known.iter().position(|known| known.definition == definition)?;
        path(&known.swap_remove(at).run)
    }

    /// All runs, with their data files.
    pub(crate) fn all(&self) -> Vec<(Uuid, Arc<Run>)> {
        let runs = self.runs.lock();
        runs.iter().flat_map(|(file, known)| known.iter().map(|known| (*file, Arc::clone(&known.run)))).collect()
    }

    /// Names of the files that hold runs.
    pub(crate) fn names(&self) -> HashSet<String> {
        let name = |run: &Run| match run.place() {
            Place::File { name, .. } => Some(name.clone()),
            Place::Inline(_) => None,
        };
        self.all().iter().filter_map(|(_, run)| name(run)).collect()
    }

    /// Bytes of runs in memory, and of all runs.
    pub(crate) fn bytes(&self) -> (usize, u64) {
        self.all().iter().fold((0, 0), |(memory, bytes), (_, run)| (memory + run.memory(), bytes + run.place().bytes()))
    }
}

fn path(run: &Run) -> Option<PathBuf> {
    match run.place() {
        Place::File { path, .. } => Some(path.clone()),
        Place::Inline(_) => None,
    }
}
