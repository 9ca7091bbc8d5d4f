//! Exact totals of 64-bit values by group, in 8 bytes for each group until one needs more.
use std::ops::Range;

use crate::dispatch::vectorized;

/// With this few groups, successive rows often update the same total, and each would wait for the one before it. They
/// are added to [`LANES`] subtotals in turn.
const FEW_GROUPS: usize = 64;
const LANES: usize = 8;

/// Fewer rows do not repay setting up the subtotals.
const MIN_LANE_ROWS: usize = 256;

/// Larger values would often overflow 64 bits.
const MAX_NARROW_MAGNITUDE: u64 = 1 << 58;

/// The groups of a batch of fewer than 2^31 rows.
#[derive(Clone, Copy)]
pub struct Groups<'a> {
    /// The group of each row. It is not read if there is only one group.
    pub of_rows: &'a [usize],
    /// Of all groups so far.
    pub count: usize,
}

impl Groups<'_> {
    fn are_few(&self) -> bool {
        self.count <= FEW_GROUPS && self.of_rows.len() >= MIN_LANE_ROWS
    }
}

/// A group's total is the sum of its entries in both vectors, either of which may lack it.
#[derive(Default)]
pub struct Totals {
    narrow: Vec<i64>,
    wide: Vec<i128>,
}

impl Totals {
    /// The total 1 for each of some groups.
    pub fn ones(groups: usize) -> Self {
        Self { narrow: vec![1; groups], wide: Vec::new() }
    }

    /// Whether nothing has been added.
    pub fn is_unused(&self) -> bool {
        self.narrow.is_empty() && self.wide.is_empty()
    }

    pub fn size(&self) -> usize {
        self.narrow.capacity() * size_of::<i64>() + self.wide.capacity() * size_of::<i128>()
    }

    /// Adds each value to its group. No absolute value exceeds `magnitude`.
    pub fn add(&mut self, values: &[i64], magnitude: u64, groups: Groups<'_>) {
        if groups.count == 1 {
            grown(&mut self.wide, 1)[0] += vectorized!(sum(values));
        } else if groups.are_few() && magnitude.saturating_mul(values.len() as u64) >> 63 == 0 {
            let subtotals = vectorized!(subtotals(values, groups.of_rows));
            for (total, lanes) in grown(&mut self.wide, groups.count).iter_mut().zip(&subtotals) {
                *total += i128::from(lanes.iter().sum::<i64>());
            }
        } else if magnitude > MAX_NARROW_MAGNITUDE {
            let wide = grown(&mut self.wide, groups.count);
            values.iter().zip(groups.of_rows).for_each(|(value, group)| wide[*group] += i128::from(*value));
        } else {
            let narrow = grown(&mut self.narrow, groups.count);
            for (&value, &group) in values.iter().zip(groups.of_rows) {
                match narrow[group].checked_add(value) {
                    Some(total) => narrow[group] = total,
                    None => carry(&mut self.wide, group, std::mem::replace(&mut narrow[group], value)),
                }
            }
        }
    }

    /// Adds 1 for each row.
    pub fn count(&mut self, rows: usize, groups: Groups<'_>) {
        let (counts, mut rest) = (grown(&mut self.narrow, groups.count), groups.of_rows);
        if let [only] = counts {
            *only += rows as i64;
            return;
        }
        if groups.are_few() {
            let (mut subtotals, chunks) = ([[0_i64; LANES]; FEW_GROUPS], rest.as_chunks::<LANES>());
            for groups in chunks.0 {
                groups.iter().enumerate().for_each(|(lane, group)| subtotals[group % FEW_GROUPS][lane] += 1);
            }
            counts.iter_mut().zip(&subtotals).for_each(|(count, lanes)| *count += lanes.iter().sum::<i64>());
            rest = chunks.1;
        }
        rest.iter().for_each(|group| counts[*group] += 1);
    }

    /// The totals of some groups.
    pub fn read(&self, groups: Range<usize>) -> Vec<i128> {
        let mut totals = Vec::with_capacity(groups.len());
        totals.extend(part(&self.narrow, &groups).iter().map(|total| i128::from(*total)));
        totals.resize(groups.len(), 0);
        totals.iter_mut().zip(part(&self.wide, &groups)).for_each(|(total, more)| *total += more);
        totals
    }

    /// The totals of some groups, if they fit 64 bits.
    pub fn read_narrow(&self, groups: Range<usize>) -> Option<Vec<i64>> {
        let mut totals = part(&self.narrow, &groups).to_vec();
        totals.resize(groups.len(), 0);
        for (total, more) in totals.iter_mut().zip(part(&self.wide, &groups)) {
            *total = i64::try_from(i128::from(*total) + more).ok()?;
        }
        Some(totals)
    }
}

/// The arguments of one [`Totals::add`].
pub struct Addend<'a> {
    pub totals: &'a mut Totals,
    pub values: &'a [i64],
    pub magnitude: u64,
}

impl Addend<'_> {
    /// Of any total of its values, with the sign.
    fn bits(&self) -> u32 {
        u64::BITS + 1 - self.magnitude.saturating_mul(self.values.len() as u64).leading_zeros()
    }
}

