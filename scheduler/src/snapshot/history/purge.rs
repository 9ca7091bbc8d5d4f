//! Removes from the object store, immediately, what is kept only to undo something.
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Journal, Table, undo::UndoChange},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
    snapshot::{SnapshotLocation, SnapshotStore, StoredObject, names, pack, store::Listed},
};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};

use super::{Segment, archive, purge_packs::remove_dropped};
use crate::{
    background,
    collector::{ClusterView, Connected, MAX_FOLDERS, Roots, Sweep},
    snapshot::{
        inventory::{Inventory, files_in, unless_damaged},
        journals::{AT_ONCE, Stores, all_manifests, named_objects},
    },
};

/// How long a statement waits for executors to release files.
const STATEMENT_WAIT: Duration = Duration::from_secs(20);
/// How long the removal of a dropped table goes on trying after that.
const BACKGROUND_WAIT: Duration = Duration::from_secs(15 * 60);

/// Makes the drop of tables final. `before` is a state that knows them. Returns them with their former versions.
pub(crate) async fn make_drops_final(
    node: &RaftNode,
    before: &ClusterState,
    tables: &[Arc<Table>],
) -> Result<Vec<Arc<Table>>> {
    let mut tables = tables.to_vec();
    let former: Vec<Arc<Table>> = tables.iter().flat_map(|table| before.former_layouts(table.id)).collect();
    tables.extend(former);
    tables.sort_by_key(|table| table.id);
    tables.dedup_by_key(|table| table.id);
    let ids = tables.iter().map(|table| table.id).collect();
    propose(node, Command::Undo(UndoChange::Purge { tables: ids })).await?;
    Ok(tables)
}

/// Removes the journals of what [`make_drops_final`] has returned.
pub(crate) async fn remove_journals(cluster: &Connected, before: &ClusterState, tables: &[Arc<Table>]) -> Result<()> {
    Box::pin(remove_dropped(cluster, before, tables)).await?;
    let state = cluster.state().await?;
    let mut folders: Vec<(SnapshotLocation, Vec<String>)> = Vec::new();
    // Another statement may have brought one back first.
    for table in tables.iter().filter(|table| state.live_or_dropped(table.id).is_none()) {
        for id in table.partitions.keys() {
            let Some(location) = before.history_location(table.id, *id) else { continue };
            let folder = names::journal(&state.cluster_id, *id);
            match folders.iter_mut().find(|(known, some)| *known == location && some.len() < MAX_FOLDERS) {
                Some((_, some)) => some.push(folder),
                None => folders.push((location, vec![folder])),
            }
        }
    }
    let (mut stores, mut work) = (Stores::default(), Vec::new());
    for (location, some) in folders {
        work.push((stores.open(&location)?, some));
    }
    if remove_folders(cluster, &mut work, STATEMENT_WAIT).await? {
        return Ok(());
    }
    let cluster = cluster.clone();
    drop(background::spawn(async move { remove_folders(&cluster, &mut work, BACKGROUND_WAIT).await }.boxed()));
    Err(held("the drop is final, and they are deleted in the background"))
}

/// Returns whether all are empty within `wait`. The others stay in `work`.
async fn remove_folders(
    cluster: &dyn ClusterView,
    work: &mut Vec<(SnapshotStore, Vec<String>)>,
    wait: Duration,
) -> Result<bool> {
    let (began, roots) = (Instant::now(), Roots::none(u64::MAX));
    loop {
        for (store, folders) in std::mem::take(work) {
            let sweep = Sweep::begin(cluster, &store, &folders).await?;
            let mut listings = Vec::new();
            for folder in &folders {
                listings.push(sweep.collect(store.objects(folder), &roots));
            }
            stream::iter(listings).buffer_unordered(AT_ONCE).try_collect::<Vec<u64>>().await?;
            let unfinished = sweep.finish().await?.unfinished;
            if !unfinished.is_empty() {
                work.push((store.clone(), Vec::from_iter(unfinished)));
            }
        }
        if work.is_empty() || !pause(began, wait).await {
            return Ok(work.is_empty());
        }
    }
}

/// Waits before another attempt; `false` if the time for them is over.
async fn pause(began: Instant, wait: Duration) -> bool {
    let elapsed = began.elapsed();
    if elapsed < wait {
        sleep(elapsed.clamp(Duration::from_millis(50), Duration::from_secs(2))).await;
    }
    elapsed < wait
}

fn held(consequence: &str) -> Error {
    Error::unavailable(format!(
        "some files stay in the object store, because an executor still uses them, is down or does not answer, or their \
         partition is moving; {consequence}"
    ))
}

