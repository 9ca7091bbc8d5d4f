//! What a table remembers of its last load, as its source position.
//!
//! It is stored after the commit of the rows. If that fails, the next append reads the source again and finds nothing new.
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, PositionUpdate, RefreshReport, Table},
};
use ancho_core::{
    duration,
    error::{Error, Result},
    ids::TableId,
    spec::DatasetSpec,
};
use ancho_planner::catalog::changes::TableVersion;
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::origin::digest;

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Checkpoint {
    /// The columns that `refresh_sql` selected; `None` for all.
    pub(super) selected: Option<Vec<String>>,
    pub(super) appended: Option<Appended>,
    /// The source's commit that an append has read, if the source numbers them; of files, their latest modification time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sequence: Option<i64>,
    /// The digest of the versions that a query has read. It commits with the rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) inputs: Option<String>,
    /// Of a view that can be refreshed incrementally.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) basis: Option<Basis>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) report: Option<RefreshReport>,
}

/// What the rows of a view were computed from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Basis {
    /// A restore may give the position to another table.
    pub(super) view: TableId,
    /// The digest of the query's plan.
    pub(super) meaning: String,
    pub(super) inputs: Vec<TableVersion>,
    /// The time of the query, by which rows of its tables had expired.
    pub(super) at_micros: i64,
}

/// An append has brought the table up to date with this state of its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Appended {
    /// Digest of the definition, with the `refresh_sql` that was in effect.
    spec: String,
    version: u64,
    refreshed_at_ms: Option<u64>,
    pub(super) fingerprint: String,
    /// Microseconds since 1970, if the dataset tells new files by their modification time.
    newest_file: Option<i64>,
}

impl Checkpoint {
    /// That of a table; an empty one if it has none.
    pub(super) fn of(state: &ClusterState, table: &Table) -> Self {
        state.position(table.id).and_then(|token| serde_json::from_str(token).ok()).unwrap_or_default()
    }

    /// The last append, if neither the spec nor a statement has changed what the next one would find.
    pub(super) fn last_append(&self, spec: &DatasetSpec, table: &Table) -> Option<&Appended> {
        let (last, dataset) = (self.appended.as_ref()?, table.dataset.as_ref()?);
        // Retention advances `loaded_version` and leaves the time of the refresh.
        let only_evicted = dataset.loaded_version == table.version && dataset.refreshed_at_ms == last.refreshed_at_ms;
        let holds = dataset.refreshed_at_ms.is_some()
            && (last.version == table.version || only_evicted)
            && !spec.acceleration.recreate
            && last.spec == digest([spec.definition()]);
        holds.then_some(last)
    }

    /// Stores it, unless the table has it already.
    ///
    /// # Errors
    /// `Conflict` if another load stored one since `state`; those of the log.
    pub(super) async fn store(&self, node: &RaftNode, state: &ClusterState, table: &Table) -> Result<()> {
        if Self::of(state, table) == *self {
            return Ok(());
        }
        propose(node, Command::SetPositions { positions: vec![self.update(state, table)?] }).await.map(drop)
    }

    /// What replaces the checkpoint that the table has in `state`.
    pub(super) fn update(&self, state: &ClusterState, table: &Table) -> Result<PositionUpdate> {
        let token = serde_json::to_string(self).map_err(|error| Error::internal(error.to_string()))?;
        Ok(PositionUpdate { table: table.id, expected: state.position(table.id).map(str::to_owned), token })
    }
}

impl Appended {
    /// For the table as the append left it.
    pub(super) fn new(spec: &DatasetSpec, table: &Table, fingerprint: String, newest_file: Option<i64>) -> Self {
        let refreshed_at_ms = table.dataset.as_ref().and_then(|dataset| dataset.refreshed_at_ms);
        Self { spec: digest([spec.definition()]), version: table.version, refreshed_at_ms, fingerprint, newest_file }
    }

    /// Keeps only what tells which files were read, so that the next append does not skip the source.
    pub(super) fn unrepeatable(self) -> Self {
        Self { spec: String::new(), ..self }
    }

    /// Older files need not be read. Those of just this time are, since more of them may have come.
    pub(super) fn files_since(&self, spec: &DatasetSpec) -> Option<DateTime<Utc>> {
        let overlap = spec.acceleration.refresh_append_overlap.as_deref().and_then(duration::parse).unwrap_or_default();
        // An earlier release also stored times in the future.
        let newest = self.newest_file.filter(|at| *at <= super::retention::now().timestamp_micros())?;
        DateTime::from_timestamp_micros(newest.checked_sub(overlap.as_micros().try_into().ok()?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_position_of_an_incremental_view_opens() {
        let stored = include_str!("../../../integration/fixtures/incremental_view/position.json").trim_end();
        let checkpoint: Checkpoint = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), stored);
        assert_eq!(checkpoint.basis.unwrap().inputs[0].version, 12);
        assert_eq!(checkpoint.report.unwrap().mode(), "incremental");
    }
}
