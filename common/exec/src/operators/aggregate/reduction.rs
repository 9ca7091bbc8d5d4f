//! Decides whether a partial aggregate's table is worth keeping, and whether grouping before a shuffle or a spill is worth it.
//!
//! A table pays if new groups get rarer as it grows. If they do not, only frequent or adjacent keys repeat, and a small
//! table in the processor's cache finds those as well. Samples grow with the input, so that a long input with many groups
//! is grouped in the end.
//!
//! A table that fills the memory is also judged by its bytes: few groups save nothing if their states hold all values.

/// New groups are getting rarer if their rate falls below this part of the earlier one.
const DECLINE: f64 = 0.96;

/// With more groups for each row, grouping costs more than it saves the shuffle and the final aggregate.
const MAX_RATIO: f64 = 0.7;

/// A table is first judged after the rows before it, divided by this.
const SAMPLE_SHARE: usize = 8;

/// Passing rows through lasts until the input is this many times as long.
const SKIP_FACTOR: usize = 4;

/// More streams than this share the rows of their first samples.
const FULL_SAMPLES: usize = 4;
const MIN_SAMPLE: usize = 16_384;

/// The rows after which each of so many streams first judges its table. A short stream must not be all sample.
pub(super) fn first_sample(rows: usize, streams: usize) -> usize {
    (rows.saturating_mul(FULL_SAMPLES) / streams.max(1)).max(MIN_SAMPLE).min(rows)
}

pub(super) struct Reduction {
    min_rows: usize,
    /// Of groups to rows.
    max_ratio: f64,
    /// All input so far.
    rows: usize,
    /// The input before the current table. It is ahead of `rows` while they pass through.
    start: usize,
    /// The table's rows and groups when it was last sampled.
    sample: Option<(usize, usize)>,
    /// The rows of a full table that had few enough groups, and the bytes of its output so far.
    emitted: Option<(usize, usize)>,
}

impl Reduction {
    pub(super) fn new(min_rows: usize, max_ratio: f64) -> Self {
        Self { min_rows, max_ratio: max_ratio.min(MAX_RATIO), rows: 0, start: 0, sample: None, emitted: None }
    }

    /// For an aggregate whose tables end only when they are full.
    pub(super) fn of_spills() -> Self {
        Self::new(0, MAX_RATIO)
    }

    /// Counts a batch, and returns whether it passes through.
    pub(super) fn skips(&mut self, rows: usize) -> bool {
        let skips = self.rows < self.start;
        self.rows += rows;
        if skips {
            self.start = self.start.max(self.rows);
        }
        skips
    }

    pub(super) fn has_seen_rows(&self) -> bool {
        self.rows > 0
    }

    /// After the batch was added: whether the table is emitted now.
    pub(super) fn ends_table(&mut self, groups: usize, is_full: bool) -> bool {
        let rows = self.rows - self.start;
        if !is_full && !self.grows_steadily(rows, groups) {
            return false;
        }
        let is_judged = self.rows >= self.min_rows;
        let is_poor = is_judged && groups as f64 > self.max_ratio * rows as f64;
        self.start = if is_poor { self.rows.saturating_mul(SKIP_FACTOR) } else { self.rows };
        self.sample = None;
        self.emitted = (is_full && is_judged && !is_poor).then_some((rows, 0));
        true
    }

    /// Whether the last table is yet to be judged by [`Self::weigh`].
    pub(super) fn is_weighing(&self) -> bool {
        self.emitted.is_some()
    }

    pub(super) fn count_output(&mut self, bytes: impl FnOnce() -> usize) {
        if let Some((_, total)) = &mut self.emitted {
            *total += bytes();
        }
    }

    /// Once the table is emitted: compares it with its rows, each of which would have passed through in `row_bytes`.
    pub(super) fn weigh(&mut self, row_bytes: f64) {
        if self.emitted.take().is_some_and(|(rows, bytes)| bytes as f64 > self.max_ratio * row_bytes * rows as f64) {
            self.start = self.rows.saturating_mul(SKIP_FACTOR);
        }
    }

    /// Samples the table each time that its rows have doubled.
    fn grows_steadily(&mut self, rows: usize, groups: usize) -> bool {
        let first = self.min_rows.max(self.start / SAMPLE_SHARE) / 2;
        if rows < self.sample.map_or(first, |(sampled, _)| 2 * sampled) {
            return false;
        }
        let Some((old_rows, old_groups)) = self.sample.replace((rows, groups)) else { return false };
        let rate = groups.saturating_sub(old_groups) as f64 / (rows - old_rows) as f64;
        groups >= self.min_rows / 4 && rate >= DECLINE * old_groups as f64 / old_rows as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shares of 20 million rows that are skipped and that are output, and the largest table.
    fn simulate(groups_after: fn(f64) -> f64) -> (f64, f64, f64) {
        let mut reduction = Reduction::new(100_000, 0.8);
        let (mut rows, mut skipped, mut emitted, mut largest) = (0.0, 0.0, 0.0, 0.0_f64);
        for _ in 0..2000 {
            if reduction.skips(10_000) {
                skipped += 1e4;
                continue;
            }
            rows += 1e4;
            largest = largest.max(groups_after(rows));
            if reduction.ends_table(groups_after(rows) as usize, false) {
                emitted += groups_after(std::mem::take(&mut rows));
            }
        }
        (skipped / 2e7, (skipped + emitted + groups_after(rows)) / 2e7, largest)
    }

    #[test]
    fn many_short_streams_of_unique_keys_pass_most_rows_through() {
        let skipped = |streams: usize| {
            let mut reduction = Reduction::new(first_sample(100_000, streams), 0.8);
            let last = (1..=80).find(|batch| !reduction.skips(1000) && reduction.ends_table(batch * 1000, false));
            (last.unwrap_or(80)..80).filter(|_| reduction.skips(1000)).count()
        };
        assert_eq!([skipped(4), skipped(16), skipped(256)], [0, 54, 54]);
    }

    #[test]
    fn a_full_table_must_have_fewer_groups_and_fewer_bytes_than_its_rows() {
        for (groups, bytes, skipped) in [(900, 0, 3), (10, 190_000, 3), (10, 2000, 0)] {
            let mut reduction = Reduction::of_spills();
            assert!(!reduction.skips(1000) && reduction.ends_table(groups, true));
            reduction.count_output(|| bytes);
            reduction.weigh(200.0);
            assert!(!reduction.is_weighing());
            assert_eq!((0..5).filter(|_| reduction.skips(1000)).count(), skipped, "{groups} groups");
        }
    }

    #[test]
    fn a_table_is_kept_only_while_it_pays() {
        let unique = simulate(|rows| rows);
        assert!(unique.0 > 0.9, "{unique:?}");
        let clustered = simulate(|rows| rows / 4.0);
        assert!(clustered.0 == 0.0 && clustered.2 < 7e5, "{clustered:?}");
        let uniform = simulate(|rows| 3e5 * (1.0 - (-rows / 3e5).exp()));
        assert!(uniform.0 == 0.0 && uniform.1 < 0.016, "{uniform:?}");
        let many = simulate(|rows| 1.5e6 * (1.0 - (-rows / 1.5e6).exp()));
        assert!(many.1 < 0.2, "{many:?}");
    }
}
