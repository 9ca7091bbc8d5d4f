//! Parts of a document as PostgreSQL gives them: spaced as written, and with the last value of a repeated key.
use std::{borrow::Cow, slice, sync::Arc};

use ancho_kernels::json_paths::text::unescaped;
use arrow::{
    array::ArrayRef,
    datatypes::DataType::{Int64, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::{
    path::{self, Step},
    tree::Tree,
};
use crate::functions::{
    row::{Row, map_to_texts},
    scalar::{
        Previous, Scalar,
        Takes::{Text, TextOrInteger, Texts},
        text_column,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_pg_json_child", &[Text, TextOrInteger], Utf8View, children),
        Scalar::new("ancho_pg_json_at", &[Text, Texts], Utf8View, |a, n| map_to_texts(a, n, at_path)),
        Scalar::new("ancho_pg_json_text", &[Text], Utf8View, as_texts),
        Scalar::new("ancho_pg_json_strip_nulls", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| {
                // It limits the depth.
                Tree::parse(row.text(0))?;
                without_nulls(row.text(0).trim()).map(Some)
            })
        }),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn child<'a>(json: &'a str, step: &Step) -> Result<Option<&'a str>> {
    let first = path::find(json, slice::from_ref(step))?;
    let Some(key) = step.key.as_deref().filter(|_| first.is_some() && json.trim_start().starts_with('{')) else {
        return Ok(first);
    };
    let mut quoted =
        json.match_indices(key).filter(|(at, _)| json[..*at].ends_with('"') && json[at + key.len()..].starts_with('"'));
    if quoted.nth(1).is_none() && !json.contains('\\') {
        return Ok(first);
    }
    Ok(path::members(json)?.into_iter().rfind(|(name, _)| **name == *key).map(|(_, value)| value.get()))
}

fn children(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::<&str, Step>::new();
    text_column(rows, &mut |index| {
        let Some(row) = Row::new(arguments, index) else { return Ok(None) };
        let found = match arguments[1].data_type() {
            Int64 => child(row.text(0), &Step::index(row.integer(1, 0)))?,
            _ => child(row.text(0), previous.get(row.text(1), || Ok(Step::key(row.text(1))))?)?,
        };
        Ok(found.map(Cow::Borrowed))
    })
}

fn at_path(row: Row<'_>) -> Result<Option<String>> {
    let mut found = Some(row.text(0).trim());
    for key in row.texts(1) {
        let Some((json, key)) = found.zip(key) else { return Ok(None) };
        found = child(json, &Step::key_or_index(key))?;
    }
    Ok(found.map(str::to_owned))
}

fn as_texts(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    text_column(rows, &mut |index| {
        Ok(match Row::new(arguments, index).map(|row| row.text(0)) {
            None | Some("null") => None,
            Some(string) if matches!(string.as_bytes(), [b'"', .., b'"']) => {
                Some(unescaped(&string[1..string.len() - 1]))
            }
            Some(other) => Some(Cow::Borrowed(other)),
        })
    })
}

fn without_nulls(json: &str) -> Result<String> {
    let mut parts = Vec::new();
    Ok(match json.bytes().next() {
        Some(b'{') => {
            for (key, value) in path::members(json)?.into_iter().filter(|(_, value)| value.get() != "null") {
                parts.push(format!("{}:{}", Value::from(&*key), without_nulls(value.get())?));
            }
            format!("{{{}}}", parts.join(","))
        }
        Some(b'[') => {
            for element in path::elements(json)? {
                parts.push(without_nulls(element.get())?);
            }
            format!("[{}]", parts.join(","))
        }
        Some(b'"') => Value::from(&*path::unquoted(json)?).to_string(),
        _ => json.to_owned(),
    })
}
