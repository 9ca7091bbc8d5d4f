//! When a key index was last needed, and last built again for more memory.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::division::LastUse;

const RECENT: Duration = Duration::from_secs(600);
const IDLE: Duration = Duration::from_secs(3600);
/// Commits wait while an index is built, and the keys of writes may take its memory again.
const REBUILD_PAUSE: Duration = Duration::from_secs(600);

/// See the module. A look-up only sets a flag, and gets its time when somebody asks.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    was_asked: AtomicBool,
    /// With the version then.
    used_at: Mutex<Option<(Instant, u64)>>,
    rebuilt_at: Mutex<Option<Instant>>,
}

impl Demand {
    pub(crate) fn note_lookup(&self) {
        if !self.was_asked.load(Relaxed) {
            self.was_asked.store(true, Relaxed);
        }
    }

    /// The first call counts as a use. So does a new version, which keeps the index of a follower ready.
    pub(crate) fn last_use(&self, version: u64, now: Instant) -> LastUse {
        let (was_asked, mut used_at) = (self.was_asked.swap(false, Relaxed), self.used_at.lock());
        let at = (*used_at).filter(|(_, seen)| !was_asked && *seen == version).map_or(now, |(at, _)| at);
        *used_at = Some((at, version));
        match now.saturating_duration_since(at) {
            age if age < RECENT => LastUse::Recent,
            age if age < IDLE => LastUse::Earlier,
            _ => LastUse::Idle,
        }
    }

    /// Whether the index may be built again now. If so, the next time has to wait.
    pub(crate) fn take_rebuild(&self, now: Instant) -> bool {
        let mut rebuilt_at = self.rebuilt_at.lock();
        let is_due = (*rebuilt_at).is_none_or(|at| now.saturating_duration_since(at) >= REBUILD_PAUSE);
        if is_due {
            *rebuilt_at = Some(now);
        }
        is_due
    }
}
