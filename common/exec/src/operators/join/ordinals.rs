//! Maps values of any flat type to integers that compare with the build side's as the values do.
use std::{cmp::Ordering, slice};

use ancho_kernels::points::{Entry, sort_step};
use ancho_semantics::functions::vectorized::order_codes::{append_numbers, common_prefix, first_word, is_number};
use arrow::{
    array::{Array, ArrayRef},
    row::{RowConverter, Rows, SortField},
};
use datafusion::{common::internal_datafusion_err, error::Result};

use super::output::Turn;

pub(super) enum Ordinals {
    /// From a value's own bits. Integers, decimals and times keep their distances.
    Numbers,
    /// From a value's place among those of the build side.
    Ranks(Box<Ranks>),
}

pub(super) struct Ranks {
    converter: RowConverter,
    values: Rows,
    /// The bytes with which all values begin.
    common: Vec<u8>,
    /// The distinct values in order, each with its next 8 bytes.
    sorted: Vec<Entry>,
}

impl Ordinals {
    /// With the ordinals of the build side, which has at least one chunk. Those of NULLs are arbitrary.
    pub(super) async fn of(chunks: &[ArrayRef], turn: &mut Turn) -> Result<(Self, Vec<i64>)> {
        let rows = chunks.iter().map(|chunk| chunk.len()).sum();
        let mut ordinals = Vec::with_capacity(rows);
        for chunk in chunks {
            let fits = |(row, value): (usize, &i128)| i64::try_from(*value).is_ok() || chunk.is_null(row);
            let Some(values) = numbers(chunk).filter(|values| values.iter().enumerate().all(fits)) else {
                ordinals.resize(rows, 0);
                let ranks = Ranks::of(chunks, &mut ordinals, turn).await?;
                return Ok((Self::Ranks(Box::new(ranks)), ordinals));
            };
            ordinals.extend(values.iter().map(|value| *value as i64));
        }
        Ok((Self::Numbers, ordinals))
    }

    /// The ordinals of other values of the same type.
    pub(super) fn encode(&self, values: &ArrayRef) -> Result<Vec<i128>> {
        match self {
            Self::Numbers => {
                numbers(values).ok_or_else(|| internal_datafusion_err!("a join compares a number with another type"))
            }
            Self::Ranks(ranks) => {
                let values = ranks.converter.convert_columns(slice::from_ref(values))?;
                Ok(values.iter().map(|value| ranks.find(value.data()) as i128).collect())
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Numbers => 0,
            Self::Ranks(ranks) => ranks.values.size() + ranks.sorted.len() * size_of::<Entry>(),
        }
    }
}

impl Ranks {
    /// The build side's values get the odd ordinals.
    async fn of(chunks: &[ArrayRef], ordinals: &mut [i64], turn: &mut Turn) -> Result<Self> {
        let converter = RowConverter::new(vec![SortField::new(chunks[0].data_type().clone())])?;
        let (mut values, mut sorted) = (converter.empty_rows(ordinals.len(), 0), Vec::with_capacity(ordinals.len()));
        for chunk in chunks {
            let start = values.num_rows();
            sorted.extend((0..chunk.len()).filter(|row| chunk.is_valid(*row)).map(|row| (0_i64, (start + row) as u32)));
            converter.append(&mut values, slice::from_ref(chunk))?;
            turn.yield_if_due().await;
        }
        let bytes = |row: u32| values.row(row as usize).data();
        let common = common_prefix(sorted.iter().map(|(_, row)| bytes(*row))).to_vec();
        sorted.iter_mut().for_each(|(key, row)| *key = prefix(&bytes(*row)[common.len()..]));
        let compare = |a: &Entry, b: &Entry| a.0.cmp(&b.0).then_with(|| bytes(a.1).cmp(bytes(b.1)));
        let mut open = Vec::from_iter(std::iter::once(0..sorted.len()));
        while sort_step(&mut sorted, &mut open, compare).is_some() {
            turn.yield_if_due().await;
        }
        let (mut previous, mut ordinal) = (None, -1);
        sorted.retain(|entry| {
            let is_new = previous.replace(*entry).is_none_or(|previous| compare(&previous, entry).is_ne());
            ordinal += 2 * i64::from(is_new);
            ordinals[entry.1 as usize] = ordinal;
            is_new
        });
        sorted.shrink_to_fit();
        Ok(Self { converter, values, common, sorted })
    }

    fn find(&self, value: &[u8]) -> usize {
        let Some(key) = value.strip_prefix(self.common.as_slice()).map(prefix) else {
            return if value < self.common.as_slice() { 0 } else { 2 * self.sorted.len() };
        };
        let compare = |(own, row): &Entry| -> Ordering {
            own.cmp(&key).then_with(|| self.values.row(*row as usize).data().cmp(value))
        };
        self.sorted.binary_search_by(compare).map_or_else(|before| 2 * before, |at| 2 * at + 1)
    }
}

fn prefix(bytes: &[u8]) -> i64 {
    first_word(bytes).cast_signed() ^ i64::MIN
}

/// `None` for types whose bits do not give their order.
fn numbers(values: &ArrayRef) -> Option<Vec<i128>> {
    is_number(values.data_type()).then(|| {
        let mut numbers = Vec::new();
        append_numbers(values.as_ref(), &mut numbers, |value| value);
        numbers
    })
}
