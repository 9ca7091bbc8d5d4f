//! Serializable commits: a write commits only if everything that it read is unchanged at its place in the Raft log.
//!
//! The scheduler compares the versions that were read with the newest ones, and asks the owners of those that differ whether
//! the rows do. The commit names the versions that passed. If another write came between, the state machine refuses it and
//! the next round compares only what is new.
//!
//! * [`validation`] – the rounds of one commit
//! * [`queue`] – commits of one scheduler to a partition take turns
//! * [`reservation`] – a writer that keeps losing asks the others to wait
mod queue;
mod reservation;
mod validation;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ancho_core::ids::TableId;
use ancho_planner::reads::ReadSet;
use parking_lot::Mutex;

use super::Writer;

pub(crate) use self::reservation::Reserved;
pub(super) use self::{
    queue::CommitQueue,
    validation::{Unit, Validation},
};

/// A writer that has lost this much work to conflicts reserves its tables.
pub(crate) const MAX_LOST_WORK: Duration = Duration::from_secs(1);

/// The reads that a commit depends on, and what its statement needs to know to run again.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    pub(crate) set: Arc<ReadSet>,
    /// The statement has reserved its tables, so it waits for no reservation.
    is_reserved: bool,
    is_outdated: AtomicBool,
    target: OnceLock<TableId>,
    waited: Mutex<Duration>,
    dropped: Mutex<Vec<String>>,
}

impl Reads {
    pub(crate) fn new(set: Arc<ReadSet>, is_reserved: bool) -> Self {
        Self { set, is_reserved, ..Self::default() }
    }

    /// The table whose stored rows the statement began to write.
    pub(crate) fn target(&self) -> Option<TableId> {
        self.target.get().copied()
    }

    /// The tables that were dropped before their rows could be validated.
    pub(crate) fn dropped(&self) -> Vec<String> {
        self.dropped.lock().clone()
    }

    /// How long the commit waited for other writers.
    pub(crate) fn waited(&self) -> Duration {
        *self.waited.lock()
    }

    /// Whether the commit failed only because they had changed, or could not be validated.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }
}

impl Writer {
    /// The same, for one write or transaction. With `reads` it is serializable.
    pub(crate) fn with_reads(&self, reads: Option<Arc<Reads>>) -> Self {
        Self { reads, ..self.clone() }
    }

    pub(super) fn note_target(&self, table: TableId) {
        if let Some(reads) = &self.reads {
            reads.target.get_or_init(|| table);
        }
    }
}
