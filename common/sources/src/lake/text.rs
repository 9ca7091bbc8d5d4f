//! The text of types that no column can have, for `unsupported_type_action: string`.
use arrow::{
    array::{ArrayRef, AsArray, StringArray},
    compute::cast,
    datatypes::DataType,
    error::ArrowError,
};
use parquet_variant::Variant;
use parquet_variant_compute::{VariantArray, unshred_variant};
use parquet_variant_json::VariantToJson;

/// A variant becomes JSON, and the bytes of a geometry become hexadecimal.
pub fn of(stored: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let texts: StringArray = if stored.data_type().is_nested() {
        json(&unshred_variant(&VariantArray::try_new(stored.as_ref())?)?)?
    } else {
        cast(stored, &DataType::Binary)?.as_binary::<i32>().iter().map(|bytes| bytes.map(hex::encode)).collect()
    };
    cast(&texts, to)
}

/// The library's own kernel panics on malformed values.
fn json(variants: &VariantArray) -> Result<StringArray, ArrowError> {
    let metadata = cast(variants.metadata_column(), &DataType::Binary)?;
    let values = cast(variants.value_column(), &DataType::Binary)?;
    let rows = metadata.as_binary::<i32>().iter().zip(values.as_binary::<i32>()).enumerate();
    rows.map(|(row, parts)| match parts {
        _ if variants.is_null(row) => Ok(None),
        (Some(metadata), Some(value)) => Variant::try_new(metadata, value)?.to_json_string().map(Some),
        _ => Ok(Some("null".to_owned())),
    })
    .collect()
}
