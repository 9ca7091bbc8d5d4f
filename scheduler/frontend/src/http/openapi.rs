//! The OpenAPI document: `openapi.yaml`, with the security and the errors that follow from each route's rule.
use std::sync::LazyLock;

use ancho_core::error::{Error, ErrorKind, Result};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header;
use serde_json::{Value, json};

use super::error::HttpError;
use crate::auth::rules::{HTTP_ROUTES, Rule};

static DOCUMENT: LazyLock<Result<Bytes>> = LazyLock::new(|| document().map(|document| document.to_string().into()));

pub(super) async fn serve() -> Result<Response, HttpError> {
    Ok(([(header::CONTENT_TYPE, "application/json")], DOCUMENT.clone()?).into_response())
}

fn document() -> Result<Value> {
    let mut document: Value = serde_norway::from_str(include_str!("openapi.yaml"))
        .map_err(|e| Error::internal(format!("openapi.yaml cannot be read: {e}")))?;
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    document["components"]["schemas"]["Error"]["properties"]["code"]["enum"] =
        ErrorKind::all().map(ErrorKind::code).collect();
    for &(method, path, rule) in HTTP_ROUTES {
        let operation = &mut document["paths"][path][method.to_lowercase()];
        if operation.is_null() {
            return Err(Error::internal(format!("openapi.yaml lacks {method} {path}")));
        }
        add_rule(operation, rule);
    }
    Ok(document)
}

fn add_rule(operation: &mut Value, rule: Rule) {
    let response = |name: &str| json!({ "$ref": format!("#/components/responses/{name}") });
    operation["responses"]["default"] = response("Error");
    if rule == Rule::Public {
        if operation.get("security").is_none() {
            operation["security"] = json!([]);
        }
        return;
    }
    for (status, name) in [("401", "Unauthenticated"), ("403", "PermissionDenied"), ("429", "Exhausted")] {
        operation["responses"][status] = response(name);
    }
    if let Rule::Role(role) = rule {
        operation["x-ancho-role"] = json!(role);
    }
}
