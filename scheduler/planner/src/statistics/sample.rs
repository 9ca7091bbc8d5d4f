//! A uniform sample of a table's rows, in some of its columns.
use std::collections::{BTreeMap, BTreeSet};

use ancho_control::state::Table;
use ancho_core::storable::is_text;
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, UInt64Array, new_empty_array},
    compute::{cast, concat, filter, is_not_null, sort, take},
    datatypes::{DataType, UInt64Type},
};
use datafusion::{
    common::{
        hash_utils::{RandomState, create_hashes},
        internal_datafusion_err,
    },
    error::Result,
};

use super::table::{column_type, row_count};

/// The expected size of a sample of a large table.
pub(super) const SAMPLE_ROWS: f64 = 8192.0;
/// A larger table is still read whole within these limits, so that selective filters on dimensions are exact.
const WHOLE_ROWS: f64 = 131_072.0;
const WHOLE_BYTES: f64 = 8_388_608.0;
/// Most columns in a sample.
pub(super) const MAX_COLUMNS: usize = 24;
/// Strings are cut to this many characters.
pub(super) const MAX_CHARACTERS: i64 = 128;

#[derive(Debug)]
pub(super) struct Sample {
    /// Its columns are named by [`column_name`] and have the types of the table's.
    pub(super) batch: RecordBatch,
    /// For each sampled column, the distinct count in the table that the sample suggests.
    pub(super) distinct: BTreeMap<usize, f64>,
    /// It holds every row.
    pub(super) complete: bool,
}

impl Sample {
    /// From batches that hold `columns` in ascending order. There must be a column.
    pub(super) fn try_new(table: &Table, columns: &BTreeSet<usize>, batches: &[RecordBatch]) -> Result<Self> {
        let complete = sampling_rate(table, columns) >= 1.0;
        let (mut arrays, mut distinct) = (Vec::new(), BTreeMap::new());
        for (position, &column) in columns.iter().enumerate() {
            let data_type = column_type(table, column).ok_or_else(|| internal_datafusion_err!("no column {column}"))?;
            let parts: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(position).as_ref()).collect();
            let array =
                if parts.is_empty() { new_empty_array(data_type) } else { compact(concat(&parts)?, data_type)? };
            let rows = if complete { array.len() as f64 } else { row_count(table) };
            distinct.insert(column, estimate_distinct(&array, rows)?);
            arrays.push((column_name(column), array));
        }
        Ok(Self { batch: RecordBatch::try_from_iter(arrays)?, distinct, complete })
    }

    /// The column that best tells its rows apart.
    pub(super) fn most_distinct(&self) -> Option<usize> {
        self.distinct.iter().max_by(|left, right| left.1.total_cmp(right.1)).map(|(column, _)| *column)
    }

    /// These columns of two samples. `None` unless the `shared` column shows that both have the same rows.
    pub(super) fn joined(&self, other: &Self, shared: usize, columns: &BTreeSet<usize>) -> Option<Self> {
        let values = |sample: &Self, column: usize| sample.batch.column_by_name(&column_name(column)).cloned();
        (values(self, shared)?.to_data() == values(other, shared)?.to_data()).then_some(())?;
        let (mut arrays, mut distinct) = (Vec::new(), BTreeMap::new());
        for &column in columns {
            let sample = if self.distinct.contains_key(&column) { self } else { other };
            distinct.insert(column, *sample.distinct.get(&column)?);
            arrays.push((column_name(column), values(sample, column)?));
        }
        Some(Self { batch: RecordBatch::try_from_iter(arrays).ok()?, distinct, complete: self.complete })
    }
}

pub(super) fn column_name(column: usize) -> String {
    format!("sampled_{column}")
}

/// Values of other types have no bounded size.
pub(super) fn can_sample(data_type: &DataType) -> bool {
    data_type.is_primitive() || *data_type == DataType::Boolean || is_text(data_type)
}

/// The fraction of the rows to sample.
pub(super) fn sampling_rate(table: &Table, columns: &BTreeSet<usize>) -> f64 {
    let rows = row_count(table);
    let width = |column: &usize| if column_type(table, *column).is_some_and(is_text) { 64.0 } else { 8.0 };
    let bytes = rows * columns.iter().map(width).sum::<f64>();
    if rows <= WHOLE_ROWS && bytes <= WHOLE_BYTES { 1.0 } else { (SAMPLE_ROWS / rows).min(1.0) }
}

/// A copy that does not keep the buffers of the scan or the network alive.
fn compact(array: ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    let array = if is_text(data_type) { cast(&array, &DataType::Utf8)? } else { array };
    let copy = take(&array, &UInt64Array::from_iter_values(0..array.len() as u64), None)?;
    // The values may not fit the keys of a dictionary.
    Ok(cast(&copy, data_type).unwrap_or(copy))
}

/// The Duj1 estimator of Haas and Stokes, which is exact if the sample has all `rows`.
fn estimate_distinct(array: &ArrayRef, rows: f64) -> Result<f64> {
    let valid = filter(array, &is_not_null(array)?)?;
    if valid.is_empty() {
        return Ok(1.0);
    }
    let mut hashes = vec![0_u64; valid.len()];
    create_hashes([&valid], &RandomState::default(), &mut hashes)?;
    let hashes = sort(&UInt64Array::from(hashes), None)?;
    let (values, mut distinct, mut singletons) = (valid.len() as f64, 0.0, 0.0);
    for run in hashes.as_primitive::<UInt64Type>().values().chunk_by(u64::eq) {
        distinct += 1.0;
        singletons += f64::from(run.len() == 1);
    }
    let rate = (array.len() as f64 / rows).min(1.0);
    Ok(values * distinct / (values - singletons + singletons * rate))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn sample(columns: [(usize, [u64; 2]); 2]) -> Sample {
        let array = |values: [u64; 2]| Arc::new(UInt64Array::from(values.to_vec())) as ArrayRef;
        let batch = RecordBatch::try_from_iter(columns.map(|(column, values)| (column_name(column), array(values))));
        Sample { batch: batch.unwrap(), distinct: columns.map(|(column, _)| (column, 2.0)).into(), complete: true }
    }

    #[test]
    fn only_samples_of_the_same_rows_are_joined() {
        let (old, wanted) = (sample([(1, [1, 2]), (4, [3, 4])]), BTreeSet::from([0, 4]));
        let joined = old.joined(&sample([(0, [5, 6]), (1, [1, 2])]), 1, &wanted).unwrap();
        assert_eq!(joined.batch, sample([(0, [5, 6]), (4, [3, 4])]).batch);
        assert!(old.joined(&sample([(0, [6, 5]), (1, [2, 1])]), 1, &wanted).is_none());
    }
}
