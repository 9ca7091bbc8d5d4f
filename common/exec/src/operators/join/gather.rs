//! Copies chosen rows of a join's inputs into a batch.
use std::sync::{Arc, atomic::Ordering::Relaxed};

use ancho_core::ipc::string_views::{allocated_bytes, buffers, compact_if, compacted};
use arrow::{
    array::{Array, ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array},
    buffer::BooleanBuffer,
    compute::{concat, interleave, take},
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::{
    common::{JoinSide, JoinType, cast::as_boolean_array},
    error::Result,
    physical_plan::joins::utils::ColumnIndex,
};

use super::spec::Spec;

/// Output may refer to so many bytes of its input's strings, if the consumer [allows that](Spec::shares_strings).
const SHARED_BYTES: usize = 8 << 20;
/// Smaller batches are concatenated, which would list the same buffers many times.
const MIN_SHARING_ROWS: usize = 1024;

/// Some rows of one input.
#[derive(Clone, Copy)]
pub(super) enum Rows<'a> {
    All(&'a RecordBatch),
    At(&'a RecordBatch, &'a UInt32Array),
    Nulls,
}

impl<'a> Rows<'a> {
    /// A NULL index stands for a row of NULLs.
    pub(super) fn at(batch: &'a RecordBatch, indices: &'a UInt32Array) -> Self {
        if indices.null_count() == indices.len() {
            Self::Nulls
        } else if indices.len() == batch.num_rows()
            && indices.null_count() == 0
            && indices.values().iter().zip(0_u32..).fold(0_u32, |differs, (index, row)| differs | (index ^ row)) == 0
        {
            Self::All(batch)
        } else {
            Self::At(batch, indices)
        }
    }
}

/// What the columns of a batch are made from.
pub(super) struct Sources<'a> {
    pub(super) build: Rows<'a>,
    pub(super) probe: Rows<'a>,
    pub(super) mark: Option<BooleanBuffer>,
    pub(super) rows: usize,
}

impl Sources<'_> {
    /// Rows for the join's output.
    pub(super) fn output(&self, spec: &Spec) -> Result<RecordBatch> {
        let shares = self.rows >= MIN_SHARING_ROWS && spec.shares_strings.load(Relaxed);
        self.batch(&spec.schema, &spec.columns, if shares { shared } else { detached })
    }

    /// `finish` is applied to each column that was copied.
    pub(super) fn batch(
        &self,
        schema: &SchemaRef,
        columns: &[ColumnIndex],
        finish: fn(ArrayRef) -> Result<ArrayRef>,
    ) -> Result<RecordBatch> {
        let mut arrays: Vec<ArrayRef> = Vec::with_capacity(columns.len());
        for (column, field) in columns.iter().zip(schema.fields()) {
            let rows = match (column.side, &self.mark) {
                (JoinSide::Left, _) => self.build,
                (JoinSide::Right, _) => self.probe,
                (JoinSide::None, None) => Rows::Nulls,
                (JoinSide::None, Some(mark)) => {
                    arrays.push(Arc::new(BooleanArray::new(mark.clone(), None)));
                    continue;
                }
            };
            arrays.push(match rows {
                Rows::All(batch) => Arc::clone(batch.column(column.index)),
                Rows::At(batch, indices) => finish(taken(batch.column(column.index).as_ref(), indices)?)?,
                Rows::Nulls => new_null_array(field.data_type(), self.rows),
            });
        }
        batch_of(schema, arrays, self.rows)
    }
}

/// As [`take`], which lists all string buffers of the column again. A build side may have more than a batch has rows.
pub(super) fn taken(column: &dyn Array, indices: &UInt32Array) -> Result<ArrayRef> {
    if buffers(column).len() <= indices.len() {
        return Ok(take(column, indices, None)?);
    }
    let null = new_null_array(column.data_type(), 1);
    let rows: Vec<(usize, usize)> = indices.iter().map(|row| row.map_or((1, 0), |row| (0, row as usize))).collect();
    Ok(interleave(&[column, null.as_ref()], &rows)?)
}

/// What the rows of one side from `start` on add to the output apart from pairs, once it is known which are `matched`.
pub(super) fn unpaired(
    spec: &Spec,
    side: JoinSide,
    batch: &RecordBatch,
    start: usize,
    matched: &BooleanBuffer,
) -> Result<Option<RecordBatch>> {
    let chosen = match spec.kind {
        JoinType::LeftSemi | JoinType::RightSemi => matched.clone(),
        JoinType::LeftMark | JoinType::RightMark => BooleanBuffer::new_set(matched.len()),
        _ => !matched,
    };
    let mut indices = Vec::with_capacity(chosen.count_set_bits());
    indices.extend(chosen.set_indices().map(|row| (start + row) as u32));
    if indices.is_empty() {
        return Ok(None);
    }
    let indices = UInt32Array::from(indices);
    let rows = Rows::at(batch, &indices);
    let (build, probe) = if side == JoinSide::Left { (rows, Rows::Nulls) } else { (Rows::Nulls, rows) };
    Sources { build, probe, mark: Some(matched.clone()), rows: indices.len() }.output(spec).map(Some)
}

/// A batch that may have no columns.
pub(super) fn batch_of(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

/// The same, where unused columns may have been replaced by ones of the type NULL.
pub(super) fn with_columns(schema: &Schema, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let fields = schema.fields().iter().zip(&columns);
    let fields =
        fields.map(|(field, own)| Field::clone(field).with_data_type(own.data_type().clone()).with_nullable(true));
    batch_of(&Arc::new(Schema::new(fields.collect::<Vec<_>>())), columns, rows)
}

/// One array of at least one piece.
pub(super) fn concatenated(pieces: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(concat(&pieces.iter().map(|piece| piece.as_ref()).collect::<Vec<&dyn Array>>())?)
}

/// Where a condition is true.
pub(super) fn holds(condition: &ArrayRef) -> Result<BooleanBuffer> {
    let condition = as_boolean_array(condition.as_ref())?;
    Ok(condition.nulls().map_or_else(|| condition.values().clone(), |nulls| condition.values() & nulls.inner()))
}

/// The same values, in new buffers if they are views that use less than half of theirs, or nested ones with text to spare.
pub(super) fn detached(array: ArrayRef) -> Result<ArrayRef> {
    if array.data_type().is_nested() {
        return Ok(compacted(&array)?.unwrap_or(array));
    }
    let allocated = allocated_bytes(array.as_ref());
    Ok(compact_if(array, &|used| allocated > 2 * used))
}

fn shared(array: ArrayRef) -> Result<ArrayRef> {
    let is_small = !array.data_type().is_nested() && allocated_bytes(array.as_ref()) <= SHARED_BYTES;
    if is_small { Ok(array) } else { detached(array) }
}

#[cfg(test)]
mod tests {
    use arrow::array::StringViewArray;

    use super::*;

    #[test]
    fn a_few_rows_list_only_their_own_buffers() {
        let piece = |n: usize| -> ArrayRef { Arc::new(StringViewArray::from_iter_values([format!("{n:20}")])) };
        let column = concatenated(&(0..50).map(piece).collect::<Vec<_>>()).unwrap();
        let indices = UInt32Array::from(vec![Some(49), None, Some(7), Some(49)]);
        let rows = taken(column.as_ref(), &indices).unwrap();
        assert_eq!(&rows, &take(column.as_ref(), &indices, None).unwrap());
        assert_eq!((buffers(column.as_ref()).len(), buffers(rows.as_ref()).len()), (50, 2));
    }
}
