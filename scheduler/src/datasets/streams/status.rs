//! The lag of change streams. Only a stream's scheduler can measure it, so it reports to the others through the state.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::{
    raft::submit::propose,
    state::{
        ClusterState, Command, Table,
        streams::{REPORT_EVERY_MS, REPORTED_LAG_MS, StreamChange, StreamStatus},
    },
};
use ancho_core::{clock::now_ms, duty::Wakeups};

use super::{checkpoint::Checkpoint, definitions::Definitions, metrics};
use crate::context::StatementContext;

const UPDATE_EVERY: Duration = Duration::from_secs(1);

/// The age of the oldest change that may not be visible yet; `None` for a table that has not followed its stream yet.
pub(crate) fn lag(engine: &StatementContext, table: &Table) -> Option<Duration> {
    let (state, now) = (engine.node().state(), now_ms());
    if table.version == 0 {
        return None;
    }
    if let Some(progress) = engine.writer().streams().get(table.id) {
        return Some(progress.lag(now));
    }
    Some(Duration::from_millis(match state.stream_behind_since_ms(table, now) {
        Some(since) => now.saturating_sub(since),
        // The stream has made up for any larger lag of its last commit.
        None => Checkpoint::of(&state, table.id)?.lag_ms.min(REPORTED_LAG_MS),
    }))
}

/// Every scheduler's duty: reports on its own streams, and keeps the gauges of all current.
pub(crate) async fn run(engine: Arc<StatementContext>) {
    let (mut definitions, mut shown) = (Definitions::default(), BTreeSet::<String>::new());
    let mut wakeups = Wakeups::new(engine.node().watch(), UPDATE_EVERY);
    loop {
        let state = wakeups.next().await;
        definitions.read(&state);
        wakeups.again_if(!definitions.is_empty());
        let former = std::mem::take(&mut shown);
        // A restored copy follows nothing.
        for (_, dataset) in definitions.iter().filter(|_| !state.is_copy()) {
            let Some(table) = state.tables.get(&dataset.table).filter(|table| table.load.is_none()) else { continue };
            let (name, apart) = (&dataset.spec.name, state.stream_status(table.id).map(|status| status.commits_apart));
            let log = state.source_log_bytes(table.id).map(|bytes| (bytes, dataset.spec.max_log_bytes()));
            metrics::status(name, lag(&engine, table), apart, log);
            shown.insert(name.clone());
        }
        former.difference(&shown).for_each(|name| metrics::status(name, None, None, None));
        Box::pin(report(&engine)).await;
    }
}

/// Brings the state in line with what this scheduler measures, and says whether that worked.
pub(super) async fn report(engine: &StatementContext) -> bool {
    let _turn = engine.writer().streams().reporting.lock().await;
    let Some(change) = news(engine, &engine.node().state()) else { return true };
    let proposed = propose(engine.node(), Command::Streams(Box::new(change))).await;
    proposed.inspect_err(|error| tracing::debug!(%error, "the status of change streams could not be reported")).is_ok()
}

fn news(engine: &StatementContext, state: &ClusterState) -> Option<StreamChange> {
    let (scheduler, now) = (engine.node().node_id(), now_ms());
    let (mut tables, mut log_bytes, mut is_due) = (BTreeMap::new(), BTreeMap::new(), false);
    for table in state.tables.values() {
        let Some(progress) = engine.writer().streams().get(table.id) else { continue };
        let since_ms = progress.since_ms(now).filter(|since| now.saturating_sub(*since) >= REPORTED_LAG_MS);
        let status = StreamStatus {
            scheduler,
            behind_since_ms: since_ms,
            commits_apart: progress.commits_apart,
            is_overdue: progress.is_overdue,
            log: progress.log.as_deref().filter(|_| progress.log_bytes.is_some()).map(str::to_owned),
        };
        if let Some(log) = status.log.clone()
            && let Some(bytes) = progress.log_bytes.filter(|bytes| Some(*bytes) != state.source_log_bytes(table.id))
        {
            log_bytes.insert(log, bytes);
        }
        if state.stream_status(table.id) != Some(&status) {
            tables.insert(table.id, status);
        }
        is_due = state.streams_reported_ms(scheduler).is_none_or(|at| now.saturating_sub(at) >= REPORT_EVERY_MS);
    }
    (is_due || !tables.is_empty() || !log_bytes.is_empty()).then_some(StreamChange::Report {
        scheduler,
        tables,
        log_bytes,
    })
}
