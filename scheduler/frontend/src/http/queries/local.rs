//! What the scheduler that has an asynchronous query answers, to its own handlers and to other schedulers.
use std::time::{Duration, UNIX_EPOCH};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    node_calls::{decode, encode},
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::page::Page;
use crate::{
    http::{error::ErrorBody, typed::Position},
    jobs::{Job, JobState, Jobs},
    service::StatementKind,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Queued,
    Running,
    Finished,
    Failed,
    Cancelled,
}

/// A query as its client sees it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) id: String,
    pub(super) query_id: String,
    pub(super) state: State,
    pub(super) progress: Option<f64>,
    submitted_ms: u64,
    elapsed_ms: u64,
    expires_ms: u64,
    total_rows: Option<usize>,
    pub(super) rows_affected: Option<i64>,
    pub(super) error: Option<ErrorBody>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notices: Vec<String>,
}

impl Status {
    /// An outcome without rows counts as delivered with its status.
    pub(super) fn for_client(job: &Job, state: &JobState) -> Self {
        if !matches!(state, JobState::Running | JobState::Rows(_)) {
            job.mark_delivered();
        }
        Self::of(job, state)
    }

    fn of(job: &Job, state: &JobState) -> Self {
        let (state, total_rows, rows_affected, error) = match state {
            JobState::Running => (State::Running, None, None, None),
            JobState::Changed(changed) => (State::Finished, None, Some(*changed), None),
            JobState::Rows(rows) => (State::Finished, Some(rows.num_rows()), None, None),
            // Not `Failed`, and not retryable: the client would apply it again.
            JobState::TooLarge(_) if job.kind() == StatementKind::Update => {
                let error = Error::not_found("the statement was applied, but there was no room to keep its rows");
                (State::Finished, None, None, Some(error))
            }
            JobState::TooLarge(error) | JobState::Failed(error) => {
                let state = if error.kind == ErrorKind::Cancelled { State::Cancelled } else { State::Failed };
                (state, None, None, Some(error.clone()))
            }
        };
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self {
            id: job.id().to_owned(),
            query_id: job.query_id().to_owned(),
            state,
            progress: (state == State::Finished).then_some(1.0),
            submitted_ms: job.submitted_ms(),
            elapsed_ms: millis(job.elapsed()),
            expires_ms: millis(job.expiration_time().duration_since(UNIX_EPOCH).unwrap_or_default()),
            total_rows,
            rows_affected,
            error: error.map(ErrorBody::from),
            notices: job.notices(),
        }
    }
}

/// What is wanted of one query.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Ask {
    Status {
        wait_ms: u64,
    },
    Page(Page),
    /// Stops it if it runs and does not write.
    Cancel,
    Remove,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    pub(super) status: Status,
    /// Set if `body` is a page.
    pub(super) position: Option<Position>,
    #[serde(skip)]
    pub(super) body: Bytes,
}

impl Reply {
    /// A line of JSON, then the body.
    fn to_bytes(&self) -> Result<Bytes> {
        Ok([&encode(self)?[..], &b"\n"[..], &self.body[..]].concat().into())
    }

    /// `None` from a scheduler that does not have the query.
    pub(super) fn from_bytes(bytes: &Bytes) -> Result<Option<Self>> {
        let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
        let head: Self = decode(&bytes[..end])?;
        Ok(Some(Self { body: bytes.slice(end + 1..), ..head }))
    }
}

/// A request of another scheduler, which has authenticated the owner.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Call {
    List { owner: String },
    One { owner: String, id: String, ask: Ask },
}

/// Answers what another scheduler sent by [`QueryPeers::ask`](super::QueryPeers::ask).
///
/// # Errors
/// `Internal` for a message that cannot be read.
pub async fn answer_peer(jobs: Jobs, body: Bytes) -> Result<Bytes> {
    let call: Call = decode(&body)?;
    match call {
        Call::List { owner } => encode(&list(&jobs, &owner)),
        Call::One { owner, id, ask } => match answer(&jobs, &owner, &id, ask).await {
            Some(reply) => reply.to_bytes(),
            None => Ok(Bytes::new()),
        },
    }
}

pub(super) fn list(jobs: &Jobs, owner: &str) -> Vec<Status> {
    jobs.of_owner(owner).iter().map(|job| Status::of(job, &job.state())).collect()
}

/// `None` if the owner has no such query here.
pub(super) async fn answer(jobs: &Jobs, owner: &str, id: &str, ask: Ask) -> Option<Reply> {
    let job = jobs.get(owner, id).ok()?;
    let state = match ask {
        Ask::Status { wait_ms } => job.wait(Duration::from_millis(wait_ms)).await,
        Ask::Cancel if job.kind() == StatementKind::Query && matches!(job.state(), JobState::Running) => {
            job.stop();
            job.state()
        }
        Ask::Page(_) | Ask::Cancel | Ask::Remove => job.state(),
    };
    let mut reply = Reply { status: Status::for_client(&job, &state), position: None, body: Bytes::new() };
    match (ask, state) {
        (Ask::Remove, _) => jobs.remove(&job),
        (Ask::Page(page), JobState::Rows(rows)) => {
            let rendered = tokio::task::spawn_blocking(move || page.render(&rows)).await;
            match rendered.unwrap_or_else(|e| Err(Error::internal(format!("rendering ended abnormally: {e}")))) {
                Ok((body, position)) => {
                    if position.next_offset.is_none() {
                        job.mark_delivered();
                    }
                    (reply.body, reply.position) = (body, Some(position));
                }
                Err(error) => reply.status.error = Some(error.into()),
            }
        }
        _ => {}
    }
    Some(reply)
}
