//! Builds arrays of given types from JSON values.
use std::{borrow::Cow, collections::HashMap, sync::Arc};

use ancho_core::{
    convert::{self, EpochUnit, TextRules},
    text_types::{MAX_JSON_DEPTH, TextType},
};
use arrow::{
    array::{ArrayRef, ListArray, StructArray},
    buffer::{NullBuffer, OffsetBuffer},
    datatypes::{DataType, Field, FieldRef, Fields},
    error::ArrowError,
};

use super::value::{self, Invalid, Kind};
use crate::marked;

/// Most values of one nested column of a batch. Absent keys take memory, too, but no room in the file.
const MAX_VALUES: usize = 1 << 27;

/// The values that are present, each with its row, in the order of the rows.
pub(super) type Sparse<'a> = Vec<(usize, &'a str)>;

/// How values are read.
#[derive(Clone, Copy)]
pub(super) struct Rules<'r> {
    pub text: &'r TextRules,
    /// Otherwise a key that a struct has no field for is an error.
    pub skips_new_keys: bool,
    /// Set if they are of a topic's message, to which `text` does not apply.
    pub message: Option<EpochUnit>,
}

/// The number of arrays that hold the values of a type.
pub(super) fn leaves(data_type: &DataType) -> usize {
    match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| leaves(field.data_type())).sum(),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => leaves(item.data_type()),
        _ => 1,
    }
}

/// The values of a top-level column. One of the type `JSON` has them as they are written, strings with their quotes.
pub(super) fn column<'a>(
    present: &[(usize, &'a str)],
    rows: usize,
    field: &Field,
    rules: Rules<'_>,
) -> Result<ArrayRef, Invalid<'a>> {
    match field.data_type() {
        to if marked::is_json(field) => json(&dense(present, rows), to),
        to @ DataType::List(item) if marked::has_json_items(field) => {
            lists(&dense(present, rows), item, to, |items| json(&dense(items, items.len()), item.data_type()))
        }
        to => marked::checked(field, build(present, rows, to, rules)?).map_err(|bad| {
            let value = present.iter().rfind(|(row, _)| *row == bad.row).map_or("", |(_, value)| *value);
            Invalid::bad_cast(value, bad.message)
        }),
    }
}

pub(super) fn build<'a>(
    present: &[(usize, &'a str)],
    rows: usize,
    to: &DataType,
    rules: Rules<'_>,
) -> Result<ArrayRef, Invalid<'a>> {
    let values = dense(present, rows);
    match to {
        DataType::Struct(fields) => structs(&values, fields, rules),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            lists(&values, item, to, |items| build(items, items.len(), item.data_type(), rules))
        }
        _ => scalars(&values, to, rules),
    }
}

/// The value of each row, unless it is absent or null.
fn dense<'a>(present: &[(usize, &'a str)], rows: usize) -> Vec<Option<&'a str>> {
    let mut values = vec![None; rows];
    for &(row, value) in present {
        values[row] = (value::kind(value) != Kind::Null).then_some(value);
    }
    values
}

/// Their syntax is checked already, which leaves the numbers that JSON lacks and the depth.
fn json<'a>(values: &[Option<&'a str>], to: &DataType) -> Result<ArrayRef, Invalid<'a>> {
    let valid = |value: &'a str| -> Result<Cow<'a, str>, Invalid<'a>> {
        let may_be_non_finite = value.contains("NaN") || value.contains("Infinity");
        let text = if may_be_non_finite { Cow::Owned(marked::quote_non_finite(value)) } else { Cow::Borrowed(value) };
        if text.len() > 2 * MAX_JSON_DEPTH && memchr::memchr2_iter(b'[', b'{', text.as_bytes()).count() > MAX_JSON_DEPTH
        {
            TextType::Json.parse(&text).map_err(|error| Invalid::new(value, error.message))?;
        }
        Ok(text)
    };
    let texts = values.iter().map(|value| value.map(valid).transpose()).collect::<Result<Vec<_>, _>>()?;
    convert::parse(texts.iter().map(|text| text.as_deref()), to, &TextRules::default())
        .map_err(|bad| Invalid::new(values.get(bad.row).copied().flatten().unwrap_or_default(), bad.message))
}

