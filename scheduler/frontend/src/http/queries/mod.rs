//! Asynchronous queries: submit a statement, poll its status, and fetch its result in pages.
//!
//! A query is a [job](crate::jobs) of the scheduler that got it. `directory` finds that scheduler, and `local` answers
//! there. Progress and kills go through the service's actions, which reach all schedulers by themselves.
mod directory;
mod local;
mod page;
pub(super) mod spice;

use std::{num::NonZeroUsize, sync::Arc, time::Duration};

use ancho_core::error::{Condition, Error, Result};
use axum::{
    Extension, Json,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use http::{HeaderMap, StatusCode, Uri, header};
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;

pub(super) use self::directory::Directory;
pub use self::{
    directory::{QueryPeers, SharedPeers},
    local::answer_peer,
};
use self::{
    local::{Ask, State, Status},
    page::Page,
};
use super::{
    FRONTEND,
    encoding::{Encoding, not_acceptable},
    error::HttpError,
    extract::{Name, WholeBody, options},
    spice::is_sdk,
    sql::{Planned, SqlRequest, rows_affected},
};
use crate::{
    jobs::{JobState, kill_query, returns_secret},
    metrics::{Measured, StatementMeter},
    statements::{EdgeRows, ScriptResult, Statements},
};

const MAX_WAIT_MS: u64 = 30_000;
const DEFAULT_PAGE_ROWS: usize = 10_000;
/// How long a submission waits for a statement that changes the session, so that its response has the new cookie.
const SESSION_WAIT: Duration = Duration::from_secs(5);
/// How long a write is told to stop, and how often: between the statements of a transaction there is nothing to kill.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
const CANCEL_INTERVAL_MS: u64 = 250;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WaitOptions {
    #[serde(default)]
    wait_ms: u64,
}

fn wait_ms(uri: &Uri) -> Result<u64> {
    let WaitOptions { wait_ms } = options(uri)?;
    if wait_ms > MAX_WAIT_MS {
        return Err(Error::invalid(format!("wait_ms may be at most {MAX_WAIT_MS}")));
    }
    Ok(wait_ms)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PageOptions {
    #[serde(default)]
    offset: usize,
    limit: Option<NonZeroUsize>,
}

fn owner(statements: &Statements) -> &str {
    statements.context().principal.owner()
}

pub(super) async fn submit(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    uri: Uri,
    headers: HeaderMap,
    WholeBody(body): WholeBody,
) -> Result<Response, HttpError> {
    let wait = Duration::from_millis(wait_ms(&uri)?);
    let mut request = SqlRequest::of(&headers, &body)?;
    if returns_secret(&request.sql) {
        return Err(Error::invalid("a new API key is shown once and not kept; send CREATE API KEY to /v1/sql").into());
    }
    let session = statements.context().session.as_ref().filter(|_| request.may_change_session());
    let planned =
        StatementMeter::start(FRONTEND, Measured::Prepare).finish(request.plan(&statements, &headers).await)?;
    let job = directory.jobs().start(&statements, planned.kind(), |statements| Box::pin(run(planned, statements)));
    let job = job.map_err(|error| error.with(Condition::Overloaded))?;
    let state = job.wait(if session.is_some() { wait.max(SESSION_WAIT) } else { wait }).await;
    if let (Some(session), JobState::Running) = (session, &state) {
        // Keeps a new session beyond this request, and issues its cookie.
        drop(session.ended());
    }
    let status = Status::for_client(&job, &state);
    let location = format!("/v1/queries/{}", job.id());
    Ok((StatusCode::ACCEPTED, [(header::LOCATION, location)], spice::respond(&headers, &status)).into_response())
}

async fn run(planned: Planned, statements: Statements) -> Result<ScriptResult> {
    let mut meter = StatementMeter::start(FRONTEND, Measured::Query);
    let result = planned.run(&statements, &mut meter).await;
    match result.inspect_err(|error| meter.fail(error.kind))? {
        ScriptResult::Rows(rows) => Ok(ScriptResult::Rows(metered(rows, meter))),
        changed @ ScriptResult::Changed(_) => Ok(changed),
    }
}

fn metered(EdgeRows { schema, mut rows }: EdgeRows, mut meter: StatementMeter) -> EdgeRows {
    let rows = stream::poll_fn(move |context| {
        rows.poll_next_unpin(context).map(|next| {
            match &next {
                Some(Ok(batch)) => meter.add_rows(batch.num_rows()),
                Some(Err(error)) => meter.fail(error.kind),
                None => meter.succeed(),
            }
            next
        })
    });
    EdgeRows { schema, rows: rows.boxed() }
}

pub(super) async fn list(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    let (queries, complete) = directory.list(owner(&statements)).await?;
    if is_sdk(&headers) {
        let queries = spice::listed(&statements, &queries, &uri).await?;
        return Ok(Json(json!({ "queries": queries, "complete": complete })).into_response());
    }
    Ok(Json(json!({ "queries": queries, "complete": complete })).into_response())
}

pub(super) async fn status(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    Name(id): Name,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    let ask = Ask::Status { wait_ms: wait_ms(&uri)? };
    let mut status = directory.ask(owner(&statements), &id, ask).await?.status;
    if status.state == State::Running
        && let Some(Registered { state, progress }) = registered(&statements, &status.query_id).await
    {
        match state {
            State::Queued | State::Running => (status.state, status.progress) = (state, progress),
            // The last rows are on their way, or it is between two statements.
            State::Finished | State::Failed | State::Cancelled => {}
        }
    }
    if is_sdk(&headers) {
        return Ok(Json(spice::with_result(&statements, &directory, &status).await?).into_response());
    }
    Ok(Json(status).into_response())
}

/// What `system.queries` knows of a statement.
#[derive(Deserialize)]
struct Registered {
    state: State,
    progress: Option<f64>,
}

async fn registered(statements: &Statements, query_id: &str) -> Option<Registered> {
    let body = json!({ "id": query_id }).to_string().into();
    let status = statements.action("ancho.query_status", body).await.ok()?;
    serde_json::from_slice(&status).ok()
}

pub(super) async fn results(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    Name(id): Name,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    let Some(encoding) = Encoding::accepted(&headers) else { return Ok(not_acceptable()) };
    let PageOptions { offset, limit } = options(&uri)?;
    let limit = limit.map_or(DEFAULT_PAGE_ROWS, NonZeroUsize::get);
    let reply = directory.ask(owner(&statements), &id, Ask::Page(Page { offset, limit, encoding })).await?;
    let Some(position) = reply.position else {
        return match (reply.status.error, reply.status.rows_affected) {
            (Some(error), _) => Ok(error.into_response()),
            (None, Some(changed)) => Ok(rows_affected(changed)),
            (None, None) => Err(Error::conflict(format!("query {id} has not ended; poll /v1/queries/{id}")).into()),
        };
    };
    let next = position.next_offset.map(|offset| {
        [(header::LINK, format!("</v1/queries/{id}/results?offset={offset}&limit={limit}>; rel=\"next\""))]
    });
    let total = [("x-ancho-total-rows", position.total_rows.to_string())];
    Ok(([(header::CONTENT_TYPE, encoding.content_type())], total, next, reply.body).into_response())
}

pub(super) async fn cancel(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    Name(id): Name,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    Ok(spice::respond(&headers, &stop(&statements, &directory, &id).await?))
}

pub(super) async fn remove(
    Extension(statements): Extension<Arc<Statements>>,
    Extension(directory): Extension<Directory>,
    Name(id): Name,
) -> Result<Response, HttpError> {
    let status = stop(&statements, &directory, &id).await?;
    // A write that has not stopped is kept: its client has to learn whether it committed.
    if status.state != State::Running {
        directory.ask(owner(&statements), &id, Ask::Remove).await?;
    }
    Ok(Json(status).into_response())
}

/// A query ends at once. A write is killed, which it obeys only before its commit.
async fn stop(statements: &Statements, directory: &Directory, id: &str) -> Result<Status> {
    let deadline = Instant::now() + CANCEL_TIMEOUT;
    let mut status = directory.ask(owner(statements), id, Ask::Cancel).await?.status;
    while status.state == State::Running && Instant::now() < deadline {
        kill_query(statements, &status.query_id).await?;
        status = directory.ask(owner(statements), id, Ask::Status { wait_ms: CANCEL_INTERVAL_MS }).await?.status;
    }
    Ok(status)
}
