//! The named call that has primaries stage what their partitions lack of a snapshot or a former version.
use ancho_core::{
    ids::{PartitionId, WriteId},
    snapshot::{SetPartition, StoredObject},
};
use ancho_proto::v1::JournalEntry;
use serde::{Deserialize, Serialize};

/// Takes a [`DifferenceRequest`] and answers a [`DifferenceReply`]. `Unsupported` means that the files cannot be copied as they are.
pub const DIFFERENCE_CALL: &str = "StageDifference";

/// The parts of one write on one executor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DifferenceRequest {
    pub write: WriteId,
    pub schema_version: u64,
    /// The snapshot may have several rows of one primary key.
    pub keys_repeat: bool,
    pub parts: Vec<WantedPart>,
}

/// A partition, and the rows that it is to have.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WantedPart {
    pub partition: PartitionId,
    pub epoch: u64,
    /// Its committed version, and the write that made it.
    pub version: u64,
    pub made_by: Option<WriteId>,
    /// `None` for no rows.
    pub stored: Option<StoredPart>,
    /// The snapshot that was loaded last has the same manifest.
    pub is_unchanged: bool,
}

/// A version of a partition in a snapshot or a journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredPart {
    /// Where it is, as JSON.
    pub location: String,
    /// The folder of its data files there.
    pub folder: String,
    /// Of a journal it has the checkpoint's manifest, and neither bytes nor files.
    pub part: SetPartition,
    /// What leads from that manifest to the version.
    pub journal: Vec<JournalStep>,
}

/// A [`JournalEntry`] as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JournalStep {
    write_id: String,
    manifest: Option<StoredObject>,
    column_change: String,
}

impl From<JournalEntry> for JournalStep {
    fn from(entry: JournalEntry) -> Self {
        let manifest = entry.manifest.as_ref().map(Into::into);
        Self { write_id: entry.write_id, manifest, column_change: entry.column_change }
    }
}

impl From<JournalStep> for JournalEntry {
    fn from(step: JournalStep) -> Self {
        let manifest = step.manifest.as_ref().map(Into::into);
        Self { write_id: step.write_id, manifest, column_change: step.column_change }
    }
}

/// The parts that differ.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DifferenceReply {
    pub incarnation: String,
    pub parts: Vec<StagedDifference>,
}

/// What the write does to one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StagedDifference {
    pub partition: PartitionId,
    pub base_version: u64,
    pub added_rows: u64,
    pub added_bytes: u64,
    pub removed_rows: u64,
    /// The statistics of the added rows, as JSON.
    pub columns: String,
}
