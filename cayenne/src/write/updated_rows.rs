//! Rows of a stored file with the new values of an update.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanBufferBuilder, PrimitiveArray, RecordBatch, downcast_primitive_array,
};
use arrow::buffer::NullBuffer;
use arrow::compute::interleave;
use arrow::datatypes::{ArrowPrimitiveType, SchemaRef};
use arrow::error::ArrowError;
use datafusion::execution::TaskContext;
use futures::StreamExt;
use futures::stream::BoxStream;
use roaring::RoaringTreemap;

use super::assigned::Assigned;
use crate::error::{Error, Result};
use crate::partition::pin::PinnedVersion;
use crate::scan::selected::scan_positions;
use crate::scan::{ScanRequest, scan};

/// Where the values of a column come from, by its place among the columns that are read and among the assigned ones.
enum Source {
    Stored(usize),
    Assigned(usize),
    Both(usize, usize),
}

struct Merge {
    schema: SchemaRef,
    sources: Vec<Source>,
    assigned: Assigned,
    /// Only the updated rows are read.
    is_dense: bool,
    /// Rows so far, and the updated ones among them.
    rows: usize,
    updated: usize,
}

/// These columns of the rows at `positions` of the pin's only file: either the updated rows, or all, which the pin shows.
/// The values are those of the columns `assigned_to`.
pub(super) fn updated_rows(
    pin: &PinnedVersion,
    (positions, columns): (RoaringTreemap, &[usize]),
    (assigned, assigned_to): (Assigned, &[usize]),
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let is_dense = positions.len() == assigned.positions.len() as u64;
    let (mut sources, mut read) = (Vec::new(), Vec::new());
    for column in columns {
        let source = match assigned_to.iter().position(|other| other == column) {
            Some(values) if is_dense => Source::Assigned(values),
            Some(values) => Source::Both(read.len(), values),
            None => Source::Stored(read.len()),
        };
        if !matches!(source, Source::Assigned(_)) {
            read.push(*column);
        }
        sources.push(source);
    }
    let memory_pool = pin.inner().options.memory_pool.clone();
    let request = ScanRequest { projection: Some(read), in_order: true, memory_pool, ..ScanRequest::default() };
    // A scan would turn the positions of all rows into bits, one by one.
    let plan = match is_dense {
        true => scan_positions(pin, &pin.files()[0], positions, &request)?,
        false => scan(std::slice::from_ref(pin), &request)?,
    };
    let stored = plan.execute(0, Arc::new(TaskContext::default()))?;
    let schema = pin.view().schema.project(columns)?.logical;
    let mut merge = Merge { schema, sources, assigned, is_dense, rows: 0, updated: 0 };
    let rows = stored.map(move |stored| -> Result<RecordBatch> {
        merge.with_values(&stored?).map_err(|source| Error::Arrow { action: "cannot update rows", source })
    });
    Ok(rows.boxed())
}

impl Merge {
    fn with_values(&mut self, stored: &RecordBatch) -> std::result::Result<RecordBatch, ArrowError> {
        let (first, rows, from) = (self.rows, stored.num_rows(), self.updated);
        let left = &self.assigned.positions.values()[from..];
        let count = match self.is_dense {
            true => rows.min(left.len()),
            false => left.partition_point(|position| (*position as usize) < first + rows),
        };
        (self.rows, self.updated) = (first + rows, from + count);
        let places: Vec<usize> = match self.is_dense {
            true => Vec::new(),
            false => left[..count].iter().map(|position| *position as usize - first).collect(),
        };
        let new = |values: usize| self.assigned.values[values].slice(from, count);
        let column = |source: &Source| -> std::result::Result<ArrayRef, ArrowError> {
            match *source {
                Source::Assigned(values) => Ok(new(values)),
                Source::Both(old, values) if count > 0 => {
                    replaced(stored.column(old).as_ref(), &places, new(values).as_ref())
                }
                Source::Stored(old) | Source::Both(old, _) => Ok(Arc::clone(stored.column(old))),
            }
        };
        let columns = self.sources.iter().map(column).collect::<std::result::Result<Vec<_>, _>>()?;
        RecordBatch::try_new(Arc::clone(&self.schema), columns)
    }
}

/// `old` with the values of `new` at these places.
fn replaced(old: &dyn Array, places: &[usize], new: &dyn Array) -> std::result::Result<ArrayRef, ArrowError> {
    if old.data_type() == new.data_type() {
        downcast_primitive_array! {
            old => { return Ok(patched(old, places, new)); }
            _ => {}
        }
    }
    let mut picks: Vec<(usize, usize)> = (0..old.len()).map(|row| (0, row)).collect();
    for (value, place) in places.iter().enumerate() {
        picks[*place] = (1, value);
    }
    interleave(&[old, new], &picks)
}

/// The same for values of a fixed width, which need no work for each of the other rows.
fn patched<T: ArrowPrimitiveType>(old: &PrimitiveArray<T>, places: &[usize], new: &dyn Array) -> ArrayRef {
    let (new, mut values) = (new.as_primitive::<T>(), old.values().to_vec());
    for (place, value) in places.iter().zip(new.values().iter()) {
        values[*place] = *value;
    }
    let nulls = (old.null_count() + new.null_count() > 0).then(|| {
        let mut valid = BooleanBufferBuilder::new(old.len());
        match old.nulls() {
            Some(nulls) => valid.append_buffer(nulls.inner()),
            None => valid.append_n(old.len(), true),
        }
        for (value, place) in places.iter().enumerate() {
            valid.set_bit(*place, new.is_valid(value));
        }
        NullBuffer::new(valid.finish())
    });
    Arc::new(PrimitiveArray::<T>::new(values.into(), nulls).with_data_type(old.data_type().clone()))
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;
    use arrow::compute::cast;
    use arrow::datatypes::DataType;

    use super::*;

    #[test]
    fn values_and_nulls_are_replaced_in_slices_of_any_type() {
        for data_type in [DataType::Int32, DataType::Decimal128(20, 2), DataType::Utf8] {
            let array = |values: &[Option<i64>]| cast(&Int64Array::from(values.to_vec()), &data_type).unwrap();
            for third in [None, Some(3)] {
                let old = array(&[Some(0), Some(1), Some(2), third, third]).slice(1, 4);
                for first in [None, Some(7)] {
                    let new = array(&[Some(6), first, Some(8)]).slice(1, 2);
                    let found = replaced(old.as_ref(), &[0, 2], new.as_ref()).unwrap();
                    assert_eq!(&found, &array(&[first, Some(2), Some(8), third]), "{data_type}");
                }
            }
        }
    }
}
