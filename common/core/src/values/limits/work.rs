//! The time and bytes that the operator being polled on this thread has spent, from which it sizes its next slice.
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// Time that a join should take for one slice.
pub const SLICE: Duration = Duration::from_millis(20);

thread_local! {
    /// The work of the innermost paced stream that is being polled on this thread.
    pub static WORK: Cell<Option<Work>> = const { Cell::new(None) };
}

/// Time spent inside a stream: before this poll, and since its start.
#[derive(Debug, Clone, Copy)]
pub struct Work {
    pub before: Duration,
    pub since: Instant,
    /// Bytes of values that functions have computed in this poll.
    pub computed: u64,
    /// What all computed values so far count as.
    pub charged: Duration,
}

/// What a stream has cost so far.
#[derive(Debug, Clone, Copy)]
pub struct Spent {
    /// Time spent inside the stream.
    pub worked: Duration,
    /// Time charged for computed values.
    pub charged: Duration,
}

impl Work {
    /// Time since the poll began.
    pub fn turn() -> Option<Duration> {
        WORK.get().map(|work| work.since.elapsed())
    }

    /// The cost of all polls, including this one.
    pub fn so_far() -> Option<Spent> {
        WORK.get().map(|work| Spent { worked: work.before + work.since.elapsed(), charged: work.charged })
    }
}

/// Reports computed values. They count as so many times [`SLICE`], so that the next slice has fewer rows.
pub(crate) fn charge(bytes: u64, slices: f64) {
    let charged =
        |work: Work| Work { charged: work.charged + SLICE.mul_f64(slices), computed: work.computed + bytes, ..work };
    WORK.set(WORK.get().map(charged));
}
