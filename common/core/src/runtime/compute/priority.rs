//! Lets short calls on the network threads have the CPU before queries, and short queries before long ones.
//!
//! Compute threads have a higher nice value. That alone gives a waking thread its share, but Linux may first let the
//! running one finish its time slice, which takes milliseconds. So while short calls come, operators also [`give_way`],
//! and so do those of long queries while short queries come.
use std::{
    cell::Cell,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use rustix::process::{getpid, getpriority_process, setpriority_process};

use super::pool::Pool;

/// What is added to the nice value of compute threads: each gets a sixth of the CPU time of a busy network thread.
pub(super) const NICE: i32 = 8;
/// For how many microseconds after a short call more are expected.
const EXPECT_MICROS: u64 = 20_000;
/// How many microseconds a thread then computes before it gives way.
const RUN_MICROS: u64 = 300;
/// A long query that was away for longer then computes for this fraction of that time, so that it ends under any load.
const RUN_DIVISOR: u64 = 8;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
/// Until when short calls are expected, in microseconds since [`START`]; 0 if none are.
static EXPECTED_UNTIL: AtomicU64 = AtomicU64::new(0);
/// The same for short queries.
static QUERIES_UNTIL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static GAVE_WAY_AT: Cell<u64> = const { Cell::new(0) };
    /// For how many microseconds it was away then.
    static AWAY: Cell<u64> = const { Cell::new(0) };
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

/// A short query runs.
pub(super) fn expect_short_queries() {
    let until = now() + EXPECT_MICROS;
    // Seldom written, since all cores read it.
    if QUERIES_UNTIL.load(Ordering::Relaxed) + EXPECT_MICROS / 4 < until {
        QUERIES_UNTIL.store(until, Ordering::Relaxed);
    }
}

pub(super) fn short_queries_expected() -> bool {
    is_expected(&QUERIES_UNTIL)
}

/// Offers the CPU to other threads, if shorter work is expected. Otherwise it costs a few loads. Call it between batches.
pub fn give_way() {
    let run = if is_expected(&EXPECTED_UNTIL) {
        RUN_MICROS
    } else if Pool::current().is_some() && short_queries_expected() {
        RUN_MICROS.max(AWAY.get() / RUN_DIVISOR)
    } else {
        return;
    };
    let at = now();
    if at >= GAVE_WAY_AT.get() + run {
        std::thread::yield_now();
        let back = now();
        GAVE_WAY_AT.set(back);
        AWAY.set(back - at);
    }
}

fn is_expected(deadline: &AtomicU64) -> bool {
    let until = deadline.load(Ordering::Relaxed);
    if until != 0 && now() > until {
        // It fails if more has come.
        let _ = deadline.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed);
        return false;
    }
    until != 0
}

fn now() -> u64 {
    START.elapsed().as_micros() as u64
}
