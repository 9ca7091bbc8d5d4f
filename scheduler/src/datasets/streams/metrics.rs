//! The metrics of change streams. Only the leader updates them.
use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const LAG: &str = "ancho_dataset_cdc_lag_seconds";
const APPLIED: &str = "ancho_dataset_cdc_applied_rows_total";
const FAILURES: &str = "ancho_dataset_cdc_failures_total";

/// Registers the help texts.
pub(crate) fn describe() {
    describe_gauge!(LAG, Unit::Seconds, "Age of the oldest change of the source that is not visible yet");
    describe_counter!(APPLIED, "Row changes of the source that were committed");
    describe_counter!(FAILURES, "Failed attempts to read or commit changes");
}

/// NaN where this scheduler does not follow the stream, since a gauge cannot be removed.
pub(super) fn lag(dataset: &str, lag: Option<Duration>) {
    gauge!(LAG, "dataset" => dataset.to_owned()).set(lag.map_or(f64::NAN, |lag| lag.as_secs_f64()));
}

pub(super) fn applied(dataset: &str, rows: u64) {
    counter!(APPLIED, "dataset" => dataset.to_owned()).increment(rows);
}

pub(super) fn failed(dataset: &str) {
    counter!(FAILURES, "dataset" => dataset.to_owned()).increment(1);
}
