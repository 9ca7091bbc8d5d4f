//! Keeps the asynchronous journals up to date. The leader works in rounds:
//!
//! ```text
//!   one state ─► owners upload checkpoints ─► one Raft entry ─► the catalog is saved ─► noted in the log
//! ```
//!
//! A table whose upload is slow or fails is left out of its round, with the tables that share a commit with it.
pub(crate) mod metrics;
mod upload;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{BackupChange, ClusterState, Command, NewBackup},
};
use ancho_core::{
    clock::now_ms,
    duty::{Wakeups, fail_on_panic},
    error::Result,
    ids::TableId,
};
use ancho_exec::plan::channels::Channels;
use tokio::{
    task::{Id, JoinSet},
    time::{Duration, Instant, sleep, sleep_until, timeout_at},
};

use super::Publisher;
use crate::write::Writer;

pub(crate) const DUTY: &str = "async_journals";
/// The least time between two rounds, and the most that one waits for its uploads.
const ROUND: Duration = Duration::from_secs(1);
/// How often the leader looks for commits, at most.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The pause before a failed upload is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How often `object_store` tables are checked for missing journals.
const COMPLETE_EVERY: Duration = Duration::from_secs(10);

async fn change(node: &RaftNode, change: BackupChange) -> Result<()> {
    Box::pin(propose(node, Command::Backups(Box::new(change)))).await.map(drop)
}

/// The leader's duty.
pub(crate) async fn follow(node: RaftNode, channels: Channels) {
    let (mut wakeups, mut rounds) = (Wakeups::new(node.watch(), LOOK_EVERY), Rounds::default());
    loop {
        let (state, began) = (wakeups.next().await, Instant::now());
        if state.backup_location().is_none() {
            rounds = Rounds::default();
            continue;
        }
        let started = rounds.start(&channels, &state);
        wakeups.again_if(!rounds.running.is_empty() || rounds.failed.values().any(|at| *at + RETRY_PAUSE > began));
        let mut pause = if started.is_empty() { LOOK_EVERY } else { ROUND };
        let uploaded = rounds.collect(started, began + ROUND).await;
        if let Err(error) = Box::pin(record(&node, uploaded)).await {
            // The duty that keeps the catalog reports a failing store.
            tracing::debug!(%error, "the journals could not be recorded");
            wakeups.again_if(true);
            pause = RETRY_PAUSE;
        }
        sleep_until(began + pause - LOOK_EVERY).await;
    }
}

async fn record(node: &RaftNode, uploaded: Vec<NewBackup>) -> Result<()> {
    if !uploaded.is_empty() {
        change(node, BackupChange::Record(uploaded)).await?;
    }
    let state = node.state();
    if state.has_needless_backups() {
        change(node, BackupChange::Prune).await?;
    }
    if let Some(saved) = state.unsaved_backups() {
        node.save_catalog().await?;
        change(node, saved).await?;
    }
    Ok(())
}

/// The uploads of one leader. Dropping it cancels them.
#[derive(Default)]
struct Rounds {
    tasks: JoinSet<Result<Vec<NewBackup>>>,
    running: HashMap<Id, BTreeSet<TableId>>,
    /// When the latest upload of a table failed.
    failed: HashMap<TableId, Instant>,
}

impl Rounds {
    fn start(&mut self, channels: &Channels, state: &Arc<ClusterState>) -> Vec<Id> {
        self.failed.retain(|id, _| state.tables.contains_key(id));
        let pausing = self.failed.iter().filter(|(_, at)| at.elapsed() < RETRY_PAUSE).map(|(id, _)| id);
        let busy: BTreeSet<TableId> = self.running.values().flatten().chain(pausing).copied().collect();
        let mut started = Vec::new();
        for group in state.due_backups().into_iter().filter(|group| group.is_disjoint(&busy)) {
            let upload = upload::group(channels.clone(), Arc::clone(state), group.clone(), None, now_ms());
            let task = self.tasks.spawn(fail_on_panic(DUTY, Box::pin(upload))).id();
            self.running.insert(task, group);
            started.push(task);
        }
        started
    }

    /// Waits for the tasks of this round, and returns what they and those of earlier rounds have finished.
    async fn collect(&mut self, mut awaited: Vec<Id>, deadline: Instant) -> Vec<NewBackup> {
        let mut uploaded = Vec::new();
        loop {
            let ended = if awaited.is_empty() {
                self.tasks.try_join_next_with_id()
            } else {
                timeout_at(deadline, self.tasks.join_next_with_id()).await.ok().flatten()
            };
            let (task, outcome) = match ended {
                None => return uploaded,
                Some(Ok((task, outcome))) => (task, outcome.map_err(|error| error.to_string())),
                Some(Err(error)) => (error.id(), Err(error.to_string())),
            };
            awaited.retain(|other| *other != task);
            let group = self.running.remove(&task).unwrap_or_default();
            match outcome {
                Ok(backups) => {
                    self.failed.retain(|id, _| !group.contains(id));
                    uploaded.extend(backups);
                }
                Err(error) => {
                    if !group.iter().all(|id| self.failed.contains_key(id)) {
                        tracing::warn!(%error, "a journal is falling behind; its upload is retried");
                    }
                    self.failed.extend(group.into_iter().map(|id| (id, Instant::now())));
                }
            }
        }
    }
}

/// Brings idle `object_store` tables to a new location, which otherwise only their next write would do.
pub(crate) async fn complete_journals(node: RaftNode, channels: Channels) {
    let writer = Writer::new(node.clone(), channels);
    loop {
        sleep(COMPLETE_EVERY).await;
        let state = node.state();
        if state.backup_location().is_none() {
            continue;
        }
        for table in state.tables.values() {
            if !table.is_hidden()
                && let Err(error) = Box::pin(writer.begin_journals(&state, table)).await
            {
                tracing::warn!(table = %table.name, %error, "a journal is incomplete; its upload is retried");
            }
        }
    }
}

/// Renews every checkpoint in the backup of a table, so that it names no file that compaction has replaced.
///
/// # Errors
/// An owner or the store does not answer; `Conflict` if the leader recorded a backup meanwhile.
pub(crate) async fn renew(publisher: &Publisher, table: TableId) -> Result<()> {
    let state = publisher.node().linearizable().await?;
    let group = state.backup_group(table);
    let uploaded = upload::group(publisher.channels().clone(), state, group, Some(table), now_ms()).await?;
    // Under steady writes the leader records one every second, which a longer upload would never get ahead of.
    let state = publisher.node().linearizable().await?;
    let uploaded: Vec<NewBackup> = uploaded.into_iter().map(|new| state.rebase_backup(new)).collect();
    Box::pin(record(publisher.node(), uploaded)).await
}
