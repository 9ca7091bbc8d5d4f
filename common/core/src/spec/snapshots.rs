//! Where snapshots of tables go: one place for the cluster, another for a dataset that names one.
use std::collections::BTreeMap;

use url::Url;

use super::{
    modes::{CACHING_MODE, CHANGES_MODE, Declared},
    settings::{snapshot_location, snapshot_problem},
    stored::{self, Params, QUEUE_URL},
};
use crate::{
    store::snapshot::SnapshotLocation,
    table::{
        fields::{Fields, KeyPath, Problems, string_map},
        table_options::{
            SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS,
            snapshots::{CREATION, MIN_KEEP, MODE, ON_FAILURE, OPTIONS, THRESHOLD, TRIGGER},
        },
    },
};

/// Said of an `s3_queue_url` that no dataset uses.
pub(super) const UNUSED_QUEUE: &str = "it has no effect without a dataset that reads snapshots from this location";

/// The folder for snapshots in the place where a cluster keeps its state.
const FOLDER: &str = "snapshots";

/// What a spec says about the snapshots of all its datasets.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    pub(super) location: Option<SnapshotLocation>,
    /// The location's `s3_queue_url`, and where it is written.
    pub(super) queue: Option<(KeyPath, String)>,
    /// `runtime.state.location`, and where it is written.
    state: Option<(KeyPath, String)>,
    disabled: bool,
    on_failure: Option<&'static str>,
    /// The older section `snapshots` is there.
    pub(super) legacy: bool,
}

impl Defaults {
    /// Reads `runtime.state`.
    pub(super) fn read_state(&mut self, runtime: &mut Fields<'_>, problems: &mut Problems) {
        if let Some(mut state) = runtime.section("state", problems) {
            self.state = read_url(&mut state, problems);
            self.location = self.place(self.state.clone(), &mut state, problems).map(|location| location.below(FOLDER));
            state.finish(&[], problems);
        }
    }

    /// Reads the older section, which wins where both name a place or its parameters.
    pub(super) fn read_legacy(&mut self, top: &mut Fields<'_>, problems: &mut Problems) {
        let Some(mut older) = top.section("snapshots", problems) else { return };
        self.legacy = true;
        self.disabled = matches!(older.boolean("enabled", problems), Some((_, false)));
        self.on_failure = older.one_of("bootstrap_on_failure_behavior", &["retry", "fallback", "warn"], problems);
        if older.get("location").is_some() || (self.location.is_none() && !self.disabled) {
            let url = read_url(&mut older, problems);
            self.location = self.place(url, &mut older, problems);
        } else if let Some((path, _)) = older.get("params") {
            match self.state.take() {
                Some((_, url)) => {
                    self.location =
                        self.place(Some((path, url)), &mut older, problems).map(|location| location.below(FOLDER));
                }
                None => problems.warn(&path, "it has no effect without a location"),
            }
        }
        older.finish(&[], problems);
    }

    /// The location at `url`, with the `params` among `fields`. Its problems are reported at the URL's path.
    fn place(
        &mut self,
        url: Option<(KeyPath, String)>,
        fields: &mut Fields<'_>,
        problems: &mut Problems,
    ) -> Option<SnapshotLocation> {
        let mut params = string_map(fields, "params", problems);
        let (path, url) = url?;
        let queue_path = fields.path("params").key(QUEUE_URL);
        let queue = params.remove(QUEUE_URL).and_then(|queue| checked_queue(&queue_path, &queue, &url, problems));
        self.queue = queue.map(|queue| (queue_path, queue));
        SnapshotLocation::parse(&url, &params).map_err(|problem| problems.add(&path, problem)).ok()
    }

    /// Fills in what the options of a dataset leave open.
    pub(super) fn complete(&self, options: &mut BTreeMap<String, String>) {
        if self.disabled {
            options.insert(MODE.to_owned(), "disabled".to_owned());
        }
        if let Some(word) = self.on_failure {
            options.entry(ON_FAILURE.to_owned()).or_insert_with(|| word.to_owned());
        }
    }

    /// The place that a dataset with `refresh_mode: snapshot` reads in the stead of its source. It publishes nothing there.
    pub(super) fn followed(&self, options: &mut BTreeMap<String, String>) -> Result<SnapshotLocation, &'static str> {
        if !matches!(
            options.insert(MODE.to_owned(), "bootstrap_only".to_owned()).as_deref(),
            Some("enabled" | "bootstrap_only")
        ) {
            return Err(
                "`snapshot` serves what another cluster publishes: write `snapshots: bootstrap_only` beside it",
            );
        }
        let own = snapshot_location(options).ok().flatten();
        own.or_else(|| self.location.clone())
            .ok_or("no place of snapshots is named: write `snapshots_location`, or `runtime.state.location`")
    }
}

