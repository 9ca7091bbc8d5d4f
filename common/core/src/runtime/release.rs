//! What this build can speak: the cluster versions that it supports, and the version of its plans.
mod executor;
mod gate;

use std::{fmt, sync::OnceLock};

use serde::{Deserialize, Serialize};

pub use self::executor::ExecutorRelease;
use crate::runtime::error::{Error, Result};

/// The replicated number that gates commands, fields, rules of `apply` and stored formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// Release 0.1.0, which reports no version.
    pub const V1: Self = Self(1);
    /// Adds the cluster version itself, membership changes and restores from the object store.
    pub const V2: Self = Self(2);
    /// Adds journals for all tables, undo, file privileges, and identity and generated columns.
    pub const V3: Self = Self(3);
    /// Adds the history of table names, and revocations that reach dropped tables.
    pub const V4: Self = Self(4);
    /// Release 0.4.0.
    pub const V5: Self = Self(5);
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::V1
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The cluster versions that a node supports. The default is that of a node which reports none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRange {
    /// The oldest.
    pub min: ClusterVersion,
    /// The newest.
    pub max: ClusterVersion,
}

impl VersionRange {
    /// Checks that `node`, which has this range, can run in a cluster at `version`.
    ///
    /// # Errors
    /// `Conflict`, naming the node, both versions and the remedy.
    pub fn check(self, node: &str, version: ClusterVersion) -> Result<()> {
        let remedy = match version {
            _ if version > self.max => "run a newer release on it",
            _ if version < self.min.min(ClusterVersion::V4) => {
                "stop all nodes, then start them on this release, whose schedulers raise the version"
            }
            _ if version < self.min => "run an older release on it until `ancho cluster upgrade finalize` has run",
            _ => return Ok(()),
        };
        Err(Error::conflict(format!(
            "{node} supports cluster versions {self}, but the cluster is at version {version}; {remedy}"
        )))
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.min, self.max)
    }
}

/// What decides which other builds this one works with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// The cluster versions that it supports.
    pub cluster_versions: VersionRange,
    /// Version of Ancho's plan nodes, functions and aggregate states. Raise it with every change of these.
    pub plan_version: u32,
}

static CURRENT: OnceLock<Release> = OnceLock::new();

impl Release {
    /// The release that this source tree builds.
    pub const BUILT: Self =
        Self { cluster_versions: VersionRange { min: ClusterVersion::V4, max: ClusterVersion::V5 }, plan_version: 16 };

    /// The release of this process.
    #[must_use]
    pub fn current() -> Self {
        *CURRENT.get_or_init(|| Self::BUILT)
    }

    /// Makes this the release of the process, so that upgrade tests can link a second binary.
    ///
    /// # Errors
    /// The process has already used its release.
    pub fn install(self) -> Result<()> {
        CURRENT.set(self).map_err(|_| Error::internal("the release of this process is already in use"))
    }
}
