//! Tells the old values of an event from the stand-ins that Debezium sends for columns outside the replica identity.
use serde_json::{Value, value::RawValue};

use super::message::{self, Change};

/// The zero values of the types that are sent as strings, and the placeholder for a large value.
const STAND_INS: [&str; 6] = ["", "{}", "AA==", "1970-01-01T00:00:00Z", "00:00:00Z", "__debezium_unavailable_value"];

/// Whether `before` may have a stand-in for a column of the primary key.
///
/// A zero or a default is taken as real only if another value shows that the image is the whole row.
pub(super) fn may_lack_key(change: &Change, primary_key: &[&str]) -> bool {
    let Some(before) = &change.before else { return false };
    let Some(Ok((_, key))) = change.key.as_deref().map(message::key) else { return false };
    if primary_key.iter().all(|name| key.contains_key(*name)) {
        return false;
    }
    let schema = parse(&change.schema);
    let is_real = |name: &str| {
        let value = before.get(name).map_or(Value::Null, |json| parse(json));
        !is_zero(&value) && value != field(field(&schema, "after"), name)["default"]
    };
    let has_message_key = key.iter().all(|(name, json)| before.get(name).is_some_and(|old| old.get() == json.get()));
    let is_whole = has_message_key && before.keys().any(|name| !key.contains_key(name) && is_real(name));
    !is_whole && primary_key.iter().any(|name| !key.contains_key(*name) && !is_real(name))
}

fn parse(json: &RawValue) -> Value {
    serde_json::from_str(json.get()).unwrap_or_default()
}

/// The schema of a struct's field.
fn field<'a>(schema: &'a Value, name: &str) -> &'a Value {
    static MISSING: Value = Value::Null;
    schema["fields"].as_array().into_iter().flatten().find(|field| field["field"] == name).unwrap_or(&MISSING)
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !*value,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => STAND_INS.contains(&text.as_str()),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_zero),
    }
}
