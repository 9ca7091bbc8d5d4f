//! Decides when freed memory returns to the system: late, since a page fault costs more than filling the page, but before an
//! executor outgrows its limit, or far outgrows its need.
use std::{
    ffi::{c_int, c_long},
    sync::{
        Mutex,
        atomic::{AtomicU8, AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use ancho_core::{heap, machine::resident_bytes};

use super::{
    pool::{POOL, SMALLEST},
    retention::Retention,
};

const PURGE_DELAY: c_int = libmimalloc_sys::mi_option_purge_delay;
/// With these options, the delay alone decides when freed pages return to the system.
const PURGE_OPTIONS: [(c_int, c_long); 4] = [
    // The delay is multiplied by this.
    (libmimalloc_sys::mi_option_arena_purge_mult, 1),
    // Blocks from this size would be purged at once.
    (libmimalloc_sys::mi_option_arena_purge_immediate_size, c_long::MAX),
    // A large block that grows would get a mapping of its own, which ends when it is freed.
    (libmimalloc_sys::mi_option_remap_threshold, 0),
    // With 2, only whole huge pages are purged.
    (libmimalloc_sys::mi_option_allow_thp, 1),
];
const PURGE_DELAY_MS: c_long = 5000;
/// The delay of a process whose resident memory is watched.
const WATCHED_DELAY_MS: c_long = 30_000;
/// The delay where memory is tight: long enough for the buffers of a stream to be used again.
const TIGHT_DELAY_MS: c_long = 1000;
/// Below this `--memory`, shared and huge pages would soon outweigh the used ones.
pub(super) const SMALL_MEMORY: u64 = 512 << 20;
/// Resident memory may exceed the limit by this much before a purge. The program's code is part of it.
const SLACK: u64 = 64 << 20;
/// Resident memory is read after this many bytes of new buffers, and by time for the sake of small blocks.
const CHECK_BYTES: usize = 32 << 20;
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// The pool of a watched process keeps this much for each core. The rest gives way to new buffers …
const RESERVE_PER_CORE: usize = 16 << 20;
/// … and at each timed check, this part of the pool is freed.
const DECAY_SHARE: usize = 64;

/// The limit of a watched process. It is locked during a check.
static LIMIT: Mutex<Option<u64>> = Mutex::new(None);
static UNCHECKED_BYTES: AtomicUsize = AtomicUsize::new(0);
static PRESSURE: AtomicU8 = AtomicU8::new(Pressure::Low as u8);

/// How close to its limit a process is after a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pressure {
    Low,
    /// Buffers get pages of their own, none of them huge.
    Tight,
    /// Freed pages also return to the system at once.
    Full,
}

impl Pressure {
    #[inline]
    fn current() -> Self {
        match PRESSURE.load(Relaxed) {
            0 => Self::Low,
            1 => Self::Tight,
            _ => Self::Full,
        }
    }

    /// Each level ends below where it begins, so that it does not switch back and forth.
    fn next(self, resident: u64, limit: u64) -> Self {
        let full = if self == Self::Full { limit / 16 * 15 } else { limit };
        let tight = if self == Self::Low { limit / 8 * 7 } else { limit / 4 * 3 };
        if resident > full {
            Self::Full
        } else if resident > tight {
            Self::Tight
        } else {
            Self::Low
        }
    }

    fn apply(self) {
        let delay = match self {
            Self::Low => WATCHED_DELAY_MS,
            Self::Tight => TIGHT_DELAY_MS,
            Self::Full => 0,
        };
        mi_option_set_default(PURGE_DELAY, delay);
        PRESSURE.store(self as u8, Relaxed);
        // One used byte keeps a huge page resident. A kernel that refuses has none.
        #[cfg(target_os = "linux")]
        let _ = nix::sys::prctl::set_thp_disable(self != Self::Low);
    }
}

// SAFETY: the signatures are those of mimalloc.h, and the functions check the option's number.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_option_set_default(option: c_int, value: c_long);
    safe fn mi_option_get(option: c_int) -> c_long;
}

/// Keeps freed pages for longer, unless the environment sets the delay. Call it before threads start.
pub(crate) fn configure() {
    POOL.set_capacity(8 << 20);
    heap::count_with(|| {
        let idle = POOL.idle_bytes();
        heap::Buffers { used: POOL.held_bytes().saturating_sub(idle), idle }
    });
    mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
    for (option, value) in PURGE_OPTIONS {
        mi_option_set_default(option, value);
    }
}

/// Keeps an executor's freed pages from counting much beyond `memory`. Call it after [`configure`], before threads start.
pub(crate) fn fit(memory: u64) {
    POOL.set_capacity((memory / 32).clamp(16 << 20, 256 << 20) as usize);
    if memory < SMALL_MEMORY {
        return Pressure::Full.apply();
    }
    let (Some(_), Ok(mut limit)) = (resident_bytes(), LIMIT.lock()) else { return };
    *limit = Some(memory);
    mi_option_set_default(PURGE_DELAY, WATCHED_DELAY_MS);
    POOL.set_reserve(RESERVE_PER_CORE * thread::available_parallelism().map_or(1, usize::from));
    let watch = || {
        let mut retention = Retention::default();
        loop {
            thread::sleep(CHECK_EVERY);
            if let Some(resident) = check(0) {
                POOL.give_way(POOL.idle_bytes() / DECAY_SHARE);
                if retention.is_exceeded(resident, POOL.take_peak() as u64, POOL.held_bytes() as u64) {
                    mi_collect(true);
                    retention.purged(resident, resident_bytes().unwrap_or(resident), POOL.held_bytes() as u64);
                }
            }
            // mimalloc purges only when it is called, which an idle process does not do.
            mi_collect(false);
        }
    };
    // Without the thread the executor works as well, only with more memory.
    let _ = thread::Builder::new().name("ancho-allocator".into()).spawn(watch);
}

/// Frees a block whose pages stay resident until they have been used again, unless memory is tight.
pub(super) fn free_without_purge(block: Vec<u8>) {
    // No check may change the delay meanwhile.
    let (_limit, delay) = (LIMIT.lock(), purge_delay());
    if !is_tight() {
        mi_option_set_default(PURGE_DELAY, -1);
        drop(block);
        mi_option_set_default(PURGE_DELAY, delay);
    }
}

/// Whether the pages of a buffer that the pool does not keep must be able to return to the system.
#[inline]
pub(super) fn is_tight() -> bool {
    Pressure::current() != Pressure::Low
}

/// Precedes a request to mimalloc.
#[inline]
pub(super) fn make_room(bytes: usize) {
    if bytes < SMALLEST {
        return;
    }
    // Where memory is tight, the pages would soon go to the system instead.
    if !is_tight() {
        POOL.give_way(bytes);
    }
    if UNCHECKED_BYTES.fetch_add(bytes, Relaxed).saturating_add(bytes) >= CHECK_BYTES {
        UNCHECKED_BYTES.store(0, Relaxed);
        check(bytes as u64);
    }
}

/// Returns the resident bytes, if they are known to leave room.
#[cold]
fn check(wanted: u64) -> Option<u64> {
    // The lock also keeps the allocations of a check from starting another.
    let guard = LIMIT.try_lock().ok()?;
    let limit = (*guard)?;
    let (pressure, mut resident) = (Pressure::current(), resident_bytes().unwrap_or(0));
    if pressure != Pressure::Full {
        if resident.saturating_add(wanted) > limit.saturating_add(SLACK) {
            POOL.clear();
            mi_collect(true);
            resident = resident_bytes().unwrap_or(0);
        } else if pressure == Pressure::Low {
            return Some(resident);
        } else {
            // Freed pages are part of it, so it cannot show that memory is full.
            resident = resident.min(limit / 8 * 7);
        }
    }
    let next = pressure.next(resident, limit);
    if next != pressure {
        next.apply();
    }
    None
}

pub(super) fn purge_delay() -> c_long {
    mi_option_get(PURGE_DELAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_tight_from_seven_eighths_and_full_from_the_limit() {
        use Pressure::{Full, Low, Tight};
        for (before, resident, after) in [
            (Low, 690, Low),
            (Low, 710, Tight),
            (Low, 810, Full),
            (Tight, 590, Low),
            (Tight, 610, Tight),
            (Tight, 790, Tight),
            (Tight, 810, Full),
            (Full, 590, Low),
            (Full, 740, Tight),
            (Full, 760, Full),
        ] {
            assert_eq!(before.next(resident, 800), after, "{before:?} at {resident}");
        }
        assert_eq!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20), cfg!(target_os = "linux"));
    }
}
