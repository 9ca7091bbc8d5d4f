//! What a dataset's spec says about the times of its refreshes.
use std::time::Duration;

use ancho_core::spec::{DatasetSpec, ReadyState, Schedule};
use chrono::DateTime;
use croner::Cron;

/// The settings that the refresh scheduler needs, read once from a spec.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    /// It stores rows that refreshes bring. Streamed, caching, disabled and unaccelerated datasets and mirrors do not.
    pub is_refreshed: bool,
    /// A start-up of the cluster refreshes it.
    pub on_startup: bool,
    pub(super) is_mirror: bool,
    pub(super) is_topic: bool,
    pub(super) loads_in_background: bool,
    pub(super) interval_ms: Option<u64>,
    pub(super) cron: Option<Cron>,
    pub(super) jitter_ms: u64,
    pub(super) max_retries: Option<u32>,
}

impl Policy {
    /// That of a spec.
    #[must_use]
    pub fn of(spec: &DatasetSpec) -> Self {
        let options = spec.refresh();
        let is_mirror = spec.source.is_published();
        let stores_rows = options.stores_rows();
        let is_disabled = spec.acceleration.refresh_mode == "disabled";
        let is_refreshed = stores_rows && !is_disabled && !spec.is_streamed() && !is_mirror;
        let (interval_ms, cron) = match options.schedule.as_ref().filter(|_| is_refreshed) {
            Some(Schedule::Interval(interval)) => (Some(millis(*interval)), None),
            Some(Schedule::Cron(expression)) => (None, expression.parse().ok()),
            None => (None, None),
        };
        // Files without a schedule are appended only on request, as in the first release.
        let catches_up =
            spec.appends() && !spec.follows_topic() && (options.schedule.is_some() || spec.source.remote().is_some());
        Self {
            is_refreshed,
            on_startup: is_refreshed && (options.always_on_startup || catches_up),
            is_mirror,
            is_topic: spec.is_topic(),
            loads_in_background: is_refreshed && options.ready_state != ReadyState::OnLoad,
            interval_ms,
            cron,
            jitter_ms: millis(options.jitter),
            max_retries: options.max_retries,
        }
    }

    /// Whether it has an interval or a cron expression.
    #[must_use]
    pub fn is_scheduled(&self) -> bool {
        self.interval_ms.is_some() || self.cron.is_some()
    }

    /// The first scheduled time after `from_ms`: as it is announced, and with all its jitter.
    pub(super) fn after(&self, from_ms: u64, random: u32) -> Option<(u64, u64)> {
        if let Some(interval) = self.interval_ms {
            let jitter = self.jitter_ms.min(interval);
            let pause = (interval - jitter).saturating_add(share(jitter.saturating_mul(2), random));
            let at = from_ms.saturating_add(pause.max(1));
            return Some((at, at));
        }
        // Whole seconds, since cron times have no fraction.
        let from = DateTime::from_timestamp(i64::try_from(from_ms / 1000).ok()?, 0)?;
        let next = self.cron.as_ref()?.find_next_occurrence(&from, false).ok()?;
        let at = u64::try_from(next.timestamp_millis()).ok()?;
        Some((at, at.saturating_add(self.delay(random))))
    }

    /// Between none and all of the jitter.
    pub(super) fn delay(&self, random: u32) -> u64 {
        share(self.jitter_ms, random)
    }
}

fn share(whole: u64, random: u32) -> u64 {
    u64::try_from(u128::from(whole) * u128::from(random) / u128::from(u32::MAX)).unwrap_or(whole)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
