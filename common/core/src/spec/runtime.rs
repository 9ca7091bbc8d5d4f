//! The section `runtime`. Nodes are configured by flags, so only its keys about datasets, snapshots and caching have an effect.
use super::{
    refresh_keys::READY_STATES,
    results_cache::{self, ResultsCacheOptions},
    snapshots::Defaults,
    stored::{self, Params},
};
use crate::table::{
    fields::{Fields, Problems},
    table_options::{Group, OptionSpec, check_param, moot},
};

/// Refused, since with only a warning the user would believe that the cluster is protected.
const SECURITY_KEYS: [(&str, &str); 2] = [
    ("auth", "a spec cannot turn on authentication: remove it, and start the schedulers with --admin-password-file"),
    ("tls", "a spec cannot turn on TLS: remove it, and start the nodes with --tls-dir (see `ancho tls init`)"),
];

const METASTORE_PREFIX: &str = "cayenne_metastore_";

/// A key, the check of its value, and why it has no effect.
type NodeSetting = (&'static str, fn(&str) -> Result<(), String>, &'static str);

const OF_RUNTIME: &[NodeSetting] = &[
    ("adaptive_tuning", check_switch, "batch sizes always follow the load; executors log the settings of each table"),
    (
        "shutdown_timeout",
        moot::check_duration,
        "a node that is stopped hands over its leases and ends within its own limit",
    ),
];
const OF_QUERY: &[NodeSetting] = &[
    ("memory_limit", check_size, "memory is set per node; start the nodes with --memory"),
    ("target_partitions", check_count, "parallelism is set per executor; start executors with --streams"),
    ("temp_directory", moot::check_local_path, "each executor spills to its own data directory (--data-dir)"),
];
const OF_CPU: &[NodeSetting] =
    &[("cores", check_cores, "each node uses the cores of its machine or cgroup; limit executors with --streams")];

/// What a spec says about all its datasets.
#[derive(Debug, Default)]
pub(super) struct Runtime {
    pub(super) snapshots: Defaults,
    /// For datasets without a `ready_state`; `None` for `on_load`.
    pub(super) ready_state: Option<&'static str>,
    /// `params.dedicated_thread_pool: disabled`
    pub(super) shares_threads: bool,
    /// `params.cayenne_metastore_*`, for datasets that do not set them.
    pub(super) metastore: Params,
    pub(super) results_cache: Option<Option<ResultsCacheOptions>>,
}

impl Runtime {
    pub(super) fn read(top: &mut Fields<'_>, problems: &mut Problems) -> Self {
        let mut runtime = Self::default();
        if let Some(mut fields) = top.section("runtime", problems) {
            runtime.snapshots.read_state(&mut fields, problems);
            let ready_state = fields.one_of(stored::READY_STATE, READY_STATES, problems);
            runtime.ready_state = ready_state.filter(|state| *state != READY_STATES[0]);
            if let Some(mut params) = fields.section("params", problems) {
                let pool = params.one_of(stored::THREAD_POOL, &["sql_engine", "enabled", "disabled"], problems);
                runtime.shares_threads = pool == Some("disabled");
                runtime.metastore = read_metastore(&mut params, problems);
                check_moot_params(&mut params, problems);
                params.finish_with_warnings(problems);
            }
            runtime.results_cache = results_cache::read(&mut fields, problems);
            check_node_settings(&mut fields, problems);
            for (key, problem) in SECURITY_KEYS {
                if let Some((path, _)) = fields.get(key) {
                    problems.add(&path, problem);
                }
            }
            fields.finish_with_warnings(problems);
        }
        runtime.snapshots.read_legacy(top, problems);
        runtime
    }
}

fn read_metastore(params: &mut Fields<'_>, problems: &mut Problems) -> Params {
    let mut found = Params::new();
    for name in storage_options().filter(|name| name.starts_with(METASTORE_PREFIX)) {
        let Some((path, text)) = params.scalar(name, problems) else { continue };
        match check_param(name, &text) {
            Ok(()) => drop(found.insert(name.to_owned(), text.trim().to_owned())),
            Err(problem) => problems.add(&path, problem),
        }
    }
    found
}

