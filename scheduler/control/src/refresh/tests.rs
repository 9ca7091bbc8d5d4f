//! Due times, retries and fencing, on a state with a clock that the test sets.
use ancho_core::{
    error::ErrorKind,
    ids::{RequestId, TableId, WriteId},
};
use uuid::Uuid;

use super::*;
use crate::state::{
    Command, Dataset, KEEP_REFRESHES, NewTable, RefreshAttempt, RefreshStep, Request, TableName,
    testing::{Cluster, dataset, new_table},
};

/// A cluster with the dataset `t`.
struct Clocked {
    cluster: Cluster,
    table: TableId,
    policy: Policy,
    attempts: u128,
}

impl Clocked {
    /// The dataset was loaded at time 0.
    fn new(policy: Policy) -> Self {
        Self::with(policy, Some(0))
    }

    fn with(policy: Policy, refreshed_at_ms: Option<u64>) -> Self {
        let mut cluster = Cluster::with_executors(&["a"]);
        let dataset = Some(Dataset { refreshed_at_ms, ..dataset("d") });
        let table = cluster.create(NewTable { dataset, ..new_table("t", 1, &["a"]) });
        Self { cluster, table, policy, attempts: 0 }
    }

    fn apply(&mut self, now_ms: u64, command: Command) -> Result<(), ErrorKind> {
        let response = self.cluster.0.apply(Request { id: RequestId::new(), now_ms, command });
        response.outcome.map(drop).map_err(|refusal| refusal.kind)
    }

    fn step(&mut self, now_ms: u64, step: RefreshStep) {
        self.apply(now_ms, Command::Refresh { dataset: "t".into(), step }).unwrap();
    }

    fn next(&self) -> Option<(u64, u64, Trigger)> {
        datasets(&self.cluster.0)[0].next(&self.policy, 0).map(|next| (next.due_ms, next.start_ms, next.trigger))
    }

    fn begin(&mut self, now_ms: u64, trigger: Trigger, number: u32) -> Uuid {
        self.attempts += 1;
        let attempt = RefreshAttempt { id: Uuid::from_u128(self.attempts << 64), trigger, number };
        let after = self.cluster.0.refresh_state("t").and_then(RefreshState::latest);
        self.step(now_ms, RefreshStep::Begin { attempt, after });
        attempt.id
    }

    /// Runs the next attempt, which takes no time, and returns when that was.
    fn run(&mut self, end: RefreshEnd) -> u64 {
        let next = datasets(&self.cluster.0)[0].next(&self.policy, 0).unwrap();
        let id = self.begin(next.start_ms, next.trigger, next.number);
        self.step(next.start_ms, RefreshStep::End { id, end });
        next.start_ms
    }

    fn commit(&mut self, now_ms: u64, id: Uuid) -> Result<(), ErrorKind> {
        let command = Box::new(Command::CommitWrite {
            table: self.table,
            write_id: WriteId::new(),
            overwrite: true,
            parts: vec![self.cluster.part(self.table, 0, 3)],
            refreshed: Some(dataset("d")),
            based_on: None,
            request: None,
            schema_version: 0,
        });
        self.apply(now_ms, Command::InRefresh { dataset: "t".into(), id, command })
    }

    fn started(&mut self, node: u64, from_ms: u64, now_ms: u64) {
        let command =
            Command::SchedulerStarted { node, uptime_ms: now_ms - from_ms, voters: 3, refresh: vec!["t".into()] };
        self.apply(now_ms, command).unwrap();
    }
}

fn every(interval_ms: u64) -> Policy {
    Policy { interval_ms: Some(interval_ms), ..Policy::default() }
}

fn succeeded() -> RefreshEnd {
    RefreshEnd::Succeeded { action: "appended".into(), rows: Some(0) }
}

fn failed(transient: bool) -> RefreshEnd {
    RefreshEnd::Failed { kind: ErrorKind::Unavailable, message: "no answer".into(), transient }
}

