//! Asynchronous queries as Spice's SDKs know them. A chunk is a page, and its index is the offset of its first row.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use axum::{
    Extension, Json,
    extract::{Path, rejection::PathRejection},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, Uri};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    DEFAULT_PAGE_ROWS, Directory,
    local::{Ask, State, Status},
    owner,
    page::Page,
};
use crate::{
    http::{
        encoding::Encoding,
        error::HttpError,
        extract::{Name, options},
        spice::{is_sdk, parsed, rows_of},
    },
    statements::Statements,
};

/// A status for whoever asks.
pub(super) fn respond(headers: &HeaderMap, status: &Status) -> Response {
    if is_sdk(headers) { Json(described(status)).into_response() } else { Json(status).into_response() }
}

/// Ancho's fields, and Spice's beside them.
fn described(status: &Status) -> Value {
    let mut fields = json!(status);
    let submitted = fields["submitted_ms"].as_i64().and_then(timestamp_ms_to_datetime);
    fields["created_at"] = submitted.map(|time| time.and_utc().to_rfc3339()).into();
    fields["query_id"] = status.id.as_str().into();
    fields["status"] = Value::from(match status.state {
        State::Queued => "PENDING",
        State::Running => "RUNNING",
        State::Finished => "SUCCEEDED",
        State::Failed => "FAILED",
        State::Cancelled => "CANCELLED",
    });
    if status.error.is_some() {
        fields["error"]["error_code"] = fields["error"]["code"].clone();
        fields["error"]["sql_state"] = fields["error"]["sqlstate"].clone();
    }
    fields
}

/// A status with the columns and the first chunk of its result, if it has one.
pub(super) async fn with_result(statements: &Statements, directory: &Directory, status: &Status) -> Result<Value> {
    let mut fields = described(status);
    if fields["total_rows"].is_null() {
        return Ok(fields);
    }
    let empty = Ask::Page(Page { offset: 0, limit: 0, encoding: Encoding::TypedJson });
    let typed: Value = parsed(&directory.ask(owner(statements), &status.id, empty).await?.body)?;
    let mut columns = Vec::new();
    for column in typed["columns"].as_array().into_iter().flatten() {
        let (name, nullable, position) = (&column["name"], &column["nullable"], columns.len());
        columns.push(
            json!({ "name": name, "type_name": column["arrow_type"], "nullable": nullable, "position": position }),
        );
    }
    let schema = json!({ "column_count": columns.len(), "columns": columns });
    fields["manifest"] = json!({ "format": "JSON_ARRAY", "schema": schema, "total_row_count": typed["total_rows"] });
    let first = chunk_at(statements, directory, &status.id, 0).await?;
    fields["result"] = first;
    Ok(fields)
}

async fn chunk_at(statements: &Statements, directory: &Directory, id: &str, offset: usize) -> Result<Value> {
    let page = Page { offset, limit: DEFAULT_PAGE_ROWS, encoding: Encoding::Json };
    let reply = directory.ask(owner(statements), id, Ask::Page(page)).await?;
    let no_rows = || Error::conflict(format!("query {id} has no rows to give; /v1/queries/{id}/results tells why"));
    let position = reply.position.ok_or_else(no_rows)?;
    let rows: Vec<Value> = parsed(&reply.body)?;
    let mut chunk = json!({ "chunk_index": offset, "row_offset": offset, "row_count": rows.len() });
    chunk["data_array"] = rows.into();
    if let Some(next) = position.next_offset {
        chunk["next_chunk_index"] = next.into();
    }
    Ok(chunk)
}

#[derive(Deserialize)]
struct ListOptions {
    status: Option<String>,
    limit: Option<usize>,
}

pub(super) async fn listed(statements: &Statements, statuses: &[Status], uri: &Uri) -> Result<Vec<Value>> {
    let ListOptions { status: wanted, limit } = options(uri)?;
    let texts = rows_of(statements, "SELECT query_id, left(sql, 100) AS sql FROM system.queries").await?;
    let mut queries = Vec::new();
    for status in statuses {
        let (mut fields, text) = (described(status), texts.iter().find(|text| text["query_id"] == status.query_id));
        fields["sql_preview"] = text.and_then(|text| text["sql"].as_str()).unwrap_or_default().into();
        if wanted
            .as_ref()
            .is_none_or(|wanted| fields["status"].as_str().is_some_and(|it| it.eq_ignore_ascii_case(wanted)))
        {
            queries.push(fields);
        }
    }
    queries.truncate(limit.unwrap_or(usize::MAX));
    Ok(queries)
}

pub(in crate::http) async fn status(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    Name(id): Name,
) -> Result<Json<Value>, HttpError> {
    Ok(Json(described(&directory.ask(owner(&statements), &id, Ask::Status { wait_ms: 0 }).await?.status)))
}

pub(in crate::http) async fn chunk(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    path: Result<Path<(String, usize)>, PathRejection>,
) -> Result<Json<Value>, HttpError> {
    let Path((id, offset)) = path.map_err(|rejection| Error::invalid(rejection.body_text()))?;
    Ok(Json(chunk_at(&statements, &directory, &id, offset).await?))
}