/// The keys of checkpoints, by partition.
pub(crate) type Checkpoints = BTreeMap<PartitionId, Vec<String>>;

/// All that the store has of a table, also those that no history names: they have expired, or were never committed.
pub(crate) async fn stored_checkpoints(state: &ClusterState, table: &Table) -> Result<Checkpoints> {
    let (mut stores, mut work) = (Stores::default(), Vec::new());
    // The first write of a partition may still commit its checkpoint, since there is no journal to renew.
    for (id, partition) in &table.partitions {
        if let Some(location) = state.history_location(table.id, *id).filter(|_| partition.version > 0) {
            work.push(checkpoints_in(stores.open(&location)?, names::journal(&state.cluster_id, *id), *id));
        }
    }
    stream::iter(work).buffer_unordered(AT_ONCE).try_collect().await
}

async fn checkpoints_in(store: SnapshotStore, folder: String, id: PartitionId) -> Result<(PartitionId, Vec<String>)> {
    let found = Inventory::of(&store, &format!("{folder}/checkpoints")).await?;
    Ok((id, found.0.into_keys().filter(|key| key.ends_with(".cayenne")).collect()))
}

/// Removes the history of a table. `former` and `checkpoints` are from before the last renewal of its journals, and
/// what only they name goes too.
pub(crate) async fn purge_history(cluster: &Connected, former: &Table, checkpoints: Checkpoints) -> Result<()> {
    let state = cluster.state().await?;
    cluster.check_before_cleanup().await?;
    archive(&cluster.node, &state, Some(former.id)).await?;
    let mut stores = Stores::default();
    for (id, checkpoints) in checkpoints {
        let Some(location) = state.history_location(former.id, id) else { continue };
        let store = stores.open(&location)?;
        let found = superseded(&state, (former, id), checkpoints, &location, &store).await?;
        Box::pin(remove_superseded(cluster, &store, (former, id), found, STATEMENT_WAIT)).await?;
    }
    Ok(())
}

/// Removes all or nothing: once the segments are gone, no later statement would find the files that they name.
async fn remove_superseded(
    cluster: &dyn ClusterView,
    store: &SnapshotStore,
    (former, id): (&Table, PartitionId),
    (segments, mut objects): (Vec<Listed>, Vec<Listed>),
    wait: Duration,
) -> Result<()> {
    let (began, folders) = (Instant::now(), [names::journal(&cluster.state().await?.cluster_id, id)]);
    loop {
        let sweep = Sweep::begin(cluster, store, &folders).await?;
        let needed = needed(&sweep.state, (former, id), store).await?;
        objects.retain(|object| !needed.contains(&object.key));
        if sweep.unheld(objects.clone()).await?.len() == objects.len() {
            // First, so that no reader is led to objects that are gone.
            sweep.delete(&segments).await?;
            return sweep.delete(&objects).await;
        }
        sweep.ask_to_release(id, &objects).await;
        if !pause(began, wait).await {
            return Err(held("some of the history may be gone, and the rest is kept; run the statement again"));
        }
    }
}

/// A partition's segments, and the objects that only superseded versions name. What nothing names may
/// belong to a write in progress.
async fn superseded(
    state: &ClusterState,
    (former, id): (&Table, PartitionId),
    checkpoints: Vec<String>,
    location: &SnapshotLocation,
    store: &SnapshotStore,
) -> Result<(Vec<Listed>, Vec<Listed>)> {
    let folder = names::journal(&state.cluster_id, id);
    let version = state.stored_table(former.id).map_or(0, |table| table.version);
    let mut segments = Segment::list(store, &folder).await?;
    segments.retain(|segment| segment.until.version <= version);

    let mut manifests: Manifests = checkpoints.into_iter().map(|key| (key, (None, 0))).collect();
    for segment in &segments {
        for run in unless_damaged(segment.read(store).await)?.unwrap_or_default() {
            note(&mut manifests, run.journal(location, None).as_ref(), run.until().at_ms);
        }
    }
    note(&mut manifests, journal_of(former, id).as_deref(), u64::MAX);
    let mut work = Vec::new();
    for (key, (manifest, until_ms)) in manifests {
        work.push(keys_of(store.clone(), folder.clone(), (key, manifest), until_ms));
    }
    let named: Vec<(Vec<String>, u64)> = stream::iter(work).buffer_unordered(AT_ONCE).try_collect().await?;

    let mut there = Inventory::of(store, &folder).await?;
    let mut objects = HashSet::new();
    for (keys, until_ms) in named {
        // What is younger was uploaded again. The manifest comes last, and in an asynchronous journal may be late.
        let until_ms = until_ms.max(keys.last().and_then(|key| there.0.get(key)).map_or(0, |o| o.modified_ms));
        objects.extend(keys.into_iter().filter(|key| there.0.get(key).is_some_and(|o| o.modified_ms <= until_ms)));
    }
    let needed = needed(state, (former, id), store).await?;
    let segments = segments.iter().filter_map(|segment| there.0.remove(&segment.key)).collect();
    Ok((segments, objects.difference(&needed).filter_map(|key| there.0.remove(key)).collect()))
}

