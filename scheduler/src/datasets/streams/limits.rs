//! When a stream is so far behind that it gives up its position.
use std::time::Duration;

use ancho_core::spec::DatasetSpec;
use tokio::time::Instant;

/// The time in which a value above its limit must fall.
const LOG_WINDOW: Duration = Duration::from_secs(10);
const LAG_WINDOW: Duration = Duration::from_secs(60);

pub(super) struct Limits {
    pub(super) max_lag: Duration,
    pub(super) max_log_bytes: u64,
    lag: Excess,
    log: Excess,
}

/// A value above its limit, and when it was seen.
#[derive(Default)]
struct Excess(Option<(u128, Instant)>);

impl Limits {
    pub(super) fn of(spec: &DatasetSpec) -> Self {
        Self { max_lag: spec.max_lag(), max_log_bytes: spec.max_log_bytes(), lag: Excess(None), log: Excess(None) }
    }

    /// Why to give up, if so. A stream that is catching up goes on, since a copy costs the source more.
    pub(super) fn check(&mut self, lag: Duration, log_bytes: u64, now: Instant) -> Option<String> {
        if self.log.lasts(log_bytes.into(), self.max_log_bytes.into(), LOG_WINDOW, now) {
            return Some(format!("the source kept {} MiB of log for it, above `changes_max_log_mb`", log_bytes >> 20));
        }
        let lasts = self.lag.lasts(lag.as_millis(), self.max_lag.as_millis(), LAG_WINDOW.min(self.max_lag), now);
        lasts.then(|| format!("it was {} s behind, above `changes_max_lag`", lag.as_secs()))
    }
}

impl Excess {
    fn lasts(&mut self, value: u128, limit: u128, window: Duration, now: Instant) -> bool {
        if value <= limit {
            self.0 = None;
            return false;
        }
        let (before, since) = *self.0.get_or_insert((value, now));
        if now.saturating_duration_since(since) < window {
            return false;
        }
        self.0 = Some((value, now));
        value >= before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_excess_that_does_not_fall_lasts() {
        let (mut excess, start) = (Excess::default(), Instant::now());
        for (second, value, lasts) in
            [(0, 9, false), (9, 9, false), (10, 8, false), (20, 8, true), (30, 5, false), (40, 9, false)]
        {
            assert_eq!(excess.lasts(value, 5, LOG_WINDOW, start + Duration::from_secs(second)), lasts, "{second}");
        }
    }
}
