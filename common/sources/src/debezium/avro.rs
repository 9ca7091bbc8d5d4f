//! Rewrites Avro data as Kafka Connect's JSON converter would write it, so that one decoder serves both.
use std::collections::HashMap;

use ancho_core::error::{Error, Result};
use apache_avro::{Schema, reader::datum::GenericDatumReader, types::Value as Avro};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde_json::{Value, json};

/// References to named types are expanded, which can make a small schema large or deep.
const MAX_EXPANDED_BYTES: usize = 4 << 20;

/// Avro's logical types, and Connect's.
const LOGICAL_TYPES: [(&str, &str); 11] = [
    ("decimal", "org.apache.kafka.connect.data.Decimal"),
    ("uuid", "io.debezium.data.Uuid"),
    ("date", "io.debezium.time.Date"),
    ("time-millis", "io.debezium.time.Time"),
    ("time-micros", "io.debezium.time.MicroTime"),
    ("timestamp-millis", "io.debezium.time.Timestamp"),
    ("timestamp-micros", "io.debezium.time.MicroTimestamp"),
    ("timestamp-nanos", "io.debezium.time.NanoTimestamp"),
    ("local-timestamp-millis", "io.debezium.time.Timestamp"),
    ("local-timestamp-micros", "io.debezium.time.MicroTimestamp"),
    ("local-timestamp-nanos", "io.debezium.time.NanoTimestamp"),
];

/// The schema with which data was written.
pub(super) struct AvroSchema {
    /// Without logical types, so that values arrive as they are stored.
    physical: Schema,
    connect: String,
}

