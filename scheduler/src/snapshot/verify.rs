//! The newest snapshot of a table is read again. Later ones would share what has gone bad in the store; of a partition that is found
//! damaged the next one uploads everything, which also mends older ones that have these files.
use ancho_control::{
    raft::submit::propose,
    state::{Command, TableName, lookup::existing},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    snapshot::{SnapshotSet, SnapshotStore, StoredObject},
};
use futures::future::try_join_all;
use uuid::Uuid;

use super::{
    inventory::{files_of, unless_damaged},
    publisher::Publisher,
};

/// Partitions that are read at a time.
const AT_ONCE: usize = 4;

impl Publisher {
    /// Answers the id of the newest snapshot, and the keys of those of its objects that are gone or changed.
    ///
    /// # Errors
    /// `NotFound` where this cluster has published none; `Unavailable` where the store does not answer.
    pub async fn verify(&self, name: &TableName) -> Result<(Uuid, Vec<String>)> {
        let state = self.node().linearizable().await?;
        let table = existing(&state, name)?.id;
        let newest = state
            .snapshots
            .newest(table)
            .ok_or_else(|| Error::not_found(format!("this cluster has published no snapshot of table {name}")))?;
        let store = newest.location.open()?;
        let Some(set) = unless_damaged(store.read_checked(&newest.set).await)? else {
            return Ok((newest.id, vec![newest.set.key.clone()]));
        };
        let (mut keys, mut partitions) = (Vec::new(), Vec::new());
        for parts in SnapshotSet::decode(&set)?.partitions.chunks(AT_ONCE) {
            let found = try_join_all(parts.iter().map(|part| damaged(&store, &newest.folder, &part.manifest))).await?;
            for (part, found) in parts.iter().zip(found).filter(|(_, found)| !found.is_empty()) {
                partitions.push(part.partition);
                keys.extend(found);
            }
        }
        if !partitions.is_empty() {
            tracing::error!(table = %name, snapshot = %newest.id, ?keys, "objects of a snapshot are damaged");
            propose(self.node(), Command::DistrustSnapshot { partitions }).await?;
        }
        Ok((newest.id, keys))
    }

    /// Passes on the failure to read a snapshot, after a look at the newest one if that was for damage.
    pub(crate) async fn suspect(&self, name: &TableName, error: Error) -> Error {
        if error.kind == ErrorKind::Corrupt
            && let Err(error) = Box::pin(self.verify(name)).await
        {
            tracing::warn!(table = %name, %error, "the newest snapshot could not be verified");
        }
        error
    }
}

/// The keys of what is gone or changed of one partition.
async fn damaged(store: &SnapshotStore, folder: &str, manifest: &StoredObject) -> Result<Vec<String>> {
    let Some(files) = unless_damaged(files_of(store, manifest).await)? else { return Ok(vec![manifest.key.clone()]) };
    let mut keys = Vec::new();
    for file in files {
        let object = file.object(folder);
        if !store.has(&object).await? {
            keys.push(object.key);
        }
    }
    Ok(keys)
}
