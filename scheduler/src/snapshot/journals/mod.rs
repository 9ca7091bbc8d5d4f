//! What no journal names any more goes from the object store: former checkpoints and the writes before the newest one, uploads
//! that were never committed, partitions of tables that were dropped. The leader sees to it, and to the snapshots of such tables.
//!
//! A journal with a history is cleaned as it would have been when the oldest version that is kept was current.
//!
//! * `sweep` – one clean-up of a store
//! * `packs` – the same for the objects that partitions share
pub(super) mod packs;
mod sweep;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Checkpoint, ClusterState, Command, Journal, JournalEntry, Table},
};
use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
    snapshot::{SnapshotLocation, SnapshotStore, StoredObject, head::GRACE, names, pack},
};
use ancho_exec::plan::channels::Channels;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use self::{
    packs::SweptPacks,
    sweep::{Round, Swept},
};
use super::{
    cleanup::purge,
    inventory::{files_of, unless_damaged},
    metrics,
};
use crate::collector::{ClusterView, Connected, Offline};

/// Time between two clean-ups.
const EVERY: Duration = Duration::from_secs(3600);
/// Journals that are worked on at a time.
pub(super) const AT_ONCE: usize = 32;
/// Objects of one journal that are looked for at a time.
const LOOKS_AT_ONCE: usize = 4;

/// Runs on every scheduler, so that terms shorter than an hour do not prevent clean-ups. Only the leader removes anything.
pub(crate) async fn clean_hourly(node: RaftNode, channels: Channels) {
    let cluster = Connected { node: node.clone(), channels };
    // A location stays known after the last table that named it is gone.
    let mut locations: Vec<(SnapshotLocation, Swept, SweptPacks)> = Vec::new();
    loop {
        tokio::time::sleep(EVERY).await;
        let state = node.state();
        let own = known_tables(&state)
            .into_iter()
            .filter_map(|table| ancho_control::state::locations::location_of(&state, table).ok());
        for location in own.chain(state.snapshots.location.clone()).collect::<Vec<_>>() {
            if !locations.iter().any(|(known, ..)| *known == location) {
                locations.push((location, Swept::default(), SweptPacks::default()));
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
                if Box::pin(purge(&cluster, &store, (*table, dropped), now_ms)).await? {
                    propose(&node, Command::ForgetDropped { table: *table }).await?;
                }
                Result::<()>::Ok(())
            };
            if let Err(error) = purged.await {
                tracing::warn!(folder = dropped.folder, %error, "the snapshots of a dropped table stay for now");
            }
        }
        for (location, swept, packs) in &mut locations {
            let cleaned = async {
                let mut stores = Stores::default();
                let store = stores.open(location)?;
                let round = Round { cluster: &cluster, store: &store, stores: Mutex::new(stores), grace: GRACE };
                Box::pin(run_with_packs(&round, swept, packs)).await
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
/// Data files stay while an executor is up, since it cannot be asked from here.
pub async fn clean(store: &SnapshotStore, state: &ClusterState, grace: Duration) -> Result<usize> {
    clean_in(&Offline(Arc::new(state.clone())), store, grace).await
}

/// One clean-up of all journals and packs, in a cluster whose executors may be asked.
pub(super) async fn clean_in(cluster: &dyn ClusterView, store: &SnapshotStore, grace: Duration) -> Result<usize> {
    let round = Round { cluster, store, stores: Mutex::default(), grace };
    run_with_packs(&round, &mut Swept::default(), &mut SweptPacks::default()).await
}

async fn run_with_packs(round: &Round<'_>, swept: &mut Swept, packs: &mut SweptPacks) -> Result<usize> {
    let objects = round.run(swept).await;
    let packs = Box::pin(round.expire_packs(packs)).await;
    Ok(objects? + packs?)
}

/// All that have journals: live tables, their backups, and dropped ones.
fn known_tables(state: &ClusterState) -> Vec<&Arc<Table>> {
    state.tables.values().chain(state.backups()).chain(state.dropped_tables().map(|dropped| &dropped.table)).collect()
}

/// The keys of a journal's manifests, and of the files that they name.
pub(super) async fn named_objects(store: &SnapshotStore, folder: &str, journal: &Journal) -> Result<HashSet<String>> {
    let needed = manifests(&journal.checkpoint, &journal.entries).len();
    let mut named = HashSet::new();
    for (position, manifest) in all_manifests(journal).into_iter().enumerate() {
        let files = files_of(store, manifest).await;
        // What is only there to fall back on may be what was found damaged.
        let files = if position < needed { files? } else { unless_damaged(files)?.unwrap_or_default() };
        named.extend(files.iter().map(|file| names::file(folder, file.id)));
        named.insert(manifest.key.clone());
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
                let mut keys = BTreeSet::new();
                for file in &files {
                    let packed = file.packed.as_deref().and_then(pack::locate);
                    keys.insert(packed.map_or_else(|| names::file(&folder, file.id), |(pack, _)| pack.to_owned()));
                }
                first_absent(&store, Vec::from_iter(keys)).await?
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
