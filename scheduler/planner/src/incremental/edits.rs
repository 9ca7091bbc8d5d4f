//! Which stored rows of a view go, and which rows come. Rows are compared by their bytes, so `-0` is not `0`.
use std::sync::Arc;

use ancho_core::row_ids;
use ancho_exec::plan::changes::WriteForm;
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch, UInt32Array, new_null_array},
    compute::{CastOptions, cast_with_options, filter_record_batch, not, take_record_batch},
    datatypes::{Field, Schema, SchemaRef},
    error::ArrowError,
    row::{RowConverter, Rows, SortField},
};
use datafusion::common::{HashMap, HashSet};

type Result<T> = std::result::Result<T, ArrowError>;

const BATCH_ROWS: usize = 8192;

/// See the module.
pub(super) struct Edits {
    /// In the table's columns.
    rows: RecordBatch,
    converter: RowConverter,
    encoded: Rows,
    /// By how many copies each row is still to change.
    counts: HashMap<Box<[u8]>, i64>,
    /// Stored rows with their IDs.
    removed: Vec<RecordBatch>,
}

/// The columns in the types of the first fields of `schema`.
pub(super) fn typed(columns: &[ArrayRef], schema: &Schema) -> Result<Vec<ArrayRef>> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    columns.iter().zip(schema.fields()).map(|(own, field)| cast_with_options(own, field.data_type(), &strict)).collect()
}

fn converter(schema: &Schema) -> Result<RowConverter> {
    RowConverter::new(schema.fields().iter().map(|field| SortField::new(field.data_type().clone())).collect())
}

/// The first of each set of equal rows.
pub(super) fn distinct(rows: &RecordBatch) -> Result<RecordBatch> {
    let encoded = converter(rows.schema_ref())?.convert_columns(rows.columns())?;
    let mut seen = HashSet::new();
    filter_record_batch(rows, &BooleanArray::from_iter(encoded.iter().map(|row| Some(seen.insert(row.data())))))
}

impl Edits {
    /// Each row changes by its weight.
    pub(super) fn new(rows: RecordBatch, weights: impl Iterator<Item = i64>) -> Result<Self> {
        let converter = converter(rows.schema_ref())?;
        let encoded = converter.convert_columns(rows.columns())?;
        let mut counts: HashMap<Box<[u8]>, i64> = HashMap::with_capacity(rows.num_rows());
        for (row, weight) in encoded.iter().zip(weights) {
            *counts.entry(row.data().into()).or_default() += weight;
        }
        Ok(Self { rows, converter, encoded, counts, removed: Vec::new() })
    }

    /// The rows of which stored copies are still to be found.
    pub(super) fn wanted(&self) -> Result<RecordBatch> {
        let is_wanted = self.encoded.iter().map(|row| Some(self.counts[row.data()] < 0));
        filter_record_batch(&self.rows, &BooleanArray::from_iter(is_wanted))
    }

    /// How many copies are still to be removed, and how many to be added.
    pub(super) fn pending(&self) -> (u64, u64) {
        let sum = |sign: i64| -> u64 {
            self.counts.values().filter(|count| count.signum() == sign).map(|count| count.unsigned_abs()).sum()
        };
        (sum(-1), sum(1))
    }

    /// Removes those of the stored rows that are wanted, and says how many they are.
    pub(super) fn remove_wanted(&mut self, stored: &RecordBatch) -> Result<u64> {
        let found = filter_record_batch(stored, &self.settle(stored, -1)?)?;
        let count = found.num_rows() as u64;
        self.removed.push(found);
        Ok(count)
    }

    /// Removes the stored rows, except those that would be added again.
    pub(super) fn replace(&mut self, stored: &RecordBatch) -> Result<()> {
        let is_gone = not(&self.settle(stored, 1)?)?;
        self.removed.push(filter_record_batch(stored, &is_gone)?);
        Ok(())
    }

