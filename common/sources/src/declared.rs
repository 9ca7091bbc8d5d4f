//! The types of `columns`, for the columns that a connector does not itself read in them.
//!
//! Such a split starts with the connector's types, and its rows are converted as those of files are.
use std::sync::Arc;

use ancho_core::{
    convert::convert,
    error::{Error, Result},
    source::remote::{Remote, mapping::declared_type},
};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
    ipc::{reader::StreamReader, writer::StreamWriter},
};
use bytes::Bytes;
use futures::StreamExt;

use crate::Batches;

const MARK: &[u8] = b"\0declared\0";

/// The columns of a source, in their declared types.
#[must_use]
pub fn schema(remote: &Remote, own: &Schema) -> SchemaRef {
    let fields = own.fields().iter().map(|field| match declared_type(remote, field.name()) {
        Some(to) if to != *field.data_type() => Arc::new(Field::new(field.name(), to, field.is_nullable())),
        _ => Arc::clone(field),
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), own.metadata().clone()))
}

/// A split whose connector returns the columns `own`, for a reader that asks for other types.
pub fn split(own: &Schema, split: &[u8]) -> Result<Bytes> {
    let header = StreamWriter::try_new(Vec::new(), own).and_then(StreamWriter::into_inner)?;
    let length = (header.len() as u64).to_le_bytes();
    Ok([MARK, length.as_slice(), header.as_slice(), split].concat().into())
}

/// The arguments of [`split`]; `None` for a connector's own split.
pub(crate) fn parts(split: &Bytes) -> Option<(SchemaRef, Bytes)> {
    let (length, rest) = split.strip_prefix(MARK)?.split_first_chunk::<8>()?;
    let (header, inner) = rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    Some((StreamReader::try_new(header, None).ok()?.schema(), split.slice_ref(inner)))
}

pub(crate) fn converted(batches: Batches, schema: SchemaRef) -> Batches {
    let each = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
        let (batch, mut columns) = (batch?, Vec::new());
        for ((values, from), to) in batch.columns().iter().zip(batch.schema_ref().fields()).zip(schema.fields()) {
            columns.push(convert(values, from, to.data_type()).map_err(|bad| {
                Error::out_of_range(format!(
                    "column `{}`: {}; declare another type in `columns`",
                    to.name(),
                    bad.message
                ))
            })?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
    };
    batches.map(each).boxed()
}
