//! JSON of SQL values with PostgreSQL's text forms, and the spaces that each of its functions writes.
use std::{slice, sync::Arc};

use ancho_core::{dialect::jsonb, limits::memory, text_types::json_characters};
use arrow::{
    array::{Array, ArrayRef, AsArray, StringViewArray, StructArray},
    compute::cast,
    datatypes::DataType::{self, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::{
    WITH_ROWS,
    write::{embedded, to_json},
};
use crate::functions::{
    postgresql::text_form,
    row::{Row, map_to_texts},
    scalar::{
        Scalar,
        Takes::{Any, Boolean, Text, Texts},
        bad_argument, text_at, texts, written_column,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_pg_jsonb", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(jsonb(row.text(0))?)))
        }),
        Scalar::new("ancho_pg_to_json", &[Any], Utf8View, |a, _| written(&a[0], Form::Plain, ",")),
        Scalar::new("ancho_pg_json_pretty", &[Any, Boolean], Utf8View, pretty),
        Scalar::new("ancho_pg_json_agg", &[Any], Utf8View, |a, _| written(&a[0], Form::Plain, ", ")),
        Scalar::new("ancho_pg_json_lines", &[Any], Utf8View, |a, _| written(&a[0], Form::Plain, ", \n ")),
        Scalar::new("ancho_pg_json_array", &[Any], Utf8View, array).optional(1).variadic(),
        Scalar::new("ancho_pg_json_object", &[Any], Utf8View, |a, n| object(a, n, " : ", ", ")).optional(1).variadic(),
        Scalar::new("ancho_pg_json_row", &[Any], Utf8View, |a, n| object(a, n, ":", ",")).variadic(),
        Scalar::new("ancho_spread_json_array", &[Any], Utf8View, |a, _| spread(&a[0], false)),
        Scalar::new("ancho_spread_json_object", &[Any], Utf8View, |a, _| spread(&a[0], true)),
        Scalar::new("ancho_pg_json_of_texts", &[Texts, Texts], Utf8View, |a, n| {
            map_to_texts(a, n, |row| of_texts(row, a.len()).map(Some))
        })
        .optional(1),
        Scalar::new("jsonb_object", &[Texts, Texts], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(jsonb(&of_texts(row, a.len())?)?)))
        })
        .optional(1),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// What a value consists of.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Plain,
    Json,
    Rows,
}

/// The values inside of a mark, and what it says about them.
fn unmarked(values: &ArrayRef, form: Form) -> (&ArrayRef, Form) {
    let rows = values.as_struct_opt().and_then(|mark| mark.column_by_name(WITH_ROWS));
    match (embedded(values), rows) {
        (Some(documents), _) => (documents, Form::Json),
        (None, Some(rows)) => unmarked(rows, Form::Rows),
        (None, None) => (values, form),
    }
}

