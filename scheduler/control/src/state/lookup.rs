//! Finds a table by name, or says why it cannot be used.
use std::sync::Arc;

use ancho_core::error::{Error, Result};

use crate::state::{Awaited, ClusterState, Table, TableName, datasets::TOPIC_PREFIX};

/// A table whose first rows are on their way.
#[must_use]
pub fn still_loading(table: &Table) -> Error {
    Error::unavailable(format!(
        "table {} has not been loaded yet; try again (if its load was broken off, it is removed within a minute)",
        table.name
    ))
}

/// A dataset that waits for what it mirrors, or for its source.
#[must_use]
pub fn awaited(name: &TableName, dataset: &Awaited) -> Error {
    if dataset.from.starts_with(TOPIC_PREFIX) {
        return Error::not_found(format!(
            "table {name} not found: it is created when the first message of {} is read; `ancho datasets` shows its status",
            dataset.from
        ));
    }
    if dataset.is_remote() {
        return Error::not_found(format!(
            "table {name} not found: its source {} has not answered yet; `ancho datasets` shows the cause",
            dataset.from
        ));
    }
    Error::unavailable(format!(
        "table {name} waits for the first snapshot to be published in {}; it is served as soon as there is one",
        dataset.from
    ))
}

/// The table of this name.
///
/// # Errors
/// `NotFound`; `Unavailable` for a dataset that waits for what it mirrors.
pub fn existing(state: &ClusterState, name: &TableName) -> Result<Arc<Table>> {
    state.check_no_view(name)?;
    state.table(name).cloned().ok_or_else(|| match state.awaited(name) {
        Some(dataset) => awaited(name, dataset),
        None => Error::unknown_table(&name),
    })
}
