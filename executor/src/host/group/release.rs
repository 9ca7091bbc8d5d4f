//! Removes superseded versions, and the partitions that are idle, dropped, purged or corrupt.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    compute_group::DROPPED_CALL,
    error::Result,
    ids::PartitionId,
    node_calls::{decode, encode},
};
use cayenne::transfer::CachedPartition;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};
use uuid::Uuid;

use super::{Entry, EntryState, Member};
use crate::host::PartitionHost;

const TICK: Duration = Duration::from_secs(2);
/// How long a partition stays unread, and how long if the disk is full.
const MAX_IDLE: Duration = Duration::from_secs(3600);
const MAX_IDLE_IF_FULL: Duration = Duration::from_secs(5);
/// How long a version stays unread once a newer one is here.
const MAX_SUPERSEDED: Duration = Duration::from_secs(5);

impl PartitionHost {
    /// Works for as long as it is polled. `tasks` tracks the running tasks of queries.
    pub(crate) async fn release_cached_partitions(self: Arc<Self>, tasks: TaskTracker) {
        let Some(member) = self.member.get() else { return std::future::pending().await };
        loop {
            tokio::time::sleep(TICK).await;
            member.remove_released(tasks.is_empty()).await;
            // Filling may have found one before a query does.
            member.release_corrupt();
            let dropped = self.dropped_partitions(member).await.unwrap_or_else(|error| {
                debug!(%error, "no scheduler has said which cached partitions were dropped");
                Vec::new()
            });
            member.release(|id, state| dropped.contains(&id) || state.is_idle(MAX_IDLE));
            for (id, entry) in member.all_entries() {
                if let Some(cached) = entry.release_superseded()
                    && let Err(error) = cached.remove_unused_files().await
                {
                    warn!(partition = %id, %error, "unused files of a cached partition were not removed");
                }
            }
        }
    }

    async fn dropped_partitions(&self, member: &Member) -> Result<Vec<PartitionId>> {
        let cached: Vec<PartitionId> = member.entries.lock().keys().copied().collect();
        if cached.is_empty() {
            return Ok(cached);
        }
        decode(&self.ask_scheduler(DROPPED_CALL, encode(&cached)?).await?)
    }
}

impl EntryState {
    fn is_idle(&self, limit: Duration) -> bool {
        self.read_at.as_ref().map(Instant::elapsed).is_none_or(|idle| idle >= limit)
    }
}

impl Entry {
    fn release_superseded(&self) -> Option<Arc<CachedPartition>> {
        let mut state = self.state.lock();
        let newest = state.versions.iter().map(|version| version.pin.version()).max();
        state.versions.retain(|known| Some(known.pin.version()) == newest || known.read_at.elapsed() < MAX_SUPERSEDED);
        state.cached.clone()
    }
}

impl Member {
    /// Releases what no query has read just now. Returns whether disk space is about to become free.
    pub(super) fn make_room(&self) -> bool {
        self.release(|_, state| state.is_idle(MAX_IDLE_IF_FULL));
        !self.released.lock().is_empty()
    }

    /// Releases the partitions in which a reader has met a corrupt file. Returns whether there were any.
    pub(in crate::host) fn release_corrupt(&self) -> bool {
        let mut found = false;
        for (id, entry) in self.all_entries() {
            let mut state = entry.state.lock();
            if state.cached.as_ref().is_some_and(|cached| cached.is_corrupt()) {
                warn!(partition = %id, "a cached partition has a corrupt file, and is loaded again from its owner");
                self.released.lock().extend(state.take_cached());
                (state.avoids_store, found) = (true, true);
            }
        }
        found
    }

    /// Releases a partition if it has a purged file. Its newest version here may have been superseded long ago.
    pub(in crate::host) fn release_purged(&self, partition: PartitionId, is_purged: &dyn Fn(Uuid) -> bool) {
        let has_any = |cached: &CachedPartition| {
            let remote = cached.partition().held_objects().into_iter().map(|(file, _)| file);
            remote.chain(cached.partition().evictable_files()).any(is_purged)
        };
        self.release(|id, state| id == partition && state.cached.as_deref().is_some_and(has_any));
    }

    /// Skips those that are being loaded.
    fn release(&self, goes: impl Fn(PartitionId, &EntryState) -> bool) {
        self.entries.lock().retain(|id, entry| {
            let mut state = entry.state.lock();
            let stays = Arc::strong_count(entry) > 1 || !goes(*id, &state);
            if !stays {
                self.released.lock().extend(state.take_cached());
            }
            stays
        });
    }

    /// The worker frees its last finished plan only with the next query, so pins do not count while no task runs.
    async fn remove_released(&self, is_idle: bool) {
        let is_unused =
            |cached: &mut Arc<CachedPartition>| Arc::strong_count(cached) == 1 && (is_idle || !cached.is_in_use());
        let unused: Vec<Arc<CachedPartition>> = self.released.lock().extract_if(.., is_unused).collect();
        for cached in unused {
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || cached.remove()).await {
                warn!(%error, "a cached partition was not removed");
            }
        }
    }
}
