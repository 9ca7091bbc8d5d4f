//! The columns of an Iceberg table: their Arrow types, and where files have them.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::{Error, Result};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use serde_json::Value as Json;

use super::metadata::{MappedField, Metadata, Nested, NestedField, PartitionField, Type};
use crate::{
    lake::{column, map_type, mapping::Mapping, timestamp_type, value::Value},
    table::UnsupportedColumn,
};

#[derive(Debug)]
pub(super) struct Columns {
    pub schema: SchemaRef,
    pub unsupported: Vec<UnsupportedColumn>,
    /// One for each column of `schema`.
    mappings: Vec<Mapping>,
    /// By field ID, the Iceberg names of the primitive types.
    primitives: HashMap<i64, String>,
}

impl Columns {
    pub(super) fn of(metadata: &Metadata, as_text: bool) -> Self {
        let mut converter = Converter { as_text, ..Converter::default() };
        let (mut fields, mut mappings, mut unsupported) = (Vec::new(), Vec::new(), Vec::new());
        for field in &metadata.fields {
            match converter.field(field, metadata.name_mapping.as_deref()) {
                Ok((data_type, mapping)) => {
                    fields.push(column(&field.name, data_type));
                    mappings.push(mapping);
                }
                Err(source_type) => unsupported.push(UnsupportedColumn { name: field.name.clone(), source_type }),
            }
        }
        Self { schema: Arc::new(Schema::new(fields)), unsupported, mappings, primitives: converter.primitives }
    }

    /// The field ID and the Iceberg type of a top-level column of a primitive type.
    pub(super) fn primitive(&self, name: &str) -> Option<(i64, &str)> {
        let id = self.mappings[self.schema.column_with_name(name)?.0].id?;
        Some((id, self.primitives.get(&id)?.as_str()))
    }

    /// The projected columns of a file in this partition. A file may omit the sources of identity partitions.
    pub(super) fn mappings(
        &self,
        projection: &[usize],
        spec: &[PartitionField],
        partition: &[Option<Value>],
    ) -> Result<Vec<Mapping>> {
        let projected: Option<Vec<Mapping>> = projection.iter().map(|at| self.mappings.get(*at).cloned()).collect();
        let mut mappings = projected.ok_or_else(|| Error::internal("a scan names a column that the table lacks"))?;
        set_partition(&mut mappings, spec, partition, &|id| {
            self.primitives.get(&id).is_some_and(|name| name == "uuid")
        });
        Ok(mappings)
    }
}

/// Makes the values of identity partitions the constants of their sources. `is_uuid` takes a field ID.
pub(super) fn set_partition(
    mappings: &mut [Mapping],
    spec: &[PartitionField],
    partition: &[Option<Value>],
    is_uuid: &dyn Fn(i64) -> bool,
) {
    for (field, value) in spec.iter().zip(partition).filter(|(field, _)| field.transform == "identity") {
        if let Some(id) = field.source_id {
            set_constant(mappings, id, value.as_ref().map(|value| constant(value, is_uuid(id))).as_ref());
        }
    }
}

/// The Iceberg type of a primitive field of any schema, and a mapping that leads only to it, through its structs.
pub(super) fn path_to(metadata: &Metadata, id: i64) -> Option<(String, Mapping)> {
    let (primitive, field) = metadata.fields.iter().chain(&metadata.former_fields).find_map(|field| only(field, id))?;
    let (_, mapping) = Converter::default().field(&field, metadata.name_mapping.as_deref()).ok()?;
    Some((primitive, mapping))
}

/// The type of the field `id`, and `field` without its other members.
fn only(field: &NestedField, id: i64) -> Option<(String, NestedField)> {
    let (primitive, field_type) = match &field.field_type {
        Type::Primitive(name) if field.id == id => (name.clone(), Type::Primitive(name.clone())),
        Type::Primitive(_) => return None,
        Type::Nested(nested) => {
            let Nested::Struct { fields } = &**nested else { return None };
            let (primitive, member) = fields.iter().find_map(|member| only(member, id))?;
            (primitive, Type::Nested(Box::new(Nested::Struct { fields: vec![member] })))
        }
    };
    let (name, initial_default) = (field.name.clone(), field.initial_default.clone());
    Some((primitive, NestedField { id: field.id, name, field_type, initial_default }))
}

fn set_constant(mappings: &mut [Mapping], id: i64, value: Option<&Value>) {
    for mapping in mappings {
        if mapping.id == Some(id) {
            mapping.constant = value.cloned();
        }
        set_constant(&mut mapping.children, id, value);
    }
}

