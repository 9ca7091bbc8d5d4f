//! Builds batches from documents.
use std::{
    collections::{HashMap, HashSet},
    mem,
};

use ancho_core::{
    convert::type_name,
    error::{Error, Result},
    source::remote::{Remote, mapping::declared_type},
};
use arrow::{
    array::{RecordBatch, RecordBatchOptions, new_empty_array},
    datatypes::{DataType, SchemaRef},
};
use datafusion::common::ScalarValue;

use super::{Document, EXTRA, Value, convert::convert, value::object};

pub(crate) struct Rows {
    schema: SchemaRef,
    /// All columns of the table but [`EXTRA`], with their places in `schema`.
    places: HashMap<String, Option<usize>>,
    extra: Option<usize>,
    misfits_as_null: bool,
    key: Vec<String>,
    columns: Vec<Vec<Option<ScalarValue>>>,
    rows: usize,
    bytes: usize,
}

impl Rows {
    /// For the columns `schema` of a table that has `columns`.
    pub(crate) fn new(schema: SchemaRef, columns: &[String]) -> Self {
        let read = schema.fields().iter().enumerate().map(|(place, field)| (field.name().clone(), Some(place)));
        let mut places: HashMap<_, _> = columns.iter().map(|name| (name.clone(), None)).chain(read).collect();
        let extra = places.remove(EXTRA).flatten();
        let columns = vec![Vec::new(); schema.fields().len()];
        Self { schema, places, extra, misfits_as_null: false, key: Vec::new(), columns, rows: 0, bytes: 0 }
    }

    /// Whether a value that does not fit its column is NULL there, and kept in [`EXTRA`]. One of the key never is.
    pub(crate) fn misfits_as_null(self, misfits_as_null: bool, key: Vec<String>) -> Self {
        Self { misfits_as_null, key, ..self }
    }

    #[cfg(feature = "mongodb")]
    pub(crate) fn has_column(&self, name: &str) -> bool {
        self.places.contains_key(name)
    }

    /// # Errors
    /// `OutOfRange` if a value does not fit its column. Nothing is appended then.
    pub(crate) fn append(&mut self, document: &[(String, Value)]) -> Result<()> {
        let (mut row, mut extra) = (vec![None::<ScalarValue>; self.columns.len()], Vec::new());
        for field @ (name, value) in document {
            match self.places.get(name).copied() {
                _ if *value == Value::Null => {}
                Some(None) => {}
                Some(Some(place)) if row[place].is_none() => {
                    let data_type = self.schema.field(place).data_type();
                    row[place] = convert(value, data_type);
                    match row[place] {
                        Some(_) => {}
                        None if self.misfits_as_null && !self.key.contains(name) => extra.push(field),
                        None => return Err(misfit(name, value, data_type, self.key.contains(name))),
                    }
                }
                _ => extra.push(field),
            }
        }
        if let Some(place) = self.extra.filter(|_| !extra.is_empty()) {
            let (json, data_type) = (Value::Text(object(extra.into_iter())), self.schema.field(place).data_type());
            row[place] = Some(convert(&json, data_type).ok_or_else(|| misfit(EXTRA, &json, data_type, false))?);
        }
        for (column, value) in self.columns.iter_mut().zip(row) {
            self.bytes += value.as_ref().map_or(size_of::<ScalarValue>(), ScalarValue::size);
            column.push(value);
        }
        self.rows += 1;
        Ok(())
    }

    #[cfg(feature = "mongodb")]
    pub(crate) fn len(&self) -> usize {
        self.rows
    }

    #[cfg(feature = "mongodb")]
    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// The memory that the rows take.
    #[cfg(feature = "mongodb")]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[cfg(feature = "dynamodb")]
    pub(crate) fn batch(&mut self, documents: &[Document]) -> Result<RecordBatch> {
        documents.iter().try_for_each(|document| self.append(document))?;
        self.finish()
    }

    /// The rows since the last call.
    pub(crate) fn finish(&mut self) -> Result<RecordBatch> {
        let mut arrays = Vec::new();
        for (values, field) in self.columns.iter_mut().zip(self.schema.fields()) {
            let null = ScalarValue::try_from(field.data_type())?;
            let values = mem::take(values).into_iter().map(|value| value.unwrap_or_else(|| null.clone()));
            arrays.push(if self.rows == 0 {
                new_empty_array(field.data_type())
            } else {
                ScalarValue::iter_to_array(values)?
            });
        }
        self.bytes = 0;
        let options = RecordBatchOptions::new().with_row_count(Some(mem::take(&mut self.rows)));
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)?)
    }
}

fn misfit(name: &str, value: &Value, data_type: &DataType, is_key: bool) -> Error {
    let otherwise = if is_key { "" } else { ", or set `unsupported_value_action: set_null`" };
    let text = value.text();
    Error::out_of_range(format!(
        "field `{name}` has the value {:?}, which is no {}; declare another type in `columns`{otherwise}",
        &text[..text.floor_char_boundary(40)],
        type_name(data_type)
    ))
}

/// Whether a value does not fit the type that `columns` declares, which no new copy would change.
pub(crate) fn misfits_declared_type(remote: &Remote, document: &[(String, Value)]) -> bool {
    document.iter().any(|(name, value)| declared_type(remote, name).is_some_and(|to| convert(value, &to).is_none()))
}

/// Replaces objects with their fields, named `outer.inner`. An object stays if it is empty, or if such a name is taken.
pub(crate) fn flatten(document: Document, depth: usize) -> Document {
    if depth == 0 {
        return document;
    }
    let taken: HashSet<String> =
        document.iter().filter_map(|(name, _)| Some(name.split_once('.')?.0.to_owned())).collect();
    let mut flat = Vec::with_capacity(document.len());
    for (name, value) in document {
        match value {
            Value::Object(fields) if !fields.is_empty() && !taken.contains(&name) => {
                flat.extend(
                    flatten(fields, depth - 1).into_iter().map(|(inner, value)| (format!("{name}.{inner}"), value)),
                );
            }
            other => flat.push((name, other)),
        }
    }
    flat
}
