//! How much of a data file was read lately. Eviction and moves go by it.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A read counts half as much after this time.
const HALF_LIFE: Duration = Duration::from_secs(300);

/// Bytes that scans took, from any cache or medium, and when the last one did.
#[derive(Debug, Default)]
pub(crate) struct Heat(Mutex<Option<(f64, Instant)>>);

impl Heat {
    pub(crate) fn add(&self, bytes: u64) {
        let (mut heat, now) = (self.0.lock(), Instant::now());
        let before = heat.map_or(0.0, |(bytes, at)| decayed(bytes, now.saturating_duration_since(at)));
        *heat = Some((before + bytes as f64, now));
    }

    pub(crate) fn bytes(&self) -> f64 {
        self.0.lock().map_or(0.0, |(bytes, at)| decayed(bytes, at.elapsed()))
    }

    /// Whether it was read within two half-lives.
    pub(crate) fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|(_, at)| at.elapsed() < 2 * HALF_LIFE)
    }
}

/// What a read of so many bytes counts at this age.
pub(crate) fn decayed(bytes: f64, age: Duration) -> f64 {
    bytes * 0.5_f64.powf(age.div_duration_f64(HALF_LIFE))
}
