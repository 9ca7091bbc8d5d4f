//! The metrics of refreshes. Every scheduler derives the gauges from the cluster state; one without a value is NaN.
//!
//! | name | kind | labels | what |
//! |---|---|---|---|
//! | `dataset_acceleration_last_refresh_unix_time_ms` | gauge | `dataset` | when the last successful refresh ended |
//! | `dataset_acceleration_next_refresh_unix_time_ms` | gauge | `dataset` | when the next scheduled refresh is or was due |
//! | `dataset_acceleration_refresh_lag_ms` | gauge | `dataset` | how far the rows may be behind the source |
//! | `dataset_acceleration_refresh_errors` | counter | `dataset`, `reason` | loads and refreshes that failed on this scheduler |
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_control::refresh;
use ancho_core::{duty::Wakeups, error::Error};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use tokio::time::Instant;

use super::{Specs, millis, status::Freshness};
use crate::context::StatementContext;

const LAST: &str = "dataset_acceleration_last_refresh_unix_time_ms";
const NEXT: &str = "dataset_acceleration_next_refresh_unix_time_ms";
const LAG: &str = "dataset_acceleration_refresh_lag_ms";
const ERRORS: &str = "dataset_acceleration_refresh_errors";

const UPDATE_EVERY: Duration = Duration::from_millis(500);

/// Registers the help texts.
pub(crate) fn describe() {
    describe_gauge!(LAST, "When the last successful refresh ended");
    describe_gauge!(NEXT, "When the next scheduled refresh is or was due");
    describe_gauge!(LAG, "How far the rows may be behind the source");
    describe_counter!(ERRORS, "Loads and refreshes that failed");
}

/// Keeps the gauges current for as long as it is polled.
pub(crate) async fn run(engine: Arc<StatementContext>) {
    let (mut specs, mut shown) = (Specs::default(), BTreeSet::new());
    let mut last_led = Instant::now();
    let mut wakeups = Wakeups::new(engine.node().watch(), UPDATE_EVERY);
    loop {
        let state = wakeups.next().await;
        if engine.node().leadership().borrow().leader_id.is_some() {
            last_led = Instant::now();
        }
        // Without a leader, nobody follows the change streams or records their lag.
        let stalled_ms = millis(last_led.elapsed());
        let all = refresh::datasets(&state);
        wakeups.again_if(!all.is_empty());
        let former = std::mem::take(&mut shown);
        for (dataset, spec, policy) in specs.of(&all) {
            let Freshness { last_refresh_ms, next_refresh_ms, lag_ms } = Freshness::of(&engine, &dataset, spec, policy);
            let lag_ms = lag_ms.map(|lag| lag.max(stalled_ms));
            for (metric, value) in [(LAST, last_refresh_ms), (NEXT, next_refresh_ms), (LAG, lag_ms)] {
                if let Some(value) = value {
                    gauge!(metric, "dataset" => dataset.name.to_owned()).set(value as f64);
                    shown.insert((metric, dataset.name.to_owned()));
                }
            }
        }
        // A series is not removed at once, and a stale value would keep an alert firing.
        for (metric, dataset) in former.difference(&shown) {
            gauge!(*metric, "dataset" => dataset.clone()).set(f64::NAN);
        }
    }
}

/// Counts a failed load or refresh.
pub(super) fn failed(dataset: &str, error: &Error) {
    counter!(ERRORS, "dataset" => dataset.to_owned(), "reason" => reason(error)).increment(1);
}

/// What the file connector knows of the cause, or else the code of the error.
pub(super) fn reason(error: &Error) -> &'static str {
    ancho_connectors::file::failure_reason(error).unwrap_or_else(|| error.kind.code())
}
