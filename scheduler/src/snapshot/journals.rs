//! What no journal names any more goes from the object store: former checkpoints and the writes before the newest one, uploads
//! that were never committed, partitions of tables that were dropped. The leader sees to it, and to the snapshots of such tables.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    error::Result,
    ids::PartitionId,
    snapshot::{SnapshotLocation, SnapshotStore, StoredObject, head::GRACE, names},
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Checkpoint, ClusterState, Command, Journal, JournalEntry},
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    cleanup::{purge, unnamed},
    inventory::{Inventory, files_of, unless_damaged},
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
        let own =
            state.tables.values().filter_map(|table| ancho_control::state::locations::location_of(&state, table).ok());
        for location in own.chain(state.snapshots.location.clone()).collect::<Vec<_>>() {
            if !locations.contains(&location) {
                locations.push(location);
            }
        }
        if !node.leadership().borrow().is_leader {
            continue;
        }
        super::metrics::left_behind(state.snapshots.dropped.len());
        if let Err(error) = node.check_before_cleanup().await {
            tracing::warn!(%error, "nothing is removed from the object store for now");
            continue;
        }
        for (table, dropped) in &state.snapshots.dropped {
            let purged = async {
                let store = dropped.location.open()?;
                let now_ms = store.now_ms(&dropped.folder).await?;
                if purge(&store, &*node.linearizable().await?, (*table, dropped), now_ms).await? {
                    propose(&node, Command::ForgetDropped { table: *table }).await?;
                }
                Result::<()>::Ok(())
            };
            if let Err(error) = purged.await {
                tracing::warn!(folder = dropped.folder, %error, "the snapshots of a dropped table stay for now");
            }
        }
        for location in &locations {
            let cleaned = async {
                let state = node.linearizable().await?;
                // An older catalog would name objects that this state does not.
                node.save_catalog().await?;
                clean(&location.open()?, &state, GRACE).await
            };
            match cleaned.await {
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
    let found = Inventory::of(store, &folder).await?;
    if found.0.is_empty() {
        return Ok(0);
    }
    let (now_ms, named) = (store.now_ms(&folder).await?, named(state).await?);
    let gone: Vec<String> =
        unnamed(&found, &named, now_ms, grace).into_iter().map(|object| object.key.clone()).collect();
    let count = gone.len();
    stream::iter(gone).map(Ok).try_for_each_concurrent(AT_ONCE, |key| async move { store.remove(&key).await }).await?;
    Ok(count)
}

/// Keys that journals name, at whatever location: two spellings may be one place.
async fn named(state: &ClusterState) -> Result<BTreeSet<String>> {
    let mut named = BTreeSet::new();
    for table in state.tables.values() {
        for partition in table.partitions.values() {
            let Some(journal) = &partition.journal else { continue };
            let (store, folder) = (journal.location.open()?, names::journal(&state.cluster_id, partition.id));
            let mut objects = manifests(&journal.checkpoint, &journal.entries);
            let needed = objects.len();
            objects.extend(journal.former.iter().flat_map(|former| manifests(&former.0, &former.1)));
            for (position, object) in objects.into_iter().enumerate() {
                let files = files_of(&store, object).await;
                // What is only there to fall back on may be what was found damaged.
                let files = if position < needed { files? } else { unless_damaged(files)?.unwrap_or_default() };
                named.extend(files.iter().map(|file| names::file(&folder, file.id)));
                named.insert(object.key.clone());
            }
        }
    }
    Ok(named)
}

/// Those of these partitions whose journals lack an object that a restore needs, each with the reason.
pub(crate) async fn incomplete(
    state: &ClusterState,
    partitions: &BTreeSet<PartitionId>,
) -> Result<BTreeMap<PartitionId, String>> {
    let mut checks = Vec::new();
    for partition in state.tables.values().flat_map(|table| table.partitions.values()) {
        if let Some(journal) = partition.journal.clone().filter(|_| partitions.contains(&partition.id)) {
            checks.push(first_missing(names::journal(&state.cluster_id, partition.id), partition.id, journal));
        }
    }
    let found: Vec<_> = stream::iter(checks).buffer_unordered(AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

async fn first_missing(
    folder: String,
    id: PartitionId,
    journal: Arc<Journal>,
) -> Result<Option<(PartitionId, String)>> {
    let store = journal.location.open()?;
    let there = Inventory::of(&store, &folder).await?;
    for manifest in manifests(&journal.checkpoint, &journal.entries) {
        let missing = match unless_damaged(files_of(&store, manifest).await)? {
            Some(files) => {
                files.iter().map(|file| names::file(&folder, file.id)).find(|key| !there.0.contains_key(key))
            }
            None => Some(manifest.key.clone()),
        };
        if let Some(key) = missing {
            return Ok(Some((id, format!("{key} of its journal is missing or corrupt"))));
        }
    }
    Ok(None)
}

fn manifests<'a>(checkpoint: &'a Checkpoint, entries: &'a [JournalEntry]) -> Vec<&'a StoredObject> {
    let writes = entries.iter().filter_map(|entry| match entry {
        JournalEntry::Write(_, manifest) => Some(manifest),
        JournalEntry::Alter(..) => None,
    });
    writes.chain([&checkpoint.manifest]).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ancho_common::{
        ids::WriteId,
        snapshot::{SnapshotLocation, StoredObject, names},
    };
    use ancho_control::state::{
        ClusterState, Command, NewTable,
        testing::{Cluster, new_table, write},
    };

    #[tokio::test]
    async fn a_journal_has_no_gap_and_the_store_keeps_what_it_names() {
        let dir = tempfile::tempdir().unwrap();
        let location = SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::InitCluster { cluster_id: "one".into() });
        cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
        let params = BTreeMap::from([("durability".to_owned(), "local".to_owned())]);
        let table = cluster.create(NewTable { params, ..new_table("t", 1, &["a"]) });
        cluster.load_all();
        cluster.ok(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
        let params = BTreeMap::from([("durability".to_owned(), "object_store".to_owned())]);
        cluster.ok(Command::SetParams { table, schema_version: 0, params, definition: None });

        let (store, folder) =
            (location.open().unwrap(), names::journal(&cluster.0.cluster_id, cluster.partition(table, 0).id));
        let mut manifests = Vec::new();
        for file in [(); 3].map(|()| uuid::Uuid::new_v4()) {
            let json = format!(r#"{{"files": [{{"id": "{file}", "bytes": 4, "sha256": ""}}]}}"#);
            manifests.push(StoredObject::of(names::checkpoint(&folder, file), json.as_bytes()));
            store.write(&names::checkpoint(&folder, file), json.into()).await.unwrap();
            store.write(&names::file(&folder, file), "rows".into()).await.unwrap();
        }
        cluster.refused(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
        cluster.refused(cluster.journaled(table, &location, 0, &manifests[0]));
        // The last write was slow, and comes with a checkpoint that is superseded.
        for (version, manifest) in [1, 2, 1].into_iter().zip(&manifests) {
            cluster.ok(cluster.journaled(table, &location, version, manifest));
        }
        let journal = cluster.partition(table, 0).journal.clone().unwrap();
        assert_eq!((journal.checkpoint.version, journal.entries.len()), (2, 2));

        let clean_of = async |state: &ClusterState, seconds| {
            super::clean(&store, state, std::time::Duration::from_secs(seconds)).await.unwrap()
        };
        assert_eq!(clean_of(&cluster.0, 0).await, 0, "the former checkpoint is there to fall back on");
        cluster.ok(cluster.journaled(table, &location, 4, &manifests[2]));
        let clean = async |seconds| clean_of(&cluster.0, seconds).await;
        assert_eq!((clean(3600).await, clean(0).await, clean(0).await), (0, 2, 0));
        assert!(store.look(&manifests[0].key).await.unwrap().is_none());
    }
}
