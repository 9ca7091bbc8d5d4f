//! Puts rows into the order of an index, in steps between which the caller can yield.
use std::{cmp::Ordering, iter::repeat_with, ops::Range};

use super::{FAN_BITS, Options, Points};
use crate::code_index::NONE;

/// A sort key and a row.
pub type Entry = (i64, u32);

/// Most entries that are sorted at once. More are split first, in linear time.
const STEP: usize = 1 << 17;

/// Sorts one of the `open` ranges, or splits it in two. Returns its length, or `None` if none is left.
#[inline]
pub fn sort_step(
    entries: &mut [Entry],
    open: &mut Vec<Range<usize>>,
    compare: impl Fn(&Entry, &Entry) -> Ordering + Copy,
) -> Option<usize> {
    let Range { start, end } = open.pop()?;
    let (entries, half) = (&mut entries[start..end], (end - start) / 2);
    if entries.len() <= STEP {
        entries.sort_unstable_by(compare);
    } else if !entries.is_sorted_by(|a, b| compare(a, b).is_le()) {
        entries.select_nth_unstable_by(half, compare);
        open.extend([start..start + half, start + half..end]);
    }
    Some(end - start)
}

pub struct Builder {
    options: Options,
    row_count: usize,
    /// By row.
    columns: Vec<Vec<i64>>,
    starts: Vec<u32>,
    entries: Vec<Entry>,
    /// The groups before this one are in order, but for the `open` ranges.
    group: usize,
    open: Vec<Range<usize>>,
}

impl Builder {
    /// `groups` has a number below its length for each row, or [`NONE`] to leave the row out.
    pub fn new(groups: Vec<u32>, columns: Vec<Vec<i64>>, options: Options) -> Self {
        let present = || groups.iter().enumerate().filter(|(_, group)| **group != NONE);
        let count = present().map(|(_, group)| *group as usize + 1).max().unwrap_or(0);
        let (mut starts, mut total) = (vec![0_u32; count + 1], 0);
        present().for_each(|(_, group)| starts[*group as usize] += 1);
        for start in &mut starts {
            total += *start;
            *start = total;
        }
        let mut entries = vec![(0, 0); total as usize];
        for (row, group) in present().rev() {
            let start = &mut starts[*group as usize];
            *start -= 1;
            entries[*start as usize] = (columns.first().map_or(0, |column| column[row]), row as u32);
        }
        let group = if columns.is_empty() { count } else { 0 };
        Self { options, row_count: groups.len(), columns, starts, entries, group, open: Vec::new() }
    }

    /// Returns whether there is more to do.
    pub fn step(&mut self) -> bool {
        let mut work = 0;
        while work < STEP {
            if self.open.is_empty() {
                let Some(skipped) = self.starts[self.group..].windows(2).position(|ends| ends[1] - ends[0] > 1) else {
                    return false;
                };
                self.group += skipped + 1;
                self.open.push(self.starts[self.group - 1] as usize..self.starts[self.group] as usize);
            }
            let done = match self.options.kd_order {
                true => self.split(),
                false => sort_step(&mut self.entries, &mut self.open, |a, b| a.0.cmp(&b.0)),
            };
            work += done.unwrap_or(0);
        }
        true
    }

    /// Splits a range at the multiple of the highest power of two, so that boxes are nodes of the k-d tree.
    fn split(&mut self) -> Option<usize> {
        let Range { start, end } = self.open.pop()?;
        let bit = (start ^ (end - 1)).checked_ilog2().unwrap_or(0) as usize;
        if bit >= FAN_BITS {
            let (middle, column) = (((end - 1) >> bit) << bit, &self.columns[bit % self.columns.len()]);
            let entries = &mut self.entries[start..end];
            entries.iter_mut().for_each(|(key, row)| *key = column[*row as usize]);
            entries.select_nth_unstable_by_key(middle - start, |(key, _)| *key);
            self.open.extend([start..middle, middle..end]);
        }
        Some(end - start)
    }

    /// Call it once [`Self::step`] has returned false.
    pub fn finish(self) -> Points {
        let Self { options, row_count, mut columns, starts, entries, .. } = self;
        let is_sorted = !options.kd_order && !columns.is_empty();
        let rows: Vec<u32> = entries.iter().map(|(_, row)| *row).collect();
        if is_sorted {
            columns[0].clear();
            columns[0].extend(entries.iter().map(|(key, _)| *key));
            columns[0].shrink_to_fit();
        }
        drop(entries);
        for column in &mut columns[usize::from(is_sorted)..] {
            *column = rows.iter().map(|row| column[*row as usize]).collect();
        }
        let mut positions = Vec::new();
        if options.is_followed {
            positions.resize(row_count, NONE);
            rows.iter().zip(0..).for_each(|(row, position)| positions[*row as usize] = position);
        }
        let reach = columns.get(1).filter(|_| is_sorted).map_or_else(Vec::new, |column| reach(column, &starts));
        let removed = repeat_with(Default::default).take(if options.removable { rows.len() } else { 0 }).collect();
        let mut boxes = if options.removable || columns.len() > 1 { rows.len() >> FAN_BITS } else { 0 };
        let mut points = Points { starts, rows, positions, columns, is_sorted, reach, levels: Vec::new(), removed };
        while boxes > 0 {
            let cells = repeat_with(Default::default).take(boxes * points.box_width()).collect();
            points.levels.push(cells);
            for number in 0..boxes {
                points.refresh(points.levels.len() - 1, number);
            }
            boxes >>= FAN_BITS;
        }
        points
    }
}

fn reach(column: &[i64], starts: &[u32]) -> Vec<i64> {
    let mut reach = column.to_vec();
    for ends in starts.windows(2) {
        let mut greatest = i64::MIN;
        for value in &mut reach[ends[0] as usize..ends[1] as usize] {
            greatest = greatest.max(*value);
            *value = greatest;
        }
    }
    reach
}