/// Adds several columns. With few groups, columns of small values are added at once, as bit fields of `packed`.
pub fn add_all(mut addends: &mut [Addend<'_>], groups: Groups<'_>, packed: &mut Vec<i64>) {
    let packs = groups.count > 1 && groups.are_few();
    addends.sort_unstable_by_key(|addend| addend.magnitude);
    while !addends.is_empty() {
        let (mut count, mut bits) = (1_usize, addends[0].bits());
        while packs && count < addends.len() && bits + addends[count].bits() < u64::BITS {
            bits += addends[count].bits();
            count += 1;
        }
        let (fields, rest) = std::mem::take(&mut addends).split_at_mut(count);
        match fields {
            [only] => only.totals.add(only.values, only.magnitude, groups),
            several => add_packed(several, groups, packed),
        }
        addends = rest;
    }
}

fn add_packed(fields: &mut [Addend<'_>], groups: Groups<'_>, packed: &mut Vec<i64>) {
    packed.clear();
    packed.extend_from_slice(fields[0].values);
    for field in &fields[1..] {
        vectorized!(push_field(packed, field.values, field.bits()));
    }
    let mut sums = subtotals(packed, groups.of_rows).map(|lanes| lanes.iter().sum::<i64>());
    for field in fields.iter_mut().rev() {
        let bits = field.bits();
        for (total, sum) in grown(&mut field.totals.wide, groups.count).iter_mut().zip(&mut sums) {
            let own = (*sum << (u64::BITS - bits)) >> (u64::BITS - bits);
            *total += i128::from(own);
            *sum = (*sum - own) >> bits;
        }
    }
}

#[inline(always)]
fn push_field(packed: &mut [i64], values: &[i64], bits: u32) {
    for (packed, &value) in packed.iter_mut().zip(values) {
        *packed = (*packed << bits).wrapping_add(value);
    }
}

fn part<'a, T>(totals: &'a [T], groups: &Range<usize>) -> &'a [T] {
    &totals[groups.start.min(totals.len())..groups.end.min(totals.len())]
}

fn grown<T: Copy + Default>(totals: &mut Vec<T>, groups: usize) -> &mut [T] {
    totals.resize(groups.max(totals.len()), T::default());
    totals
}

#[cold]
fn carry(wide: &mut Vec<i128>, group: usize, total: i64) {
    grown(wide, group + 1)[group] += i128::from(total);
}

/// Adds the halves of the values apart, so that neither overflows.
#[inline(always)]
fn sum(values: &[i64]) -> i128 {
    let (mut low, mut high) = (0_i64, 0_i64);
    for &value in values {
        low = low.wrapping_add(value & 0xffff_ffff);
        high = high.wrapping_add(value >> 32);
    }
    (i128::from(high) << 32) + i128::from(low)
}

#[inline(always)]
fn subtotals(values: &[i64], groups: &[usize]) -> [[i64; LANES]; FEW_GROUPS] {
    let mut subtotals = [[0_i64; LANES]; FEW_GROUPS];
    let (values, groups) = (values.as_chunks::<LANES>(), groups.as_chunks::<LANES>());
    for (values, groups) in values.0.iter().zip(groups.0) {
        for (lane, (value, group)) in values.iter().zip(groups).enumerate() {
            subtotals[group % FEW_GROUPS][lane] += value;
        }
    }
    for (value, group) in values.1.iter().zip(groups.1) {
        subtotals[group % FEW_GROUPS][0] += value;
    }
    subtotals
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::at_each_level;

    #[test]
    fn columns_that_are_added_at_once_keep_their_own_totals() {
        at_each_level(|| {
            let extremes = [1_i64, -1, 0, -2, 1 << 20, -(1 << 20), 7, -4096, i64::MIN];
            let columns = extremes.map(|extreme| vec![extreme; 1023]);
            for first in [0_i128, 500, 1023] {
                let of_rows: Vec<usize> = (0..1023_i128).map(|row| usize::from(row >= first)).collect();
                let (mut all, mut addends) = (extremes.map(|_| Totals::default()), Vec::new());
                for (totals, values) in all.iter_mut().zip(&columns) {
                    addends.push(Addend { totals, values, magnitude: values[0].unsigned_abs() });
                }
                add_all(&mut addends, Groups { of_rows: &of_rows, count: 2 }, &mut Vec::new());
                for (totals, extreme) in all.iter().zip(extremes.map(i128::from)) {
                    assert_eq!(totals.read(0..2), [extreme * first, extreme * (1023 - first)]);
                }
            }
        });
    }

    #[test]
    fn totals_and_counts_equal_those_of_a_loop_over_rows() {
        at_each_level(|| {
            for extreme in [9, i64::MAX / 1023, -(1 << 58), 1 << 58, i64::MAX, i64::MIN] {
                let (mut totals, mut counts) = (Totals::default(), Totals::default());
                let mut expected = (vec![0_i128; 70], vec![0_i128; 70]);
                for (rows, count) in [(1023, 1), (3, 2), (1023, 5), (0, 5), (1023, 64), (5000, 65)] {
                    let values: Vec<i64> = (0..rows).map(|row| if row % 9 == 0 { -7 } else { extreme }).collect();
                    let of_rows: Vec<usize> = (0..rows).map(|row| row * row % count).collect();
                    for (value, group) in values.iter().zip(&of_rows) {
                        expected.0[*group] += i128::from(*value);
                        expected.1[*group] += 1;
                    }
                    totals.add(&values, extreme.unsigned_abs(), Groups { of_rows: &of_rows, count });
                    counts.count(rows, Groups { of_rows: &of_rows, count });
                    assert_eq!((totals.read(0..70), counts.read(0..70)), expected);
                    let narrow = expected.0[1..].iter().map(|total| i64::try_from(*total).ok());
                    assert_eq!(totals.read_narrow(1..70), narrow.collect::<Option<Vec<_>>>());
                }
            }
        });
    }
}