fn scalars<'a>(values: &[Option<&'a str>], to: &DataType, rules: Rules<'_>) -> Result<ArrayRef, Invalid<'a>> {
    // Few strings have escapes. Passing each value through a `Result` would take longer than parsing it.
    let mut rewritten: Vec<(usize, Cow<'a, str>)> = Vec::new();
    let mut texts: Vec<Option<&str>> = values.iter().map(|value| value.and_then(value::plain_text)).collect();
    for (row, (text, value)) in texts.iter().zip(values).enumerate() {
        if text.is_none()
            && let Some(escaped) = *value
        {
            rewritten.push((row, value::text(escaped)?));
        }
    }
    if rules.text.lossless || (rules.message.is_some() && to.is_numeric() && !to.is_integer() && !to.is_floating()) {
        // In other text, `12E3` is a code.
        for (row, value) in values.iter().enumerate() {
            if let Some(number) = value.filter(|value| value::kind(value) == Kind::Number && value.contains('E')) {
                rewritten.push((row, Cow::Owned(number.to_ascii_lowercase())));
            }
        }
    }
    for (row, text) in &rewritten {
        texts[*row] = Some(&**text);
    }
    let texts = texts.iter().copied();
    let parsed = match rules.message {
        Some(epochs) => convert::parse_message_fields(texts, to, epochs),
        None => convert::parse(texts, to, rules.text),
    };
    parsed.map_err(|bad| Invalid::new(values.get(bad.row).copied().flatten().unwrap_or_default(), bad.message))
}

fn lists<'a>(
    values: &[Option<&'a str>],
    item: &FieldRef,
    to: &DataType,
    build_items: impl FnOnce(&[(usize, &'a str)]) -> Result<ArrayRef, Invalid<'a>>,
) -> Result<ArrayRef, Invalid<'a>> {
    let max_items = MAX_VALUES / leaves(item.data_type()).max(1);
    let mut items: Sparse<'a> = Vec::new();
    let mut lengths = Vec::with_capacity(values.len());
    for value in values {
        let before = items.len();
        if let Some(array) = *value {
            items.extend((before..).zip(value::items(array)?));
            if let DataType::FixedSizeList(_, size) = to
                && items.len() - before != *size as usize
            {
                return Err(Invalid::new(array, format!("the array has {} items, not {size}", items.len() - before)));
            }
            if items.len() > max_items {
                return Err(Invalid::new(array, format!("the arrays up to here exceed {MAX_VALUES} values")));
            }
        }
        lengths.push(items.len() - before);
    }
    let items = build_items(&items)?;
    let list = ListArray::try_new(Arc::clone(item), OffsetBuffer::from_lengths(lengths), items, nulls(values));
    list.and_then(|list| arrow::compute::cast(&list, to)).map_err(|error| rejected(values, &error))
}

fn structs<'a>(values: &[Option<&'a str>], fields: &Fields, rules: Rules<'_>) -> Result<ArrayRef, Invalid<'a>> {
    let names: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
    let exact: HashMap<&str, usize> = names.iter().copied().zip(0..).collect();
    let mut children: Vec<Sparse<'a>> = vec![Vec::new(); names.len()];
    for (row, object) in values.iter().enumerate() {
        let Some(object) = *object else { continue };
        let members = value::members(object)?;
        let mut places: Vec<Option<usize>> = members.iter().map(|(key, _)| exact.get(&**key).copied()).collect();
        if places.contains(&None) {
            let keys: Vec<&str> = members.iter().map(|(key, _)| &**key).collect();
            for (field, member) in convert::match_names(&keys, &names).into_iter().enumerate() {
                if let Some(member) = member {
                    places[member] = Some(field);
                }
            }
        }
        for ((key, value), place) in members.into_iter().zip(places) {
            match place {
                Some(field) => children[field].push((row, value)),
                None if rules.skips_new_keys => {}
                None => {
                    return Err(Invalid::new(
                        value,
                        format!(
                            "the struct has no field for the key {key:?}; add it, as `ancho import --add-columns` does"
                        ),
                    ));
                }
            }
        }
    }
    let arrays = fields.iter().zip(&children).map(|(field, child)| {
        build(child, values.len(), field.data_type(), rules).map_err(|invalid| invalid.under(field.name()))
    });
    let arrays = arrays.collect::<Result<Vec<_>, _>>()?;
    match StructArray::try_new_with_length(fields.clone(), arrays, nulls(values), values.len()) {
        Ok(array) => Ok(Arc::new(array)),
        Err(error) => Err(rejected(values, &error)),
    }
}

fn nulls(values: &[Option<&str>]) -> Option<NullBuffer> {
    values.contains(&None).then(|| values.iter().map(Option::is_some).collect())
}

/// Arrow rejects a NULL in a nested field that cannot hold one, without saying in which row.
fn rejected<'a>(values: &[Option<&'a str>], error: &ArrowError) -> Invalid<'a> {
    let first = values.iter().copied().flatten().next().unwrap_or_default();
    Invalid::new(first, format!("this value or one of the next does not fit the column's type: {error}"))
}
