//! Exact totals of 64-bit values by group, in 8 bytes for each group until one needs more.
use std::ops::Range;

use crate::{
    arithmetic::{Integers, load},
    dispatch::vectorized,
    groups::is_constant,
};

/// With this few groups, successive rows often update the same total, and each would wait for the one before it. They
/// are added to [`LANES`] subtotals in turn.
const FEW_GROUPS: usize = 64;
const LANES: usize = 8;

/// Columns of words that one vector instruction adds to a group.
const WORDS: usize = 4;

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
    /// The group of all rows, if they have the same, as those of a day have in a table in order of time.
    fn only(&self) -> Option<usize> {
        if self.count == 1 { Some(0) } else { vectorized!(is_constant(self.of_rows)).then(|| self.of_rows[0]) }
    }

    /// Whether [`add_all`] adds several columns at once.
    pub fn are_few(&self) -> bool {
        (2..=FEW_GROUPS).contains(&self.count) && self.of_rows.len() >= MIN_LANE_ROWS && self.only().is_none()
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
        if let Some(group) = groups.only() {
            let (added, narrow) = (vectorized!(sum(values)), &mut grown(&mut self.narrow, groups.count)[group]);
            match i64::try_from(added + i128::from(*narrow)) {
                Ok(total) => *narrow = total,
                Err(_) => grown(&mut self.wide, group + 1)[group] += added,
            }
        } else if groups.are_few() && magnitude.saturating_mul(values.len() as u64) >> 63 == 0 {
            let subtotals = vectorized!(subtotals(values, groups.of_rows));
            for (total, subtotal) in grown(&mut self.wide, groups.count).iter_mut().zip(subtotals) {
                *total += i128::from(subtotal);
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
        if let Some(group) = groups.only() {
            counts[group] += rows as i64;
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

/// The arguments of one [`Totals::add`]. The values fit 64 bits.
pub struct Addend<'a> {
    pub totals: &'a mut Totals,
    pub values: Integers<'a>,
    pub magnitude: u64,
}

impl Addend<'_> {
    /// Of any total of its values, with the sign.
    fn bits(&self) -> u32 {
        u64::BITS + 1 - self.magnitude.saturating_mul(self.values.rows() as u64).leading_zeros()
    }
}

/// Buffers that [`add_all`] reuses.
#[derive(Default)]
pub struct Scratch([Vec<i64>; WORDS]);

/// Adds several columns. With few groups, small values become bit fields of one word, and words lanes of one vector.
pub fn add_all(addends: &mut [Addend<'_>], groups: Groups<'_>, scratch: &mut Scratch) {
    addends.sort_unstable_by_key(|addend| addend.magnitude);
    let packs = groups.are_few();
    let packable = addends.partition_point(|addend| packs && addend.bits() <= u64::BITS);
    let (mut small, large) = addends.split_at_mut(packable);
    for addend in large {
        let values = widened(addend.values, &mut scratch.0[0]);
        addend.totals.add(values, addend.magnitude, groups);
    }
    let mut words: Vec<&mut [Addend<'_>]> = Vec::new();
    while !small.is_empty() {
        let (mut count, mut bits) = (1_usize, small[0].bits());
        while count < small.len() && bits + small[count].bits() < u64::BITS {
            bits += small[count].bits();
            count += 1;
        }
        let (fields, rest) = std::mem::take(&mut small).split_at_mut(count);
        words.push(fields);
        small = rest;
    }
    for words in words.chunks_mut(WORDS) {
        let mut columns = Vec::new();
        for (fields, buffer) in words.iter().zip(&mut scratch.0) {
            columns.push(pack(fields, buffer));
        }
        let sums = subtotals_of_all(&columns, groups);
        for (fields, mut sums) in words.iter_mut().zip(sums) {
            unpack(fields, &mut sums[..groups.count]);
        }
    }
}

fn widened<'a>(values: Integers<'a>, buffer: &'a mut Vec<i64>) -> &'a [i64] {
    if let Integers::I64(values) = values {
        return values;
    }
    buffer.resize(values.rows(), 0);
    load(values, buffer);
    buffer
}

/// A word for each row, with the first field in its highest bits.
fn pack<'a>(fields: &[Addend<'a>], buffer: &'a mut Vec<i64>) -> &'a [i64] {
    if let [only] = fields {
        return widened(only.values, buffer);
    }
    buffer.resize(fields[0].values.rows(), 0);
    let packed = buffer.as_mut_slice();
    load(fields[0].values, packed);
    for field in &fields[1..] {
        let bits = field.bits();
        vectorized!(match field.values {
            Integers::I8(values) => push_field(packed, values, bits),
            Integers::I16(values) => push_field(packed, values, bits),
            Integers::I32(values) => push_field(packed, values, bits),
            Integers::I64(values) => push_field(packed, values, bits),
            Integers::I128(values) => push_field(packed, values, bits),
        });
    }
    packed
}

#[inline(always)]
fn push_field<T: Copy + Into<i128>>(packed: &mut [i64], values: &[T], bits: u32) {
    for (packed, &value) in packed.iter_mut().zip(values) {
        let value: i128 = value.into();
        *packed = (*packed << bits).wrapping_add(value as i64);
    }
}

/// Adds the fields of each group's sum to their totals.
fn unpack(fields: &mut [Addend<'_>], sums: &mut [i64]) {
    for field in fields.iter_mut().rev() {
        let bits = field.bits();
        for (total, sum) in grown(&mut field.totals.wide, sums.len()).iter_mut().zip(sums.iter_mut()) {
            let own = (*sum << (u64::BITS - bits)) >> (u64::BITS - bits);
            *total += i128::from(own);
            *sum = (*sum - own).unbounded_shr(bits);
        }
    }
}

/// The sums by group of at most [`WORDS`] columns.
fn subtotals_of_all(columns: &[&[i64]], groups: Groups<'_>) -> [[i64; FEW_GROUPS]; WORDS] {
    let mut sums = [[0_i64; FEW_GROUPS]; WORDS];
    #[cfg(target_arch = "x86_64")]
    if let Some(avx2) = crate::dispatch::avx2().filter(|_| columns.len() > 1) {
        let padded: [&[i64]; WORDS] = std::array::from_fn(|word| columns[word % columns.len()]);
        transposed::subtotals(avx2, padded, groups.of_rows, &mut sums);
        return sums;
    }
    for (sums, values) in sums.iter_mut().zip(columns) {
        *sums = vectorized!(subtotals(values, groups.of_rows));
    }
    sums
}

#[cfg(target_arch = "x86_64")]
mod transposed {
    use std::arch::x86_64::*;

    use fearless_simd::kernel;

    use super::{FEW_GROUPS, WORDS};

    kernel!(
        /// Transposes four rows at a time, so that each is added to its group by one instruction.
        pub(super) fn subtotals(
            avx2: Avx2,
            columns: [&[i64]; WORDS],
            groups: &[usize],
            sums: &mut [[i64; FEW_GROUPS]; WORDS],
        ) {
            let mut lanes = [[_mm256_setzero_si256(); 4]; FEW_GROUPS];
            let (chunks, rest) = groups.as_chunks::<4>();
            let first = columns[0].as_chunks::<4>().0.iter().zip(columns[1].as_chunks::<4>().0);
            let second = columns[2].as_chunks::<4>().0.iter().zip(columns[3].as_chunks::<4>().0);
            for (((a, b), (c, d)), groups) in first.zip(second).zip(chunks) {
                for row in [0_usize, 2] {
                    let even = _mm256_setr_epi64x(a[row], a[row + 1], c[row], c[row + 1]);
                    let odd = _mm256_setr_epi64x(b[row], b[row + 1], d[row], d[row + 1]);
                    let lane = &mut lanes[groups[row] % FEW_GROUPS][row];
                    *lane = _mm256_add_epi64(*lane, _mm256_unpacklo_epi64(even, odd));
                    let lane = &mut lanes[groups[row + 1] % FEW_GROUPS][row + 1];
                    *lane = _mm256_add_epi64(*lane, _mm256_unpackhi_epi64(even, odd));
                }
            }
            for (group, [a, b, c, d]) in lanes.iter().enumerate() {
                let sum = _mm256_add_epi64(_mm256_add_epi64(*a, *b), _mm256_add_epi64(*c, *d));
                sums[0][group] = _mm256_extract_epi64::<0>(sum);
                sums[1][group] = _mm256_extract_epi64::<1>(sum);
                sums[2][group] = _mm256_extract_epi64::<2>(sum);
                sums[3][group] = _mm256_extract_epi64::<3>(sum);
            }
            for (sums, values) in sums.iter_mut().zip(columns) {
                for (value, group) in values[groups.len() - rest.len()..].iter().zip(rest) {
                    sums[group % FEW_GROUPS] += value;
                }
            }
        }
    );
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
fn subtotals(values: &[i64], groups: &[usize]) -> [i64; FEW_GROUPS] {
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
    std::array::from_fn(|group| subtotals[group].iter().sum::<i64>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::at_each_level;

    #[test]
    fn columns_that_are_added_at_once_keep_their_own_totals() {
        at_each_level(|| {
            let extremes = [1_i64, -1, 0, -2, 1 << 20, -(1 << 20), 7, -4096, 1 << 40, i64::MIN / 1024, i64::MIN];
            let columns = extremes.map(|extreme| vec![extreme; 1023]);
            for first in [0_i128, 1, 500, 1022, 1023] {
                let of_rows: Vec<usize> = (0..1023_i128).map(|row| usize::from(row >= first)).collect();
                let (mut all, mut addends) = (extremes.map(|_| Totals::default()), Vec::new());
                for (totals, values) in all.iter_mut().zip(&columns) {
                    let magnitude = values[0].unsigned_abs();
                    let values = match values[0] {
                        -1 => Integers::I8(&[-1; 1023]),
                        -2 => Integers::I16(&[-2; 1023]),
                        -4096 => Integers::I32(&[-4096; 1023]),
                        7 => Integers::I128(&[7; 1023]),
                        _ => Integers::I64(values),
                    };
                    addends.push(Addend { totals, values, magnitude });
                }
                add_all(&mut addends, Groups { of_rows: &of_rows, count: 2 }, &mut Scratch::default());
                for (totals, extreme) in all.iter().zip(extremes.map(i128::from)) {
                    assert_eq!(totals.read(0..2), [extreme * first, extreme * (1023 - first)]);
                }
            }
        });
    }

    #[test]
    fn each_row_of_each_word_goes_to_its_group() {
        at_each_level(|| {
            let of_rows: Vec<usize> = (0..1001_usize).map(|row| row * row % 67 % FEW_GROUPS).collect();
            let values: Vec<i64> = (0..4004_i64).map(|n| n * n % 1009 - 500).collect();
            for words in 1..=WORDS {
                let columns: Vec<&[i64]> = values.chunks(1001).take(words).collect();
                let found = subtotals_of_all(&columns, Groups { of_rows: &of_rows, count: FEW_GROUPS });
                for (column, sums) in columns.iter().zip(found) {
                    let mut expected = [0_i64; FEW_GROUPS];
                    column.iter().zip(&of_rows).for_each(|(value, group)| expected[*group] += value);
                    assert_eq!(sums, expected);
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
