//! Parquet's `VARIANT` as JSON. To Arrow it is a struct of bytes, with or without typed parts.
use std::sync::Arc;

use ancho_core::limits::types::nested_fields;
use arrow::{
    array::{Array, ArrayRef, AsArray, StringArray, make_array},
    compute::cast,
    datatypes::{DataType, Field},
    error::ArrowError,
};
use parquet_variant::Variant;
use parquet_variant_compute::{VariantArray, unshred_variant};
use parquet_variant_json::VariantToJson;

use super::leaves::map_children;
use crate::marked::quote_non_finite;

fn is_variant(data_type: &DataType) -> bool {
    let DataType::Struct(fields) = data_type else { return false };
    let is_part = |field: &Field| match field.name().as_str() {
        "metadata" | "value" => field.data_type().is_binary(),
        other => other == "typed_value",
    };
    fields.len() > 1 && fields.find("metadata").is_some() && fields.iter().all(|field| is_part(field))
}

/// Whether the type has the struct of a variant at any depth.
pub(super) fn occurs_in(data_type: &DataType) -> bool {
    is_variant(data_type) || nested_fields(data_type).iter().any(|field| occurs_in(field.data_type()))
}

/// The field with a string in place of each variant.
pub(super) fn described(field: &Field) -> Field {
    if is_variant(field.data_type()) {
        return Field::new(field.name(), DataType::Utf8, true);
    }
    field.clone().with_data_type(map_children(field.data_type(), described))
}

/// The values in the type that [`described`] gives. A variant that is null is NULL, as in a JSON file.
pub(super) fn as_json(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    if is_variant(array.data_type()) {
        let texts = variants_as_json(array.as_ref())?;
        return Ok(Arc::new(texts.iter().map(|text| text.filter(|text| *text != "null")).collect::<StringArray>()));
    }
    if !occurs_in(array.data_type()) {
        return Ok(Arc::clone(array));
    }
    let data = array.to_data();
    let children = data.child_data().iter().map(|child| Ok(as_json(&make_array(child.clone()))?.to_data()));
    let children = children.collect::<Result<Vec<_>, ArrowError>>()?;
    let data_type = map_children(array.data_type(), described);
    Ok(make_array(data.into_builder().data_type(data_type).child_data(children).build()?))
}

/// The JSON text of each variant. The library's own kernel panics on malformed values.
///
/// # Errors
/// The array has no variants, or one is malformed.
pub fn variants_as_json(stored: &dyn Array) -> Result<StringArray, ArrowError> {
    let variants = unshred_variant(&VariantArray::try_new(stored)?)?;
    let metadata = cast(variants.metadata_column(), &DataType::Binary)?;
    let values = cast(variants.value_column(), &DataType::Binary)?;
    let valid =
        |text: String| Some(if text.contains("NaN") || text.contains("inf") { quote_non_finite(&text) } else { text });
    let rows = metadata.as_binary::<i32>().iter().zip(values.as_binary::<i32>()).enumerate();
    rows.map(|(row, parts)| match parts {
        _ if variants.is_null(row) => Ok(None),
        (Some(metadata), Some(value)) => Variant::try_new(metadata, value)?.to_json_string().map(valid),
        _ => Ok(Some("null".to_owned())),
    })
    .collect()
}
