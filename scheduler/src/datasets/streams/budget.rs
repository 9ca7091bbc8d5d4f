//! The memory that the tables of a group share for changes that are not yet committed.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// Once the tables of a group have so much in memory, each one's limits fall to [`SHARE_BYTES`]. With less, a table that the
/// others wait for could not catch up.
pub(super) const GROUP_BYTES: usize = 128 << 20;
const SHARE_BYTES: usize = 256 << 10;

/// The bytes that the tables of a group have in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    pub(super) fn used(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn limit(&self, usual: usize) -> usize {
        if self.used() < GROUP_BYTES { usual } else { SHARE_BYTES }
    }
}

/// A transaction's part of a [`Budget`].
#[derive(Debug, Default)]
pub(super) struct Charge {
    pub(super) budget: Budget,
    bytes: usize,
}

impl Charge {
    pub(super) fn on(budget: &Budget) -> Self {
        Self { budget: budget.clone(), bytes: 0 }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.budget.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
