//! Keeps a writer from starving: while it has reserved the tables that it reads, other commits to them wait, on all schedulers.
//!
//! A reservation is a short lease that its holder renews, so a scheduler that dies holds nobody up for long.
use std::{collections::BTreeSet, time::Duration};

use ancho_common::{clock::now_ms, compute::network, ids::TableId};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    sessions::{WaitError, wait_until},
    state::{ClusterState, Command},
};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use uuid::Uuid;

const LEASE: Duration = Duration::from_secs(5);
const RENEWAL: Duration = Duration::from_secs(1);
/// Longest time that a writer holds the others up.
const MAX_HOLD: Duration = Duration::from_secs(60);
/// Longest wait for the commits that were under way when a reservation began.
const MAX_SETTLING: Duration = Duration::from_millis(250);

/// A reservation, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Reserved {
    _release: oneshot::Sender<()>,
}

impl Reserved {
    /// Reserves tables for work that took `took` the last time. `None` if another writer has one of them, or if the work
    /// would hold the others up for too long.
    pub(crate) async fn take(node: &RaftNode, tables: BTreeSet<TableId>, took: Duration) -> Option<Self> {
        let is_taken = |table: &TableId| node.state().reservation(*table, now_ms()).is_some();
        if took >= MAX_HOLD || tables.iter().any(is_taken) {
            return None;
        }
        // Long enough for three tries.
        let until = Instant::now() + (took * 3 + Duration::from_secs(1)).min(MAX_HOLD);
        let lease = Lease { node: node.clone(), holder: Uuid::new_v4(), tables: tables.into_iter().collect(), until };
        let runtime = network()?;
        if !lease.renew().await {
            return None;
        }
        let (release, released) = oneshot::channel();
        runtime.spawn(lease.hold(released));
        metrics::counter!("ancho_table_reservations_total").increment(1);
        sleep((took / 10).min(MAX_SETTLING)).await;
        Some(Self { _release: release })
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
    async fn renew(&self) -> bool {
        let length = self.until.saturating_duration_since(Instant::now()).min(LEASE);
        self.reserve(self.tables.clone(), length).await
    }

    async fn reserve(&self, tables: Vec<TableId>, length: Duration) -> bool {
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        Box::pin(propose(&self.node, Command::Reserve { holder: self.holder, tables, length_ms })).await.is_ok()
    }

    async fn hold(self, mut released: oneshot::Receiver<()>) {
        while timeout(RENEWAL, &mut released).await.is_err() && Instant::now() < self.until {
            self.renew().await;
        }
        // If this fails, the lease expires.
        self.reserve(Vec::new(), Duration::ZERO).await;
    }
}

/// Waits for the reservations that these tables have now, but not for later ones.
pub(super) async fn wait_for_others(node: &RaftNode, tables: &BTreeSet<TableId>) {
    let deadline = Instant::now() + MAX_HOLD;
    for &table in tables {
        let current = || node.state().reservation(table, now_ms());
        let Some(first) = current() else { continue };
        while let Some(held) = current().filter(|held| held.holder == first.holder && Instant::now() < deadline) {
            let expiry = Instant::now() + Duration::from_millis(held.until_ms.saturating_sub(now_ms())).min(LEASE);
            let has_changed = |state: &ClusterState| state.reservation(table, now_ms()) != Some(held);
            if matches!(wait_until(node.watch(), has_changed, expiry).await, Err(WaitError::Closed)) {
                return;
            }
        }
    }
}
