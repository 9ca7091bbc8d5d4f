//! The columns of a topic's table that do not come from the message's value.
use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        kafka::{HEADERS, KEY, OFFSET, PARTITION, ReadOptions, TIMESTAMP},
        mapping::declared_type,
    },
    text_types::TextType,
};
use arrow::datatypes::{DataType, Field, TimeUnit};

/// Only in the scan of a table with a primary key: whether the message is a tombstone, and its time in milliseconds.
pub const DELETED: &str = "__ancho_deleted";
pub const SENT: &str = "__ancho_sent";

/// No field of a message becomes a column of such a name.
pub(super) const RESERVED: [&str; 7] = [PARTITION, OFFSET, KEY, TIMESTAMP, HEADERS, DELETED, SENT];

/// `_partition`, `_offset`, and the optional columns that the source asks for or declares, or that are among `used`.
///
/// # Errors
/// `Invalid` if `columns` gives one of them a type that it cannot have.
pub fn metadata(remote: &Remote, used: &[&str]) -> Result<Vec<Field>> {
    if let Some(name) = RESERVED.iter().find(|name| **name != KEY && declared_type(remote, name).is_some()) {
        return Err(Error::invalid(format!(
            "column {name} has a fixed type: remove it from `columns`, and see `kafka_metadata_columns`"
        )));
    }
    let key = declared_type(remote, KEY);
    let is_binary = |own: &DataType| matches!(own, DataType::Binary | DataType::LargeBinary | DataType::BinaryView);
    if key.as_ref().is_some_and(|own| !own.is_string() && !is_binary(own)) {
        return Err(Error::invalid(format!("column {KEY} can be declared only as TEXT or BYTEA")));
    }
    let mut wanted: Vec<&str> = ReadOptions::of(remote)?.metadata_columns;
    wanted.extend(used.iter().copied().chain([PARTITION, OFFSET]).chain(key.is_some().then_some(KEY)));
    let all = [
        Field::new(PARTITION, DataType::Int32, true),
        Field::new(OFFSET, DataType::Int64, true),
        Field::new(KEY, key.unwrap_or(DataType::Binary), true),
        Field::new(TIMESTAMP, DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())), true),
        TextType::Json.mark(Field::new(HEADERS, DataType::Utf8View, true)),
    ];
    Ok(all.into_iter().filter(|field| wanted.contains(&field.name().as_str())).collect())
}
