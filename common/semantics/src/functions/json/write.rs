//! Functions that make JSON of SQL values.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{calendar::infinity, limits::memory, text_types::TextType};
use arrow::{
    array::{Array, ArrayRef, AsArray},
    compute::cast,
    datatypes::DataType,
    util::display::array_value_to_string,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::{CAST, CONSTRUCTORS, EMBEDDED, JSONB_CONSTRUCTORS, TRY_CAST, path::minified};
use crate::functions::scalar::{Scalar, Takes, bad_argument, text_at, text_column};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const ANY: &[Takes] = &[Takes::Any];
    let [to, array, build_array, object, build_object] = CONSTRUCTORS;
    let [to_jsonb, jsonb_array, jsonb_object, of_row, of_aggregate, of_pair, ..] = JSONB_CONSTRUCTORS;
    let all = [
        Scalar::new(to_jsonb, ANY, DataType::Utf8View, |arguments, _| to_json(&arguments[0])),
        Scalar::new(jsonb_array, ANY, DataType::Utf8View, json_array).optional(1).variadic(),
        Scalar::new(jsonb_object, ANY, DataType::Utf8View, json_object).optional(1).variadic(),
        // In PostgreSQL's dialect these three differ from those above.
        Scalar::new(of_row, ANY, DataType::Utf8View, |arguments, _| to_json(&arguments[0])),
        Scalar::new(of_aggregate, ANY, DataType::Utf8View, |arguments, _| to_json(&arguments[0])),
        Scalar::new(of_pair, ANY, DataType::Utf8View, json_array).variadic(),
        Scalar::new(CAST, ANY, DataType::Utf8View, |arguments, _| convert(&arguments[0], true)),
        Scalar::new(TRY_CAST, ANY, DataType::Utf8View, |arguments, _| convert(&arguments[0], false)),
        Scalar::new(to, ANY, DataType::Utf8View, |arguments, _| to_json(&arguments[0])),
        Scalar::new(array, ANY, DataType::Utf8View, json_array).optional(1).variadic(),
        Scalar::new(build_array, ANY, DataType::Utf8View, json_array).optional(1).variadic(),
        Scalar::new(object, ANY, DataType::Utf8View, json_object).optional(1).variadic(),
        Scalar::new(build_object, ANY, DataType::Utf8View, json_object).optional(1).variadic(),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// A cast checks a string, and converts any other value.
fn convert(values: &ArrayRef, strict: bool) -> Result<ArrayRef> {
    let Some(texts) = values.as_string_view_opt() else { return to_json(values) };
    text_column(texts.len(), &mut |row| match text_at(texts, row).map(|text| TextType::Json.parse(text)) {
        Some(Err(error)) if strict => Err(error.into()),
        parsed => Ok(parsed.and_then(|parsed| parsed.ok())),
    })
}

pub(super) fn to_json(values: &ArrayRef) -> Result<ArrayRef> {
    let nulls = embedded(values).unwrap_or(values).logical_nulls();
    text_column(values.len(), &mut |row| {
        if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return Ok(None);
        }
        let mut json = String::new();
        write(&mut json, values, row)?;
        Ok(Some(Cow::Owned(json)))
    })
}

fn json_array(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    text_column(rows, &mut |row| {
        let mut json = String::new();
        sequence(&mut json, ('[', ']'), arguments.len(), &mut |json, at| write(json, &arguments[at], row))?;
        Ok(Some(Cow::Owned(json)))
    })
}

fn json_object(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    if !arguments.len().is_multiple_of(2) {
        return Err(bad_argument("json_object takes pairs of a key and a value".to_owned()));
    }
    text_column(rows, &mut |row| {
        let mut json = String::new();
        sequence(&mut json, ('{', '}'), arguments.len() / 2, &mut |json, at| {
            member(json, &key(&arguments[2 * at], row)?, &arguments[2 * at + 1], row)
        })?;
        Ok(Some(Cow::Owned(json)))
    })
}

/// The texts of what [`super::embedded`] has wrapped.
pub(super) fn embedded(values: &ArrayRef) -> Option<&ArrayRef> {
    values.as_struct_opt()?.column_by_name(EMBEDDED)
}

fn key(keys: &ArrayRef, row: usize) -> Result<String> {
    let keys = embedded(keys).unwrap_or(keys);
    if keys.is_null(row) {
        return Err(bad_argument("the key of a JSON object must not be NULL".to_owned()));
    }
    Ok(array_value_to_string(keys, row)?)
}

fn sequence(
    json: &mut String,
    (open, close): (char, char),
    length: usize,
    element: &mut dyn FnMut(&mut String, usize) -> Result<()>,
) -> Result<()> {
    json.push(open);
    for at in 0..length {
        if at > 0 {
            json.push(',');
        }
        element(json, at)?;
        memory::check("JSON", json.len() as u64, 1)?;
    }
    json.push(close);
    Ok(())
}

fn string(json: &mut String, text: String) {
    json.push_str(&Value::String(text).to_string());
}

fn member(json: &mut String, key: &str, values: &ArrayRef, row: usize) -> Result<()> {
    string(json, key.to_owned());
    json.push(':');
    write(json, values, row)
}

fn list(json: &mut String, elements: &ArrayRef) -> Result<()> {
    sequence(json, ('[', ']'), elements.len(), &mut |json, at| write(json, elements, at))
}

/// Appends a `JSON` value, or a list of them.
fn write_embedded(json: &mut String, texts: &ArrayRef, row: usize) -> Result<()> {
    if texts.is_null(row) {
        json.push_str("null");
    } else if let Some(elements) = texts.as_list_opt::<i32>().map(|lists| lists.value(row)) {
        sequence(json, ('[', ']'), elements.len(), &mut |json, at| write_embedded(json, &elements, at))?;
    } else {
        json.push_str(&minified(&TextType::Json.parse(&array_value_to_string(texts, row)?)?));
    }
    Ok(())
}

/// Appends one value. What JSON has no form for, such as a date or NaN, becomes a string.
fn write(json: &mut String, values: &ArrayRef, row: usize) -> Result<()> {
    let plain = embedded(values).unwrap_or(values);
    if plain.data_type().is_null() || plain.is_null(row) {
        json.push_str("null");
        return Ok(());
    }
    if let Some(texts) = embedded(values) {
        return write_embedded(json, texts, row);
    }
    match values.data_type() {
        DataType::List(_) => list(json, &values.as_list::<i32>().value(row)),
        DataType::LargeList(_) => list(json, &values.as_list::<i64>().value(row)),
        DataType::FixedSizeList(..) => list(json, &values.as_fixed_size_list().value(row)),
        DataType::Dictionary(_, inner) => write(json, &cast(&values.slice(row, 1), inner)?, 0),
        DataType::Struct(fields) => sequence(json, ('{', '}'), fields.len(), &mut |json, at| {
            member(json, fields[at].name(), values.as_struct().column(at), row)
        }),
        DataType::Map(..) => {
            let entries = values.as_map().value(row);
            sequence(json, ('{', '}'), entries.len(), &mut |json, at| {
                member(json, &key(entries.column(0), at)?, entries.column(1), at)
            })
        }
        other => {
            let text = match infinity::of(other).and_then(|_| infinity::signs(&values.slice(row, 1))) {
                Some(signs) => infinity::text(signs[0]).to_owned(),
                None => array_value_to_string(values, row)?,
            };
            let is_number = other.is_numeric() && text.ends_with(|last: char| last.is_ascii_digit());
            if is_number || *other == DataType::Boolean {
                json.push_str(&text);
            } else {
                string(json, text);
            }
            Ok(())
        }
    }
}
