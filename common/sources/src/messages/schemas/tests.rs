//! The rows that messages give with a registry's answers.
use std::time::Instant;

use ancho_core::{
    error::{ErrorKind, Result},
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use arrow::{
    array::ArrayRef,
    datatypes::{DataType, Field, Fields},
    util::display::array_value_to_string,
};
use serde_json::{Value, json};

use super::{CACHE, mock::Mock};
use crate::messages::Decoder;

fn remote(registry: &Mock) -> Remote {
    let params = [("kafka_schema_registry_url".to_owned(), Secret::new(registry.url.as_str()))].into();
    Remote { kind: RemoteKind::Kafka, from: "kafka:payments".to_owned(), params }
}

/// Its fields are numbers.
fn record(name: &str, fields: &[&str]) -> Value {
    let fields: Vec<Value> = fields.iter().map(|name| json!({"name": name, "type": "long"})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn fields(names: &[&str]) -> Fields {
    names.iter().map(|name| Field::new(*name, DataType::Int64, true)).collect()
}

fn decoder(registry: &Mock, columns: &[&str]) -> Decoder {
    Decoder::new(&remote(registry), fields(columns)).unwrap()
}

/// The row of a message, or why it is bad.
async fn row(decoder: &Decoder, data: &[u8]) -> Result<String> {
    let text = |array: &ArrayRef| array_value_to_string(array, 0).unwrap();
    Ok(match decoder.decode(&[Some(data)]).await? {
        Ok(arrays) => arrays.iter().map(text).collect::<Vec<_>>().join("|"),
        Err(bad) => bad[0].cause.clone(),
    })
}

fn expire(registry: &Mock) {
    for (key, (until, _)) in CACHE.lock().iter_mut() {
        if key.0 == registry.url {
            *until = Instant::now();
        }
    }
}

#[tokio::test]
async fn only_the_registry_can_say_that_a_schema_is_missing() {
    let registry = Mock::start().await;
    let mut newer = record("Payment", &["cents", "fee"]);
    newer["fields"][1]["default"] = json!(7);
    registry.register("payments-value", 1, record("Payment", &["cents"]), &[]);
    registry.register("payments-value", 2, newer, &[]);
    let values = decoder(&registry, &["cents", "fee"]);
    let (known, unknown) = ([0_u8, 0, 0, 0, 1, 10], [0_u8, 0, 0, 0, 2, 10, 2]);
    assert_eq!(row(&values, &known).await.unwrap(), "5|7");
    for answer in [
        (404, "404 page not found"),
        (404, ""),
        (404, r#"{"message": "no route"}"#),
        (404, r#"{"error_code": 404, "message": "no route"}"#),
        (410, ""),
        (200, "<html>Back soon</html>"),
    ] {
        registry.state.lock().proxy = Some(answer);
        expire(&registry);
        assert_eq!(row(&values, &known).await.unwrap(), "5|7", "{answer:?}");
        assert_eq!(row(&values, &unknown).await.unwrap_err().kind, ErrorKind::Unavailable, "{answer:?}");
    }
    // Confluent's security plugin has used the code of a missing schema for a denial.
    registry.state.lock().proxy = Some((403, r#"{"error_code": 40403, "message": "denied"}"#));
    assert_eq!(row(&values, &unknown).await.unwrap_err().kind, ErrorKind::Invalid);
    registry.state.lock().proxy = None;
    assert_eq!(row(&values, &unknown).await.unwrap(), "5|1");
    assert_eq!(row(&values, &[0, 0, 0, 0, 9]).await.unwrap(), "the registry has no schema 9");
}
