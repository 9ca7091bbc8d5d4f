//! The named call that has primaries stage what their partitions lack of a snapshot. From cluster version 4 on.
use ancho_core::{
    ids::{PartitionId, WriteId},
    snapshot::SetPartition,
};
use serde::{Deserialize, Serialize};

/// Takes a [`DifferenceRequest`] and answers a [`DifferenceReply`]. `Unsupported` means that the files cannot be copied as they are.
pub const DIFFERENCE_CALL: &str = "StageDifference";

/// The parts of one write on one executor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DifferenceRequest {
    pub write: WriteId,
    pub schema_version: u64,
    /// Where the snapshot is, as JSON.
    pub location: String,
    /// The folder of its table there.
    pub folder: String,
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
    pub stored: Option<SetPartition>,
    /// The snapshot that was loaded last has the same manifest.
    pub is_unchanged: bool,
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
    pub removed_rows: u64,
    /// The statistics of the added rows, as JSON.
    pub columns: String,
}
