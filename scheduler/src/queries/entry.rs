//! One statement in the registry: who runs it, how far it is, and how to stop it.
use std::{
    future::pending,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ancho_core::{
    clock::now_ms,
    compute::account::Usage,
    error::{Error, ErrorKind, Result},
    sql_text::Text,
    usage::StatementTotals,
};
use ancho_exec::plan::profile::{OperatorCondition, PlanProfile, Profile, TaskProfile, combined};
use ancho_frontend::{
    caller::{AdmissionSlot, Aside},
    request::{Principal, RequestContext},
    session::undo::SettingsLog,
};
use ancho_sql::redact::{cut_before_secrets, redacted};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::shapes::{self, ShapeKey, ShapeRow, ShapeTotals};
use crate::locks::Grant;

/// Bytes kept of a statement's text, and of an error's.
const MAX_TEXT: usize = 2048;
/// Scans may end long before their statement does.
const MAX_RUNNING_PROGRESS: f64 = 0.99;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    Queued,
    Running,
    Finished,
    Failed,
    Cancelled,
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Finished => "finished",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    pub(super) fn is_active(self) -> bool {
        matches!(self, Self::Queued | Self::Running)
    }
}

/// A statement as clients and other schedulers see it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct QueryInfo {
    pub(super) id: String,
    pub(super) scheduler: u64,
    pub(super) user: String,
    pub(super) client: Option<String>,
    pub(super) application: Option<String>,
    pub(super) sql: String,
    pub(super) state: State,
    pub(super) started_ms: u64,
    pub(super) queued_ms: u64,
    pub(super) elapsed_ms: u64,
    pub(super) rows: u64,
    pub(super) progress: Option<f64>,
    pub(super) error_code: Option<String>,
    pub(super) error: Option<String>,
    #[serde(default)]
    pub(super) workload_class: Option<String>,
    /// `None` for a statement that had no plan.
    #[serde(default)]
    pub(super) cost: Option<Cost>,
    /// In the answer to a kill: whether that is what ended the statement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) killed: Option<bool>,
    /// In the answer to a request for the profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) plans: Option<Vec<PlanProfile>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tasks: Option<Vec<TaskProfile>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) conditions: Option<Vec<OperatorCondition>>,
}

/// What statements took on all nodes.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Cost {
    pub(super) planning_ms: f64,
    pub(super) cpu_ms: f64,
    pub(super) waited_ms: f64,
    pub(super) peak_memory_bytes: u64,
    pub(super) spilled_bytes: u64,
}

/// Who looks at statements.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Viewer {
    pub(super) name: String,
    owner: String,
    is_admin: bool,
}

impl Viewer {
    pub(crate) fn of(principal: &Principal) -> Self {
        Self { name: principal.name().to_owned(), owner: principal.owner().to_owned(), is_admin: principal.is_admin() }
    }

    /// One who sees everything.
    pub(super) fn cluster() -> Self {
        Self::of(&Principal::Local)
    }

    /// The same, whose current role may not be that of the login.
    pub(crate) fn admin_if(self, is_admin: bool) -> Self {
        Self { is_admin, ..self }
    }

    pub(super) fn sees(&self, entry: &Entry) -> bool {
        self.sees_owner(entry.principal.owner())
    }

    pub(super) fn sees_owner(&self, owner: &str) -> bool {
        self.is_admin || self.owner == owner
    }
}

/// Not `Debug`: its text may hold a password.
pub(crate) struct Entry {
    pub(super) id: Arc<str>,
    pub(super) principal: Principal,
    /// Cancelled at its end.
    pub(crate) ended: CancellationToken,
    client: Option<SocketAddr>,
    application: Option<String>,
    workload_class: Option<String>,
    pub(super) text: Arc<str>,
    /// Made when somebody first looks, so that statements do not pay for it.
    redacted: OnceLock<String>,
    shape: OnceLock<Arc<str>>,
    started_ms: u64,
    started: Instant,
    timeout: Option<Duration>,
    stop: CancellationToken,
    stop_reason: OnceLock<Error>,
    status: Mutex<Status>,
    slot: OnceLock<Arc<dyn AdmissionSlot>>,
    keeps_running: AtomicBool,
    /// Shared by its requests for locks, which other tasks and threads make.
    pub(crate) requesting: tokio::sync::RwLock<()>,
    /// What a statement outside a transaction holds until it ends.
    held: Mutex<(Vec<Arc<Grant>>, SettingsLog)>,
}

