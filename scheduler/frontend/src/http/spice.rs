//! What Spice's SDKs expect beyond Ancho's own API. `queries::spice` has the asynchronous queries.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, FieldRef, Schema},
};
use axum::{Extension, Json};
use bytes::Bytes;
use futures::TryStreamExt;
use http::{HeaderMap, header};
use serde_json::{Value, json};

use super::{
    error::HttpError,
    extract::Name,
    render::{Format, Renderer, media_ranges},
    typed::TYPED_JSON,
};
use crate::statements::Statements;

const SQL_JSON: &str = "application/vnd.spiceai.sql.v1+json";
const ACTIVE: &str = "SELECT query_id, left(sql, 100) AS sql_preview, CAST(started_at AS BIGINT) AS started_at_ms \
                      FROM system.queries WHERE state IN ('queued', 'running')";

/// Whether the caller is `@spiceai/spice`. Only it gets other answers from the routes that Ancho has too.
pub(super) fn is_sdk(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.split(' ').any(|product| product.starts_with("spice.js/")))
}

/// A request that also accepts one of Ancho's own formats gets that, as from earlier releases.
pub(super) fn wants_schema(headers: &HeaderMap) -> bool {
    media_ranges(headers).any(|range| range == SQL_JSON)
        && !media_ranges(headers).any(|range| range == TYPED_JSON || Format::of_media_range(range).is_some())
}

/// JSON on one line, since the SDK reads each line as a document.
pub(super) struct SpiceRenderer {
    plain: Renderer,
    /// What precedes the first row, until it is out.
    head: Vec<u8>,
    /// The rows so far, if they are wrapped in an object with their schema.
    count: Option<usize>,
}

impl SpiceRenderer {
    pub(super) fn new(schema: &Schema, with_schema: bool) -> Result<Self> {
        let fields: Value = schema.fields().iter().map(field).collect();
        let head = if with_schema { format!("{{\"schema\":{{\"fields\":{fields}}},\"data\":") } else { String::new() };
        Ok(Self {
            plain: Renderer::new(Format::Json, schema)?,
            head: head.into_bytes(),
            count: with_schema.then_some(0),
        })
    }

    pub(super) fn rows(&mut self, batch: &RecordBatch) -> Result<Bytes> {
        self.count = self.count.map(|count| count + batch.num_rows());
        let rows = self.plain.rows(batch)?;
        Ok(self.part(&rows, ""))
    }

    pub(super) fn end(&mut self) -> Result<Bytes> {
        let (end, count) = (self.plain.end()?, self.count.map(|count| format!(",\"row_count\":{count}}}")));
        Ok(self.part(&end, &count.unwrap_or_default()))
    }

    fn part(&mut self, json: &[u8], tail: &str) -> Bytes {
        let mut part = std::mem::take(&mut self.head);
        part.extend(json.iter().copied().filter(|byte| *byte != b'\n').chain(tail.bytes()));
        part.into()
    }
}

fn field(field: &FieldRef) -> Value {
    let data_type = match field.data_type() {
        DataType::Timestamp(unit, zone) => json!({ "Timestamp": [format!("{unit:?}"), zone.as_deref()] }),
        other => other.to_string().into(),
    };
    json!({ "name": field.name(), "data_type": data_type, "nullable": field.is_nullable() })
}

pub(super) async fn status(Extension(statements): Extension<Arc<Statements>>) -> Json<Value> {
    let status = if statements.service.ready().ready { "Ready" } else { "Initializing" };
    Json(json!([{ "name": "http", "status": status }, { "name": "flight", "status": status }]))
}

pub(super) async fn active(Extension(statements): Extension<Arc<Statements>>) -> Result<Json<Value>, HttpError> {
    let mut queries = rows_of(&statements, ACTIVE).await?;
    queries.retain(|query| query["sql_preview"] != ACTIVE[..100]);
    Ok(Json(json!({ "total_count": queries.len(), "queries": queries })))
}

pub(super) async fn cancel(
    Extension(statements): Extension<Arc<Statements>>,
    Name(id): Name,
) -> Result<Json<Value>, HttpError> {
    let body = json!({ "id": id }).to_string().into();
    let ended: Value = parsed(&statements.action("ancho.kill_query", body).await?)?;
    Ok(Json(json!({ "query_id": id, "status": ended["state"] })))
}

/// The rows of a query of a system table.
pub(super) async fn rows_of(statements: &Statements, sql: &str) -> Result<Vec<Value>> {
    let mut result = statements.run(statements.prepare(sql, None).await?.handle).await?;
    let (mut renderer, mut json) = (Renderer::new(Format::Json, &result.schema)?, Vec::new());
    while let Some(batch) = result.rows.try_next().await? {
        json.extend_from_slice(&renderer.rows(&batch)?);
    }
    json.extend_from_slice(&renderer.end()?);
    parsed(&json)
}

pub(super) fn parsed<T: serde::de::DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| Error::internal(format!("read a result again: {error}")))
}
