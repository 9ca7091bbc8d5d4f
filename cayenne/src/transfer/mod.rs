//! Copies of a partition: a committed version as a manifest, and a manifest with its files as a partition.
//!
//! ```text
//! PinnedVersion::export ─▶ PartitionManifest (JSON)  ─┐
//!                                                     ├─▶ Partition::install ─▶ an open partition at that version
//! FileSource::read(file, range) … ────────────────────┘      files fetched, hashed, synced; partition.db last
//! ```
//!
//! * [`manifest`] – what a manifest says, and the checks before it is used
//! * [`encoding`] – checksums and bytes as JSON has them
//! * `export` – a pinned version as a manifest
//! * [`source`] – where the bytes of data files come from: another directory, a peer, an object store
//! * `fetch` – data files into a directory: by ranges, verified, resumable
//! * `runs` – secondary indexes, as far as they can be had
//! * `remote` – files that stay in a store for now
//! * `install` – the order of steps, so that a half-made copy is never opened
//!
//! * [`staged`] – the same for a staged write, which a replica stages too
//! * `align` – a replica takes over how the rows of its version lie in files
//! * `difference` – one write gives a partition the rows of another one's manifest; `convert`: also of files with other columns
//! * `cached` – a read-only cache of versions that are written elsewhere
//! * `repair` – one corrupt file is replaced with a copy
//!
//! Manifest and files say all that the version's rows need, deleted rows and the last write included. Staged writes and
//! older versions are not part of a copy.

mod align;
mod cached;
mod cold;
mod convert;
mod difference;
mod export;
pub(crate) mod fetch;
mod install;
mod remote;
mod repair;
mod runs;
pub mod source;
pub(crate) mod staged;

pub use crate::manifest::partition::{ManifestFile, PartitionManifest};
pub use crate::manifest::run::ManifestRun;
pub use crate::manifest::staged::StagedManifest;
pub use align::Alignment;
pub use cached::CachedPartition;
pub use difference::Difference;
pub use install::{InstallLimit, InstallOptions, InstallProgress};
pub use remote::RemoteSource;
pub use repair::Repair;
pub use source::FileSource;
pub use staged::StagedFiles;

/// Checksums and bytes as JSON has them.
pub mod encoding {
    pub use crate::format::encoding::{Blob, Checksum};
}

/// The manifest of a partition at one version.
pub mod manifest {
    pub use crate::manifest::partition::{
        FORMAT, ManifestFile, ManifestSchema, ManifestVector, ManifestWrite, PartitionManifest, Setting,
    };
}
