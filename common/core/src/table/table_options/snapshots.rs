//! What a table's options say about its snapshots. Pure.
use std::{collections::BTreeMap, time::Duration};

use super::TableOptions;
use crate::runtime::duration;

/// Option: whether snapshots are made and used.
pub const MODE: &str = "snapshots";
/// Option: when one is made unasked.
pub const TRIGGER: &str = "snapshots_trigger";
/// Option: the period, or the number of commits.
pub const THRESHOLD: &str = "snapshots_trigger_threshold";
/// Option: whether one is made although nothing has changed.
pub const CREATION: &str = "snapshots_creation_policy";
/// Option: whether files are rewritten before.
pub const COMPACTION: &str = "snapshots_compaction";
/// Option: how long snapshots are kept.
pub const RETENTION: &str = "snapshots_retention";
/// Option: how many are kept at any age.
pub const MIN_KEEP: &str = "snapshots_min_keep";

/// Option: what is tried when the newest one cannot be restored.
pub const ON_FAILURE: &str = "snapshots_bootstrap_on_failure_behavior";
/// Option: the share of its rows that a table may lose without anybody having asked for it.
pub const MAX_SHRINK: &str = "snapshots_max_shrink";
/// All of them but those that say where snapshots go.
pub const OPTIONS: [&str; 9] =
    [MODE, TRIGGER, THRESHOLD, CREATION, COMPACTION, RETENTION, MIN_KEEP, ON_FAILURE, MAX_SHRINK];

/// The period where none is given.
const DEFAULT_PERIOD: Duration = Duration::from_secs(600);
/// The shortest period: a snapshot asks the store a few times.
const SHORTEST_PERIOD: Duration = Duration::from_secs(1);
pub(super) const DEFAULT_RETENTION: Duration = Duration::from_secs(28 * 24 * 3600);

/// The value of the option `snapshots`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotMode {
    /// Created automatically, and used for recovery.
    Enabled,
    /// Only used for recovery.
    BootstrapOnly,
    /// Only created.
    CreateOnly,
    /// Neither.
    Disabled,
}

/// The value of the option `snapshots_trigger`. With its threshold it makes a [`Trigger`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TriggerKind {
    /// Each refresh of a dataset.
    RefreshComplete,
    /// A period.
    TimeInterval,
    /// A number of commits.
    StreamBatches,
}

/// When a snapshot is made unasked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trigger {
    /// After each refresh of a dataset.
    RefreshComplete,
    /// After so much time.
    Interval(Duration),
    /// After so many commits.
    Commits(u64),
}

/// What is tried when the newest snapshot cannot be restored. None of them serves a partition without its rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// The same again, until it loads.
    Retry,
    /// If it is damaged: older ones, then the source of a dataset. A store that does not answer is waited for.
    #[default]
    Fallback,
    /// The source of the dataset, whatever the failure.
    Warn,
}

impl OnFailure {
    /// As the option has it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Fallback => "fallback",
            Self::Warn => "warn",
        }
    }

    /// Of that word; the default for any other.
    #[must_use]
    pub fn of(word: &str) -> Self {
        [Self::Retry, Self::Warn].into_iter().find(|known| known.as_str() == word).unwrap_or_default()
    }
}

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// Snapshots may be made.
    pub creates: bool,
    /// They are made unasked.
    pub automatic: Option<Trigger>,
    /// Lost partitions are restored from them.
    pub restores: bool,
    /// One is made although nothing has changed.
    pub always: bool,
    /// Files are rewritten before.
    pub compacts: bool,
    /// How long they are kept.
    pub retention: Duration,
    /// How many are kept at any age.
    pub min_keep: usize,
    /// A new dataset begins with what another cluster has published of it.
    pub bootstraps: bool,
    /// What is tried when the newest one cannot be restored.
    pub on_failure: OnFailure,
    /// Per cent of the rows; see [`allows`](Self::allows).
    pub max_shrink: u8,
}