/// The keys that the present journals of a partition name.
async fn needed(
    state: &ClusterState,
    (table, id): (&Table, PartitionId),
    store: &SnapshotStore,
) -> Result<HashSet<String>> {
    let (folder, mut needed) = (names::journal(&state.cluster_id, id), HashSet::new());
    for table in [state.live_or_dropped(table.id), state.backup(table.id)] {
        if let Some(journal) = table.and_then(|table| journal_of(table, id)) {
            needed.extend(named_objects(store, &folder, &journal).await?);
        }
    }
    Ok(needed)
}

fn journal_of(table: &Table, id: PartitionId) -> Option<Arc<Journal>> {
    table.partitions.get(&id)?.journal.clone()
}

/// By key: what a journal says of the manifest, if one names it, and the time until which it was needed.
type Manifests = BTreeMap<String, (Option<StoredObject>, u64)>;

fn note(manifests: &mut Manifests, journal: Option<&Journal>, until_ms: u64) {
    for manifest in journal.into_iter().flat_map(all_manifests) {
        manifests.insert(manifest.key.clone(), (Some(manifest.clone()), until_ms));
    }
}

async fn keys_of(
    store: SnapshotStore,
    folder: String,
    (key, manifest): (String, Option<StoredObject>),
    until_ms: u64,
) -> Result<(Vec<String>, u64)> {
    let read = match &manifest {
        Some(manifest) => store.read_checked(manifest).await,
        None => store.read(&key).await,
    };
    let files = match read {
        Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
        read => unless_damaged(read.and_then(|json| files_in(&key, &json)))?.unwrap_or_default(),
    };
    // No listing of the journal tells when a manifest in a pack was written.
    let until_ms = if pack::locate(&key).is_some() && files.iter().any(|file| file.packed.is_none()) {
        store.look(&key).await?.map_or(until_ms, |found| found.modified_ms.max(until_ms))
    } else {
        until_ms
    };
    Ok((files.iter().map(|file| names::file(&folder, file.id)).chain([key]).collect(), until_ms))
}

#[cfg(test)]
mod tests {
    use ancho_control::state::testing::new_table;
    use uuid::Uuid;

    use super::*;
    use crate::collector::testing::{Faulty, Scripted, cluster_of, keys};

    #[tokio::test]
    async fn a_purge_does_not_succeed_while_a_file_is_held() {
        let (mut cluster, (_, store)) = (cluster_of(&["a"]), Faulty::open());
        let table = cluster.create(new_table("t", 1, &["a"]));
        let (state, id) = (&cluster.0, cluster.partition(table, 0).id);
        let (folder, partition) = (names::journal("c", id), (&*state.tables[&table], id));
        let (file, sidecar) = (names::file(&folder, Uuid::nil()), names::file_metadata(&folder, Uuid::nil()));
        let segment = format!("{folder}/history/1_1.json");
        let (holding, free) = (Scripted::holding(state, &[&file]), Scripted::holding(state, &[]));
        let fill = async || {
            for key in [&segment, &file, &sidecar] {
                store.write(key, "x".into()).await.unwrap();
            }
        };

        fill().await;
        // The sidecar of a large file goes without being listed.
        let found = [&segment, &file].map(|key| vec![Listed { key: key.clone(), bytes: 2 << 20, modified_ms: 0 }]);
        let (found, wait) = (<(_, _)>::from(found), Duration::from_millis(1));
        let refused = remove_superseded(&holding, &store, partition, found.clone(), wait).await.unwrap_err();
        assert_eq!((refused.kind, keys(&store).await.len()), (ErrorKind::Unavailable, 3));
        remove_superseded(&free, &store, partition, found, wait).await.unwrap();
        assert!(keys(&store).await.is_empty());

        fill().await;
        let mut work = vec![(store.clone(), vec![folder.clone()])];
        assert_eq!(remove_folders(&holding, &mut work, wait).await, Ok(false));
        assert_eq!(keys(&store).await, [file.clone(), sidecar.clone()].into());
        assert_eq!(remove_folders(&free, &mut work, wait).await, Ok(true));
        assert!(keys(&store).await.is_empty());
    }
}
