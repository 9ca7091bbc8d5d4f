//! JSON objects that arrive one by one, as the messages of a topic do. Their columns are fixed in advance, and the keys
//! that have no column are collected as JSON.
use std::{borrow::Cow, collections::HashMap, sync::Arc};

use ancho_core::{
    convert::{EpochUnit, TextRules, find_name, match_names, without_null_types},
    error::Condition,
    text_types::TextType,
};
use ancho_kernels::functions::json;
use arrow::{
    array::{ArrayRef, StringViewBuilder, new_null_array},
    datatypes::{DataType, Field, FieldRef, Fields, TimeUnit},
};

use super::{
    arrays::{self, Rules, Sparse},
    shape::{Keys, Observer},
    value::{self, Invalid, Kind},
};
use crate::{format::Values, marked::quote_non_finite};

/// JSON numbers always have a decimal point.
fn rules() -> TextRules {
    TextRules { decimal_comma: Some(false), ..TextRules::default() }
}

/// Checks one JSON value of any kind.
pub fn check(text: &str) -> Result<(), String> {
    match json::find(text, &[]) {
        Some(_) => Ok(()),
        None => TextType::Json.parse(text).map(drop).map_err(|error| error.message),
    }
}

/// As [`check`], but an object may have the `NaN` that Python writes, as in [`read`].
pub fn check_sample(text: &str) -> Result<(), String> {
    check(text).or_else(|cause| value::members(text).map(drop).map_err(|_| cause))
}

/// The bytes as a string.
pub fn text(bytes: &[u8]) -> Result<&str, String> {
    simdutf8::basic::from_utf8(bytes).map_err(|_| "it is not UTF-8 text".to_owned())
}

/// The JSON text of the payload, if this is an envelope of Kafka Connect: an object of just `payload` and `schema`, which
/// is null or has one of Connect's types.
#[must_use]
pub fn payload(bytes: &[u8]) -> Option<&str> {
    const TYPES: [&str; 12] =
        ["struct", "string", "int64", "int32", "int16", "int8", "double", "float", "boolean", "bytes", "array", "map"];
    // Other messages are told by their first key.
    let first = bytes.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start();
    if !first.starts_with(b"\"schema\"") && !first.starts_with(b"\"payload\"") {
        return None;
    }
    let mut members = Vec::new();
    json::members(text(bytes).ok()?, &mut members)?;
    members.sort_unstable();
    let [("payload", payload), ("schema", schema)] = members[..] else { return None };
    if schema == "null" {
        return Some(payload);
    }
    members.clear();
    json::members(schema, &mut members)?;
    members.iter().any(|&(key, value)| key == "type" && TYPES.contains(&value.trim_matches('"'))).then_some(payload)
}

/// The columns of the objects among these texts.
#[must_use]
pub fn infer(texts: &[&str]) -> Vec<Field> {
    let rules = rules();
    let (mut observer, mut keys) = (Observer::new(&rules, true, None), Keys::default());
    for text in texts {
        // A bad one is reported when it is read.
        let _ = observer.object(&mut keys, text, 0);
    }
    keys.settle();
    let columns = keys.join_spellings(None).0.entries.into_iter().map(|(key, shape)| {
        let data_type = match shape.into_column() {
            Values::Json => return TextType::Json.mark(Field::new(key, DataType::Utf8View, true)),
            Values::Text(guess) => guess.data_type().unwrap_or(DataType::Utf8),
            Values::Typed { data_type, .. } | Values::Nested { data_type, .. } => data_type,
        };
        Field::new(key, widened(&without_null_types(&data_type)), true)
    });
    columns.collect()
}

