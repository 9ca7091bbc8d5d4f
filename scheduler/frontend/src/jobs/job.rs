//! One background statement: its state, progress and cancellation.
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    notice::Notices,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    request::RequestContext,
    service::StatementKind,
    statements::{EdgeRows, Statements},
};

/// How far a job has come.
#[derive(Clone)]
pub enum JobState {
    /// It waits or runs.
    Running,
    /// An update changed so many rows.
    Changed(i64),
    /// The whole result.
    Rows(Arc<JobRows>),
    /// There was no room for the result.
    TooLarge(Error),
    /// It failed or was cancelled.
    Failed(Error),
}

/// The result of a job.
pub struct JobRows {
    /// Its columns.
    pub schema: SchemaRef,
    /// Its rows.
    pub batches: Vec<RecordBatch>,
}

impl JobRows {
    /// How many rows it has.
    #[must_use]
    pub fn num_rows(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }

    /// The rows, to send to a client.
    #[must_use]
    pub fn stream(&self) -> EdgeRows {
        EdgeRows { schema: Arc::clone(&self.schema), rows: stream::iter(self.batches.clone()).map(Ok).boxed() }
    }
}

/// A background statement. Clones are the same job.
#[derive(Clone)]
pub struct Job(Arc<Shared>);

struct Shared {
    id: String,
    query_id: Option<Arc<str>>,
    owner: String,
    notices: Notices,
    kind: StatementKind,
    timeout: Duration,
    submitted_ms: u64,
    started: Instant,
    ended: OnceLock<Instant>,
    state: watch::Sender<JobState>,
    last_used: Mutex<Instant>,
    bytes: AtomicUsize,
    delivered: AtomicBool,
    stopped: CancellationToken,
    removed: CancellationToken,
}

impl Job {
    pub(super) fn new(context: &RequestContext, kind: StatementKind, timeout: Duration) -> Self {
        Self(Arc::new(Shared {
            id: uuid::Uuid::now_v7().to_string(),
            query_id: context.query_id.clone(),
            owner: context.principal.owner().to_owned(),
            notices: context.notices.clone(),
            kind,
            timeout,
            submitted_ms: now_ms(),
            started: Instant::now(),
            ended: OnceLock::new(),
            state: watch::Sender::new(JobState::Running),
            last_used: Mutex::new(Instant::now()),
            bytes: AtomicUsize::new(0),
            delivered: AtomicBool::new(false),
            stopped: CancellationToken::new(),
            removed: CancellationToken::new(),
        }))
    }

    /// What [`Jobs::get`](super::Jobs::get) finds it by.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Its ID in `system.queries`: the one that the client chose, else [`Self::id`].
    #[must_use]
    pub fn query_id(&self) -> &str {
        self.0.query_id.as_deref().unwrap_or(&self.0.id)
    }

    pub(crate) fn notices(&self) -> Vec<String> {
        self.0.notices.all()
    }

    pub(crate) fn kind(&self) -> StatementKind {
        self.0.kind
    }

    /// When it was started, in milliseconds since the epoch.
    pub(crate) fn submitted_ms(&self) -> u64 {
        self.0.submitted_ms
    }

    /// From its start to its end, or to now.
    pub(crate) fn elapsed(&self) -> Duration {
        self.0.ended.get().copied().unwrap_or_else(Instant::now) - self.0.started
    }

    /// The state now.
    #[must_use]
    pub fn state(&self) -> JobState {
        self.0.state.borrow().clone()
    }

    /// The state when the job has ended, or after `limit`.
    pub async fn wait(&self, limit: Duration) -> JobState {
        let mut states = self.0.state.subscribe();
        let ended = async { states.wait_for(|state| !matches!(state, JobState::Running)).await.is_ok() };
        let _ = tokio::time::timeout(limit, ended).await;
        self.state()
    }

    /// The fraction of its work that is done, if that is known.
    pub async fn progress(&self, statements: &Statements) -> Option<f64> {
        let body = json!({ "id": self.query_id() }).to_string().into();
        let status = statements.action("ancho.query_status", body).await.ok()?;
        Some(serde_json::from_slice::<Value>(&status).ok()?.get("progress")?.as_f64()?.clamp(0.0, 1.0))
    }

    /// Cancels a query and frees its result. An update is only asked to stop: its state will say whether it committed.
    ///
    /// # Errors
    /// As [`kill_query`].
    pub async fn cancel(&self, statements: &Statements) -> Result<()> {
        match (self.0.kind, self.state()) {
            (StatementKind::Query, _) => self.stop(),
            (StatementKind::Update, JobState::Running) => {
                kill_query(statements, self.query_id()).await?;
            }
            (StatementKind::Update, _) => {}
        }
        Ok(())
    }

    /// Says that the client has the outcome, so the job may give way to newer ones before it expires.
    pub fn mark_delivered(&self) {
        self.0.delivered.store(true, Ordering::Relaxed);
    }

    /// When it expires unless it is used again.
    #[must_use]
    pub fn expiration_time(&self) -> SystemTime {
        SystemTime::now() + self.expires().saturating_duration_since(Instant::now())
    }

    pub(crate) fn stop(&self) {
        self.0.ended.get_or_init(Instant::now);
        self.0.state.send_replace(JobState::Failed(Error::new(ErrorKind::Cancelled, "the query was cancelled")));
        self.0.stopped.cancel();
        self.mark_delivered();
    }

    /// Ends a job that nobody can ask for any more.
    pub(super) fn remove(&self) {
        self.stop();
        self.0.removed.cancel();
    }

    /// Records the outcome, unless the job was cancelled first.
    pub(super) fn finish(&self, outcome: JobState) {
        self.0.ended.get_or_init(Instant::now);
        self.0.state.send_if_modified(|state| {
            let is_running = matches!(state, JobState::Running);
            if is_running {
                *state = outcome;
            }
            is_running
        });
    }

    pub(super) fn owner(&self) -> &str {
        &self.0.owner
    }

    pub(super) fn touch(&self) {
        *self.0.last_used.lock() = Instant::now();
    }

    pub(super) fn expires(&self) -> Instant {
        *self.0.last_used.lock() + self.0.timeout
    }

    /// Counts more rows, and gives the total.
    pub(super) fn add_bytes(&self, bytes: usize) -> usize {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// The size of the rows that it holds.
    pub(super) fn bytes(&self) -> usize {
        let holds_rows = matches!(self.state(), JobState::Running | JobState::Rows(_));
        if holds_rows { self.0.bytes.load(Ordering::Relaxed) } else { 0 }
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.0.delivered.load(Ordering::Relaxed)
    }

    pub(super) fn stopped(&self) -> &CancellationToken {
        &self.0.stopped
    }

    pub(super) fn removed(&self) -> &CancellationToken {
        &self.0.removed
    }
}

/// Stops the query with this ID at whichever scheduler runs it. `false` if it is still stopping.
///
/// # Errors
/// Those of the action `ancho.kill_query`.
pub async fn kill_query(statements: &Statements, id: &str) -> Result<bool> {
    let body = json!({ "id": id }).to_string().into();
    match statements.action("ancho.kill_query", body).await {
        Err(error) if error.kind == ErrorKind::Deadline => Ok(false),
        Err(error) if error.kind != ErrorKind::NotFound => Err(error),
        _ => Ok(true),
    }
}
