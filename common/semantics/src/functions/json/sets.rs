//! The parts of a document as lists, for `json_each` and its kin, and the object of `json_object_agg`.
use std::sync::Arc;

use arrow::datatypes::DataType::Utf8View;
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::path::{elements, members};
use crate::functions::{
    row::{Row, map_to_lists, map_to_texts},
    scalar::{Scalar, Takes::Text, bad_argument, list_of_texts},
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_json_elements", &[Text], list_of_texts(), |a, n| {
            map_to_lists(a, n, |row, push| elements(array(row)?)?.iter().try_for_each(|value| push(Some(value.get()))))
        }),
        Scalar::new("ancho_json_keys", &[Text], list_of_texts(), |a, n| {
            map_to_lists(a, n, |row, push| members(object(row)?)?.iter().try_for_each(|(key, _)| push(Some(&**key))))
        }),
        Scalar::new("ancho_json_values", &[Text], list_of_texts(), |a, n| {
            map_to_lists(a, n, |row, push| members(object(row)?)?.iter().try_for_each(|(_, v)| push(Some(v.get()))))
        }),
        Scalar::new("ancho_json_of_pairs", &[Text], Utf8View, |a, n| map_to_texts(a, n, |row| of_pairs(row, ""))),
        Scalar::new("ancho_pg_json_of_pairs", &[Text], Utf8View, |a, n| map_to_texts(a, n, |row| of_pairs(row, " "))),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn array(row: Row<'_>) -> Result<&str> {
    let json = Some(row.text(0).trim()).filter(|json| json.starts_with('['));
    json.ok_or_else(|| bad_argument("only a JSON array has elements".to_owned()))
}

fn object(row: Row<'_>) -> Result<&str> {
    let json = Some(row.text(0).trim()).filter(|json| json.starts_with('{'));
    json.ok_or_else(|| bad_argument("only a JSON object has keys".to_owned()))
}

fn of_pairs(row: Row<'_>, space: &str) -> Result<Option<String>> {
    let mut written = Vec::new();
    for pair in elements(array(row)?)? {
        written.push(match elements(pair.get())?.as_slice() {
            [key, value] if key.get().starts_with('"') => format!("{space}{key}{space}:{space}{value}"),
            [key, value] if !key.get().starts_with(['n', '[', '{']) => {
                format!("{space}{}{space}:{space}{value}", Value::from(key.get()))
            }
            _ => return Err(bad_argument("the key of a JSON object must be a scalar, and not NULL".to_owned())),
        });
    }
    Ok(Some(format!("{{{}{space}}}", written.join(","))))
}
