//! Keeps a writer from starving: while it has reserved its tables, other commits to them wait, on all schedulers.
//!
//! A reservation is a short lease that its holder renews, so a scheduler that dies holds nobody up for long.
use std::{collections::BTreeSet, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    sessions::wait_until,
    state::{ClusterState, Command},
};
use ancho_core::{
    clock::now_ms,
    compute::network,
    error::{Error, ErrorKind, Result},
    ids::TableId,
};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use uuid::Uuid;

const LEASE: Duration = Duration::from_secs(5);
const RENEWAL: Duration = Duration::from_secs(1);
/// Pause after another writer was first. This scheduler's state may not show that yet.
const RETRY: Duration = Duration::from_millis(20);
/// Longest wait for the commits that were under way when a reservation began.
const MAX_SETTLING: Duration = Duration::from_millis(250);

/// A reservation, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Reserved {
    tables: BTreeSet<TableId>,
    until: Instant,
    _release: oneshot::Sender<()>,
}

impl Reserved {
    /// Reserves tables for work that took `took` the last time. `None` if another writer has one of them.
    pub(crate) async fn take(node: &RaftNode, tables: BTreeSet<TableId>, took: Duration) -> Option<Self> {
        let is_taken = |table: &TableId| node.state().reservation(*table, now_ms()).is_some();
        if tables.iter().any(is_taken) {
            return None;
        }
        Self::request(node, tables, took).await.ok()
    }

    /// The same, waiting for other writers. It gets all tables at once, so there is no deadlock. `None` without a leader.
    pub(crate) async fn acquire(node: &RaftNode, tables: BTreeSet<TableId>, took: Duration) -> Option<Self> {
        loop {
            wait_for_others(node, &tables).await;
            match Self::request(node, tables.clone(), took).await {
                Err(error) if error.kind == ErrorKind::Conflict => sleep(RETRY).await,
                outcome => return outcome.ok(),
            }
        }
    }

    /// Whether it has these tables for long enough to repeat work that took `took`.
    pub(crate) fn covers(&self, tables: &BTreeSet<TableId>, took: Duration) -> bool {
        self.tables == *tables && Instant::now() + took * 3 / 2 < self.until
    }

    async fn request(node: &RaftNode, tables: BTreeSet<TableId>, took: Duration) -> Result<Self> {
        // Work that hangs must not hold the others up for ever. If it was only slower, its next reservation is longer.
        let until = Instant::now() + took * 3 + Duration::from_secs(1);
        let lease =
            Lease { node: node.clone(), holder: Uuid::new_v4(), tables: tables.iter().copied().collect(), until };
        let runtime = network().ok_or_else(|| Error::unavailable("the scheduler is stopping"))?;
        lease.renew().await?;
        let (release, released) = oneshot::channel();
        runtime.spawn(lease.hold(released));
        metrics::counter!("ancho_table_reservations_total").increment(1);
        sleep((took / 10).min(MAX_SETTLING)).await;
        Ok(Self { tables, until, _release: release })
    }
}

struct Lease {
    node: RaftNode,
    holder: Uuid,
    tables: Vec<TableId>,
    /// It is not renewed beyond this.
    until: Instant,
}

impl Lease {
    async fn renew(&self) -> Result<()> {
        let length = self.until.saturating_duration_since(Instant::now()).min(LEASE);
        self.reserve(self.tables.clone(), length).await
    }

    async fn reserve(&self, tables: Vec<TableId>, length: Duration) -> Result<()> {
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        Box::pin(propose(&self.node, Command::Reserve { holder: self.holder, tables, length_ms })).await.map(drop)
    }

    async fn hold(self, mut released: oneshot::Receiver<()>) {
        while timeout(RENEWAL, &mut released).await.is_err() && Instant::now() < self.until {
            let _ = self.renew().await;
        }
        // If this fails, the lease expires.
        let _ = self.reserve(Vec::new(), Duration::ZERO).await;
    }
}

/// Waits for the reservations that these tables have now, but not for later ones.
pub(super) async fn wait_for_others(node: &RaftNode, tables: &BTreeSet<TableId>) {
    for &table in tables {
        let current = || node.state().reservation(table, now_ms());
        let Some(first) = current() else { continue };
        while let Some(held) = current().filter(|held| held.holder == first.holder) {
            let left = Duration::from_millis(held.until_ms.saturating_sub(now_ms()));
            let has_changed = |state: &ClusterState| state.reservation(table, now_ms()) != Some(held);
            // A lease that is not renewed has expired, even if this scheduler's clock is behind.
            if wait_until(node.watch(), has_changed, Instant::now() + left.min(LEASE)).await.is_err() {
                break;
            }
        }
    }
}
