//! The [named calls](crate::runtime::node_calls) about what schedulers hold on executors: prepared writes and pinned versions.
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::runtime::ids::{PartitionId, TableId, WriteId};

/// Answers a list of [`PreparedWrite`].
pub const PREPARED_CALL: &str = "PreparedWrites";
/// Takes pairs of an aborted [`PreparedWrite`] and its partition's committed version after the abort.
pub const DISCARD_CALL: &str = "DiscardAborted";
/// Takes pairs of a partition and a version, and keeps these readable for [`PIN_LEASE`].
pub const PIN_CALL: &str = "PinVersions";
/// How long a pin lasts.
pub const PIN_LEASE: Duration = Duration::from_secs(45);

/// The part of a write that is durable in one partition, and not published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedWrite {
    pub write: WriteId,
    pub table: TableId,
    pub partition: PartitionId,
    /// The epoch under which the executor holds the partition.
    pub epoch: u64,
}
