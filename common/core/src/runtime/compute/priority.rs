//! Lets short calls on the network threads have the CPU before queries.
//!
//! Compute threads have a higher nice value. That alone gives a waking thread its share, but Linux may first let the
//! running one finish its time slice, which takes milliseconds. So while short calls come, operators also [`give_way`].
use std::{
    cell::Cell,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use rustix::process::{getpid, getpriority_process, setpriority_process};

/// What is added to the nice value of compute threads: each gets a sixth of the CPU time of a busy network thread.
pub(super) const NICE: i32 = 8;
/// For how many microseconds after a short call more are expected.
const EXPECT_MICROS: u64 = 20_000;
/// How many microseconds a thread then computes before it gives way.
const RUN_MICROS: u64 = 300;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
/// Until when short calls are expected, in microseconds since [`START`]; 0 if none are.
static EXPECTED_UNTIL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static GAVE_WAY_AT: Cell<u64> = const { Cell::new(0) };
}

/// Sets this thread's nice value so far above that of the process. Not above its own, which it inherited from whichever
/// thread started it. Only Linux has a value per thread.
pub(super) fn lower(by: i32) {
    if cfg!(target_os = "linux")
        && let Err(error) = getpriority_process(Some(getpid())).and_then(|own| setpriority_process(None, own + by))
    {
        tracing::debug!(%error, "a thread keeps its priority");
    }
}

/// A call has come whose latency counts in microseconds.
pub fn expect_short_calls() {
    EXPECTED_UNTIL.store(now() + EXPECT_MICROS, Ordering::Relaxed);
}

/// Offers the CPU to other threads, if short calls are expected. Otherwise it costs one load. Call it between batches.
pub fn give_way() {
    let until = EXPECTED_UNTIL.load(Ordering::Relaxed);
    if until == 0 {
        return;
    }
    let at = now();
    if at > until {
        // It fails if another call has come.
        let _ = EXPECTED_UNTIL.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed);
    } else if at >= GAVE_WAY_AT.get() + RUN_MICROS {
        std::thread::yield_now();
        GAVE_WAY_AT.set(now());
    }
}

fn now() -> u64 {
    START.elapsed().as_micros() as u64
}