    /// Takes a copy off the count of each stored row whose count has this sign, and says which these are.
    fn settle(&mut self, stored: &RecordBatch, sign: i64) -> Result<BooleanArray> {
        let encoded = self.converter.convert_columns(&typed(stored.columns(), self.rows.schema_ref())?)?;
        let settled = encoded.iter().map(|row| {
            let count = self.counts.get_mut(row.data()).filter(|count| count.signum() == sign);
            Some(count.map(|count| *count -= sign).is_some())
        });
        Ok(settled.collect())
    }

    /// The input of the write, and by how many rows the table grows.
    pub(super) fn finish(mut self) -> Result<(SchemaRef, Vec<RecordBatch>, i64)> {
        let fields = WriteForm::Changes.input(self.rows.schema_ref());
        let fields = fields.iter().map(|field| Field::clone(field).with_nullable(true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let marked = |mut columns: Vec<ArrayRef>, rows: usize, is_new: bool| {
            columns.push(Arc::new(BooleanArray::from(vec![is_new; rows])));
            RecordBatch::try_new(Arc::clone(&schema), columns)
        };
        let (mut batches, mut growth) = (Vec::new(), 0);
        for gone in self.removed.iter().filter(|gone| gone.num_rows() > 0) {
            growth -= i64::try_from(gone.num_rows()).unwrap_or(i64::MAX);
            batches.push(marked(typed(gone.columns(), &schema)?, gone.num_rows(), false)?);
        }
        let mut positions = Vec::new();
        for (position, row) in (0_u32..).zip(self.encoded.iter()) {
            let copies = self.counts.remove(row.data()).unwrap_or(0).max(0);
            growth += copies;
            positions.extend((0..copies).map(|_| position));
        }
        for some in positions.chunks(BATCH_ROWS) {
            let added = take_record_batch(&self.rows, &UInt32Array::from(some.to_vec()))?;
            let no_ids = row_ids::fields().iter().map(|field| new_null_array(field.data_type(), some.len()));
            batches.push(marked(added.columns().iter().cloned().chain(no_ids).collect(), some.len(), true)?);
        }
        Ok((schema, batches, growth))
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, StringViewArray, UInt64Array};

    use super::*;

    fn rows(values: &[f64]) -> RecordBatch {
        RecordBatch::try_from_iter([("x", Arc::new(Float64Array::from(values.to_vec())) as ArrayRef)]).unwrap()
    }

    fn stored(values: &[f64]) -> RecordBatch {
        let numbers: ArrayRef = Arc::new(UInt64Array::from_iter_values(0..values.len() as u64));
        let files: ArrayRef = Arc::new(StringViewArray::from(vec!["f"; values.len()]));
        let columns = vec![Arc::clone(rows(values).column(0)), Arc::clone(&numbers), files, numbers];
        RecordBatch::try_new(row_ids::with_row_ids(&rows(&[]).schema()), columns).unwrap()
    }

    #[test]
    fn a_weight_counts_copies_and_the_zeros_differ() {
        let mut edits = Edits::new(rows(&[1.0, 0.0, -0.0, 2.0, 2.0]), [-2, -1, 3, 1, -1].into_iter()).unwrap();
        assert_eq!((edits.pending(), edits.wanted().unwrap().num_rows()), ((3, 3), 2));
        assert_eq!(edits.remove_wanted(&stored(&[1.0, 1.0, 1.0, -0.0, 2.0, 0.0])).unwrap(), 3);
        assert_eq!(edits.pending(), (0, 3));
        let (_, batches, growth) = edits.finish().unwrap();
        assert_eq!((Vec::from_iter(batches.iter().map(RecordBatch::num_rows)), growth), (vec![3, 3], 0));
    }

    #[test]
    fn rows_that_stay_are_not_written() {
        let mut edits = Edits::new(rows(&[1.0, 2.0]), std::iter::repeat(1)).unwrap();
        edits.replace(&stored(&[1.0, 1.0, 3.0])).unwrap();
        let (_, batches, growth) = edits.finish().unwrap();
        assert_eq!((Vec::from_iter(batches.iter().map(RecordBatch::num_rows)), growth), (vec![2, 1], -1));
    }
}
