//! The named calls by which executors learn how their partitions are scanned, and say which orders they took on for that.
use std::collections::BTreeMap;

use ancho_core::ids::{PartitionId, TableId};
use serde::{Deserialize, Serialize};

/// Takes the [`ScanCount`]s of one scheduler since its last call.
pub const SCANS_CALL: &str = "ScanCounts";
/// Answers a [`Reorder`] for each primary partition that has one.
pub const REORDERS_CALL: &str = "Reorders";

/// Scans of a table that use the same columns.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ScanCount {
    pub table: TableId,
    /// The columns with a selective filter.
    pub filtered: Vec<String>,
    /// Those of wide ranges, joins and top-k, which gain from an order too.
    pub others: Vec<String>,
    /// Scans of all partitions.
    pub everywhere: u64,
    /// Scans of only some.
    pub partitions: BTreeMap<PartitionId, u64>,
}

/// The order that a partition took on last.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reorder {
    pub table: TableId,
    pub partition: PartitionId,
    pub columns: Vec<String>,
    pub former: Option<String>,
    pub scans: u64,
    pub skippable_rows: u64,
    pub rows: u64,
    pub changes: u64,
    pub changed_ms: u64,
}
