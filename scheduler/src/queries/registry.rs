//! The statements of this scheduler: all active ones, and a bounded number of ended ones.
use std::{
    collections::{BTreeMap, VecDeque},
    fmt, mem,
    sync::Arc,
    time::Duration,
};

use ancho_core::{
    error::{Error, ErrorKind},
    usage::StatementTotals,
};
use ancho_exec::plan::{channels::Channels, profile::Profile};
use ancho_frontend::request::RequestContext;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    entry::{Entry, QueryInfo, State, Viewer},
    sessions::{SessionInfo, Sessions},
    shapes::{ShapeRow, Shapes},
};
use crate::admission::CpuMeter;

/// Ended statements that are kept, and the memory for them.
const MAX_RECENT: usize = 1000;
const MAX_RECENT_BYTES: usize = 32 << 20;
/// How often the executors are asked about the statements that have run for at least so long.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a kill waits for its statement to end.
pub(super) const KILL_WAIT: Duration = Duration::from_secs(5);

/// What a client, or another scheduler in its name, wants of the registry.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Ask {
    List,
    Status(String),
    Profile(String),
    Kill(String),
}

impl Ask {
    pub(super) fn id(&self) -> Option<&str> {
        match self {
            Self::List => None,
            Self::Status(id) | Self::Profile(id) | Self::Kill(id) => Some(id),
        }
    }
}

pub(crate) struct Registry {
    scheduler: u64,
    channels: Channels,
    entries: Mutex<Entries>,
    pub(crate) sessions: Sessions,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Registry")
    }
}

/// Asks the executors what a statement's running tasks have used.
struct Meter(Arc<Entry>, Channels);

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Meter")
    }
}

impl CpuMeter for Meter {
    fn read(&self) -> BoxFuture<'_, Duration> {
        Box::pin(async move {
            let profile = self.0.profile();
            Profile::refresh(profile.as_slice(), &self.1).await;
            Duration::from_secs_f64(self.0.cost().unwrap_or_default().cpu_ms / 1e3)
        })
    }
}

#[derive(Default)]
struct Entries {
    /// By number, not by ID: clients choose IDs, and may fetch a ticket twice.
    active: BTreeMap<u64, Arc<Entry>>,
    added: u64,
    /// Oldest first, each with its size.
    recent: VecDeque<(Arc<Entry>, usize)>,
    recent_bytes: usize,
    totals: StatementTotals,
    /// Of those that have left `recent`. Until then their last tasks may still report.
    shapes: Shapes,
}

impl Registry {
    pub(super) fn new(scheduler: u64, channels: Channels) -> Self {
        Self { scheduler, channels, entries: Mutex::default(), sessions: Sessions::default() }
    }

    /// Returns the number to [`retire`](Self::retire) it by.
    pub(crate) fn add(&self, entry: Arc<Entry>) -> u64 {
        let mut entries = self.entries.lock();
        entries.added += 1;
        let number = entries.added;
        entries.active.insert(number, entry);
        number
    }

    pub(crate) fn retire(&self, number: u64) {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.active.remove(&number) else { return };
        entry.add_to(&mut entries.totals);
        let bytes = entry.bytes();
        entries.recent.push_back((entry, bytes));
        entries.recent_bytes += bytes;
        while (entries.recent.len() > MAX_RECENT || entries.recent_bytes > MAX_RECENT_BYTES)
            && let Some((oldest, bytes)) = entries.recent.pop_front()
        {
            entries.recent_bytes -= bytes;
            entries.shapes.add(oldest.shape_row());
            entries.shapes.trim();
        }
    }

    /// The totals of the ended statements that `viewer` may see.
    pub(super) fn shapes(&self, viewer: &Viewer) -> Vec<ShapeRow> {
        let entries = self.entries.lock();
        let mut shapes = entries.shapes.seen_by(viewer);
        let recent: Vec<_> =
            entries.recent.iter().map(|(entry, _)| entry).filter(|entry| viewer.sees(entry)).cloned().collect();
        drop(entries);
        for entry in recent {
            shapes.add(entry.shape_row());
        }
        shapes.into_rows()
    }

    pub(super) fn list_sessions(&self, viewer: &Viewer) -> Vec<SessionInfo> {
        self.sessions.list(viewer, self.scheduler)
    }

    pub(crate) fn meter(&self, entry: &Arc<Entry>) -> Arc<dyn CpuMeter> {
        Arc::new(Meter(Arc::clone(entry), self.channels.clone()))
    }

