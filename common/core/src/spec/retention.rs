//! For how long a dataset keeps rows, by its time column.
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    duration,
    fields::{Fields, Problems},
};

/// A time that far back fits every type of timestamps.
const LONGEST: Duration = Duration::from_secs(36_500 * 86_400);

/// Rows older than `period` are deleted every `check_interval`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// `retention_period`.
    pub period: Duration,
    /// `retention_check_interval`.
    pub check_interval: Duration,
}

impl Retention {
    /// Of an `acceleration` section. Half a policy is refused: it would keep rows that somebody takes for gone.
    pub(super) fn read(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<Self> {
        let keys = ["retention_period", "retention_check_interval"];
        if !fields.boolean("retention_check_enabled", problems).is_some_and(|(_, enabled)| enabled) {
            for (path, _) in keys.into_iter().filter_map(|key| fields.get(key)) {
                problems.add(
                    &path,
                    "rows go only when they are checked: write `retention_check_enabled: true`, or remove this",
                );
            }
            return None;
        }
        let [period, check_interval] = keys.map(|key| {
            let time = fields.scalar(key, problems).and_then(|(_, text)| duration::parse(&text));
            let time = time.filter(|time| (Duration::from_secs(1)..=LONGEST).contains(time));
            if time.is_none() {
                problems.add(
                    &fields.path(key),
                    "retention needs a time from 1s to 36500d here: write for example 10m or 30d",
                );
            }
            time
        });
        Some(Self { period: period?, check_interval: check_interval? })
    }
}
