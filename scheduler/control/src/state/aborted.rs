//! Writes that the leader has aborted. Their rows may be gone, so they never commit, however late their scheduler asks.
use std::collections::BTreeSet;

use ancho_core::{error::Error, ids::WriteId};
use serde::{Deserialize, Serialize};

/// Beyond so many, old IDs are replaced by a bound.
const MAX_LISTED: usize = 1024;
/// The bound stays this far in the past, so that it spares long writes and those of schedulers with a slow clock.
const MIN_AGE_MS: u64 = 24 * 3600 * 1000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AbortedWrites {
    listed: BTreeSet<WriteId>,
    /// All writes up to this one count as aborted. IDs are ordered by time.
    up_to: Option<WriteId>,
}

impl AbortedWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.listed.is_empty() && self.up_to.is_none()
    }

    pub(super) fn add(&mut self, writes: Vec<WriteId>, now_ms: u64) {
        self.listed.extend(writes);
        // The first 48 bits of a version 7 UUID are its time.
        let is_old = |write: &WriteId| (write.0.as_u128() >> 80) < u128::from(now_ms.saturating_sub(MIN_AGE_MS));
        while self.listed.len() > MAX_LISTED && self.listed.first().is_some_and(is_old) {
            self.up_to = self.up_to.max(self.listed.pop_first());
        }
    }

    /// Refuses the commit of an aborted write.
    pub(super) fn check(&self, write: WriteId) -> Result<(), Error> {
        if self.listed.contains(&write) || Some(write) <= self.up_to {
            return Err(Error::conflict(format!(
                "write {write} was aborted because its scheduler did not answer the leader; nothing was changed, run \
                 it again"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{error::ErrorKind, release::ClusterVersion};
    use uuid::Uuid;

    use super::*;
    use crate::state::{
        Command, TransactionPart,
        testing::{Cluster, new_table, write},
    };

    #[test]
    fn an_aborted_write_never_commits_and_a_committed_one_keeps_its_answer() {
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.0.cluster_version = ClusterVersion::V3;
        let table = cluster.create(new_table("t", 1, &["a"]));
        let [early, other, late] = [(); 3].map(|()| WriteId::new());
        let staged = cluster.part(table, 0, 5);
        let answer = cluster.ok(write(table, early, vec![staged.clone()]));
        cluster.ok(Command::AbortWrites { writes: vec![early, late] });
        assert_eq!(cluster.ok(write(table, early, vec![staged.clone()])), answer);
        assert_eq!(cluster.refused(write(table, late, vec![staged.clone()])).kind, ErrorKind::Conflict);
        let parts = vec![TransactionPart { table, write_id: late, staged: staged.clone(), schema_version: 0 }];
        assert_eq!(cluster.refused(Command::CommitTransaction { parts, request: None }).kind, ErrorKind::Conflict);
        cluster.ok(write(table, other, vec![staged]));
        assert_eq!(cluster.partition(table, 0).rows, 10);
    }

    #[test]
    fn old_ids_leave_the_list_and_stay_aborted() {
        let at = |ms: u128| WriteId(Uuid::from_u128(ms << 80));
        let writes: Vec<WriteId> = (1..=2000).map(|n| at(2 * n)).collect();
        let mut aborted = AbortedWrites::default();
        aborted.add(writes.clone(), MIN_AGE_MS);
        assert!(aborted.check(at(3)).is_ok(), "it may still be running");
        aborted.add(Vec::new(), 2 * MIN_AGE_MS);
        assert_eq!(aborted.listed.len(), MAX_LISTED);
        assert!(writes.iter().all(|write| aborted.check(*write).is_err()));
        assert!(aborted.check(at(3999)).is_ok());
    }
}
