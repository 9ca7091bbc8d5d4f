//! What the object store has of a partition whose table promises `durability: object_store`: a checkpoint, and every commit
//! since. Owners upload before the commit; the commit is what makes an upload a part of the journal.
//!
//! A write deletes rows by file and position, and compaction gives rows other files. So each write comes with a checkpoint that
//! has the rewritten files which it counts on, and the journal begins at the newest checkpoint of all. That one suits the
//! other writes too, since files stay as they are while a staged write counts on them.
use std::sync::Arc;

use ancho_core::{
    alter::ColumnChange,
    ids::WriteId,
    snapshot::{SnapshotLocation, StoredObject},
};
use serde::{Deserialize, Serialize};

use super::cluster::Partition;

/// See the module.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Journal {
    /// Where it is.
    pub location: SnapshotLocation,
    /// Where it begins.
    pub checkpoint: Checkpoint,
    /// One for each version after the checkpoint's, up to the committed one.
    pub entries: Vec<JournalEntry>,
    /// The checkpoint before, and what leads from there to this one: to fall back on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Arc<(Checkpoint, Vec<JournalEntry>)>>,
}

impl Journal {
    /// The oldest version that it leads on from.
    #[must_use]
    pub fn first_version(&self) -> u64 {
        self.former.as_ref().map_or(self.checkpoint.version, |former| former.0.version)
    }

    /// What leads from a version to the committed one; `None` if it does not reach back so far.
    #[must_use]
    pub fn since(&self, version: u64) -> Option<Vec<&JournalEntry>> {
        let skipped = usize::try_from(version.checked_sub(self.first_version())?).ok()?;
        Some(self.former.iter().flat_map(|former| &former.1).chain(&self.entries).skip(skipped).collect())
    }

    /// Begins at a checkpoint if that is newer, and returns whether it is.
    pub(super) fn advance(&mut self, checkpoint: Checkpoint) -> bool {
        let is_newer = checkpoint.is_newer_than(&self.checkpoint);
        if is_newer {
            let covered = usize::try_from(checkpoint.version - self.checkpoint.version).unwrap_or(usize::MAX);
            let covered = self.entries.drain(..covered.min(self.entries.len())).collect();
            self.former = Some(Arc::new((std::mem::replace(&mut self.checkpoint, checkpoint), covered)));
        }
        is_newer
    }
}

/// The manifest of a version in the store, with all its data files.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The version.
    pub version: u64,
    /// Epoch of the primary that made it.
    pub epoch: u64,
    /// The state of that one's files; grows with each rewriting.
    pub generation: u64,
    /// The manifest.
    pub manifest: StoredObject,
}

impl Checkpoint {
    fn is_newer_than(&self, other: &Self) -> bool {
        (self.version, self.epoch, self.generation) > (other.version, other.epoch, other.generation)
    }
}

/// What made a version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalEntry {
    /// A write, whose manifest this is.
    Write(WriteId, StoredObject),
    /// A change of columns, which needs no rows.
    Alter(WriteId, ColumnChange),
}

/// What a primary has uploaded for its part of a write.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Uploaded {
    /// Where to.
    pub location: SnapshotLocation,
    /// A checkpoint from which the write can be replayed.
    pub checkpoint: Checkpoint,
    /// The manifest of the write.
    pub write: StoredObject,
}

impl Partition {
    /// Its journal, if that is at this location.
    #[must_use]
    pub fn journal_at(&self, location: &SnapshotLocation) -> Option<&Journal> {
        self.journal.as_deref().filter(|journal| journal.location == *location)
    }

    /// Whether no version would be missing in the store if this upload made the next one.
    pub(super) fn is_continued_by(&self, uploaded: &Uploaded) -> bool {
        match self.journal_at(&uploaded.location) {
            Some(_) => uploaded.checkpoint.version <= self.version,
            None => uploaded.checkpoint.version == self.version,
        }
    }

    /// Enters the write that makes the next version. One that was not uploaded ends the journal.
    pub(super) fn journal_write(&mut self, write_id: WriteId, uploaded: Option<Uploaded>) {
        let former = self.journal.take();
        let Some(Uploaded { location, checkpoint, write }) = uploaded else { return };
        let mut journal = match former.filter(|journal| journal.location == location) {
            Some(journal) => Arc::unwrap_or_clone(journal),
            None => Journal { location, checkpoint: checkpoint.clone(), entries: Vec::new(), former: None },
        };
        journal.advance(checkpoint);
        journal.entries.push(JournalEntry::Write(write_id, write));
        self.journal = Some(Arc::new(journal));
    }

    /// Enters the change of columns that makes the next version.
    pub(super) fn journal_change(&mut self, write_id: WriteId, change: &ColumnChange) {
        if let Some(journal) = &mut self.journal {
            Arc::make_mut(journal).entries.push(JournalEntry::Alter(write_id, change.clone()));
        }
    }
}