impl SnapshotPolicy {
    /// Of a table's options; `has_source` tells datasets from tables that statements write to.
    ///
    /// # Errors
    /// Which option is wrong, and what to write.
    pub fn of(params: &BTreeMap<String, String>, has_source: bool) -> Result<Self, (&'static str, String)> {
        let options = TableOptions::parse(params);
        options.check_valid(MODE)?;
        let (creates, on, restores) = match options.snapshots {
            // On demand only.
            None => (true, false, true),
            Some(SnapshotMode::Enabled) => (true, true, true),
            Some(SnapshotMode::CreateOnly) => (true, true, false),
            Some(SnapshotMode::BootstrapOnly) => (false, false, true),
            Some(SnapshotMode::Disabled) => (false, false, false),
        };
        options.check_valid(TRIGGER)?;
        let trigger = trigger(options.snapshots_trigger, options.snapshots_threshold.as_deref(), has_source)?;
        options.check_valid(CREATION)?;
        let always = options.snapshots_always;
        if always && !has_source && !matches!(trigger, Trigger::Interval(_)) {
            return Err((
                CREATION,
                "`always` needs `snapshots_trigger: time_interval`: otherwise nothing ends".to_owned(),
            ));
        }
        for name in [COMPACTION, RETENTION, MIN_KEEP, ON_FAILURE] {
            options.check_valid(name)?;
        }
        let on_failure = options.snapshots_on_failure;
        if on_failure == OnFailure::Warn && !has_source {
            return Err((
                ON_FAILURE,
                "`warn` turns to the source, and this table has none: write `fallback` or `retry`".to_owned(),
            ));
        }
        options.check_valid(MAX_SHRINK)?;
        // Rows of other tables go only because a statement says so.
        let max_shrink = options.snapshots_max_shrink.unwrap_or(if has_source { 50 } else { 100 });
        let bootstraps = restores && options.snapshots.is_some();
        Ok(Self {
            creates,
            automatic: on.then_some(trigger),
            restores,
            always,
            compacts: options.snapshots_compaction,
            retention: options.snapshots_retention,
            min_keep: options.snapshots_min_keep,
            bootstraps,
            on_failure,
            max_shrink,
        })
    }

    /// Whether so many rows may take the place of so many unasked: a source that has lost files must not displace what is whole.
    #[must_use]
    pub fn allows(&self, before: u64, after: u64) -> bool {
        u128::from(before.saturating_sub(after)) * 100 <= u128::from(before) * u128::from(self.max_shrink)
    }
}

fn trigger(
    given: Option<TriggerKind>,
    threshold: Option<&str>,
    has_source: bool,
) -> Result<Trigger, (&'static str, String)> {
    match given {
        Some(TriggerKind::RefreshComplete) if !has_source => {
            Err((TRIGGER, "`refresh_complete` is for datasets: write `time_interval` or `stream_batches`".to_owned()))
        }
        Some(TriggerKind::StreamBatches) => match threshold.map(str::parse::<u64>) {
            Some(Ok(commits)) if commits > 0 => Ok(Trigger::Commits(commits)),
            _ => Err((THRESHOLD, "`stream_batches` needs a whole number of commits of at least 1".to_owned())),
        },
        Some(TriggerKind::TimeInterval) => interval(threshold),
        None if !has_source => interval(threshold),
        _ => match threshold {
            None => Ok(Trigger::RefreshComplete),
            Some(_) => {
                Err((THRESHOLD, "`refresh_complete` has no threshold: remove it, or write another trigger".to_owned()))
            }
        },
    }
}

fn interval(threshold: Option<&str>) -> Result<Trigger, (&'static str, String)> {
    let Some(text) = threshold else { return Ok(Trigger::Interval(DEFAULT_PERIOD)) };
    let bare = text.parse::<u64>().is_ok();
    match duration::parse(text).filter(|period| !bare && *period >= SHORTEST_PERIOD) {
        Some(period) => Ok(Trigger::Interval(period)),
        None => Err((THRESHOLD, format!("`{text}` is not a period of at least 1s: write for example 10m"))),
    }
}

pub(super) fn parse_params(text: &str) -> Result<BTreeMap<String, String>, String> {
    serde_json::from_str(text)
        .map_err(|e| format!("write a JSON object of texts, as {{\"s3_region\": \"eu-central-1\"}}: {e}"))
}

pub(super) fn parse_retention(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let time = duration::parse(text).filter(|time| !time.is_zero());
    time.ok_or_else(|| format!("`{text}` is not a length of time: write for example 28d or 12h"))
}

