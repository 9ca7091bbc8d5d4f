//! A run of a secondary index in a manifest.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::format::encoding::{Blob, Checksum};
use crate::format::layout;

/// The run of one index over one data file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestRun {
    /// Its identity, the same wherever it is copied to; nil if it has no file of its own.
    pub id: Uuid,
    /// The data file.
    pub file: Uuid,
    /// The index.
    pub definition: String,
    /// Its length.
    pub bytes: u64,
    /// SHA-256 of its bytes.
    pub sha256: Checksum,
    /// These bytes, if they are too few for a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inline: Option<Blob>,
}

impl ManifestRun {
    /// The name of its file inside a partition directory.
    pub fn name(&self) -> String {
        layout::run_name(self.file, self.id)
    }
}
