//! Validation of one option that a user gives.
use super::{
    Group, INDEXES, OPTIONS, OptionSpec, TIME_COLUMN,
    aggregates::MAINTAINED_AGGREGATES,
    durability::{DURABILITY, REPLICAS},
    moot,
    values::{Refused, Values},
};
use crate::table::fields::nearest;

const NOT_OFFERED: &str = "this parameter is known but not offered by this version: remove it";
const RENAMED_CLUSTERING: &str = "this parameter is withdrawn: write `cayenne_cluster_by`";

/// Parameters that the format knows. They are refused rather than ignored; a wrong value is reported first.
const UNSUPPORTED: &[(&str, &dyn Values)] = &[("cayenne_datalake_clustering_columns", &Refused(RENAMED_CLUSTERING))];

/// Whether a table may have this engine parameter with this value.
///
/// # Errors
/// Says why not, and what to write.
pub fn check_param(name: &str, value: &str) -> Result<(), String> {
    if let Some(notice) = moot::notice(name, value) {
        return Err(format!("{}: remove it", notice?));
    }
    let (_, values) = params().find(|(known, _)| *known == name).ok_or_else(|| unknown(name))?;
    values.check(value.trim())?;
    OptionSpec::find(name).map(drop).ok_or_else(|| NOT_OFFERED.to_owned())
}

/// As [`check_param`], of an option in `CREATE TABLE … WITH (…)`, which are these parameters, the time column and what
/// is to be done about snapshots.
///
/// # Errors
/// Says why not, and what to write.
pub fn check_table_option(name: &str, value: &str) -> Result<(), String> {
    match OptionSpec::find(name) {
        // Checked together, see `contradictions` and `snapshot_problem` in `spec::settings`.
        Some(option) if option.group == Group::Snapshots || [REPLICAS, DURABILITY].contains(&name) => Ok(()),
        Some(option) if option.group == Group::General => option.values.check(value),
        _ => check_param(name, value),
    }
}

/// Every name that `acceleration.params` knows, supported or not.
fn params() -> impl Iterator<Item = (&'static str, &'static dyn Values)> {
    let storage = OPTIONS.iter().filter(|option| option.group == Group::Storage);
    let supported = storage.flat_map(|option| option.names.iter().map(move |name| (*name, option.values)));
    supported.chain(UNSUPPORTED.iter().copied())
}

fn unknown(key: &str) -> String {
    if key == TIME_COLUMN {
        return "it belongs to the dataset itself: write it beside `name`".to_owned();
    }
    if [INDEXES, MAINTAINED_AGGREGATES, REPLICAS, DURABILITY].contains(&key) {
        return "it belongs to the acceleration itself: write it beside `params`".to_owned();
    }
    match nearest(key, params().map(|(name, _)| name).chain(moot::names())) {
        Some(near) => format!("unknown parameter; did you mean `{near}`?"),
        None => "unknown parameter: the engine's parameters start with `cayenne_`".to_owned(),
    }
}
