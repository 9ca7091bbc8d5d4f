//! Results as `DataRow` messages, in the types that the client was told.
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    postgres::{Base, Encoder, Format, PgType, with_length},
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    datatypes::{Field, Fields, Schema},
};

use crate::binding::fit;

/// Encodes the batches of one result.
#[derive(Debug, Clone)]
pub(crate) struct RowEncoder {
    described: Fields,
    formats: Vec<Format>,
    zone: Option<String>,
}

impl RowEncoder {
    pub(crate) fn new(described: &Schema, formats: &[Format], zone: Option<&str>) -> Self {
        Self { described: described.fields().clone(), formats: formats.to_vec(), zone: zone.map(str::to_owned) }
    }

    /// Appends one message for each row.
    pub(crate) fn data_rows(&self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let columns = self.columns(batch)?;
        (0..batch.num_rows())
            .try_for_each(|row| message(b'D', out, |out| tuple(&columns, row, out)))
            .map_err(unsendable)
    }

    pub(super) fn columns(&self, batch: &RecordBatch) -> Result<Vec<Encoder>> {
        if batch.num_columns() != self.described.len() {
            return Err(changed("the result has other columns than were described"));
        }
        let columns = batch.columns().iter().zip(self.described.iter()).zip(&self.formats);
        columns.map(|((values, field), format)| self.column(values, field, *format)).collect()
    }

    /// A plan's types can follow the bound values, or a change of a table.
    fn column(&self, values: &ArrayRef, field: &Field, format: Format) -> Result<Encoder> {
        let (actual, described, zone) =
            (PgType::of_type(values.data_type()), PgType::of_type(field.data_type()), self.zone.as_deref());
        if actual == described || values.logical_null_count() == values.len() {
            return Encoder::of_field(values, field, format, zone).map_err(unsendable);
        }
        if PgType::of(field) == PgType::from(Base::Text) {
            return Encoder::new(values, actual, Format::Text, zone);
        }
        let is_number = |of: PgType| PgType::from(of.base).category() == 'N';
        let are_alike = is_number(actual) && is_number(described) && actual.array == described.array;
        match fit(values, field.data_type()) {
            Ok(values) if are_alike => Encoder::of_field(&values, field, format, zone),
            _ => {
                let (name, actual, described) = (field.name(), actual.sql_name(-1), described.sql_name(-1));
                Err(changed(&format!("column {name} is {actual}, but was described as {described}")))
            }
        }
    }
}

/// `Unsupported` is kept for [`changed`]: running the statement again would not help here, and could repeat a write.
fn unsendable(error: Error) -> Error {
    if error.kind == ErrorKind::Unsupported {
        Error::invalid(error.message).with(Condition::TypeMismatch)
    } else {
        error
    }
}

/// Drivers then prepare the statement again.
fn changed(what: &str) -> Error {
    Error::unsupported(format!("cached plan must not change result type: {what}"))
}

/// Appends a whole message, or nothing.
pub(super) fn message(tag: u8, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let start = out.len();
    out.push(tag);
    with_length(out, 4, body).inspect_err(|_| out.truncate(start))
}

/// A row as `DataRow` and binary `COPY` have it.
pub(super) fn tuple(columns: &[Encoder], row: usize, out: &mut Vec<u8>) -> Result<()> {
    let count = i16::try_from(columns.len())
        .map_err(|_| Error::invalid("a result may have at most 32767 columns").with(Condition::LimitExceeded))?;
    out.extend_from_slice(&count.to_be_bytes());
    columns.iter().try_for_each(|column| column.write_field(row, out))
}
