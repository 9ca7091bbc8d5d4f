//! How much the secondary indexes of a partition are used, and which files they cover.

use crate::error::Result;
use crate::lookup_index::definition::{Definition, name};
use crate::partition::Partition;

/// Of one index, at the current version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexUsage {
    /// Its columns, as `(a, b)`.
    pub index: String,
    /// Look-ups since the last call of [`Partition::take_index_usage`].
    pub probes: u64,
    /// Data files that it covers.
    pub covered: u64,
    /// Data files that a look-up reads in full.
    pub uncovered: u64,
}

impl Partition {
    /// The usage of each declared index. Resets the counts of look-ups.
    ///
    /// # Errors
    /// [`Error::Closed`](crate::Error::Closed).
    pub fn take_index_usage(&self) -> Result<Vec<IndexUsage>> {
        let (tuning, catalog) = (self.tuning(), &self.inner.lookup);
        if tuning.indexes.is_empty() {
            return Ok(Vec::new());
        }
        let pin = self.pin(None)?;
        let probes = catalog.take_probes();
        let usage = |columns: &Vec<String>| {
            let text = Definition::of(columns, &pin.view().schema)?.text;
            let covered = pin.files().iter().filter(|entry| catalog.find(entry.file.id, &text).is_some()).count();
            Some(IndexUsage {
                index: name(columns),
                probes: probes.get(&text).copied().unwrap_or(0),
                covered: covered as u64,
                uncovered: (pin.files().len() - covered) as u64,
            })
        };
        Ok(tuning.indexes.iter().filter_map(usage).collect())
    }
}
