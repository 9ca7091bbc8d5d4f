//! A short wait between two groups, for the clients that were just answered.
//!
//! Without it, clients that send one insert after the other split into two groups that take turns, and each commit
//! serves half of them.
use std::time::Duration;

use tokio::{
    sync::Notify,
    time::{Instant, timeout, timeout_at},
};

/// The wait ends when no insert has arrived for this long.
const MAX_GAP: Duration = Duration::from_millis(2);
const MAX_WAIT: Duration = Duration::from_millis(10);

/// Waits while the queue `is_empty`, which holds nobody up. If that time counted as a gap, the first client to return from a
/// longer round trip would get a commit of its own, and all others would wait for it.
pub(super) async fn await_first(arrived: &Notify, is_empty: impl Fn() -> bool) {
    let deadline = Instant::now() + MAX_WAIT;
    while is_empty() && timeout_at(deadline, arrived.notified()).await.is_ok() {}
}

/// Waits while `is_incomplete` and inserts keep arriving, but no longer than the last write took: that is all it can save.
pub(super) async fn gather(arrived: &Notify, is_incomplete: impl Fn() -> bool, last_write: Duration) {
    let start = Instant::now();
    while is_incomplete()
        && let Some(wait) = next_wait(start.elapsed(), last_write)
    {
        if timeout(wait, arrived.notified()).await.is_err() {
            return;
        }
    }
}

fn next_wait(waited: Duration, last_write: Duration) -> Option<Duration> {
    Some(last_write.min(MAX_WAIT).saturating_sub(waited).min(MAX_GAP)).filter(|wait| !wait.is_zero())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;

    const SLOW_WRITE: Duration = Duration::from_secs(3600);

    #[test]
    fn a_wait_is_bounded_by_the_gap_the_total_and_the_last_write() {
        let ms = Duration::from_millis;
        assert_eq!(next_wait(ms(0), SLOW_WRITE), Some(ms(2)));
        assert_eq!(next_wait(ms(9), SLOW_WRITE), Some(ms(1)));
        assert_eq!(next_wait(ms(10), SLOW_WRITE), None);
        assert_eq!(next_wait(ms(3), ms(4)), Some(ms(1)));
        assert_eq!(next_wait(ms(5), ms(4)), None);
    }

    #[tokio::test]
    async fn the_first_insert_is_awaited_beyond_a_gap_and_a_stale_signal() {
        let (arrived, start) = (Notify::new(), Instant::now());
        assert!(await_first(&arrived, || false).now_or_never().is_some());
        arrived.notify_one();
        await_first(&arrived, || true).await;
        assert!(start.elapsed() >= MAX_WAIT);
    }

    #[tokio::test]
    async fn a_complete_group_does_not_wait() {
        assert!(gather(&Notify::new(), || false, SLOW_WRITE).now_or_never().is_some());
        assert!(gather(&Notify::new(), || true, Duration::ZERO).now_or_never().is_some());
    }

    #[tokio::test]
    async fn the_wait_ends_although_the_group_stays_incomplete() {
        for keeps_arriving in [false, true] {
            let (arrived, checks) = (Notify::new(), Cell::new(0_u64));
            let is_incomplete = || {
                checks.set(checks.get() + 1);
                if keeps_arriving {
                    arrived.notify_one();
                }
                true
            };
            gather(&arrived, is_incomplete, SLOW_WRITE).await;
            assert!(keeps_arriving || checks.get() == 1);
        }
    }
}
