//! The lag of change streams. Only a stream's scheduler can measure it, so it records those that fall behind for the others.
use std::{sync::Arc, time::Duration};

use ancho_common::{clock::now_ms, duty::Wakeups};
use ancho_control::{
    refresh::{self, Declared},
    state::{RefreshStep, Table},
};

use super::{millis, step};
use crate::{context::StatementContext, datasets::streams};

/// A smaller lag is not recorded, so a stream that keeps up adds nothing to the log.
const RECORDED_FROM_MS: u64 = 2000;
const RECORD_EVERY: Duration = Duration::from_secs(1);

/// The age of the oldest change that is not visible yet; `None` while the table follows no stream.
pub(super) fn of(engine: &StatementContext, dataset: &Declared<'_>, table: &Table) -> Option<u64> {
    let known = millis(streams::lag(engine, table.id)?);
    if engine.writer().streams().get(table.id).is_some() {
        return Some(known);
    }
    // Without a record, the stream has made up for any larger lag of its last commit.
    Some(recorded(dataset).map_or(known.min(RECORDED_FROM_MS), |since| now_ms().saturating_sub(since)))
}

/// Every scheduler's duty: keeps the records current.
pub(crate) async fn record(engine: Arc<StatementContext>) {
    let mut wakeups = Wakeups::new(engine.node().watch(), RECORD_EVERY);
    loop {
        let state = wakeups.next().await;
        wakeups.again_if(state.listed().any(|table| table.is_streamed()));
        for (dataset, since_ms) in outdated(&engine) {
            if let Err(error) = step(engine.node(), &dataset, RefreshStep::Behind { since_ms }).await {
                tracing::debug!(dataset, %error, "the lag of a change stream could not be recorded");
                wakeups.again_if(true);
            }
        }
    }
}

fn recorded(dataset: &Declared<'_>) -> Option<u64> {
    dataset.refreshes?.behind_since_ms
}

/// The datasets whose record differs from what this scheduler measures, with the measurement.
fn outdated(engine: &StatementContext) -> Vec<(String, Option<u64>)> {
    let mut outdated = Vec::new();
    let (state, now) = (engine.node().state(), now_ms());
    let leads = engine.node().leadership().borrow().is_leader;
    for dataset in refresh::datasets(&state) {
        let Some(table) = dataset.table else { continue };
        let measured = match engine.writer().streams().get(table.id) {
            Some(progress) => progress.behind_since_ms.filter(|since| now.saturating_sub(*since) >= RECORDED_FROM_MS),
            // Another scheduler follows it, or soon will. The leader clears the record of a stream that has ended.
            None if !leads || streams::lag(engine, table.id).is_some() => continue,
            None => None,
        };
        if measured != recorded(&dataset) {
            outdated.push((dataset.name.to_owned(), measured));
        }
    }
    outdated
}
