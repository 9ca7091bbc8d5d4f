//! JSON of SQL values with PostgreSQL's text forms, and the spaces that each of its functions writes.
use std::{slice, sync::Arc};

use ancho_core::{dialect::jsonb, limits::memory};
use arrow::{
    array::{Array, ArrayRef, AsArray, StringViewArray},
    compute::cast,
    datatypes::DataType::{self, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::write::{embedded, to_json};
use crate::functions::{
    postgresql::text_form,
    row::map_to_texts,
    scalar::{
        Scalar,
        Takes::{Any, Text},
        bad_argument, text_at, texts, written_column,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_pg_jsonb", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(jsonb(row.text(0))?)))
        }),
        Scalar::new("ancho_pg_to_json", &[Any], Utf8View, |a, _| written(&a[0], false, ",")),
        Scalar::new("ancho_pg_json_agg", &[Any], Utf8View, |a, _| written(&a[0], false, ", ")),
        Scalar::new("ancho_pg_json_lines", &[Any], Utf8View, |a, _| written(&a[0], false, ", \n ")),
        Scalar::new("ancho_pg_json_array", &[Any], Utf8View, array).optional(1).variadic(),
        Scalar::new("ancho_pg_json_object", &[Any], Utf8View, |a, n| object(a, n, " : ", ", ")).optional(1).variadic(),
        Scalar::new("ancho_pg_json_row", &[Any], Utf8View, |a, n| object(a, n, ":", ",")).variadic(),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// The JSON of each value. `comma` separates the elements of an outermost list.
fn written(values: &ArrayRef, are_json: bool, comma: &str) -> Result<ArrayRef> {
    if let Some(documents) = embedded(values) {
        return written(documents, true, comma);
    }
    match values.data_type() {
        DataType::List(_) => {
            let lists = values.as_list::<i32>();
            let offset = |row: usize| (lists.value_offsets()[row] - lists.value_offsets()[0]) as usize;
            let items =
                written(&lists.values().slice(lists.value_offsets()[0] as usize, offset(lists.len())), are_json, ",")?;
            let items = texts(&items)?;
            written_column(lists.len(), &mut |row, json| {
                sequence(json, (offset(row)..offset(row + 1)).map(|item| text_at(items, item)), comma)?;
                Ok(lists.is_valid(row))
            })
        }
        DataType::Dictionary(_, plain) => written(&cast(values, plain)?, are_json, comma),
        // PostgreSQL has no such types.
        other if other.is_nested() => to_json(values),
        _ if are_json => Ok(cast(values, &Utf8View)?),
        own => {
            let forms = text_form(slice::from_ref(values), values.len())?;
            let forms = texts(&forms)?;
            written_column(values.len(), &mut |row, json| {
                let Some(text) = text_at(forms, row) else { return Ok(false) };
                scalar(json, text, own);
                Ok(true)
            })
        }
    }
}

fn scalar(json: &mut String, text: &str, own: &DataType) {
    match own {
        DataType::Boolean => json.push_str(if text == "t" { "true" } else { "false" }),
        DataType::Timestamp(..) => {
            let (time, era) = text.split_at(text.trim_end_matches(" BC").len());
            let minutes = if matches!(time.as_bytes(), [.., b'+' | b'-', _, _]) { ":00" } else { "" };
            json.extend(["\"", time.replacen(' ', "T", 1).as_str(), minutes, era, "\""]);
        }
        _ if own.is_numeric() && text.ends_with(|last: char| last.is_ascii_digit()) => json.push_str(text),
        _ => json.push_str(&Value::from(text).to_string()),
    }
}

fn sequence<'a>(json: &mut String, items: impl Iterator<Item = Option<&'a str>>, comma: &str) -> Result<()> {
    json.push('[');
    for (at, item) in items.enumerate() {
        if at > 0 {
            // A NULL starts no new line.
            json.push_str(if item.is_some() { comma } else { comma.trim_end_matches("\n ") });
        }
        json.push_str(item.unwrap_or("null"));
        memory::check("JSON", json.len() as u64, 1)?;
    }
    json.push(']');
    Ok(())
}

fn all_written(arguments: &[ArrayRef]) -> Result<Vec<StringViewArray>> {
    let (mut columns, mut bytes) = (Vec::new(), 0_u64);
    for values in arguments {
        let column = texts(&written(values, false, ",")?)?.clone();
        bytes += column.iter().flatten().map(|json| json.len() as u64).sum::<u64>();
        memory::check("JSON", bytes, column.len())?;
        columns.push(column);
    }
    Ok(columns)
}

fn array(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let columns = all_written(arguments)?;
    written_column(rows, &mut |row, json| {
        sequence(json, columns.iter().map(|column| text_at(column, row)), ", ").map(|()| true)
    })
}

fn object(arguments: &[ArrayRef], rows: usize, colon: &str, comma: &str) -> Result<ArrayRef> {
    if !arguments.len().is_multiple_of(2) || arguments.iter().step_by(2).any(|keys| keys.data_type().is_nested()) {
        return Err(bad_argument("a JSON object is built of pairs of a scalar key and a value".to_owned()));
    }
    let columns = all_written(arguments)?;
    written_column(rows, &mut |row, json| {
        json.push('{');
        for (at, pair) in columns.chunks(2).enumerate() {
            let key = text_at(&pair[0], row)
                .ok_or_else(|| bad_argument("the key of a JSON object must not be NULL".to_owned()))?;
            let quote = if key.starts_with('"') { "" } else { "\"" };
            json.extend([
                if at > 0 { comma } else { "" },
                quote,
                key,
                quote,
                colon,
                text_at(&pair[1], row).unwrap_or("null"),
            ]);
        }
        json.push('}');
        Ok(true)
    })
}
