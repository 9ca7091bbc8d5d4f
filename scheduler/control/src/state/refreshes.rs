//! The refreshes of datasets: the one that runs, the one that is asked for, and how the latest ones ended.
//!
//! Only facts are stored. [`crate::refresh`] derives from them when the next refresh is due, so every scheduler, and
//! every later leader, arrives at the same time.
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
    release::ClusterVersion,
    spec::DatasetSpec,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    apply::Applied,
    cluster::{Awaited, ClusterState, Table, TableName},
    command::{Command, Outcome},
    positions::PositionUpdate,
};

/// Refreshes that are remembered per dataset.
pub const KEEP_REFRESHES: usize = 20;
/// Longest error message in the history, in bytes.
const MAX_MESSAGE_BYTES: usize = 1000;

/// See the module. Empty at cluster version 1.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Refreshes {
    datasets: BTreeMap<String, Arc<RefreshState>>,
    /// When each scheduler that started lately first reached a majority.
    joined_ms: BTreeMap<u64, u64>,
    /// Of the attempts in each dataset's history that have one. Empty below cluster version 4.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    reports: BTreeMap<String, Arc<BTreeMap<Uuid, RefreshReport>>>,
}

/// How a query was refreshed. It commits with the rows, as the field `report` of the table's source position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefreshReport {
    /// Why the whole query ran; `None` if the refresh was incremental.
    pub reason: Option<String>,
    pub rows_changed: Option<u64>,
    pub rows_read: Option<u64>,
    /// By table, if the query can be refreshed incrementally.
    pub input_versions: Option<BTreeMap<String, u64>>,
}

impl RefreshReport {
    /// Its name in `system.refreshes`.
    #[must_use]
    pub fn mode(&self) -> &'static str {
        if self.reason.is_some() { "full" } else { "incremental" }
    }

    #[must_use]
    pub fn versions_as_json(&self) -> Option<String> {
        serde_json::to_string(self.input_versions.as_ref()?).ok()
    }
}

/// A refresh of a materialized view that commits with a transaction. Times are milliseconds since the epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedRefresh {
    pub id: Uuid,
    pub view: TableId,
    pub started_ms: u64,
    pub ended_ms: u64,
    /// How many the view has afterwards.
    pub rows: u64,
    /// `None` for a full refresh, whose new table has its position already.
    pub change: Option<StagedChange>,
}

/// What commits with the rows of an incremental refresh.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedChange {
    pub position: PositionUpdate,
    /// The view's version after those rows, unless another write came between.
    pub version: u64,
}

/// What is known of the refreshes of one dataset. Times are milliseconds since the epoch.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RefreshState {
    /// The refresh that runs.
    pub run: Option<RefreshRun>,
    /// Why and when one was asked for that has not begun.
    pub requested: Option<(Trigger, u64)>,
    /// When the last successful one ended, even if it found nothing to commit.
    pub succeeded_ms: Option<u64>,
    /// The latest attempt, unless it succeeded or a request came after it.
    pub unfinished: Option<RefreshRecord>,
    /// It appends, and has only the rows of the snapshot that it was bootstrapped from. This ends when an append
    /// succeeds, fails for good or is cancelled.
    pub bootstrapped: bool,
    /// Replaces the declared `refresh_sql`.
    pub refresh_sql: Option<String>,
    /// The time of the oldest change of its stream that is not visible, while the stream is far behind.
    pub behind_since_ms: Option<u64>,
    /// The latest attempts, oldest first.
    pub history: VecDeque<RefreshRecord>,
}

/// Why a refresh runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trigger {
    /// A spec was applied.
    Apply,
    /// A client asked for it, and waits.
    Manual,
    /// Its interval or cron time has come.
    Schedule,
    /// The cluster started.
    Startup,
    /// The dataset is registered, and has no rows yet.
    FirstLoad,
    /// `refresh_sql` was overridden, or the override ended.
    RefreshSql,
    /// The attempt before failed or was interrupted.
    Retry,
}

