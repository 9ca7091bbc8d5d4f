//! When a query's turn in a reserved slot ends. Turns count CPU time, so that overload does not restart short queries.
use std::{fmt::Debug, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

/// The CPU time of the first turn. Each further one is four times as long.
const FIRST_TURN: Duration = Duration::from_millis(250);
/// How often the meter is read in the first turn.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// A query that waits for a source uses no CPU, so a turn also ends after so many times its length.
const MAX_STRETCH: u32 = 10;

/// Tells the CPU time that a statement has used on all nodes.
pub(crate) trait CpuMeter: Debug + Send + Sync {
    fn read(&self) -> BoxFuture<'_, Duration>;
}

/// Returns at the end of the turn that follows `earlier` ones.
pub(super) async fn pass(meter: Option<Arc<dyn CpuMeter>>, earlier: u32) {
    let length = FIRST_TURN * 4_u32.pow(earlier);
    let Some(meter) = meter else { return sleep(length * MAX_STRETCH).await };
    let used_up = async {
        let end = meter.read().await + length;
        loop {
            sleep(FIRST_PAUSE * 2_u32.pow(earlier)).await;
            if meter.read().await >= end {
                break;
            }
        }
    };
    let _ = timeout(length * MAX_STRETCH, used_up).await;
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// A query that gets so many percent of a core.
    #[derive(Debug)]
    struct Steady(Instant, u32);

    impl CpuMeter for Steady {
        fn read(&self) -> BoxFuture<'_, Duration> {
            Box::pin(std::future::ready(self.0.elapsed() * self.1 / 100))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_lasts_longer_with_less_cpu_but_not_for_ever() {
        for (percent, earlier, tenths) in [(400, 0, 1), (100, 0, 3), (30, 0, 9), (0, 0, 25), (110, 1, 10)] {
            let start = Instant::now();
            pass(Some(Arc::new(Steady(start, percent))), earlier).await;
            assert_eq!(start.elapsed().as_millis() / 100, tenths, "{percent} %");
        }
    }
}
