//! `sum` and `avg` of floats over a moving window frame.
//!
//! DataFusion subtracts the values that leave the frame. After an infinity or a NaN all later results are NaN, and after
//! a large value the small ones are lost. Here nothing is subtracted: the frame is a queue made of two stacks.
use std::ops::Add;

use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::Float64Type,
};
use datafusion::{
    common::{Result, ScalarValue, internal_err},
    logical_expr::Accumulator,
};

/// A queue that knows the total of its values. Each value is added twice at most, however long the queue is.
#[derive(Debug, Default)]
pub(super) struct Frame<T> {
    /// For each of the older values, its total with the older ones that came after it. The oldest is last.
    older: Vec<T>,
    newer: Vec<T>,
    newer_total: T,
}

impl<T: Copy + Default + Add<Output = T>> Frame<T> {
    pub(super) fn push(&mut self, value: T) {
        self.newer.push(value);
        self.newer_total = self.newer_total + value;
    }

    /// Removes the oldest value.
    pub(super) fn pop(&mut self) {
        if self.older.is_empty() {
            let mut total = T::default();
            for value in self.newer.drain(..).rev() {
                total = total + value;
                self.older.push(total);
            }
            self.newer_total = T::default();
        }
        self.older.pop();
    }

    pub(super) fn total(&self) -> T {
        self.older.last().copied().unwrap_or_default() + self.newer_total
    }

    fn count(&self) -> usize {
        self.older.len() + self.newer.len()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        (self.older.capacity() + self.newer.capacity()) * size_of::<T>()
    }
}

/// The accumulator.
#[derive(Debug)]
pub(crate) struct SlidingFloats {
    average: bool,
    frame: Frame<f64>,
}

impl SlidingFloats {
    /// For `sum`.
    pub(crate) fn sum() -> Self {
        Self { average: false, frame: Frame::default() }
    }

    /// For `avg`.
    pub(crate) fn average() -> Self {
        Self { average: true, frame: Frame::default() }
    }
}

impl Accumulator for SlidingFloats {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        values[0].as_primitive::<Float64Type>().iter().flatten().for_each(|value| self.frame.push(value));
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        (values[0].null_count()..values[0].len()).for_each(|_| self.frame.pop());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (count, sum) = (self.frame.count(), self.frame.total());
        Ok(ScalarValue::Float64((count > 0).then(|| if self.average { sum / count as f64 } else { sum })))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window frame has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window frame has no partial state")
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.frame.allocated_bytes()
    }
}