#[test]
fn a_refresh_that_commits_nothing_counts_and_the_history_is_bounded() {
    let mut t = Clocked::new(every(10_000));
    for round in 1..=30 {
        assert_eq!(t.run(succeeded()), round * 10_000);
    }
    assert_eq!(t.cluster.0.refresh_state("t").unwrap().history.len(), KEEP_REFRESHES);
    assert_eq!(Clocked::new(Policy::default()).next(), None);
    t.apply(0, Command::DropTable { name: TableName::public("t"), if_exists: false }).unwrap();
    assert!(t.cluster.0.refresh_state("t").is_none());
}

#[test]
fn cron_times_are_utc_and_jitter_stays_within_its_bounds() {
    let hourly = Policy { cron: "30 * * * *".parse().ok(), jitter_ms: 500, ..Policy::default() };
    assert_eq!(hourly.after(0, u32::MAX), Some((1_800_000, 1_800_500)));
    assert_eq!(hourly.after(1_800_250, 0), Some((5_400_000, 5_400_000)));
    let start = |jitter_ms, random| Policy { jitter_ms, ..every(1000) }.after(0, random).unwrap().1;
    assert_eq!([start(100, 0), start(100, u32::MAX), start(5000, 0), start(5000, u32::MAX)], [900, 1100, 1, 2000]);
}

#[test]
fn transient_failures_back_off_and_keep_the_due_time() {
    let mut t = Clocked::new(every(10_000_000));
    let mut before = t.run(failed(true));
    for seconds in [1, 1, 2, 3, 5, 8, 13, 21, 34, 55, 89, 144, 233, 300, 300] {
        assert_eq!(t.next(), Some((10_000_000, before + seconds * 1000, Trigger::Retry)));
        before = t.run(failed(true));
    }
    assert_eq!(t.cluster.0.troubles["t"], "no answer");
    let at = t.run(succeeded());
    assert_eq!(t.next(), Some((at + 10_000_000, at + 10_000_000, Trigger::Schedule)));
    assert!(t.cluster.0.troubles.is_empty());
}

#[test]
fn permanent_failures_and_exhausted_retries_wait_for_the_schedule_or_an_apply() {
    let mut t = Clocked::new(Policy { max_retries: Some(2), ..every(60_000) });
    let starts = [true, true, true, true, false].map(|transient| t.run(failed(transient)));
    assert_eq!(starts, [60_000, 61_000, 62_000, 122_000, 123_000]);
    assert_eq!(t.next(), Some((60_000, 183_000, Trigger::Schedule)));
    t.step(130_000, RefreshStep::Applied { id: Uuid::nil(), took_ms: 0, end: None });
    assert!(t.next().is_some_and(|(_, start_ms, _)| start_ms <= 130_000));
}

#[test]
fn a_new_leader_repeats_a_refresh_only_if_it_did_not_commit() {
    let mut t = Clocked::new(Policy { max_retries: Some(0), ..every(10_000) });
    let id = t.begin(10_000, Trigger::Schedule, 1);
    t.step(12_000, RefreshStep::End { id, end: RefreshEnd::Interrupted });
    assert_eq!(t.commit(12_001, id), Err(ErrorKind::Cancelled));
    assert_eq!(t.next(), Some((10_000, 12_000, Trigger::Retry)));

    let id = t.begin(12_000, Trigger::Retry, 2);
    t.commit(13_000, id).unwrap();
    t.step(15_000, RefreshStep::End { id, end: RefreshEnd::Interrupted });
    assert_eq!(t.next(), Some((23_000, 23_000, Trigger::Schedule)));
}