impl Trigger {
    /// Such an attempt runs on the scheduler of the client that waits for it, and takes the place of any other.
    #[must_use]
    pub fn has_client(self) -> bool {
        matches!(self, Self::Apply | Self::Manual)
    }

    /// Its name in `system.refreshes`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Apply => "apply",
            Self::Manual => "manual",
            Self::Schedule => "schedule",
            Self::Startup => "startup",
            Self::FirstLoad => "first_load",
            Self::RefreshSql => "refresh_sql",
            Self::Retry => "retry",
        }
    }
}

/// One try at refreshing a dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefreshAttempt {
    /// Random. It fences the attempt's commands, and seeds the jitter of the next one.
    pub id: Uuid,
    /// Why.
    pub trigger: Trigger,
    /// 1, or more for a retry.
    pub number: u32,
}

/// An attempt that has begun.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RefreshRun {
    /// Which.
    pub attempt: RefreshAttempt,
    /// When it began.
    pub started_ms: u64,
    /// Grows while the scheduler of its client is alive.
    pub renewals: u64,
    /// When it committed its rows.
    pub committed_ms: Option<u64>,
    /// The definition that it works under. Once another is applied, it must not write its own back.
    definition: String,
}

/// An attempt that has ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RefreshRecord {
    /// Which.
    pub attempt: RefreshAttempt,
    /// When it began.
    pub started_ms: u64,
    /// When it ended.
    pub ended_ms: u64,
    /// How.
    pub end: RefreshEnd,
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefreshEnd {
    /// The dataset is up to date.
    Succeeded {
        /// As `apply` reports it, such as `refreshed` or `appended`.
        action: String,
        /// Rows loaded; not known if its scheduler went away after the commit.
        rows: Option<u64>,
    },
    /// The dataset keeps its rows.
    Failed {
        /// Of the error.
        kind: ErrorKind,
        /// Of the error.
        message: String,
        /// A retry may succeed.
        transient: bool,
    },
    /// By a user.
    Cancelled,
    /// Another refresh or an apply took its place.
    Superseded,
    /// Its scheduler stopped, or lost leadership.
    Interrupted,
}

impl RefreshEnd {
    fn refreshed(rows: Option<u64>) -> Self {
        Self::Succeeded { action: "refreshed".to_owned(), rows }
    }

    /// Its name in `system.refreshes`.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Succeeded { .. } => "succeeded",
            Self::Failed { .. } => "failed",
            Self::Cancelled => "cancelled",
            Self::Superseded => "superseded",
            Self::Interrupted => "interrupted",
        }
    }
}

/// A change of a dataset's [`RefreshState`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefreshStep {
    /// An attempt that has a client supersedes the one that runs; that of an apply also ends an override. Any other is
    /// refused unless `after` is the latest to have ended.
    Begin {
        /// Which.
        attempt: RefreshAttempt,
        /// The latest attempt in the history when this one was found due.
        after: Option<Uuid>,
    },
    /// An attempt that has a client goes on.
    Renew {
        /// Which.
        id: Uuid,
    },
    /// Ends an attempt, if it still runs.
    End {
        /// Which.
        id: Uuid,
        /// How.
        end: RefreshEnd,
    },
    /// Ends the attempt that runs, and drops a pending request or retry.
    Cancel,
    /// Overrides `refresh_sql`, and asks for a refresh.
    Override {
        /// Checked by the proposer.
        refresh_sql: String,
    },
    /// Its change stream has fallen behind, or has caught up.
    Behind {
        /// As the leader measures it.
        since_ms: Option<u64>,
    },
    /// A spec was applied.
    Applied {
        /// That of its attempt if it began one, else random.
        id: Uuid,
        /// How long that took.
        took_ms: u64,
        /// How its load ended; `None` if there was nothing to load.
        end: Option<RefreshEnd>,
    },
}

impl Refreshes {
    pub(super) fn is_empty(&self) -> bool {
        self.datasets.is_empty() && self.joined_ms.is_empty()
    }

    pub(super) fn forget(&mut self, dataset: &str) {
        self.datasets.remove(dataset);
        self.reports.remove(dataset);
    }

