//! The leader aborts prepared writes that no scheduler will commit or discard. They take space and block compaction.
//!
//! It lists the writes on the executors, and asks the schedulers which of them are in progress. The others are aborted
//! through the log before they are discarded, so a scheduler that was only unreachable gets a conflict.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use ancho_control::{raft::submit::propose, state::Command};
use ancho_core::{
    error::Result,
    holds::{DISCARD_CALL, PREPARED_CALL, PreparedWrite},
    ids::WriteId,
    node_calls::{self, NodeCalls, decode, encode},
};
use ancho_exec::plan::write::WriteTarget;
use bytes::Bytes;
use futures::{StreamExt, future::join_all};
use parking_lot::Mutex;

use super::Writer;
use crate::peers::Peers;

const IN_PROGRESS_CALL: &str = "WritesInProgress";
const INTERVAL: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a write stays that may belong to a scheduler that does not answer.
const UNREACHABLE_GRACE: Duration = Duration::from_secs(30);
/// Most writes that one round aborts.
const MAX_ABORTED: usize = 1024;

/// The writes that this scheduler may still commit.
#[derive(Debug, Default)]
pub(super) struct InProgress(Mutex<Vec<Weak<WriteTarget>>>);

impl InProgress {
    pub(super) fn add(&self, target: &Arc<WriteTarget>) {
        let mut targets = self.0.lock();
        if targets.len() == targets.capacity() {
            targets.retain(|target| target.strong_count() > 0);
        }
        targets.push(Arc::downgrade(target));
    }

    /// The age of the oldest write to a table.
    pub(super) fn oldest(&self, table: ancho_core::ids::TableId) -> Option<Duration> {
        let targets = self.0.lock();
        let writes = targets.iter().filter_map(Weak::upgrade).filter(|target| target.table_id == table);
        let (seconds, nanos) = writes.map(|target| target.write_id).min()?.0.get_timestamp()?.to_unix();
        Some(Duration::from_millis(ancho_core::clock::now_ms()).saturating_sub(Duration::new(seconds, nanos)))
    }

    fn ids(&self) -> BTreeSet<WriteId> {
        self.0.lock().iter().filter_map(Weak::upgrade).map(|target| target.write_id).collect()
    }
}

/// Since when no scheduler has claimed each prepared write.
#[derive(Debug, Default)]
struct Unclaimed(BTreeMap<WriteId, Instant>);

impl Unclaimed {
    /// Those of this round that are abandoned. One round proves nothing: a write may have ended since it was listed.
    fn abandoned(&mut self, writes: &BTreeSet<WriteId>, all_answered: bool, now: Instant) -> BTreeSet<WriteId> {
        self.0 = writes.iter().map(|write| (*write, self.0.get(write).copied().unwrap_or(now))).collect();
        let grace = if all_answered { INTERVAL } else { UNREACHABLE_GRACE };
        let overdue = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= grace);
        overdue.map(|(write, _)| *write).take(MAX_ABORTED).collect()
    }
}

/// Tells the leader which writes this scheduler has in progress.
pub(crate) fn serve(writer: &Writer, calls: &NodeCalls) {
    let own = Arc::clone(&writer.in_progress);
    calls.serve(IN_PROGRESS_CALL, move |_| Box::pin(std::future::ready(encode(&own.ids()))));
}

/// The leader's duty.
pub(crate) async fn run(writer: Writer) {
    let mut unclaimed = Unclaimed::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = Box::pin(round(&writer, &mut unclaimed)).await {
            tracing::debug!(%error, "abandoned writes stay until the next round");
        }
    }
}

async fn round(writer: &Writer, unclaimed: &mut Unclaimed) -> Result<()> {
    let urls: Vec<String> = writer.node.state().live_executors().map(|executor| executor.url.clone()).collect();
    let listing: Vec<_> = urls.iter().map(|url| prepared_on(writer, url)).collect();
    let prepared = join_all(listing).await;
    let mut writes: BTreeSet<WriteId> = prepared.iter().flatten().map(|part| part.write).collect();
    let all_answered = remove_claimed(writer, &mut writes).await;
    let abandoned = unclaimed.abandoned(&writes, all_answered, Instant::now());
    if abandoned.is_empty() {
        return Ok(());
    }
    let writes: Vec<WriteId> = abandoned.iter().copied().collect();
    Box::pin(propose(&writer.node, Command::AbortWrites { writes })).await?;
    // Whichever of them was committed before that is in these versions.
    let state = writer.node.linearizable().await?;
    let mut discarding = Vec::new();
    for (url, parts) in urls.iter().zip(prepared) {
        let with_version = |part: PreparedWrite| {
            let partition = state.tables.get(&part.table)?.partitions.get(&part.partition)?;
            abandoned.contains(&part.write).then_some((part, partition.version))
        };
        let parts: Vec<(PreparedWrite, u64)> = parts.into_iter().filter_map(with_version).collect();
        if !parts.is_empty() {
            discarding.push(call(writer, url, DISCARD_CALL, encode(&parts)?));
        }
    }
    join_all(discarding).await.into_iter().try_for_each(|answer| answer.map(drop))
}

/// Nothing for an executor that does not answer; the next round asks again.
async fn prepared_on(writer: &Writer, url: &str) -> Vec<PreparedWrite> {
    let answer = call(writer, url, PREPARED_CALL, Bytes::new()).await;
    answer.and_then(|body| decode::<Vec<PreparedWrite>>(&body)).unwrap_or_default()
}

/// Removes the writes that a scheduler has in progress. Returns whether all schedulers answered.
async fn remove_claimed(writer: &Writer, writes: &mut BTreeSet<WriteId>) -> bool {
    let own = writer.in_progress.ids();
    writes.retain(|write| !own.contains(write));
    if writes.is_empty() {
        return true;
    }
    let peers = Peers::new(writer.node.clone(), writer.channels.clone());
    let mut answers = peers.call_others(IN_PROGRESS_CALL, &Bytes::new(), CALL_TIMEOUT);
    let mut all_answered = true;
    while let Some((_, answer)) = answers.next().await {
        match answer.and_then(|body| decode::<BTreeSet<WriteId>>(&body)) {
            Ok(theirs) => writes.retain(|write| !theirs.contains(write)),
            Err(_) => all_answered = false,
        }
    }
    all_answered
}

async fn call(writer: &Writer, url: &str, name: &str, body: Bytes) -> Result<Bytes> {
    node_calls::call(writer.channels.get(url)?, name, body, CALL_TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_abandoned_after_two_rounds_and_later_if_a_scheduler_is_silent() {
        let (mut unclaimed, start) = (Unclaimed::default(), Instant::now());
        let (write, none) = (BTreeSet::from([WriteId::new()]), BTreeSet::new());
        assert_eq!(unclaimed.abandoned(&write, true, start), none);
        assert_eq!(unclaimed.abandoned(&write, false, start + INTERVAL), none);
        assert_eq!(unclaimed.abandoned(&write, true, start + INTERVAL), write);
        let late = start + UNREACHABLE_GRACE;
        assert_eq!(unclaimed.abandoned(&write, false, late), write);
        assert_eq!(unclaimed.abandoned(&none, true, late), none);
        assert_eq!(unclaimed.abandoned(&write, true, late), none, "a claim starts the time anew");
    }
}
