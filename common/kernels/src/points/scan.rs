//! Searches one or more indexes for each row of a batch, in steps of bounded work.
use std::{
    hint::select_unpredictable,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use super::{Bounds, FAN_BITS, Points};

/// Positions and boxes that a step may visit for each pair that it may return.
const VISITS_PER_PAIR: usize = 64;

/// Binary searches that advance together, so that their cache misses overlap.
const LANES: usize = 32;

/// Rows of the index, and the rows of the batch that found them.
#[derive(Debug, Default)]
pub struct Pairs {
    pub build: Vec<u32>,
    pub probe: Vec<u32>,
}

impl Pairs {
    fn with_capacity(pairs: usize) -> Self {
        Self { build: Vec::with_capacity(pairs), probe: Vec::with_capacity(pairs) }
    }

    /// Gives the newest rows of the index their row of the batch.
    fn assign(&mut self, row: usize) {
        self.probe.resize(self.build.len(), row as u32);
    }
}

/// Of the positions from `start` to `end`, those before `next` are still to be searched.
#[derive(Clone, Copy, Default)]
struct Window {
    start: u32,
    next: u32,
    end: u32,
}

struct Query<'a> {
    points: &'a Points,
    windows: Vec<Window>,
    ranges: Vec<Bounds>,
}

impl Query<'_> {
    fn ranges(&self, row: usize) -> &[Bounds] {
        let dimensions = self.points.columns.len();
        &self.ranges[row * dimensions..][..dimensions]
    }

    fn finds(&self, row: usize, built: u32) -> bool {
        let (position, window) = (self.points.positions[built as usize], self.windows[row]);
        (window.start..window.end).contains(&position) && self.points.is_within(position as usize, self.ranges(row))
    }

    /// Ends each window after the last position whose first coordinate is not too great.
    fn narrow(&mut self) {
        let (keys, dimensions) = (self.points.columns[0].as_slice(), self.points.columns.len());
        for (windows, ranges) in self.windows.chunks_mut(LANES).zip(self.ranges.chunks(LANES * dimensions)) {
            let mut lanes = [(0_u32, 0_u32, 0_i64); LANES];
            for ((lane, window), range) in lanes.iter_mut().zip(&*windows).zip(ranges.iter().step_by(dimensions)) {
                *lane = (window.start, window.end - window.start, range[1]);
            }
            let mut longest = lanes.iter().map(|(_, size, _)| *size).max().unwrap_or(0);
            while longest > 1 {
                for (base, size, high) in &mut lanes {
                    let middle = *base + *size / 2;
                    *base = select_unpredictable(keys[middle as usize] <= *high, middle, *base);
                    *size -= *size / 2;
                }
                longest -= longest / 2;
            }
            for (window, (base, size, high)) in windows.iter_mut().zip(lanes) {
                window.next = base + u32::from(size > 0 && keys[base as usize] <= high);
            }
        }
    }

    /// Hands positions to `take` while that returns true and `visits` are left. Returns whether the row is done.
    #[inline(always)]
    fn search(&mut self, row: usize, visits: &mut usize, mut take: impl FnMut(usize) -> bool) -> bool {
        let (points, ranges) = (self.points, self.ranges(row));
        let (start, mut next) = (self.windows[row].start as usize, self.windows[row].next as usize);
        while next > start && *visits > 0 {
            *visits -= 1;
            if (points.is_sorted && points.columns[0][next - 1] < ranges[0][0])
                || points.reach.get(next - 1).is_some_and(|reach| *reach < ranges[1][0])
            {
                next = start;
                break;
            }
            // The largest box that ends here and can be skipped.
            let mut height = (next.trailing_zeros() as usize / FAN_BITS).min(points.levels.len());
            while height > 0 && points.touches(height - 1, (next >> (FAN_BITS * height)) - 1, ranges) {
                height -= 1;
            }
            next -= 1 << (FAN_BITS * height);
            if height == 0 && points.is_within(next, ranges) && !take(next) {
                break;
            }
        }
        self.windows[row].next = next as u32;
        next <= start
    }

    /// Appends rows until there are `limit`, if the whole window is known to be in range.
    fn copy_window(&mut self, row: usize, limit: usize, found: &mut Vec<u32>) {
        let (start, next) = (self.windows[row].start as usize, self.windows[row].next as usize);
        let points = self.points;
        let is_open = points.columns.is_empty() || (points.is_sorted && matches!(self.ranges(row), [[i64::MIN, _]]));
        if is_open && next > start + 8 {
            let from = start.max(next.saturating_sub(limit - found.len()));
            found.extend_from_slice(&points.rows[from..next]);
            self.windows[row].next = from as u32;
        }
    }
}

