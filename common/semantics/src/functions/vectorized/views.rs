//! Compacts the string views of values that an operator keeps, also inside nested ones.
use std::sync::Arc;

use ancho_core::ipc::string_views::{compact_if, held_bytes};
use arrow::{
    array::{Array, ArrayRef, RecordBatch, RecordBatchOptions, make_array},
    datatypes::DataType,
};
use datafusion::error::Result;

pub(super) fn compact(array: ArrayRef) -> Result<ArrayRef> {
    Ok(compacted(&array)?.unwrap_or(array))
}

/// The batch with view arrays that keep little more text alive than they refer to.
pub fn compact_batch(batch: &RecordBatch) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(|column| Ok(compacted(column)?.unwrap_or_else(|| Arc::clone(column))));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns.collect::<Result<_>>()?, &options)?)
}

/// `None` if the array is compact already.
pub fn compacted(array: &ArrayRef) -> Result<Option<ArrayRef>> {
    match array.data_type() {
        DataType::Utf8View | DataType::BinaryView => {
            let held = held_bytes(array.as_ref());
            let smaller = compact_if(Arc::clone(array), &|used| held - held / 8 > used);
            Ok((!Arc::ptr_eq(&smaller, array)).then_some(smaller))
        }
        data_type if data_type.is_primitive() => Ok(None),
        _ => {
            let data = array.to_data();
            let mut children = data.child_data().to_vec();
            let mut changed = false;
            for child in &mut children {
                if let Some(smaller) = compacted(&make_array(child.clone()))? {
                    *child = smaller.to_data();
                    changed = true;
                }
            }
            Ok(if changed { Some(make_array(data.into_builder().child_data(children).build()?)) } else { None })
        }
    }
}
