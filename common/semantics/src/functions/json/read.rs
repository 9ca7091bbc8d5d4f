//! Functions that look into JSON.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{limits::memory, text_types::TextType};
use ancho_kernels::json_paths::text::unescaped;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, StringViewBuilder},
    datatypes::{DataType, Int64Type},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::path::{self, Step};
use crate::functions::{
    row::Row,
    scalar::{
        Previous, Scalar, Takes, bad_argument, constant_text, list_column, list_of_texts, text_at, text_column, texts,
    },
};

const JSON: &[Takes] = &[Takes::Text];
const AT_PATH: &[Takes] = &[Takes::Text, Takes::TextOrInteger];

/// Makes a function's result of a JSON value.
pub(super) type Convert = fn(&str) -> Result<Option<Cow<'_, str>>>;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    use DataType::{Boolean, Int64, Utf8View};
    let all = [
        Scalar::new("json", JSON, Utf8View, |a, _| map(at_path(a)?, as_json)),
        Scalar::new("ancho_json_text", JSON, Utf8View, |a, _| as_texts(at_path(a)?)),
        Scalar::new("json_extract", AT_PATH, Utf8View, |a, _| map(at_path(a)?, as_json)),
        Scalar::new("json_extract_string", AT_PATH, Utf8View, |a, _| as_texts(at_path(a)?)),
        Scalar::new("json_extract_scalar", &[Takes::Text, Takes::Text], Utf8View, scalars),
        Scalar::new("json_format", JSON, Utf8View, |a, _| map(at_path(a)?, as_json)),
        Scalar::new("json_extract_path", AT_PATH, Utf8View, |a, _| map(at_keys(a)?, as_json)).variadic(),
        Scalar::new("json_extract_path_text", AT_PATH, Utf8View, |a, _| as_texts(at_keys(a)?)).variadic(),
        Scalar::new("json_type", AT_PATH, Utf8View, |a, _| map(at_path(a)?, sql_type)).optional(1),
        Scalar::new("json_typeof", JSON, Utf8View, |a, _| map(at_path(a)?, json_type)),
        Scalar::new("json_array_length", AT_PATH, Int64, |a, _| array_length(a)).optional(1),
        Scalar::new("json_keys", AT_PATH, list_of_texts(), keys).optional(1),
        Scalar::new("json_exists", AT_PATH, Boolean, |a, _| exists(a)),
        Scalar::new("json_valid", JSON, Boolean, |a, _| valid(a)),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// Each row's value at the path in the second argument; the whole value if there is no such argument.
fn at_path(arguments: &[ArrayRef]) -> Result<Vec<Option<&str>>> {
    if let Some(path) = arguments.get(1).and_then(constant_text)
        && let Ok(steps) = path::parse(path)
    {
        return at_steps(&arguments[0], &steps);
    }
    let mut previous = Previous::new();
    let mut found = Vec::with_capacity(arguments[0].len());
    for (row, json) in texts(&arguments[0])?.iter().enumerate() {
        found.push(match (json, arguments.get(1)) {
            (None, _) => None,
            (Some(json), None) => path::find(json, &[])?,
            (_, Some(paths)) if paths.is_null(row) => None,
            (Some(json), Some(paths)) => match paths.as_primitive_opt::<Int64Type>() {
                Some(indexes) => path::find(json, &[Step::index(indexes.value(row))])?,
                None => {
                    let text = texts(paths)?.value(row);
                    let steps: &Vec<Step> = previous.get(text, || Ok(path::parse(text)?))?;
                    path::find(json, steps)?
                }
            },
        });
    }
    Ok(found)
}

fn at_steps<'a>(values: &'a ArrayRef, steps: &[Step]) -> Result<Vec<Option<&'a str>>> {
    let mut found = Vec::with_capacity(values.len());
    for json in texts(values)? {
        found.push(json.map_or(Ok(None), |json| path::find(json, steps))?);
    }
    Ok(found)
}

/// As [`at_path`] for a path with one step in each argument.
fn at_keys(arguments: &[ArrayRef]) -> Result<Vec<Option<&str>>> {
    let constant = |keys: &ArrayRef| constant_text(keys).map(Step::key_or_index);
    if let Some(steps) = arguments[1..].iter().map(constant).collect::<Option<Vec<_>>>() {
        return at_steps(&arguments[0], &steps);
    }
    let mut found = Vec::with_capacity(arguments[0].len());
    for (row, json) in texts(&arguments[0])?.iter().enumerate() {
        let step = |keys: &ArrayRef| match keys.as_primitive_opt::<Int64Type>() {
            Some(indexes) => indexes.is_valid(row).then(|| Step::index(indexes.value(row))),
            None => text_at(keys.as_string_view_opt()?, row).map(Step::key_or_index),
        };
        found.push(match (json, arguments[1..].iter().map(step).collect::<Option<Vec<_>>>()) {
            (Some(json), Some(steps)) => path::find(json, &steps)?,
            _ => None,
        });
    }
    Ok(found)
}

