//! Where snapshots of tables go: one place for the cluster, another for a dataset that names one.
use std::collections::BTreeMap;

use super::settings::{snapshot_location, snapshot_problem};
use crate::{
    fields::{Fields, Problems, string_map},
    snapshot::SnapshotLocation,
    table_options::{
        SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS,
        snapshots::{MODE, ON_FAILURE, OPTIONS},
    },
};

/// The folder for snapshots in the place where a cluster keeps its state.
const FOLDER: &str = "snapshots";

/// Keys that the format knows and Ancho does not offer yet.
const NOT_YET_OF_RUNTIME: &[&str] = &[
    "auth",
    "caching",
    "cors",
    "dataset_load_parallelism",
    "flight",
    "params",
    "results_cache",
    "scheduler",
    "secrets",
    "shutdown_timeout",
    "task_history",
    "telemetry",
    "tls",
    "tracing",
];

/// What a spec says about the snapshots of all its datasets.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    pub(super) location: Option<SnapshotLocation>,
    disabled: bool,
    on_failure: Option<&'static str>,
    /// The older section `snapshots` is there.
    pub(super) legacy: bool,
}

impl Defaults {
    /// Of `runtime.state`, and of the older section, which wins where both name a place.
    pub(super) fn read(top: &mut Fields<'_>, problems: &mut Problems) -> Self {
        let mut defaults = Self::default();
        if let Some(mut runtime) = section(top, "runtime", problems) {
            if let Some(mut state) = section(&mut runtime, "state", problems) {
                defaults.location = place(&mut state, problems).map(|location| location.below(FOLDER));
                state.finish(&[], problems);
            }
            check_ready_state(&mut runtime, problems);
            runtime.finish(NOT_YET_OF_RUNTIME, problems);
        }
        if let Some(mut older) = section(top, "snapshots", problems) {
            defaults.legacy = true;
            defaults.disabled = matches!(older.boolean("enabled", problems), Some((_, false)));
            defaults.on_failure =
                older.one_of("bootstrap_on_failure_behavior", &["retry", "fallback", "warn"], problems);
            if older.get("location").is_some() || (defaults.location.is_none() && !defaults.disabled) {
                defaults.location = place(&mut older, problems);
            }
            older.finish(&[], problems);
        }
        defaults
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

/// A table answers from its own rows or not at all, so there is one moment at which it is ready.
pub(super) fn check_ready_state(fields: &mut Fields<'_>, problems: &mut Problems) {
    if let Some((path, state)) = fields.text("ready_state", problems)
        && state != "on_load"
    {
        problems.add(
            &path,
            format!("`{state}` is not possible: queries are never answered by the source; write `on_load`"),
        );
    }
}

fn section<'a>(above: &mut Fields<'a>, key: &'static str, problems: &mut Problems) -> Option<Fields<'a>> {
    let (path, value) = above.get(key)?;
    Fields::open(path.clone(), value, &format!("`{path}`"), problems)
}

fn place(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<SnapshotLocation> {
    let params = string_map(fields, "params", problems);
    let Some((path, url)) = fields.text("location", problems) else {
        problems.add(&fields.path("location"), "missing: write file:///absolute/path or s3://bucket/prefix/");
        return None;
    };
    SnapshotLocation::parse(url, &params).map_err(|problem| problems.add(&path, problem)).ok()
}

/// The keys of an acceleration that are about snapshots, as options of its table.
pub(super) fn read_options(fields: &mut Fields<'_>, problems: &mut Problems) -> BTreeMap<String, String> {
    check_ready_state(fields, problems);
    let mut options = BTreeMap::new();
    if let Some((_, url)) = fields.text(SNAPSHOTS_LOCATION, problems) {
        options.insert(SNAPSHOTS_LOCATION.to_owned(), url.trim().to_owned());
    }
    if fields.get(SNAPSHOTS_PARAMS).is_some() {
        let params = string_map(fields, SNAPSHOTS_PARAMS, problems);
        // Texts always have a JSON form.
        options.insert(SNAPSHOTS_PARAMS.to_owned(), serde_json::to_string(&params).unwrap_or_default());
    }
    for key in OPTIONS {
        if let Some((_, value)) = fields.scalar(key, problems) {
            options.insert(key.to_owned(), value.trim().to_owned());
        }
    }
    for (key, problem) in snapshot_location(&options).err().into_iter().chain(snapshot_problem(&options, true)) {
        problems.add(&fields.path(key), problem);
    }
    options
}
