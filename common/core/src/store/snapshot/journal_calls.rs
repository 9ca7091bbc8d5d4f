//! The [node calls](crate::runtime::node_calls) that have primaries upload to journals, and their messages.
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::StoredObject;
use crate::runtime::ids::{PartitionId, TableId, WriteId};

/// With the journaled tables and the JSON of their locations. The answer is the tables and partitions that need a checkpoint.
pub const DUE_CALL: &str = "DueCheckpoints";
/// With a [`JournalUpload`]. The answer is a list of [`UploadedPart`].
pub const UPLOAD_CALL: &str = "UploadJournals";
/// How long an upload may take.
pub const UPLOAD_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

/// What one executor is to upload of one table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JournalUpload {
    /// The JSON of the location.
    pub location: String,
    /// The folder of the table's packs.
    pub packs: String,
    /// How often the table's options have changed.
    pub params_version: u64,
    /// The checkpoints must be new, and name no earlier pack.
    pub renews: bool,
    /// What goes there.
    pub purpose: Purpose,
    /// Of which partitions.
    pub parts: Vec<JournalPart>,
}

/// What is uploaded of each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// Its sealed part of a write, and a checkpoint from which that can be replayed.
    Write(WriteId),
    /// A checkpoint of exactly the given version, for an asynchronous journal.
    Backup,
    /// A checkpoint of the current files, if one is still due.
    Checkpoint {
        /// With the runs of secondary indexes, as in a backup.
        with_indexes: bool,
    },
}

/// A partition in a [`JournalUpload`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JournalPart {
    /// Which one.
    pub partition: PartitionId,
    /// Under which epoch.
    pub epoch: u64,
    /// The folder of its journal.
    pub folder: String,
    /// The least version of its checkpoint.
    pub version: u64,
    /// The write that made this version.
    pub made_by: Option<WriteId>,
    /// The checkpoint that its journal has at this location.
    pub recorded: Option<StoredObject>,
    /// The manifests of the writes after that one, for [`Purpose::Checkpoint`].
    pub writes: Vec<StoredObject>,
}

/// What the store has of a [`JournalPart`] now.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UploadedPart {
    /// Whose it is.
    pub partition: PartitionId,
    /// The manifest of a checkpoint.
    pub checkpoint: StoredObject,
    /// Its version.
    pub version: u64,
    /// The state of its files.
    pub generation: u64,
    /// Its rows.
    pub rows: u64,
    /// The manifest of the write.
    pub write: Option<StoredObject>,
}

/// The body of [`DUE_CALL`].
pub type JournaledTables = Vec<(TableId, String)>;
/// Its answer.
pub type DuePartitions = Vec<(TableId, PartitionId)>;
