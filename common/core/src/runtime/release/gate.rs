//! The refusal of something that needs a higher cluster version.
use super::ClusterVersion;
use crate::runtime::error::{Error, Result};

impl ClusterVersion {
    /// Checks that a cluster at this version has reached the one that `what` needs.
    ///
    /// # Errors
    /// `Unsupported`, naming both versions and the remedy.
    pub fn require(self, needed: Self, what: &str) -> Result<()> {
        if self >= needed {
            return Ok(());
        }
        Err(Error::unsupported(format!(
            "{what} needs cluster version {needed}, but the cluster is at version {self}; upgrade all nodes, then run \
             `ancho cluster upgrade finalize`"
        )))
    }
}
