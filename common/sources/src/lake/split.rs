//! The parts of a scan. They depend on the table's version and the request, but not on the size of the cluster.
use std::ops::Range;

use ancho_core::error::{Error, Result};
use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{filter::Condition, mapping::Mapping};

/// Larger files are cut into parts of about this size, without being opened.
const SPLIT_BYTES: u64 = 128 << 20;
/// Of one scan, after skipping.
const MAX_SPLITS: usize = 200_000;

/// The rows and columns to read from one Parquet file.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FilePart {
    /// The table's bucket or container.
    pub root: String,
    pub location: String,
    /// It has the row groups for which the total size of those before them is in this range.
    pub bytes: Range<u64>,
    /// One for each projected column.
    pub columns: Vec<Mapping>,
    /// Row groups that cannot match it may be skipped.
    pub condition: Option<Condition>,
}

/// The ranges for a file of `size` bytes. They cover every row group even if the size is wrong.
pub fn ranges(size: u64) -> impl Iterator<Item = Range<u64>> {
    let count = (size / SPLIT_BYTES).max(1);
    let step = size / count;
    (0..count).map(move |index| index * step..if index + 1 == count { u64::MAX } else { (index + 1) * step })
}

/// Fails once a scan has too many files or splits.
pub fn check_count(count: usize) -> Result<()> {
    if count <= MAX_SPLITS {
        return Ok(());
    }
    Err(Error::unsupported(format!("a scan can have at most {MAX_SPLITS} files: filter the table, or compact it")))
}

/// Adds a connector's split to those of a scan.
pub fn push(splits: &mut Vec<Bytes>, split: &impl Serialize) -> Result<()> {
    let encoded = serde_json::to_vec(split).map_err(|error| Error::internal(format!("encode a split: {error}")))?;
    splits.push(encoded.into());
    check_count(splits.len())
}

pub fn decode<T: DeserializeOwned>(split: &[u8]) -> Result<T> {
    serde_json::from_slice(split).map_err(|error| Error::internal(format!("decode a split: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_leave_no_gap() {
        for (size, count) in [(0, 1), (2 * SPLIT_BYTES - 1, 1), (3 * SPLIT_BYTES + 2, 3)] {
            let ranges: Vec<Range<u64>> = ranges(size).collect();
            assert_eq!((ranges.len(), ranges[0].start, ranges[count - 1].end), (count, 0, u64::MAX));
            assert!(ranges.windows(2).all(|pair| pair[0].end == pair[1].start));
        }
    }
}
