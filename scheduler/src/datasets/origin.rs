//! The state of a source at one moment, found without reading its data.
use ancho_connectors::file::Listing;
use ancho_core::{error::Result, source::remote::RemoteKind, spec::DatasetSpec};
use ancho_sources::table::{ScanRequest, SourceTableRef};
use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::checkpoint::Checkpoint;
use crate::context::StatementContext;

/// Listed files, a remote table, or a query of this cluster.
pub(super) enum Origin {
    Files(Listing),
    Remote(RemoteKind, SourceTableRef),
    Query,
}

impl Origin {
    /// # Errors
    /// The source cannot be reached, or does not exist.
    pub(super) async fn of(engine: &StatementContext, spec: &DatasetSpec) -> Result<Self> {
        match spec.source.remote_table() {
            Some(_) if spec.is_query() => Ok(Self::Query),
            Some(remote) => Ok(Self::Remote(remote.kind, Box::pin(ancho_sources::open(remote)).await?)),
            None => Ok(Self::Files(engine.attempts(|_, _| async move { Ok(Listing::of(&spec.source).await?) }).await?)),
        }
    }

    /// Equal fingerprints mean equal rows. A database has none.
    ///
    /// # Errors
    /// The metadata of a lake table cannot be read.
    pub(super) async fn fingerprint(&self) -> Result<Option<String>> {
        match self {
            Self::Files(listing) => Ok(Some(of_files(listing, i64::MAX))),
            Self::Remote(RemoteKind::Databricks | RemoteKind::DeltaLake | RemoteKind::Iceberg, table) => {
                let schema = table.schema();
                let projection: Vec<usize> = (0..schema.fields().len()).collect();
                let request = ScanRequest { projection: &projection, filters: &[], limit: None, parallelism: 1 };
                let mut parts = table.splits(request).await?;
                parts.sort_unstable();
                parts.extend(schema.fields().iter().map(|f| Bytes::from(format!("{} {}", f.name(), f.data_type()))));
                Ok(Some(digest(parts)))
            }
            Self::Remote(..) | Self::Query => Ok(None),
        }
    }

    /// The latest modification time of a file, in microseconds since 1970. It numbers the states of a directory.
    pub(super) fn sequence(&self) -> Option<i64> {
        let Self::Files(listing) = self else { return None };
        Some(listing.files().iter().map(|file| file.last_modified.timestamp_micros()).max().unwrap_or(0))
    }

    /// The [`sequence`](Self::sequence) of the last append, if the files up to that time are just those that it has read.
    /// Times alone do not tell: a file that is moved, or uploaded slowly, appears with an old one.
    pub(super) fn read_until(&self, checkpoint: &Checkpoint) -> Option<i64> {
        let (Self::Files(listing), Some(last)) = (self, &checkpoint.appended) else { return None };
        checkpoint.sequence.filter(|until| of_files(listing, *until) == last.fingerprint)
    }

    /// The latest modification time of a file that is not in the future, in microseconds since 1970.
    pub(super) fn newest_file(&self) -> Option<i64> {
        let Self::Files(listing) = self else { return None };
        let now = super::retention::now().timestamp_micros();
        listing.files().iter().map(|file| file.last_modified.timestamp_micros()).filter(|at| *at <= now).max()
    }
}

/// The fingerprint of the files that were last modified up to a time.
fn of_files(listing: &Listing, until_micros: i64) -> String {
    let files = listing.files().iter().filter(|file| file.last_modified.timestamp_micros() <= until_micros);
    digest(files.map(|file| {
        let (modified, tag) = (file.last_modified.to_rfc3339(), file.e_tag.as_deref().unwrap_or_default());
        format!("{}\0{}\0{modified}\0{tag}", file.location, file.size)
    }))
}

/// The SHA-256 of the parts, in hexadecimal.
pub(super) fn digest(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.as_ref().len() as u64).to_le_bytes());
        hash.update(part.as_ref());
    }
    hex::encode(hash.finalize())
}
