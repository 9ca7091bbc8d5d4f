//! When a dataset is refreshed, which part of its source it takes, and when queries go to the source.
use std::time::Duration;

/// When refreshes start by themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Schedule {
    /// `refresh_check_interval`
    Interval(Duration),
    /// `refresh_cron`, a valid expression, in UTC.
    Cron(String),
}

/// How the values of a time column encode a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeFormat {
    Timestamp,
    Timestamptz,
    UnixSeconds,
    UnixMillis,
    UnixNanos,
    Iso8601,
    Date,
}

/// `ready_state`: from when a dataset counts as ready.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadyState {
    #[default]
    OnLoad,
    OnRegistration,
    OnSchemaResolved,
}

/// `refresh_sql`: `SELECT columns FROM dataset WHERE filter`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefreshSql {
    /// `None` for `*`. Unquoted names are in lower case, and also match a column that differs only in case.
    pub columns: Option<Vec<String>>,
    /// A SQL expression with unqualified column names and no subqueries.
    pub filter: Option<String>,
}

/// The lifetimes of responses with `refresh_mode: caching`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caching {
    pub ttl: Duration,
    pub stale_while_revalidate: Duration,
}

/// The checked settings, with their defaults. [`DatasetSpec::refresh`](super::DatasetSpec::refresh) gives them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefreshOptions {
    /// Without acceleration no rows are stored, and queries read the source.
    pub accelerated: bool,
    /// `None` for mirrors, which poll by themselves.
    pub schedule: Option<Schedule>,
    /// The largest random offset; zero without jitter.
    pub jitter: Duration,
    /// How often a failed refresh is tried again: `Some(0)` without retries, `None` without a limit.
    pub max_retries: Option<u32>,
    /// `refresh_on_startup: always`
    pub always_on_startup: bool,
    pub sql: Option<RefreshSql>,
    pub data_window: Option<Duration>,
    /// `None`: by the column's type.
    pub time_format: Option<TimeFormat>,
    pub time_partition_column: Option<String>,
    pub time_partition_format: Option<TimeFormat>,
    pub ready_state: ReadyState,
    /// `on_zero_results: use_source`
    pub use_source_on_zero_results: bool,
    /// `retention_period`, whether or not checks are enabled. It is set only with a `time_column`.
    pub retention_period: Option<Duration>,
    /// The predicate of `retention_sql`, in the form of [`RefreshSql::filter`].
    pub retention_filter: Option<String>,
    /// How often rows are evicted; `None` unless checks are enabled and the policy is complete.
    pub retention_interval: Option<Duration>,
    pub caching: Option<Caching>,
    /// `runtime.params.dedicated_thread_pool` is not `disabled`.
    pub dedicated_thread_pool: bool,
}
