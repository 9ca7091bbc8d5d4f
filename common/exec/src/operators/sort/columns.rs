//! Gathers the values of one column of a run.
use ancho_kernels::interleave::{WIDTHS, interleave};
use arrow::{
    array::{Array, ArrayData, ArrayRef, make_array},
    buffer::{BooleanBuffer, Buffer, MutableBuffer, NullBuffer},
};
use datafusion::error::Result;

#[derive(Debug)]
pub(super) struct Chunks {
    arrays: Vec<ArrayRef>,
    /// The width of the values and the bytes of each array, if the kernel takes them.
    fixed: Option<(usize, Vec<Buffer>)>,
}

impl Chunks {
    pub(super) fn new(arrays: Vec<ArrayRef>) -> Self {
        let width = arrays.first().and_then(|first| first.data_type().primitive_width());
        let bytes = || arrays.iter().map(|array| array.to_data().buffers()[0].clone()).collect::<Vec<_>>();
        Self { fixed: width.filter(|width| WIDTHS.contains(width)).map(|width| (width, bytes())), arrays }
    }

    /// The values at `rows`, each an array's index and a row in it.
    pub(super) fn gather(&self, rows: &[(usize, usize)]) -> Result<ArrayRef> {
        let Some((width, buffers)) = &self.fixed else {
            let arrays: Vec<&dyn Array> = self.arrays.iter().map(|array| array.as_ref()).collect();
            return Ok(arrow::compute::interleave(&arrays, rows)?);
        };
        let mut values = MutableBuffer::from_len_zeroed(width * rows.len());
        interleave(&buffers.iter().map(Buffer::as_slice).collect::<Vec<_>>(), *width, rows, values.as_slice_mut());
        let nulls: Vec<Option<&NullBuffer>> = self.arrays.iter().map(|array| array.nulls()).collect();
        let is_valid = |at: usize| nulls[rows[at].0].is_none_or(|nulls| nulls.is_valid(rows[at].1));
        let has_nulls = nulls.iter().flatten().any(|nulls| nulls.null_count() > 0);
        let nulls = has_nulls.then(|| NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), is_valid)));
        let data = ArrayData::builder(self.arrays[0].data_type().clone()).len(rows.len()).add_buffer(values.into());
        Ok(make_array(data.nulls(nulls).build()?))
    }
}
