//! A pinned version as a manifest.

use std::sync::Arc;

use crate::error::Result;
use crate::manifest::partition::PartitionManifest;
use crate::partition::pin::PinnedVersion;

impl PinnedVersion {
    /// Everything about this version but the bytes of its data files, which the pin keeps and
    /// [`FileSource::read`](super::FileSource::read) gives.
    ///
    /// # Errors
    /// Of the metastore.
    pub async fn export(&self) -> Result<PartitionManifest> {
        let pin = self.clone();
        let export = move |inner: &Arc<crate::partition::Inner>| {
            let view = pin.view();
            inner
                .metastore
                .lock()
                .export(&inner.identity, view.version, view.generation, &|file, added| inner.known_vector(file, added))
        };
        self.partition().blocking("exporting a version", export).await
    }

    /// As [`export`](Self::export), with the runs of secondary indexes that its files have by now.
    ///
    /// # Errors
    /// Of the metastore.
    pub async fn export_with_indexes(&self) -> Result<PartitionManifest> {
        if self.inner().in_memory() {
            // Its runs have no files, and may be too long for a manifest.
            return self.export().await;
        }
        let pin = self.clone();
        let runs = self.partition().blocking("exporting indexes", move |_| Ok(super::runs::export(&pin))).await?;
        Ok(PartitionManifest { runs, ..self.export().await? })
    }
}