    /// Keeps the usage of long statements current, since the tasks of one that is stopped or fails report nothing.
    pub(crate) async fn sample_usage(&self) {
        let mut seen = 0;
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let profiles: Vec<_> = {
                let entries = self.entries.lock();
                let old = entries.active.range(..=mem::replace(&mut seen, entries.added));
                old.filter_map(|(_, entry)| entry.running_profile()).collect()
            };
            Profile::refresh(&profiles, &self.channels).await;
        }
    }

    pub(super) fn totals(&self) -> StatementTotals {
        self.entries.lock().totals
    }

    /// Removes a statement that turned out not to run.
    pub(crate) fn forget(&self, number: u64) {
        self.entries.lock().active.remove(&number);
    }

    /// The active statement that a request runs.
    pub(crate) fn of_request(&self, request: &RequestContext) -> Option<Arc<Entry>> {
        // The entry and its request share one allocation of the ID, which tells it from equal IDs.
        let id = request.query_id.as_ref()?;
        self.entries.lock().active.values().rev().find(|entry| Arc::ptr_eq(&entry.id, id)).cloned()
    }

    /// What `viewer` may see, oldest first. For an ID, the active statements that have it, or else the last one that did.
    fn select(&self, viewer: &Viewer, id: Option<&str>) -> Vec<Arc<Entry>> {
        let entries = self.entries.lock();
        let is_wanted = |entry: &&Arc<Entry>| viewer.sees(entry) && id.is_none_or(|id| *entry.id == *id);
        let active: Vec<_> = entries.active.values().filter(is_wanted).cloned().collect();
        let mut recent = entries.recent.iter().map(|(entry, _)| entry).filter(is_wanted).cloned();
        match id {
            None => recent.chain(active).collect(),
            Some(_) if active.is_empty() => recent.next_back().into_iter().collect(),
            Some(_) => active,
        }
    }

    pub(super) async fn answer(&self, viewer: &Viewer, ask: &Ask) -> Vec<QueryInfo> {
        let entries = self.select(viewer, ask.id());
        if matches!(ask, Ask::Kill(_)) {
            return self.kill(viewer, entries).await;
        }
        let profiles: Vec<_> = entries.iter().filter_map(|entry| entry.running_profile()).collect();
        Profile::refresh(&profiles, &self.channels).await;
        let with_plans = matches!(ask, Ask::Profile(_));
        for entry in &entries {
            if let Some(profile) = entry.profile().filter(|_| with_plans && entry.state() == State::Finished) {
                profile.await_summaries().await;
            }
        }
        let info = |entry: &Arc<Entry>| QueryInfo {
            plans: with_plans.then(|| entry.profile().map(|profile| profile.plans()).unwrap_or_default()),
            tasks: with_plans.then(|| entry.profile().map(|profile| profile.tasks()).unwrap_or_default()),
            conditions: with_plans.then(|| entry.conditions()),
            ..entry.info(self.scheduler)
        };
        entries.iter().map(info).collect()
    }

    /// Stops the statements, and waits to see what becomes of them: a write may be past its commit.
    async fn kill(&self, viewer: &Viewer, entries: Vec<Arc<Entry>>) -> Vec<QueryInfo> {
        let reason = Error::new(ErrorKind::Cancelled, format!("the statement was killed by user {}", viewer.name));
        let mut stopped = Vec::new();
        for entry in entries {
            let was_active = entry.state().is_active();
            entry.stop(reason.clone());
            stopped.push((entry, was_active));
        }
        let deadline = tokio::time::Instant::now() + KILL_WAIT;
        let mut answers = Vec::new();
        for (entry, was_active) in stopped {
            let _ = tokio::time::timeout_at(deadline, entry.ended.cancelled()).await;
            let info = entry.info(self.scheduler);
            answers.push(QueryInfo { killed: Some(was_active && info.state == State::Cancelled), ..info });
        }
        answers
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::identity::{Identity, Role};
    use ancho_frontend::request::Principal;

    use super::*;

    fn user(id: &str, role: Role) -> Principal {
        let identity = Identity { name: "ann".into(), role: Some(role), id: id.into(), credential: Default::default() };
        Principal::User(Arc::new(identity))
    }

    fn add(registry: &Registry, id: &str, principal: &Principal) -> (u64, Arc<Entry>) {
        let context = RequestContext { principal: principal.clone(), ..RequestContext::default() };
        let entry = Arc::new(Entry::new(id.into(), &context, "SELECT 1"));
        (registry.add(Arc::clone(&entry)), entry)
    }

    #[tokio::test]
    async fn users_see_and_kill_only_their_own_statements() {
        let registry = Registry::new(1, Channels::default());
        let (owner, namesake, admin) = (user("1", Role::Read), user("2", Role::Write), user("3", Role::Admin));
        let (_, entry) = add(&registry, "q", &owner);
        for (principal, seen) in [(&owner, 1), (&namesake, 0), (&admin, 1)] {
            assert_eq!(registry.answer(&Viewer::of(principal), &Ask::List).await.len(), seen);
        }
        let (kill, viewer) = (Ask::Kill("q".into()), Viewer::of(&admin));
        assert!(registry.answer(&Viewer::of(&namesake), &kill).await.is_empty());
        assert!(entry.stop_reason().is_none());

        // A write that commits all the same was not killed.
        let (answers, ()) = tokio::join!(registry.answer(&viewer, &kill), async {
            assert_eq!(entry.stopped().await.kind, ErrorKind::Cancelled);
            entry.end(None);
            entry.ended.cancel();
        });
        assert_eq!((answers[0].state, answers[0].killed), (State::Finished, Some(false)));
    }

    #[test]
    fn totals_outlast_their_statements_and_are_seen_only_by_their_user_and_admins() {
        let registry = Registry::new(1, Channels::default());
        let (owner, namesake, admin) = (user("1", Role::Read), user("2", Role::Write), user("3", Role::Admin));
        for _ in 0..MAX_RECENT + 5 {
            let (number, entry) = add(&registry, "q", &owner);
            entry.end(None);
            registry.retire(number);
        }
        assert!(registry.shapes(&Viewer::of(&namesake)).is_empty());
        for principal in [&owner, &admin] {
            let rows = registry.shapes(&Viewer::of(principal));
            let rows: Vec<_> = rows.iter().map(|(key, totals)| (key.shape.as_str(), totals.calls)).collect();
            assert_eq!(rows, [("SELECT ?", MAX_RECENT as u64 + 5)]);
        }
    }

    #[test]
    fn only_the_latest_ended_statements_are_kept() {
        let registry = Registry::new(1, Channels::default());
        add(&registry, "active", &Principal::Anonymous);
        for number in 0..MAX_RECENT + 5 {
            registry.retire(add(&registry, &number.to_string(), &Principal::Anonymous).0);
        }
        let kept = registry.select(&Viewer::of(&Principal::Anonymous), None);
        assert_eq!((kept.len(), &*kept[0].id, &*kept[MAX_RECENT].id), (MAX_RECENT + 1, "5", "active"));
    }
}
