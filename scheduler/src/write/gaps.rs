//! When new transactions and ingests wait, so that a swap finds a moment without any. Pure.
use std::time::Duration;

/// With the hold that follows, a transaction waits less than 2 s.
const GAP_MS: u64 = 700;
const MIN_PERIOD_MS: u64 = 2048;
/// A swap that an idle transaction has delayed still gets its gap soon.
const MAX_PERIOD_MS: u64 = 32_768;

/// The gaps that one scheduler leaves for one swap. Times are milliseconds since the epoch.
#[derive(Debug)]
pub(super) struct Gaps {
    since_ms: u64,
    opened_ms: u64,
}

impl Gaps {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, opened_ms: 0 }
    }

    /// How long a transaction waits that starts now.
    ///
    /// The first one in each period of the clock opens a gap, so those of busy schedulers coincide. The periods grow, so a
    /// swap that lingers costs little.
    pub(super) fn wait_at(&mut self, now_ms: u64) -> Duration {
        let period = (now_ms.saturating_sub(self.since_ms) / 4).clamp(MIN_PERIOD_MS, MAX_PERIOD_MS).next_power_of_two();
        if now_ms / period != self.opened_ms / period {
            self.opened_ms = now_ms;
        }
        Duration::from_millis(GAP_MS.saturating_sub(now_ms.abs_diff(self.opened_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lingering_swap_delays_few_transactions() {
        let start = 1 << 40;
        let mut gaps = Gaps::new(start);
        let delayed = (0..4800).filter(|step| !gaps.wait_at(start + step * 100).is_zero()).count();
        assert!((70..200).contains(&delayed), "{delayed}");
    }
}
