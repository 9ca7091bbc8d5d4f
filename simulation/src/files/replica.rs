//! The data files of one partition on one disk.
use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::{clock::Time, disk::PartitionDisk};

/// The files of a version.
#[derive(Debug, Clone, Default)]
pub(super) struct Manifest {
    pub(super) version: usize,
    pub(super) files: BTreeSet<Uuid>,
    /// Those that were on the disk of an executor which had lost the partition, and so were not held.
    pub(super) released: BTreeSet<Uuid>,
}

impl Manifest {
    /// Adds the files of the later versions on a disk.
    pub(super) fn catch_up(&mut self, disk: &PartitionDisk) {
        for version in disk.versions.iter().skip(self.version) {
            if version.change.overwrite {
                self.files.clear();
            }
            self.files.insert(version.write.0);
            self.version += 1;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Replica {
    pub(super) current: Manifest,
    /// The files that are not on disk, of any version.
    pub(super) remote: BTreeSet<Uuid>,
    /// Running queries, each with its end and the files that it has pinned.
    pub(super) scans: Vec<(Time, BTreeSet<Uuid>)>,
    /// Files that were read back from the store, each with the time at which it leaves the disk.
    pub(super) evicting: BTreeMap<Uuid, Time>,
    /// Until then, its executor does not know its files.
    pub(super) opens_at: Time,
    pub(super) was_follower: bool,
}

impl Replica {
    pub(super) fn has_remote_files(&self) -> bool {
        !self.current.files.is_disjoint(&self.remote)
    }

    /// The remote files of running queries.
    pub(super) fn pinned(&self) -> impl Iterator<Item = &Uuid> {
        self.scans.iter().flat_map(|(_, files)| files.intersection(&self.remote))
    }
}
