//! `||` of JSON values, as PostgreSQL has it for `jsonb`.
use std::{borrow::Cow, collections::HashMap, sync::Arc};

use ancho_core::text_types::TextType;
use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::path::{elements, members, minified};
use crate::functions::scalar::{Scalar, Takes, text_at, text_column, texts};

pub(super) const NAME: &str = "ancho_json_concat";

pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new(NAME, &[Takes::Text, Takes::Text], DataType::Utf8View, run).variadic().function()
}

/// Merges from left to right: the objects at the start become one, and anything else makes the rest an array.
fn run(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let columns = arguments.iter().map(|argument| texts(argument)).collect::<Result<Vec<_>>>()?;
    text_column(rows, &mut |row| {
        let values: Option<Vec<&str>> = columns.iter().map(|column| text_at(column, row)).collect();
        let Some(values) = values else { return Ok(None) };
        // A parameter may turn out to be plain text.
        if values.iter().any(|value| TextType::Json.parse(value).is_err()) {
            return Ok(Some(Cow::Owned(values.concat())));
        }
        let values = Vec::from_iter(values.into_iter().map(minified));
        let values = Vec::from_iter(values.iter().map(|value| &**value));
        let (objects, rest) = values.split_at(values.iter().take_while(|value| value.starts_with('{')).count());
        Ok(Some(Cow::Owned(match objects {
            [] | [_] => appended(&values)?,
            _ if rest.is_empty() => merged(objects)?,
            _ => appended(&[&[merged(objects)?.as_str()][..], rest].concat())?,
        })))
    })
}

/// A key keeps its first place and gets its last value.
fn merged(objects: &[&str]) -> Result<String> {
    let mut all = Vec::new();
    for object in objects {
        all.extend(members(object)?);
    }
    let mut last: HashMap<&str, &str> = all.iter().map(|(key, value)| (&**key, value.get())).collect();
    let written = all.iter().filter_map(|(key, _)| Some(format!("{}:{}", Value::from(&**key), last.remove(&**key)?)));
    Ok(format!("{{{}}}", written.collect::<Vec<_>>().join(",")))
}

/// A value that is no array counts as an array of one element.
fn appended(values: &[&str]) -> Result<String> {
    let mut all = Vec::new();
    for &json in values {
        if json.starts_with('[') {
            all.extend(elements(json)?.into_iter().map(|element| element.get()));
        } else {
            all.push(json);
        }
    }
    Ok(format!("[{}]", all.join(",")))
}
