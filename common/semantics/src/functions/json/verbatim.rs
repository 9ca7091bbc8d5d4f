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
    let mut last = None;
    each_child(json, step, &mut |value| last = Some(value))?;
    Ok(last)
}

/// Visits the values at a step in their order. A repeated key has several.
fn each_child<'a>(json: &'a str, step: &Step, visit: &mut dyn FnMut(&'a str)) -> Result<()> {
    let Some(first) = path::find(json, slice::from_ref(step))? else { return Ok(()) };
    let may_repeat = |key: &&str| {
        let is_quoted = |(at, _): &(usize, &str)| json[..*at].ends_with('"') && json[at + key.len()..].starts_with('"');
        json.trim_start().starts_with('{')
            && (json.match_indices(*key).filter(is_quoted).nth(1).is_some() || json.contains('\\'))
    };
    let Some(key) = step.key.as_deref().filter(may_repeat) else {
        visit(first);
        return Ok(());
    };
    for (_, value) in path::members(json)?.into_iter().filter(|(name, _)| **name == *key) {
        visit(value.get());
    }
    Ok(())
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

/// The last value that the whole path leads to, even if a later member with one of its keys lacks the rest of it.
fn at_path(row: Row<'_>) -> Result<Option<String>> {
    let (mut found, mut below) = (vec![row.text(0).trim()], Vec::new());
    for key in row.texts(1) {
        let Some(step) = key.map(Step::key_or_index) else { return Ok(None) };
        for json in found.drain(..) {
            each_child(json, &step, &mut |value| below.push(value))?;
        }
        std::mem::swap(&mut found, &mut below);
    }
    Ok(found.pop().map(str::to_owned))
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
