//! What relies on the layouts of tables in this scheduler.
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
    time::{Duration, Instant},
};

use ancho_control::state::ClusterState;
use ancho_core::{clock::now_ms, ids::TableId};
use parking_lot::Mutex;

use super::gaps::Gaps;

/// A transaction that has no snapshot after so long has failed to take one.
const MAX_START: Duration = Duration::from_secs(30);
/// How long another scheduler may act on an answer. It exceeds a hold.
const ANSWER_LIFETIME: Duration = Duration::from_secs(5);
/// A scheduler that has been silent for so long counts as dead.
const MAX_SILENCE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Ingest(TableId),
    /// It may come to any table of its snapshot.
    Transaction,
    LayOut(TableId),
    Settle(TableId),
}

/// Counts as open work until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim(Arc<Entry>);

#[derive(Debug)]
struct Entry {
    purpose: Purpose,
    since: Instant,
    snapshot: OnceLock<Arc<ClusterState>>,
}

impl Claim {
    /// Limits a transaction's claim to the tables that it sees.
    pub(super) fn narrow_to(&self, snapshot: &Arc<ClusterState>) {
        self.0.snapshot.get_or_init(|| Arc::clone(snapshot));
    }
}

#[derive(Debug, Default)]
pub(super) struct Claims {
    entries: Mutex<Vec<Weak<Entry>>>,
    /// When another scheduler last asked for them.
    asked: Mutex<Option<Instant>>,
    /// For the copy that the leader last wanted to swap in.
    gaps: Mutex<Option<(TableId, Gaps)>>,
    /// The first and the last of each scheduler's unanswered calls.
    silent: Mutex<HashMap<u64, (Instant, Instant)>>,
}

impl Claims {
    pub(super) fn add(&self, purpose: Purpose) -> Claim {
        let entry = Arc::new(Entry { purpose, since: Instant::now(), snapshot: OnceLock::new() });
        let mut all = self.entries.lock();
        if all.len() == all.capacity() {
            all.retain(|other| other.strong_count() > 0);
        }
        all.push(Arc::downgrade(&entry));
        Claim(entry)
    }

    fn held_for(&self, purpose: Purpose) -> Vec<Arc<Entry>> {
        self.entries.lock().iter().filter_map(Weak::upgrade).filter(|entry| entry.purpose == purpose).collect()
    }

    pub(super) fn count(&self, purpose: Purpose) -> usize {
        self.held_for(purpose).len()
    }

    /// The age of the youngest snapshot that has a table.
    pub(super) fn youngest_transaction(&self, table: TableId) -> Option<Duration> {
        let sees = |entry: &Arc<Entry>| match entry.snapshot.get() {
            Some(snapshot) => snapshot.tables.contains_key(&table),
            None => entry.since.elapsed() < MAX_START,
        };
        self.held_for(Purpose::Transaction).into_iter().filter(sees).map(|entry| entry.since.elapsed()).min()
    }

    /// To be called before the answer is made.
    pub(super) fn note_asked(&self) {
        *self.asked.lock() = Some(Instant::now());
    }

    /// Whether another scheduler may be acting on an answer that lacks the newest claims.
    pub(super) fn was_asked(&self) -> bool {
        self.asked.lock().is_some_and(|at| at.elapsed() < ANSWER_LIFETIME)
    }

    /// Starts to leave gaps for the swap of a copy.
    pub(super) fn expect_swap(&self, copy: TableId) {
        let mut gaps = self.gaps.lock();
        if gaps.as_ref().is_none_or(|(id, _)| *id != copy) {
            *gaps = Some((copy, Gaps::new(now_ms())));
        }
    }

    /// How long work that starts now lets that swap go first.
    pub(super) fn gap(&self, copy: TableId) -> Duration {
        match &mut *self.gaps.lock() {
            Some((id, gaps)) if *id == copy => gaps.wait_at(now_ms()),
            _ => Duration::ZERO,
        }
    }

    pub(super) fn note_answer(&self, scheduler: u64) {
        self.silent.lock().remove(&scheduler);
    }

    /// Returns whether the scheduler may still be at work.
    pub(super) fn note_silence(&self, scheduler: u64, now: Instant) -> bool {
        let mut silent = self.silent.lock();
        silent.retain(|_, (_, last)| now.duration_since(*last) < MAX_SILENCE);
        let (first, last) = silent.entry(scheduler).or_insert((now, now));
        *last = now;
        now.duration_since(*first) < MAX_SILENCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swap_waits_for_each_silence_of_a_scheduler_for_30_seconds() {
        let (claims, start) = (Claims::default(), Instant::now());
        let may_work = |seconds| claims.note_silence(1, start + Duration::from_secs(seconds));
        assert_eq!([0, 29, 30, 50, 100, 120].map(may_work), [true, true, false, false, true, true]);
        claims.note_answer(1);
        assert!(may_work(140));
    }
}
