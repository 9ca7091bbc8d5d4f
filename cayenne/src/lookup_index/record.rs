//! A run as the metastore records it.

/// A run that is about to be recorded.
#[derive(Debug, Clone)]
pub(crate) struct RunRecord {
    pub(crate) definition: String,
    pub(crate) stored: StoredRun,
}

/// Where the metastore has a run.
#[derive(Debug, Clone)]
pub(crate) enum StoredRun {
    /// In a file of this name and length.
    File { name: String, bytes: u64 },
    /// In itself.
    Inline(Vec<u8>),
}
