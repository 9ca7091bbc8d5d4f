//! Released items that the product no longer uses.
use ancho_core::ids::ExecutorId;

use crate::{
    sessions::assignments::{Duty, Writes, duties, replays},
    state::{ClusterState, Request, Response},
};

impl ClusterState {
    /// Applies a request and answers it. A request that was answered before is answered again with the same response
    /// and changes nothing. A refused command changes nothing but `revision`.
    pub fn apply(&mut self, request: Request) -> Response {
        self.apply_any(request.into()).into_released()
    }
}

/// Everything in an executor's assignments that can change while its tables exist: compared to tell whether a message
/// is due, without building it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Digest {
    /// Table, with how often its columns and its parameters have changed, and how it is written; partition, epoch, what is to be done, and whether it
    /// has a journal.
    held: Vec<([u64; 4], u64, u64, Duty, bool)>,
    /// Committed version of each, the epoch of the newest snapshot that has it, and whether its journal is needed.
    versions: Vec<(u64, Option<u64>, bool)>,
}

impl Digest {
    /// The digest of an executor's assignments in a state.
    #[must_use]
    pub fn of(state: &ClusterState, executor: &ExecutorId) -> Self {
        let mut digest = Self::default();
        for (table, partition, duty) in duties(state, executor) {
            let definition = [table.id.0, table.schema_version, table.params_version, Writes::of(table) as u64];
            let snapshot = state.snapshots.part_of(table, partition.id).map(|(snapshot, _)| snapshot.epoch);
            // What is left does not change any more.
            digest.versions.push(if duty.is_leaving() {
                (0, None, false)
            } else {
                (partition.version, snapshot, replays(state, executor, partition))
            });
            digest.held.push((definition, partition.id.0, partition.epoch, duty, partition.journal.is_some()));
        }
        digest
    }

    /// Partitions came, went or changed hands, or a table its definition. Otherwise only versions differ, which the executor
    /// also learns when a write is published.
    #[must_use]
    pub fn holds_others_than(&self, former: &Self) -> bool {
        self.held != former.held
    }
}
