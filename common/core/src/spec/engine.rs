//! `engine`, `on_conflict` and `acceleration.params`. Cayenne serves datasets that were declared for another engine.
use std::time::Duration;

use serde_norway::{Mapping, Value};

use super::{
    modes::CACHING_MODE,
    refresh_keys::{Keys, in_mode},
    settings,
    stored::{self, Params, check_duration},
};
use crate::table::{
    fields::{Fields, KeyPath, Problems, alternatives, string_map},
    table_options::{OptionSpec, moot},
};

const ENGINES: &[&str] = &["cayenne", "arrow", "duckdb", "postgres", "sqlite", "turso"];
const CONFLICT_ACTIONS: &[&str] = &["drop", "upsert", "upsert_dedup", "upsert_dedup_by_row_id"];

/// Whether another engine than Cayenne is named.
pub(super) fn is_other(fields: &mut Fields<'_>, problems: &mut Problems) -> bool {
    let Some(engine) = fields.one_of("engine", ENGINES, problems).filter(|engine| *engine != ENGINES[0]) else {
        return false;
    };
    let notice = format!("`{engine}` is not part of Ancho: Cayenne serves the dataset, from files on the executors");
    problems.warn(&fields.path("engine"), notice);
    true
}

pub(super) fn check_on_conflict(fields: &mut Fields<'_>, problems: &mut Problems) {
    let path = fields.path("on_conflict");
    let actions = string_map(fields, "on_conflict", problems);
    for (columns, _) in actions.iter().filter(|(_, action)| !CONFLICT_ACTIONS.contains(&action.as_str())) {
        problems.add(&path.key(columns), format!("write {}", alternatives(CONFLICT_ACTIONS)));
    }
    if !actions.is_empty() {
        problems.warn(
            &path,
            "it has no effect: of the rows with one `primary_key`, the newest by `time_column` is kept, or else the last \
             to arrive",
        );
    }
}

/// Adds `acceleration.params` to `params`.
pub(super) fn read_params(
    path: &KeyPath,
    value: &Value,
    other_engine: bool,
    mode: &str,
    mut params: Params,
    problems: &mut Problems,
) -> Params {
    let Value::Mapping(given) = value else { return settings::read(path, value, params, problems) };
    let (mut own, mut caching) = (Mapping::new(), Mapping::new());
    for (key, value) in given {
        let name = key.as_str().unwrap_or_default();
        if name.starts_with("caching_") {
            caching.insert(key.clone(), value.clone());
        } else if other_engine && OptionSpec::find(name).is_none() && !moot::names().any(|known| known == name) {
            problems.warn(&path.key(name), "it has no effect: Cayenne has no such parameter");
        } else {
            own.insert(key.clone(), value.clone());
        }
    }
    read_caching(path, &Value::Mapping(caching), mode, &mut params, problems);
    settings::read(path, &Value::Mapping(own), params, problems)
}

fn read_caching(path: &KeyPath, value: &Value, mode: &str, params: &mut Params, problems: &mut Problems) {
    let Some(mut fields) = Fields::open(path.clone(), value, "`params`", problems) else { return };
    let unused = (mode != CACHING_MODE).then(|| in_mode(mode));
    let mut keys = Keys { fields: &mut fields, params, problems };
    for key in [stored::CACHING_TTL, stored::CACHING_STALE] {
        let time = keys.checked(key, unused.as_deref(), |text| check_duration(text, Duration::ZERO));
        keys.store(key, time);
    }
    keys.word(stored::CACHING_STALE_IF_ERROR, &["disabled", "enabled"], unused.as_deref());
    fields.finish_with_warnings(problems);
}
