//! Has the owners upload a checkpoint of each partition that changed since the backup of its table.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::{
    sessions::unserved,
    state::{ClusterState, NewBackup, Partition, Table},
};
use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, TableId, WriteId},
    release::ClusterVersion,
    snapshot::{
        SnapshotLocation, StoredObject,
        journal_calls::{JournalPart, JournalUpload, Purpose},
        names,
    },
};
use ancho_exec::plan::channels::Channels;
use ancho_proto::v1;
use futures::{StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::{snapshot::publisher::upload_partition, write::journal_uploads};

/// Partitions of a table that are uploaded at a time.
const UPLOADS: usize = 16;
/// How long a checkpoint that no backup names is built on. The clean-up spares it for much longer.
const TRUSTED_FOR: Duration = Duration::from_secs(3600);

type Manifests = BTreeMap<PartitionId, StoredObject>;

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Uploader {
    /// What failed attempts have uploaded, so that the next one does not start over. With packs, the owners know.
    unrecorded: Arc<Mutex<HashMap<TableId, HashMap<PartitionId, Unrecorded>>>>,
    /// The table whose unchanged partitions are uploaded too.
    renewed: Option<TableId>,
}

#[derive(Clone)]
struct Unrecorded {
    location: SnapshotLocation,
    made_by: WriteId,
    manifest: StoredObject,
    /// When the oldest upload that it builds on began.
    since: Instant,
}

/// What the uploads of a group share.
#[derive(Clone, Copy)]
struct Round<'a> {
    channels: &'a Channels,
    state: &'a ClusterState,
    location: &'a SnapshotLocation,
    taken_ms: u64,
}

impl Uploader {
    pub(super) fn renewing(table: TableId) -> Self {
        Self { renewed: Some(table), ..Self::default() }
    }

    pub(super) fn forget_dropped(&self, state: &ClusterState) {
        self.unrecorded.lock().retain(|id, _| state.tables.contains_key(id));
    }

    /// Uploads the tables of a group as a state has them.
    pub(super) async fn group(
        self,
        channels: Channels,
        state: Arc<ClusterState>,
        group: BTreeSet<TableId>,
        taken_ms: u64,
    ) -> Result<Vec<NewBackup>> {
        let Some(location) = state.backup_location() else { return Ok(Vec::new()) };
        let round = Round { channels: &channels, state: &state, location, taken_ms };
        let mut uploads = Vec::new();
        for table in group.iter().filter_map(|id| state.tables.get(id)).filter(|table| state.journals_async(table)) {
            uploads.push(self.table(round, table));
        }
        let backups = join_all(uploads).await.into_iter().collect::<Result<Vec<_>>>()?;
        self.unrecorded.lock().retain(|id, _| !group.contains(id));
        Ok(backups)
    }

    async fn table(&self, round: Round<'_>, table: &Table) -> Result<NewBackup> {
        let (renews, mut changed) = (self.renewed == Some(table.id), Vec::new());
        for partition in table.partitions.values().filter(|partition| partition.version > 0) {
            if renews || !round.state.is_backed_up(table.id, partition, round.location) {
                changed.push(partition);
            }
        }
        let manifests = if round.state.cluster_version() >= ClusterVersion::V4 {
            in_packs(round, table, &changed, renews).await
        } else {
            self.one_by_one(round, table, &changed).await
        };
        let manifests = manifests.map_err(|error| error.context(&format!("table {}", table.name)))?;
        Ok(round.state.new_backup(table, round.location, manifests, round.taken_ms))
    }

    async fn one_by_one(&self, round: Round<'_>, table: &Table, changed: &[&Partition]) -> Result<Manifests> {
        let mut uploads = Vec::new();
        for partition in changed {
            uploads.push(self.partition(round, table, partition));
        }
        let mut uploads = stream::iter(uploads).buffer_unordered(UPLOADS);
        let mut manifests = BTreeMap::new();
        while let Some(uploaded) = uploads.next().await {
            let (id, manifest) = uploaded?;
            manifests.insert(id, manifest);
        }
        Ok(manifests)
    }

    async fn partition(
        &self,
        round: Round<'_>,
        table: &Table,
        partition: &Partition,
    ) -> Result<(PartitionId, StoredObject)> {
        let (Round { channels, state, location, .. }, id) = (round, partition.id);
        let made_by = partition.commits.last().ok_or_else(|| Error::internal("a version without a commit"))?.write_id;
        let earlier = self.unrecorded.lock().get(&table.id).and_then(|uploads| uploads.get(&id)).cloned();
        let earlier = earlier.filter(|upload| upload.location == *location && upload.since.elapsed() < TRUSTED_FOR);
        if let Some(same) = earlier.as_ref().filter(|upload| upload.made_by == made_by) {
            return Ok((id, same.manifest.clone()));
        }
        let recorded = recorded(round, table, partition);
        let folder = names::journal(&state.cluster_id, id);
        let request = v1::UploadSnapshotRequest {
            location: serde_json::to_string(location).map_err(|e| Error::internal(e.to_string()))?,
            manifest_key: names::checkpoint(&folder, Uuid::now_v7()),
            folder,
            partition_id: id.0,
            epoch: partition.epoch,
            version: partition.version,
            version_write_id: made_by.to_string(),
            former_manifest: earlier.as_ref().map(|upload| &upload.manifest).or(recorded).map(Into::into),
        };
        let since = earlier.map_or_else(Instant::now, |upload| upload.since);
        let owner = state.serving_owner(partition).ok_or_else(|| unserved(state, table, partition))?;
        let (manifest, reply) = upload_partition(channels, &owner.url, request).await?;
        check_rows(partition, &owner.url, reply.rows)?;
        let upload = Unrecorded { location: location.clone(), made_by, manifest: manifest.clone(), since };
        self.unrecorded.lock().entry(table.id).or_default().insert(id, upload);
        Ok((id, manifest))
    }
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
