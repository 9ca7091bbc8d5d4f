//! The action `ancho.apply` and its reply.
use ancho_core::error::{Error, ErrorKind};
use serde::Deserialize;

use crate::connection::Connection;

/// The reply of the action `ancho.apply`.
#[derive(Debug, Deserialize)]
pub struct ApplyReply {
    /// One entry per dataset.
    pub changes: Vec<Change>,
    /// What is better written otherwise.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Where snapshots go from now on, if that has changed.
    pub location: Option<String>,
    /// Whether the results cache is on, if its settings have changed.
    pub results_cache: Option<bool>,
}

/// What happened to one table.
#[derive(Debug, Deserialize)]
pub struct Change {
    /// The table.
    pub table: String,
    /// `created`, `restored`, `refreshed`, `appended`, `adjusted`, `replaced`, `blocked`, `unchanged` or `failed`.
    pub action: String,
    /// Where its rows come from, or why it failed; may be empty.
    #[serde(default)]
    pub detail: String,
    /// The kind of the error, where it failed.
    #[serde(default)]
    pub error: Option<ErrorKind>,
    /// Rows that the table has now, where rows were loaded.
    #[serde(default)]
    pub rows: Option<u64>,
}

impl Change {
    /// Why it failed, if it did.
    fn failure(&self) -> Option<Error> {
        let error = Error::new(self.error?, self.detail.as_str());
        Some(error.context(&format!("dataset {}", self.table)))
    }
}

impl ApplyReply {
    /// The failures, in the order of the datasets.
    pub fn failures(&self) -> impl Iterator<Item = Error> {
        self.changes.iter().filter_map(Change::failure)
    }
}

/// Sends a spec to the cluster.
///
/// # Errors
/// What the cluster answers to the spec as a whole; datasets that failed are in the reply.
pub async fn send(connection: &mut Connection, yaml: &str) -> anyhow::Result<ApplyReply> {
    connection.ask("ancho.apply", yaml).await
}
