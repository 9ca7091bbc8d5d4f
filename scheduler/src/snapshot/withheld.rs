//! Shows in a dataset's status why its automatic snapshots are refused. Pure.
use std::collections::BTreeMap;

use ancho_control::state::{ClusterState, Command, Table};
use ancho_core::{
    error::{Error, ErrorKind},
    ids::TableId,
};
use uuid::Uuid;

/// Marks the messages that are ours to remove, also those of a former leader.
const PREFIX: &str = "no snapshot is published: ";

/// The refusals that the leader has seen, each with the table's newest snapshot at that time.
#[derive(Debug, Default)]
pub(super) struct Withheld(BTreeMap<TableId, (String, Option<Uuid>)>);

impl Withheld {
    /// An attempt has ended. Failures that pass by themselves are left to the log and the metrics.
    pub(super) fn ended(&mut self, state: &ClusterState, table: TableId, failure: Option<&Error>) {
        match failure {
            None => {
                self.0.remove(&table);
            }
            Some(error) if matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unsupported) => {
                self.0.insert(table, (format!("{PREFIX}{}", error.message), newest(state, table)));
            }
            Some(_) => {}
        }
    }

    /// The commands that bring the statuses up to date. The error of a failed refresh is left in place.
    pub(super) fn updates(&mut self, state: &ClusterState) -> Vec<Command> {
        let is_automatic = |table: &Table| table.snapshot_policy().is_ok_and(|policy| policy.automatic.is_some());
        self.0.retain(|id, (_, then)| {
            *then == newest(state, *id) && state.tables.get(id).is_some_and(|table| is_automatic(table))
        });
        if self.0.is_empty() && state.troubles.is_empty() {
            return Vec::new();
        }
        let datasets = state.listed().filter(|table| table.dataset.is_some());
        datasets
            .filter_map(|table| {
                let trouble = match (self.0.get(&table.id), state.troubles.get(&table.name.to_string())) {
                    (Some((message, _)), None) => Some(message.clone()),
                    (None, Some(shown)) if shown.starts_with(PREFIX) => None,
                    _ => return None,
                };
                Some(Command::NoteTrouble { name: table.name.clone(), trouble })
            })
            .collect()
    }
}

fn newest(state: &ClusterState, table: TableId) -> Option<Uuid> {
    state.snapshots.newest(table).map(|snapshot| snapshot.id)
}
