//! The ingests, writes and transactions that a swap of their table's layout would abort.
use std::time::Duration;

use ancho_control::{
    sessions::wait_until,
    state::{ClusterState, relayout::RelayoutPhase},
};
use ancho_core::{
    clock::now_ms,
    error::{ErrorKind, Result},
    ids::TableId,
    node_calls::{NodeCalls, decode, encode},
};
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    Writer,
    claims::{Claim, Purpose},
};
use crate::peers::Peers;

const OPEN_WORK_CALL: &str = "OpenWork";
const TIMEOUT: Duration = Duration::from_millis(500);
const ASK_EVERY: Duration = Duration::from_millis(10);

/// What is under way on one table.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct OpenWork {
    /// Their rows come only once, so they cannot be run again.
    pub(crate) ingests: usize,
    /// The age of the oldest write.
    pub(crate) oldest: Option<Duration>,
    /// Of those whose snapshot has the table. One that has not used it yet may still do so.
    pub(crate) youngest_transaction: Option<Duration>,
    /// A scheduler that may be at work has not answered.
    pub(crate) is_incomplete: bool,
    /// A first load may be about to change the layout.
    is_laying_out: bool,
    /// A stream relies on the layout of the empty table.
    is_settled: bool,
}

/// The table and the copy of the running relayout, if its swap waits for such a claim.
fn awaited_swap(state: &ClusterState, purpose: Purpose) -> Option<(TableId, TableId)> {
    let running = state.relayouts().filter(|(_, job)| job.is_active() && job.phase != RelayoutPhase::Waiting);
    let waiting = running.filter(|(table, job)| {
        purpose == Purpose::Ingest(*table) || (purpose == Purpose::Transaction && job.automatic)
    });
    // An earlier leader may have left another one behind.
    let (table, job) = waiting.max_by_key(|(_, job)| job.copy)?;
    Some((table, job.copy?))
}

impl Writer {
    /// Lets a swap go before an ingest or a transaction, or else makes it wait until the claim is dropped. The state must
    /// be read afterwards.
    pub(crate) async fn keep_layout(&self, purpose: Purpose) -> Result<Claim> {
        if let Some((table, copy)) = awaited_swap(&self.node.state(), purpose) {
            let gap = self.claims.gap(copy);
            if !gap.is_zero() {
                let is_clear = |state: &ClusterState| {
                    state.relayout(table).is_none_or(|job| job.phase != RelayoutPhase::CatchingUp)
                };
                let _ = wait_until(self.node.watch(), is_clear, Instant::now() + gap).await;
            }
            self.wait_for_swap(&self.node.state(), table).await;
        }
        let claim = self.claims.add(purpose);
        // The leader asks after it has begun a hold. So it sees the claim, or it has asked and the newest state has the hold.
        if self.claims.was_asked() || awaited_swap(&self.node.state(), purpose).is_some() {
            let state = self.node.linearizable().await?;
            if let Some((table, _)) = awaited_swap(&state, purpose) {
                self.wait_for_swap(&state, table).await;
            }
        }
        Ok(claim)
    }

    /// Whether a write or a transaction on some scheduler may rely on the layout of an empty table.
    pub(super) async fn is_written(&self, table: TableId) -> bool {
        let open = OpenWork::gather(self, table).await;
        open.oldest.is_some() || open.is_settled || open.youngest_transaction.is_some() || open.is_incomplete
    }

    /// To be held from before [`Self::is_written`] until an empty table has its layout.
    pub(super) fn announce_layout(&self, table: TableId) -> Claim {
        self.claims.add(Purpose::LayOut(table))
    }

    /// Keeps first loads from laying an empty table out. The table must be read afterwards.
    pub(super) async fn settle_layout(&self, table: TableId) -> Claim {
        // Both sides claim before they ask, so one of the two sees the other.
        let (claim, deadline) = (self.claims.add(Purpose::Settle(table)), Instant::now() + self.partition_wait);
        let is_changing = |open: OpenWork| open.is_laying_out || (open.is_incomplete && self.claims.was_asked());
        while is_changing(OpenWork::gather(self, table).await) && Instant::now() < deadline {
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
    fn here(writer: &Writer, table: TableId) -> Self {
        let (claims, state) = (&writer.claims, writer.node.state());
        // The leader asks only once the copy is ready.
        if let Some(copy) = state.relayout(table).filter(|job| job.is_active()).and_then(|job| job.copy) {
            claims.expect_swap(copy);
        }
        Self {
            ingests: claims.count(Purpose::Ingest(table)),
            oldest: writer.in_progress.oldest(table),
            youngest_transaction: claims.youngest_transaction(table),
            is_incomplete: false,
            is_laying_out: claims.count(Purpose::LayOut(table)) > 0,
            is_settled: claims.count(Purpose::Settle(table)) > 0,
        }
    }

    /// On all schedulers.
    pub(crate) async fn gather(writer: &Writer, table: TableId) -> Self {
        let mut all = Self::here(writer, table);
        let peers = Peers::new(writer.node.clone(), writer.channels.clone());
        let mut answers = peers.call_others(OPEN_WORK_CALL, &encode(&table).unwrap_or_default(), TIMEOUT);
        while let Some((scheduler, answer)) = answers.next().await {
            match answer.and_then(|body| decode::<OpenWork>(&body)) {
                Ok(theirs) => {
                    writer.claims.note_answer(scheduler);
                    all.merge(theirs);
                }
                // It is down or still starting, and its work has ended with its process.
                Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Unsupported) => {}
                Err(_) => all.is_incomplete |= writer.claims.note_silence(scheduler, std::time::Instant::now()),
            }
        }
        all
    }

    fn merge(&mut self, other: Self) {
        self.ingests += other.ingests;
        self.oldest = self.oldest.max(other.oldest);
        self.youngest_transaction = self.youngest_transaction.into_iter().chain(other.youngest_transaction).min();
        self.is_laying_out |= other.is_laying_out;
        self.is_settled |= other.is_settled;
    }

    /// Answers the other schedulers.
    pub(crate) fn serve(writer: Writer, calls: &NodeCalls) {
        calls.serve(OPEN_WORK_CALL, move |body| {
            writer.claims.note_asked();
            let answer = decode::<TableId>(&body).and_then(|table| encode(&Self::here(&writer, table)));
            Box::pin(std::future::ready(answer))
        });
    }
}
