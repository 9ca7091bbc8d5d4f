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
const ASK_EVERY: Duration = Duration::from_millis(10);

/// What is under way on one table.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct OpenWork {
    /// Their rows come only once, so they cannot be run again.
    pub(crate) ingests: usize,
    /// The age of the oldest write.
    pub(crate) oldest: Option<Duration>,
    /// The most that a transaction has to do with the table.
    pub(crate) usage: Usage,
    /// A first load may be about to change the layout.
    is_laying_out: bool,
    /// A stream relies on the layout of the empty table.
    is_settled: bool,
}

/// Whether an open transaction uses a table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Usage {
    #[default]
    Unused,
    /// It works on other tables, and may come to this one.
    Possible,
    /// It has read or written the table, or has not named any table yet.
    Used,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Ingest,
    LayOut,
    Settle,
}

/// Shows in [`OpenWork`] until it is dropped.
pub(crate) type Claim = Arc<(TableId, Purpose)>;

/// Those of this scheduler.
#[derive(Debug, Default)]
pub(super) struct Claims(Mutex<Vec<Weak<(TableId, Purpose)>>>);

impl Claims {
    fn add(&self, table: TableId, purpose: Purpose) -> Claim {
        let (entry, mut all) = (Arc::new((table, purpose)), self.0.lock());
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&entry));
        entry
    }

    fn count(&self, table: TableId, purpose: Purpose) -> usize {
        self.0.lock().iter().filter_map(Weak::upgrade).filter(|claim| **claim == (table, purpose)).count()
    }
}

impl Writer {
    /// Keeps the layout of a table from being swapped until the result is dropped. The table must be read afterwards.
    pub(crate) async fn keep_layout(&self, table: TableId) -> Result<Claim> {
        let is_clear =
            |state: &ClusterState| state.relayout(table).is_none_or(|job| job.phase != RelayoutPhase::CatchingUp);
        let _ = wait_until(self.node.watch(), is_clear, Instant::now() + YIELD).await;
        self.wait_for_swap(&self.node.state(), table).await;
        let entry = self.claims.add(table, Purpose::Ingest);
        // The leader asks for ingests after it has begun a hold, so one of the two sees the other.
        self.wait_for_swap(&*self.node.linearizable().await?, table).await;
        Ok(entry)
    }

    /// Whether some scheduler may have rows staged in a table.
    pub(super) async fn is_written(&self, table: TableId) -> bool {
        let open = OpenWork::of_writer(self, table).and_elsewhere(self, table).await;
        open.oldest.is_some() || open.is_settled || open.usage == Usage::Used
    }

    /// To be held from before [`Self::is_written`] until an empty table has its layout.
    pub(super) fn announce_layout(&self, table: TableId) -> Claim {
        self.claims.add(table, Purpose::LayOut)
    }

    /// Keeps first loads from laying an empty table out. The table must be read afterwards.
    pub(super) async fn settle_layout(&self, table: TableId) -> Claim {
        // Both sides claim before they ask, so one of the two sees the other.
        let (claim, deadline) = (self.claims.add(table, Purpose::Settle), Instant::now() + self.partition_wait);
        while OpenWork::of_writer(self, table).and_elsewhere(self, table).await.is_laying_out
            && Instant::now() < deadline
        {
            tokio::time::sleep(ASK_EVERY).await;
        }
        claim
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
    fn of_writer(writer: &Writer, table: TableId) -> Self {
        Self {
            ingests: writer.claims.count(table, Purpose::Ingest),
            oldest: writer.in_progress.oldest(table),
            usage: Usage::Unused,
            is_laying_out: writer.claims.count(table, Purpose::LayOut) > 0,
            is_settled: writer.claims.count(table, Purpose::Settle) > 0,
        }
    }

    fn here(writer: &Writer, transactions: &Transactions, table: TableId) -> Self {
        transactions.expect_swap(table);
        Self { usage: transactions.usage(table), ..Self::of_writer(writer, table) }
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
            all = Self {
                ingests: all.ingests + theirs.ingests,
                oldest: all.oldest.max(theirs.oldest),
                usage: all.usage.max(theirs.usage),
                is_laying_out: all.is_laying_out || theirs.is_laying_out,
                is_settled: all.is_settled || theirs.is_settled,
            };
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
