//! Casts to `JSON[]` and `JSONB[]`, and from JSON to other arrays.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    dialect::jsonb,
    literals::{self, Element},
    text_types::TextType,
};
use arrow::{array::ArrayRef, datatypes::DataType::Utf8View};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{ARRAY_CAST, JSONB_ARRAY_CAST, path, read::Convert, tree::check_depth};
use crate::functions::{
    row::{map_to_lists, map_to_texts},
    scalar::{
        Scalar,
        Takes::{self, OneOf, Text, Texts},
        bad_argument, list_of_texts,
    },
};

const OPERAND: &[Takes] = &[OneOf(&[Text, Texts], "a string or an array of strings")];

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new(ARRAY_CAST, OPERAND, list_of_texts(), |a, n| {
            convert(a, n, |text| Ok(Some(TextType::Json.parse(text)?)))
        }),
        Scalar::new(JSONB_ARRAY_CAST, OPERAND, list_of_texts(), |a, n| {
            convert(a, n, |text| Ok(Some(Cow::Owned(jsonb(text)?))))
        }),
        Scalar::new("ancho_json_array_literal", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| literal(row.text(0).trim(), 0))
        }),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// The array literal of a JSON array, or an element of one. At the top, a string holds such a literal.
fn literal(json: &str, depth: usize) -> Result<Option<String>> {
    check_depth(depth)?;
    if json.starts_with('[') {
        let mut parts = Vec::new();
        for element in path::elements(json)? {
            parts.push(literal(element.get(), depth + 1)?.unwrap_or_else(|| "NULL".to_owned()));
        }
        return Ok(Some(format!("{{{}}}", parts.join(","))));
    }
    let text = match json {
        "null" => return Ok(None),
        _ if json.starts_with('"') => path::unquoted(json)?,
        _ if depth == 0 => return Err(bad_argument("the value of an array column must be a JSON array".to_owned())),
        _ => Cow::Borrowed(json),
    };
    Ok(Some(match depth {
        0 => text.into_owned(),
        _ => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
    }))
}

/// A string is a JSON array, as in DuckDB, or else an array literal.
fn convert(arguments: &[ArrayRef], rows: usize, element: Convert) -> Result<ArrayRef> {
    map_to_lists(arguments, rows, |row, push| {
        let mut add = |text: Option<&str>| -> Result<()> { push(text.map_or(Ok(None), element)?.as_deref()) };
        if arguments[0].data_type().is_list() {
            return row.texts(0).into_iter().try_for_each(add);
        }
        if let Ok(values) = path::elements(row.text(0)) {
            return values.into_iter().try_for_each(|value| add(Some(value.get()).filter(|json| *json != "null")));
        }
        literals::elements(row.text(0))?.into_iter().try_for_each(|value| match value {
            Element::Null => add(None),
            Element::Text(text) => add(Some(text.as_str())),
            Element::Array(_) => Err(bad_argument("an array of JSON has only one dimension".to_owned())),
        })
    })
}
