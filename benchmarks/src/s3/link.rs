//! The network between a cluster and its store: a delay for each request, and a bandwidth that all clients share.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

/// Bytes are sent in pieces of this size, so that a small request does not wait for a whole large one.
pub(super) const PIECE: usize = 64 << 10;
/// So much of the time that a link was idle is made up for, since timers wake late.
const BURST: Duration = Duration::from_millis(10);

/// What a store's network is like.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Link {
    /// Added to each request.
    pub latency: Duration,
    /// In each direction.
    pub bytes_per_second: f64,
}

/// One direction of a link: a token bucket.
#[derive(Debug)]
pub(super) struct Lane {
    bytes_per_second: f64,
    /// When all that was handed to it has passed.
    free_at: Mutex<Instant>,
}

impl Lane {
    pub(super) fn new(link: Link) -> Self {
        Self { bytes_per_second: link.bytes_per_second, free_at: Mutex::new(Instant::now()) }
    }

    /// Waits until so many bytes have passed.
    pub(super) async fn pass(&self, mut bytes: usize) {
        while bytes > 0 {
            let piece = bytes.min(PIECE);
            sleep_until(self.reserve(piece)).await;
            bytes -= piece;
        }
    }

    fn reserve(&self, bytes: usize) -> Instant {
        let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
        let start = Instant::now().checked_sub(BURST).map_or(*free_at, |earliest| earliest.max(*free_at));
        *free_at = start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        *free_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn clients_share_the_bandwidth_and_idle_time_is_not_saved_up() {
        let lane = Lane::new(Link { latency: Duration::ZERO, bytes_per_second: 50e6 });
        tokio::time::sleep(Duration::from_secs(60)).await;
        let start = Instant::now();
        let ms_of = async |bytes| {
            lane.pass(bytes).await;
            start.elapsed().as_millis()
        };
        let (first, second, small) = tokio::join!(ms_of(25_000_000), ms_of(25_000_000), ms_of(100));
        assert!([first, second].iter().all(|ms| (975..=1000).contains(ms)) && small <= 3, "{first} {second} {small}");
    }
}
