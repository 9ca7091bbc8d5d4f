//! The newest cluster state that this executor has acted on, kept in `seen.json` in its data directory.
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use ancho_common::{
    ids::{PartitionId, TableId},
    recovery::{Lineage, Seen, Verdict},
};
use ancho_proto::v1 as proto;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

const FILE: &str = "seen.json";

/// A set of assignments, and the history of the state that they come from.
#[derive(Debug)]
pub(crate) struct Told {
    pub(crate) assignments: proto::Assignments,
    pub(crate) lineage: Lineage,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) seen: Option<Seen>,
    /// The table of each assigned partition, which the partition's own files do not tell.
    pub(super) tables: BTreeMap<PartitionId, TableId>,
    /// For a restore into a state that does not have these tables.
    pub(super) definitions: BTreeMap<TableId, String>,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct SeenFile {
    dir: PathBuf,
    record: Mutex<Record>,
    writing: tokio::sync::Mutex<()>,
}

impl SeenFile {
    /// Reads the file. A directory without one has seen nothing.
    pub(super) fn open(dir: &Path) -> Result<Self> {
        let path = dir.join(FILE);
        let record = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
                let remedy = "remove it if the schedulers were not restored from a backup";
                Error::io("reading", &path)(io::Error::other(format!("{error}; {remedy}")))
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Record::default(),
            Err(error) => return Err(Error::io("reading", &path)(error)),
        };
        Ok(Self { dir: dir.to_owned(), record: Mutex::new(record), writing: tokio::sync::Mutex::new(()) })
    }

    pub(super) fn record(&self) -> Record {
        self.record.lock().clone()
    }

    pub(crate) fn verdict(&self, told: &Told) -> Verdict {
        told.lineage.verdict(told.assignments.state_index, self.record.lock().seen.as_ref())
    }

    /// Records assignments before they are applied.
    ///
    /// A new revision alone must be durable too: after a restart, only it tells a backup of the same timeline from the
    /// current state. Commits do not wait for this: they are published by their own call, and the leader batches the
    /// assignments that differ only in versions.
    pub(super) async fn note(&self, Told { assignments, lineage }: &Told) {
        let seen = Some(Seen { timelines: lineage.history.ids(), revision: assignments.state_index });
        let tables = assignments.partitions.iter().map(|p| (PartitionId(p.partition_id), TableId(p.table_id)));
        *self.record.lock() = Record { seen, tables: tables.collect(), definitions: lineage.definitions.clone() };
        self.save().await;
    }

    /// Records that assignments were refused. Within one timeline only the revision gave the older state away, and
    /// that would catch up; so no revision of it is accepted any more.
    pub(crate) async fn note_refused(&self, lineage: &Lineage) {
        if let Some(seen) = self.record.lock().seen.as_mut().filter(|s| s.timeline() == lineage.history.current()) {
            seen.revision = u64::MAX;
        }
        self.save().await;
    }

    /// A full disk must not stop the assignments that would free it, so a failure is only logged.
    async fn save(&self) {
        let _one = self.writing.lock().await;
        let (dir, record) = (self.dir.clone(), self.record());
        let write = move || -> io::Result<()> {
            let beside = dir.join(format!("{FILE}.new"));
            let mut file = File::create(&beside)?;
            file.write_all(&serde_json::to_vec(&record)?)?;
            file.sync_all()?;
            fs::rename(&beside, dir.join(FILE))?;
            File::open(&dir)?.sync_all()
        };
        if let Err(error) = tokio::task::spawn_blocking(write).await.unwrap_or_else(|e| Err(io::Error::other(e))) {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot write {FILE}");
        }
    }
}
