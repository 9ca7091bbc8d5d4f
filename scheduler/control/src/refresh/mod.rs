//! When each dataset is refreshed next, as a pure function of the cluster state and the time.
//!
//! Jitter comes from the random ID of the latest attempt, so all schedulers compute the same time.
mod policy;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use policy::Policy;

use crate::state::{ClusterState, RefreshEnd, RefreshRecord, RefreshState, Table, Trigger, is_internal_schema};

/// The first pause after a failure, in milliseconds. Later ones follow the Fibonacci sequence.
const FIRST_BACKOFF_MS: u64 = 1000;
/// The longest one.
const MAX_BACKOFF_MS: u64 = 300_000;
/// How long the apply that bootstrapped a dataset has to claim its first append, before the leader runs that.
const FIRST_APPEND_GRACE_MS: u64 = 5000;

/// A dataset as the refresh scheduler sees it.
#[derive(Debug, Clone, Copy)]
pub struct Declared<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its definition.
    pub definition: &'a str,
    /// Its table, once that can be read.
    pub table: Option<&'a Table>,
    /// Somebody is loading a new table for it.
    pub is_loading: bool,
    /// Its refreshes.
    pub refreshes: Option<&'a RefreshState>,
}

/// The next refresh of a dataset. Times are milliseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Next {
    /// When it is or was due. This stays until a refresh succeeds.
    pub due_ms: u64,
    /// When the next attempt starts.
    pub start_ms: u64,
    /// Why.
    pub trigger: Trigger,
    /// The number of that attempt.
    pub number: u32,
}

/// All datasets, by name, including those that have no table yet.
#[must_use]
pub fn datasets(state: &ClusterState) -> Vec<Declared<'_>> {
    let declared = |name, definition| Declared {
        name,
        definition,
        table: None,
        is_loading: false,
        refreshes: state.refresh_state(name),
    };
    let mut all = BTreeMap::new();
    for (name, awaited) in &state.awaited {
        all.insert(name.as_str(), declared(name.as_str(), awaited.definition.as_str()));
    }
    for table in state.tables.values().filter(|table| !is_internal_schema(&table.name.schema)) {
        let Some(dataset) = &table.dataset else { continue };
        let name = if table.name.schema == "public" { table.name.table.as_str() } else { name_in(&dataset.definition) };
        let found = all.entry(name).or_insert_with(|| declared(name, dataset.definition.as_str()));
        if table.load.is_some() {
            found.is_loading = true;
        } else {
            (found.definition, found.table) = (dataset.definition.as_str(), Some(table.as_ref()));
        }
    }
    all.into_values().collect()
}

/// The name with its schema, which only the definition has in one piece. It comes first there, and needs no escapes.
fn name_in(definition: &str) -> &str {
    definition.split('"').nth(3).unwrap_or_default()
}