    fn of(&mut self, dataset: &str) -> &mut RefreshState {
        Arc::make_mut(self.datasets.entry(dataset.to_owned()).or_default())
    }
}

impl RefreshState {
    /// The ID of the latest attempt that ended.
    #[must_use]
    pub fn latest(&self) -> Option<Uuid> {
        self.history.back().map(|record| record.attempt.id)
    }

    fn request(&mut self, trigger: Trigger, now_ms: u64) {
        (self.requested, self.unfinished) = (Some((trigger, now_ms)), None);
    }

    /// The stored rows may be those of the override, so they are loaded again.
    fn end_override(&mut self, now_ms: u64) {
        if self.refresh_sql.take().is_some() {
            self.end_run(RefreshEnd::Superseded, now_ms);
            self.request(Trigger::RefreshSql, now_ms);
        }
    }

    /// The commit decides: an attempt that made one has succeeded, whatever became of its scheduler.
    fn end_run(&mut self, end: RefreshEnd, now_ms: u64) {
        let Some(RefreshRun { attempt, started_ms, committed_ms, .. }) = self.run.take() else { return };
        let is_certain = match &end {
            RefreshEnd::Succeeded { .. } => true,
            RefreshEnd::Failed { kind, .. } => *kind != ErrorKind::Unknown,
            RefreshEnd::Cancelled | RefreshEnd::Superseded | RefreshEnd::Interrupted => false,
        };
        let (end, ended_ms) = match committed_ms.filter(|_| !is_certain) {
            Some(at_ms) => (RefreshEnd::refreshed(None), at_ms),
            None => (end, now_ms),
        };
        self.record(RefreshRecord { attempt, started_ms, ended_ms, end });
    }

    fn record(&mut self, mut record: RefreshRecord) {
        if let RefreshEnd::Failed { message, .. } = &mut record.end {
            message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        }
        // The snapshot may be all that is left of the source.
        self.bootstrapped &= !matches!(record.end, RefreshEnd::Failed { transient: false, .. });
        match record.end {
            RefreshEnd::Succeeded { .. } => {
                (self.succeeded_ms, self.unfinished, self.bootstrapped) = (Some(record.ended_ms), None, false);
            }
            RefreshEnd::Superseded => {}
            // The spec was refused, so the schedule of the stored one goes on.
            RefreshEnd::Failed { transient: false, .. } if record.attempt.trigger == Trigger::Apply => {}
            _ => self.unfinished = Some(record.clone()),
        }
        if self.history.len() >= KEEP_REFRESHES {
            self.history.pop_front();
        }
        self.history.push_back(record);
    }
}

impl Awaited {
    /// It waits for a remote source to answer, not for a snapshot to be published.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        DatasetSpec::from_definition(&self.definition).is_ok_and(|spec| spec.source.remote().is_some())
    }
}

impl ClusterState {
    /// What is known of a dataset's refreshes.
    #[must_use]
    pub fn refresh_state(&self, dataset: &str) -> Option<&RefreshState> {
        self.refreshes.datasets.get(dataset).map(Arc::as_ref)
    }

    /// The same for all datasets, by name.
    pub fn refresh_states(&self) -> impl Iterator<Item = (&str, &RefreshState)> {
        self.refreshes.datasets.iter().map(|(name, state)| (name.as_str(), state.as_ref()))
    }

    /// Whether a table has only the rows of a snapshot, which are not served until its first append.
    #[must_use]
    pub fn awaits_first_append(&self, table: &Table) -> bool {
        table.dataset.as_ref().is_some_and(|dataset| dataset.served.is_some() && dataset.refresh_mode == "append")
            && self
                .dataset_key(&table.name)
                .and_then(|key| self.refresh_state(&key))
                .is_some_and(|state| state.bootstrapped)
    }

    /// The `refresh_sql` that was set at run time. A blank one removes the declared one.
    #[must_use]
    pub fn refresh_sql_override(&self, name: &str) -> Option<&str> {
        self.refresh_state(name)?.refresh_sql.as_deref()
    }

