//! For how long a dataset keeps rows: by its time column, and by a predicate.
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{
    modes::{Declared, loads},
    refresh_keys::{Keys, in_mode},
    statements::{check_predicate, split_delete},
    stored::{RETENTION_INTERVAL, RETENTION_PERIOD, RETENTION_SQL, check_duration, parse_duration},
};

const ENABLED: &str = "retention_check_enabled";

/// Rows older than `period` are deleted every `check_interval`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// `retention_period`.
    pub period: Duration,
    /// `retention_check_interval`.
    pub check_interval: Duration,
}

impl Retention {
    /// Of an `acceleration` section with a period that is checked. Any other policy goes to the reserved keys.
    pub(super) fn read(keys: &mut Keys<'_, '_>, declared: &Declared<'_>, mode: &str) -> Option<Self> {
        let enabled = keys.fields.boolean(ENABLED, keys.problems).map(|(_, enabled)| enabled);
        let unused = (!loads(mode)).then(|| in_mode(mode));
        let [period, interval] = [RETENTION_PERIOD, RETENTION_INTERVAL]
            .map(|key| keys.checked(key, unused.as_deref(), |text| check_duration(text, Duration::from_secs(1))));
        let sql =
            keys.checked(RETENTION_SQL, unused.as_deref(), |sql| check_predicate(&split_delete(sql, declared.name)?));
        let lacks_column = period.is_some() && declared.time_column.is_none();
        let missing = match (&period, &sql, &interval) {
            (None, None, _) => Some("`retention_period` or `retention_sql`"),
            _ if lacks_column => Some("the dataset's `time_column`"),
            (_, _, None) => Some("`retention_check_interval`"),
            _ => None,
        };
        let warning = match (enabled, missing) {
            (Some(true), Some(setting)) => {
                Some((ENABLED, format!("[retention] dataset {} is not checked without {setting}", declared.name)))
            }
            _ if lacks_column => {
                Some((RETENTION_PERIOD, "it has no effect without the dataset's `time_column`".to_owned()))
            }
            (None, _) if period.is_some() => {
                Some((RETENTION_PERIOD, format!("expired rows are hidden, but not deleted without `{ENABLED}: true`")))
            }
            (None, _) if interval.is_some() => {
                Some((RETENTION_INTERVAL, format!("it has no effect without `{ENABLED}: true`")))
            }
            _ => None,
        };
        if let Some((key, warning)) = warning {
            keys.problems.warn(&keys.fields.path(key), warning);
        }
        keys.store(RETENTION_SQL, sql);
        let period = period.filter(|_| !lacks_column);
        let interval = interval.filter(|_| enabled == Some(true) && missing.is_none());
        if let (Some(period), Some(interval)) = (&period, &interval) {
            return Some(Self { period: parse_duration(period)?, check_interval: parse_duration(interval)? });
        }
        keys.store(RETENTION_PERIOD, period);
        keys.store(RETENTION_INTERVAL, interval);
        None
    }
}
