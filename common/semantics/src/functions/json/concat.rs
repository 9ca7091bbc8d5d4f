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
    Scalar::new(NAME, &[Takes::Text, Takes::Text], DataType::Utf8View, run).function()
}

fn run(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (left, right) = (texts(&arguments[0])?, texts(&arguments[1])?);
    text_column(rows, &mut |row| {
        let (Some(left), Some(right)) = (text_at(left, row), text_at(right, row)) else { return Ok(None) };
        // A parameter may turn out to be plain text.
        if TextType::Json.parse(left).is_err() || TextType::Json.parse(right).is_err() {
            return Ok(Some(Cow::Owned([left, right].concat())));
        }
        let (left, right) = (minified(left), minified(right));
        let are_objects = left.starts_with('{') && right.starts_with('{');
        Ok(Some(Cow::Owned(if are_objects { merged(&left, &right)? } else { appended(&left, &right)? })))
    })
}

/// A key keeps its first place and gets its last value.
fn merged(left: &str, right: &str) -> Result<String> {
    let all = [members(left)?, members(right)?].concat();
    let mut last: HashMap<&str, &str> = all.iter().map(|(key, value)| (&**key, value.get())).collect();
    let written = all.iter().filter_map(|(key, _)| Some(format!("{}:{}", Value::from(&**key), last.remove(&**key)?)));
    Ok(format!("{{{}}}", written.collect::<Vec<_>>().join(",")))
}

/// A value that is no array counts as an array of one element.
fn appended(left: &str, right: &str) -> Result<String> {
    let mut all = Vec::new();
    for json in [left, right] {
        if json.starts_with('[') {
            all.extend(elements(json)?.into_iter().map(|element| element.get()));
        } else {
            all.push(json);
        }
    }
    Ok(format!("[{}]", all.join(",")))
}
