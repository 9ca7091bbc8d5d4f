//! What queries have read of a partition lately, and how its next owner gets that before it takes over.
use std::sync::Arc;

use ancho_core::error::Result;
use cayenne::{InstallProgress, Partition};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::storage::from_storage;

/// See the module.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hot {
    /// To have on disk, the most read first.
    files: Vec<Uuid>,
    /// To have in memory, for each file.
    columns: Vec<(Uuid, Vec<usize>)>,
}

impl Hot {
    pub(crate) fn of(partition: &Partition) -> Self {
        Self { files: partition.hot_files(), columns: partition.cached_columns().unwrap_or_default() }
    }

    /// For a copy whose source does not say.
    pub(super) fn unknown(copy: &Partition) -> Self {
        Self { files: copy.evictable_files(), columns: Vec::new() }
    }

    pub(super) async fn warm(self, copy: Partition, progress: Arc<InstallProgress>) -> Result<()> {
        let failed = |error| from_storage(&format!("warming partition id {}", copy.identity().partition_id), error);
        copy.warm(&self.files, &|bytes| progress.add(bytes)).await.map_err(failed)?;
        copy.preload(&self.columns).await.map_err(failed)
    }
}
