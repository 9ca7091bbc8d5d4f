//! Keeps the versions that a statement reads from expiring, however long it runs.
//!
//! A scan pins its version only while it runs. It may start late, and a serializable commit reads the version again. So
//! the scheduler renews a lease on each superseded version. Short statements cause no call.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use ancho_control::{
    raft::RaftNode,
    state::{ClusterState, Table},
};
use ancho_core::{
    error::Result,
    holds::PIN_CALL,
    ids::PartitionId,
    node_calls::{self, encode},
};
use ancho_exec::plan::{channels::Channels, running::RunningQuery};
use ancho_planner::attempt::used_tables::UsedTables;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Between renewals; also the age from which an attempt gets them.
const INTERVAL: Duration = Duration::from_secs(3);

type Versions = BTreeSet<(PartitionId, u64)>;

/// The attempts that run on this scheduler.
#[derive(Debug, Default)]
pub(crate) struct VersionPins(Mutex<Vec<Reader>>);

#[derive(Debug)]
struct Reader {
    since: Instant,
    ended: CancellationToken,
    used: Arc<UsedTables>,
    /// What it is planned on.
    state: Weak<ClusterState>,
}

impl VersionPins {
    /// Where an attempt records its tables. They are pinned until it ends.
    pub(crate) fn follow(&self, attempt: &RunningQuery, state: &Arc<ClusterState>) -> Arc<UsedTables> {
        let used = Arc::<UsedTables>::default();
        let mut readers = self.0.lock();
        if readers.len() == readers.capacity() {
            readers.retain(|reader| !reader.ended.is_cancelled());
        }
        let state = Arc::downgrade(state);
        readers.push(Reader { since: Instant::now(), ended: attempt.end(), used: Arc::clone(&used), state });
        used
    }

    /// Pins the tables of an attempt that has ended, until the guard is dropped.
    pub(crate) fn keep(&self, used: &Arc<UsedTables>) -> DropGuard {
        let (now, ended) = (Instant::now(), CancellationToken::new());
        let since = now.checked_sub(INTERVAL).unwrap_or(now);
        self.0.lock().push(Reader { since, ended: ended.clone(), used: Arc::clone(used), state: Weak::new() });
        ended.drop_guard()
    }

    /// The partitions that an attempt may read under an older epoch than the given one: a running attempt, or the next
    /// one on the `current` state.
    pub(crate) fn planned_before(&self, current: Arc<ClusterState>, epochs: &[(PartitionId, u64)]) -> Vec<PartitionId> {
        let (mut tables, mut states) = (Vec::<Arc<Table>>::new(), vec![current]);
        for reader in self.0.lock().iter().filter(|reader| !reader.ended.is_cancelled()) {
            let used = reader.used.tables();
            // It may not have named its tables yet. After a while it is taken to read none.
            if used.is_empty() && reader.since.elapsed() < INTERVAL {
                states.extend(reader.state.upgrade());
            }
            tables.extend(used);
        }
        let is_read = |id: PartitionId, epoch: u64| {
            let planned = tables.iter().filter_map(|table| table.partitions.get(&id));
            let unplanned = states.iter().filter_map(|state| state.find_partition(id).map(|(_, partition)| partition));
            planned.chain(unplanned).any(|partition| partition.epoch < epoch)
        };
        epochs.iter().filter(|(id, epoch)| is_read(*id, *epoch)).map(|(id, _)| *id).collect()
    }

    /// Renews the pins until it is dropped.
    pub(crate) async fn run(self: Arc<Self>, node: RaftNode, channels: Channels) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let wanted = superseded(&node.state(), &self.of_long_readers());
            let calls: Vec<_> = wanted.into_iter().map(|(url, versions)| pin(&channels, url, versions)).collect();
            for error in join_all(calls).await.into_iter().filter_map(Result::err) {
                tracing::debug!(%error, "an executor has not renewed the pins of long statements");
            }
        }
    }

    fn of_long_readers(&self) -> Vec<Arc<Table>> {
        let mut readers = self.0.lock();
        readers.retain(|reader| !reader.ended.is_cancelled());
        let long = readers.iter().filter(|reader| reader.since.elapsed() >= INTERVAL);
        long.flat_map(|reader| reader.used.tables()).collect()
    }
}

/// The versions in `tables` that are no longer current, by the URLs of their owners.
fn superseded(state: &ClusterState, tables: &[Arc<Table>]) -> BTreeMap<String, Versions> {
    let mut by_owner: BTreeMap<String, Versions> = BTreeMap::new();
    for table in tables {
        let Some(newest) = state.tables.get(&table.id) else { continue };
        for (id, read, now) in newest.partitions.changes_since(&table.partitions) {
            let Some((read, now)) = read.zip(now).filter(|(read, now)| (1..now.version).contains(&read.version)) else {
                continue;
            };
            for owner in now.owners.iter().filter_map(|owner| state.serving(owner, now)) {
                by_owner.entry(owner.url.clone()).or_default().insert((*id, read.version));
            }
        }
    }
    by_owner
}

async fn pin(channels: &Channels, url: String, versions: Versions) -> Result<()> {
    node_calls::call(channels.get(&url)?, PIN_CALL, encode(&versions)?, INTERVAL).await.map(drop)
}
