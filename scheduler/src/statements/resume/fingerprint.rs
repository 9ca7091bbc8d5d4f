//! Hashes rows to 128 bits, with random keys. DataFusion's hashes only choose buckets: they have 64 bits and skip NULLs.
use ancho_common::error::Result;
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    datatypes::DataType,
    row::{RowConverter, SortField},
};

/// Two independent hashes of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Fingerprint {
    pub(super) key: u64,
    pub(super) check: u64,
}

/// Gives rows of the same types and bits the same fingerprint.
#[derive(Clone, Copy)]
pub(super) struct RowHasher {
    start: Fingerprint,
    secrets: (u64, u64),
    null: u128,
}

impl RowHasher {
    pub(super) fn new() -> Self {
        let start = Fingerprint { key: rand::random(), check: rand::random() };
        Self { start, secrets: (rand::random(), rand::random()), null: rand::random() }
    }

    pub(super) fn hash(&self, batch: &RecordBatch) -> Result<Vec<Fingerprint>> {
        let mut rows = vec![self.start; batch.num_rows()];
        batch.columns().iter().try_for_each(|column| self.add_column(&mut rows, column))?;
        Ok(rows)
    }

    fn add_column(&self, rows: &mut [Fingerprint], column: &ArrayRef) -> Result<()> {
        match (column.data_type(), column.data_type().primitive_width()) {
            (_, Some(1)) => self.add_fixed::<1>(rows, column),
            (_, Some(2)) => self.add_fixed::<2>(rows, column),
            (_, Some(4)) => self.add_fixed::<4>(rows, column),
            (_, Some(8)) => self.add_fixed::<8>(rows, column),
            (_, Some(16)) => self.add_fixed::<16>(rows, column),
            (DataType::Utf8, _) => {
                let strings = column.as_string::<i32>();
                self.add_each(rows, column, |row, i| self.mix_bytes(row, strings.value(i).as_bytes()));
            }
            (DataType::Utf8View, _) => {
                let strings = column.as_string_view();
                let views: &[u128] = strings.views();
                self.add_each(rows, column, |row, i| match views[i] as u32 {
                    // The view holds the length and the string. The shift drops its padding.
                    length @ 0..=12 => self.mix(row, views[i] & (u128::MAX >> (96 - 8 * length))),
                    _ => self.mix_bytes(row, strings.value(i).as_bytes()),
                });
            }
            (other, _) => {
                let converter = RowConverter::new(vec![SortField::new(other.clone())])?;
                let values = converter.convert_columns(std::slice::from_ref(column))?;
                for (row, value) in rows.iter_mut().zip(values.iter()) {
                    *row = self.mix_bytes(*row, value.data());
                }
            }
        }
        Ok(())
    }

    fn add_fixed<const WIDTH: usize>(&self, rows: &mut [Fingerprint], column: &ArrayRef) {
        let data = column.to_data();
        let values = &data.buffers()[0].as_slice().as_chunks::<WIDTH>().0[data.offset()..];
        self.add_each(rows, column, |row, i| self.mix(row, padded(&values[i])));
    }

    fn add_each(&self, rows: &mut [Fingerprint], column: &ArrayRef, add: impl Fn(Fingerprint, usize) -> Fingerprint) {
        let nulls = column.nulls();
        for (i, row) in rows.iter_mut().enumerate() {
            *row = if nulls.is_some_and(|nulls| nulls.is_null(i)) { self.mix(*row, self.null) } else { add(*row, i) };
        }
    }

    #[inline]
    fn mix_bytes(&self, row: Fingerprint, bytes: &[u8]) -> Fingerprint {
        let mut row = self.mix(row, bytes.len() as u128);
        for chunk in bytes.as_chunks::<16>().0 {
            row = self.mix(row, u128::from_le_bytes(*chunk));
        }
        self.mix(row, bytes.last_chunk::<16>().map_or_else(|| padded(bytes), |last| u128::from_le_bytes(*last)))
    }

    #[inline]
    fn mix(&self, row: Fingerprint, value: u128) -> Fingerprint {
        let (low, high) = (value as u64, (value >> 64) as u64);
        Fingerprint {
            key: folded_product(row.key ^ low, self.secrets.0 ^ high),
            check: folded_product(row.check ^ high, self.secrets.1 ^ low),
        }
    }
}

#[inline]
fn folded_product(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

#[inline]
fn padded(bytes: &[u8]) -> u128 {
    let mut word = [0; 16];
    word[..bytes.len()].copy_from_slice(bytes);
    u128::from_le_bytes(word)
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, sync::Arc};

    use arrow::{
        array::{BooleanArray, Float64Array, Int8Array, ListArray, StringArray, StringViewArray, UInt32Array},
        compute::take,
        datatypes::Int32Type,
    };

    use super::*;

    #[test]
    fn all_pairs_of_values_differ_in_both_halves_wherever_they_are_in_a_batch() {
        let strings = (0..35).flat_map(|n| ["\0".repeat(n), "\0".repeat(n) + "a", format!("b{}", "\0".repeat(n))]);
        let strings: Vec<_> = strings.map(Some).chain([None]).collect();
        let lists = [None, Some(vec![]), Some(vec![None]), Some(vec![Some(0)])];
        let columns: [ArrayRef; 6] = [
            Arc::new(Int8Array::from(vec![None, Some(0), Some(-1)])),
            Arc::new(Float64Array::from(vec![None, Some(0.0), Some(-0.0), Some(f64::NAN)])),
            Arc::new(BooleanArray::from(vec![None, Some(false), Some(true)])),
            Arc::new(StringArray::from(strings.clone())),
            Arc::new(StringViewArray::from(strings)),
            Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists)),
        ];
        let hasher = RowHasher::new();
        for values in columns {
            let n = values.len() as u32;
            let column = |step: u32| {
                take(&values, &UInt32Array::from_iter_values((0..n * n).map(|i| i / step % n)), None).unwrap()
            };
            let pairs = RecordBatch::try_from_iter([("a", column(1)), ("b", column(n))]).unwrap();
            let rows = hasher.hash(&pairs).unwrap();
            let halves: HashSet<u64> = rows.iter().flat_map(|row| [row.key, row.check]).collect();
            assert_eq!(halves.len(), 2 * pairs.num_rows(), "{}", values.data_type());
            assert_eq!(hasher.hash(&pairs.slice(3, 5)).unwrap(), rows[3..8]);
        }
    }
}
