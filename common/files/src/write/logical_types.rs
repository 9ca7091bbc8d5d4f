//! `JSON` and `UUID` columns with Parquet's logical types. The library would write both as plain strings.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    text_types::TextType,
};
use arrow::{
    array::{ArrayRef, AsArray, FixedSizeBinaryArray},
    compute::cast,
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
};
use parquet::{
    arrow::ArrowSchemaConverter,
    basic::LogicalType,
    errors::Result as ParquetResult,
    schema::types::{SchemaDescriptor, Type, TypePtr},
};

use crate::marked::{has_json_items, is_json};

const UUID_BYTES: i32 = 16;

fn is_uuid(field: &Field) -> bool {
    TextType::of(field) == Some(TextType::Uuid)
}

/// The columns as the writer takes them, with bytes for UUIDs, and the schema of the file.
pub(super) fn schemas(schema: &Schema) -> ParquetResult<(SchemaRef, SchemaDescriptor)> {
    let stored = schema.fields().iter().map(|field| match is_uuid(field) {
        true => Arc::new(Field::new(field.name(), DataType::FixedSizeBinary(UUID_BYTES), field.is_nullable())),
        false => Arc::clone(field),
    });
    let stored = Schema::new_with_metadata(stored.collect::<Vec<FieldRef>>(), schema.metadata().clone());
    let plain = ArrowSchemaConverter::new().convert(&stored)?;
    let columns = plain.root_schema().get_fields().iter().zip(schema.fields()).map(|(node, field)| match field {
        _ if is_uuid(field) => annotated(node, &LogicalType::Uuid),
        _ if is_json(field) || has_json_items(field) => annotated(node, &LogicalType::Json),
        _ => Ok(Arc::clone(node)),
    });
    let (basic_info, fields) = (plain.root_schema().get_basic_info().clone(), columns.collect::<ParquetResult<_>>()?);
    Ok((Arc::new(stored), SchemaDescriptor::new(Arc::new(Type::GroupType { basic_info, fields }))))
}

/// The node with this logical type on its leaves.
fn annotated(node: &TypePtr, logical: &LogicalType) -> ParquetResult<TypePtr> {
    match node.as_ref() {
        Type::GroupType { basic_info, fields } => {
            let fields = fields.iter().map(|child| annotated(child, logical)).collect::<ParquetResult<_>>()?;
            Ok(Arc::new(Type::GroupType { basic_info: basic_info.clone(), fields }))
        }
        Type::PrimitiveType { basic_info, physical_type, type_length, .. } => {
            let leaf = Type::primitive_type_builder(basic_info.name(), *physical_type).with_length(*type_length);
            leaf.with_repetition(basic_info.repetition()).with_logical_type(Some(logical.clone())).build().map(Arc::new)
        }
    }
}

/// The values of a field as [`schemas`] stores them.
pub(super) fn stored(field: &Field, values: &ArrayRef) -> Result<ArrayRef> {
    if !is_uuid(field) {
        return Ok(Arc::clone(values));
    }
    let bytes = |text: &str| -> Result<[u8; 16]> {
        let digits = TextType::Uuid.parse(text)?.replace('-', "");
        u128::from_str_radix(&digits, 16).map(u128::to_be_bytes).map_err(|error| Error::internal(error.to_string()))
    };
    let texts = cast(values, &DataType::Utf8View)?;
    let all = texts.as_string_view().iter().map(|text| text.map(bytes).transpose()).collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(all.into_iter(), UUID_BYTES)?))
}
