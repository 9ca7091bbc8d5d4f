//! What a purge does with packs.
//!
//! `PURGE HISTORY` lists the packs, and then renews the journals twice. A renewal has each primary forget its packs and
//! upload its small files again. No checkpoint from before the first can be committed after the second, so of the listed
//! packs only those are needed that a journal names then, or that a write in progress has uploaded.
use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    error::{ErrorKind, Result},
    holds::{PREPARED_CALL, PreparedWrite},
    ids::{PartitionId, TableId, WriteId},
    node_calls::{self, decode},
    snapshot::{
        SnapshotLocation, SnapshotStore,
        pack::{self, PackIndex},
        store::Listed,
    },
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::purge::Checkpoints;
use crate::{
    collector::{ClusterView, Connected},
    snapshot::{
        inventory::unless_damaged,
        journals::{AT_ONCE, Stores, packs},
    },
    write::journal_uploads::pack_folder,
};

/// How long an executor may take to say which writes it has staged.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The packs that a table had at one moment.
pub(crate) struct StoredPacks {
    table: Arc<Table>,
    folder: String,
    /// Each with the write that it was uploaded for.
    listed: Vec<(SnapshotStore, Vec<(String, Option<WriteId>)>)>,
}

impl StoredPacks {
    /// Adds the checkpoints in them to those of the partitions in `checkpoints`.
    pub(crate) async fn list(state: &ClusterState, table: &Arc<Table>, checkpoints: &mut Checkpoints) -> Result<Self> {
        let (folder, mut listed) = (pack_folder(state, table), Vec::new());
        for location in locations(state, table) {
            let (store, mut packs) = (location.open()?, Vec::new());
            let reader = store.clone();
            let objects = stream::iter(store.list(&folder).await?);
            let mut indexes =
                objects.map(move |object| index_of(reader.clone(), object)).buffer_unordered(AT_ONCE).boxed();
            while let Some((key, index)) = indexes.try_next().await? {
                for (id, checkpoint) in index.checkpoints(&key) {
                    if let Some(known) = checkpoints.get_mut(&id) {
                        known.push(checkpoint);
                    }
                }
                packs.push((key, index.write));
            }
            listed.push((store, packs));
        }
        Ok(Self { table: Arc::clone(table), folder, listed })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.listed.iter().all(|(_, packs)| packs.is_empty())
    }

    /// After both renewals: leaves those that nothing needs but the history up to now.
    pub(crate) async fn keep_unneeded(&mut self, cluster: &Connected) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        // Before the state: a write stays staged until its commit is in that.
        let staged = staged_writes(cluster, self.table.id).await?;
        let state = cluster.state().await?;
        let tables = packs::users(&state).remove(&self.folder).unwrap_or_default();
        let stores: Mutex<Stores> = Mutex::default();
        let named = packs::named_by(&stores, &tables).await?;
        // The journals of other layouts were not renewed.
        let is_other =
            |table: &Table, id: &PartitionId| table.id != self.table.id || !self.table.partitions.contains_key(id);
        let mut others = HashSet::new();
        for table in &tables {
            others.extend(table.partitions.keys().filter(|id| is_other(table, id)).copied());
        }
        for (_, packs) in &mut self.listed {
            packs.retain(|(key, write)| {
                !named.contains(key)
                    && write.is_none_or(|write| !staged.contains(&write))
                    && pack::first_partition(key).is_some_and(|id| !others.contains(&id))
            });
        }
        Ok(())
    }

    /// After the history is gone, and with it the check before a clean-up.
    pub(crate) async fn remove(self) -> Result<()> {
        for (store, packs) in self.listed {
            let keys: Vec<String> = packs.into_iter().map(|(key, _)| key).collect();
            store.remove_all(&keys).await?;
        }
        Ok(())
    }
}

/// Empty for a pack that is damaged or gone.
async fn index_of(store: SnapshotStore, pack: Listed) -> Result<(String, PackIndex)> {
    let index = match store.pack_index(&pack).await {
        Err(error) if error.kind == ErrorKind::NotFound => None,
        read => unless_damaged(read)?,
    };
    Ok((pack.key, index.unwrap_or_default()))
}

/// Those that the primaries of a table have staged.
async fn staged_writes(cluster: &Connected, table: TableId) -> Result<BTreeSet<WriteId>> {
    let state = cluster.state().await?;
    let mut urls = BTreeSet::new();
    if let Some(table) = state.tables.get(&table) {
        for partition in table.partitions.values() {
            urls.extend(partition.owners.first().and_then(|id| state.executors.get(id)).map(|owner| owner.url.clone()));
        }
    }
    let mut staged = BTreeSet::new();
    for url in urls {
        let channel = cluster.channels.get(&url)?;
        let body = node_calls::call(channel, PREPARED_CALL, Bytes::new(), TIMEOUT).await?;
        staged.extend(decode::<Vec<PreparedWrite>>(&body)?.into_iter().map(|part| part.write));
    }
    Ok(staged)
}

fn locations(state: &ClusterState, table: &Table) -> Vec<SnapshotLocation> {
    let mut locations = Vec::new();
    for location in table.partitions.keys().filter_map(|id| state.history_location(table.id, *id)) {
        if !locations.contains(&location) {
            locations.push(location);
        }
    }
    locations
}

/// Removes the packs of tables whose drop is final. `before` is a state that knows them.
pub(super) async fn remove_dropped(cluster: &Connected, before: &ClusterState, tables: &[Arc<Table>]) -> Result<()> {
    let state = cluster.state().await?;
    // A former layout shares its folder with its table.
    let (mut shared, mut live) = (HashSet::new(), HashSet::new());
    for table in state.tables.values().chain(state.dropped_tables().map(|dropped| &dropped.table)).collect::<Vec<_>>() {
        shared.insert(pack_folder(&state, table));
        live.extend(table.partitions.keys().copied());
    }
    let mut is_checked = false;
    for table in tables {
        if state.live_or_dropped(table.id).is_some() {
            continue;
        }
        let folder = pack_folder(before, table);
        let is_own = |id: PartitionId| table.partitions.contains_key(&id) && !live.contains(&id);
        for location in locations(before, table) {
            if !std::mem::replace(&mut is_checked, true) {
                cluster.check_before_cleanup().await?;
            }
            let is_unused =
                |object: &Listed| !shared.contains(&folder) || pack::first_partition(&object.key).is_some_and(is_own);
            let store = location.open()?;
            Box::pin(store.remove_where(&folder, is_unused)).await?;
        }
    }
    Ok(())
}