#[test]
fn a_request_a_cancel_and_a_new_definition_fence_the_running_refresh() {
    let mut t = Clocked::new(every(10_000));
    let first = t.begin(10_000, Trigger::Schedule, 1);
    let second = t.begin(10_001, Trigger::Manual, 1);
    assert_eq!(t.commit(10_002, first), Err(ErrorKind::Cancelled));
    t.step(11_000, RefreshStep::Cancel);
    assert_eq!(t.commit(11_001, second), Err(ErrorKind::Cancelled));
    assert_eq!(t.next(), Some((10_000, 21_000, Trigger::Schedule)));

    let third = t.begin(21_000, Trigger::Schedule, 1);
    let (table, definition) = (t.table, Some("other".to_owned()));
    let params = t.cluster.0.tables[&table].params.clone();
    t.apply(21_001, Command::SetParams { table, schema_version: 0, params, definition }).unwrap();
    assert_eq!(t.commit(21_002, third), Err(ErrorKind::Cancelled));
    assert_eq!(t.cluster.0.tables[&table].rows(), 0);
}

#[test]
fn only_a_majority_that_starts_together_is_a_start_up() {
    let mut t = Clocked::new(Policy::default());
    t.step(1, RefreshStep::Override { refresh_sql: "SELECT * FROM t".into() });
    assert_eq!(t.run(succeeded()), 1);
    for node in 1..=3 {
        t.started(node, node * 1000, node * 1000 + 500);
    }
    assert_eq!((t.next(), t.cluster.0.refresh_sql_override("t")), (None, Some("SELECT * FROM t")));
    t.started(1, 10_000, 12_000);
    t.started(2, 11_000, 12_100);
    assert_eq!((t.next(), t.cluster.0.refresh_sql_override("t")), (Some((12_100, 12_100, Trigger::Startup)), None));
    t.run(succeeded());
    t.started(3, 11_000, 12_200);
    assert_eq!(t.next(), None);
}

#[test]
fn a_first_load_in_the_background_waits_for_its_jitter() {
    let mut t = Clocked::with(Policy { loads_in_background: true, jitter_ms: 800, ..Policy::default() }, None);
    t.step(100, RefreshStep::Applied { id: Uuid::max(), took_ms: 0, end: Some(succeeded()) });
    assert_eq!(t.next(), Some((900, 900, Trigger::FirstLoad)));
    let id = t.begin(900, Trigger::FirstLoad, 1);
    t.commit(1000, id).unwrap();
    assert_eq!(t.next(), None);
}

#[test]
fn a_retry_and_a_request_are_pending_until_a_cancel() {
    let mut t = Clocked::new(every(10_000));
    let is_pending = |t: &Clocked| datasets(&t.cluster.0)[0].is_pending(&t.policy, 0);
    assert!(!is_pending(&t));
    t.run(failed(true));
    assert!(is_pending(&t));
    t.step(10_500, RefreshStep::Cancel);
    assert!(!is_pending(&t));
    t.step(11_000, RefreshStep::Override { refresh_sql: "SELECT * FROM t".into() });
    assert!(is_pending(&t));
    t.step(11_001, RefreshStep::Cancel);
    assert!(!is_pending(&t));
}

#[test]
fn the_leader_runs_the_first_append_that_an_apply_left_undone() {
    let mut t = Clocked::new(Policy { is_refreshed: true, ..Policy::default() });
    let after_bootstrap = |t: &Clocked| {
        let state = RefreshState { bootstrapped: true, ..t.cluster.0.refresh_state("t").cloned().unwrap_or_default() };
        let dataset = Declared { refreshes: Some(&state), ..datasets(&t.cluster.0)[0] };
        dataset.next(&t.policy, 0).map(|next| (next.start_ms, next.trigger))
    };
    assert_eq!(after_bootstrap(&t), Some((FIRST_APPEND_GRACE_MS, Trigger::FirstLoad)));
    let id = t.begin(10, Trigger::Apply, 1);
    t.step(20, RefreshStep::End { id, end: RefreshEnd::Cancelled });
    assert_eq!((after_bootstrap(&t), t.next()), (Some((20, Trigger::Retry)), None));
}
