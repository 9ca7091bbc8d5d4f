//! Writes Avro values as JSON, in the forms that SQL reads: a union as its value, times in ISO 8601, bytes as `\x…`.
use std::fmt::{Debug, Display, Write};

use arrow::datatypes::{Decimal256Type, DecimalType, TimeUnit};
use chrono::{DateTime, NaiveTime};

use super::{
    input::{Input, Read, mismatch},
    schema::{Id, Integer, Schema, Type},
};

/// Most records, arrays, maps and unions inside each other.
const MAX_DEPTH: usize = 200;
/// The JSON of a datum may have this many bytes for each of its own, and `MIN_BYTES`. Names take no space in Avro.
const MAX_GROWTH: usize = 256;
const MIN_BYTES: usize = 256 << 10;
const MAX_BYTES: usize = 256 << 20;

/// A whole datum.
pub(crate) fn to_json(schema: &Schema, datum: &[u8]) -> Result<String, String> {
    of_type(schema, schema.root, datum)
}

/// A datum of one of the schema's types.
pub(super) fn of_type(schema: &Schema, id: Id, datum: &[u8]) -> Result<String, String> {
    let (mut input, mut json) = (Input::new(datum), String::new());
    write(schema, id, &mut input, &mut json, 0).and_then(|()| input.end()).map_err(mismatch)?;
    Ok(json)
}

/// Appends the next value to the JSON of its datum.
pub(super) fn write(schema: &Schema, id: Id, input: &mut Input<'_>, json: &mut String, depth: usize) -> Read<()> {
    if depth > MAX_DEPTH {
        return Err("it is nested deeper than the limit of 200 levels");
    }
    if json.len() > (MIN_BYTES + input.size * MAX_GROWTH).min(MAX_BYTES) {
        return Err("it is too large as JSON");
    }
    match schema.get(id) {
        Type::Union(branches) => {
            let branch = branches[input.index(branches.len())?];
            write(schema, branch, input, json, depth + 1)?;
            // A member, not Avro's wrapper, so that the fields still find their columns. No Avro name has an `@`.
            if let Some(name) = schema.tag(branches, branch) {
                json.pop();
                let comma = if json.ends_with('{') { "" } else { "," };
                json.extend([comma, r#""@type":"#, name, "}"]);
            }
        }
        Type::Record(members) => {
            json.push('{');
            for member in members {
                json.extend([member.quoted.as_str(), ":"]);
                write(schema, member.id, input, json, depth + 1)?;
                json.push(',');
            }
            close(json, '}');
        }
        own @ (Type::Array(item) | Type::Map(item)) => {
            let is_map = matches!(own, Type::Map(_));
            json.push(if is_map { '{' } else { '[' });
            while let count @ 1.. = input.block()? {
                for _ in 0..count {
                    if is_map {
                        string(input.string()?, json);
                        json.push(':');
                    }
                    write(schema, *item, input, json, depth + 1)?;
                    json.push(',');
                }
            }
            close(json, if is_map { '}' } else { ']' });
        }
        plain => scalar(plain, input, json)?,
    }
    Ok(())
}

/// Replaces the comma after the last item.
pub(super) fn close(json: &mut String, bracket: char) {
    if json.ends_with(',') {
        json.pop();
    }
    json.push(bracket);
}

fn scalar(own: &Type, input: &mut Input<'_>, json: &mut String) -> Read<()> {
    match own {
        Type::Boolean => push(json, input.boolean()?),
        Type::Integer(meaning) => {
            integer(input.integer(*meaning)?, *meaning, json).ok_or("a date or timestamp is out of range")?;
        }
        Type::Float => float(f32::from_le_bytes(input.fixed()?), json),
        Type::Double => float(f64::from_le_bytes(input.fixed()?), json),
        Type::String | Type::Uuid { is_fixed: false } => string(input.string()?, json),
        Type::Uuid { is_fixed: true } => string(&input.uuid()?, json),
        Type::Bytes(size) => push(json, format_args!("\"\\\\x{}\"", hex::encode(input.bytes(*size)?))),
        Type::Enum(symbols) => string(&symbols[input.index(symbols.len())?], json),
        Type::Decimal { size, precision, scale } => {
            push(json, Decimal256Type::format_decimal(input.decimal(*size, *precision)?, *precision, *scale));
        }
        Type::Duration => {
            let mut part = || input.fixed().map(u32::from_le_bytes);
            let (months, days, milliseconds) = (part()?, part()?, part()?);
            push(json, format_args!(r#"{{"months":{months},"days":{days},"milliseconds":{milliseconds}}}"#));
        }
        Type::Constant(text) => json.push_str(text),
        _ => json.push_str("null"),
    }
    Ok(())
}

fn push(json: &mut String, value: impl Display) {
    // Writing to a string cannot fail.
    let _ = write!(json, "{value}");
}

fn string(text: &str, json: &mut String) {
    if text.bytes().any(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        push(json, serde_json::Value::from(text));
    } else {
        json.extend(["\"", text, "\""]);
    }
}

fn float(number: impl Into<f64> + Debug + Copy, json: &mut String) {
    let wide: f64 = number.into();
    if wide.is_finite() {
        push(json, format_args!("{number:?}"));
    } else if wide.is_nan() {
        json.push_str("\"NaN\"");
    } else {
        json.push_str(if wide > 0.0 { "\"Infinity\"" } else { "\"-Infinity\"" });
    }
}

fn integer(number: i64, meaning: Integer, json: &mut String) -> Option<()> {
    match meaning {
        Integer::Plain => push(json, number),
        Integer::Date => push(json, format_args!("\"{}\"", DateTime::from_timestamp(number * 86_400, 0)?.date_naive())),
        Integer::Time(_) => {
            let time: NaiveTime = DateTime::from_timestamp_nanos(number).time();
            push(json, format_args!("\"{time}\""));
        }
        Integer::Timestamp { unit, is_local } => {
            let time = match unit {
                TimeUnit::Nanosecond => DateTime::from_timestamp_nanos(number),
                TimeUnit::Microsecond => DateTime::from_timestamp_micros(number)?,
                _ => DateTime::from_timestamp_millis(number)?,
            };
            let zone = if is_local { "" } else { "Z" };
            push(json, format_args!("\"{}T{}{zone}\"", time.date_naive(), time.time()));
        }
    }
    Some(())
}
