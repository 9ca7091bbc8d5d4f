//! Change events for a `cdc:` dataset.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::cdc::Push,
};
use axum::{Extension, Json};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderMap, header::CONTENT_TYPE};
use serde_json::{Value, json};

use super::{
    error::HttpError,
    extract::{Name, WholeBody},
};
use crate::statements::Statements;

pub(super) async fn receive(
    Extension(statements): Extension<Arc<Statements>>,
    Name(name): Name,
    headers: HeaderMap,
    WholeBody(body): WholeBody,
) -> Result<Json<Value>, HttpError> {
    let avro_schema =
        headers.get("x-avro-schema").map(|schema| String::from_utf8_lossy(schema.as_bytes()).into_owned());
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_avro = media_type.to_ascii_lowercase().contains("avro");
    if avro_schema.is_some() && !is_avro {
        return Err(Error::invalid("X-Avro-Schema needs the Content-Type application/avro").into());
    }
    let push = Push { body, is_avro, avro_schema, other_key: other_key(&headers) };
    let applied = statements.push_changes(name.clone(), push).await?;
    Ok(Json(json!({"applied": applied, "dataset": name})))
}

/// Debezium Server sends the headers of a record with a prefix, and by default in Base64.
fn other_key(headers: &HeaderMap) -> Option<Vec<u8>> {
    let is_key = |name: &str| name.ends_with("__debezium.newkey") || name.ends_with("__debezium.oldkey");
    let value = headers.iter().find(|(name, _)| is_key(name.as_str()))?.1.as_bytes();
    Some(BASE64_STANDARD.decode(value).unwrap_or_else(|_| value.to_vec()))
}
