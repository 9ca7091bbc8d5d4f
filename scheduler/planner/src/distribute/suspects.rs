//! Executors that did not answer a query lately. Until the cluster has found out itself, which takes a session's time to live,
//! reads go to other replicas.
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use ancho_control::placement::readers::ReadPreference;
use parking_lot::Mutex;

/// How long one is avoided.
const AVOIDED_FOR: Duration = Duration::from_secs(5);

/// See the module. One for all sessions of a scheduler.
#[derive(Debug, Default)]
pub struct Suspects {
    since: Mutex<BTreeMap<String, Instant>>,
    turns: AtomicUsize,
}

impl Suspects {
    /// The executor at this URL does not answer.
    pub fn add(&self, url: &str) {
        self.since.lock().insert(url.to_owned(), Instant::now());
    }

    /// For the next query.
    pub(crate) fn preference(&self, primaries: bool) -> ReadPreference {
        let mut since = self.since.lock();
        since.retain(|_, at| at.elapsed() < AVOIDED_FOR);
        // Scattered, since a client that takes two sessions for each statement would otherwise always get an even turn.
        let turn = self.turns.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9E37_79B9) >> 16;
        ReadPreference { turn, primaries, avoid: since.keys().cloned().collect() }
    }
}
