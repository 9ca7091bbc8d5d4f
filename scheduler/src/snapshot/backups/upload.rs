//! Has the owners upload a checkpoint of each partition that changed since the backup of its table.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_common::{
    error::{Error, Result},
    ids::{PartitionId, TableId, WriteId},
    plan::channels::Channels,
    snapshot::{SnapshotLocation, StoredObject, names},
};
use ancho_control::{
    sessions::unserved,
    state::{ClusterState, NewBackup, Partition, Table},
};
use ancho_proto::v1;
use futures::{StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::snapshot::publisher::upload_partition;

/// Partitions of a table that are uploaded at a time.
const UPLOADS: usize = 16;
/// How long a checkpoint that no backup names is built on. The clean-up spares it for much longer.
const TRUSTED_FOR: Duration = Duration::from_secs(3600);

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Uploader {
    /// What failed attempts have uploaded, so that the next one does not start over.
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
        let mut uploads = Vec::new();
        for partition in table.partitions.values().filter(|partition| partition.version > 0) {
            if self.renewed == Some(table.id) || !round.state.is_backed_up(table.id, partition, round.location) {
                uploads.push(self.partition(round, table, partition));
            }
        }
        let mut uploads = stream::iter(uploads).buffer_unordered(UPLOADS);
        let mut manifests = BTreeMap::new();
        while let Some(uploaded) = uploads.next().await {
            let (id, manifest) = uploaded.map_err(|error| error.context(&format!("table {}", table.name)))?;
            manifests.insert(id, manifest);
        }
        Ok(round.state.new_backup(table, round.location, manifests, round.taken_ms))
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
        let backup = state.backup_of_copy(table.id).or_else(|| state.backup(table.id));
        let stored = backup.and_then(|backup| backup.partitions.get(&id)).unwrap_or(partition);
        let recorded = stored.journal_at(location).map(|journal| &journal.checkpoint.manifest);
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
        if reply.rows != partition.rows {
            return Err(Error::corrupt(format!(
                "partition {id} has {} rows on executor {}, and {} were committed",
                reply.rows, owner.url, partition.rows
            )));
        }
        let upload = Unrecorded { location: location.clone(), made_by, manifest: manifest.clone(), since };
        self.unrecorded.lock().entry(table.id).or_default().insert(id, upload);
        Ok((id, manifest))
    }
}
