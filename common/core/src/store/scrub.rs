//! The [node calls](crate::runtime::node_calls) of the background scrub, and their messages.
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::runtime::ids::{ExecutorId, PartitionId};

/// To an executor, without a body. The answer is a [`ScrubStatus`].
pub const STATUS_CALL: &str = "ScrubStatus";
/// To a scheduler, with a [`PartitionId`]. The answer is its [`RepairSources`].
pub const SOURCES_CALL: &str = "RepairSources";
/// To an executor, with a [`FileRange`]. The answer is the bytes.
pub const READ_CALL: &str = "ReadForRepair";

/// Where copies of a partition's data files may be.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairSources {
    /// The owners, with their URLs.
    pub owners: Vec<(ExecutorId, String)>,
    /// Journals and snapshots: the JSON of a location, and a folder there.
    pub folders: Vec<(String, String)>,
    /// If the partition is reported corrupt, its table is loaded again from its source.
    pub reloads: bool,
}

/// [`RepairSources`] with a field that older releases skip.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedSources {
    #[serde(flatten)]
    pub sources: RepairSources,
    /// The manifests of the journal that are in packs. The journal is the first of the folders.
    #[serde(default)]
    pub manifests: Vec<super::snapshot::StoredObject>,
}

/// Bytes of a data file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRange {
    /// Whose file.
    pub partition: PartitionId,
    /// Its ID.
    pub file: Uuid,
    /// Which bytes.
    pub range: std::ops::Range<u64>,
}

/// How an executor's scrub stands.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    /// Whether it is switched on.
    pub enabled: bool,
    /// Whether a pass is under way.
    pub running: bool,
    /// Passes that were completed.
    pub passes: u64,
    /// When the current or last pass began, in milliseconds since 1970.
    pub started_ms: Option<u64>,
    /// When the last pass ended.
    pub completed_ms: Option<u64>,
    /// Data files that the current or last pass has checked.
    pub files: u64,
    /// Bytes that it has read.
    pub bytes: u64,
    /// What is still wrong, and the latest of what is not any more.
    pub findings: Vec<Finding>,
}

/// A fault in a data file, or in what is stored with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The table's name.
    pub table: String,
    /// The partition.
    pub partition: PartitionId,
    /// The data file.
    pub file: Uuid,
    /// Which part of it.
    pub kind: FindingKind,
    /// How it stands.
    pub state: FindingState,
    /// The error that a reader would get.
    pub problem: String,
    /// Where it was repaired from, or why it was not.
    pub detail: String,
    /// When it was found, in milliseconds since 1970.
    pub found_ms: u64,
}

/// Which part of a data file has a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// Its rows.
    Data,
    /// Its object in the cold tier.
    ColdObject,
    /// Its deleted positions.
    DeletionVector,
    /// A run of a secondary index.
    Index,
}

impl FindingKind {
    /// As system tables and metrics show it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::ColdObject => "cold_object",
            Self::DeletionVector => "deletion_vector",
            Self::Index => "index",
        }
    }
}

/// How a fault stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingState {
    /// Corrupt or missing, and a repair is under way.
    Repairing,
    /// Corrupt or missing, and the last repair failed.
    Unrepaired,
    /// Reads fail, so nothing is known of the content.
    Unreadable,
    /// The scrub has repaired it.
    Repaired,
    /// It was replaced or removed in another way.
    Resolved,
}

impl FindingState {
    /// As system tables and metrics show it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Repairing => "repairing",
            Self::Unrepaired => "unrepaired",
            Self::Unreadable => "unreadable",
            Self::Repaired => "repaired",
            Self::Resolved => "resolved",
        }
    }

    /// Whether the fault is still there.
    #[must_use]
    pub fn is_open(self) -> bool {
        !matches!(self, Self::Repaired | Self::Resolved)
    }
}
