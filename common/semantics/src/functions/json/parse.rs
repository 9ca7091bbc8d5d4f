//! Trino's and Snowflake's parsers of JSON, which give it without spaces and with sorted keys.
use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error, Result},
    text_types::TextType,
};
use arrow::datatypes::DataType::Utf8View;
use datafusion::logical_expr::ScalarUDF;
use serde_json::Value;

use super::{
    path::{elements, members},
    tree::check_depth,
};
use crate::functions::{
    row::map_to_texts,
    scalar::{Scalar, Takes::Text},
};

pub(super) const NAMES: [&str; 3] = ["json_parse", "parse_json", "try_parse_json"];

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let [json_parse, parse_json, try_parse_json] = NAMES;
    let all = [
        Scalar::new(json_parse, &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(parsed(row.text(0), true)?)))
        }),
        Scalar::new(parse_json, &[Text], Utf8View, |a, n| map_to_texts(a, n, |row| Ok(variant(row.text(0))?))),
        Scalar::new(try_parse_json, &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| match variant(row.text(0)) {
                Err(error) if matches!(error.condition, Some(Condition::BadCast)) => Ok(None),
                other => Ok(other?),
            })
        }),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// To Snowflake a blank string is NULL, and a repeated key is an error.
fn variant(text: &str) -> Result<Option<String>> {
    if text.trim().is_empty() { Ok(None) } else { parsed(text, false).map(Some) }
}

fn parsed(text: &str, may_repeat_keys: bool) -> Result<String> {
    TextType::Json.parse(text)?;
    let mut json = String::with_capacity(text.len());
    write(&mut json, text.trim(), may_repeat_keys, 0).map(|()| json)
}

fn write(json: &mut String, value: &str, may_repeat_keys: bool, depth: usize) -> Result<()> {
    check_depth(depth)?;
    let comma = |at: usize| if at > 0 { "," } else { "" };
    if value.starts_with('[') {
        json.push('[');
        for (at, element) in elements(value)?.into_iter().enumerate() {
            json.push_str(comma(at));
            write(json, element.get(), may_repeat_keys, depth + 1)?;
        }
        json.push(']');
    } else if value.starts_with('{') {
        let mut sorted = BTreeMap::<Cow<'_, str>, &str>::new();
        for (key, member) in members(value)? {
            if !may_repeat_keys && sorted.contains_key(&key) {
                let message = format!("a JSON object has the key {} twice", quoted(&key));
                return Err(Error::invalid(message).with(Condition::BadCast));
            }
            sorted.insert(key, member.get());
        }
        json.push('{');
        for (at, (key, member)) in sorted.into_iter().enumerate() {
            json.extend([comma(at), Value::from(&*key).to_string().as_str(), ":"]);
            write(json, member, may_repeat_keys, depth + 1)?;
        }
        json.push('}');
    } else {
        json.push_str(value);
    }
    Ok(())
}