/// The JSON of each value. `comma` separates the elements of an outermost list.
fn written(values: &ArrayRef, form: Form, comma: &str) -> Result<ArrayRef> {
    let (values, form) = unmarked(values, form);
    match values.data_type() {
        DataType::List(_) => {
            let lists = values.as_list::<i32>();
            let offset = |row: usize| (lists.value_offsets()[row] - lists.value_offsets()[0]) as usize;
            let items =
                written(&lists.values().slice(lists.value_offsets()[0] as usize, offset(lists.len())), form, ",")?;
            let items = texts(&items)?;
            written_column(lists.len(), &mut |row, json| {
                sequence(json, (offset(row)..offset(row + 1)).map(|item| text_at(items, item)), comma)?;
                Ok(lists.is_valid(row))
            })
        }
        DataType::Dictionary(_, plain) => written(&cast(values, plain)?, form, comma),
        DataType::Struct(_) if form == Form::Rows => of_rows(values.as_struct()),
        // PostgreSQL has no such types.
        other if other.is_nested() => to_json(values),
        _ if form == Form::Json => Ok(cast(values, &Utf8View)?),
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

/// The fields of a `ROW` are stored as `c0`, `c1`, …, and called `f1`, `f2`, ….
fn of_rows(rows: &StructArray) -> Result<ArrayRef> {
    let names = rows.column_names();
    let is_numbered = names.iter().enumerate().all(|(at, name)| *name == format!("c{at}"));
    let mut fields = Vec::new();
    for (at, (name, values)) in names.into_iter().zip(rows.columns()).enumerate() {
        let key = if is_numbered { format!("f{}", at + 1) } else { name.to_owned() };
        fields.push((Value::from(key).to_string(), texts(&written(values, Form::Rows, ",")?)?.clone()));
    }
    written_column(rows.len(), &mut |row, json| {
        let members = Vec::from_iter(fields.iter().flat_map(|(key, own)| [Some(key.as_str()), text_at(own, row)]));
        pairs(json, &members, ":", ",").map(|()| rows.is_valid(row))
    })
}

/// `array_to_json` and `row_to_json` with the flag that gives each outermost part a line. A row arrives as its JSON.
fn pretty(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    map_to_texts(&[written(&arguments[0], Form::Plain, ",")?, Arc::clone(&arguments[1])], rows, |row| {
        let (mut json, mut depth) = (String::new(), 0_i64);
        for (letter, is_quoted) in json_characters(row.text(0)) {
            json.push(letter);
            match letter {
                _ if is_quoted => {}
                '[' | '{' => depth += 1,
                ']' | '}' => depth -= 1,
                ',' if depth == 1 && row.boolean(1, false) => json.push_str("\n "),
                _ => {}
            }
        }
        Ok(Some(json))
    })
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
        let column = texts(&written(values, Form::Plain, ",")?)?.clone();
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
        let members = Vec::from_iter(columns.iter().map(|column| text_at(column, row)));
        pairs(json, &members, colon, comma).map(|()| true)
    })
}

/// An object of keys and values in turn, which are JSON.
fn pairs(json: &mut String, members: &[Option<&str>], colon: &str, comma: &str) -> Result<()> {
    json.push('{');
    for (at, pair) in members.chunks(2).enumerate() {
        let [key, value] = *pair else {
            return Err(bad_argument("a JSON object needs a value for each key".to_owned()));
        };
        let key = key.ok_or_else(|| bad_argument("the key of a JSON object must not be NULL".to_owned()))?;
        let quote = if key.starts_with('"') { "" } else { "\"" };
        json.extend([if at > 0 { comma } else { "" }, quote, key, quote, colon, value.unwrap_or("null")]);
    }
    json.push('}');
    Ok(())
}

/// A constructor whose arguments are the elements of an array, of any dimensions.
fn spread(argument: &ArrayRef, is_object: bool) -> Result<ArrayRef> {
    let (lists, form) = unmarked(argument, Form::Plain);
    if !matches!(lists.data_type(), DataType::List(_)) {
        return Err(bad_argument("the argument after VARIADIC must be an array".to_owned()));
    }
    let (mut elements, mut bounds) = (lists, Vec::from_iter(0..=lists.len()));
    while let Some(outer) = elements.as_list_opt::<i32>() {
        bounds.iter_mut().for_each(|bound| *bound = outer.value_offsets()[*bound] as usize);
        elements = outer.values();
    }
    let items = written(elements, form, ",")?;
    let items = texts(&items)?;
    written_column(lists.len(), &mut |row, json| {
        let members = (bounds[row]..bounds[row + 1]).map(|item| text_at(items, item));
        match (lists.is_valid(row), is_object) {
            (false, _) => Ok(false),
            (true, false) => sequence(json, members, ", ").map(|()| true),
            (true, true) => pairs(json, &Vec::from_iter(members), " : ", ", ").map(|()| true),
        }
    })
}

/// `json_object` of one array of keys and values in turn, or of an array of each.
fn of_texts(row: Row<'_>, arrays: usize) -> Result<String> {
    let mut members = row.texts(0);
    if arrays > 1 {
        let values = row.texts(1);
        if values.len() != members.len() {
            return Err(bad_argument("a JSON object needs as many values as keys".to_owned()));
        }
        members = members.into_iter().zip(values).flat_map(|(key, value)| [key, value]).collect();
    }
    let strings = Vec::from_iter(members.into_iter().map(|text| text.map(|text| Value::from(text).to_string())));
    let mut json = String::new();
    pairs(&mut json, &Vec::from_iter(strings.iter().map(Option::as_deref)), " : ", ", ")?;
    Ok(json)
}
