//! The columns of a Delta table: their Arrow types, and where files have them.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::{Error, Result};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use delta_kernel::{
    Snapshot,
    expressions::Scalar,
    schema::{DataType as DeltaType, PrimitiveType, StructField},
    table_features::ColumnMappingMode,
};

use crate::{
    lake::{column, map_type, mapping::Mapping, timestamp_type, value::Value},
    table::UnsupportedColumn,
};

#[derive(Debug)]
pub(super) struct Columns {
    pub schema: SchemaRef,
    pub unsupported: Vec<UnsupportedColumn>,
    /// One for each column of `schema`.
    origins: Vec<Origin>,
}

#[derive(Debug)]
enum Origin {
    File(Mapping),
    /// The log has the value, under this physical name.
    Partition(String, PrimitiveType),
}

impl Columns {
    pub(super) fn of(snapshot: &Snapshot, as_text: bool) -> Self {
        let configuration = snapshot.table_configuration();
        let mode = configuration.column_mapping_mode();
        let declared = snapshot.schema();
        let (mut fields, mut origins, mut unsupported) = (Vec::new(), Vec::new(), Vec::new());
        for field in declared.fields() {
            let Some((data_type, mapping)) = convert_field(field, mode, as_text) else {
                unsupported
                    .push(UnsupportedColumn { name: field.name.clone(), source_type: field.data_type.to_string() });
                continue;
            };
            fields.push(column(&field.name, data_type));
            origins.push(match &field.data_type {
                DeltaType::Primitive(primitive) if configuration.logical_partition_columns().contains(&field.name) => {
                    Origin::Partition(field.physical_name(mode).to_owned(), primitive.clone())
                }
                _ => Origin::File(mapping),
            });
        }
        Self { schema: Arc::new(Schema::new(fields)), unsupported, origins }
    }

    /// The columns by which files can be skipped.
    pub(super) fn with_statistics(&self) -> Schema {
        let all = self.schema.fields().iter().zip(&self.origins);
        let kept = all.filter(|(_, origin)| !matches!(origin, Origin::File(Mapping { as_text: true, .. })));
        Schema::new(kept.map(|(field, _)| Arc::clone(field)).collect::<Vec<_>>())
    }

    /// The projected columns of a file with these partition values.
    pub(super) fn mappings(&self, projection: &[usize], partition: &HashMap<String, String>) -> Result<Vec<Mapping>> {
        let mapping = |index: &usize| match self.origins.get(*index) {
            Some(Origin::File(mapping)) => Ok(mapping.clone()),
            Some(Origin::Partition(key, primitive)) => {
                let constant = partition.get(key).map(|text| partition_value(text, primitive)).transpose()?.flatten();
                Ok(Mapping { names: Some(Vec::new()), constant, ..Mapping::default() })
            }
            None => Err(Error::internal(format!("the table has no column {index}"))),
        };
        projection.iter().map(mapping).collect()
    }
}

fn convert_field(field: &StructField, mode: ColumnMappingMode, as_text: bool) -> Option<(DataType, Mapping)> {
    let (data_type, mut mapping) = convert_type(&field.data_type, mode, as_text)?;
    match mode {
        ColumnMappingMode::None => {}
        ColumnMappingMode::Name => mapping.names = Some(vec![field.physical_name(mode).to_owned()]),
        ColumnMappingMode::Id => mapping.id = Some(field.column_mapping_id()?),
    }
    Some((data_type, mapping))
}

fn convert_type(data_type: &DeltaType, mode: ColumnMappingMode, as_text: bool) -> Option<(DataType, Mapping)> {
    let (data_type, children) = match data_type {
        DeltaType::Variant(_) | DeltaType::Primitive(PrimitiveType::Void) if as_text => {
            return Some((DataType::Utf8, Mapping { as_text, ..Mapping::default() }));
        }
        DeltaType::Primitive(primitive) => (primitive_type(primitive)?, Vec::new()),
        DeltaType::Array(array) => {
            let (element, mapping) = convert_type(&array.element_type, mode, as_text)?;
            (DataType::new_list(element, true), vec![mapping])
        }
        DeltaType::Map(map) => {
            let (key, value) =
                (convert_type(&map.key_type, mode, as_text)?, convert_type(&map.value_type, mode, as_text)?);
            (map_type(key.0, value.0), vec![key.1, value.1])
        }
        DeltaType::Struct(members) if members.fields().next().is_some() => {
            let (mut fields, mut children) = (Vec::new(), Vec::new());
            for member in members.fields() {
                let (data_type, mapping) = convert_field(member, mode, as_text)?;
                fields.push(Field::new(member.name.clone(), data_type, true));
                children.push(mapping);
            }
            (DataType::Struct(fields.into()), children)
        }
        _ => return None,
    };
    Some((data_type, Mapping { children, ..Mapping::default() }))
}

fn primitive_type(primitive: &PrimitiveType) -> Option<DataType> {
    Some(match primitive {
        PrimitiveType::Boolean => DataType::Boolean,
        PrimitiveType::Byte => DataType::Int8,
        PrimitiveType::Short => DataType::Int16,
        PrimitiveType::Integer => DataType::Int32,
        PrimitiveType::Long => DataType::Int64,
        PrimitiveType::Float => DataType::Float32,
        PrimitiveType::Double => DataType::Float64,
        PrimitiveType::Decimal(decimal) => DataType::Decimal128(decimal.precision(), decimal.scale().try_into().ok()?),
        PrimitiveType::String => DataType::Utf8,
        PrimitiveType::Binary => DataType::Binary,
        PrimitiveType::Date => DataType::Date32,
        PrimitiveType::Timestamp => timestamp_type(true),
        PrimitiveType::TimestampNtz => timestamp_type(false),
        _ => return None,
    })
}

/// `None` for NULL. By the protocol, that is what an empty text means for every type.
fn partition_value(text: &str, primitive: &PrimitiveType) -> Result<Option<Value>> {
    let invalid = || Error::invalid(format!("the Delta log has the partition value `{text}` for the type {primitive}"));
    Ok(Some(match primitive.parse_scalar(text).map_err(|_| invalid())? {
        Scalar::Null(_) => return Ok(None),
        Scalar::Boolean(value) => Value::Number(value.into()),
        Scalar::Byte(value) => Value::Number(value.into()),
        Scalar::Short(value) => Value::Number(value.into()),
        Scalar::Integer(value) | Scalar::Date(value) => Value::Number(value.into()),
        Scalar::Long(value) | Scalar::Timestamp(value) | Scalar::TimestampNtz(value) => Value::Number(value.into()),
        Scalar::Decimal(value) => Value::Number(value.bits()),
        Scalar::Float(value) => Value::Float(f64::from(value).to_bits()),
        Scalar::Double(value) => Value::Float(value.to_bits()),
        Scalar::String(value) => Value::Text(value),
        Scalar::Binary(value) => Value::Bytes(value),
        _ => return Err(invalid()),
    }))
}
