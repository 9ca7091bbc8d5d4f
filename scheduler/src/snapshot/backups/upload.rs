//! Has the owners upload a checkpoint of each partition that changed since the backup of its table.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::{
    sessions::unserved,
    state::{ClusterState, NewBackup, Partition, Table},
};
use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, TableId},
    snapshot::{
        SnapshotLocation, StoredObject,
        journal_calls::{JournalPart, JournalUpload, Purpose},
    },
};
use ancho_exec::plan::channels::Channels;
use futures::future::join_all;

use crate::write::journal_uploads;

type Manifests = BTreeMap<PartitionId, StoredObject>;

/// What the uploads of a group share.
#[derive(Clone, Copy)]
struct Round<'a> {
    channels: &'a Channels,
    state: &'a ClusterState,
    location: &'a SnapshotLocation,
    taken_ms: u64,
}

/// Uploads the tables of a group as a state has them. Of the table `renewed`, the unchanged partitions are uploaded too.
pub(super) async fn group(
    channels: Channels,
    state: Arc<ClusterState>,
    group: BTreeSet<TableId>,
    renewed: Option<TableId>,
    taken_ms: u64,
) -> Result<Vec<NewBackup>> {
    let Some(location) = state.backup_location() else { return Ok(Vec::new()) };
    let round = Round { channels: &channels, state: &state, location, taken_ms };
    let mut uploads = Vec::new();
    for table in group.iter().filter_map(|id| state.tables.get(id)).filter(|table| state.journals_async(table)) {
        uploads.push(back_up(round, table, renewed == Some(table.id)));
    }
    join_all(uploads).await.into_iter().collect()
}

async fn back_up(round: Round<'_>, table: &Table, renews: bool) -> Result<NewBackup> {
    let mut changed = Vec::new();
    for partition in table.partitions.values().filter(|partition| partition.version > 0) {
        if renews || !round.state.is_backed_up(table.id, partition, round.location) {
            changed.push(partition);
        }
    }
    let manifests = in_packs(round, table, &changed, renews).await;
    let manifests = manifests.map_err(|error| error.context(&format!("table {}", table.name)))?;
    Ok(round.state.new_backup(table, round.location, manifests, round.taken_ms))
}

/// One call for each executor.
async fn in_packs(round: Round<'_>, table: &Table, changed: &[&Partition], renews: bool) -> Result<Manifests> {
    let Round { channels, state, location, .. } = round;
    let empty = JournalUpload { renews, ..journal_uploads::request(state, table, location, Purpose::Backup)? };
    let mut uploads: BTreeMap<String, JournalUpload> = BTreeMap::new();
    for partition in changed {
        let owner = state.serving_owner(partition).ok_or_else(|| unserved(state, table, partition))?;
        let recorded = recorded(round, table, partition).cloned();
        let part = JournalPart { recorded, ..journal_uploads::part(state, partition, location) };
        uploads.entry(owner.url.clone()).or_insert_with(|| empty.clone()).parts.push(part);
    }
    let mut calls = Vec::new();
    for (url, upload) in &uploads {
        calls.push(journal_uploads::send(channels, url, upload));
    }
    let (replies, mut manifests) = (join_all(calls).await, Manifests::new());
    for (url, reply) in uploads.keys().zip(replies) {
        for part in reply? {
            let Some(partition) = table.partitions.get(&part.partition) else { continue };
            check_rows(partition, url, part.rows)?;
            manifests.insert(part.partition, part.checkpoint);
        }
    }
    if manifests.len() != changed.len() {
        return Err(Error::internal("an executor does not say what it has uploaded"));
    }
    Ok(manifests)
}

/// The checkpoint that the backup has of a partition.
fn recorded<'a>(round: Round<'a>, table: &Table, partition: &'a Partition) -> Option<&'a StoredObject> {
    let backup = round.state.backup_of_copy(table.id).or_else(|| round.state.backup(table.id));
    let stored = backup.and_then(|backup| backup.partitions.get(&partition.id)).unwrap_or(partition);
    stored.journal_at(round.location).map(|journal| &journal.checkpoint.manifest)
}

fn check_rows(partition: &Partition, url: &str, rows: u64) -> Result<()> {
    if rows == partition.rows {
        return Ok(());
    }
    Err(Error::corrupt(format!(
        "partition {} has {rows} rows on executor {url}, and {} were committed",
        partition.id, partition.rows
    )))
}
