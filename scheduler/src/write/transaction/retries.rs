//! Only its client can run a transaction again. Once conflicts have cost it enough, that retry reserves its tables.
//!
//! A retry is recognized by its user, and by the text of its first statement that reads or writes.
use std::{
    collections::{BTreeSet, HashMap},
    hash::{BuildHasher, RandomState},
    time::{Duration, Instant},
};

use ancho_core::ids::TableId;
use parking_lot::Mutex;

/// Beyond so many losses, the smallest is forgotten.
const MAX_LOSSES: usize = 256;
/// How long a retry is expected.
const EXPECTED_FOR: Duration = Duration::from_secs(300);

/// A transaction that has lost.
#[derive(Debug)]
pub(super) struct Loss {
    pub(super) tables: BTreeSet<TableId>,
    /// The time of its statements, without its client's pauses.
    pub(super) work: Duration,
    /// The same for all tries that it has lost in a row.
    pub(super) total: Duration,
    at: Instant,
}

/// The retries that this scheduler expects.
#[derive(Debug, Default)]
pub(super) struct Retries {
    hasher: RandomState,
    losses: Mutex<HashMap<u64, Loss>>,
}

impl Retries {
    pub(super) fn key(&self, owner: &str, sql: &str) -> u64 {
        self.hasher.hash_one((owner, sql))
    }

    pub(super) fn add(&self, key: u64, tables: BTreeSet<TableId>, work: Duration, earlier: Duration) {
        if tables.is_empty() {
            return;
        }
        let (mut losses, now) = (self.losses.lock(), Instant::now());
        losses.retain(|_, loss| now.duration_since(loss.at) < EXPECTED_FOR);
        if losses.len() >= MAX_LOSSES
            && let Some(smallest) = losses.iter().min_by_key(|(_, loss)| loss.total).map(|(key, _)| *key)
        {
            losses.remove(&smallest);
        }
        losses.insert(key, Loss { tables, work, total: earlier + work, at: now });
    }

    pub(super) fn take(&self, key: u64) -> Option<Loss> {
        self.losses.lock().remove(&key).filter(|loss| loss.at.elapsed() < EXPECTED_FOR)
    }
}
