//! DataFusion's state of `median` and `percentile_cont`. It visits all groups to tell its size, so it is asked only after as
//! many values have arrived.
use arrow::array::{ArrayRef, AsArray, BooleanArray};
use datafusion::{
    error::Result,
    logical_expr::{EmitTo, GroupsAccumulator},
};

use super::{accumulator::State, function::Call};

pub(super) struct Measured {
    inner: Box<dyn GroupsAccumulator>,
    /// What a value takes if it starts a group, which is the most.
    value_bytes: usize,
    bytes: usize,
    /// Values since `bytes` was measured.
    added: usize,
    total: usize,
}

impl Measured {
    pub(super) fn new(call: &Call) -> Result<Self> {
        let value_bytes = size_of::<Vec<u8>>() + 4 * call.value_type.primitive_width().unwrap_or(0);
        Ok(Self { inner: call.plain()?.create_groups_accumulator()?, value_bytes, bytes: 0, added: 0, total: 0 })
    }

    fn note(&mut self, values: usize, total: usize) {
        self.added += values;
        self.total = total;
        if self.added >= total / 2 {
            (self.bytes, self.added) = (self.inner.size(), 0);
        }
    }
}

impl State for Measured {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.inner.update_batch(columns, groups, None, total)?;
        self.note(groups.len().max(total - self.total), total);
        Ok(())
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.inner.merge_batch(states, groups, total)?;
        self.note(groups.len().max(states[0].as_list::<i32>().offsets().lengths().sum()), total);
        Ok(())
    }

    fn partial(&mut self, _: usize) -> Result<Vec<ArrayRef>> {
        self.inner.state(EmitTo::All)
    }

    fn finish(&mut self, _: usize) -> Result<ArrayRef> {
        self.inner.evaluate(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.bytes + self.added * self.value_bytes
    }

    fn of_rows(&self, columns: &[ArrayRef], kept: &BooleanArray) -> Result<Option<Vec<ArrayRef>>> {
        self.inner.convert_to_state(columns, Some(kept)).map(Some)
    }
}
