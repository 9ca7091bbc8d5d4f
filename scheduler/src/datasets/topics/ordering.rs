//! Cuts the backlog of a table with a primary key at one time in all partitions. No I/O.
//!
//! A key moves when partitions are added. With equal shares, its older message could be in a later commit, and win.
use ancho_core::source::remote::kafka::position::{Range, TopicPosition};

/// How far the clocks of producers may be ahead.
const AHEAD_MS: i64 = 3_600_000;

/// For each partition, the offset of its first message from a time on, within the backlog.
#[derive(Debug)]
struct Cut {
    time_ms: i64,
    offsets: Vec<i64>,
}

/// A binary search for the time before which the backlog has between half of `limit` offsets and all of them.
#[derive(Debug)]
pub(super) struct Search {
    next: Vec<i64>,
    limit: u64,
    /// It is within the limit.
    earlier: Cut,
    later: Cut,
}

impl Search {
    pub(super) fn new(position: &TopicPosition, limit: u64, now_ms: u64) -> Self {
        let (next, ends): (Vec<i64>, Vec<i64>) = position.partitions.iter().map(|own| (own.next, own.end)).unzip();
        let later = Cut { time_ms: AHEAD_MS.saturating_add_unsigned(now_ms), offsets: ends };
        Self { earlier: Cut { time_ms: 0, offsets: next.clone() }, next, limit, later }
    }

    /// The time whose offsets are needed next. `None` at the end.
    pub(super) fn next_time(&self) -> Option<i64> {
        let is_open = self.before(&self.later.offsets) > self.limit
            && !self.has_enough()
            && self.later.time_ms - self.earlier.time_ms > 1
            && self.earlier.offsets.iter().zip(&self.later.offsets).filter(|(from, to)| from < to).count() > 1;
        is_open.then(|| self.earlier.time_ms.midpoint(self.later.time_ms))
    }

    pub(super) fn found(&mut self, time_ms: i64, offsets: &[i64]) {
        let bounds = self.earlier.offsets.iter().zip(&self.later.offsets);
        let offsets: Vec<i64> = bounds.zip(offsets).map(|((from, to), at)| *at.max(from).min(to)).collect();
        if self.before(&offsets) > self.limit {
            self.later = Cut { time_ms, offsets };
        } else {
            self.earlier = Cut { time_ms, offsets };
        }
    }

    /// Messages that their times do not tell apart fill the commit in equal shares, so that no partition is left behind.
    pub(super) fn ranges(&self) -> Vec<Range> {
        let (earlier, later) = (self.before(&self.earlier.offsets), self.before(&self.later.offsets));
        let parts = later.saturating_sub(earlier).div_ceil((self.limit - earlier).max(1)).max(1);
        let bounds = self.earlier.offsets.iter().zip(&self.later.offsets);
        let has_enough = self.has_enough();
        let share = |offsets: u64| if has_enough { 0 } else { offsets.div_ceil(parts) };
        let ends = bounds.map(|(first, last)| first.saturating_add_unsigned(share(last.abs_diff(*first))));
        let all = (0..).zip(&self.next).zip(ends);
        all.map(|((partition, &from), to)| Range { partition, from, to }).filter(|range| range.offsets() > 0).collect()
    }

    fn has_enough(&self) -> bool {
        self.before(&self.earlier.offsets) > self.limit / 2
    }

    fn before(&self, offsets: &[i64]) -> u64 {
        offsets.iter().zip(&self.next).map(|(to, from)| to.abs_diff(*from)).sum()
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::source::remote::kafka::position::Extent;

    use super::*;

    /// The times of the messages of each commit, for partitions with these times.
    fn commits(partitions: &[Vec<i64>], limit: u64) -> Vec<Vec<i64>> {
        let offset = |index: usize| i64::try_from(index).unwrap();
        let ends = partitions.iter().map(|times| offset(times.len())).collect();
        let mut position = TopicPosition::at(&Extent { ends, ..Extent::default() }, &vec![0; partitions.len()]);
        let mut commits = Vec::new();
        while position.lag() > 0 {
            let mut search = Search::new(&position, limit, 1000);
            while let Some(time) = search.next_time() {
                let first = |times: &Vec<i64>| offset(times.iter().take_while(|own| **own < time).count());
                search.found(time, &partitions.iter().map(first).collect::<Vec<_>>());
            }
            let (ranges, mut times) = (search.ranges(), Vec::new());
            for Range { partition, from, to } in ranges.iter().copied() {
                let [partition, from, to] = [partition.into(), from, to].map(|at: i64| usize::try_from(at).unwrap());
                times.extend(&partitions[partition][from..to]);
            }
            assert!((1..=limit + partitions.len() as u64).contains(&(times.len() as u64)), "{ranges:?}");
            commits.push(times);
            position.advance(&ranges, 0);
        }
        commits
    }

    #[test]
    fn no_commit_has_an_older_message_than_the_one_before() {
        let (old, added, slow) = ((0..200).collect(), (150..400).collect(), vec![3, 3, 170, 399]);
        let found = commits(&[old, added, slow, Vec::new()], 40);
        assert_eq!(found.concat().len(), 454);
        assert!(found.windows(2).all(|pair| pair[0].iter().max() <= pair[1].iter().min()), "{found:?}");
    }

    #[test]
    fn equal_and_wrong_times_do_not_hold_a_partition_back() {
        for time in [-1, 7, i64::MAX] {
            let found = commits(&[vec![time; 100], vec![time; 100], vec![5]], 40);
            assert!(found.concat().len() == 201 && found.len() <= 7, "{time}: {found:?}");
        }
    }
}