/// The searches of one batch.
#[derive(Default)]
pub struct Scan<'a> {
    queries: Vec<Query<'a>>,
    rows: usize,
    /// The rows before this one are done.
    row: usize,
    /// What that row has yet to return, if it must do so in order. The first is last.
    held: Vec<u32>,
}

impl<'a> Scan<'a> {
    /// Each row has a group, which need not exist, and one range for each coordinate.
    pub fn add(&mut self, points: &'a Points, groups: &[u32], ranges: Vec<Bounds>) {
        let window = |group: &u32| match points.starts.get(*group as usize..) {
            Some(&[start, end, ..]) if start < end => Window { start, next: end, end },
            _ => Window::default(),
        };
        let mut query = Query { points, windows: groups.iter().map(window).collect(), ranges };
        if points.is_sorted {
            query.narrow();
        }
        self.rows = groups.len();
        self.queries.push(query);
    }

    /// The rows whose pairs have all been returned.
    pub fn rows_done(&self) -> usize {
        self.row
    }

    /// Up to `limit` further pairs in the order of the batch, each once. With `in_order`, those of one row ascend.
    pub fn pairs(&mut self, limit: usize, in_order: bool) -> Pairs {
        let (mut pairs, mut visits) = (Pairs::with_capacity(limit.min(self.rows)), limit * VISITS_PER_PAIR);
        while self.row < self.rows && pairs.build.len() < limit && visits > 0 {
            let is_done = match in_order {
                true => self.find_in_order(limit, &mut visits, &mut pairs.build),
                false => find(&mut self.queries, self.row, limit, &mut visits, &mut pairs.build),
            };
            pairs.assign(self.row);
            self.row += usize::from(is_done);
        }
        pairs
    }

    fn find_in_order(&mut self, limit: usize, visits: &mut usize, found: &mut Vec<u32>) -> bool {
        if self.held.is_empty() {
            let mut left = usize::MAX;
            find(&mut self.queries, self.row, usize::MAX, &mut left, &mut self.held);
            *visits = visits.saturating_sub(usize::MAX - left);
            self.held.sort_unstable_by(|a, b| b.cmp(a));
        }
        let kept = self.held.len().saturating_sub(limit - found.len());
        found.extend(self.held.drain(kept..).rev());
        kept == 0
    }

    /// Up to `limit` further pairs of the index's rows that are not `matched`; the others are removed from it. If each
    /// pair `is_match`, this marks them instead of returning them.
    pub fn unmatched_pairs(&mut self, limit: usize, matched: &[AtomicBool], is_match: bool) -> Pairs {
        let (mut pairs, mut visits) = (Pairs::default(), limit * VISITS_PER_PAIR);
        while self.row < self.rows && pairs.build.len() < limit && visits > 0 {
            let is_done = self.queries.iter_mut().all(|query| {
                let points = query.points;
                pairs.build.len() < limit
                    && query.search(self.row, &mut visits, |position| {
                        let built = points.rows[position];
                        if matched[built as usize].load(Relaxed) {
                            points.remove(position);
                        } else if is_match {
                            matched[built as usize].store(true, Relaxed);
                        } else {
                            pairs.build.push(built);
                        }
                        pairs.build.len() < limit
                    })
            });
            pairs.assign(self.row);
            self.row += usize::from(is_done);
        }
        pairs
    }

    /// Up to `each` further pairs for each `open` row, by descending position. Rows without more are taken off the list.
    pub fn next_pairs(&mut self, open: &mut Vec<u32>, each: usize) -> Pairs {
        let mut pairs = Pairs::with_capacity(open.len());
        open.retain(|row| {
            let (limit, mut visits) = (pairs.build.len() + each, each * VISITS_PER_PAIR);
            let is_done = self.queries.iter_mut().all(|query| {
                let points = query.points;
                pairs.build.len() < limit
                    && query.search(*row as usize, &mut visits, |position| {
                        pairs.build.push(points.rows[position]);
                        pairs.build.len() < limit
                    })
            });
            pairs.assign(*row as usize);
            !is_done
        });
        pairs
    }
}

/// Appends what a row finds until there are `limit`. Returns whether the row is done.
#[inline]
fn find(queries: &mut [Query<'_>], row: usize, limit: usize, visits: &mut usize, found: &mut Vec<u32>) -> bool {
    queries[0].copy_window(row, limit, found);
    (0..queries.len()).all(|at| {
        let (earlier, rest) = queries.split_at_mut(at);
        let points = rest[0].points;
        found.len() < limit
            && rest[0].search(row, visits, |position| {
                let built = points.rows[position];
                if !earlier.iter().any(|query| query.finds(row, built)) {
                    found.push(built);
                }
                found.len() < limit
            })
    })
}
