//! Releases the text that string views no longer refer to.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, GenericByteViewArray, make_array},
    datatypes::{ByteViewType, DataType},
};
use datafusion::error::Result;

pub(super) fn compact(array: ArrayRef) -> Result<ArrayRef> {
    Ok(compacted(&array)?.unwrap_or(array))
}

/// `None` if the array is compact already.
pub fn compacted(array: &ArrayRef) -> Result<Option<ArrayRef>> {
    match array.data_type() {
        DataType::Utf8View => Ok(compacted_views(array.as_string_view())),
        DataType::BinaryView => Ok(compacted_views(array.as_binary_view())),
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

fn compacted_views<T: ByteViewType>(array: &GenericByteViewArray<T>) -> Option<ArrayRef> {
    let held = buffer_bytes(array);
    let wasteful = held > 0 && held - held / 8 > array.total_buffer_bytes_used();
    wasteful.then(|| Arc::new(array.gc()) as ArrayRef)
}

/// The text that the array keeps alive.
pub fn buffer_bytes<T: ByteViewType>(array: &GenericByteViewArray<T>) -> usize {
    array.data_buffers().iter().map(|buffer| buffer.len()).sum()
}
