//! Reads `acceleration.params`, and checks table options against each other. They are declared in [`crate::table::table_options`].
use std::collections::BTreeMap;

use serde_norway::{Mapping, Value};

use crate::{
    store::{cold_tier, snapshot::SnapshotLocation},
    table::{
        fields::{KeyPath, Problems, kind, scalar},
        table_options::{
            CLUSTER_BY, IN_MEMORY, MEMORY_LIMIT, ON_CONFLICT, OptionSpec, SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS,
            TableOptions, check_param, durability, moot, snapshots::SnapshotPolicy,
        },
    },
};

/// Where a table's own options have its snapshots go, if they say so.
///
/// # Errors
/// Says which option is wrong, and what to write.
pub fn snapshot_location(
    params: &BTreeMap<String, String>,
) -> Result<Option<SnapshotLocation>, (&'static str, String)> {
    let options = TableOptions::parse(params);
    options.check_valid(SNAPSHOTS_PARAMS)?;
    match options.snapshots_location {
        Some(url) => SnapshotLocation::parse(&url, &options.snapshots_params.unwrap_or_default())
            .map(Some)
            .map_err(|problem| (SNAPSHOTS_LOCATION, problem)),
        None if options.snapshots_params.is_some() => Err((
            SNAPSHOTS_PARAMS,
            "it says how `snapshots_location` is reached, which is missing: add that".to_owned(),
        )),
        None => Ok(None),
    }
}

/// What is wrong with what a table's options say about snapshots: the option to change, and why. `has_source` tells datasets from
/// tables that statements write to.
#[must_use]
pub fn snapshot_problem(params: &BTreeMap<String, String>, has_source: bool) -> Option<(&'static str, String)> {
    SnapshotPolicy::of(params, has_source).err()
}

/// What is wrong with parameters that are each in order: the parameter to change, and why.
#[must_use]
pub fn contradictions(params: &BTreeMap<String, String>) -> Vec<(&'static str, String)> {
    let options = TableOptions::parse(params);
    let twice = OptionSpec::all().iter().filter_map(|option| {
        let &[short, long] = option.names else { return None };
        let (a, b) = (params.get(long)?, params.get(short)?);
        (a != b)
            .then(|| (short, format!("`{b}` contradicts `{long}: {a}`, which is the same setting: keep one of them")))
    });
    let both = (!options.sort_columns.is_empty() && !options.cluster_by.is_empty())
        .then(|| (CLUSTER_BY, "it cannot be combined with `sort_columns`: remove one of them".to_owned()));
    let unbounded = (params.contains_key(MEMORY_LIMIT) && !options.in_memory)
        .then(|| (MEMORY_LIMIT, "it is a setting of datasets with `mode: memory`: remove it".to_owned()));
    let unsought = (options.replaces_rows && !options.detects_conflicts)
        .then(|| (ON_CONFLICT, "`pk_conflict_detection = none` replaces no row: remove one of them".to_owned()));
    twice
        .chain(unsought)
        .chain(both)
        .chain(unbounded)
        .chain(snapshot_location(params).err())
        .chain(durability::problem(params))
        .chain(cold_tier::problems(params))
        .collect()
}

/// Whether rows are added whatever their keys.
#[must_use]
pub fn keeps_repeats(params: &BTreeMap<String, String>) -> bool {
    !TableOptions::parse(params).detects_conflicts
}

/// The columns of each secondary index.
#[must_use]
pub fn indexes(params: &BTreeMap<String, String>) -> Vec<Vec<String>> {
    TableOptions::parse(params).indexes
}

/// Adds what is written to `params`, which follow from other keys.
pub(super) fn read(
    path: &KeyPath,
    value: &Value,
    mut params: BTreeMap<String, String>,
    problems: &mut Problems,
) -> BTreeMap<String, String> {
    let mut given = params.clone();
    let Value::Mapping(map) = value else {
        problems.add(path, format!("`params` must be a map of names and values, not {}", kind(value)));
        return params;
    };
    for (key, value) in map {
        let key = scalar(key).unwrap_or_default();
        let path = path.key(&key);
        let Some(text) = scalar(value) else {
            problems.add(&path, format!("a single value is needed here, not {}", kind(value)));
            continue;
        };
        match moot::notice(&key, &text) {
            Some(Ok(_)) if key == moot::MEMORY_TIER_BYTES && sets_memory_limit(&params, map) => {
                // `auto` and 0 leave the default.
                if let Ok(bytes @ 1..) = text.trim().parse::<u64>() {
                    params.insert(MEMORY_LIMIT.to_owned(), bytes.div_ceil(1 << 20).to_string());
                }
                continue;
            }
            Some(Ok(notice)) => {
                problems.warn(&path, notice);
                continue;
            }
            Some(Err(problem)) => {
                problems.add(&path, problem);
                continue;
            }
            None => {}
        }
        match check_param(&key, &text) {
            Ok(()) => {
                params.insert(key.clone(), text.trim().to_owned());
            }
            Err(message) => problems.add(&path, message),
        }
        given.insert(key, text.trim().to_owned());
    }
    for (name, notice) in cold_tier::unused(&given) {
        given.remove(name);
        if params.remove(name).is_some() {
            problems.warn(&path.key(name), notice);
        }
    }
    for (name, message) in contradictions(&given) {
        problems.add(&path.key(name), message);
    }
    params
}

/// Whether the dataset is in memory and leaves its limit to the other name of that setting.
fn sets_memory_limit(params: &BTreeMap<String, String>, written: &Mapping) -> bool {
    params.contains_key(IN_MEMORY) && !written.contains_key(MEMORY_LIMIT)
}
