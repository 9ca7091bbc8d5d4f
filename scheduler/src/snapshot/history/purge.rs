//! Removes from the object store, immediately, what is kept only to undo something.
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use ancho_common::{
    error::{ErrorKind, Result},
    ids::PartitionId,
    snapshot::{SnapshotLocation, SnapshotStore, names},
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Journal, Table, undo::UndoChange},
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{Segment, archive};
use crate::snapshot::{
    inventory::{Inventory, files_in, unless_damaged},
    journals::{AT_ONCE, Stores, all_manifests, named_files},
};

/// Makes the drop of tables final. `before` is a state that knows them. Returns them with their former versions.
pub(crate) async fn make_drops_final(
    node: &RaftNode,
    before: &ClusterState,
    tables: &[Arc<Table>],
) -> Result<Vec<Arc<Table>>> {
    let originals = tables.iter().flat_map(|table| before.dropped_originals(table.id));
    let mut tables: Vec<Arc<Table>> = tables.iter().cloned().chain(originals).collect();
    let former: Vec<Arc<Table>> = tables.iter().flat_map(|table| before.former_layouts(table.id)).collect();
    tables.extend(former);
    tables.sort_by_key(|table| table.id);
    tables.dedup_by_key(|table| table.id);
    let ids = tables.iter().map(|table| table.id).collect();
    propose(node, Command::Undo(UndoChange::Purge { tables: ids })).await?;
    Ok(tables)
}

/// Removes the journals of what [`make_drops_final`] has returned.
pub(crate) async fn remove_journals(node: &RaftNode, before: &ClusterState, tables: &[Arc<Table>]) -> Result<()> {
    node.check_before_cleanup().await?;
    let state = node.linearizable().await?;
    let (mut stores, mut work) = (Stores::default(), Vec::new());
    // Another statement may have brought one back first.
    for table in tables.iter().filter(|table| state.live_or_dropped(table.id).is_none()) {
        for id in table.partitions.keys() {
            if let Some(location) = before.history_location(table.id, *id) {
                work.push(remove_folder(stores.open(&location)?, names::journal(&state.cluster_id, *id)));
            }
        }
    }
    stream::iter(work).buffer_unordered(AT_ONCE).try_collect().await
}

async fn remove_folder(store: SnapshotStore, folder: String) -> Result<()> {
    store.remove_where(&folder, |_| true).await.map(drop)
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
pub(crate) async fn purge_history(node: &RaftNode, former: &Table, checkpoints: Checkpoints) -> Result<()> {
    let state = node.linearizable().await?;
    node.check_before_cleanup().await?;
    archive(node, &state, Some(former.id)).await?;
    let mut stores = Stores::default();
    for (id, checkpoints) in checkpoints {
        let Some(location) = state.history_location(former.id, id) else { continue };
        let store = stores.open(&location)?;
        let (segments, objects) = superseded(&state, (former, id), checkpoints, &location, &store).await?;
        // First, so that no reader is led to objects that are gone.
        store.remove_all(&segments).await?;
        // A new primary may upload a file again that the former one had compacted. The hourly clean-up allows for that.
        if epoch(&*node.linearizable().await?, id) == former.partitions.get(&id).map(|partition| partition.epoch) {
            store.remove_all(&objects).await?;
        }
    }
    Ok(())
}

fn epoch(state: &ClusterState, id: PartitionId) -> Option<u64> {
    state.find_partition(id).map(|(_, partition)| partition.epoch)
}

/// The keys of a partition's segments, and of the objects that only superseded versions name. What nothing names may
/// belong to a write in progress.
async fn superseded(
    state: &ClusterState,
    (former, id): (&Table, PartitionId),
    checkpoints: Vec<String>,
    location: &SnapshotLocation,
    store: &SnapshotStore,
) -> Result<(Vec<String>, Vec<String>)> {
    let folder = names::journal(&state.cluster_id, id);
    let version = state.stored_table(former.id).map_or(0, |table| table.version);
    let mut segments = Segment::list(store, &folder).await?;
    segments.retain(|segment| segment.until.version <= version);

    // Each with the time until which it was needed.
    let mut manifests: BTreeMap<String, u64> = checkpoints.into_iter().map(|key| (key, 0)).collect();
    for segment in &segments {
        for run in unless_damaged(segment.read(store).await)?.unwrap_or_default() {
            note(&mut manifests, run.journal(location, None).as_ref(), run.until().at_ms);
        }
    }
    note(&mut manifests, journal_of(former, id).as_deref(), u64::MAX);
    let mut work = Vec::new();
    for (manifest, until_ms) in manifests {
        work.push(keys_of(store.clone(), folder.clone(), manifest, until_ms));
    }
    let named: Vec<(Vec<String>, u64)> = stream::iter(work).buffer_unordered(AT_ONCE).try_collect().await?;

    let there = Inventory::of(store, &folder).await?;
    let mut objects = HashSet::new();
    for (keys, until_ms) in named {
        // What is younger was uploaded again. The manifest comes last, and in an asynchronous journal may be late.
        let until_ms = until_ms.max(keys.last().and_then(|key| there.0.get(key)).map_or(0, |o| o.modified_ms));
        objects.extend(keys.into_iter().filter(|key| there.0.get(key).is_some_and(|o| o.modified_ms <= until_ms)));
    }
    for table in [state.live_or_dropped(former.id), state.backup(former.id)] {
        let Some(journal) = table.and_then(|table| journal_of(table, id)) else { continue };
        let mut needed = named_files(store, &folder, &journal).await?;
        needed.extend(all_manifests(&journal).into_iter().map(|manifest| manifest.key.clone()));
        objects.retain(|key| !needed.contains(key));
    }
    Ok((segments.into_iter().map(|segment| segment.key).collect(), objects.into_iter().collect()))
}

fn journal_of(table: &Table, id: PartitionId) -> Option<Arc<Journal>> {
    table.partitions.get(&id)?.journal.clone()
}

fn note(manifests: &mut BTreeMap<String, u64>, journal: Option<&Journal>, until_ms: u64) {
    for manifest in journal.into_iter().flat_map(all_manifests) {
        manifests.insert(manifest.key.clone(), until_ms);
    }
}

async fn keys_of(store: SnapshotStore, folder: String, manifest: String, until_ms: u64) -> Result<(Vec<String>, u64)> {
    let files = match store.read(&manifest).await {
        Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
        read => unless_damaged(files_in(&manifest, &read?))?.unwrap_or_default(),
    };
    Ok((files.iter().map(|file| names::file(&folder, file.id)).chain([manifest]).collect(), until_ms))
}
