//! A short wait between two groups, for the clients that were just answered.
//!
//! Without it, clients that send one insert after the other split into two groups that take turns, and each commit
//! serves half of them.
use std::time::Duration;

use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// The wait ends when no insert has arrived for this long.
const MAX_GAP: Duration = Duration::from_millis(2);
const MAX_WAIT: Duration = Duration::from_millis(10);

/// Waits while `is_incomplete` and inserts keep arriving, but no longer than the last write took: that is all it can save.
pub(super) async fn gather(arrived: &Notify, is_incomplete: impl Fn() -> bool, last_write: Duration) {
    let end = Instant::now() + last_write.min(MAX_WAIT);
    while is_incomplete() && Instant::now() < end {
        if timeout_at(end.min(Instant::now() + MAX_GAP), arrived.notified()).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The milliseconds until a group of `expected` is closed, if `coming` inserts arrive one per millisecond.
    async fn waited(expected: u32, coming: u32, last_write: u64) -> u128 {
        let (arrived, count, start) = (Notify::new(), Cell::new(0), Instant::now());
        let waiting = async {
            gather(&arrived, || count.get() < expected, Duration::from_millis(last_write)).await;
            start.elapsed().as_millis()
        };
        let arriving = async {
            for _ in 0..coming {
                tokio::time::sleep(Duration::from_millis(1)).await;
                count.set(count.get() + 1);
                arrived.notify_one();
            }
        };
        tokio::join!(waiting, arriving).0
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends_with_the_last_client_a_gap_or_a_limit() {
        assert_eq!(waited(0, 5, 50).await, 0);
        assert_eq!(waited(3, 5, 50).await, 3);
        assert_eq!(waited(9, 1, 50).await, 1 + MAX_GAP.as_millis());
        assert_eq!(waited(99, 99, 4).await, 4);
        assert_eq!(waited(99, 99, 50).await, MAX_WAIT.as_millis());
    }
}
