//! From the checkpoint of a journal to the committed version: each commit since is staged and published again, in order.
use std::sync::Arc;

use ancho_common::error::{Error, Result};
use ancho_proto::v1 as proto;
use cayenne::{InstallOptions, Partition, StagedManifest};

use super::source::{StoredFiles, from_store};
use crate::{ids::write_id, storage::alter};

pub(super) async fn replay(
    partition: &Partition,
    entries: &[proto::JournalEntry],
    source: &Arc<StoredFiles>,
    options: &InstallOptions,
) -> Result<()> {
    for entry in entries {
        let (write, version) = (write_id(&entry.write_id)?, partition.version() + 1);
        let failed = |e| from_store(&format!("replaying version {version}"), e);
        if let Some(object) = &entry.manifest {
            let json = source.read_manifest(&object.into()).await?;
            let manifest = StagedManifest::decode(&json).map_err(failed)?;
            partition.stage_copy(&manifest, Arc::clone(source) as _, options).await.map_err(failed)?;
        } else {
            let change = serde_json::from_str(&entry.column_change)
                .map_err(|e| Error::unsupported(format!("a change of columns cannot be read by this release: {e}")))?;
            alter(partition, write, &change).await.map_err(failed)?;
        }
        partition.publish(write.0, version).await.map_err(failed)?;
    }
    Ok(())
}