/// The value of a primitive column in the files that are older than it.
fn initial_default(json: &Json, data_type: &DataType) -> Option<Value> {
    let value = match json {
        Json::Bool(value) => Value::Number(i128::from(*value)),
        Json::Number(number) if data_type.is_floating() => Value::Float(number.as_f64()?.to_bits()),
        Json::Number(number) if data_type.is_integer() => Value::Number(number.as_i64()?.into()),
        Json::String(text) if *data_type == DataType::Binary => Value::Bytes(hex::decode(text).ok()?),
        Json::String(text) => Value::Text(text.clone()),
        _ => return None,
    };
    (!data_type.is_nested() && value.repeat(data_type, 1).is_ok()).then_some(value)
}

fn constant(value: &Value, is_uuid: bool) -> Value {
    match value {
        Value::Bytes(bytes) if is_uuid && bytes.len() == 16 => {
            let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&bytes[range]));
            Value::Text(groups.join("-"))
        }
        other => other.clone(),
    }
}

/// Its errors name the type that is not supported.
#[derive(Default)]
struct Converter {
    /// `unsupported_type_action: string`.
    as_text: bool,
    primitives: HashMap<i64, String>,
}

impl Converter {
    fn field(&mut self, field: &NestedField, names: Option<&[MappedField]>) -> Result<(DataType, Mapping), String> {
        let (data_type, mut mapping) = self.convert(field.id, &field.field_type, names)?;
        if let Some(json) = &field.initial_default {
            let unsupported = || format!("{data_type} with the initial default {json}");
            mapping.constant = Some(initial_default(json, &data_type).ok_or_else(unsupported)?);
        }
        Ok((data_type, mapping))
    }

    /// `siblings` is this level of the name mapping, if the table has one.
    fn convert(&mut self, id: i64, of: &Type, siblings: Option<&[MappedField]>) -> Result<(DataType, Mapping), String> {
        let mapped = siblings.map(|siblings| siblings.iter().find(|field| field.field_id == Some(id)));
        let names = mapped.map(|field| field.map(|field| field.names.clone()).unwrap_or_default());
        let inner = mapped.map(|field| field.and_then(|field| field.fields.as_deref()).unwrap_or_default());
        let (data_type, children) = match of {
            Type::Primitive(name) if self.as_text && has_text(name) => {
                return Ok((DataType::Utf8, Mapping { id: Some(id), names, as_text: true, ..Mapping::default() }));
            }
            Type::Primitive(name) => {
                self.primitives.insert(id, name.clone());
                (primitive_type(name).ok_or_else(|| name.clone())?, Vec::new())
            }
            Type::Nested(nested) => self.nested(nested, inner)?,
        };
        Ok((data_type, Mapping { id: Some(id), names, children, ..Mapping::default() }))
    }

    fn nested(&mut self, nested: &Nested, names: Option<&[MappedField]>) -> Result<(DataType, Vec<Mapping>), String> {
        match nested {
            Nested::List { element_id, element } => {
                let (element, mapping) = self.convert(*element_id, element, names)?;
                Ok((DataType::new_list(element, true), vec![mapping]))
            }
            Nested::Map { key_id, key, value_id, value } => {
                let (key, value) = (self.convert(*key_id, key, names)?, self.convert(*value_id, value, names)?);
                Ok((map_type(key.0, value.0), vec![key.1, value.1]))
            }
            Nested::Struct { fields } if fields.is_empty() => Err("struct<>".to_owned()),
            Nested::Struct { fields } => {
                let (mut members, mut children) = (Vec::new(), Vec::new());
                for field in fields {
                    let (data_type, mapping) = self.field(field, names)?;
                    members.push(Field::new(field.name.clone(), data_type, true));
                    children.push(mapping);
                }
                Ok((DataType::Struct(members.into()), children))
            }
        }
    }
}

fn has_text(name: &str) -> bool {
    matches!(name.split('(').next(), Some("variant" | "unknown" | "geometry" | "geography"))
}

pub(super) fn primitive_type(name: &str) -> Option<DataType> {
    Some(match name {
        "boolean" => DataType::Boolean,
        "int" => DataType::Int32,
        "long" => DataType::Int64,
        "float" => DataType::Float32,
        "double" => DataType::Float64,
        "date" => DataType::Date32,
        "time" => DataType::Time64(TimeUnit::Microsecond),
        "timestamp" => timestamp_type(false),
        "timestamptz" => timestamp_type(true),
        "timestamp_ns" => DataType::Timestamp(TimeUnit::Nanosecond, None),
        "timestamptz_ns" => DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into())),
        "string" | "uuid" => DataType::Utf8,
        _ if name == "binary" || name.starts_with("fixed[") => DataType::Binary,
        _ => {
            let (precision, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
            let (precision, scale): (u8, u8) = (precision.trim().parse().ok()?, scale.trim().parse().ok()?);
            if !(1..=38).contains(&precision) || scale > precision {
                return None;
            }
            DataType::Decimal128(precision, i8::try_from(scale).ok()?)
        }
    })
}
