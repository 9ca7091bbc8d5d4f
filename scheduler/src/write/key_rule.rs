//! What a plain insert or a load does with a primary key that exists, and how it tells of a duplicate.
use std::collections::BTreeMap;

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error, ErrorKind},
    release::ClusterVersion,
    spec::settings::keeps_repeats,
    table_options::{ON_CONFLICT, TIME_COLUMN},
};
use ancho_exec::plan::changes::KeyRule;

use super::WriteKind;
pub(crate) use crate::permit::replaces;

/// The rule for a client's rows. `None` if the table enforces no key.
pub(crate) fn of(state: &ClusterState, table: &Table, dialect: SqlDialect) -> Option<KeyRule> {
    table.replaces_rows(state.cluster_version())?;
    Some(match replaces(state, table, dialect) {
        false => KeyRule::Unique,
        true if table.params.contains_key(ON_CONFLICT) && table.params.contains_key(TIME_COLUMN) => KeyRule::Newest,
        true => KeyRule::LastArrival,
    })
}

/// Completes the options that a client gives: whoever names a version column asks for upserts.
pub(crate) fn imply(state: &ClusterState, params: &mut BTreeMap<String, String>) {
    if state.cluster_version() >= ClusterVersion::V5 && params.contains_key(TIME_COLUMN) && !keeps_repeats(params) {
        params.entry(ON_CONFLICT.to_owned()).or_insert_with(|| "replace".to_owned());
    }
}

/// The error of plain inserts that have not read their table. If a concurrent write took a key, another run would fail too.
pub(crate) fn lost_key(error: Error, table: &str) -> Error {
    if error.kind != ErrorKind::Conflict || !error.is_key_taken() {
        return error;
    }
    let text = format!("table {table}: another row has the key of a new one; nothing was changed");
    Error::invalid(text).with(Condition::DuplicateKey).with_taken_key()
}

/// Adds how to avoid it, mostly by asking for upserts, to the error about a duplicate primary key.
pub(crate) fn with_remedy(mut error: Error, state: &ClusterState, table: &Table, kind: WriteKind<'_>) -> Error {
    let is_duplicate = error.is_key_taken() && error.has_condition(Condition::DuplicateKey);
    // Of all whole loads, only those of a materialized view refuse a repeated key.
    if is_duplicate && matches!(kind, WriteKind::Refresh(_) | WriteKind::Reload(..)) {
        error.message += ". Choose among the query's rows with DISTINCT ON, name a time_column outside the key to keep \
                          the newest, or create the view with another key";
        return error;
    }
    if !is_duplicate || table.replaces_rows(state.cluster_version()) != Some(false) {
        return error;
    }
    let option = format!("ALTER TABLE {} SET ({ON_CONFLICT} = 'replace')", table.name);
    let remedy = match kind {
        WriteKind::Append => format!("write ON CONFLICT or INSERT OR REPLACE, or for all inserts and loads, {option}"),
        WriteKind::Overwrite => option,
        WriteKind::Fill => {
            format!("create the table WITH ({ON_CONFLICT} = 'replace'), or import with --on-conflict replace")
        }
        _ => return error,
    };
    error.message = format!("{}. To replace rows by key, {remedy}", error.message);
    error
}
