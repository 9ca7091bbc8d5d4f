//! Requests for memory that an operator can do without, although its reservation is not a spillable one.
//!
//! No other query is ended for them. The library's interface to a pool has no place to say so, hence the thread's flag.
//! A mark on the consumer would not do: a join that cannot spill makes both kinds of request on one reservation.
use std::cell::Cell;

use datafusion::execution::memory_pool::MemoryReservation;

thread_local! {
    static IS_ASKING: Cell<bool> = const { Cell::new(false) };
}

/// Whether the reservation has `bytes` now.
pub(crate) fn try_resize(reservation: &MemoryReservation, bytes: usize) -> bool {
    IS_ASKING.set(true);
    let is_granted = reservation.try_resize(bytes).is_ok();
    IS_ASKING.set(false);
    is_granted
}

/// For a pool: whether the request at hand is such a one.
pub(crate) fn is_asking() -> bool {
    IS_ASKING.get()
}