struct Status {
    state: State,
    /// When the state last changed.
    since: Instant,
    queued: Duration,
    rows: u64,
    error: Option<Error>,
    /// That of the latest attempt.
    profile: Option<Arc<Profile>>,
    /// The usage and the planning time of the attempts before it, and the CPU time outside of any plan.
    earlier: (Usage, Duration),
}

impl Status {
    fn spent(&self) -> Option<(Usage, Duration)> {
        let profile = self.profile.as_ref()?;
        Some((combined(self.earlier.0, profile.usage()), self.earlier.1 + profile.planning()))
    }

    fn enter(&mut self, state: State) {
        let now = Instant::now();
        if self.state == State::Queued {
            self.queued += now - self.since;
        }
        (self.state, self.since) = (state, now);
    }
}

impl Entry {
    pub(crate) fn new(id: Arc<str>, context: &RequestContext, sql: &str) -> Self {
        let started = Instant::now();
        let status = Status {
            state: State::Running,
            since: started,
            queued: Duration::ZERO,
            rows: 0,
            error: None,
            profile: None,
            earlier: (Usage::default(), Duration::ZERO),
        };
        Self {
            id,
            principal: context.principal.clone(),
            ended: CancellationToken::new(),
            client: context.peer,
            application: context.settings.application_name.clone(),
            workload_class: context.settings.workload_class.clone(),
            text: shortened(sql).into(),
            redacted: OnceLock::new(),
            shape: OnceLock::new(),
            started_ms: now_ms(),
            started,
            timeout: context.settings.statement_timeout.filter(|timeout| !timeout.is_zero()),
            stop: CancellationToken::new(),
            stop_reason: OnceLock::new(),
            status: Mutex::new(status),
            slot: OnceLock::new(),
            keeps_running: AtomicBool::new(false),
            held: Mutex::default(),
            requesting: tokio::sync::RwLock::default(),
        }
    }

    /// The entry under which a prepare is listed once it has failed.
    pub(crate) fn with_id(&self, id: Arc<str>, context: &RequestContext) -> Self {
        Self {
            text: Arc::clone(&self.text),
            started_ms: self.started_ms,
            started: self.started,
            ..Self::new(id, context, "")
        }
    }

    pub(crate) fn state(&self) -> State {
        self.status.lock().state
    }

    pub(crate) fn set_state(&self, state: State) {
        self.status.lock().enter(state);
    }

    pub(crate) fn set_slot(&self, slot: Arc<dyn AdmissionSlot>) {
        let _ = self.slot.set(slot);
    }

    /// Frees its slot while it waits for another session.
    pub(crate) fn step_aside(&self) -> Option<Aside> {
        self.keep_running();
        self.slot.get().map(Aside::of)
    }

    /// From now on admission does not start it again, which would repeat its side effects.
    pub(crate) fn keep_running(&self) {
        self.keeps_running.store(true, Ordering::Release);
    }

    pub(crate) fn keeps_running(&self) -> bool {
        self.keeps_running.load(Ordering::Acquire)
    }

    /// Keeps a lock until the statement ends.
    pub(crate) fn hold(&self, grant: Arc<Grant>) {
        let mut held = self.held.lock();
        if self.state().is_active() {
            held.0.push(grant);
        }
    }

    /// Changes settings as if the statement were a transaction.
    pub(crate) fn change_settings(&self, change: impl FnOnce(&mut SettingsLog) -> Result<()>) -> Result<()> {
        let mut held = self.held.lock();
        if self.state().is_active() { change(&mut held.1) } else { Ok(()) }
    }

    pub(crate) fn add_rows(&self, rows: u64) {
        self.status.lock().rows += rows;
    }

    pub(super) fn profile(&self) -> Option<Arc<Profile>> {
        self.status.lock().profile.clone()
    }

    /// The profile, while executors may have more to add to it.
    pub(super) fn running_profile(&self) -> Option<Arc<Profile>> {
        self.profile().filter(|_| self.state() == State::Running)
    }

    /// Empty for a statement with a secret, which the name of a computed column may quote.
    pub(super) fn conditions(&self) -> Vec<OperatorCondition> {
        let is_plain = *self.redacted.get_or_init(|| redacted(&self.text)) == *self.text;
        self.profile().filter(|_| is_plain).map(|profile| profile.conditions()).unwrap_or_default()
    }