impl AvroSchema {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let invalid = |cause: String| Error::invalid(format!("the Avro schema cannot be used: {cause}"));
        let mut json: Value = serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
        let connect = Translation::default().schema(&mut json, "").map_err(invalid)?.to_string();
        crate::avro::allow_any_field_name();
        Ok(Self { physical: Schema::parse(json).map_err(|error| invalid(error.to_string()))?, connect })
    }

    /// One datum, as `{"schema": …, "payload": …}`.
    pub(super) fn to_json(&self, mut datum: &[u8]) -> Result<Bytes> {
        let read = GenericDatumReader::builder(&self.physical).build().and_then(|reader| reader.read_value(&mut datum));
        let value =
            read.map_err(|error| Error::invalid(format!("the Avro data does not match its schema: {error}")))?;
        if !datum.is_empty() {
            return Err(Error::invalid(format!("{} bytes follow the Avro datum", datum.len())));
        }
        Ok(format!(r#"{{"schema":{},"payload":{}}}"#, self.connect, payload(value)).into())
    }
}

fn payload(value: Avro) -> Value {
    let float = |number: f64| if number.is_finite() { json!(number) } else { json!(number.to_string()) };
    match value {
        Avro::Boolean(value) => value.into(),
        Avro::Int(number) => number.into(),
        Avro::Long(number) => number.into(),
        Avro::Float(number) => float(number.into()),
        Avro::Double(number) => float(number),
        Avro::Bytes(bytes) | Avro::Fixed(_, bytes) => STANDARD.encode(bytes).into(),
        Avro::String(text) | Avro::Enum(_, text) => text.into(),
        Avro::Union(_, value) => payload(*value),
        Avro::Array(items) => items.into_iter().map(payload).collect(),
        Avro::Map(entries) => entries.into_iter().map(|(name, value)| (name, payload(value))).collect(),
        Avro::Record(fields) => fields.into_iter().map(|(name, value)| (name, payload(value))).collect(),
        // The others are logical types.
        _ => Value::Null,
    }
}

/// Makes a Connect schema of an Avro schema, and removes the logical types and defaults from that.
#[derive(Default)]
struct Translation {
    /// The types whose definitions have ended, as JSON.
    named: HashMap<String, String>,
    expanded_bytes: usize,
}

impl Translation {
    fn schema(&mut self, avro: &mut Value, namespace: &str) -> Result<Value, String> {
        match avro {
            Value::String(name) => self.by_name(name, namespace),
            Value::Array(branches) => {
                let mut types = Vec::new();
                for branch in branches.iter_mut().filter(|branch| branch.as_str() != Some("null")) {
                    types.push(self.schema(branch, namespace)?);
                }
                let is_optional = types.len() < branches.len();
                let mut connect = if types.len() == 1 { types.remove(0) } else { json!({"type": "union"}) };
                connect["optional"] = is_optional.into();
                Ok(connect)
            }
            Value::Object(_) => self.defined(avro, namespace),
            _ => Err("a type is missing".to_owned()),
        }
    }

    fn by_name(&mut self, name: &str, namespace: &str) -> Result<Value, String> {
        let kind = match name {
            "int" => "int32",
            "long" => "int64",
            "boolean" | "float" | "double" | "bytes" | "string" => name,
            // An array of values that take no space could have any length.
            "null" => return Err("the type null must be in a union".to_owned()),
            _ => {
                let known = self.named.get(&qualified(name, namespace));
                let known = known.ok_or_else(|| format!("the type {name} is not defined, or contains itself"))?;
                self.expanded_bytes += known.len();
                let expanded = (self.expanded_bytes <= MAX_EXPANDED_BYTES).then(|| serde_json::from_str(known).ok());
                return expanded.flatten().ok_or_else(|| "it is too large or too deeply nested".to_owned());
            }
        };
        Ok(json!({"type": kind, "optional": false}))
    }

    fn defined(&mut self, avro: &mut Value, namespace: &str) -> Result<Value, String> {
        let kind = avro["type"].as_str().unwrap_or_default().to_owned();
        let name =
            qualified(avro["name"].as_str().unwrap_or_default(), avro["namespace"].as_str().unwrap_or(namespace));
        let mut connect = match kind.as_str() {
            "record" => {
                let inner = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                json!({"type": "struct", "name": name, "fields": self.fields(&mut avro["fields"], inner)?})
            }
            "array" => json!({"type": "array", "items": self.schema(&mut avro["items"], namespace)?}),
            "map" => json!({"type": "map", "values": self.schema(&mut avro["values"], namespace)?}),
            "enum" => json!({"type": "string", "name": "io.debezium.data.Enum"}),
            "fixed" if avro["size"].as_u64() > Some(0) => json!({"type": "bytes"}),
            _ => self.schema(&mut avro["type"], namespace)?,
        };
        if connect["optional"].is_null() {
            connect["optional"] = false.into();
        }
        if let Some(logical) = avro.as_object_mut().and_then(|keys| keys.remove("logicalType")) {
            if logical == "decimal" {
                let (scale, digits) = (avro["scale"].as_i64().unwrap_or(0).to_string(), avro["precision"].to_string());
                connect["parameters"] = json!({"scale": scale, "connect.decimal.precision": digits});
            }
            connect["name"] = json!(LOGICAL_TYPES.iter().find(|(known, _)| logical == *known).map(|(_, name)| name));
        }
        for key in ["type", "name", "parameters"] {
            if let Some(value) = avro.get(format!("connect.{key}")) {
                connect[key] = value.clone();
            }
        }
        if ["record", "enum", "fixed"].contains(&kind.as_str()) {
            self.named.insert(name, connect.to_string());
        }
        Ok(connect)
    }

    fn fields(&mut self, fields: &mut Value, namespace: &str) -> Result<Vec<Value>, String> {
        let fields = fields.as_array_mut().filter(|fields| !fields.is_empty() && fields.iter().all(Value::is_object));
        let mut translated = Vec::new();
        for field in fields.ok_or("a record has no valid fields")? {
            let mut connect = self.schema(&mut field["type"], namespace)?;
            connect["field"] = field["name"].clone();
            let mut take = |key: &str| field.as_object_mut().and_then(|keys| keys.remove(key));
            take("logicalType");
            connect["default"] = match take("default") {
                // Avro writes each byte as a character.
                Some(Value::String(text)) if connect["type"] == "bytes" => {
                    STANDARD.encode(text.chars().map(|c| c as u8).collect::<Vec<_>>()).into()
                }
                default => default.unwrap_or_default(),
            };
            translated.push(connect);
        }
        Ok(translated)
    }
}

fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}
