//! Decides when an executor that is below its limit retains too many freed pages for what it has needed lately.

/// Ticks for which a peak counts at least: 30 s.
const WINDOW_TICKS: u32 = 300;
/// Resident memory may exceed the need by this much, for code and small blocks.
const SPARE_BYTES: u64 = 128 << 20;
/// The pause after a purge has a tick for so many bytes, so that faulting them in again takes little of a core.
const BYTES_PER_TICK: u64 = 2 << 20;

/// See the module. Time is in the watcher's ticks.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// What was resident besides buffers after the last purge.
    other_bytes: u64,
    /// The most bytes of buffers in this window and in the one before.
    peaks: [u64; 2],
    /// How far they fell below that peak, at most. Only buffers that come and go leave gaps: those of a cache do not.
    falls: [u64; 2],
    ticks: u32,
    pause: u64,
}

impl Retention {
    /// Takes a tick, the most bytes of buffers since the last, and those of now. True if freed pages should be purged.
    pub(super) fn is_exceeded(&mut self, resident: u64, peak: u64, buffers: u64) -> bool {
        self.ticks = (self.ticks + 1) % WINDOW_TICKS;
        let is_new_window = self.ticks == 0;
        let peak = recent_maximum(&mut self.peaks, peak, is_new_window);
        let fall = recent_maximum(&mut self.falls, peak.saturating_sub(buffers), is_new_window).min(peak);
        self.pause = self.pause.saturating_sub(1);
        self.pause == 0 && resident > self.other_bytes + peak + fall / 2 + SPARE_BYTES
    }

    /// Takes the resident bytes before and after a purge, and the bytes of buffers then.
    pub(super) fn purged(&mut self, before: u64, after: u64, buffers: u64) {
        self.other_bytes = after.saturating_sub(buffers);
        self.pause = before.saturating_sub(after) / BYTES_PER_TICK;
    }
}

/// Adds a value to the maxima of this window and the one before, and returns the larger.
fn recent_maximum(maxima: &mut [u64; 2], value: u64, is_new_window: bool) -> u64 {
    let [current, former] = *maxima;
    *maxima = if is_new_window { [value, current] } else { [current.max(value), former] };
    maxima[0].max(maxima[1])
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The first tick with a purge, while memory stays as it is.
    fn first_purge(retention: &mut Retention, resident_mib: u64, buffer_mib: u64) -> Option<u32> {
        (1..=2000).find(|_| retention.is_exceeded(resident_mib * MIB, buffer_mib * MIB, buffer_mib * MIB))
    }

    #[test]
    fn freed_pages_stay_for_a_recent_peak() {
        let mut retention = Retention::default();
        assert!(!retention.is_exceeded(1628 * MIB, 1000 * MIB, 0) && retention.is_exceeded(1629 * MIB, 0, 0));
        assert_eq!(first_purge(&mut retention, 1200, 100), Some(2 * WINDOW_TICKS - 2));
    }

    #[test]
    fn buffers_that_stay_earn_no_spare_pages() {
        let mut retention = Retention::default();
        for cached in (0..=800).step_by(100) {
            assert!(!retention.is_exceeded((cached + 128) * MIB, cached * MIB, cached * MIB));
        }
        assert!(!retention.is_exceeded(1228 * MIB, 1000 * MIB, 800 * MIB));
        assert!(retention.is_exceeded(1229 * MIB, 800 * MIB, 800 * MIB));
    }

    #[test]
    fn a_purge_is_paid_for_and_what_it_leaves_causes_no_other() {
        let mut retention = Retention::default();
        retention.purged(1500 * MIB, 900 * MIB, 100 * MIB);
        assert_eq!(first_purge(&mut retention, 1500, 100), Some(300));
        assert_eq!(first_purge(&mut retention, 1000, 100), None);
    }
}
