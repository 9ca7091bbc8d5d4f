//! The schedulers' part in the executors' scrub: they say where copies of a file may be, and gather the findings.
use std::time::Duration;

use ancho_control::{
    raft::RaftNode,
    state::{ClusterState, JournalEntry},
};
use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
    node_calls::{self, NodeCalls, decode, encode},
    scrub::{PackedSources, RepairSources, SOURCES_CALL, STATUS_CALL, ScrubStatus},
    snapshot::{SnapshotLocation, names, pack},
};
use ancho_exec::plan::channels::Channels;
use ancho_planner::catalog::scrub::{ScrubReport, ScrubReports};
use bytes::Bytes;
use futures::future::join_all;

/// How long an executor may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Answers the executors, from the local state: they verify whatever they fetch.
pub(crate) fn serve(node: RaftNode, calls: &NodeCalls) {
    calls.serve(SOURCES_CALL, move |body| {
        let answer = decode(&body).and_then(|id| sources(&node.state(), id)).and_then(|found| encode(&found));
        Box::pin(std::future::ready(answer))
    });
}

fn sources(state: &ClusterState, id: PartitionId) -> Result<PackedSources> {
    let unknown = || Error::not_found(format!("partition id {id} does not exist"));
    let (table, partition) = state.find_partition(id).ok_or_else(unknown)?;
    let mut places: Vec<(&SnapshotLocation, String)> = Vec::new();
    let mut manifests = Vec::new();
    if let Some(journal) = &partition.journal {
        manifests.push(&journal.checkpoint.manifest);
        manifests.extend(journal.entries.iter().filter_map(|entry| match entry {
            JournalEntry::Write(_, manifest) => Some(manifest),
            JournalEntry::Alter(..) => None,
        }));
        places.push((&journal.location, names::journal(&state.cluster_id, id)));
    }
    // Snapshots in one folder share their files.
    for snapshot in state.snapshots.published.get(&table.id).into_iter().flatten().rev() {
        let place = (&snapshot.location, snapshot.folder.clone());
        if !places.contains(&place) {
            places.push(place);
        }
    }
    // A location has no part that JSON cannot hold.
    let folders = places.into_iter().map(|(at, folder)| (serde_json::to_string(at).unwrap_or_default(), folder));
    let owners = partition.owners.iter().filter_map(|owner| state.executors.get(owner));
    let sources = RepairSources {
        owners: owners.map(|executor| (executor.id.clone(), executor.url.clone())).collect(),
        folders: folders.collect(),
        reloads: table.is_reloadable(),
    };
    manifests.retain(|manifest| pack::locate(&manifest.key).is_some());
    Ok(PackedSources { sources, manifests: manifests.into_iter().cloned().collect() })
}

/// Where a session gets the rows of `system.scrubs` and `system.scrub_findings`.
pub(crate) fn reports(node: &RaftNode, channels: &Channels) -> ScrubReports {
    let (node, channels) = (node.clone(), channels.clone());
    ScrubReports::new(move || {
        let state = node.state();
        let calls: Vec<_> = state
            .live_executors()
            .map(|executor| ask(channels.clone(), executor.id.0.clone(), executor.url.clone()))
            .collect();
        Box::pin(join_all(calls))
    })
}

async fn ask(channels: Channels, executor: String, url: String) -> ScrubReport {
    let answer = match channels.get(&url) {
        Ok(channel) => node_calls::call(channel, STATUS_CALL, Bytes::new(), TIMEOUT).await,
        Err(error) => Err(error),
    };
    ScrubReport { executor, status: answer.and_then(|body| decode::<ScrubStatus>(&body)).ok() }
}
