//! The state of `max_by` and `min_by`. As in DuckDB, rows in which the value or the key is NULL do not count.
use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::DataType,
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::Accumulator,
};

use super::{decode, encode, encode_keys};

#[derive(Debug)]
pub(super) struct Extreme {
    data_type: DataType,
    is_max: bool,
    /// The value and its key.
    best: Option<(Vec<u8>, Vec<u8>)>,
}

impl Extreme {
    pub(super) fn new(data_type: DataType, is_max: bool) -> Self {
        Self { data_type, is_max, best: None }
    }

    fn beats(&self, key: &[u8], other: &[u8]) -> bool {
        if self.is_max { key > other } else { key < other }
    }

    fn is_best(&self, key: &[u8]) -> bool {
        self.best.as_ref().is_none_or(|(_, best)| self.beats(key, best))
    }
}

impl Accumulator for Extreme {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        let (values, keys) = (&arguments[0], encode_keys(&arguments[1])?);
        let rows = (0..values.len()).filter(|row| values.is_valid(*row) && arguments[1].is_valid(*row));
        let key = |row: usize| keys.row(row).data();
        let best = rows.reduce(|best, row| if self.beats(key(row), key(best)) { row } else { best });
        if let Some(row) = best.filter(|row| self.is_best(key(*row))) {
            let value = encode(values.slice(row, 1))?.row(0).data().to_vec();
            self.best = Some((value, key(row).to_vec()));
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for state in states[0].as_binary::<i64>().iter().zip(states[1].as_binary::<i64>()) {
            if let (Some(value), Some(key)) = state
                && self.is_best(key)
            {
                self.best = Some((value.to_vec(), key.to_vec()));
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let (value, key) = self.best.clone().unzip();
        Ok(vec![ScalarValue::LargeBinary(value), ScalarValue::LargeBinary(key)])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        decode(self.best.as_ref().map(|(value, _)| value.as_slice()), &self.data_type)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.best.as_ref().map_or(0, |(value, key)| value.capacity() + key.capacity())
    }
}