    /// The declared spec of a dataset, with the `refresh_sql` that was set at run time.
    ///
    /// # Errors
    /// `Invalid` for a table that is no dataset; `Internal` for a definition of a later release.
    pub fn effective_spec(&self, table: &Table) -> Result<DatasetSpec> {
        let dataset = table.dataset.as_ref().ok_or_else(|| Error::invalid(format!("{} is no dataset", table.name)))?;
        let spec = dataset.spec()?;
        match self.refresh_sql_override(&table.name.to_string()) {
            Some(sql) => spec.with_refresh_sql(sql),
            None => Ok(spec),
        }
    }

    /// The definition of a dataset. That of an awaited one holds until its table is loaded.
    #[must_use]
    pub fn definition_of(&self, dataset: &str) -> Option<&str> {
        let name = TableName::of_dataset(dataset);
        let table = self.table(&name).filter(|_| self.dataset_key(&name).as_deref() == Some(dataset));
        match self.awaited.get(dataset).filter(|_| table.is_none_or(|table| table.load.is_some())) {
            Some(awaited) => Some(awaited.definition.as_str()),
            None => table?.dataset.as_ref().map(|dataset| dataset.definition.as_str()),
        }
    }

    /// Whether an attempt may still change its dataset.
    #[must_use]
    pub fn is_refreshing(&self, dataset: &str, id: Uuid) -> bool {
        let run = self.refresh_state(dataset).and_then(|state| state.run.as_ref());
        run.is_some_and(|run| run.attempt.id == id && self.definition_of(dataset) == Some(run.definition.as_str()))
    }

    /// Whether an attempt has ended by itself, and successfully.
    #[must_use]
    pub fn has_refreshed(&self, dataset: &str, id: Uuid) -> bool {
        let is_it = |record: &RefreshRecord| {
            record.attempt.id == id && matches!(record.end, RefreshEnd::Succeeded { rows: Some(_), .. })
        };
        self.refresh_state(dataset).is_some_and(|state| state.history.iter().any(is_it))
    }

    /// How an attempt in the history refreshed a query.
    #[must_use]
    pub fn refresh_report(&self, dataset: &str, attempt: Uuid) -> Option<&RefreshReport> {
        self.refreshes.reports.get(dataset)?.get(&attempt)
    }

    pub(super) fn step_refresh(&mut self, dataset: &str, step: RefreshStep, now_ms: u64) -> Applied {
        let before = self.refresh_state(dataset).and_then(RefreshState::latest);
        let outcome = self.take_refresh_step(dataset, step, now_ms)?;
        if self.cluster_version() >= ClusterVersion::V4 {
            self.keep_report(dataset, before);
        }
        Ok(outcome)
    }

    /// Gives the report of the last commit to the latest attempt, if that came after `before` and succeeded.
    fn keep_report(&mut self, dataset: &str, before: Option<Uuid>) -> Option<()> {
        let known = Arc::clone(self.refreshes.datasets.get(dataset)?);
        let is_new =
            |last: &&RefreshRecord| Some(last.attempt.id) != before && matches!(last.end, RefreshEnd::Succeeded { .. });
        let id = known.history.back().filter(is_new)?.attempt.id;
        let mut report = self.last_report(self.table(&TableName::of_dataset(dataset))?.id)?;
        if let Some(reason) = &mut report.reason {
            reason.truncate(reason.floor_char_boundary(MAX_MESSAGE_BYTES));
        }
        let reports = Arc::make_mut(self.refreshes.reports.entry(dataset.to_owned()).or_default());
        reports.retain(|id, _| known.history.iter().any(|record| record.attempt.id == *id));
        reports.insert(id, report);
        Some(())
    }

    fn last_report(&self, table: TableId) -> Option<RefreshReport> {
        #[derive(Deserialize)]
        struct Position {
            report: RefreshReport,
        }
        serde_json::from_str::<Position>(self.position(table)?).ok().map(|position| position.report)
    }

