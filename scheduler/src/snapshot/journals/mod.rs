//! What no journal names any more goes from the object store: former checkpoints and the writes before the newest one, uploads
//! that were never committed, partitions of tables that were dropped. The leader sees to it, and to the snapshots of such tables.
//!
//! A journal with a history is cleaned as it would have been when the oldest version that is kept was current.
//!
//! * `sweep` – one clean-up of a store; `survey`: what its listing tells; pure
mod survey;
mod sweep;

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    error::{Error, Result},
    ids::PartitionId,
    snapshot::{SnapshotLocation, SnapshotStore, StoredObject, head::GRACE, names},
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Checkpoint, ClusterState, Command, Journal, JournalEntry, Table},
};
use futures::{StreamExt, TryStreamExt, stream};

use self::sweep::{Tidy, clean_changed};
use super::{
    cleanup::purge,
    inventory::{files_of, unless_damaged},
    metrics,
};

/// Time between two clean-ups.
const EVERY: Duration = Duration::from_secs(3600);
/// Journals that are worked on at a time.
pub(super) const AT_ONCE: usize = 32;
/// Objects of one journal that are looked for at a time.
const LOOKS_AT_ONCE: usize = 4;

/// Runs on every scheduler, so that terms shorter than an hour do not prevent clean-ups. Only the leader removes anything.
pub(crate) async fn clean_hourly(node: RaftNode) {
    // A location stays known after the last table that named it is gone.
    let mut locations: Vec<(SnapshotLocation, Tidy)> = Vec::new();
    loop {
        tokio::time::sleep(EVERY).await;
        let state = node.state();
        let own = known_tables(&state)
            .into_iter()
            .filter_map(|table| ancho_control::state::locations::location_of(&state, table).ok());
        for location in own.chain(state.snapshots.location.clone()).collect::<Vec<_>>() {
            if !locations.iter().any(|(known, _)| *known == location) {
                locations.push((location, Tidy::default()));
            }
        }
        metrics::journal_cleanup_begins();
        if !node.leadership().borrow().is_leader {
            continue;
        }
        metrics::left_behind(state.snapshots.dropped.len());
        if let Err(error) = node.check_before_cleanup().await {
            tracing::warn!(%error, "nothing is removed from the object store for now");
            metrics::journal_cleanup_failed();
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
        for (location, tidy) in &mut locations {
            let cleaned = async {
                let state = node.linearizable().await?;
                // An older catalog would name objects that this state does not.
                node.save_catalog().await?;
                clean_changed(&location.open()?, &state, GRACE, tidy).await
            };
            match cleaned.await {
                Ok(objects) => tracing::debug!(%location, objects, "removed what no journal names"),
                Err(error) => {
                    tracing::warn!(%location, %error, "what no journal names stays for now");
                    metrics::journal_cleanup_failed();
                }
            }
        }
    }
}

/// Removes what the journals of a state do not name and what is older than `grace`; answers how many objects that were. What
/// later commits name is either named by this state too, or younger.
///
/// # Errors
/// A store does not answer, or a manifest cannot be read: then nothing of that journal is removed. The others are cleaned.
pub async fn clean(store: &SnapshotStore, state: &ClusterState, grace: Duration) -> Result<usize> {
    clean_changed(store, state, grace, &mut Tidy::default()).await
}

/// All that have journals: live tables, their backups, and dropped ones.
fn known_tables(state: &ClusterState) -> Vec<&Arc<Table>> {
    state.tables.values().chain(state.backups()).chain(state.dropped_tables().map(|dropped| &dropped.table)).collect()
}

/// The keys of the files that a journal names.
pub(super) async fn named_files(store: &SnapshotStore, folder: &str, journal: &Journal) -> Result<HashSet<String>> {
    let needed = manifests(&journal.checkpoint, &journal.entries).len();
    let mut named = HashSet::new();
    for (position, manifest) in all_manifests(journal).into_iter().enumerate() {
        let files = files_of(store, manifest).await;
        // What is only there to fall back on may be what was found damaged.
        let files = if position < needed { files? } else { unless_damaged(files)?.unwrap_or_default() };
        named.extend(files.iter().map(|file| names::file(folder, file.id)));
    }
    Ok(named)
}

/// One client for each location.
#[derive(Default)]
pub(super) struct Stores(Vec<(SnapshotLocation, Result<SnapshotStore>)>);

impl Stores {
    pub(super) fn open(&mut self, location: &SnapshotLocation) -> Result<SnapshotStore> {
        if let Some((_, store)) = self.0.iter().find(|(known, _)| known == location) {
            return store.clone();
        }
        let store = location.open();
        self.0.push((location.clone(), store.clone()));
        store
    }
}

/// Those of these partitions whose journals lack an object that a restore needs, each with the reason.
pub(crate) async fn incomplete(
    state: &ClusterState,
    partitions: &BTreeSet<PartitionId>,
) -> Result<BTreeMap<PartitionId, String>> {
    let (mut checks, mut stores) = (Vec::new(), Stores::default());
    for partition in state.tables.values().flat_map(|table| table.partitions.values()) {
        if let Some(journal) = partition.journal.clone().filter(|_| partitions.contains(&partition.id)) {
            let store = stores.open(&journal.location)?;
            checks.push(first_missing(store, names::journal(&state.cluster_id, partition.id), partition.id, journal));
        }
    }
    let found: Vec<_> = stream::iter(checks).buffer_unordered(AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

async fn first_missing(
    store: SnapshotStore,
    folder: String,
    id: PartitionId,
    journal: Arc<Journal>,
) -> Result<Option<(PartitionId, String)>> {
    for manifest in manifests(&journal.checkpoint, &journal.entries) {
        let missing = match unless_damaged(files_of(&store, manifest).await)? {
            Some(files) => {
                first_absent(&store, files.iter().map(|file| names::file(&folder, file.id)).collect()).await?
            }
            None => Some(manifest.key.clone()),
        };
        if let Some(key) = missing {
            return Ok(Some((id, format!("{key} of its journal is missing or corrupt"))));
        }
    }
    Ok(None)
}

/// Asks for each object: a listing would take as long as the journal's history is.
async fn first_absent(store: &SnapshotStore, keys: Vec<String>) -> Result<Option<String>> {
    let look = |key: String| async move { Ok::<_, Error>(store.look(&key).await?.is_none().then_some(key)) };
    let mut absent = stream::iter(keys).map(look).buffered(LOOKS_AT_ONCE);
    while let Some(found) = absent.try_next().await? {
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Those that a restore needs, then those to fall back on.
pub(super) fn all_manifests(journal: &Journal) -> Vec<&StoredObject> {
    let mut all = manifests(&journal.checkpoint, &journal.entries);
    all.extend(journal.former.iter().flat_map(|former| manifests(&former.0, &former.1)));
    all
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

        let ids = [cluster.partition(table, 0).id].into();
        assert!(super::incomplete(&cluster.0, &ids).await.unwrap().is_empty());
        let needed = names::file(&folder, super::files_of(&store, &manifests[2]).await.unwrap()[0].id);
        store.remove(&needed).await.unwrap();
        let reasons = super::incomplete(&cluster.0, &ids).await.unwrap();
        assert!(reasons.len() == 1 && reasons.values().all(|reason| reason.starts_with(&needed)), "{reasons:?}");
    }

    #[tokio::test]
    async fn a_tidy_journal_is_not_read_again_and_a_damaged_one_holds_up_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let location = SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
        let store = location.open().unwrap();
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::InitCluster { cluster_id: "one".into() });
        cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
        let mut journals = Vec::new();
        for name in ["t", "u"] {
            let durability = |value: &str| BTreeMap::from([("durability".to_owned(), value.to_owned())]);
            let table = cluster.create(NewTable { params: durability("local"), ..new_table(name, 1, &["a"]) });
            cluster.load_all();
            cluster.ok(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
            cluster.ok(Command::SetParams {
                table,
                schema_version: 0,
                params: durability("object_store"),
                definition: None,
            });
            let (folder, file) =
                (names::journal(&cluster.0.cluster_id, cluster.partition(table, 0).id), uuid::Uuid::new_v4());
            let json = format!(r#"{{"files": [{{"id": "{file}", "bytes": 4, "sha256": ""}}]}}"#);
            let manifest = StoredObject::of(names::checkpoint(&folder, file), json.as_bytes());
            store.write(&manifest.key, json.into()).await.unwrap();
            store.write(&names::file(&folder, file), "rows".into()).await.unwrap();
            cluster.ok(cluster.journaled(table, &location, 1, &manifest));
            journals.push((names::file(&folder, uuid::Uuid::new_v4()), manifest));
        }
        let (mut tidy, now) = (super::Tidy::default(), std::time::Duration::ZERO);
        assert_eq!(super::clean_changed(&store, &cluster.0, now, &mut tidy).await.unwrap(), 0);

        // Reading it would fail.
        store.write(&journals[0].1.key, "damaged".into()).await.unwrap();
        assert_eq!(super::clean_changed(&store, &cluster.0, now, &mut tidy).await.unwrap(), 0);

        for (stray, _) in &journals {
            store.write(stray, "rows".into()).await.unwrap();
        }
        assert!(super::clean_changed(&store, &cluster.0, now, &mut tidy).await.is_err());
        assert!(store.look(&journals[0].0).await.unwrap().is_some(), "nobody knows what the damaged journal needs");
        assert!(store.look(&journals[1].0).await.unwrap().is_none());
    }
}
