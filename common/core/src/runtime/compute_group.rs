//! Compute groups: their names, and what their members ask of schedulers and owners (docs/compute-groups.md).
use serde::{Deserialize, Serialize};

use crate::runtime::{
    error::{Error, Result},
    ids::TableId,
};

/// Asks a scheduler for the [`PartitionSource`] of a partition ID.
pub const SOURCE_CALL: &str = "PartitionSource";
/// Asks a scheduler which of a list of partition IDs no longer exist.
pub const DROPPED_CALL: &str = "DroppedPartitions";
/// Tells an owner that the export with this ID has been read.
pub const END_EXPORT_CALL: &str = "EndExport";

const MAX_NAME_BYTES: usize = 63;

/// Where a member gets a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSource {
    /// Its table.
    pub table: TableId,
    /// The table's parameters, as in an assignment.
    pub params: String,
    /// The epoch of the owners.
    pub epoch: u64,
    /// The URLs of those that serve it, the primary first.
    pub owners: Vec<String>,
    /// The location and the folder of its journal.
    pub journal: Option<(String, String)>,
}

/// Checks the name of a group.
///
/// # Errors
/// `Invalid`.
pub fn check_name(name: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == '-';
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "the name of a compute group must have 1 to {MAX_NAME_BYTES} lower-case letters, digits, `_` or `-`"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_lower_case_and_has_no_separator() {
        assert_eq!(["bi_2", "", "BI", "a+b"].map(|name| check_name(name).is_ok()), [true, false, false, false]);
    }
}
