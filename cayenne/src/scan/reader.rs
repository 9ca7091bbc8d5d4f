//! A data file that a scan reads, and which of its rows.

use std::sync::Arc;

use roaring::RoaringTreemap;

use crate::partition::pin::PinnedVersion;
use crate::state::VisibleFile;

/// A data file and the pin that keeps it. Travels inside the plan.
#[derive(Debug, Clone)]
pub(crate) struct PinnedFile {
    pub(crate) pin: PinnedVersion,
    pub(crate) entry: VisibleFile,
    /// Read these rows only, none of which is deleted.
    only: Option<Arc<RoaringTreemap>>,
}

impl PinnedFile {
    pub(crate) fn new(pin: &PinnedVersion, entry: &VisibleFile) -> Self {
        Self { pin: pin.clone(), entry: entry.clone(), only: None }
    }

    /// Rows of a file by their positions.
    pub(crate) fn rows(pin: &PinnedVersion, entry: &VisibleFile, positions: RoaringTreemap) -> Self {
        Self { pin: pin.clone(), entry: entry.clone(), only: Some(Arc::new(positions)) }
    }

    /// How many rows are read, if they are known by their positions.
    pub(crate) fn selected_rows(&self) -> Option<u64> {
        self.only.as_ref().map(|rows| rows.len())
    }

    /// The positions of the rows that are read, unless that is all of them.
    pub(super) fn selection(&self) -> Option<&RoaringTreemap> {
        self.only.as_deref()
    }
}