fn read_url(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<(KeyPath, String)> {
    let url = fields.text("location", problems).map(|(path, url)| (path, url.to_owned()));
    if url.is_none() {
        problems.add(&fields.path("location"), "missing: write file:///absolute/path or s3://bucket/prefix/");
    }
    url
}

/// The URL of the queue that receives the events of `location`, if it is valid.
pub(super) fn checked_queue(path: &KeyPath, queue: &str, location: &str, problems: &mut Problems) -> Option<String> {
    let is_queue = |url: Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
            && url.path() != "/"
    };
    let problem = if !location.trim().starts_with("s3://") {
        "this is a setting for s3:// locations: remove it"
    } else if !Url::parse(queue).is_ok_and(is_queue) {
        "write the URL of an SQS queue, without credentials: https://sqs.REGION.amazonaws.com/ACCOUNT/NAME"
    } else {
        return Some(queue.trim().to_owned());
    };
    problems.add(path, problem);
    None
}

/// The keys of an acceleration that are about snapshots, as options of its table. A mirror's queue goes to `reserved`.
pub(super) fn read_options(
    fields: &mut Fields<'_>,
    declared: &Declared<'_>,
    mode: &str,
    reserved: &mut Params,
    problems: &mut Problems,
) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    let location = fields.text(SNAPSHOTS_LOCATION, problems).map(|(_, url)| url.trim());
    if let Some(url) = location {
        options.insert(SNAPSHOTS_LOCATION.to_owned(), url.to_owned());
    }
    let follows = fields.get("refresh_mode").is_some() && declared.published;
    if let Some((path, _)) = fields.get(SNAPSHOTS_PARAMS) {
        let (path, mut params) = (path.key(QUEUE_URL), string_map(fields, SNAPSHOTS_PARAMS, problems));
        let location = location.unwrap_or_default();
        match params.remove(QUEUE_URL).and_then(|queue| checked_queue(&path, &queue, location, problems)) {
            Some(queue) if follows => stored::set(reserved, QUEUE_URL, Some(&queue)),
            Some(_) => problems.warn(&path, UNUSED_QUEUE),
            None => {}
        }
        // Texts always have a JSON form.
        options.insert(SNAPSHOTS_PARAMS.to_owned(), serde_json::to_string(&params).unwrap_or_default());
    }
    for key in OPTIONS {
        if let Some((_, value)) = fields.scalar(key, problems) {
            options.insert(key.to_owned(), value.trim().to_owned());
        }
    }
    warn_of_unused(fields, &options, problems);
    let refusal = fit_trigger(&mut options, declared, mode).map(|problem| (TRIGGER, problem.to_owned()));
    let problem = refusal.or_else(|| snapshot_problem(&options, true));
    for (key, problem) in snapshot_location(&options).err().into_iter().chain(problem) {
        problems.add(&fields.path(key), problem);
    }
    if mode == CACHING_MODE && !options.is_empty() {
        problems.warn(&fields.path(MODE), "it has no effect with `refresh_mode: caching`: responses are not stored");
        options.clear();
    }
    options
}

/// Fills in the default trigger of a dataset without distinct refreshes, and says why a trigger does not fit the mode.
fn fit_trigger(options: &mut BTreeMap<String, String>, declared: &Declared<'_>, mode: &str) -> Option<&'static str> {
    let continuous = mode == CACHING_MODE || (mode == CHANGES_MODE && declared.remote.is_some()) || declared.is_topic();
    // A log in files keeps the default of release 0.1.0, which refused a threshold without a trigger.
    if (continuous && !options.is_empty()) || (mode == CHANGES_MODE && options.contains_key(THRESHOLD)) {
        options.entry(TRIGGER.to_owned()).or_insert_with(|| "time_interval".to_owned());
    }
    match options.get(TRIGGER)?.as_str() {
        "stream_batches" if mode != CHANGES_MODE => {
            Some("`stream_batches` needs `refresh_mode: changes`: write `time_interval`")
        }
        "refresh_complete" if continuous => Some("this dataset has no refreshes that complete: write `time_interval`"),
        _ => None,
    }
}

fn warn_of_unused(fields: &mut Fields<'_>, options: &BTreeMap<String, String>, problems: &mut Problems) {
    const RESET_EXPIRY: &str = "snapshots_reset_expiry_on_load";
    let is = |key: &str, value: &str| options.get(key).is_some_and(|given| given == value);
    if !is(MODE, "enabled") && !is(MODE, "create_only") {
        for key in [TRIGGER, THRESHOLD, CREATION].into_iter().filter(|key| options.contains_key(*key)) {
            problems.warn(&fields.path(key), "it has no effect without `snapshots: enabled` or `create_only`");
        }
    } else if is(CREATION, "always") && is(TRIGGER, "stream_batches") {
        problems.warn(&fields.path(CREATION), "it has no effect with `stream_batches`, which counts changes");
    }
    if is(MIN_KEEP, "1") {
        problems
            .warn(&fields.path(MIN_KEEP), "two are kept: recovery needs the previous one while the next is published");
    }
    if fields.one_of(RESET_EXPIRY, &["enabled", "disabled"], problems) == Some("enabled") {
        problems.warn(&fields.path(RESET_EXPIRY), "it has no effect: snapshots hold no cached responses");
    }
}