pub(super) fn parse_min_keep(text: &str) -> Result<usize, String> {
    let text = text.trim();
    let count = text.parse::<usize>().ok().filter(|count| *count > 0);
    count.ok_or_else(|| format!("`{text}` is not possible here: write a whole number of at least 1"))
}

pub(super) fn parse_per_cent(text: &str) -> Result<u8, String> {
    let text = text.trim();
    let share = text.strip_suffix('%').and_then(|number| number.trim().parse::<u8>().ok());
    share.filter(|share| *share <= 100).ok_or_else(|| format!("`{text}` is no share: write 0% to 100%"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(options: &[(&str, &str)], has_source: bool) -> Result<SnapshotPolicy, (&'static str, String)> {
        let params = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        SnapshotPolicy::of(&params, has_source)
    }

    #[test]
    fn modes_say_what_is_made_and_used() {
        let modes = |mode: &[(&str, &str)]| {
            let policy = of(mode, true).unwrap();
            (policy.creates, policy.automatic.is_some(), policy.restores)
        };
        assert_eq!(modes(&[]), (true, false, true));
        assert_eq!(modes(&[(MODE, "enabled")]), (true, true, true));
        assert_eq!(modes(&[(MODE, "create_only")]), (true, true, false));
        assert_eq!(modes(&[(MODE, "bootstrap_only")]), (false, false, true));
        assert_eq!(modes(&[(MODE, "disabled")]), (false, false, false));
    }

    #[test]
    fn triggers_have_their_defaults() {
        let trigger = |options: &[(&'static str, &str)], has_source| {
            let all: Vec<_> = [(MODE, "enabled")].into_iter().chain(options.iter().copied()).collect();
            of(&all, has_source).map(|policy| policy.automatic.unwrap()).map_err(|(name, _)| name)
        };
        assert_eq!(trigger(&[], true), Ok(Trigger::RefreshComplete));
        assert_eq!(trigger(&[], false), Ok(Trigger::Interval(Duration::from_secs(600))));
        assert_eq!(trigger(&[(TRIGGER, "time_interval")], true), Ok(Trigger::Interval(Duration::from_secs(600))));
        assert_eq!(trigger(&[(THRESHOLD, "90s")], false), Ok(Trigger::Interval(Duration::from_secs(90))));
        assert_eq!(trigger(&[(TRIGGER, "stream_batches"), (THRESHOLD, "7")], false), Ok(Trigger::Commits(7)));
        assert_eq!(trigger(&[(TRIGGER, "stream_batches"), (THRESHOLD, "7")], true), Ok(Trigger::Commits(7)));
        assert_eq!(trigger(&[(CREATION, "always")], true), Ok(Trigger::RefreshComplete));
        for (options, has_source, wrong) in [
            (vec![(TRIGGER, "refresh_complete")], false, TRIGGER),
            (vec![(TRIGGER, "stream_batches")], false, THRESHOLD),
            (vec![(TRIGGER, "stream_batches"), (THRESHOLD, "10m")], false, THRESHOLD),
            (vec![(TRIGGER, "time_interval"), (THRESHOLD, "10")], true, THRESHOLD),
            (vec![(TRIGGER, "time_interval"), (THRESHOLD, "10ms")], true, THRESHOLD),
            (vec![(THRESHOLD, "10m")], true, THRESHOLD),
            (vec![(TRIGGER, "hourly")], true, TRIGGER),
            (vec![(CREATION, "always"), (TRIGGER, "stream_batches"), (THRESHOLD, "7")], false, CREATION),
            (vec![(CREATION, "sometimes")], true, CREATION),
            (vec![(RETENTION, "for ever")], true, RETENTION),
            (vec![(RETENTION, "0d")], true, RETENTION),
            (vec![(MIN_KEEP, "0")], true, MIN_KEEP),
            (vec![(COMPACTION, "true")], true, COMPACTION),
        ] {
            assert_eq!(trigger(&options, has_source), Err(wrong), "{options:?}");
        }
        let kept = of(&[(RETENTION, "2d"), (MIN_KEEP, "5"), (COMPACTION, "enabled")], true).unwrap();
        assert_eq!((kept.retention, kept.min_keep, kept.compacts), (Duration::from_secs(172_800), 5, true));
        assert_eq!(of(&[], true).unwrap().retention, Duration::from_secs(28 * 86_400));
    }
}
