//! The value that an event has for a followed column.
use std::collections::HashMap;

use ancho_core::error::{Error, Result};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::ScalarValue;

use super::{
    extended_json,
    lineage::Origin,
    message::Row,
    schema::{Columns, Encoding},
    value,
};
use crate::{
    documents::{self, EXTRA},
    unsupported::UnsupportedValues,
};

/// See the module.
#[derive(Default)]
pub(super) struct Cells {
    pub(super) unsupported: UnsupportedValues,
    /// For the present event. A column without one has its own name there.
    pub(super) origins: HashMap<String, Origin>,
}

impl Cells {
    /// The name of a column in the event, if it existed then.
    pub(super) fn name<'a>(&'a self, field: &'a Field) -> Option<&'a str> {
        match self.origins.get(field.name()) {
            None => Some(field.name()),
            Some(Origin::Column(name)) => Some(name),
            Some(_) => None,
        }
    }

    /// The JSON of a column, unless it is NULL or missing, and its encoding, unless that is unsupported.
    pub(super) fn sent<'a>(
        &self,
        field: &Field,
        row: &'a Row,
        columns: &'a Columns,
    ) -> Option<(&'a str, Option<&'a Encoding>)> {
        let name = self.name(field)?;
        Some((row.get(name).map(|json| json.get()).filter(|json| *json != "null")?, columns.encoding(name)))
    }

    pub(super) fn read(&self, field: &Field, row: &Row, columns: &Columns, is_key: bool) -> Result<ScalarValue> {
        let (name, to) = (field.name(), field.data_type());
        let sent = match self.origins.get(name) {
            Some(Origin::Ambiguous(message)) => return Err(Error::invalid(message.as_str())),
            Some(Origin::Constant(encoding, json)) if !is_key => Some((json.as_str(), Some(encoding))),
            Some(Origin::Unknown) if !self.unsupported.sets_null() => {
                return Err(Error::invalid(format!(
                    "the event is older than column {name}, and no event tells what the row got when that was added; \
                     take a new snapshot, or set `unsupported_value_action: set_null`"
                )));
            }
            _ => self.sent(field, row, columns),
        };
        let Some((json, encoding)) = sent else { return null(field) };
        if let Some(value) = encoding.and_then(|encoding| value::read(encoding, json, to)) {
            return Ok(value);
        }
        let advice = match encoding {
            Some(Encoding::Schemaless) if to.is_numeric() && json.starts_with('"') => {
                "; without schemas, decimals need the connector's `decimal.handling.mode=string`"
            }
            Some(Encoding::Schemaless) if matches!(to, DataType::Timestamp(..)) && !json.starts_with('"') => {
                "; the number seems to have another unit: declare TIMESTAMP(3) for milliseconds and TIMESTAMP(6) for \
                 microseconds, or send events with schemas"
            }
            Some(Encoding::Schemaless | Encoding::Extended) => "; `columns` can declare another type",
            _ => "",
        };
        let unsupported = if is_key { self.unsupported.for_key() } else { self.unsupported.clone() };
        unsupported.admit(name, json, to).map_err(|error| Error::invalid(format!("{}{advice}", error.message)))?;
        null(field)
    }
}

/// The fields of a document that have no column.
pub(super) fn extra(field: &Field, document: &Row, schema: &Schema) -> Result<ScalarValue> {
    let has_no_column =
        |name: &str, json: &str| json != "null" && (name == EXTRA || schema.fields().find(name).is_none());
    let fields = extended_json::document(document, true, has_no_column);
    if fields.is_empty() {
        return null(field);
    }
    documents::convert(&documents::Value::Object(fields), field.data_type())
        .ok_or_else(|| Error::invalid(format!("column {EXTRA} must be a string")))
}

pub(super) fn null(field: &Field) -> Result<ScalarValue> {
    ScalarValue::try_new_null(field.data_type()).map_err(|e| Error::internal(e.to_string()))
}
