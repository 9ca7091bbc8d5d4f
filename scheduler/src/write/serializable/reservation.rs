//! Keeps a writer from starving: while it has reserved the tables that it reads, other commits to them wait, on all schedulers.
use std::{collections::BTreeSet, time::Duration};

use ancho_common::{clock::now_ms, compute::network, ids::TableId};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    sessions::wait_until,
    state::{ClusterState, Command, MAX_RESERVATION_MS},
};
use tokio::{runtime::Handle, time::Instant};
use uuid::Uuid;

/// A reservation, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Reserved {
    node: RaftNode,
    holder: Uuid,
}

impl Reserved {
    /// Reserves tables for work that took `took` the last time. `None` if another writer has one of them, or if the work
    /// would hold the others up for too long.
    pub(crate) async fn take(node: &RaftNode, tables: BTreeSet<TableId>, took: Duration) -> Option<Self> {
        // Commits that are under way can defeat the first try.
        let length_ms = u64::try_from((took * 3 + Duration::from_secs(1)).as_millis()).ok()?;
        let is_taken = |table: &TableId| node.state().reservation(*table, now_ms()).is_some();
        if length_ms > MAX_RESERVATION_MS || tables.iter().any(is_taken) {
            return None;
        }
        let holder = Uuid::new_v4();
        let command = Command::Reserve { holder, tables: tables.into_iter().collect(), length_ms };
        Box::pin(propose(node, command)).await.ok()?;
        metrics::counter!("ancho_table_reservations_total").increment(1);
        Some(Self { node: node.clone(), holder })
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let (node, release) =
            (self.node.clone(), Command::Reserve { holder: self.holder, tables: Vec::new(), length_ms: 0 });
        // If this fails, the reservation expires.
        if let Some(runtime) = network().or_else(|| Handle::try_current().ok()) {
            runtime.spawn(async move { Box::pin(propose(&node, release)).await.is_ok() });
        }
    }
}

/// Waits for the reservations that these tables have now, but not for later ones.
pub(super) async fn wait_for_others(node: &RaftNode, tables: &BTreeSet<TableId>) {
    for table in tables {
        let now = now_ms();
        let Some(held) = node.state().reservation(*table, now) else { continue };
        let left = Duration::from_millis((held.until_ms - now).min(MAX_RESERVATION_MS));
        let is_over = |state: &ClusterState| state.reservation(*table, now) != Some(held);
        let _ = wait_until(node.watch(), is_over, Instant::now() + left).await;
    }
}
