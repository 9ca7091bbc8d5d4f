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
use bytes::Bytes;
use serde_json::{Value, json};

use super::{CACHE, mock::Mock};
use crate::{
    messages::{Decoder, Encoded, columns},
    schema_registry::Part,
};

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

fn decoder(registry: &Mock, names: &[&str]) -> Decoder {
    Decoder::new(&remote(registry), fields(names)).unwrap()
}

async fn row(decoder: &Decoder, data: &[u8]) -> Result<String> {
    row_with(decoder, None, data).await
}

/// The row of a message, or why it is bad.
async fn row_with(decoder: &Decoder, header: Option<&[u8]>, data: &[u8]) -> Result<String> {
    let text = |array: &ArrayRef| array_value_to_string(array, 0).unwrap();
    Ok(match decoder.decode(&[Some(Encoded { data, header })]).await? {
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

#[tokio::test]
async fn an_id_is_that_of_the_subjects_context() {
    let registry = Mock::start().await;
    let mut newer = record("Payment", &["cents", "fee", "tip"]);
    newer["fields"][2]["default"] = json!(7);
    registry.register("refunds-value", 12, record("Refund", &["order", "cents"]), &[]);
    registry.register(":.emea:payments-value", 12, record("Payment", &["cents", "fee"]), &[]);
    registry.register(":.emea:payments-value", 13, newer, &[]);
    registry.register(":.keys:payments-key", 12, record("Key", &["shop", "id"]), &[]);
    registry.register("payments-value", 14, record("Other", &["cents"]), &[]);
    let message = [0_u8, 0, 0, 0, 12, 10, 2];
    let values = decoder(&registry, &["cents", "fee", "tip"]);
    assert_eq!(row(&values, &message).await.unwrap(), "5|1|7");
    let keys = Decoder::of_keys(&remote(&registry), fields(&["id"])).unwrap();
    assert_eq!(row(&keys, &message).await.unwrap(), "1");
    let refunds = Remote { from: "kafka:refunds".to_owned(), ..remote(&registry) };
    assert_eq!(row(&Decoder::new(&refunds, fields(&["cents"])).unwrap(), &message).await.unwrap(), "1");

    registry.register("named.by.Record", 15, record("Record", &["fee"]), &[]);
    registry.state.lock().is_strict = true;
    assert_eq!(row(&values, &[0, 0, 0, 0, 15, 10]).await.unwrap(), "|5|");
}

/// Registers schema 3 in a context. It refers to `money` there, which the default context has too.
fn with_reference(registry: &Mock) -> [u8; 16] {
    registry.register("money", 1, record("Money", &["fee", "cents"]), &[]);
    registry.register(":.emea:money", 1, record("Money", &["cents", "fee"]), &[]);
    registry.register(":.emea:payments-value", 3, json!("Money"), &["money"])
}

#[tokio::test]
async fn a_reference_is_in_the_context_of_its_parent() {
    let registry = Mock::start().await;
    with_reference(&registry);
    assert_eq!(row(&decoder(&registry, &["cents"]), &[0, 0, 0, 0, 3, 10, 2]).await.unwrap(), "5");
}

#[tokio::test]
async fn soft_deleted_schemas_are_read() {
    let registry = Mock::start().await;
    with_reference(&registry);
    registry.state.lock().deleted = vec![":.emea:payments-value", ":.emea:money"];
    assert_eq!(row(&decoder(&registry, &["cents", "tip"]), &[0, 0, 0, 0, 3, 10, 2]).await.unwrap(), "5|");
}

#[tokio::test]
async fn a_header_names_the_schema() {
    let registry = Mock::start().await;
    let by_guid = |guid: [u8; 16]| [&[1_u8][..], &guid[..]].concat();
    let five = by_guid(registry.register("named.by.Record", 5, record("Five", &["a", "b", "c", "d", "cents"]), &[]));
    let (referring, unknown) = (by_guid(with_reference(&registry)), by_guid([0; 16]));
    let values = decoder(&registry, &["cents"]);
    // It looks like the prefix for schema 10.
    let data = [0_u8, 0, 0, 0, 10];
    assert_eq!(row_with(&values, Some(&five[..]), &data).await.unwrap(), "5");
    assert_eq!(row_with(&values, Some(&[0_u8, 0, 0, 0, 5][..]), &data).await.unwrap(), "5");
    assert_eq!(row_with(&values, Some(&referring[..]), &[10, 2]).await.unwrap(), "5");
    assert!(row_with(&values, Some(&unknown[..]), &data).await.unwrap().contains("has no schema 00000000-0000-"));
    assert!(row_with(&values, Some(&five[..9]), &data).await.unwrap().contains("neither an ID nor a GUID"));

    let sample = [Encoded { data: &data, header: Some(&five[..]) }];
    let inferred = columns(&remote(&registry), &sample, &[]).await.unwrap().unwrap();
    assert_eq!(inferred[4].name(), "cents");

    let mut without_registry = remote(&registry);
    without_registry.params.clear();
    let plain = Decoder::new(&without_registry, fields(&["cents"])).unwrap();
    assert_eq!(row_with(&plain, Some(&five[..]), br#"{"cents": 5}"#).await.unwrap(), "5");
}

#[test]
fn the_last_header_of_a_part_counts() {
    let headers = [("__value_schema_id", "a"), ("__key_schema_id", "b"), ("__value_schema_id", "c")]
        .map(|(name, value)| (name.to_owned(), Some(Bytes::from(value))));
    assert_eq!(Part::Key.header(&headers), Some(&b"b"[..]));
    assert_eq!(Part::Value.header(&headers), Some(&b"c"[..]));
}

#[tokio::test]
async fn a_subject_that_the_registry_denies_gives_no_defaults() {
    let registry = Mock::start().await;
    registry.register("named.by.Record", 1, record("Record", &["cents"]), &[]);
    let (values, message) = (decoder(&registry, &["cents", "fee"]), [0_u8, 0, 0, 0, 1, 10]);
    for code in [40301, 403, 40403] {
        registry.state.lock().denial = Some(code);
        expire(&registry);
        assert_eq!(row(&values, &message).await.unwrap(), "5|");
    }
    // A proxy's refusal may pass, and the rows would lack their defaults for good.
    registry.state.lock().proxy = Some((403, "Forbidden"));
    assert_eq!(columns(&remote(&registry), &[], &[]).await.unwrap_err().kind, ErrorKind::Invalid);
}
