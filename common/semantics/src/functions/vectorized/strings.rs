//! Grouped `min` and `max` of strings, in one buffer. The partial state is DataFusion's, so the call keeps its name for the
//! rules that know it.
use std::{cmp::Ordering, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, BinaryViewArray, BooleanArray},
    datatypes::DataType,
};
use datafusion::{
    error::Result,
    logical_expr::{EmitTo, GroupsAccumulator},
    physical_expr::aggregate::AggregateFunctionExpr,
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::nulls::apply_filter_as_nulls;

use super::accumulator::{PRELOAD_ROWS, as_type, preload};

/// `None` for any other call.
#[must_use]
pub fn string_extremes(call: &AggregateFunctionExpr) -> Option<Box<dyn GroupsAccumulator>> {
    let data_type = call.field().data_type().clone();
    let wanted = match call.fun().name() {
        "min" if data_type.is_string() => Ordering::Less,
        "max" if data_type.is_string() => Ordering::Greater,
        _ => return None,
    };
    Some(Box::new(Extremes { wanted, data_type, slots: Vec::new(), text: Vec::new() }))
}

#[derive(Clone, Copy, Default)]
struct Slot {
    start: usize,
    length: u32,
    /// 0 while the group has no value. It at least doubles when the value moves, which bounds the unused text.
    capacity: u32,
}

impl Slot {
    #[inline]
    fn value(self, text: &[u8]) -> Option<&[u8]> {
        (self.capacity > 0).then(|| &text[self.start..][..self.length as usize])
    }

    fn set(&mut self, value: &[u8], text: &mut Vec<u8>) {
        self.length = value.len() as u32;
        if self.capacity < self.length.max(1) {
            self.capacity = self.length.saturating_add(4).max(self.capacity.saturating_mul(2));
            self.start = text.len();
            text.resize(self.start + self.capacity as usize, 0);
        }
        text[self.start..][..value.len()].copy_from_slice(value);
    }
}

struct Extremes {
    /// How a better value compares with the best so far.
    wanted: Ordering,
    data_type: DataType,
    slots: Vec<Slot>,
    text: Vec<u8>,
}

impl GroupsAccumulator for Extremes {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        let Self { wanted, slots, text, .. } = self;
        slots.resize(total, Slot::default());
        let values = as_type(&apply_filter_as_nulls(values[0].as_ref(), filter)?, &DataType::Utf8View)?;
        let values = values.as_string_view();
        for (step, groups) in groups.chunks(PRELOAD_ROWS).enumerate() {
            preload(groups, total, |group| slots[group].start as u64);
            let byte = |at: usize| text.get(at).map_or(0, |byte| u64::from(*byte));
            // A comparison reads 32 bytes at a time.
            preload(groups, total, |group| byte(slots[group].start) ^ byte(slots[group].start + 31));
            for (group, row) in groups.iter().zip(step * PRELOAD_ROWS..).filter(|(_, row)| values.is_valid(*row)) {
                let (slot, value) = (&mut slots[*group], values.value(row).as_bytes());
                if slot.value(text).is_none_or(|best| value.cmp(best) == *wanted) {
                    slot.set(value, text);
                }
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.update_batch(states, groups, None, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(vec![apply_filter_as_nulls(values[0].as_ref(), filter)?])
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit)?])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let slots = emit.take_needed(&mut self.slots);
        let values: BinaryViewArray = slots.into_iter().map(|slot| slot.value(&self.text)).collect();
        if self.slots.is_empty() {
            self.text = Vec::new();
        }
        as_type(&(Arc::new(values.to_string_view()?) as ArrayRef), &self.data_type)
    }

    fn size(&self) -> usize {
        self.slots.capacity() * size_of::<Slot>() + self.text.capacity()
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::StringArray;

    use super::*;

    #[test]
    fn values_grow_shrink_and_may_be_empty() {
        let long = "b, and longer than its slot";
        let values = StringArray::from(vec![Some("a"), Some(""), Some(long), None, Some("z"), Some(long), Some("é")]);
        let filter = BooleanArray::from(vec![true, true, true, true, false, true, true]);
        let mut maxima =
            Extremes { wanted: Ordering::Greater, data_type: DataType::Utf8, slots: Vec::new(), text: Vec::new() };
        maxima.update_batch(&[Arc::new(values) as ArrayRef], &[0, 1, 0, 2, 2, 3, 3], Some(&filter), 4).unwrap();
        let expected = StringArray::from(vec![Some(long), Some(""), None, Some("é")]);
        assert_eq!(maxima.evaluate(EmitTo::All).unwrap().as_string::<i32>(), &expected);
    }
}
