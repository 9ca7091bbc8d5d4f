//! The text of types that no column can have, for `unsupported_type_action: string`.
use ancho_files::parquet::variants_as_json;
use arrow::{
    array::{ArrayRef, AsArray, StringArray},
    compute::cast,
    datatypes::DataType,
    error::ArrowError,
};

/// A variant becomes JSON, and the bytes of a geometry become hexadecimal.
pub fn of(stored: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let texts: StringArray = if stored.data_type().is_nested() {
        variants_as_json(stored.as_ref())?
    } else {
        cast(stored, &DataType::Binary)?.as_binary::<i32>().iter().map(|bytes| bytes.map(hex::encode)).collect()
    };
    cast(&texts, to)
}
