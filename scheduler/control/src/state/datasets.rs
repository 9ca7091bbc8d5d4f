//! What holds of datasets only: their rows may be had again from the source, a pin puts an older copy in front of them, and what
//! went wrong with them last is kept for whoever asks.
use std::sync::Arc;

use ancho_core::{
    error::Error,
    release::ClusterVersion,
    snapshot::policy::OnFailure,
    spec::{CHANGES_MODE, DatasetSpec, Writes},
};

use super::{
    apply::Applied,
    cluster::{ClusterState, Dataset, Table, TableName},
    command::Outcome,
    schemas::is_internal_schema,
};

/// The schema of tables that hold the pinned snapshot of the dataset of their name. Statements cannot name it.
const PINNED_SCHEMA: &str = "pinned";
/// Longest text of a trouble in bytes: it is in every copy of the state.
const MAX_TROUBLE: usize = 1000;
pub(super) const TOPIC_PREFIX: &str = "kafka:";

impl TableName {
    /// Of a dataset. A dot in its name ends the schema.
    #[must_use]
    pub fn of_dataset(name: &str) -> Self {
        match name.split_once('.') {
            Some((PINNED_SCHEMA, table)) => Self::public(table).pinned(),
            Some((schema, table)) => Self { schema: schema.into(), table: table.into() },
            None => Self::public(name),
        }
    }

    /// The name of the dataset whose rows it holds, also if it is the copy of a pinned snapshot.
    #[must_use]
    pub fn dataset_name(&self) -> String {
        if is_internal_schema(&self.schema) { self.table.clone() } else { self.to_string() }
    }

    /// Of the table in which the substitute for one of its lost partitions is made.
    #[must_use]
    pub fn recovered(&self) -> Self {
        Self { schema: "recovered".into(), table: self.to_string() }
    }

    /// Of the copy of its pinned snapshot.
    #[must_use]
    pub fn pinned(&self) -> Self {
        Self { schema: PINNED_SCHEMA.into(), table: self.dataset_name() }
    }

    /// Whether it is of such a copy.
    #[must_use]
    pub fn is_pinned_copy(&self) -> bool {
        self.schema == PINNED_SCHEMA
    }
}

impl Dataset {
    /// Whether a client sends its changes, so that no source has its rows.
    pub(crate) fn is_pushed(&self) -> bool {
        self.from.starts_with("cdc:")
    }

    pub(crate) fn is_sink(&self) -> bool {
        self.from == "sink" || self.from.starts_with("sink:")
    }

    /// Whether its rows could be loaded again.
    pub(crate) fn has_source(&self) -> bool {
        !self.is_pushed() && !self.is_sink()
    }

    /// What was applied.
    ///
    /// # Errors
    /// `Internal` for a definition of a later release.
    pub fn spec(&self) -> Result<DatasetSpec, Error> {
        DatasetSpec::from_definition(&self.definition).map_err(|e| {
            Error::internal(format!("the definition of the dataset from {} cannot be read: {e}", self.from))
        })
    }
}

impl Table {
    /// Whether it is a `cdc:` dataset.
    #[must_use]
    pub fn is_pushed(&self) -> bool {
        self.dataset.as_ref().is_some_and(Dataset::is_pushed)
    }

    /// Whether it is a `sink` dataset.
    #[must_use]
    pub fn is_sink(&self) -> bool {
        self.dataset.as_ref().is_some_and(Dataset::is_sink)
    }

    /// Whether it is a `kafka:` dataset.
    #[must_use]
    pub fn is_topic(&self) -> bool {
        self.dataset.as_ref().is_some_and(|dataset| dataset.from.starts_with(TOPIC_PREFIX))
    }

    /// Whether its rows follow the change stream of a remote source.
    #[must_use]
    pub fn is_streamed(&self) -> bool {
        let changes =
            self.dataset.as_ref().filter(|dataset| dataset.refresh_mode == CHANGES_MODE && !dataset.is_pushed());
        changes.is_some_and(|dataset| dataset.spec().is_ok_and(|spec| spec.is_streamed() && spec.refresh().accelerated))
    }

    /// Whether it is loaded from its source again, unasked, when a partition is lost. Never if that would undo a write,
    /// unless it lives in memory, where none is promised to last.
    #[must_use]
    pub fn is_reloadable(&self) -> bool {
        let as_loaded = |dataset: &Dataset| dataset.refresh_mode == "full" && dataset.loaded_version == self.version;
        let from_snapshot = self.dataset.as_ref().is_some_and(|dataset| dataset.served.is_some());
        let may = || from_snapshot || self.snapshot_policy().is_ok_and(|policy| policy.on_failure != OnFailure::Retry);
        self.load.is_none()
            && (self.is_published_elsewhere()
                || self.is_in_memory()
                || (self.is_streamed() && self.writes() != Writes::Local)
                || (self.dataset.as_ref().is_some_and(as_loaded) && may()))
    }
}

impl ClusterState {
    /// The name that a dataset with this table has, if there can be one.
    pub(super) fn dataset_key(&self, name: &TableName) -> Option<String> {
        let is_possible = match self.cluster_version() < ClusterVersion::V3 {
            true => name.schema == "public",
            false => !is_internal_schema(&name.schema) && !name.schema.contains('.') && !name.table.contains('.'),
        };
        is_possible.then(|| name.to_string())
    }

    /// The table that queries read in the place of a dataset whose snapshot is pinned.
    #[must_use]
    pub fn pinned_copy(&self, table: &Table) -> Option<&Arc<Table>> {
        if table.dataset.is_none() || table.is_published_elsewhere() {
            return None;
        }
        self.table(&table.name.pinned()).filter(|copy| copy.load.is_none())
    }

    /// Whether a name is that of a dataset, with rows or without any yet.
    #[must_use]
    pub fn is_dataset(&self, name: &TableName) -> bool {
        self.awaited(name).is_some() || self.table(name).is_some_and(|table| table.dataset.is_some())
    }

    pub(super) fn note_trouble(&mut self, name: &TableName, trouble: Option<String>) -> Applied {
        match trouble.filter(|_| self.is_dataset(name)) {
            Some(mut trouble) => {
                trouble.truncate(trouble.floor_char_boundary(MAX_TROUBLE));
                self.troubles.insert(name.to_string(), trouble)
            }
            None => self.troubles.remove(&name.to_string()),
        };
        Ok(Outcome::Done)
    }

    /// Of one that is dropped.
    pub(super) fn forget_dataset(&mut self, name: &TableName) {
        let Some(key) = self.dataset_key(name) else { return };
        self.awaited.remove(&key);
        self.troubles.remove(&key);
        self.troubles.remove(&name.pinned().to_string());
        self.refreshes.forget(&key);
        for name in [name.pinned(), name.recovered()] {
            if let Some(copy) = self.table(&name) {
                self.remove_table(copy.id);
            }
        }
    }
}
