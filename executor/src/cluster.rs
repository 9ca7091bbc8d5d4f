//! What the session has learned of the cluster: its version, and where its schedulers are.
use ancho_common::{error::Result, release::ClusterVersion};
use arrow::array::RecordBatch;
use parking_lot::RwLock;

/// Written by the session, read by whatever stores data or calls a scheduler.
#[derive(Debug, Default)]
pub(crate) struct KnownCluster {
    id: RwLock<Option<String>>,
    version: RwLock<ClusterVersion>,
    schedulers: RwLock<Vec<String>>,
}

impl KnownCluster {
    /// Known before the first assignment.
    pub(crate) fn id(&self) -> Option<String> {
        self.id.read().clone()
    }

    pub(crate) fn set_id(&self, id: &str) {
        *self.id.write() = Some(id.to_owned());
    }

    /// Version 1 until a leader reports another. It arrives before any assignment that depends on it.
    pub(crate) fn version(&self) -> ClusterVersion {
        *self.version.read()
    }

    pub(crate) fn set_version(&self, version: ClusterVersion) {
        *self.version.write() = version;
    }

    /// Addresses of the schedulers, in the order in which to try them.
    pub(crate) fn schedulers(&self) -> Vec<String> {
        self.schedulers.read().clone()
    }

    pub(crate) fn set_schedulers(&self, urls: Vec<String>) {
        *self.schedulers.write() = urls;
    }

    /// Refuses rows whose files a node of this cluster version could not read.
    pub(crate) fn check_storable(&self, rows: &RecordBatch) -> Result<()> {
        let version = self.version();
        if version < ClusterVersion::V2 && cayenne::has_late_timestamps(rows) {
            return version.require(ClusterVersion::V2, "storing a timestamp after 9999-12-30 22:00");
        }
        Ok(())
    }
}
