//! Waits for the writes and transactions that are open when a stop begins. Later ones are not waited for, or a steady
//! load would delay every stop.
use std::{collections::HashSet, time::Duration};

use ancho_core::ids::WriteId;
use ancho_proto::v1::SealPartition;
use parking_lot::Mutex;

use super::{Ingest, open_write::OpenWrite, seal::earlier_writes};

const POLL: Duration = Duration::from_millis(20);
/// A sealed write that was left alone for this long is unlikely to be committed soon.
const ABANDONED: Duration = Duration::from_secs(30);

/// The writes that a stop waits for; empty before it begins.
#[derive(Debug, Default)]
pub(super) struct Awaited(Mutex<HashSet<WriteId>>);

impl Awaited {
    /// A transaction's statement replaces its earlier write, so it is waited for in its place.
    pub(super) fn follow(&self, id: WriteId, parts: &[SealPartition]) {
        let mut replaced = parts.iter().filter_map(|part| earlier_writes(part).ok()?.first().copied());
        let mut awaited = self.0.lock();
        if !awaited.is_empty() && replaced.any(|earlier| awaited.contains(&earlier)) {
            awaited.insert(id);
        }
    }
}

impl Ingest {
    /// Returns when they are committed or discarded. New writes are still accepted.
    pub(crate) async fn drain(&self) {
        self.awaited.0.lock().extend(self.registry.all().iter().map(|write| write.id));
        while self.awaits_any() {
            tokio::time::sleep(POLL).await;
        }
    }

    fn awaits_any(&self) -> bool {
        let awaited = self.awaited.0.lock();
        self.registry.all().iter().any(|write| awaited.contains(&write.id) && self.may_commit(write))
    }

    fn may_commit(&self, write: &OpenWrite) -> bool {
        let unsealed = write.is_receiving() || !write.is_settled(Duration::ZERO);
        let is_staged = || self.host.is_staged_in(write.id, &write.partitions());
        write.check().is_ok() && (unsealed || (!write.is_settled(ABANDONED) && is_staged()))
    }
}

#[cfg(test)]
mod tests {
    use ancho_proto::v1::TransactionPart;

    use super::*;

    #[test]
    fn only_transactions_that_were_open_are_followed() {
        let over = |earlier: WriteId| {
            let within = Some(TransactionPart { snapshot: 0, over: earlier.to_string() });
            [SealPartition { within, ..SealPartition::default() }]
        };
        let [open, second, third, other] = [(); 4].map(|()| WriteId::new());
        let awaited = Awaited(Mutex::new(HashSet::from([open])));
        awaited.follow(second, &over(open));
        awaited.follow(third, &over(second));
        awaited.follow(other, &over(WriteId::new()));
        awaited.follow(other, &[SealPartition::default()]);
        assert_eq!(*awaited.0.lock(), HashSet::from([open, second, third]));
    }
}
