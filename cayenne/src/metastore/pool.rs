//! Bounds the metastores that a process has open, and with them its descriptors, SQLite's caches and the logs.
//!
//! Opening one more closes the one that was used least recently and is not in use. Whoever finds all in use waits. That cannot
//! deadlock, since no thread locks two metastores.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::Metastore;
use crate::descriptors::limit::descriptor_limit;

/// With four descriptors each, metastores take a quarter of the limit. The rest is for data files and sockets.
const LIMIT_PER_METASTORE: u64 = 16;
const FEWEST: u64 = 4;
const MOST: u64 = 512;
/// The page caches of all metastores whose tables set no size.
const ALL_CACHES: u64 = 128 << 20;
/// A log of up to this size stays when its metastore is closed: writing it into the database and beginning the next one would
/// cost four syncs.
const LONGEST_KEPT_LOG: u64 = 256 << 10;
/// All such logs together.
const ALL_KEPT_LOGS: u64 = 1 << 30;
/// Nothing signals that a metastore is no longer in use.
const PAUSE: Duration = Duration::from_millis(2);

static POOL: LazyLock<Pool> = LazyLock::new(|| Pool {
    capacity: (descriptor_limit() / LIMIT_PER_METASTORE).clamp(FEWEST, MOST),
    open: Mutex::default(),
    closed: Condvar::new(),
    clock: AtomicU64::new(0),
    idle_closes: AtomicU64::new(0),
    kept_log_bytes: AtomicU64::new(0),
});

struct Pool {
    capacity: u64,
    /// By the time at which they were opened.
    open: Mutex<HashMap<u64, Arc<Member>>>,
    closed: Condvar,
    /// Counts uses.
    clock: AtomicU64,
    idle_closes: AtomicU64,
    kept_log_bytes: AtomicU64,
}

struct Member {
    metastore: Weak<Mutex<Metastore>>,
    log: PathBuf,
    used: AtomicU64,
    cache_bytes: AtomicU64,
}

/// What the metastores of this process take. Those in memory and those that are only read do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetastoreUsage {
    /// How many are open.
    pub open: u64,
    /// How many may be.
    pub capacity: u64,
    /// How often one was closed to make room.
    pub idle_closes: u64,
    /// The most that their page caches may hold.
    pub cache_limit_bytes: u64,
    /// Their logs on disk, with those that closed ones have kept.
    pub log_bytes: u64,
}

/// Measures the metastores of this process. Blocks.
pub fn metastore_usage() -> MetastoreUsage {
    let open: Vec<Arc<Member>> = POOL.open.lock().values().cloned().collect();
    let logs: u64 = open.iter().filter_map(|member| std::fs::metadata(&member.log).ok()).map(|log| log.len()).sum();
    MetastoreUsage {
        open: open.len() as u64,
        capacity: POOL.capacity,
        idle_closes: POOL.idle_closes.load(Ordering::Relaxed),
        cache_limit_bytes: open.iter().map(|member| member.cache_bytes.load(Ordering::Relaxed)).sum(),
        log_bytes: logs + POOL.kept_log_bytes.load(Ordering::Relaxed),
    }
}

/// The page cache of a metastore whose table sets no size.
pub(super) fn cache_share() -> u64 {
    ALL_CACHES / POOL.capacity
}

/// The right to have one metastore open.
pub(super) struct Permit {
    key: u64,
    member: Arc<Member>,
}

impl Permit {
    /// Makes room if there is none. Blocks.
    pub(super) fn acquire(metastore: Weak<Mutex<Metastore>>, log: PathBuf) -> Self {
        let key = POOL.clock.fetch_add(1, Ordering::Relaxed);
        let member = Arc::new(Member { metastore, log, used: AtomicU64::new(key), cache_bytes: AtomicU64::new(0) });
        loop {
            let mut open = POOL.open.lock();
            if (open.len() as u64) < POOL.capacity {
                open.insert(key, Arc::clone(&member));
                return Self { key, member };
            }
            let mut others: Vec<_> =
                open.values().map(|other| (other.used.load(Ordering::Relaxed), other.metastore.clone())).collect();
            // Closing one takes this lock.
            drop(open);
            others.sort_unstable_by_key(|(used, _)| *used);
            if others.iter().filter_map(|(_, other)| other.upgrade()).any(|other| close_if_idle(&other)) {
                POOL.idle_closes.fetch_add(1, Ordering::Relaxed);
            } else {
                POOL.closed.wait_for(&mut POOL.open.lock(), PAUSE);
            }
        }
    }

    /// The metastore is used now.
    pub(super) fn touch(&self) {
        self.member.used.store(POOL.clock.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    pub(super) fn count_cache(&self, bytes: u64) {
        self.member.cache_bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        POOL.open.lock().remove(&self.key);
        POOL.closed.notify_one();
    }
}

fn close_if_idle(metastore: &Mutex<Metastore>) -> bool {
    metastore.try_lock().is_some_and(|mut metastore| metastore.close_idle())
}

/// The log of a closed metastore, counted until this is dropped.
pub(super) struct KeptLog(u64);

impl KeptLog {
    /// `None` if a log of this size is to be written into its database.
    pub(super) fn admit(bytes: u64) -> Option<Self> {
        if !(1..=LONGEST_KEPT_LOG).contains(&bytes) {
            return None;
        }
        let before = POOL.kept_log_bytes.fetch_add(bytes, Ordering::Relaxed);
        let kept = Self(bytes);
        (before + bytes <= ALL_KEPT_LOGS).then_some(kept)
    }
}

impl Drop for KeptLog {
    fn drop(&mut self) {
        POOL.kept_log_bytes.fetch_sub(self.0, Ordering::Relaxed);
    }
}