    /// Moves the view's position, and adds the refresh to its history. The rows of the transaction come first.
    pub(super) fn finish_staged_refresh(&mut self, refresh: StagedRefresh, now_ms: u64) -> Result<()> {
        let StagedRefresh { id, view, started_ms, ended_ms, rows, change } = refresh;
        let (table, ended_ms) = (self.existing_table(view)?, ended_ms.max(now_ms));
        let (name, current) = (table.name.clone(), table.version);
        if let Some(StagedChange { position, version }) = change {
            if current > version || self.position(view) != position.expected.as_deref() {
                return Err(Error::conflict(format!("materialized view {name} was refreshed meanwhile")));
            }
            self.set_positions(vec![position])?;
            if let Some(dataset) = self.tables.get_mut(&view).and_then(|table| Arc::make_mut(table).dataset.as_mut()) {
                (dataset.loaded_version, dataset.refreshed_at_ms) = (current, Some(ended_ms));
            }
        }
        let Some(dataset) = self.dataset_key(&name) else { return Ok(()) };
        let (attempt, state) =
            (RefreshAttempt { id, trigger: Trigger::Manual, number: 1 }, self.refreshes.of(&dataset));
        let before = state.latest();
        state.record(RefreshRecord { attempt, started_ms, ended_ms, end: RefreshEnd::refreshed(Some(rows)) });
        self.keep_report(&dataset, before);
        self.note_trouble(&name, None).map(drop)
    }

    fn take_refresh_step(&mut self, dataset: &str, step: RefreshStep, now_ms: u64) -> Applied {
        let Some(definition) = self.definition_of(dataset).map(str::to_owned) else {
            return Err(Error::not_found(format!("dataset {dataset} does not exist")));
        };
        match step {
            RefreshStep::Begin { attempt, after } => {
                let is_next = self.refresh_state(dataset).is_none_or(|s| s.run.is_none() && s.latest() == after);
                if !attempt.trigger.has_client() && !is_next {
                    return Err(Error::conflict(format!("another refresh of dataset {dataset} came first")));
                }
                let state = self.refreshes.of(dataset);
                state.end_run(RefreshEnd::Superseded, now_ms);
                match attempt.trigger {
                    Trigger::Apply => state.end_override(now_ms),
                    _ => state.requested = None,
                }
                state.run =
                    Some(RefreshRun { attempt, started_ms: now_ms, renewals: 0, committed_ms: None, definition });
            }
            RefreshStep::Renew { id } => {
                if let Some(run) = self.refreshes.of(dataset).run.as_mut().filter(|run| run.attempt.id == id) {
                    run.renewals += 1;
                }
            }
            RefreshStep::End { id, end } => return self.end_refresh(dataset, id, end, now_ms),
            RefreshStep::Cancel => {
                let state = self.refreshes.of(dataset);
                state.end_run(RefreshEnd::Cancelled, now_ms);
                (state.requested, state.bootstrapped) = (None, false);
                if let Some(unfinished) = &mut state.unfinished {
                    unfinished.end = RefreshEnd::Cancelled;
                }
            }
            RefreshStep::Override { refresh_sql } => {
                let state = self.refreshes.of(dataset);
                state.end_run(RefreshEnd::Superseded, now_ms);
                state.refresh_sql = Some(refresh_sql);
                state.request(Trigger::RefreshSql, now_ms);
            }
            RefreshStep::Behind { since_ms } => self.refreshes.of(dataset).behind_since_ms = since_ms,
            RefreshStep::Applied { id, took_ms, end } => {
                let state = self.refreshes.of(dataset);
                state.run.take_if(|run| run.attempt.id == id);
                if let Some(end) = end {
                    let attempt = RefreshAttempt { id, trigger: Trigger::Apply, number: 1 };
                    let started_ms = now_ms.saturating_sub(took_ms);
                    state.record(RefreshRecord { attempt, started_ms, ended_ms: now_ms, end });
                } else if state.unfinished.as_ref().is_some_and(|last| last.attempt.trigger == Trigger::Apply) {
                    state.unfinished = None;
                } else if state.unfinished.as_ref().is_some_and(|last| last.end != RefreshEnd::Cancelled) {
                    state.request(Trigger::Retry, now_ms);
                }
            }
        }
        Ok(Outcome::Done)
    }

