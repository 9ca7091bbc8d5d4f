//! The rows that wait for one radix partition. Each is copied once, into a block that becomes a batch without a copy.
use std::{collections::VecDeque, sync::Arc};

use ancho_kernels::groups::append_rows;
use arrow::{
    array::{ArrayData, BooleanBufferBuilder, NullBufferBuilder, RecordBatch, make_array},
    buffer::{BooleanBuffer, Buffer, NullBuffer},
    datatypes::{DataType, Schema, SchemaRef},
};
use datafusion::error::Result;

/// The bytes of a value, rounded up, if blocks can hold its type.
pub(super) fn width_of(data_type: &DataType) -> Option<usize> {
    data_type.primitive_width().or((*data_type == DataType::Boolean).then_some(1))
}

/// With the bits for NULLs.
pub(super) fn row_bytes(schema: &Schema) -> usize {
    let values: usize = schema.fields().iter().filter_map(|field| width_of(field.data_type())).sum();
    values + schema.fields().len().div_ceil(8)
}

pub(super) struct Blocks {
    schema: SchemaRef,
    block_rows: usize,
    full: VecDeque<RecordBatch>,
    /// The columns of the block that is being filled, if there is one.
    open: Vec<Column>,
    open_rows: usize,
}

impl Blocks {
    pub(super) fn new(schema: &SchemaRef, block_rows: usize) -> Self {
        Self { schema: Arc::clone(schema), block_rows, full: VecDeque::new(), open: Vec::new(), open_rows: 0 }
    }

    pub(super) fn rows(&self) -> usize {
        self.full.len() * self.block_rows + self.open_rows
    }

    /// The rows that it has allocated memory for.
    pub(super) fn capacity(&self) -> usize {
        (self.full.len() + usize::from(self.open_rows > 0)) * self.block_rows
    }

    /// Appends some rows of `columns`, which have the schema's types.
    pub(super) fn push(&mut self, columns: &[ArrayData], mut rows: &[u32]) -> Result<()> {
        while !rows.is_empty() {
            if self.open.is_empty() {
                self.open = columns.iter().map(|column| Column::new(column.data_type(), self.block_rows)).collect();
            }
            let (now, later) = rows.split_at(rows.len().min(self.block_rows - self.open_rows));
            self.open.iter_mut().zip(columns).for_each(|(column, source)| column.append(source, now));
            self.open_rows += now.len();
            if self.open_rows == self.block_rows {
                let block = self.close()?;
                self.full.push_back(block);
            }
            rows = later;
        }
        Ok(())
    }

    /// Removes the oldest block.
    pub(super) fn pop(&mut self) -> Result<Option<RecordBatch>> {
        match self.full.pop_front() {
            None if self.open_rows > 0 => self.close().map(Some),
            block => Ok(block),
        }
    }

    fn close(&mut self) -> Result<RecordBatch> {
        let (rows, mut arrays) = (std::mem::take(&mut self.open_rows), Vec::new());
        for (Column { values, mut nulls }, field) in self.open.drain(..).zip(self.schema.fields()) {
            let values = match values {
                Values::Bytes { bytes, .. } => Buffer::from_vec(bytes),
                Values::Bits(mut bits) => bits.finish().into_inner(),
            };
            let data = ArrayData::builder(field.data_type().clone()).len(rows).add_buffer(values);
            arrays.push(make_array(data.nulls(nulls.finish()).align_buffers(true).build()?));
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), arrays)?)
    }
}

struct Column {
    values: Values,
    nulls: NullBufferBuilder,
}

enum Values {
    Bytes { bytes: Vec<u8>, width: usize },
    Bits(BooleanBufferBuilder),
}

impl Column {
    fn new(data_type: &DataType, rows: usize) -> Self {
        let values = match data_type.primitive_width() {
            Some(width) => Values::Bytes { bytes: Vec::with_capacity(rows * width), width },
            None => Values::Bits(BooleanBufferBuilder::new(rows)),
        };
        Self { values, nulls: NullBufferBuilder::new(rows) }
    }

    fn append(&mut self, source: &ArrayData, rows: &[u32]) {
        let (values, offset) = (source.buffers()[0].as_slice(), source.offset());
        match &mut self.values {
            Values::Bytes { bytes, width } => append_rows(&values[offset * *width..], *width, rows, bytes),
            Values::Bits(bits) => bits.append_buffer(&bits_at(values, offset, rows)),
        }
        match source.nulls() {
            Some(nulls) => self.nulls.append_buffer(&NullBuffer::new(bits_at(nulls.validity(), nulls.offset(), rows))),
            None => self.nulls.append_n_non_nulls(rows.len()),
        }
    }
}

fn bits_at(bits: &[u8], offset: usize, rows: &[u32]) -> BooleanBuffer {
    BooleanBuffer::collect_bool(rows.len(), |at| arrow::util::bit_util::get_bit(bits, offset + rows[at] as usize))
}
