//! What SQLite may take for one metastore.
//!
//! The defaults are small, since a process has hundreds of metastores and reads each one once, when it is opened.

use std::time::Duration;

/// Settings of SQLite for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetastoreTuning {
    /// Memory for pages. The default is lowered so that all open metastores of a process take at most 128 MiB.
    pub cache_bytes: u64,
    /// So much of the database is mapped into memory instead of read.
    pub mmap_bytes: u64,
    /// A lock that another process holds for longer is an error.
    pub busy_timeout: Duration,
    /// The commit that brings the log to so many pages writes it into the database. With 0 none does, and
    /// [`collect_garbage`](crate::Partition::collect_garbage) does it each time.
    pub checkpoint_pages: u64,
    /// A longer log is cut to nothing when garbage is collected. The default is lowered to 1/32 of the data files, but
    /// not below 256 KiB.
    pub truncate_bytes: u64,
}

impl Default for MetastoreTuning {
    fn default() -> Self {
        Self {
            cache_bytes: 2000 << 10,
            mmap_bytes: 0,
            busy_timeout: Duration::from_secs(30),
            checkpoint_pages: 1000,
            truncate_bytes: 160 << 20,
        }
    }
}