fn map(values: Vec<Option<&str>>, convert: Convert) -> Result<ArrayRef> {
    text_column(values.len(), &mut |row| values[row].map_or(Ok(None), convert))
}

pub(super) fn as_json(value: &str) -> Result<Option<Cow<'_, str>>> {
    Ok(Some(path::minified(value)))
}

pub(super) fn as_text(value: &str) -> Result<Option<Cow<'_, str>>> {
    match value {
        "null" => Ok(None),
        _ if value.starts_with('"') => Ok(Some(unescaped(&value[1..value.len() - 1]))),
        _ => as_json(value),
    }
}

/// NULL for an object or an array.
pub(super) fn as_scalar_text(value: &str) -> Result<Option<Cow<'_, str>>> {
    if value.starts_with(['{', '[']) { Ok(None) } else { as_text(value) }
}

/// Trino's `json_extract_scalar`, which is NULL for invalid JSON. Each step fits both an object and an array.
fn scalars(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let parse = |text: &str| -> Result<Vec<Step>> {
        let step = |step: Step| match (step.key, step.index) {
            (Some(key), _) => Some(Step { index: key.parse::<u32>().ok().map(i64::from), key: Some(key) }),
            (None, index) => index.filter(|index| *index >= 0).map(|index| Step::key_or_index(&index.to_string())),
        };
        let steps: Option<Vec<Step>> = path::parse(text)?.into_iter().map(step).collect();
        steps.filter(|_| text.starts_with('$')).ok_or_else(|| {
            bad_argument("the path of json_extract_scalar must start with $, and have no negative index".to_owned())
        })
    };
    let mut previous = Previous::<&str, Vec<Step>>::new();
    text_column(rows, &mut |index| {
        let Some(row) = Row::new(arguments, index) else { return Ok(None) };
        let steps = previous.get(row.text(1), || parse(row.text(1)))?;
        path::find(row.text(0), steps).ok().flatten().map_or(Ok(None), as_scalar_text)
    })
}

/// [`as_text`] of all values. Most are numbers or strings without escapes, which need no call.
fn as_texts(values: Vec<Option<&str>>) -> Result<ArrayRef> {
    let most = values.iter().flatten().map(|value| value.len() as u64).sum::<u64>();
    if most > memory::value_limit() {
        return map(values, as_text);
    }
    memory::check_slice("a function", most, values.len())?;
    let mut column = StringViewBuilder::with_capacity(values.len());
    for value in values.into_iter().map(Option::unwrap_or_default) {
        match value.as_bytes() {
            [] => column.append_null(),
            [b'-' | b'0'..=b'9', ..] => column.append_value(value),
            [b'"', inner @ .., _] if !inner.contains(&b'\\') => column.append_value(&value[1..value.len() - 1]),
            _ => column.append_option(as_text(value)?),
        }
    }
    Ok(Arc::new(column.finish()))
}

fn json_type(value: &str) -> Result<Option<Cow<'_, str>>> {
    Ok(Some(Cow::Borrowed(path::type_of(value))))
}

/// DuckDB's name for the type of a value.
fn sql_type(value: &str) -> Result<Option<Cow<'_, str>>> {
    Ok(json_type(value)?.map(|name| match &*name {
        "string" => Cow::Borrowed("VARCHAR"),
        "number" if value.parse::<u64>().is_ok() => Cow::Borrowed("UBIGINT"),
        "number" if value.parse::<i64>().is_ok() => Cow::Borrowed("BIGINT"),
        "number" => Cow::Borrowed("DOUBLE"),
        other => Cow::Owned(other.to_uppercase()),
    }))
}

fn array_length(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let length = |value: Option<&str>| -> Result<Option<i64>> {
        match value {
            Some(array) if array.starts_with('[') => Ok(Some(path::elements(array)?.len() as i64)),
            other => Ok(other.map(|_| 0)),
        }
    };
    Ok(Arc::new(at_path(arguments)?.into_iter().map(length).collect::<Result<Int64Array>>()?))
}

fn keys(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let values = at_path(arguments)?;
    list_column(rows, &mut |row, push| {
        if let Some(object) = values[row].filter(|value| value.starts_with('{')) {
            for (key, _) in path::members(object)? {
                push(Some(&*key))?;
            }
        }
        Ok(values[row].is_some())
    })
}

fn exists(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let is_known = |row: usize| arguments.iter().all(|argument| argument.is_valid(row));
    let found = at_path(arguments)?.into_iter().enumerate();
    Ok(Arc::new(found.map(|(row, value)| is_known(row).then_some(value.is_some())).collect::<BooleanArray>()))
}

fn valid(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(Arc::new(BooleanArray::from_unary(texts(&arguments[0])?, |text| TextType::Json.parse(text).is_ok())))
}
