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
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use ancho_planner::reads::ReadSet;

use super::Writer;

pub(crate) use self::reservation::Reserved;
pub(super) use self::{
    queue::CommitQueue,
    validation::{Unit, Validation, behind},
};

/// The reads that a commit depends on.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    pub(crate) set: Arc<ReadSet>,
    /// The statement has reserved its tables, so it waits for no reservation.
    is_reserved: bool,
    is_outdated: AtomicBool,
    /// A commit that begins later is not validated.
    waived_from: Option<Instant>,
}

impl Reads {
    pub(crate) fn new(set: Arc<ReadSet>, is_reserved: bool) -> Self {
        Self { set, is_reserved, is_outdated: AtomicBool::new(false), waived_from: None }
    }

    /// The same, under snapshot isolation if the commit begins after `from`.
    pub(crate) fn waived_from(self, from: Option<Instant>) -> Self {
        Self { waived_from: from, ..self }
    }

    fn is_waived(&self) -> bool {
        self.waived_from.is_some_and(|from| Instant::now() >= from)
    }

    /// Whether the commit failed only because of them.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }
}

impl Writer {
    /// The same, for one write or transaction. With `reads` it is serializable.
    pub(crate) fn with_reads(&self, reads: Option<Arc<Reads>>) -> Self {
        Self { reads, ..self.clone() }
    }
}
