//! The settings that release 0.1.0 had no fields for. A definition stores them in `acceleration.params`, under names that
//! users cannot write there. Defaults are not stored, so a dataset that uses none of them keeps its definition.
use std::{collections::BTreeMap, time::Duration};

use crate::runtime::duration;

const PREFIX: &str = "dataset.";

/// A time that far back fits every timestamp type.
const LONGEST: Duration = Duration::from_secs(36_500 * 86_400);

pub(super) const ENABLED: &str = "enabled";
pub(super) const CRON: &str = "refresh_cron";
pub(super) const JITTER_ENABLED: &str = "refresh_jitter_enabled";
pub(super) const JITTER_MAX: &str = "refresh_jitter_max";
pub(super) const MAX_RETRIES: &str = "refresh_retry_max_attempts";
pub(super) const ON_STARTUP: &str = "refresh_on_startup";
pub(super) const REFRESH_SQL: &str = "refresh_sql";
pub(super) const DATA_WINDOW: &str = "refresh_data_window";
pub(super) const ON_ZERO_RESULTS: &str = "on_zero_results";
pub(super) const TIME_FORMAT: &str = "time_format";
pub(super) const PARTITION_COLUMN: &str = "time_partition_column";
pub(super) const PARTITION_FORMAT: &str = "time_partition_format";
pub(super) const READY_STATE: &str = "ready_state";
pub(super) const RETENTION_PERIOD: &str = "retention_period";
pub(super) const RETENTION_SQL: &str = "retention_sql";
pub(super) const RETENTION_INTERVAL: &str = "retention_check_interval";
pub(super) const CACHING_TTL: &str = "caching_ttl";
pub(super) const CACHING_STALE: &str = "caching_stale_while_revalidate_ttl";
pub(super) const CACHING_STALE_IF_ERROR: &str = "caching_stale_if_error";
pub(super) const THREAD_POOL: &str = "dedicated_thread_pool";
pub(super) const ON_SCHEMA_CHANGE: &str = "on_schema_change";
pub(super) const INFER_INDEXES: &str = "infer_indexes";
pub(super) const MAX_LAG: &str = "changes_max_lag";
pub(super) const MAX_LOG_MB: &str = "changes_max_log_mb";
pub(super) const QUEUE_URL: &str = "s3_queue_url";

pub(super) type Params = BTreeMap<String, String>;

pub(super) fn is_reserved(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Whether the name is of a setting that release 0.1.0 refused.
pub(super) fn is_new(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|key| key != ON_SCHEMA_CHANGE)
}

pub(super) fn get<'a>(params: &'a Params, key: &str) -> Option<&'a str> {
    params.get(&format!("{PREFIX}{key}")).map(String::as_str)
}

/// Stores a value, or removes it.
pub(super) fn set(params: &mut Params, key: &str, value: Option<&str>) {
    let name = format!("{PREFIX}{key}");
    match value {
        Some(value) => params.insert(name, value.to_owned()),
        None => params.remove(&name),
    };
}

/// Reads `90s`, and longer forms such as `1h 30m` or `2weeks`.
pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    duration::parse_long(text).filter(|time| *time <= LONGEST)
}

pub(super) fn check_duration(text: &str, shortest: Duration) -> Result<(), String> {
    if parse_duration(text).is_some_and(|time| time >= shortest) {
        return Ok(());
    }
    Err(format!("`{text}` is not a duration from {shortest:?} to 36500d: write for example 10m or 30d"))
}
