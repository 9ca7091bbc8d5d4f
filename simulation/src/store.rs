//! The object store: manifests that are written once, and heads that change by conditional writes. While it is in trouble,
//! requests fail before they take effect or after.
use std::collections::BTreeMap;

use ancho_core::{
    ids::{PartitionId, TableId, WriteId},
    snapshot::{Head, SnapshotLocation},
};
use ancho_proto::v1;

use crate::{clock::Time, disk::Version};

/// Where it is, for the options of tables.
pub const URL: &str = "s3://simulated/state";

/// What a step of an executor has done to data files.
#[derive(Debug)]
pub(crate) enum FileEvent {
    Started,
    Created(PartitionId),
    /// A staged write was uploaded, with the checkpoint of this key.
    Journaled {
        partition: PartitionId,
        write: WriteId,
        checkpoint: String,
    },
    Exported {
        partition: PartitionId,
        call: u64,
    },
    /// The answer to that call has become a copy.
    Copied {
        partition: PartitionId,
        call: u64,
    },
    /// The copy has become the partition.
    Adopted(PartitionId),
    Restored {
        partition: PartitionId,
        manifest: String,
    },
    Read(PartitionId),
}

/// See the module's description.
#[derive(Debug, Default)]
pub struct Store {
    /// Of each table's snapshots.
    pub heads: BTreeMap<TableId, Head>,
    /// The share of requests that fail, and until when.
    pub trouble: (f64, Time),
    /// The versions that each manifest stands for; that of a write has one.
    manifests: BTreeMap<String, Vec<Version>>,
    /// What the running step of an executor has done to data files.
    pub(crate) file_events: Vec<FileEvent>,
}

/// The same as the state has it.
#[must_use]
pub fn location() -> SnapshotLocation {
    SnapshotLocation::parse(URL, &BTreeMap::new()).expect("a constant")
}

impl Store {
    /// Stores a manifest.
    pub(crate) fn put(&mut self, key: String, versions: Vec<Version>) {
        self.manifests.insert(key, versions);
    }

    /// What a manifest stands for.
    #[must_use]
    pub fn versions(&self, key: &str) -> Vec<Version> {
        self.manifests.get(key).cloned().unwrap_or_default()
    }

    /// What a restore arrives at that begins there.
    #[must_use]
    pub fn replayed(&self, start: &v1::PartitionSnapshot) -> Vec<Version> {
        let objects = start.manifest.iter().chain(start.journal.iter().flat_map(|entry| &entry.manifest));
        objects.flat_map(|object| self.versions(&object.key)).collect()
    }
}
