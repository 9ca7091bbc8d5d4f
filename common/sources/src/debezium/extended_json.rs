//! JSON as the values of documents, also in MongoDB's strict, relaxed and canonical forms.
use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use chrono::DateTime;
use serde::{
    Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::message::Row;
use crate::documents::{Document, Value};

/// MongoDB allows 100 levels.
const MAX_DEPTH: usize = 110;

/// `None` if it is nested too deeply. With `is_extended`, objects such as `{"$date": 0}` are the values they stand for.
pub(super) fn parse(json: &str, is_extended: bool) -> Option<Value> {
    nested(json, is_extended, MAX_DEPTH)
}

/// Some fields of a row, by name.
pub(super) fn document(row: &Row, is_extended: bool, is_wanted: impl Fn(&str, &str) -> bool) -> Document {
    let value = |json: &str| parse(json, is_extended).unwrap_or_else(|| Value::Text(json.to_owned()));
    let wanted = row.iter().filter(|(name, json)| is_wanted(name, json.get()));
    let mut fields: Document = wanted.map(|(name, json)| (name.clone(), value(json.get()))).collect();
    fields.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    fields
}

/// It goes through raw text, since `serde_json::Value` keeps neither the order of fields nor all digits.
fn nested(json: &str, is_extended: bool, depth: usize) -> Option<Value> {
    let inner = |json: &RawValue| nested(json.get(), is_extended, depth.checked_sub(1)?);
    Some(match json.as_bytes().first()? {
        b'[' => Value::Array(
            serde_json::from_str::<Vec<&RawValue>>(json).ok()?.into_iter().map(inner).collect::<Option<_>>()?,
        ),
        b'{' => {
            let fields = serde_json::Deserializer::from_str(json).deserialize_map(Fields).ok()?;
            let fields: Document =
                fields.into_iter().map(|(name, json)| Some((name, inner(json)?))).collect::<Option<_>>()?;
            unwrapped(&fields).filter(|_| is_extended).unwrap_or(Value::Object(fields))
        }
        b'-' | b'0'..=b'9' if json.contains(['.', 'e', 'E']) => Value::Float(json.parse().ok()?),
        b'-' | b'0'..=b'9' => Value::number(json),
        _ => serde_json::from_str::<serde_json::Value>(json).ok()?.into(),
    })
}

fn unwrapped(fields: &[(String, Value)]) -> Option<Value> {
    let (name, value) = fields.first()?;
    Some(match (name.as_str(), value, fields.len()) {
        ("$oid" | "$symbol", Value::Text(_), 1) => value.clone(),
        ("$numberInt" | "$numberLong", Value::Text(digits), 1) => Value::Int(digits.parse().ok()?),
        ("$numberDouble", Value::Text(digits), 1) => Value::Float(digits.parse().ok()?),
        ("$numberDecimal", Value::Text(digits), 1) => Value::Decimal(digits.clone()),
        ("$date", Value::Int(millis), 1) => Value::Timestamp(millis.checked_mul(1000)?),
        ("$date", Value::Text(time), 1) => {
            Value::Timestamp(DateTime::parse_from_rfc3339(time).ok()?.timestamp_micros())
        }
        ("$binary", Value::Text(base64), 2) => Value::Binary(STANDARD.decode(base64).ok()?),
        ("$binary", Value::Object(parts), 1) => {
            Value::Binary(STANDARD.decode(parts.first()?.1.text().as_bytes()).ok()?)
        }
        ("$undefined", _, 1) => Value::Null,
        _ => return None,
    })
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
