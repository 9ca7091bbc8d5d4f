//! The inner loops of `sum` and `avg` by group, for values of any size.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, UInt64Array},
    buffer::NullBuffer,
    datatypes::{DataType, Decimal128Type, UInt64Type},
};
use datafusion::{
    error::Result,
    logical_expr::{EmitTo, GroupsAccumulator},
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::nulls::filtered_null_mask;

/// The rows that are not NULL and pass the filter; `None` for all.
pub(super) fn kept_rows(values: &dyn Array, filter: Option<&BooleanArray>) -> Option<NullBuffer> {
    filtered_null_mask(filter, values).filter(|kept| kept.null_count() > 0)
}

/// Adds the kept values to the totals of their groups, and returns whether a total wrapped around.
pub(super) fn add<N: Copy + Into<i128>>(
    totals: &mut [i128],
    values: &[N],
    groups: &[usize],
    kept: Option<&NullBuffer>,
) -> bool {
    let mut wrapped = false;
    let mut add_one = |group: usize, value: i128| {
        let (sum, overflowed) = totals[group].overflowing_add(value);
        totals[group] = sum;
        wrapped |= overflowed;
    };
    match kept {
        Some(kept) => kept.valid_indices().for_each(|row| add_one(groups[row], values[row].into())),
        None => values.iter().zip(groups).for_each(|(value, group)| add_one(*group, (*value).into())),
    }
    wrapped
}

/// Adds the number of kept rows of each group.
fn count(counts: &mut [u64], groups: &[usize], kept: Option<&NullBuffer>) {
    match kept {
        Some(kept) => kept.valid_indices().for_each(|row| counts[groups[row]] += 1),
        None => groups.iter().for_each(|group| counts[*group] += 1),
    }
}

/// Which groups have had a value. Rows are visited only while some group has had none.
#[derive(Default)]
pub(super) struct Seen {
    flags: Vec<bool>,
    unseen: usize,
}

impl Seen {
    /// Each new group has a row in the batch, as DataFusion's accumulators assume too.
    pub(super) fn update(&mut self, groups: &[usize], kept: Option<&NullBuffer>, group_count: usize) {
        if kept.is_some() {
            self.unseen += group_count.saturating_sub(self.flags.len());
        }
        self.flags.resize(group_count, kept.is_none());
        if self.unseen == 0 {
            return;
        }
        let (flags, mut unseen) = (self.flags.as_mut_slice(), self.unseen);
        let mut mark = |group: usize| unseen -= usize::from(!std::mem::replace(&mut flags[group], true));
        match kept {
            Some(kept) => kept.valid_indices().for_each(|row| mark(groups[row])),
            None => groups.iter().copied().for_each(mark),
        }
        self.unseen = unseen;
    }

    pub(super) fn emit(&mut self, emit_to: EmitTo) -> Option<NullBuffer> {
        let flags = emit_to.take_needed(&mut self.flags);
        let nulls = (self.unseen > 0).then(|| NullBuffer::from(flags))?;
        self.unseen -= nulls.null_count();
        Some(nulls)
    }

    pub(super) fn size(&self) -> usize {
        self.flags.capacity()
    }
}

/// The partial state of DataFusion's `avg`, for decimals so narrow that their total cannot overflow 128 bits.
pub(super) struct CountsAndTotals {
    total_type: DataType,
    counts: Vec<u64>,
    totals: Vec<i128>,
}

impl CountsAndTotals {
    /// `None` if DataFusion adds values of this type in another width.
    pub(super) fn of(input: &DataType) -> Option<Self> {
        let DataType::Decimal128(..=25, scale) = input else { return None };
        Some(Self { total_type: DataType::Decimal128(38, *scale), counts: Vec::new(), totals: Vec::new() })
    }

    fn add_totals(&mut self, values: &ArrayRef, groups: &[usize], kept: Option<&NullBuffer>, group_count: usize) {
        self.counts.resize(group_count, 0);
        self.totals.resize(group_count, 0);
        add(&mut self.totals, &values.as_primitive::<Decimal128Type>().values()[..], groups, kept);
    }
}

impl GroupsAccumulator for CountsAndTotals {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        let kept = kept_rows(values[0].as_ref(), filter);
        self.add_totals(&values[0], groups, kept.as_ref(), group_count);
        count(&mut self.counts, groups, kept.as_ref());
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        self.add_totals(&states[1], groups, kept_rows(states[1].as_ref(), None).as_ref(), group_count);
        for (count, group) in states[0].as_primitive::<UInt64Type>().iter().zip(groups) {
            self.counts[*group] += count.unwrap_or(0);
        }
        Ok(())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let (counts, totals) = (emit_to.take_needed(&mut self.counts), emit_to.take_needed(&mut self.totals));
        let nulls = counts.contains(&0).then(|| counts.iter().map(|count| *count > 0).collect::<NullBuffer>());
        let totals = Decimal128Array::new(totals.into(), nulls.clone()).with_data_type(self.total_type.clone());
        Ok(vec![Arc::new(UInt64Array::new(counts.into(), nulls)), Arc::new(totals)])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let kept = kept_rows(values[0].as_ref(), filter);
        let values = values[0].as_primitive::<Decimal128Type>().values().clone();
        let counts = UInt64Array::new(vec![1_u64; values.len()].into(), kept.clone());
        Ok(vec![Arc::new(counts), Arc::new(Decimal128Array::new(values, kept).with_data_type(self.total_type.clone()))])
    }

    /// The totals. `avg` divides the state instead.
    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(self.state(emit_to)?.swap_remove(1))
    }

    fn size(&self) -> usize {
        self.counts.capacity() * size_of::<u64>() + self.totals.capacity() * size_of::<i128>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_and_counts_equal_those_of_a_loop_over_rows() {
        for (rows, group_count) in [(3, 2), (1023, 65)] {
            for extreme in [-5_i128, 1 << 64] {
                let values: Vec<i128> = (0..rows).map(|row| if row % 9 == 0 { -7 } else { extreme }).collect();
                let groups: Vec<usize> = (0..rows).map(|row| row * row % group_count).collect();
                for kept in [None, Some((0..rows).map(|row| row % 3 > 0).collect::<NullBuffer>())] {
                    let mut expected = (vec![0_i128; group_count], vec![0_u64; group_count]);
                    let mut actual = expected.clone();
                    for row in (0..rows).filter(|row| kept.as_ref().is_none_or(|kept| kept.is_valid(*row))) {
                        expected.0[groups[row]] += values[row];
                        expected.1[groups[row]] += 1;
                    }
                    assert!(!add(&mut actual.0, &values, &groups, kept.as_ref()));
                    count(&mut actual.1, &groups, kept.as_ref());
                    assert_eq!(actual, expected);
                }
            }
        }
    }

    #[test]
    fn a_group_is_null_until_it_has_a_value() {
        let mut seen = Seen::default();
        seen.update(&[0], None, 1);
        seen.update(&[0, 1, 2, 3], Some(&NullBuffer::from(vec![false, false, false, true])), 4);
        seen.update(&[2, 4], None, 5);
        assert_eq!(seen.emit(EmitTo::First(2)), Some(NullBuffer::from(vec![true, false])));
        assert_eq!(seen.emit(EmitTo::All), None);
    }
}
