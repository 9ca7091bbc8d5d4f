//! `POST /v1/sql`, and what it shares with asynchronous queries: from a request to its result.
use std::sync::Arc;

use ancho_core::{
    error::{Error, ErrorKind, Result},
    sql_text::{self, Group, Verb, significant},
};
use axum::{
    Extension, Json,
    body::Body,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, header};
use serde::Deserialize;
use serde_json::json;

use super::{
    FRONTEND,
    encoding::{Encoder, Encoding, not_acceptable},
    error::{HttpError, located},
    extract::WholeBody,
    parameters::{self, Parameters},
    spice::{self, SpiceRenderer},
};
use crate::{
    caller::{REQUEST_ID_HEADER, RequestId},
    handle::StatementHandle,
    metrics::{Measured, StatementMeter},
    script::Script,
    service::StatementKind,
    statements::{EdgeRows, ScriptResult, Statements},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SqlRequest {
    pub(super) sql: String,
    #[serde(default)]
    parameters: Parameters,
}

impl SqlRequest {
    pub(super) fn of(headers: &HeaderMap, body: &[u8]) -> Result<Self> {
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if content_type.starts_with("application/json") {
            return serde_json::from_slice(body)
                .map_err(|e| Error::invalid(format!("the body is no SQL request: {e}")));
        }
        let sql = std::str::from_utf8(body).map_err(|_| Error::invalid("the statement is not UTF-8 text"))?;
        Ok(Self { sql: sql.to_string(), parameters: Parameters::default() })
    }

    /// Whether it may change a setting or create something temporary.
    pub(super) fn may_change_session(&self) -> bool {
        sql_text::statements(&self.sql).into_iter().any(changes_session)
    }

    /// Plans and binds the statement. Nothing runs yet, and only its text is left.
    pub(super) async fn plan(&mut self, statements: &Statements, headers: &HeaderMap) -> Result<Planned> {
        let id = RequestId::chosen(headers.get(REQUEST_ID_HEADER).map(HeaderValue::as_bytes))?;
        let script = statements.checked(&self.sql, Script::of(&self.sql))?;
        // A change of the session needs no cookie if it is for later statements of the request.
        let uses_changes = match &script {
            Some(script) => script.statements.last().is_some_and(|last| !changes_session(last)),
            None => Verb::of(&self.sql) == Verb::Do,
        };
        if let Some(session) = statements.context().session.as_ref().filter(|_| uses_changes) {
            session.set_obstacle(None);
        }
        if let Some(script) = script {
            if !self.parameters.is_empty() {
                let error = Error::invalid("statements of a transaction in one request cannot have parameters");
                return statements.checked(&self.sql, Err(error));
            }
            return Ok(Planned { work: Work::Script(script), id });
        }
        let mut prepared = statements.prepare(&self.parameters.with_dollars(&self.sql), None).await?;
        if !self.parameters.is_empty() {
            let values = std::mem::take(&mut self.parameters).in_order(&prepared.parameters)?;
            let parameters = parameters::to_row(&values, &prepared.parameters)?;
            prepared.handle = statements.bind_in_session(prepared.handle, &parameters)?;
        }
        let work = match prepared.handle.kind {
            StatementKind::Query => Work::Query(prepared.handle),
            StatementKind::Update if prepared.schema.fields().is_empty() => Work::Update(prepared.handle),
            StatementKind::Update => Work::Returning(prepared.handle),
        };
        Ok(Planned { work, id })
    }
}

fn changes_session(sql: &str) -> bool {
    match Verb::of(sql) {
        Verb::Create => significant(sql).any(|word| word.is("temp") || word.is("temporary") || word.is("pg_temp")),
        verb => verb.group() == Group::Setting,
    }
}

/// A request that is ready to run.
pub(super) struct Planned {
    work: Work,
    id: RequestId,
}

enum Work {
    Script(Script),
    Query(StatementHandle),
    Update(StatementHandle),
    Returning(StatementHandle),
}

impl Planned {
    /// `Update` for all that may write.
    pub(super) fn kind(&self) -> StatementKind {
        if matches!(self.work, Work::Query(_)) { StatementKind::Query } else { StatementKind::Update }
    }

    /// Runs it up to its first rows. A count of changed rows is also the end for `meter`.
    pub(super) async fn run(self, statements: &Statements, meter: &mut StatementMeter) -> Result<ScriptResult> {
        let result = match self.work {
            Work::Script(script) => statements.run_script(&script, self.id).await?,
            Work::Query(handle) => ScriptResult::Rows(statements.run(handle).await?),
            Work::Update(handle) => ScriptResult::Changed(statements.update(handle, self.id).await?),
            Work::Returning(handle) => {
                meter.measure(Measured::Update);
                let done = statements.apply(handle, self.id, usize::MAX).await?;
                ScriptResult::Rows(statements.run(done).await?)
            }
        };
        match result {
            ScriptResult::Changed(changed) => {
                meter.measure(Measured::Update);
                meter.add_rows(usize::try_from(changed).unwrap_or(0));
                meter.succeed();
                Ok(ScriptResult::Changed(changed))
            }
            ScriptResult::Rows(EdgeRows { schema, mut rows }) => {
                // The first rows decide about the status: an error up to here is an error answer.
                let first = rows.next().await.transpose()?;
                let rows = first
                    .map_or_else(|| stream::empty().boxed(), |first| stream::iter([Ok(first)]).chain(rows).boxed());
                Ok(ScriptResult::Rows(EdgeRows { schema, rows }))
            }
        }
    }
}

pub(super) async fn sql(
    Extension(statements): Extension<Arc<Statements>>,
    headers: HeaderMap,
    WholeBody(body): WholeBody,
) -> Result<Response, HttpError> {
    let mut meter = StatementMeter::start(FRONTEND, Measured::Query);
    let Some(encoding) =
        spice::wants_schema(&headers).then_some(Encoding::Json).or_else(|| Encoding::accepted(&headers))
    else {
        meter.fail(ErrorKind::Invalid);
        return Ok(not_acceptable());
    };
    let mut request = match SqlRequest::of(&headers, &body) {
        Ok(request) => request,
        Err(error) => {
            meter.fail(error.kind);
            return Err(error.into());
        }
    };
    drop(body);
    let result = async {
        let planned = request.plan(&statements, &headers).await?;
        planned.run(&statements, &mut meter).await
    }
    .await;
    match result {
        Ok(ScriptResult::Rows(rows)) => Ok(streamed(rows, encoding, &headers, meter)?),
        Ok(ScriptResult::Changed(changed)) => Ok(match statements.context().notices.all() {
            notices if notices.is_empty() => rows_affected(changed),
            // Users of curl see no headers.
            notices => Json(json!({ "rows_affected": changed, "notices": notices })).into_response(),
        }),
        Err(error) => {
            meter.fail(error.kind);
            Ok(located(error, &request.sql))
        }
    }
}

pub(super) fn rows_affected(changed: i64) -> Response {
    Json(json!({ "rows_affected": changed })).into_response()
}

/// The body is made part by part as the client reads it.
fn streamed(rows: EdgeRows, encoding: Encoding, headers: &HeaderMap, meter: StatementMeter) -> Result<Response> {
    let with_schema = spice::wants_schema(headers);
    let renderer = match with_schema || (encoding == Encoding::Json && spice::is_sdk(headers)) {
        true => Encoder::Spice(SpiceRenderer::new(&rows.schema, with_schema)?),
        false => Encoder::new(encoding, &rows.schema)?,
    };
    let state = Some((rows.rows, renderer, meter));
    let parts = stream::unfold(state, |state| async move {
        let (mut rows, mut renderer, mut meter) = state?;
        let part = match rows.next().await {
            Some(Ok(batch)) => {
                meter.add_rows(batch.num_rows());
                renderer.rows(&batch)
            }
            Some(Err(error)) => Err(error),
            None => {
                let end = renderer.end(None);
                meter.succeed();
                return Some((end, None));
            }
        };
        match part {
            Ok(part) => Some((Ok(part), Some((rows, renderer, meter)))),
            Err(error) => {
                tracing::warn!(%error, "a query failed after its first rows were sent; the connection is broken off");
                meter.fail(error.kind);
                Some((Err(error), None))
            }
        }
    });
    Ok(([(header::CONTENT_TYPE, encoding.content_type())], Body::from_stream(parts)).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_change_the_session_are_recognized() {
        for (sql, changes) in [
            ("/* a */ set timezone = 'UTC'", true),
            ("BEGIN; USE s; COMMIT", true),
            ("CREATE OR REPLACE TEMP TABLE t AS SELECT 1", true),
            ("CREATE TABLE t (a INT)", false),
            ("UPDATE t SET temp = 'use'", false),
        ] {
            assert_eq!(
                SqlRequest::of(&HeaderMap::new(), sql.as_bytes()).unwrap().may_change_session(),
                changes,
                "{sql}"
            );
        }
    }
}
