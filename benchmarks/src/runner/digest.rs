//! A quick test that two large results hold the same rows, in any order.

use arrow::compute::cast;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use std::hash::{DefaultHasher, Hash, Hasher};

/// False also for rows that are equal only under SQL's rules, such as integers of two widths.
pub(super) fn same_rows(expected: &[RecordBatch], actual: &[RecordBatch]) -> bool {
    digest(expected).is_some_and(|expected| digest(actual) == Some(expected))
}

/// The column types, and the sum of the rows' hashes.
fn digest(batches: &[RecordBatch]) -> Option<(Vec<DataType>, u128)> {
    let types: Vec<DataType> = batches.first()?.schema().fields().iter().map(|f| plain(f.data_type())).collect();
    let converter = RowConverter::new(types.iter().cloned().map(SortField::new).collect()).ok()?;
    let mut sum = 0;
    for batch in batches {
        let columns = batch.columns().iter().zip(&types).map(|(column, to)| cast(column, to).ok());
        let rows = converter.convert_columns(&columns.collect::<Option<Vec<_>>>()?).ok()?;
        for row in &rows {
            let mut hasher = DefaultHasher::new();
            row.hash(&mut hasher);
            sum += u128::from(hasher.finish());
        }
    }
    Some((types, sum))
}

fn plain(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Dictionary(_, values) => plain(values),
        DataType::Utf8 | DataType::LargeUtf8 => DataType::Utf8View,
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, Int64Array, StringArray};
    use std::sync::Arc;

    fn batch(numbers: &[i64], strings: &[&str]) -> RecordBatch {
        let numbers: ArrayRef = Arc::new(Int64Array::from(numbers.to_vec()));
        let strings: ArrayRef = Arc::new(StringArray::from(strings.to_vec()));
        RecordBatch::try_from_iter([("n", numbers), ("s", strings)]).expect("a batch")
    }

    #[test]
    fn the_order_does_not_count_but_pairs_and_copies_do() {
        let expected = [batch(&[1, 2], &["a", "b"])];
        assert!(same_rows(&expected, &[batch(&[2], &["b"]), batch(&[1], &["a"])]));
        assert!(!same_rows(&expected, &[batch(&[1, 2], &["b", "a"])]));
        assert!(!same_rows(&expected, &[batch(&[1, 2, 2, 2], &["a", "b", "b", "b"])]));
    }
}
