//! A cluster that was restored from a copy of a store, while the original may still run.
//!
//! It has the original's ID, and so the same names for replication slots and objects. Until it takes over, it keeps away
//! from the original's locations, follows no change stream and writes to no source.
use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotLocation, address::Address},
};

use crate::state::{apply::Applied, catalog::Catalog, cluster::ClusterState, command::Outcome};

const REMEDY: &str = "once the original cluster is gone for good, run `ancho cluster restore --take-over`";

impl Catalog {
    /// The store that it was written to.
    #[must_use]
    pub fn location(&self) -> Option<&SnapshotLocation> {
        self.cluster.snapshots.location.as_ref()
    }

    /// As [`ClusterState::is_copy`].
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.cluster.original.is_some()
    }
}

impl ClusterState {
    /// Whether it was restored from a copy of a store, and has not taken over from the original.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.recovery.original.is_some()
    }

    /// Checks that a dataset may follow the changes of its source, and write to it.
    ///
    /// # Errors
    /// `Invalid` in a copy.
    pub fn check_owns_source(&self, dataset: &str) -> Result<()> {
        if self.is_copy() { Err(Error::invalid(paused(dataset))) } else { Ok(()) }
    }

    /// Checks a location that the cluster is to write to.
    ///
    /// # Errors
    /// `Invalid` if it is one of the original's.
    pub fn check_not_original(&self, address: &Address) -> Result<()> {
        // A server has many names. Only that of this cluster's store is known to be another than the original's.
        let store = self.snapshots.location.as_ref().map(SnapshotLocation::address);
        let is_own_server = store.is_some_and(|own| own.shares_server(address) && !own.url().starts_with("file:"));
        let mut original = self.recovery.original.iter().flatten();
        if original.any(|other| other == address || (other.url() == address.url() && !is_own_server)) {
            return Err(Error::invalid(format!(
                "this cluster was restored from a copy, and {} belongs to the original; name another location, or \
                 {REMEDY}",
                address.url()
            )));
        }
        Ok(())
    }

    /// Ends a restore that made a copy.
    pub(super) fn pause_sources(&mut self) {
        self.dropped_cold_tiers.clear();
        let streamed = self.listed().filter(|table| table.is_streamed()).map(|table| table.name.to_string());
        let troubles: Vec<(String, String)> = streamed.map(|name| (name.clone(), paused(&name))).collect();
        self.troubles.extend(troubles);
    }

    pub(in crate::state) fn take_over_from_original(&mut self) -> Applied {
        if self.recovery.original.take().is_some() {
            self.troubles.clear();
        }
        Ok(Outcome::Done)
    }
}

fn paused(dataset: &str) -> String {
    format!(
        "this cluster was restored from a copy, so dataset {dataset} neither follows its source nor writes to it; {REMEDY}"
    )
}