    pub(super) fn set_profile(&self, profile: Arc<Profile>) {
        let mut status = self.status.lock();
        status.earlier = status.spent().unwrap_or(status.earlier);
        status.profile = Some(profile);
    }

    /// Adds CPU time that it used outside of its plans.
    pub(crate) fn add_cpu(&self, time: Duration) {
        self.status.lock().earlier.0.cpu += time;
    }

    /// Over all its attempts.
    pub(super) fn cost(&self) -> Option<Cost> {
        let (usage, planning) = self.status.lock().spent()?;
        Some(Cost {
            planning_ms: precise_millis(planning),
            cpu_ms: precise_millis(usage.cpu),
            waited_ms: precise_millis(usage.waited),
            peak_memory_bytes: usage.peak_memory,
            spilled_bytes: usage.spilled,
        })
    }

    /// Asks the statement to end. The first reason counts.
    pub(super) fn stop(&self, reason: Error) {
        let _ = self.stop_reason.set(reason);
        self.stop.cancel();
    }

    pub(crate) fn stop_reason(&self) -> Option<&Error> {
        self.stop_reason.get()
    }

    /// Returns once the statement is killed or has timed out.
    pub(crate) async fn stopped(&self) -> Error {
        let timed_out = async {
            let end = self.timeout.and_then(|timeout| Some((self.started.checked_add(timeout)?, timeout)));
            let Some((end, timeout)) = end else { return pending::<()>().await };
            sleep_until(end).await;
            self.stop(timeout_passed(timeout));
        };
        self.stop.run_until_cancelled(timed_out).await;
        self.stop_reason().cloned().unwrap_or_else(|| Error::internal("a statement was stopped without a reason"))
    }

    /// Notes the outcome, and returns the time spent in the queue.
    pub(crate) fn end(&self, error: Option<&Error>) -> Duration {
        // Now, so that the registry is not locked meanwhile.
        self.shape();
        let mut status = self.status.lock();
        status.enter(match error {
            None => State::Finished,
            Some(error) if error.kind == ErrorKind::Cancelled => State::Cancelled,
            Some(_) => State::Failed,
        });
        status.error = error.map(|error| Error::new(error.kind, shortened(&error.message)));
        let (queued, has_failed) = (status.queued, status.state == State::Failed);
        drop(status);
        let (_locks, mut settings) = std::mem::take(&mut *self.held.lock());
        if error.is_none() {
            settings.commit();
        } else {
            settings.roll_back_to(0);
        }
        if has_failed && tracing::enabled!(tracing::Level::DEBUG) {
            let QueryInfo { id, user, sql, error, .. } = self.info(0);
            tracing::debug!(query_id = %id, ?user, ?sql, error = ?error.unwrap_or_default(), "a statement failed");
        }
        queued
    }

    /// Counts a statement that has ended.
    pub(super) fn add_to(&self, totals: &mut StatementTotals) {
        let status = self.status.lock();
        totals.ended += 1;
        totals.failed += u64::from(status.state == State::Failed);
        totals.elapsed_micros += (status.since - self.started).as_micros() as u64;
    }

    /// Shares its shape with the other runs of `sql`, its own statement.
    pub(crate) fn share_shape(&self, sql: &Text) {
        self.shape.get_or_init(|| sql.label(|| shapes::of(&self.text).into()));
    }

    fn shape(&self) -> &str {
        self.shape.get_or_init(|| shapes::of(&self.text).into())
    }

    /// What a statement that has ended adds to the totals of its shape.
    pub(super) fn shape_row(&self) -> ShapeRow {
        let key = ShapeKey {
            owner: self.principal.owner().to_owned(),
            user: self.principal.name().to_owned(),
            workload_class: self.workload_class.clone(),
            shape: self.shape().to_owned(),
        };
        let cost = self.cost().unwrap_or_default();
        let status = self.status.lock();
        let elapsed_ms = precise_millis(status.since - self.started);
        let totals = ShapeTotals {
            calls: 1,
            failures: u64::from(status.state != State::Finished),
            rows: status.rows,
            elapsed_ms,
            max_elapsed_ms: elapsed_ms,
            queued_ms: precise_millis(status.queued),
            last_started_ms: self.started_ms,
            cost,
        };
        (key, totals)
    }