impl Declared<'_> {
    /// When its last successful refresh ended; `None` while it lacks the rows of one.
    #[must_use]
    pub fn last_refresh_ms(&self) -> Option<u64> {
        let committed = self.table?.dataset.as_ref()?.refreshed_at_ms?;
        Some(committed.max(self.refreshes.and_then(|state| state.succeeded_ms).unwrap_or(0)))
    }

    /// Whether an attempt runs.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.refreshes.is_some_and(|state| state.run.is_some())
    }

    /// Whether a refresh waits that a cancel would drop: a retry, a request, or the first append after a bootstrap.
    #[must_use]
    pub fn is_pending(&self, policy: &Policy, now_ms: u64) -> bool {
        let retries = || self.next(policy, now_ms).is_some_and(|next| next.trigger == Trigger::Retry);
        let is_requested = self.refreshes.is_some_and(|state| state.requested.is_some());
        !self.is_running() && (is_requested || self.awaits_first_append(policy) || retries())
    }

    fn awaits_first_append(&self, policy: &Policy) -> bool {
        policy.is_refreshed && self.refreshes.is_some_and(|state| state.bootstrapped)
    }

    /// Its next refresh, if any is to come without being asked for.
    #[must_use]
    pub fn next(&self, policy: &Policy, now_ms: u64) -> Option<Next> {
        // The leader asks a topic itself whether its table can be made, without an entry for each try.
        if policy.is_mirror || (policy.is_topic && self.table.is_none()) {
            return None;
        }
        let latest = self.refreshes.and_then(|state| state.history.back());
        let random = latest.map_or(0, |record| record.attempt.id.as_u64_pair().1 as u32);
        let due = self.due(policy, latest.map_or(now_ms, |record| record.ended_ms), random, now_ms);
        let unrequested = self.refreshes.filter(|state| state.requested.is_none());
        let Some(unfinished) = unrequested.and_then(|state| state.unfinished.as_ref()) else { return due };

        let scheduled = policy.after(unfinished.ended_ms, random).map(|(_, start_ms)| start_ms);
        let (start_ms, trigger, number) = match self.retry_at(policy, unfinished) {
            // Backoff never makes a dataset wait longer than its schedule does.
            Some(at) => (at.min(scheduled.unwrap_or(at)), Trigger::Retry, unfinished.attempt.number.saturating_add(1)),
            None => (scheduled?, Trigger::Schedule, 1),
        };
        Some(Next { due_ms: due.map_or(start_ms, |due| due.due_ms.min(start_ms)), start_ms, trigger, number })
    }

    /// The next refresh if nothing had failed. `since_ms` is when the latest attempt or apply ended.
    fn due(&self, policy: &Policy, since_ms: u64, random: u32, now_ms: u64) -> Option<Next> {
        let at = |trigger, start_ms| Next { due_ms: start_ms, start_ms, trigger, number: 1 };
        let delayed = |trigger, from_ms: u64| at(trigger, from_ms.saturating_add(policy.delay(random)));
        if self.table.is_none() {
            return Some(at(Trigger::Retry, since_ms));
        }
        let requested = self.refreshes.and_then(|state| state.requested).map(|(trigger, at_ms)| match trigger {
            Trigger::Startup => delayed(trigger, at_ms),
            _ => at(trigger, at_ms),
        });
        let own = match self.last_refresh_ms() {
            Some(last_ms) => policy.after(last_ms, random).map(|(nominal_ms, start_ms)| Next {
                due_ms: if now_ms < nominal_ms { nominal_ms } else { start_ms },
                ..at(Trigger::Schedule, start_ms)
            }),
            None if policy.loads_in_background => Some(delayed(Trigger::FirstLoad, since_ms)),
            // It lost rows, or was restored from the executors' disks.
            None => policy.is_scheduled().then(|| at(Trigger::Schedule, since_ms)),
        };
        let first_append = self
            .awaits_first_append(policy)
            .then(|| at(Trigger::FirstLoad, self.last_refresh_ms().unwrap_or(0).saturating_add(FIRST_APPEND_GRACE_MS)));
        requested.into_iter().chain(own).chain(first_append).min_by_key(|next| next.start_ms)
    }

    fn retry_at(&self, policy: &Policy, last: &RefreshRecord) -> Option<u64> {
        let number = last.attempt.number;
        // A dataset that has never reached its source is retried without a limit.
        let may_retry = self.table.is_none() || policy.max_retries.is_none_or(|max| number <= max);
        let pause = match last.end {
            RefreshEnd::Interrupted if number == 1 => 0,
            RefreshEnd::Interrupted => backoff_ms(number),
            // Its client went away. A cancel on request would have ended the wait.
            RefreshEnd::Cancelled if self.awaits_first_append(policy) => 0,
            RefreshEnd::Failed { transient: true, .. } if may_retry => backoff_ms(number),
            _ => return None,
        };
        Some(last.ended_ms.saturating_add(pause))
    }
}

/// The pause after so many failures in a row.
fn backoff_ms(failures: u32) -> u64 {
    let (mut pause, mut next) = (FIRST_BACKOFF_MS, FIRST_BACKOFF_MS);
    for _ in 1..failures {
        if pause >= MAX_BACKOFF_MS {
            break;
        }
        (pause, next) = (next, pause + next);
    }
    pause.min(MAX_BACKOFF_MS)
}
