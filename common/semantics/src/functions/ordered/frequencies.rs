//! The state of `mode` and `quantile_disc`: how often each value occurs.
use std::collections::BTreeMap;

use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{DataType, Float64Type},
};
use datafusion::{
    common::{Result, ScalarValue, internal_datafusion_err},
    logical_expr::Accumulator,
};

use super::{Choice, decode, encode_keys, quantile_rank};
use crate::functions::scalar::bad_argument;

/// What an entry takes besides its value: its share of a half-full node, and the allocator's rounding.
const ENTRY_BYTES: usize = 64;
/// The first node of a map.
const NODE_BYTES: usize = 280;

#[derive(Debug)]
pub(super) struct Frequencies {
    data_type: DataType,
    choice: Choice,
    descending: bool,
    distinct: bool,
    counts: BTreeMap<Box<[u8]>, u64>,
    bytes: usize,
    /// Taken from the rows, so that it may be any expression with one value in the group.
    fraction: Option<f64>,
}

impl Frequencies {
    pub(super) fn new(data_type: DataType, choice: Choice, descending: bool, distinct: bool) -> Self {
        Self { data_type, choice, descending, distinct, counts: BTreeMap::new(), bytes: NODE_BYTES, fraction: None }
    }

    fn add(&mut self, value: &[u8], count: u64) {
        match self.counts.get_mut(value) {
            Some(_) if self.distinct => {}
            Some(known) => *known += count,
            None => {
                self.bytes += value.len() + ENTRY_BYTES;
                self.counts.insert(value.into(), count);
            }
        }
    }

    fn note_fractions(&mut self, fractions: &ArrayRef) -> Result<()> {
        for fraction in fractions.as_primitive::<Float64Type>().iter().flatten() {
            if !(0.0..=1.0).contains(&fraction) {
                return Err(bad_argument(format!("the percentile {fraction} is not between 0 and 1")));
            }
            if *self.fraction.get_or_insert(fraction) != fraction {
                return Err(bad_argument("the percentile must be the same in all rows of a group".to_owned()));
            }
        }
        Ok(())
    }

    fn chosen(&self) -> Option<&[u8]> {
        let entries = self.counts.iter().map(|(value, count)| (&**value, *count));
        let mut entries: Box<dyn Iterator<Item = (&[u8], u64)> + '_> =
            if self.descending { Box::new(entries.rev()) } else { Box::new(entries) };
        if self.choice == Choice::Mode {
            return entries.reduce(|best, next| if next.1 > best.1 { next } else { best }).map(|(value, _)| value);
        }
        let rank = quantile_rank(self.fraction?, self.counts.values().sum());
        let mut seen = 0;
        let found = entries.find(|(_, count)| {
            seen += *count;
            seen > rank
        });
        found.map(|(value, _)| value)
    }
}

/// The count and the value that a state begins with, and the rest of it.
fn first_entry(state: &[u8]) -> Option<(u64, &[u8], &[u8])> {
    let (count, rest) = state.split_first_chunk::<8>()?;
    let (length, rest) = rest.split_first_chunk::<8>()?;
    let (value, rest) = rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    Some((u64::from_le_bytes(*count), value, rest))
}

impl Accumulator for Frequencies {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        if self.choice == Choice::Quantile {
            self.note_fractions(&arguments[1])?;
        }
        let (values, keys) = (&arguments[0], encode_keys(&arguments[0])?);
        for row in (0..values.len()).filter(|row| values.is_valid(*row)) {
            self.add(keys.row(row).data(), 1);
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.note_fractions(&states[1])?;
        for mut state in states[0].as_binary::<i64>().iter().flatten() {
            while !state.is_empty() {
                let (count, value, rest) =
                    first_entry(state).ok_or_else(|| internal_datafusion_err!("truncated state of an aggregate"))?;
                self.add(value, count);
                state = rest;
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let mut state = Vec::new();
        for (value, count) in &self.counts {
            state.extend_from_slice(&count.to_le_bytes());
            state.extend_from_slice(&(value.len() as u64).to_le_bytes());
            state.extend_from_slice(value);
        }
        Ok(vec![ScalarValue::LargeBinary(Some(state)), ScalarValue::Float64(self.fraction)])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        decode(self.chosen(), &self.data_type)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes
    }
}
