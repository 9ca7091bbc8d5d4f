//! Compute groups: their names, and what their members ask of schedulers and owners (docs/compute-groups.md).
//!
//! A member reports its group in the build metadata of its release number, beside its cluster versions:
//! `0.3.0+group.bi+cluster.4-4`. So it is never registered without it, and a cluster below version 4 refuses it.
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

const MARK: &str = "+group.";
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

/// The release number with a group appended.
#[must_use]
pub fn tag(release: &str, group: &str) -> String {
    format!("{release}{MARK}{group}")
}

/// Splits what [`tag`] joined. `apply` depends on this function, so its results must never change.
#[must_use]
pub fn untag(tagged: &str) -> (&str, Option<&str>) {
    tagged.split_once(MARK).map_or((tagged, None), |(release, group)| (release, Some(group)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_read_back() {
        assert_eq!(tag("0.3.0", "bi-2"), "0.3.0+group.bi-2");
        assert_eq!(untag("0.3.0+group.bi-2"), ("0.3.0", Some("bi-2")));
        assert_eq!(untag("0.3.0"), ("0.3.0", None));
        assert_eq!(["bi_2", "", "BI", "a+b"].map(|name| check_name(name).is_ok()), [true, false, false, false]);
    }
}
