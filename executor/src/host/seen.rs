//! The newest cluster state that this executor has acted on, kept in `seen.json` in its data directory. What it
//! was assigned in that state is kept in `assigned.json`, which is large and does not change with a commit.
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use ancho_core::{
    ids::{PartitionId, TableId},
    recovery::{Lineage, Seen, Verdict},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::assigned::Update;
use crate::{
    error::{Error, Result},
    identity::PARTITIONS,
};

const FILE: &str = "seen.json";
const ASSIGNED_FILE: &str = "assigned.json";

/// Assignments, and the history of the state that they come from.
#[derive(Debug)]
pub(super) struct Told {
    pub(super) update: Update,
    pub(super) lineage: Arc<Lineage>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Record {
    seen: Option<Seen>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Holdings {
    /// The table of each assigned partition, which the partition's own files do not tell.
    pub(super) tables: BTreeMap<PartitionId, TableId>,
    /// For a restore into a state that does not have these tables.
    pub(super) definitions: BTreeMap<TableId, String>,
    /// What `definitions` were last compared with. It stays the same from one commit to the next.
    #[serde(skip)]
    compared: Weak<Lineage>,
    /// The file has something else.
    #[serde(skip)]
    unsaved: bool,
}

impl Holdings {
    fn take_in(&mut self, Told { update, lineage }: &Told) {
        let tables = update.partitions.iter().map(|p| (PartitionId(p.partition_id), TableId(p.table_id)));
        if let Some(removed) = &update.removed {
            for id in removed {
                self.unsaved |= self.tables.remove(id).is_some();
            }
            for (id, table) in tables {
                self.unsaved |= self.tables.insert(id, table) != Some(table);
            }
        } else {
            let tables: BTreeMap<PartitionId, TableId> = tables.collect();
            self.unsaved |= tables != self.tables;
            self.tables = tables;
        }
        let former = std::mem::replace(&mut self.compared, Arc::downgrade(lineage));
        if !former.ptr_eq(&self.compared) && self.definitions != lineage.definitions {
            self.definitions.clone_from(&lineage.definitions);
            self.unsaved = true;
        }
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct SeenFile {
    dir: PathBuf,
    seen: Mutex<Option<Seen>>,
    holdings: Mutex<Holdings>,
    writing: tokio::sync::Mutex<()>,
}

impl SeenFile {
    /// Reads the files. A directory without them has seen nothing.
    pub(super) fn open(dir: &Path) -> Result<Self> {
        let record: Record = read(&dir.join(FILE))?;
        let holdings = Mutex::new(read(&dir.join(ASSIGNED_FILE))?);
        Ok(Self { dir: dir.to_owned(), seen: Mutex::new(record.seen), holdings, writing: tokio::sync::Mutex::new(()) })
    }

    pub(super) fn record(&self) -> (Option<Seen>, Holdings) {
        let seen = self.seen.lock().clone();
        (seen, self.holdings.lock().clone())
    }

    /// The verdict on assignments of a revision.
    pub(crate) fn verdict(&self, lineage: &Lineage, revision: u64) -> Verdict {
        let seen = self.seen.lock().clone();
        let was_replaced = seen.as_ref().is_some_and(|seen| seen.revision < lineage.history.restored_at);
        match lineage.verdict(revision, seen.as_ref()) {
            // The restore took no inventory here, and another one would find nothing.
            Verdict::Stale if was_replaced && self.holds_nothing() => Verdict::Rejoin,
            verdict => verdict,
        }
    }

    /// Partitions stay on disk for a while after their assignment has ended.
    fn holds_nothing(&self) -> bool {
        let is_unassigned = self.holdings.lock().tables.is_empty();
        is_unassigned && fs::read_dir(self.dir.join(PARTITIONS)).is_ok_and(|mut entries| entries.next().is_none())
    }

    /// Records assignments before they are applied.
    ///
    /// A new revision alone must be durable too: after a restart, only it tells a backup of the same timeline from the
    /// current state. Commits do not wait for this: they are published by their own call, and the leader batches the
    /// assignments that differ only in versions.
    pub(super) async fn note(&self, told: &Told) {
        self.holdings.lock().take_in(told);
        *self.seen.lock() = Some(Seen { timelines: told.lineage.history.ids(), revision: told.update.state_index });
        self.save().await;
    }

    /// Records that assignments were refused. Within one timeline only the revision gave the older state away, and
    /// that would catch up; so no revision of it is accepted any more.
    pub(crate) async fn note_refused(&self, lineage: &Lineage) {
        if let Some(seen) = self.seen.lock().as_mut().filter(|s| s.timeline() == lineage.history.current()) {
            seen.revision = u64::MAX;
        }
        self.save().await;
    }

    /// A full disk must not stop the assignments that would free it, so a failure is only logged.
    async fn save(&self) {
        let _one = self.writing.lock().await;
        let holdings = {
            let mut holdings = self.holdings.lock();
            std::mem::take(&mut holdings.unsaved).then(|| holdings.clone())
        };
        let (dir, has_holdings) = (self.dir.clone(), holdings.is_some());
        let record = Record { seen: self.seen.lock().clone() };
        let write = move || -> io::Result<()> {
            let first = holdings.map_or(Ok(()), |holdings| replace(&dir, ASSIGNED_FILE, &holdings));
            replace(&dir, FILE, &record)?;
            File::open(&dir)?.sync_all()?;
            first
        };
        if let Err(error) = tokio::task::spawn_blocking(write).await.unwrap_or_else(|e| Err(io::Error::other(e))) {
            self.holdings.lock().unsaved |= has_holdings;
            tracing::warn!(dir = %self.dir.display(), %error, "cannot write {FILE} or {ASSIGNED_FILE}");
        }
    }
}

fn read<T: DeserializeOwned + Default>(path: &Path) -> Result<T> {
    match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
            let remedy = "remove it if the schedulers were not restored from a backup";
            Error::io("reading", path)(io::Error::other(format!("{error}; {remedy}")))
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(Error::io("reading", path)(error)),
    }
}

/// The caller syncs the directory.
pub(super) fn replace(dir: &Path, name: &str, content: &impl Serialize) -> io::Result<()> {
    let beside = dir.join(format!("{name}.new"));
    let mut file = File::create(&beside)?;
    file.write_all(&serde_json::to_vec(content)?)?;
    file.sync_all()?;
    fs::rename(&beside, dir.join(name))
}

#[cfg(test)]
mod tests {
    use ancho_core::recovery::History;
    use ancho_proto::v1 as proto;

    use super::*;

    fn told(state_index: u64, ids: std::ops::Range<u64>, removed: Option<Vec<PartitionId>>) -> Told {
        let assignment = |partition_id| Arc::new(proto::Assignment { partition_id, table_id: 1, ..Default::default() });
        Told {
            update: Update { state_index, partitions: ids.map(assignment).collect(), removed },
            lineage: Arc::default(),
        }
    }

    #[test]
    fn stored_files_are_read_whole() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/fixtures/executor_records");
        let (seen, holdings) = SeenFile::open(&dir).unwrap().record();
        assert_eq!((holdings.tables.len(), holdings.definitions.len()), (2, 1));
        let written = [(FILE, serde_json::to_vec(&Record { seen })), (ASSIGNED_FILE, serde_json::to_vec(&holdings))];
        for (name, bytes) in written {
            assert_eq!(bytes.unwrap(), fs::read(dir.join(name)).unwrap(), "{name}");
        }
    }

    #[tokio::test]
    async fn only_an_empty_executor_rejoins_a_restore_that_missed_it() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = dir.path().join(PARTITIONS);
        fs::create_dir(&partitions).unwrap();
        let file = SeenFile::open(dir.path()).unwrap();
        let verdict = |restored_at, revision| {
            let history = History { restored_at, ..History::default() };
            file.verdict(&Lineage { history, ..Lineage::default() }, revision)
        };
        file.note(&told(10, 0..0, None)).await;
        assert_eq!(verdict(11, 12), Verdict::Rejoin);
        // A backup of the schedulers, from before or after an earlier restore.
        assert_eq!([verdict(0, 9), verdict(5, 9)], [Verdict::Stale; 2]);

        fs::create_dir(partitions.join("1")).unwrap();
        assert_eq!(verdict(11, 12), Verdict::Stale);
        fs::remove_dir(partitions.join("1")).unwrap();
        file.note(&told(10, 1..2, None)).await;
        assert_eq!(verdict(11, 12), Verdict::Stale);
    }

    #[tokio::test]
    async fn a_commit_writes_the_revision_and_not_the_list_of_partitions() {
        let dir = tempfile::tempdir().unwrap();
        let file = SeenFile::open(dir.path()).unwrap();
        file.note(&told(1, 0..1000, None)).await;
        fs::remove_file(dir.path().join(ASSIGNED_FILE)).unwrap();
        file.note(&told(2, 7..8, Some(vec![]))).await;
        assert!(!dir.path().join(ASSIGNED_FILE).exists());
        assert!(fs::metadata(dir.path().join(FILE)).unwrap().len() < 100);

        file.note(&told(3, 1000..1002, Some(vec![PartitionId(0)]))).await;
        let (seen, holdings) = SeenFile::open(dir.path()).unwrap().record();
        assert_eq!((seen.unwrap().revision, holdings.tables.len()), (3, 1001));
    }
}
