//! What no journal names any more goes from the object store: former checkpoints and the writes before the newest one, uploads
//! that were never committed, partitions of tables that were dropped. The leader sees to it.
use std::{collections::BTreeSet, time::Duration};

use ancho_common::{
    error::{Error, Result},
    snapshot::{SnapshotLocation, SnapshotStore, names},
};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use uuid::Uuid;

use super::cleanup::{GRACE, unnamed};
use crate::{
    raft::RaftNode,
    state::{ClusterState, JournalEntry},
};

/// Time between two clean-ups.
const EVERY: Duration = Duration::from_secs(3600);
/// Objects that are removed at a time.
const AT_ONCE: usize = 32;

/// Cleans up for as long as it is polled.
pub async fn run(node: RaftNode) {
    // A location stays known after the last table that named it is gone.
    let mut locations: Vec<SnapshotLocation> = Vec::new();
    loop {
        tokio::time::sleep(EVERY).await;
        let state = node.state();
        let own = state.tables.values().filter_map(|table| super::location_of(&state, table).ok());
        for location in own.chain(state.snapshots.location.clone()).collect::<Vec<_>>() {
            if !locations.contains(&location) {
                locations.push(location);
            }
        }
        if !node.leadership().borrow().is_leader {
            continue;
        }
        for location in &locations {
            match async { clean(&location.open()?, &*node.linearizable().await?, GRACE).await }.await {
                Ok(objects) => tracing::debug!(%location, objects, "removed what no journal names"),
                Err(error) => tracing::warn!(%location, %error, "what no journal names stays for now"),
            }
        }
    }
}

/// Removes what the journals of a state do not name and what is older than `grace`; answers how many objects that were. What
/// later commits name is either named by this state too, or younger.
///
/// # Errors
/// A store does not answer, or a manifest cannot be read: then nothing is removed.
pub async fn clean(store: &SnapshotStore, state: &ClusterState, grace: Duration) -> Result<usize> {
    let folder = names::journals(&state.cluster_id);
    let found = store.list(&folder).await?;
    if found.is_empty() {
        return Ok(0);
    }
    // Ages are by the store's clock.
    let clock = format!("{folder}/clock");
    store.write(&clock, "\n".into()).await?;
    let now_ms = store.look(&clock).await?.map_or(0, |object| object.modified_ms);
    let mut named = named(state).await?;
    named.insert(clock);
    let gone: Vec<String> = unnamed(&found, &named, now_ms, grace).map(|object| object.key.clone()).collect();
    let count = gone.len();
    stream::iter(gone).map(Ok).try_for_each_concurrent(AT_ONCE, |key| async move { store.remove(&key).await }).await?;
    Ok(count)
}

/// What manifests of versions and of writes have in common.
#[derive(Deserialize)]
struct Manifest {
    files: Vec<File>,
}

#[derive(Deserialize)]
struct File {
    id: Uuid,
}

/// Keys that journals name, at whatever location: two spellings may be one place.
async fn named(state: &ClusterState) -> Result<BTreeSet<String>> {
    let mut named = BTreeSet::new();
    for table in state.tables.values() {
        for partition in table.partitions.values() {
            let Some(journal) = &partition.journal else { continue };
            let (store, folder) = (journal.location.open()?, names::journal(&state.cluster_id, partition.id));
            let mut objects = vec![&journal.checkpoint.manifest];
            objects.extend(journal.entries.iter().filter_map(|entry| match entry {
                JournalEntry::Write(_, manifest) => Some(manifest),
                JournalEntry::Alter(..) => None,
            }));
            for object in objects {
                let manifest: Manifest = serde_json::from_slice(&store.read_checked(object).await?)
                    .map_err(|e| Error::corrupt(format!("{} is no manifest: {e}", object.key)))?;
                named.extend(manifest.files.iter().map(|file| names::file(&folder, file.id)));
                named.insert(object.key.clone());
            }
        }
    }
    Ok(named)
}