    /// About how much memory it takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + 3 * self.text.len() + self.profile().map_or(0, |profile| profile.bytes())
    }

    pub(super) fn info(&self, scheduler: u64) -> QueryInfo {
        let sql = self.redacted.get_or_init(|| redacted(&self.text));
        let status = self.status.lock();
        let (state, profile) = (status.state, status.profile.clone());
        let now = if state.is_active() { Instant::now() } else { status.since };
        let queued = status.queued + if state == State::Queued { now - status.since } else { Duration::ZERO };
        let (rows, error) = (status.rows, status.error.clone());
        drop(status);
        let is_mistake = error.as_ref().is_some_and(|e| matches!(e.kind, ErrorKind::Invalid | ErrorKind::Unsupported));
        let was_refused = state == State::Failed && (is_mistake || profile.is_none());
        let sql = if was_refused { cut_before_secrets(sql) } else { sql.clone() };
        let progress = match state {
            State::Finished => Some(1.0),
            State::Queued => Some(0.0),
            _ => profile.and_then(|profile| profile.progress()).map(|share| share.min(MAX_RUNNING_PROGRESS)),
        };
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        QueryInfo {
            id: self.id.to_string(),
            scheduler,
            user: self.principal.name().to_owned(),
            client: self.client.map(|client| client.to_string()),
            application: self.application.clone(),
            sql: sql.clone(),
            state,
            started_ms: self.started_ms,
            queued_ms: millis(queued),
            elapsed_ms: millis(now - self.started),
            rows,
            progress,
            error_code: error.as_ref().map(|error| error.kind.code().to_owned()),
            // An error may quote the statement, secrets included.
            error: error.filter(|_| sql == *self.text).map(|error| error.message),
            workload_class: self.workload_class.clone(),
            cost: self.cost(),
            killed: None,
            plans: None,
            tasks: None,
            conditions: None,
        }
    }
}

fn precise_millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e3
}

fn timeout_passed(timeout: Duration) -> Error {
    Error::new(ErrorKind::Deadline, format!("the statement timeout of {timeout:?} has passed"))
}

/// A long text is cut between words: half a URL might not be recognized as holding a password.
fn shortened(text: &str) -> String {
    if text.len() <= MAX_TEXT {
        return text.to_owned();
    }
    let end = text.as_bytes()[..MAX_TEXT].iter().rposition(u8::is_ascii_whitespace).unwrap_or(0);
    format!("{} ...", &text[..end])
}

#[cfg(test)]
mod tests {
    use ancho_exec::plan::running::RunningQueries;

    use super::*;

    fn failed(sql: &str) -> QueryInfo {
        let entry = Entry::new("q".into(), &RequestContext::default(), sql);
        entry.end(Some(&Error::invalid(format!("cannot run {sql}"))));
        entry.info(1)
    }

    #[test]
    fn the_cost_is_that_of_all_attempts() {
        let entry = Entry::new("q".into(), &RequestContext::default(), "SELECT 1");
        assert!(entry.cost().is_none());
        entry.add_cpu(Duration::from_millis(7));
        for bytes in [30, 20] {
            let (attempt, profile) = (RunningQueries::default().begin(), Arc::<Profile>::default());
            attempt.set_profile(Arc::clone(&profile));
            entry.set_profile(profile);
            attempt.account().record_memory(bytes);
            attempt.account().add_spill(bytes);
        }
        let cost = entry.info(1).cost.unwrap();
        assert_eq!((cost.peak_memory_bytes, cost.spilled_bytes), (30, 50));
        assert_eq!(cost.cpu_ms.round() as u64, 7);
    }

    #[test]
    fn the_runs_of_one_text_share_its_shape() {
        let sql = Text::new("SELECT a FROM t WHERE k = $1");
        let [first, second] = [sql.clone(), sql].map(|sql| {
            let entry = Entry::new("q".into(), &RequestContext::default(), &sql);
            entry.share_shape(&sql);
            entry.end(None);
            entry
        });
        assert_eq!(first.shape(), "SELECT a FROM t WHERE k = ?");
        assert!(std::ptr::eq(first.shape(), second.shape()));
    }

    #[test]
    fn texts_are_short_and_hold_no_password() {
        assert_eq!(failed("SELECT x").error.as_deref(), Some("cannot run SELECT x"));
        assert_eq!(failed(&format!("SELECT '{}'", "ä".repeat(MAX_TEXT))).sql, "SELECT ...");
        let info = failed("CREATE USER u PASSWORD 'hunter2'");
        assert!(info.sql.starts_with("CREATE USER u") && !format!("{info:?}").contains("hunter2"), "{info:?}");
        assert_eq!((info.state, info.error_code.as_deref()), (State::Failed, Some("invalid")));
    }
}
