//! Counts and totals of many groups, in the type of the total. An overflow is an error.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray, UInt64Array},
    buffer::{NullBuffer, ScalarBuffer},
    datatypes::{
        DataType, Decimal128Type, Decimal256Type, IntervalDayTimeType, IntervalMonthDayNanoType, IntervalUnit,
        IntervalYearMonthType, UInt64Type,
    },
};
use datafusion::{
    error::Result,
    logical_expr::{EmitTo, GroupsAccumulator},
};

use super::{
    checked_total::State,
    decimals::{check_precision, explained},
    group_totals::{count, kept_rows},
};

/// For totals that are intervals or decimals, and values of the same width.
pub(super) fn accumulator(total: &DataType, state: State) -> Box<dyn GroupsAccumulator> {
    match total {
        DataType::Decimal128(..) => CheckedGroups::<Decimal128Type>::boxed(total, state),
        DataType::Interval(IntervalUnit::YearMonth) => CheckedGroups::<IntervalYearMonthType>::boxed(total, state),
        DataType::Interval(IntervalUnit::DayTime) => CheckedGroups::<IntervalDayTimeType>::boxed(total, state),
        DataType::Interval(_) => CheckedGroups::<IntervalMonthDayNanoType>::boxed(total, state),
        _ => CheckedGroups::<Decimal256Type>::boxed(total, state),
    }
}

struct CheckedGroups<T: ArrowPrimitiveType> {
    data_type: DataType,
    state: State,
    counts: Vec<u64>,
    totals: Vec<T::Native>,
}

impl<T: ArrowPrimitiveType> CheckedGroups<T> {
    fn boxed(total: &DataType, state: State) -> Box<dyn GroupsAccumulator> {
        Box::new(Self { data_type: total.clone(), state, counts: Vec::new(), totals: Vec::new() })
    }

    fn add(
        &mut self,
        values: &ArrayRef,
        groups: &[usize],
        kept: Option<&NullBuffer>,
        group_count: usize,
    ) -> Result<()> {
        self.counts.resize(group_count, 0);
        self.totals.resize(group_count, T::Native::ZERO);
        let (totals, values) = (self.totals.as_mut_slice(), values.as_primitive::<T>().values());
        let add_row = |row: usize| {
            let total = &mut totals[groups[row]];
            total.add_checked(values[row]).map(|sum| *total = sum)
        };
        let added = match kept {
            Some(kept) => kept.valid_indices().try_for_each(add_row),
            None => (0..groups.len()).try_for_each(add_row),
        };
        added.map_err(|error| explained(error, "the total", &self.data_type))
    }

    fn columns(&self, counts: Vec<u64>, totals: ScalarBuffer<T::Native>, nulls: Option<NullBuffer>) -> Vec<ArrayRef> {
        let totals = PrimitiveArray::<T>::new(totals, nulls.clone()).with_data_type(self.data_type.clone());
        match self.state {
            State::Total => vec![Arc::new(totals)],
            State::CountAndTotal => vec![Arc::new(UInt64Array::new(counts.into(), nulls)), Arc::new(totals)],
        }
    }
}

impl<T: ArrowPrimitiveType> GroupsAccumulator for CheckedGroups<T> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        let kept = kept_rows(values[0].as_ref(), filter);
        self.add(&values[0], groups, kept.as_ref(), group_count)?;
        count(&mut self.counts, groups, kept.as_ref());
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        let [counts, totals] = states else { return self.update_batch(states, groups, None, group_count) };
        self.add(totals, groups, kept_rows(totals.as_ref(), None).as_ref(), group_count)?;
        for (count, group) in counts.as_primitive::<UInt64Type>().iter().zip(groups) {
            self.counts[*group] += count.unwrap_or(0);
        }
        Ok(())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let (counts, totals) = (emit_to.take_needed(&mut self.counts), emit_to.take_needed(&mut self.totals));
        let nulls = counts.contains(&0).then(|| counts.iter().map(|count| *count > 0).collect::<NullBuffer>());
        Ok(self.columns(counts, totals.into(), nulls))
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let totals = values[0].as_primitive::<T>().values().clone();
        Ok(self.columns(vec![1; totals.len()], totals, kept_rows(values[0].as_ref(), filter)))
    }

    /// The totals. `avg` divides the state instead.
    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let mut state = self.state(emit_to)?;
        let totals = state.swap_remove(state.len() - 1);
        check_precision(&totals).map_err(|error| explained(error, "the total", &self.data_type))?;
        Ok(totals)
    }

    fn size(&self) -> usize {
        self.counts.capacity() * size_of::<u64>() + self.totals.capacity() * size_of::<T::Native>()
    }
}
