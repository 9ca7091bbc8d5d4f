//! Readiness, and the routes that run an admin action.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use axum::{
    Extension, Json,
    body::Bytes,
    response::{IntoResponse, Response},
    routing::{MethodFilter, MethodRouter, get, on, post},
};
use http::{StatusCode, Uri, header};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    error::HttpError,
    extract::{Name, WholeBody},
};
use crate::statements::Statements;

pub(super) const SNAPSHOTS: &str = "ancho.snapshots";

pub(super) async fn ready(
    Extension(statements): Extension<Arc<Statements>>,
    uri: Uri,
    headers: http::HeaderMap,
) -> Response {
    let is_of_node = uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "scope=node"));
    let readiness = if is_of_node { statements.service.node_ready() } else { statements.service.ready() };
    if readiness.ready && super::spice::is_sdk(&headers) {
        return "ready".into_response();
    }
    let status = if readiness.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(readiness)).into_response()
}

/// A route that hands its body to a management action.
pub(super) fn act(action: &'static str) -> MethodRouter {
    post(async move |Extension(statements): Extension<Arc<Statements>>, WholeBody(body): WholeBody| {
        acted(&statements, action, body).await
    })
}

/// A route to an action that only looks.
pub(super) fn show(action: &'static str) -> MethodRouter {
    get(async move |Extension(statements): Extension<Arc<Statements>>| acted(&statements, action, Bytes::new()).await)
}

/// A route to an action about the statement whose ID is in the path.
pub(super) fn of_statement(method: MethodFilter, action: &'static str) -> MethodRouter {
    on(method, async move |Extension(statements): Extension<Arc<Statements>>, Name(id): Name| {
        acted(&statements, action, json!({ "id": id }).to_string().into()).await
    })
}

async fn acted(statements: &Statements, action: &str, body: Bytes) -> Result<Response, HttpError> {
    let answer = statements.action(action, body).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], answer).into_response())
}

pub(super) async fn refresh(
    Extension(statements): Extension<Arc<Statements>>,
    Name(name): Name,
    headers: http::HeaderMap,
    WholeBody(body): WholeBody,
) -> Result<Response, HttpError> {
    const NO_OPTIONS: &str = "a refresh takes no options; set them in the spec, or refresh_sql by PATCH";
    let options: Value = serde_json::from_slice(&body).unwrap_or_default();
    let has_options = options.as_object().is_some_and(|options| !options.values().all(Value::is_null));
    if has_options && super::spice::is_sdk(&headers) {
        return Err(Error::invalid(NO_OPTIONS).into());
    }
    let done = statements.action("ancho.refresh", json!({ "table": name }).to_string().into()).await?;
    let mut done: Value = super::spice::parsed(&done)?;
    // Earlier releases accepted any body.
    if has_options {
        done["notices"] = json!([NO_OPTIONS]);
    }
    Ok((StatusCode::CREATED, Json(done)).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AccelerationPatch {
    refresh_sql: String,
}

pub(super) async fn set_refresh_sql(
    Extension(statements): Extension<Arc<Statements>>,
    Name(name): Name,
    WholeBody(body): WholeBody,
) -> Result<Response, HttpError> {
    let AccelerationPatch { refresh_sql } = serde_json::from_slice(&body)
        .map_err(|e| Error::invalid(format!("send {{\"refresh_sql\": a SELECT statement}}: {e}")))?;
    let wanted = json!({ "table": name, "refresh_sql": refresh_sql });
    acted(&statements, "ancho.set_refresh_sql", wanted.to_string().into()).await
}

/// A route to an action about the dataset in the path. `flag` is a further field of its request, which is set.
pub(super) fn of_dataset(method: MethodFilter, action: &'static str, flag: Option<&'static str>) -> MethodRouter {
    on(method, async move |Extension(statements): Extension<Arc<Statements>>, Name(name): Name| {
        let mut wanted = json!({ "table": name });
        if let Some(flag) = flag {
            wanted[flag] = Value::Bool(true);
        }
        acted(&statements, action, wanted.to_string().into()).await
    })
}

/// Names a snapshot.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChosenSnapshot {
    snapshot_id: String,
}

/// A route that does `verb` to the snapshot that its body names.
pub(super) fn of_snapshot(method: MethodFilter, verb: &'static str) -> MethodRouter {
    on(method, async move |Extension(statements): Extension<Arc<Statements>>, Name(name): Name, body: WholeBody| {
        act_on_snapshot(&statements, verb, &name, &body.0).await
    })
}

async fn act_on_snapshot(statements: &Statements, verb: &str, name: &str, body: &[u8]) -> Result<Response, HttpError> {
    let ChosenSnapshot { snapshot_id } = serde_json::from_slice(body)
        .map_err(|e| Error::invalid(format!("send {{\"snapshot_id\": the id of a listed snapshot}}: {e}")))?;
    acted(statements, SNAPSHOTS, json!({ "table": name, verb: snapshot_id }).to_string().into()).await
}
