//! The call that has one executor upload its partitions of a table to their journals.
use ancho_control::state::{ClusterState, Partition, Table};
use ancho_core::{
    error::{Error, Result},
    node_calls::{self, decode, encode},
    snapshot::{
        SnapshotLocation,
        journal_calls::{JournalPart, JournalUpload, Purpose, UPLOAD_CALL, UPLOAD_TIMEOUT, UploadedPart},
        names, pack,
    },
};
use ancho_exec::plan::channels::Channels;

/// A location as executors are told it.
pub(crate) fn location_json(location: &SnapshotLocation) -> Result<String> {
    serde_json::to_string(location).map_err(|e| Error::internal(e.to_string()))
}

/// The folder of a table's packs. All its layouts share one, since a swap gives their partitions to other tables.
pub(crate) fn pack_folder(state: &ClusterState, table: &Table) -> String {
    pack::folder(&state.cluster_id, table.layout_owner().unwrap_or_else(|| table.committed_id()))
}

/// An upload without parts.
pub(crate) fn request(
    state: &ClusterState,
    table: &Table,
    location: &SnapshotLocation,
    purpose: Purpose,
) -> Result<JournalUpload> {
    Ok(JournalUpload {
        location: location_json(location)?,
        packs: pack_folder(state, table),
        params_version: table.params_version,
        renews: false,
        purpose,
        parts: Vec::new(),
    })
}

/// A partition at its committed version.
pub(crate) fn part(state: &ClusterState, partition: &Partition, location: &SnapshotLocation) -> JournalPart {
    JournalPart {
        partition: partition.id,
        epoch: partition.epoch,
        folder: names::journal(&state.cluster_id, partition.id),
        version: partition.version,
        made_by: partition.commits.last().map(|commit| commit.write_id),
        recorded: partition.journal_at(location).map(|journal| journal.checkpoint.manifest.clone()),
        writes: Vec::new(),
    }
}

/// Returns once everything is in the store.
pub(crate) async fn send(channels: &Channels, url: &str, upload: &JournalUpload) -> Result<Vec<UploadedPart>> {
    let (channel, body) = (channels.get(url)?, encode(upload)?);
    decode(&node_calls::call(channel, UPLOAD_CALL, body, UPLOAD_TIMEOUT).await?)
}
