//! Where the values of today's columns are in events from before the table was altered.
use std::collections::HashMap;

use ancho_core::source::remote::debezium::RENAMED_COLUMNS;

use super::{
    message::Database,
    schema::{Columns, Encoding},
};

/// The value of a column in an older event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// That of a column of the event.
    Column(String),
    /// What all rows got when it was added, as JSON.
    Constant(Encoding, String),
    /// It was added with values that no event has.
    Unknown,
    /// It may have been renamed; with what to tell the user.
    Ambiguous(String),
}

/// The origins of the last version's columns in the first version. `declared` are old and new names.
pub(super) fn origins(versions: &[&Columns], declared: &[(String, String)]) -> HashMap<String, Origin> {
    let names = versions.last().into_iter().flat_map(|last| &last.names);
    let mut origins: HashMap<_, _> = names.map(|name| (name.clone(), Origin::Column(name.clone()))).collect();
    for pair in versions.windows(2).rev() {
        let renames = renames(pair[0], pair[1], declared);
        for origin in origins.values_mut() {
            if let Origin::Column(name) = origin {
                *origin = before(name, pair[0], pair[1], &renames);
            }
        }
    }
    origins
}

/// The old and new names that are certain.
fn renames(old: &Columns, new: &Columns, declared: &[(String, String)]) -> Vec<(String, String)> {
    let applies = |(from, to): &&(String, String)| match to.as_str() {
        "" => !new.has(from),
        to => old.has(from) && new.has(to) && !old.has(to),
    };
    let mut renames: Vec<_> = declared.iter().filter(applies).cloned().collect();
    // PostgreSQL adds columns only at the end, so those before one that has kept its place are the old ones.
    if new.database == Database::Postgres && old.untyped.is_none() && new.untyped.is_none() {
        let pairs = || old.names.iter().zip(&new.names);
        let kept = pairs().rposition(|(from, to)| from == to).unwrap_or(0);
        let is_declared = |name: &String| declared.iter().any(|(from, _)| from == name);
        let renamed = pairs().take(kept).filter(|(from, to)| !old.has(to) && !is_declared(from));
        renames.extend(renamed.map(|(from, to)| (from.clone(), to.clone())));
    }
    renames
}

fn before(name: &str, old: &Columns, new: &Columns, renames: &[(String, String)]) -> Origin {
    let is_renamed = |name: &str| renames.iter().any(|(from, _)| from == name);
    if let Some((from, _)) = renames.iter().find(|(_, to)| to == name) {
        return Origin::Column(from.clone());
    }
    if old.has(name) && !is_renamed(name) {
        return Origin::Column(name.to_owned());
    }
    // In PostgreSQL, a column that now comes after this one may be a new one with this one's old name.
    let is_ordered = new.database == Database::Postgres && new.untyped.is_none();
    let is_later =
        |other: &String| is_ordered && new.names.iter().skip_while(|own| *own != name).any(|own| own == other);
    if let Some(gone) = old.names.iter().find(|other| !is_renamed(other) && (!new.has(other) || is_later(other))) {
        return Origin::Ambiguous(format!(
            "the event is older than column {name}, which may be {gone} under a new name; set `{RENAMED_COLUMNS}` to \
             `{gone}={name}` if it is, or to `{gone}=` if {gone} was dropped, or take a new snapshot"
        ));
    }
    match (new.encoding(name), new.initial_values.get(name)) {
        (Some(encoding), Some(json)) => Origin::Constant(encoding.clone(), json.clone()),
        _ => Origin::Unknown,
    }
}
