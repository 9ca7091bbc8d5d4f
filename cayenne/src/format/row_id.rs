//! Names of rows: the file that holds a row and the row's position in it. They stay as long as the file does.

use std::collections::BTreeMap;
use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt64Array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Int32Type, UInt64Type};
use roaring::{RoaringBitmap, RoaringTreemap};
use uuid::Uuid;

/// The column in which a scan with [`row_ids`](crate::ScanRequest::row_ids) gives the file of a row: `Utf8View`, 32 hexadecimal digits.
pub const FILE_COLUMN: &str = "__ancho_file";
/// The column in which a scan with [`row_ids`](crate::ScanRequest::row_ids) gives the position of a row in its file: `UInt64`.
pub const ROW_COLUMN: &str = "__ancho_row";

/// A file's id in [`FILE_COLUMN`].
pub(crate) fn file_text(id: Uuid) -> String {
    id.simple().to_string()
}

/// The rows that a batch names; the message says what is wrong with it.
pub(crate) fn rows_by_file(batch: &RecordBatch) -> Result<BTreeMap<Uuid, Vec<u64>>, String> {
    Ok(named_rows(batch)?.into_iter().map(|(file, rows)| (file, rows.positions)).collect())
}

/// The rows of one file that a batch names.
#[derive(Default)]
pub(crate) struct NamedRows {
    pub(crate) positions: Vec<u64>,
    /// Where they are in the batch.
    pub(crate) places: Vec<Range<u64>>,
}

/// As [`rows_by_file`], with their places in the batch.
pub(crate) fn named_rows(batch: &RecordBatch) -> Result<BTreeMap<Uuid, NamedRows>, String> {
    let files = column(batch, FILE_COLUMN)?;
    let rows = typed(column(batch, ROW_COLUMN)?, ROW_COLUMN, &DataType::UInt64)?;
    let rows = rows.as_primitive::<UInt64Type>().values();
    // Neighbours are mostly of one file: a text is read once per run of equal ones.
    let starts = UInt64Array::from(match (files.as_dictionary_opt::<Int32Type>(), files.as_string_view_opt()) {
        (Some(files), _) => run_starts(&files.keys().values()[..]),
        (_, Some(files)) => run_starts(&files.views()[..]),
        _ => (0..files.len() as u64).collect(),
    });
    let texts = take(files, &starts, None).map_err(|error| format!("column '{FILE_COLUMN}': {error}"))?;
    let texts = typed(&texts, FILE_COLUMN, &DataType::Utf8View)?;
    let mut by_file: BTreeMap<Uuid, NamedRows> = BTreeMap::new();
    for (run, start) in starts.values().iter().enumerate() {
        let text = texts.as_string_view().value(run);
        let end = starts.values().get(run + 1).map_or(rows.len(), |next| *next as usize);
        let file =
            Uuid::try_parse(text).map_err(|_| format!("'{text}' in column '{FILE_COLUMN}' names no data file"))?;
        let named = by_file.entry(file).or_default();
        named.positions.extend_from_slice(&rows[*start as usize..end]);
        named.places.push(*start..end as u64);
    }
    Ok(by_file)
}

/// The positions as a set. Scans mostly give them in ascending order, which needs no search for each.
pub(crate) fn position_set(positions: &[u64]) -> RoaringTreemap {
    let ascending = positions.first().zip(positions.last());
    let ascending = ascending.filter(|(_, last)| **last <= u64::from(u32::MAX) && positions.is_sorted_by(|a, b| a < b));
    let low = match ascending {
        Some((&first, &last)) if last - first + 1 == positions.len() as u64 => {
            let mut all = RoaringBitmap::new();
            all.insert_range(first as u32..=last as u32);
            // Roaring unites and subtracts runs one at a time.
            all.remove_run_compression();
            Some(all)
        }
        Some(_) => RoaringBitmap::from_sorted_iter(positions.iter().map(|position| *position as u32)).ok(),
        None => None,
    };
    low.map_or_else(|| positions.iter().copied().collect(), |low| RoaringTreemap::from_bitmaps([(0, low)]))
}