/// The parameters without effect: those that are moot, and those that belong to a dataset.
fn check_moot_params(params: &mut Fields<'_>, problems: &mut Problems) {
    let of_datasets = storage_options().filter(|name| !name.starts_with(METASTORE_PREFIX));
    for name in moot::names().chain(of_datasets.filter(|name| moot::names().all(|moot| moot != *name))) {
        let Some((path, text)) = params.scalar(name, problems) else { continue };
        let misplaced = || "it has no effect here: write it in `acceleration.params` of a dataset".to_owned();
        match moot::notice(name, &text).unwrap_or_else(|| check_param(name, &text).map(|()| misplaced())) {
            Ok(notice) => problems.warn(&path, notice),
            Err(problem) => problems.add(&path, problem),
        }
    }
}

fn storage_options() -> impl Iterator<Item = &'static str> {
    let options = OptionSpec::all().iter().filter(|option| option.group == Group::Storage);
    options.flat_map(|option| option.names.iter().copied())
}

fn check_node_settings(runtime: &mut Fields<'_>, problems: &mut Problems) {
    check_each(runtime, OF_RUNTIME, problems);
    for (section, settings) in [("query", OF_QUERY), ("cpu", OF_CPU)] {
        if let Some(mut fields) = runtime.section(section, problems) {
            check_each(&mut fields, settings, problems);
            fields.finish_with_warnings(problems);
        }
    }
}

fn check_each(fields: &mut Fields<'_>, settings: &[NodeSetting], problems: &mut Problems) {
    for &(key, check, reason) in settings {
        let Some((path, text)) = fields.scalar(key, problems) else { continue };
        match check(text.trim()) {
            Ok(()) => problems.warn(&path, format!("it has no effect: {reason}")),
            Err(problem) => problems.add(&path, problem),
        }
    }
}

fn require(valid: bool, text: &str, advice: &str) -> Result<(), String> {
    if valid { Ok(()) } else { Err(format!("`{text}` is not possible here: write {advice}")) }
}

fn check_switch(text: &str) -> Result<(), String> {
    require(["enabled", "disabled", "true", "false"].contains(&text), text, "`enabled` or `disabled`")
}

fn check_count(text: &str) -> Result<(), String> {
    require(text.parse::<u32>().is_ok_and(|count| count > 0), text, "a whole number of at least 1")
}

/// Also in Kubernetes' thousandths, as `500m`.
fn check_cores(text: &str) -> Result<(), String> {
    let valid = ["auto", "all"].contains(&text) || is_positive(text.strip_suffix('m').unwrap_or(text));
    require(valid, text, "a number of cores")
}

fn check_size(text: &str) -> Result<(), String> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_alphabetic() || c == '%').unwrap_or(text.len()));
    let unit = unit.to_ascii_lowercase();
    let scale = unit.strip_suffix('b').unwrap_or(&unit);
    let is_unit = ["", "%", "k", "m", "g", "t", "ki", "mi", "gi", "ti"].contains(&scale);
    require(is_unit && is_positive(number.trim()), text, "a size such as 4GiB")
}

fn is_positive(text: &str) -> bool {
    text.parse::<f64>().is_ok_and(|number| number > 0.0 && number.is_finite())
}

/// Notices for the format's environment variables that `is_set`. None of them has an effect.
pub fn environment_notices(is_set: impl Fn(&str) -> bool) -> Vec<String> {
    let variables = [
        ("CAYENNE_SCAN_VIEW_FRESHNESS_MS", "every query reads the latest committed version"),
        ("SPICE_INSTANCE_ID", "each node keeps its identity in its data directory"),
    ];
    let given = variables.into_iter().filter(|(name, _)| is_set(name));
    given.map(|(name, reason)| format!("the environment variable {name} has no effect: {reason}")).collect()
}
