//! The ingests, writes and transactions that a swap of their table's layout would abort.
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_common::{
    clock::now_ms,
    error::Result,
    ids::TableId,
    node_calls::{NodeCalls, decode, encode},
};
use ancho_control::{
    sessions::wait_until,
    state::{ClusterState, relayout::RelayoutPhase},
};
use futures::StreamExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Writer, transaction::Transactions};
use crate::peers::Peers;

const OPEN_WORK_CALL: &str = "OpenWork";
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long an ingest lets a relayout go first, which would find no gap between consecutive ones otherwise.
const YIELD: Duration = Duration::from_millis(500);

/// What is under way on one table.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct OpenWork {
    /// Their rows come only once, so they cannot be run again.
    pub(crate) ingests: usize,
    /// The age of the oldest write or transaction.
    pub(crate) oldest: Option<Duration>,
}

/// The tables of this scheduler's ingests.
#[derive(Debug, Default)]
pub(super) struct Ingests(Mutex<Vec<Weak<TableId>>>);

impl Ingests {
    fn add(&self, table: TableId) -> Arc<TableId> {
        let (entry, mut all) = (Arc::new(table), self.0.lock());
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&entry));
        entry
    }
}

impl Writer {
    /// Keeps the layout of a table from being swapped until the result is dropped. The table must be read afterwards.
    pub(crate) async fn keep_layout(&self, table: TableId) -> Result<Arc<TableId>> {
        let is_clear =
            |state: &ClusterState| state.relayout(table).is_none_or(|job| job.phase != RelayoutPhase::CatchingUp);
        let _ = wait_until(self.node.watch(), is_clear, Instant::now() + YIELD).await;
        self.wait_for_swap(&self.node.state(), table).await;
        let entry = self.ingests.add(table);
        // The leader asks for ingests after it has begun a hold, so one of the two sees the other.
        self.wait_for_swap(&*self.node.linearizable().await?, table).await;
        Ok(entry)
    }

    /// Whether some scheduler may have rows staged in a table.
    pub(super) async fn is_written(&self, table: TableId) -> bool {
        let here = OpenWork { ingests: 0, oldest: self.in_progress.oldest(table) };
        here.and_elsewhere(self, table).await.oldest.is_some()
    }

    /// Waits for the end of the hold that a table has in `state`, if any.
    pub(super) async fn wait_for_swap(&self, state: &ClusterState, table: TableId) {
        if let Some(left) = state.commit_hold(table, now_ms()) {
            let is_open = |state: &ClusterState| state.commit_hold(table, now_ms()).is_none();
            let _ = wait_until(self.node.watch(), is_open, Instant::now() + left).await;
        }
    }
}

impl OpenWork {
    fn here(writer: &Writer, transactions: &Transactions, table: TableId) -> Self {
        let ingests = writer.ingests.0.lock().iter().filter_map(Weak::upgrade).filter(|id| **id == table).count();
        Self { ingests, oldest: writer.in_progress.oldest(table).max(transactions.oldest_reader(table)) }
    }

    /// On all schedulers that answer.
    pub(crate) async fn gather(writer: &Writer, transactions: &Transactions, table: TableId) -> Self {
        Self::here(writer, transactions, table).and_elsewhere(writer, table).await
    }

    async fn and_elsewhere(self, writer: &Writer, table: TableId) -> Self {
        let mut all = self;
        let peers = Peers::new(writer.node.clone(), writer.channels.clone());
        let mut answers = peers.call_others(OPEN_WORK_CALL, &encode(&table).unwrap_or_default(), TIMEOUT);
        while let Some((_, answer)) = answers.next().await {
            let theirs = answer.and_then(|body| decode::<OpenWork>(&body)).unwrap_or_default();
            all = Self { ingests: all.ingests + theirs.ingests, oldest: all.oldest.max(theirs.oldest) };
        }
        all
    }

    /// Answers the leader.
    pub(crate) fn serve(writer: Writer, transactions: Transactions, calls: &NodeCalls) {
        calls.serve(OPEN_WORK_CALL, move |body| {
            let answer = decode::<TableId>(&body).and_then(|table| encode(&Self::here(&writer, &transactions, table)));
            Box::pin(std::future::ready(answer))
        });
    }
}
