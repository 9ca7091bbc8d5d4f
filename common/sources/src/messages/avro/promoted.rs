//! A column that is inferred from a `float` must not round the values of a later schema that promotes it to `double`.
use std::sync::Arc;

use ancho_core::convert::{BadValue, EpochUnit, TextRules, convert, find_name, parse};
use ancho_files::jsonl::messages::Objects;
use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{DataType, FieldRef, Fields, Float64Type},
};

use super::{
    defaults::sources,
    records,
    schema::{Id, Schema, Type},
};

/// As [`records::read`], but only the `declared` columns round a `double` to a `FLOAT`.
pub(crate) fn read(
    schema: &Schema,
    data: &[&[u8]],
    fields: &Fields,
    declared: &[String],
    epochs: EpochUnit,
) -> Result<Objects, String> {
    let mut wide = widened_fields(schema, schema.root, fields);
    for (wide, field) in wide.iter_mut().zip(fields.iter()) {
        if *wide != *field && find_name(declared.iter().map(String::as_str), field.name()).is_some() {
            *wide = Arc::clone(field);
        }
    }
    let wide = Fields::from(wide);
    let mut found = records::read(schema, data, &wide, epochs)?;
    for ((array, wide), field) in found.columns.iter_mut().zip(wide.iter()).zip(fields.iter()) {
        if wide != field {
            let describe = |bad: BadValue| format!("column {}: {}", field.name(), bad.message);
            check(array, field.data_type()).map_err(describe)?;
            *array = convert(array, wide, field.data_type()).map_err(describe)?;
        }
    }
    Ok(found)
}

/// The fields for a record, with `DOUBLE` for each `FLOAT` that gets a `double`.
fn widened_fields(schema: &Schema, id: Id, fields: &Fields) -> Vec<FieldRef> {
    let Type::Record(members) = schema.get(schema.unwrapped(id).0) else { return fields.to_vec() };
    let pairs = sources(members, fields).into_iter().zip(fields.iter());
    pairs.map(|(at, field)| at.map_or_else(|| Arc::clone(field), |at| widened(schema, members[at].id, field))).collect()
}

fn widened(schema: &Schema, id: Id, field: &FieldRef) -> FieldRef {
    let is_double = |id: &Id| matches!(schema.get(*id), Type::Double);
    let wide = match (schema.get(schema.unwrapped(id).0), field.data_type()) {
        (Type::Double, DataType::Float32) => DataType::Float64,
        (Type::Union(branches), DataType::Float32) if branches.iter().any(is_double) => DataType::Float64,
        (Type::Array(item), DataType::List(to)) => DataType::List(widened(schema, *item, to)),
        (_, DataType::Struct(fields)) => DataType::Struct(widened_fields(schema, id, fields).into()),
        _ => return Arc::clone(field),
    };
    Arc::new(field.as_ref().clone().with_data_type(wide))
}

/// Fails if `to` does not keep one of the numbers.
fn check(wide: &ArrayRef, to: &DataType) -> Result<(), BadValue> {
    match (wide.data_type(), to) {
        (DataType::Float64, DataType::Float32) => {
            // By their digits, so that a `FLOAT` keeps 0.1.
            let numbers = wide.as_primitive::<Float64Type>().iter().flatten();
            let texts: Vec<String> = numbers.map(|number| format!("{number:?}")).collect();
            let rules = TextRules { lossless: true, ..TextRules::default() };
            parse(texts.iter().map(|text| Some(text.as_str())), to, &rules).map(drop)
        }
        (DataType::List(_), DataType::List(item)) => check(wide.as_list::<i32>().values(), item.data_type()),
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let mut pairs = wide.as_struct().columns().iter().zip(fields.iter());
            pairs.try_for_each(|(column, field)| check(column, field.data_type()))
        }
        _ => Ok(()),
    }
}
