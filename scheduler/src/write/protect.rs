//! Between seal and commit: the parts of a write go to the followers of their partitions, and into the object store if the
//! table promises that. The commit is refused unless they are there.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    sessions::unserved,
    state::{Checkpoint, ClusterState, Partition, Protection, StagedPart, Table, Uploaded},
};
use ancho_core::{
    error::{Error, Result},
    ids::{ExecutorId, PartitionId},
    partition::route::Route,
    snapshot::{
        SnapshotLocation,
        journal_calls::{JournalUpload, Purpose, UploadedPart},
    },
    trace,
};
use ancho_exec::plan::write::WriteTarget;
use ancho_frontend::caller::Caller;
use ancho_proto::v1::ReplicateRequest;
use futures::future::join;

use super::{
    Writer,
    calls::{Calls, finish_all},
    journal_uploads,
    owners::said_by,
    reroute::Needs,
};

impl Writer {
    /// Brings sealed parts everywhere that they must be, side by side, and notes in them where they are. The
    /// caller can end it: an upload that no commit names is never read, and is removed later.
    pub(super) async fn protect(
        &self,
        calls: &Calls,
        target: &WriteTarget,
        parts: &mut [StagedPart],
        caller: &Caller,
    ) -> Result<()> {
        let state = caller.unless_gone(self.state_knowing(target, parts)).await?;
        // Of a table that is gone, as of a partition that changed hands, the commit says so.
        let Some(table) = state.tables.get(&target.table_id) else { return Ok(()) };
        let location = state.journal_location(&table.params)?;
        let needs = Needs::Epochs(parts.iter().map(|part| (part.partition, part.epoch)).collect());
        let mut partitions = Vec::new();
        for part in parts.iter() {
            partitions.extend(table.partitions.get(&part.partition).filter(|p| p.epoch == part.epoch));
        }
        let mut replicating = Vec::new();
        for partition in &partitions {
            replicating.push(self.replicate(calls, &state, target, partition));
        }
        let uploading = Box::pin(self.upload_all(calls, &state, (table, target), &partitions, location.as_ref()));
        let protecting = async {
            let (followers, uploads) = join(finish_all(replicating), uploading).await;
            let (followers, mut uploads) = (followers?, uploads?);
            let mut followers: BTreeMap<_, _> =
                partitions.iter().map(|partition| partition.id).zip(followers).collect();
            for part in parts.iter_mut() {
                if let Some(followers) = followers.remove(&part.partition) {
                    part.protection = Protection { followers, uploaded: uploads.remove(&part.partition) };
                }
            }
            Ok::<_, Error>(())
        };
        let protected = Box::pin(self.rerouting(needs, Box::pin(protecting)));
        if location.is_some() { caller.await_store(protected).await } else { caller.unless_gone(protected).await }
    }

    /// URLs of the executors that a part was sent to, or may have been replicated to.
    pub(super) fn holders(&self, target: &WriteTarget, route: &Route) -> Vec<String> {
        let state = self.node.state();
        let partition = state.tables.get(&target.table_id).and_then(|table| table.partitions.get(&route.partition));
        let others = partition.into_iter().flat_map(|p| &p.owners).filter(|id| **id != route.executor);
        others.filter_map(|id| state.executors.get(id)).map(|e| &e.url).chain([&route.url]).cloned().collect()
    }

    /// A partition that an executor asked the leader for during the write may not be known here yet.
    async fn state_knowing(&self, target: &WriteTarget, parts: &[StagedPart]) -> Result<Arc<ClusterState>> {
        let state = self.node.state();
        let epoch =
            |part: &StagedPart| Some(state.tables.get(&target.table_id)?.partitions.get(&part.partition)?.epoch);
        if parts.iter().all(|part| epoch(part) >= Some(part.epoch)) {
            Ok(state)
        } else {
            self.node.linearizable().await
        }
    }

    async fn replicate(
        &self,
        calls: &Calls,
        state: &ClusterState,
        target: &WriteTarget,
        partition: &Partition,
    ) -> Result<BTreeMap<ExecutorId, String>> {
        let mut replicating = Vec::new();
        for follower in partition.owners.iter().skip(1).filter_map(|id| state.executors.get(id)) {
            let request = ReplicateRequest {
                write_id: target.write_id.to_string(),
                partition_id: partition.id.0,
                epoch: partition.epoch,
                schema_version: target.schema_version,
            };
            let mut client = self.client(&follower.url)?;
            replicating.push(calls.run(&follower.url, async move {
                let reply =
                    client.replicate(trace::request(request)).await.map_err(|e| self.failed(&follower.url, e))?;
                Ok::<_, Error>((follower.id.clone(), reply.into_inner().incarnation))
            }));
        }
        Ok(finish_all(replicating).await?.into_iter().collect())
    }

    /// The same, beginning every journal anew that it writes to.
    pub(crate) fn renewing_checkpoints(&self) -> Self {
        Self { renews_checkpoints: true, ..self.clone() }
    }

    pub(super) fn needs_checkpoint(&self, partition: &Partition, location: &SnapshotLocation) -> bool {
        self.renews_checkpoints || partition.journal_at(location).is_none()
    }

    /// One call for each primary.
    async fn upload_all(
        &self,
        calls: &Calls,
        state: &ClusterState,
        (table, target): (&Table, &WriteTarget),
        partitions: &[&Partition],
        location: Option<&SnapshotLocation>,
    ) -> Result<BTreeMap<PartitionId, Uploaded>> {
        let Some(location) = location else { return Ok(BTreeMap::new()) };
        let mut empty = journal_uploads::request(state, table, location, Purpose::Write(target.write_id))?;
        empty.renews = self.renews_checkpoints;
        let mut uploads: BTreeMap<String, JournalUpload> = BTreeMap::new();
        for partition in partitions {
            let Some(primary) = partition.owners.first().and_then(|id| state.executors.get(id)) else { continue };
            let mut part = journal_uploads::part(state, partition, location);
            if !self.needs_checkpoint(partition, location) {
                (part.version, part.made_by) = (0, None);
            }
            uploads.entry(primary.url.clone()).or_insert_with(|| empty.clone()).parts.push(part);
        }
        let mut uploading = Vec::new();
        for (url, upload) in &uploads {
            let call =
                async move { journal_uploads::send(&self.channels, url, upload).await.map_err(|e| said_by(url, e)) };
            uploading.push(calls.run(url, call));
        }
        let (replies, mut uploaded) = (finish_all(uploading).await?, BTreeMap::new());
        for UploadedPart { partition, checkpoint: manifest, version, generation, write, .. } in replies.concat() {
            let (epoch, write) = table.partitions.get(&partition).map(|own| own.epoch).zip(write).ok_or_else(unsaid)?;
            let checkpoint = Checkpoint { version, epoch, generation, manifest };
            uploaded.insert(partition, Uploaded { location: location.clone(), checkpoint, write });
        }
        Ok(uploaded)
    }
}

fn unsaid() -> Error {
    Error::internal("an executor does not say what it has uploaded")
}

/// Whether a write that begins now could be committed, as far as replicas are concerned.
pub(super) fn check_followers(state: &ClusterState, table: &Table) -> Result<()> {
    table.partitions.values().try_for_each(|partition| {
        if partition.owners.iter().any(|id| state.serving(id, partition).is_none()) {
            return Err(unserved(state, table, partition));
        }
        table.check_copies(partition)
    })
}
