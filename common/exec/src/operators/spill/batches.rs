//! Measures, compacts and gathers the batches that an operator holds.
use std::sync::Arc;

use ancho_core::ipc::string_views::{self, held_bytes};
pub(in crate::operators) use ancho_semantics::functions::vectorized::views::compact_batch as compact;
use arrow::{
    array::{Array, ArrayData, RecordBatch, RecordBatchOptions},
    compute::interleave,
    datatypes::{DataType, SchemaRef},
};
use datafusion::error::Result;

/// The bytes of the batch's own rows. Unlike Arrow's sizes, this counts neither the rest of a sliced buffer nor a buffer
/// that columns share, as those of a batch from the network or from a spill file do.
pub(in crate::operators) fn used_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| array_bytes(column.as_ref())).sum()
}

fn array_bytes(array: &dyn Array) -> usize {
    match array.data_type() {
        DataType::Utf8View | DataType::BinaryView => {
            array.len() * size_of::<u128>() + held_bytes(array).min(string_views::used_bytes(array))
        }
        data_type => match data_type.primitive_width() {
            Some(width) => width * array.len() + array.len() / 8,
            None => {
                let data = array.to_data();
                data.get_slice_memory_size().unwrap_or_else(|_| array.get_array_memory_size()) + nested_text(&data)
            }
        },
    }
}

/// The data buffers of view arrays inside a nested array, which Arrow's slice size leaves out.
fn nested_text(data: &ArrayData) -> usize {
    match data.data_type() {
        DataType::Utf8View | DataType::BinaryView => data.buffers().iter().skip(1).map(|buffer| buffer.len()).sum(),
        _ => data.child_data().iter().map(nested_text).sum(),
    }
}

/// One batch of the rows at `rows`, each a batch's index and a row in it. `batches` must not be empty.
pub(in crate::operators) fn gather(
    schema: &SchemaRef,
    batches: &[RecordBatch],
    rows: &[(usize, usize)],
) -> Result<RecordBatch> {
    let mut columns = Vec::with_capacity(schema.fields().len());
    for column in 0..schema.fields().len() {
        let arrays: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(column).as_ref()).collect();
        columns.push(interleave(&arrays, rows)?);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int64Array, StringViewArray};

    use super::*;

    #[test]
    fn a_slice_counts_and_keeps_only_its_rows() {
        let texts = StringViewArray::from_iter_values((0..1000).map(|i| format!("{i:020}")));
        let columns: [(&str, ArrayRef); 2] =
            [("n", Arc::new(Int64Array::from_iter_values(0..1000))), ("text", Arc::new(texts))];
        let slice = RecordBatch::try_from_iter(columns).unwrap().slice(500, 16);
        assert_eq!(used_bytes(&slice), 16 * 8 + 2 + 16 * 16 + 16 * 20);
        let compact = compact(&slice).unwrap();
        assert_eq!(compact, slice);
        assert_eq!(held_bytes(compact.column(1).as_ref()), 16 * 20);
    }
}
