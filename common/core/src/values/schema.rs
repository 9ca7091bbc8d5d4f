//! Arrow schemas as bytes and text: an IPC schema message is the one form of a schema that Arrow keeps stable.
use std::sync::Arc;

use arrow::{
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
    ipc::writer::{IpcDataGenerator, IpcWriteOptions},
};

use crate::runtime::error::{Error, Result};

/// The schema as an IPC schema message.
#[must_use]
pub fn to_ipc(schema: &Schema) -> Vec<u8> {
    let mut tracker = arrow::ipc::writer::DictionaryTracker::new(false);
    IpcDataGenerator::default()
        .schema_to_bytes_with_dictionary_tracker(schema, &mut tracker, &IpcWriteOptions::default())
        .ipc_message
}

/// Reads what [`to_ipc`] wrote.
///
/// # Errors
/// The bytes are not an IPC schema message.
pub fn from_ipc(bytes: &[u8]) -> Result<SchemaRef> {
    crate::values::ipc::read_schema(bytes)
        .map(Arc::new)
        .map_err(|e| Error::corrupt(format!("stored schema cannot be read: {e}")))
}

/// Lower-case hexadecimal text.
#[must_use]
pub fn to_hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// Reads what [`to_hex`] wrote.
///
/// # Errors
/// The text has an odd length or a character that is not a hexadecimal digit.
pub fn from_hex(text: &str) -> Result<Vec<u8>> {
    hex::decode(text).map_err(|error| match error {
        hex::FromHexError::OddLength => Error::corrupt("hexadecimal text has an odd length"),
        _ => Error::corrupt("hexadecimal text has a character that is not a digit"),
    })
}

/// The field of the elements, if this is a list.
#[must_use]
pub fn item_of(list: &DataType) -> Option<&FieldRef> {
    match list {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Some(item),
        _ => None,
    }
}

/// The type with `List` for each `LargeList` in it: the same to SQL. Between the nodes the library announces both as
/// `List`, and whoever receives the rows would take 64-bit offsets for 32-bit ones.
#[must_use]
pub fn with_small_lists(data_type: &DataType) -> DataType {
    let inner =
        |field: &Arc<Field>| Arc::new(field.as_ref().clone().with_data_type(with_small_lists(field.data_type())));
    match data_type {
        DataType::List(item) | DataType::LargeList(item) => DataType::List(inner(item)),
        DataType::FixedSizeList(item, length) => DataType::FixedSizeList(inner(item), *length),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, TimeUnit};

    use super::*;

    #[test]
    fn a_schema_survives_bytes_and_text() {
        let schema = Schema::new(vec![
            Field::new("k", DataType::Int64, false),
            Field::new("s", DataType::Utf8View, true),
            Field::new("t", DataType::Timestamp(TimeUnit::Nanosecond, Some("Etc/UTC".into())), true),
            Field::new("d", DataType::Dictionary(Box::new(DataType::Int8), Box::new(DataType::Utf8)), true),
        ]);
        let back = from_hex(&to_hex(&to_ipc(&schema))).and_then(|b| from_ipc(&b)).unwrap();
        assert_eq!(*back, schema);
        assert!(from_hex("0").is_err() && from_hex("zz").is_err() && from_ipc(&[1, 2]).is_err());
    }
}
