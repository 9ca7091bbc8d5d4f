//! What no journal names any more goes from the object store: former checkpoints and the writes before the newest one, uploads
//! that were never committed, partitions of tables that were dropped. The leader sees to it, and to the snapshots of such tables.
//!
//! A journal with a history is cleaned as it would have been when the oldest version that is kept was current.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    error::{Error, Result},
    ids::{PartitionId, TableId},
    snapshot::{
        SnapshotLocation, SnapshotStore, StoredObject,
        head::{GRACE, before},
        names,
        store::Listed,
    },
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Checkpoint, ClusterState, Command, Journal, JournalEntry, Table},
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    cleanup::{purge, unnamed},
    history::Segment,
    inventory::{Inventory, files_of, unless_damaged},
};

/// Time between two clean-ups.
const EVERY: Duration = Duration::from_secs(3600);
/// Journals that are worked on at a time.
pub(super) const AT_ONCE: usize = 32;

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
        for (location, tidy) in &mut locations {
            let cleaned = async {
                let state = node.linearizable().await?;
                // An older catalog would name objects that this state does not.
                node.save_catalog().await?;
                clean_changed(&location.open()?, &state, GRACE, tidy).await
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
/// A store does not answer, or a manifest cannot be read: then nothing of that journal is removed. The others are cleaned.
pub async fn clean(store: &SnapshotStore, state: &ClusterState, grace: Duration) -> Result<usize> {
    clean_changed(store, state, grace, &mut Tidy::default()).await
}

/// The journals of a location that named all old objects of their folders, each with the [`fingerprint`] of that time.
type Tidy = HashMap<PartitionId, u64>;

/// The old objects of one folder that are not manifests of a journal.
struct Candidates {
    folder: String,
    keys: Vec<String>,
    /// Those of the folder's partition, if there is one, each with its store.
    journals: Option<(PartitionId, Vec<(Arc<Journal>, Result<SnapshotStore>)>)>,
}

/// What must stay in the folder of a partition.
struct Kept {
    table: TableId,
    partition: PartitionId,
    journals: Vec<Arc<Journal>>,
    /// Younger objects may be named by its history.
    after_ms: u64,
}

/// All that have journals: live tables, their backups, and dropped ones.
fn known_tables(state: &ClusterState) -> Vec<&Arc<Table>> {
    state.tables.values().chain(state.backups()).chain(state.dropped_tables().map(|dropped| &dropped.table)).collect()
}

/// By folder, at whatever location: two spellings may be one place.
fn kept_now(state: &ClusterState) -> HashMap<String, Kept> {
    let mut all = HashMap::new();
    for table in known_tables(state) {
        for partition in table.partitions.values() {
            let new = Kept { table: table.id, partition: partition.id, journals: Vec::new(), after_ms: u64::MAX };
            let kept = all.entry(names::journal(&state.cluster_id, partition.id)).or_insert(new);
            let journal = partition.journal.clone().filter(|journal| !kept.journals.contains(journal));
            kept.journals.extend(journal);
        }
    }
    all
}

impl Kept {
    /// Removes the segments that have expired, and keeps the oldest version of the others.
    async fn add_history(
        &mut self,
        (store, state): (&SnapshotStore, &ClusterState),
        segments: Vec<Segment>,
        now_ms: u64,
        grace: Duration,
    ) -> Result<()> {
        let Some(table) = state.live_or_dropped(self.table) else { return Ok(()) };
        let horizon = before(now_ms, state.undo_retention(table));
        let expired = segments.iter().take_while(|segment| segment.until.at_ms <= horizon).count();
        let keys: Vec<String> = segments[..expired].iter().map(|segment| segment.key.clone()).collect();
        remove_all(store, keys).await?;
        let oldest = match segments.get(expired) {
            Some(segment) => segment.read(store).await?.into_iter().next(),
            None => state.queued_history(self.partition).first().cloned(),
        };
        if let Some((run, location)) = oldest.zip(state.history_location(self.table, self.partition)) {
            self.journals.extend(run.journal(&location, None).map(Arc::new));
            self.after_ms = before(run.until().at_ms, grace);
        }
        Ok(())
    }
}

pub(super) async fn remove_all(store: &SnapshotStore, keys: Vec<String>) -> Result<()> {
    stream::iter(keys).map(Ok).try_for_each_concurrent(AT_ONCE, |key| async move { store.remove(&key).await }).await
}

/// As [`clean`], without reading the manifests of journals that are as they were when they were found tidy.
async fn clean_changed(store: &SnapshotStore, state: &ClusterState, grace: Duration, tidy: &mut Tidy) -> Result<usize> {
    let folder = names::journals(&state.cluster_id);
    let found = Inventory::of(store, &folder).await?;
    if found.0.is_empty() {
        return Ok(0);
    }
    let now_ms = store.now_ms(&folder).await?;
    let (mut kept, mut failures) = (kept_now(state), Vec::new());
    let mut histories: HashMap<&str, Vec<Segment>> = HashMap::new();
    for (folder, segment) in found.0.keys().filter_map(|key| Segment::parse(key)) {
        histories.entry(folder).or_default().push(segment);
    }
    for (folder, kept) in &mut kept {
        let segments = histories.remove(folder.as_str()).unwrap_or_default();
        if let Err(error) = kept.add_history((store, state), segments, now_ms, grace).await {
            kept.after_ms = 0;
            failures.push(error);
        }
    }
    let old = unnamed(&found, &BTreeSet::new(), now_ms, grace);
    let mut work = Vec::new();
    for candidates in changed(&kept, &folder, &old, tidy) {
        work.push(clean_folder(store, candidates));
    }
    let outcomes: Vec<_> = stream::iter(work).buffer_unordered(AT_ONCE).collect().await;
    let mut removed = 0;
    for outcome in outcomes {
        match outcome {
            Ok((objects, now_tidy)) => {
                removed += objects;
                tidy.extend(now_tidy);
            }
            Err(error) => failures.push(error),
        }
    }
    let failed = failures.len();
    let first = failures.into_iter().next();
    first.map_or(Ok(removed), |error: Error| Err(error.context(&format!("the first of {failed} journals"))))
}

/// The folders that may have something to remove. Leaves in `tidy` those that are known not to.
fn changed(kept: &HashMap<String, Kept>, root: &str, old: &[&Listed], tidy: &mut Tidy) -> Vec<Candidates> {
    let manifests = kept.values().flat_map(|kept| &kept.journals).flat_map(|journal| all_manifests(journal));
    let named: HashSet<&str> = manifests.map(|manifest| manifest.key.as_str()).collect();
    let mut folders: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for object in old.iter().filter(|object| !named.contains(object.key.as_str())) {
        let key = object.key.as_str();
        let end = key.match_indices('/').map(|(at, _)| at).find(|at| *at > root.len());
        let folder = &key[..end.unwrap_or(key.len())];
        if kept.get(folder).is_none_or(|kept| object.modified_ms < kept.after_ms && Segment::parse(key).is_none()) {
            folders.entry(folder).or_default().push(key.to_owned());
        }
    }
    let (former, mut stores, mut changed) = (std::mem::take(tidy), Stores::default(), Vec::new());
    for (folder, keys) in folders {
        let kept = kept.get(folder);
        if let Some(kept) = kept
            && let Some(known) =
                former.get(&kept.partition).filter(|known| **known == fingerprint(&kept.journals, &keys))
        {
            tidy.insert(kept.partition, *known);
            continue;
        }
        let open = |journal: &Arc<Journal>| (Arc::clone(journal), stores.open(&journal.location));
        let journals = kept.map(|kept| (kept.partition, kept.journals.iter().map(open).collect()));
        changed.push(Candidates { folder: folder.to_owned(), keys, journals });
    }
    changed
}

/// Removes the candidates that no journal names. Answers how many those were, and the entry for [`Tidy`].
async fn clean_folder(store: &SnapshotStore, candidates: Candidates) -> Result<(usize, Option<(PartitionId, u64)>)> {
    let Candidates { folder, keys, journals } = candidates;
    let (owner, journals) = journals.unzip();
    let (mut named, mut read) = (HashSet::new(), Vec::new());
    for (journal, own_store) in journals.unwrap_or_default() {
        named.extend(named_files(&own_store?, &folder, &journal).await?);
        read.push(journal);
    }
    let (kept, gone): (Vec<String>, Vec<String>) = keys.into_iter().partition(|key| named.contains(key));
    for key in &gone {
        store.remove(key).await?;
    }
    Ok((gone.len(), owner.map(|id| (id, fingerprint(&read, &kept)))))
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

/// Changes when a journal may have ceased to name one of these keys: until its next checkpoint it only grows. A collision
/// only delays a removal.
fn fingerprint(journals: &[Arc<Journal>], keys: &[String]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for journal in journals {
        let former = journal.former.as_ref().map(|former| &former.0.manifest.key);
        (&journal.checkpoint.manifest.key, former).hash(&mut hasher);
    }
    keys.hash(&mut hasher);
    hasher.finish()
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
