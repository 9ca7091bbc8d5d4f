//! Takes the writes of a transaction back to a savepoint.
//!
//! A statement's write absorbs the earlier one in each partition. Owners remember those that a savepoint names, and bring the
//! newest of them back when a later write is discarded.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::state::ClusterState;
use ancho_core::{
    error::Result,
    ids::{PartitionId, WriteId},
};
use ancho_exec::plan::{
    changes::KeyRule,
    router::{SentRows, UnsentRows},
    write::WriteTarget,
};
use ancho_planner::distribute::topology::StagedWrites;
use ancho_proto::v1::TransactionPart;
use futures::future::join_all;
use parking_lot::Mutex;

use super::{
    Writer,
    transaction::{OwnWrite, OwnWrites, given_up},
};

/// The write of a failed statement may reach an owner after its discard, so a rewind is tried again.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(500)];

/// The writes of a transaction since its first savepoint, including those that failed.
#[derive(Debug, Default)]
pub(crate) struct WriteLog {
    writes: Mutex<Vec<Logged>>,
    /// What was staged at each savepoint.
    pub(super) savepoints: Mutex<Vec<StagedWrites>>,
}

#[derive(Debug, Clone)]
struct Logged {
    id: WriteId,
    /// The URL of each partition's primary.
    owners: BTreeMap<PartitionId, String>,
}

impl WriteLog {
    pub(super) fn push(&self, id: WriteId, sent: &BTreeMap<PartitionId, SentRows>) {
        let owners = sent.iter().map(|(partition, sent)| (*partition, sent.route.url.clone())).collect();
        self.writes.lock().push(Logged { id, owners });
    }

    pub(super) fn position(&self) -> usize {
        self.writes.lock().len()
    }

    fn since(&self, position: usize) -> Vec<Logged> {
        self.writes.lock().iter().skip(position).cloned().collect()
    }
}

impl Writer {
    /// The same, for a transaction that may have savepoints.
    pub(crate) fn with_log(&self, log: Option<Arc<WriteLog>>) -> Self {
        Self { log, ..self.clone() }
    }

    /// The value of [`TransactionPart::over`].
    pub(super) fn over(&self, own: &StagedWrites, partition: PartitionId) -> String {
        let Some(earlier) = own.get(&partition) else { return String::new() };
        let mut kept = BTreeSet::<WriteId>::new();
        if let Some(log) = &self.log {
            kept.extend(log.savepoints.lock().iter().filter_map(|staged| staged.get(&partition)));
        }
        encode_over(earlier, &kept)
    }

    /// Discards the writes from a position of the log on, newest first.
    pub(super) async fn discard_since(&self, log: &WriteLog, position: usize) {
        for write in log.since(position).into_iter().rev() {
            let urls: BTreeSet<String> = write.owners.into_values().collect();
            let calls: Vec<_> = urls.iter().map(|url| self.discard(write.id, url)).collect();
            join_all(calls).await;
        }
    }

    /// Returns writes that do what `saved` did at a position of the log. `state` has the versions that the transaction reads.
    pub(super) async fn rewind(&self, state: &ClusterState, saved: &OwnWrites, position: usize) -> Result<OwnWrites> {
        let Some(log) = self.log.as_deref().filter(|log| log.position() > position) else { return Ok(saved.clone()) };
        let touched: BTreeSet<PartitionId> =
            log.since(position).into_iter().flat_map(|write| write.owners.into_keys()).collect();
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let discarded = position..log.position();
            self.discard_since(log, position).await;
            match (self.seal_again(log, state, saved, &touched).await, pauses.next()) {
                (Ok(own), _) => {
                    log.writes.lock().drain(discarded);
                    return Ok(own);
                }
                (Err(_), Some(pause)) => tokio::time::sleep(pause).await,
                (Err(error), None) => return Err(given_up(error)),
            }
        }
    }

    /// Absorbs the saved writes into empty ones. That proves that they are back, and fences off a write that arrives late.
    async fn seal_again(
        &self,
        log: &WriteLog,
        state: &ClusterState,
        saved: &OwnWrites,
        touched: &BTreeSet<PartitionId>,
    ) -> Result<OwnWrites> {
        let (mut own, staged) = (saved.clone(), saved.staged());
        let within = |partition: PartitionId| TransactionPart {
            snapshot: state.find_partition(partition).map_or(0, |(_, found)| found.version),
            over: self.over(&staged, partition),
        };
        for OwnWrite { target, mut sent, mut parts, .. } in saved.clone().drain() {
            sent.retain(|partition, _| touched.contains(partition));
            parts.retain(|part| touched.contains(&part.partition));
            if sent.is_empty() {
                continue;
            }
            sent.values_mut().for_each(|rows| *rows = SentRows::none(rows.route.clone()));
            let (write_id, key_rule) = (WriteId::new(), KeyRule::Unique);
            let target = Arc::new(WriteTarget { write_id, key_rule, ..WriteTarget::clone(&target) });
            self.in_progress.add(&target);
            log.push(write_id, &sent);
            self.seal(&target, &sent, UnsentRows::new(), Some(&within)).await?;
            own.push(OwnWrite { target, sent, parts, keys: None, entries: None });
        }
        Ok(own)
    }
}

fn encode_over(earlier: &WriteId, savepoints: &BTreeSet<WriteId>) -> String {
    [earlier].into_iter().chain(savepoints).map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn savepoints_are_sent_in_the_stored_form() {
        let id = |last: u128| WriteId(uuid::Uuid::from_u128(0x0190_0000_0000_7000_8000_0000_0000_0000 + last));
        let stored = include_str!("../../../integration/fixtures/savepoints/over.txt");
        assert_eq!(encode_over(&id(3), &BTreeSet::from([id(1), id(2)])), stored.trim_end());
    }
}
