//! Events as Confluent's Avro converter writes them, encoded by hand, and the one route of its registry that is needed.
use serde_json::{Value, json};

use crate::refresh::http::server::{Server, plain};

pub fn schema() -> Value {
    let amount = json!({
        "type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2,
        "connect.name": "org.apache.kafka.connect.data.Decimal",
        "connect.parameters": {"scale": "2", "connect.decimal.precision": "5"},
    });
    let row = json!({"type": "record", "name": "Value", "fields": [
        {"name": "id", "type": {"type": "int", "connect.type": "int16"}},
        {"name": "amount", "type": ["null", amount], "default": null},
        {"name": "day", "type": {"type": "int", "connect.name": "io.debezium.time.Date"}},
    ]});
    json!({"type": "record", "name": "Envelope", "namespace": "shop.t", "fields": [
        {"name": "before", "type": ["null", row], "default": null},
        {"name": "after", "type": ["null", "Value"], "default": null},
        {"name": "op", "type": "string"},
    ]})
}

pub fn register(registry: &Server) {
    let key = json!({"type": "record", "name": "Key", "fields": [{"name": "id", "type": "int"}]});
    for (id, schema) in [(1, key), (2, schema())] {
        registry.set(&format!("/schemas/ids/{id}"), &[plain(json!({"schema": schema.to_string()}).to_string())]);
    }
}

pub fn key(id: u8) -> Vec<u8> {
    vec![0, 0, 0, 0, 1, id * 2]
}

/// It creates the row `id`, 123.45, 1970-01-02. The first five bytes are the framing.
pub fn event(id: u8) -> Vec<u8> {
    vec![0, 0, 0, 0, 2, 0, 2, id * 2, 2, 4, 0x30, 0x39, 2, 2, b'c']
}
