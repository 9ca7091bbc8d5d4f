//! The leader's duty that brings the files of compaction into journals, and shortens those with large writes.
//!
//! ```text
//!   primaries say what is due ─► each uploads its checkpoints of a table ─► one Raft entry
//! ```
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Checkpoint, ClusterState, Command, JournalEntry, NewCheckpoint},
};
use ancho_core::{
    duty::fail_on_panic,
    error::Result,
    ids::{PartitionId, TableId},
    node_calls::{self, decode, encode},
    snapshot::journal_calls::{DUE_CALL, DuePartitions, JournalPart, JournaledTables, Purpose},
};
use ancho_exec::plan::channels::Channels;
use futures::future::join_all;
use tokio::task::{Id, JoinSet};

use crate::write::journal_uploads::{self, location_json};

pub(crate) const DUTY: &str = "checkpoints";
const ASK_EVERY: Duration = Duration::from_secs(2);
/// How long an executor may take to say what is due.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most partitions in one Raft entry.
const PER_UPLOAD: usize = 512;

/// The URL of an executor, and a table.
type Place = (String, TableId);

pub(crate) async fn run(node: RaftNode, channels: Channels) {
    let mut tasks: JoinSet<Result<()>> = JoinSet::new();
    let (mut running, mut failing) = (HashMap::<Id, Place>::new(), BTreeSet::<Place>::new());
    loop {
        tokio::time::sleep(ASK_EVERY).await;
        while let Some(ended) = tasks.try_join_next_with_id() {
            let (task, failure) = match ended {
                Ok((task, outcome)) => (task, outcome.err().map(|error| error.to_string())),
                Err(error) => (error.id(), Some(error.to_string())),
            };
            let Some(place) = running.remove(&task) else { continue };
            let Some(error) = failure else {
                failing.remove(&place);
                continue;
            };
            if failing.insert(place.clone()) {
                tracing::warn!(executor = %place.0, table = %place.1, %error, "a checkpoint is retried");
            }
        }
        let state = node.state();
        let due = due_partitions(&state, &channels).await;
        failing.retain(|place| due.contains_key(place));
        for (place, partitions) in due {
            if !running.values().any(|other| *other == place) {
                let work = checkpoint(node.clone(), channels.clone(), place.clone(), partitions);
                running.insert(tasks.spawn(fail_on_panic(DUTY, Box::pin(work))).id(), place);
            }
        }
    }
}

/// An executor that does not answer is asked again in the next round.
async fn due_partitions(state: &ClusterState, channels: &Channels) -> BTreeMap<Place, Vec<PartitionId>> {
    let (mut tables, mut due) = (JournaledTables::new(), BTreeMap::<Place, Vec<PartitionId>>::new());
    for table in state.tables.values() {
        let location = state.checkpoint_location(table).and_then(|location| location_json(&location).ok());
        tables.extend(location.map(|location| (table.id, location)));
    }
    if tables.is_empty() {
        return due;
    }
    let urls: Vec<String> = state.live_executors().map(|executor| executor.url.clone()).collect();
    let mut asking = Vec::new();
    for url in &urls {
        asking.push(ask(channels, url, &tables));
    }
    let answers = join_all(asking).await;
    for (url, answer) in urls.iter().zip(answers) {
        for (table, partition) in answer.unwrap_or_default() {
            due.entry((url.clone(), table)).or_default().push(partition);
        }
    }
    due
}

async fn ask(channels: &Channels, url: &str, tables: &JournaledTables) -> Result<DuePartitions> {
    let (channel, body) = (channels.get(url)?, encode(tables)?);
    decode(&node_calls::call(channel, DUE_CALL, body, TIMEOUT).await?)
}

async fn checkpoint(node: RaftNode, channels: Channels, (url, id): Place, due: Vec<PartitionId>) -> Result<()> {
    let state: Arc<ClusterState> = node.state();
    let Some(table) = state.tables.get(&id) else { return Ok(()) };
    let Some(location) = state.checkpoint_location(table) else { return Ok(()) };
    let purpose = Purpose::Checkpoint { with_indexes: state.journals_async(table) };
    let mut upload = journal_uploads::request(&state, table, &location, purpose)?;
    for partition in &due {
        let Some(partition) = table.partitions.get(partition) else { continue };
        let primary = partition.owners.first().and_then(|owner| state.serving(owner, partition));
        // An asynchronous journal that is behind gets its checkpoint in the next round.
        let Some(journal) = partition.journal_at(&location) else { continue };
        if primary.is_some_and(|primary| primary.url == url) && upload.parts.len() < PER_UPLOAD {
            let writes = journal.entries.iter().filter_map(|entry| match entry {
                JournalEntry::Write(_, manifest) => Some(manifest.clone()),
                JournalEntry::Alter(..) => None,
            });
            let part = journal_uploads::part(&state, partition, &location);
            upload.parts.push(JournalPart { writes: writes.collect(), ..part });
        }
    }
    if upload.parts.is_empty() {
        return Ok(());
    }
    let uploaded = journal_uploads::send(&channels, &url, &upload).await?;
    let (state, mut checkpoints) = (node.state(), Vec::new());
    for made in uploaded {
        let Some(part) = upload.parts.iter().find(|part| part.partition == made.partition) else { continue };
        let (version, generation, manifest) = (made.version, made.generation, made.checkpoint);
        let new = NewCheckpoint {
            partition: part.partition,
            checkpoint: Checkpoint { version, epoch: part.epoch, generation, manifest },
            follows: part.recorded.as_ref().map(|recorded| recorded.key.clone()).unwrap_or_default(),
        };
        if state.takes_checkpoint(id, &location, &new) {
            checkpoints.push(new);
        }
    }
    if !checkpoints.is_empty() {
        let command = Command::RecordCheckpoints { table: id, location: Box::new(location), checkpoints };
        propose(&node, command).await?;
    }
    Ok(())
}
