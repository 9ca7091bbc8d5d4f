//! The metrics of change streams. A stream's scheduler counts, all have its gauges, and the leader has those of write-back.
use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const LAG: &str = "ancho_dataset_cdc_lag_seconds";
const APART: &str = "ancho_dataset_cdc_commits_apart";
const LOG: &str = "ancho_dataset_cdc_source_log_bytes";
const LOG_LIMIT: &str = "ancho_dataset_cdc_source_log_limit_bytes";
const APPLIED: &str = "ancho_dataset_cdc_applied_rows_total";
const FAILURES: &str = "ancho_dataset_cdc_failures_total";
const PENDING_KEYS: &str = "dataset_acceleration_write_back_pending_keys";
const DELIVERED: &str = "ancho_dataset_write_back_delivered_total";
const DELIVERY_FAILURES: &str = "ancho_dataset_write_back_failures_total";

/// Registers the help texts.
pub(crate) fn describe() {
    describe_gauge!(LAG, Unit::Seconds, "Age of the oldest change of the source that is not visible yet");
    describe_gauge!(APART, "1 while the other datasets of the source do not wait for this one");
    describe_gauge!(LOG, Unit::Bytes, "Log that the source keeps for this cluster");
    describe_gauge!(LOG_LIMIT, Unit::Bytes, "The dataset's changes_max_log_mb");
    describe_counter!(APPLIED, "Row changes of the source that were committed");
    describe_counter!(FAILURES, "Failed attempts to read or commit changes");
    describe_gauge!(PENDING_KEYS, "Keys with writes that the source has not confirmed");
    describe_counter!(DELIVERED, "Pending writes that the source has committed");
    describe_counter!(DELIVERY_FAILURES, "Failed attempts to deliver pending writes");
}

/// `log` has the kept bytes and their limit. What is unknown is NaN, since a gauge cannot be removed.
pub(super) fn status(dataset: &str, lag: Option<Duration>, apart: Option<bool>, log: Option<(u64, u64)>) {
    for (name, value) in [
        (LAG, lag.map(|lag| lag.as_secs_f64())),
        (APART, apart.map(f64::from)),
        (LOG, log.map(|(bytes, _)| bytes as f64)),
        (LOG_LIMIT, log.map(|(_, limit)| limit as f64)),
    ] {
        gauge!(name, "dataset" => dataset.to_owned()).set(value.unwrap_or(f64::NAN));
    }
}

pub(super) fn applied(dataset: &str, rows: u64) {
    counter!(APPLIED, "dataset" => dataset.to_owned()).increment(rows);
}

/// 0 where this scheduler does not deliver.
pub(super) fn pending_keys(dataset: &str, keys: u64) {
    gauge!(PENDING_KEYS, "dataset" => dataset.to_owned()).set(keys as f64);
}

pub(super) fn delivered(dataset: &str, writes: u64) {
    counter!(DELIVERED, "dataset" => dataset.to_owned()).increment(writes);
}

pub(super) fn delivery_failed(dataset: &str) {
    counter!(DELIVERY_FAILURES, "dataset" => dataset.to_owned()).increment(1);
}

pub(super) fn failed(dataset: &str) {
    counter!(FAILURES, "dataset" => dataset.to_owned()).increment(1);
}