/// Later timestamps may have more digits than those of a sample.
fn widened(data_type: &DataType) -> DataType {
    let inner = |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(widened(field.data_type())));
    match data_type {
        DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        DataType::List(item) => DataType::List(inner(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        other => other.clone(),
    }
}

/// What [`read`] has made of objects.
pub struct Objects {
    /// One for each field.
    pub columns: Vec<ArrayRef>,
    /// For each object, another one with the keys that have no column or struct field; NULL without any.
    pub rest: ArrayRef,
}

impl Objects {
    /// Without columns.
    #[must_use]
    pub fn empty(rows: usize) -> Self {
        Self { columns: Vec::new(), rest: new_null_array(&DataType::Utf8View, rows) }
    }
}

/// Reads each text as one row.
///
/// # Errors
/// What is wrong with one of the texts, without saying which.
pub fn read(texts: &[&str], fields: &Fields, epochs: EpochUnit) -> Result<Objects, String> {
    let mut layout = Layout::new(fields);
    let mut values: Vec<Sparse<'_>> = fields.iter().map(|_| Vec::with_capacity(texts.len())).collect();
    let (mut members, mut rest) = (Vec::new(), Vec::<Other<'_>>::new());
    for (row, text) in texts.iter().enumerate() {
        members.clear();
        if json::members(text, &mut members).is_some() {
            for (&(key, value), place) in members.iter().zip(layout.places(&members)?) {
                match place {
                    Some(column) => values[*column].push((row, value)),
                    None => rest.push(Other { row, key: Cow::Borrowed(key), value: Cow::Borrowed(value) }),
                }
            }
            continue;
        }
        let unusual = value::members(text).map_err(Invalid::describe)?;
        if let Some(error) = TextType::Json.parse(text).err().filter(|it| it.has_condition(Condition::LimitExceeded)) {
            return Err(error.message);
        }
        let places = layout.find(&unusual.iter().map(|(key, _)| &**key).collect::<Vec<_>>())?;
        for ((key, value), place) in unusual.into_iter().zip(places) {
            if let Some(column) = place {
                values[column].push((row, value));
            } else {
                rest.push(Other { row, key: escaped(&key).into(), value: quote_non_finite(value).into() });
            }
        }
    }
    let mut columns = Vec::with_capacity(fields.len());
    for (field, values) in fields.iter().zip(&values) {
        columns.push(column(field, values, texts.len(), epochs, &mut rest)?);
    }
    Ok(Objects { columns, rest: collected(rest, texts.len()) })
}

/// A member of an object that has no column.
struct Other<'a> {
    row: usize,
    /// As JSON writes it, without the quotes.
    key: Cow<'a, str>,
    value: Cow<'a, str>,
}

fn escaped(key: &str) -> String {
    let quoted = serde_json::Value::from(key).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// Finds the columns of keys. Most objects have the keys of the one before them.
struct Layout<'a> {
    names: Vec<&'a str>,
    exact: HashMap<&'a str, usize>,
    keys: Vec<&'a str>,
    places: Vec<Option<usize>>,
}

impl<'a> Layout<'a> {
    fn new(fields: &'a Fields) -> Self {
        let names: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
        Self { exact: names.iter().copied().zip(0..).collect(), names, keys: Vec::new(), places: Vec::new() }
    }

    fn places(&mut self, members: &[(&'a str, &'a str)]) -> Result<&[Option<usize>], String> {
        if !self.keys.iter().eq(members.iter().map(|(key, _)| key)) {
            self.keys.clear();
            self.keys.extend(members.iter().map(|(key, _)| *key));
            self.places = self.find(&self.keys)?;
        }
        Ok(&self.places)
    }

    /// As in files, a key that no column has exactly may differ from one in case.
    fn find(&self, keys: &[&str]) -> Result<Vec<Option<usize>>, String> {
        let mut places: Vec<Option<usize>> = keys.iter().map(|key| self.exact.get(*key).copied()).collect();
        let mut is_taken = vec![false; self.names.len()];
        for column in places.iter().flatten() {
            if std::mem::replace(&mut is_taken[*column], true) {
                return Err(format!("the key {:?} occurs twice in one object", self.names[*column]));
            }
        }
        if places.contains(&None) && is_taken.contains(&false) {
            for (column, key) in match_names(keys, &self.names).into_iter().enumerate() {
                if let Some(key) = key {
                    places[key] = Some(column);
                }
            }
        }
        Ok(places)
    }
}

/// Adds the keys that its structs have no fields for to `rest`.
fn column(
    field: &Field,
    values: &Sparse<'_>,
    rows: usize,
    epochs: EpochUnit,
    rest: &mut Vec<Other<'_>>,
) -> Result<ArrayRef, String> {
    let rules = rules();
    let build = |skips_new_keys: bool| {
        let array = arrays::column(values, rows, field, Rules { text: &rules, skips_new_keys, message: Some(epochs) });
        array.map_err(|invalid| invalid.under(field.name()).describe())
    };
    let strict = build(false);
    if strict.is_ok() || !field.data_type().is_nested() {
        return strict;
    }
    let array = build(true)?;
    for &(row, value) in values {
        if let Some(unknown) = unknown(value, field.data_type()).map_err(Invalid::describe)? {
            rest.push(Other { row, key: escaped(field.name()).into(), value: quote_non_finite(&unknown).into() });
        }
    }
    Ok(array)
}

/// A value without all that its type holds. An item of an array that has nothing else is `null`.
fn unknown<'a>(json: &'a str, data_type: &DataType) -> Result<Option<String>, Invalid<'a>> {
    let mut parts = Vec::new();
    match (data_type, value::kind(json)) {
        (DataType::Struct(fields), Kind::Object) => {
            let members = value::members(json)?;
            for (index, (key, value)) in members.iter().enumerate() {
                let field = find_name(fields.iter().map(|field| field.name().as_str()), key).map(|at| &fields[at]);
                let keys = members.iter().map(|(key, _)| &**key);
                let left = match field.filter(|field| find_name(keys, field.name()) == Some(index)) {
                    Some(field) => unknown(value, field.data_type())?,
                    None => Some((*value).to_owned()),
                };
                parts.extend(left.map(|left| format!("\"{}\":{left}", escaped(key))));
            }
            Ok((!parts.is_empty()).then(|| format!("{{{}}}", parts.join(","))))
        }
        (DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _), Kind::Array) => {
            for value in value::items(json)? {
                parts.push(unknown(value, item.data_type())?.unwrap_or_else(|| "null".to_owned()));
            }
            Ok(parts.iter().any(|part| part != "null").then(|| format!("[{}]", parts.join(","))))
        }
        _ => Ok(None),
    }
}

fn collected(mut rest: Vec<Other<'_>>, rows: usize) -> ArrayRef {
    if rest.is_empty() {
        return new_null_array(&DataType::Utf8View, rows);
    }
    rest.sort_by_key(|other| other.row);
    let (mut builder, mut object) = (StringViewBuilder::with_capacity(rows), String::new());
    let mut rest = rest.iter().peekable();
    for row in 0..rows {
        object.clear();
        while let Some(other) = rest.next_if(|other| other.row == row) {
            let opening = if object.is_empty() { "{\"" } else { ",\"" };
            object.extend([opening, &*other.key, "\":", &*other.value]);
        }
        if object.is_empty() {
            builder.append_null();
        } else {
            object.push('}');
            builder.append_value(&object);
        }
    }
    Arc::new(builder.finish())
}