    fn end_refresh(&mut self, dataset: &str, id: Uuid, end: RefreshEnd, now_ms: u64) -> Applied {
        let state = self.refreshes.of(dataset);
        if state.run.as_ref().is_none_or(|run| run.attempt.id != id) {
            return Ok(Outcome::Done);
        }
        state.end_run(end, now_ms);
        let trouble = match state.history.back().map(|record| &record.end) {
            Some(RefreshEnd::Succeeded { .. }) => None,
            Some(RefreshEnd::Failed { kind, message, .. }) if *kind != ErrorKind::Conflict => Some(message.clone()),
            _ => return Ok(Outcome::Done),
        };
        self.note_trouble(&TableName::of_dataset(dataset), trouble)
    }

    /// Applies a command of an attempt, unless that was cancelled or superseded.
    pub(super) fn in_refresh(&mut self, dataset: &str, id: Uuid, command: Command, now_ms: u64) -> Applied {
        if !self.is_refreshing(dataset, id) {
            return Err(Error::new(ErrorKind::Cancelled, format!("the refresh of dataset {dataset} was cancelled")));
        }
        let loads = matches!(command, Command::CommitWrite { refreshed: Some(_), .. });
        let moved = match &command {
            Command::WithPositions { positions, .. } => positions.first().map(|update| update.table),
            _ => None,
        };
        let outcome = self.execute(command, now_ms)?;
        let is_committed = matches!(outcome, Outcome::Committed { .. });
        let definition = self.definition_of(dataset).unwrap_or_default().to_owned();
        if let Some(run) = &mut self.refreshes.of(dataset).run {
            run.definition = definition;
            if loads && is_committed {
                run.committed_ms = Some(now_ms);
            }
        }
        // Nothing follows the commit of an incremental refresh, so its end needs no entry of its own.
        if let Some(rows) = moved.filter(|_| is_committed).and_then(|view| self.rows_after_incremental(view)) {
            self.step_refresh(dataset, RefreshStep::End { id, end: RefreshEnd::refreshed(Some(rows)) }, now_ms)?;
        }
        Ok(outcome)
    }

    /// The rows of a view whose last refresh was incremental.
    fn rows_after_incremental(&self, view: TableId) -> Option<u64> {
        let table = self.tables.get(&view)?;
        let is_incremental =
            self.cluster_version() >= ClusterVersion::V4 && self.last_report(table.id)?.reason.is_none();
        is_incremental.then(|| table.rows())
    }

    /// The cluster has started up when a majority of its schedulers were starting at the same time, so that it could
    /// not serve. Neither a change of leader nor a rolling restart meets that.
    pub(super) fn scheduler_started(
        &mut self,
        (node, uptime_ms): (u64, u64),
        voters: usize,
        refresh: &[String],
        now_ms: u64,
    ) -> Applied {
        let joined = &mut self.refreshes.joined_ms;
        joined.retain(|_, at_ms| *at_ms >= now_ms.saturating_sub(uptime_ms));
        joined.insert(node, now_ms);
        if joined.len() <= voters / 2 {
            return Ok(Outcome::Done);
        }
        joined.clear();
        for state in self.refreshes.datasets.values_mut() {
            Arc::make_mut(state).end_override(now_ms);
        }
        for dataset in refresh {
            if self.definition_of(dataset).is_some() {
                self.refreshes.of(dataset).request(Trigger::Startup, now_ms);
            }
        }
        Ok(Outcome::Done)
    }

    /// Notes that a dataset that appends got its first rows from a snapshot.
    pub(super) fn note_bootstrap(&mut self, name: &TableName) {
        if self.cluster_version() >= ClusterVersion::V2
            && let Some(key) = self.dataset_key(name)
        {
            self.refreshes.of(&key).bootstrapped = true;
        }
    }
}