fn run_starts<T: PartialEq>(values: &[T]) -> Vec<u64> {
    let (mut starts, mut next) = (Vec::new(), 0);
    for run in values.chunk_by(|a, b| a == b) {
        starts.push(next);
        next += run.len() as u64;
    }
    starts
}

fn column<'a>(batch: &'a RecordBatch, name: &str) -> Result<&'a ArrayRef, String> {
    let array = batch.column_by_name(name).ok_or_else(|| format!("the batch has no column '{name}'"))?;
    without_nulls(array, name).map(|()| array)
}

fn typed(array: &ArrayRef, name: &str, data_type: &DataType) -> Result<ArrayRef, String> {
    let array = cast(array, data_type).map_err(|error| format!("column '{name}': {error}"))?;
    without_nulls(&array, name).map(|()| array)
}

fn without_nulls(array: &ArrayRef, name: &str) -> Result<(), String> {
    match array.logical_null_count() {
        0 => Ok(()),
        nulls => Err(format!("column '{name}' holds {nulls} NULL values")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{DictionaryArray, StringArray, UInt32Array};

    use super::*;

    fn batch(files: Vec<Option<&str>>, rows: Vec<u64>) -> RecordBatch {
        let columns: [(&str, ArrayRef); 2] =
            [(ROW_COLUMN, Arc::new(UInt64Array::from(rows))), (FILE_COLUMN, Arc::new(StringArray::from(files)))];
        RecordBatch::try_from_iter(columns).unwrap()
    }

    #[test]
    fn rows_are_collected_by_file() {
        let (a, b) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let (of_a, of_b) = (file_text(a), file_text(b));
        let files = vec![Some(of_a.as_str()), Some(&of_a), Some(&of_b), Some(&of_a)];
        let found = rows_by_file(&batch(files, vec![5, 1, 0, 9])).unwrap();
        assert_eq!(found, BTreeMap::from([(a, vec![5, 1, 9]), (b, vec![0])]));
        assert!(rows_by_file(&batch(vec![], vec![])).unwrap().is_empty());
    }

    #[test]
    fn a_dictionary_of_files_and_narrow_positions_name_the_same_rows() {
        let (a, b) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let (of_a, of_b) = (file_text(a), file_text(b));
        let files: DictionaryArray<Int32Type> =
            [&of_b, &of_a, &of_a, &of_b, &of_a, &of_a].into_iter().map(String::as_str).collect();
        let columns: [(&str, ArrayRef); 2] =
            [(FILE_COLUMN, Arc::new(files)), (ROW_COLUMN, Arc::new(UInt32Array::from(vec![7, 5, 1, 0, 9, 2])))];
        let found = rows_by_file(&RecordBatch::try_from_iter(columns).unwrap().slice(1, 5)).unwrap();
        assert_eq!(found, BTreeMap::from([(a, vec![5, 1, 9, 2]), (b, vec![0])]));
    }

    #[test]
    fn positions_in_any_order_give_the_same_set() {
        let dense: Vec<u64> = (0..70_000).step_by(3).collect();
        let gapless: Vec<u64> = (5..70_000).collect();
        for positions in
            [vec![], vec![7], dense, gapless, vec![4, 4, 6], vec![9, 2], vec![1, 1 << 32], vec![1 << 32, 1]]
        {
            assert_eq!(position_set(&positions), positions.iter().copied().collect::<RoaringTreemap>());
        }
    }

    #[test]
    fn what_names_no_rows_is_refused() {
        assert!(rows_by_file(&batch(vec![None], vec![1])).unwrap_err().contains("NULL"));
        assert!(rows_by_file(&batch(vec![Some("x")], vec![1])).unwrap_err().contains("names no data file"));
        let without = batch(vec![], vec![]).project(&[0]).unwrap();
        assert!(rows_by_file(&without).unwrap_err().contains(FILE_COLUMN));
    }
}
