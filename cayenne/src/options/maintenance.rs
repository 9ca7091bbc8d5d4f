//! Settings of an open partition that trade work now against space on disk.

/// How much work goes into encoding the files of appending writes. Overwrites and compaction choose as with `Auto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DeltaEncoding {
    /// `Light` for a small file, which compaction soon rewrites; otherwise `Full`.
    #[default]
    Auto,
    /// Not compressed.
    Plain,
    /// Zstandard for text in place of symbol tables, which are the slowest to make.
    Light,
    /// Every encoding.
    Full,
}

/// When the metastore gives free pages back to the file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Vacuum {
    /// Never; later writes reuse them.
    Off,
    /// At most so many with each garbage collection.
    Incremental(u64),
    /// With every commit.
    Full,
}

impl Default for Vacuum {
    fn default() -> Self {
        Self::Incremental(256)
    }
}
