//! What the cluster state holds of a change stream, as the position of its table.
use ancho_control::state::{ClusterState, PositionUpdate};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
};
use ancho_sources::changes::Position;
use serde::{Deserialize, Serialize};

/// Longest cause of a halt, in bytes.
const MAX_CAUSE: usize = 400;
/// Why a table without a checkpoint is copied.
pub(super) const NO_POSITION: &str = "it has no position in the change stream";

/// How far the committed rows of a table have come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    token: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) order: Option<u64>,
    /// The age of the oldest change of the commit.
    #[serde(default)]
    pub(super) lag_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) halt: Option<Halt>,
    /// The schema version that the table left here. A commit of rows in those columns expects the checkpoint without it,
    /// and so fails even if the position is the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    altered_from: Option<u64>,
    /// The table's new copy needs a person, so the other datasets of its source do not wait for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) copy_fails: bool,
    /// Why the stream might miss changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) missed: Option<String>,
}

/// Why a stream has ended for good. It is replicated, so that every scheduler knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Halt {
    /// The source no longer has all changes, or the stream cannot get past one of them.
    Gap(String),
    /// The table no longer matches its source, and the leader copies it again.
    Outdated(String),
}

impl Checkpoint {
    pub(super) fn at(position: &Position) -> Self {
        let (token, order) = (position.token.clone(), position.order);
        Self { token, order, lag_ms: 0, halt: None, altered_from: None, copy_fails: false, missed: None }
    }

    /// `None` if it is not known which changes the table has: before its first copy, and after a loss or a restore.
    pub(super) fn of(state: &ClusterState, table: TableId) -> Option<Self> {
        state.tables.get(&table)?.dataset.as_ref()?.refreshed_at_ms?;
        Self::stored(state, table)
    }

    /// Also where the stream of a copy will start.
    pub(super) fn stored(state: &ClusterState, table: TableId) -> Option<Self> {
        serde_json::from_str(state.position(table)?).ok()
    }

    pub(super) fn position(&self) -> Position {
        Position { token: self.token.clone(), order: self.order }
    }

    pub(super) fn altered_from(self, schema_version: u64) -> Self {
        Self { altered_from: Some(schema_version), ..self }
    }

    pub(super) fn halted(self, mut halt: Halt) -> Self {
        let (Halt::Gap(cause) | Halt::Outdated(cause)) = &mut halt;
        cause.truncate(cause.floor_char_boundary(MAX_CAUSE));
        Self { halt: Some(halt), ..self }
    }

    /// What a table that needs a new copy stores to say whether that fails. It may have had no position.
    pub(super) fn with_copy_failing(stored: Option<Self>, copy_fails: bool) -> Self {
        let stored = stored.unwrap_or_else(|| Self::at(&Position { token: String::new(), order: None }));
        let halt = stored.halt.clone().unwrap_or_else(|| Halt::Outdated(NO_POSITION.to_owned()));
        Self { halt: Some(halt), copy_fails, ..stored }
    }

    /// What replaces the stored text `expected` with this.
    pub(super) fn replacing(&self, table: TableId, expected: Option<String>) -> Result<PositionUpdate> {
        let token = serde_json::to_string(self).map_err(|e| Error::internal(format!("encoding a position: {e}")))?;
        Ok(PositionUpdate { table, expected, token })
    }
}

/// What the status of a dataset says after a [`Halt::Gap`] that needs a person.
pub(super) fn gap_error(dataset: &str, cause: &str) -> Error {
    Error::corrupt(format!("the change stream has stopped: {cause}; `ancho refresh {dataset}` copies the table again"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable() {
        let checkpoint = Checkpoint::at(&Position { token: "0/1A".into(), order: Some(26) });
        let text = |checkpoint: &Checkpoint| checkpoint.replacing(TableId(1), None).unwrap().token;
        assert_eq!(text(&checkpoint), r#"{"token":"0/1A","order":26,"lag_ms":0}"#);
        let halted = checkpoint.clone().halted(Halt::Gap("no slot".into()));
        assert_eq!(text(&halted), r#"{"token":"0/1A","order":26,"lag_ms":0,"halt":{"gap":"no slot"}}"#);
        assert_eq!(serde_json::from_str::<Checkpoint>(&text(&halted)).unwrap(), halted);
        let failing = Checkpoint::with_copy_failing(Some(halted.clone()), true);
        assert_eq!(
            text(&failing),
            r#"{"token":"0/1A","order":26,"lag_ms":0,"halt":{"gap":"no slot"},"copy_fails":true}"#
        );
        assert_eq!(Checkpoint::with_copy_failing(Some(failing), false), halted);
        assert!(Checkpoint::with_copy_failing(None, true).halt.is_some(), "no stream may start from it");
        let altered = checkpoint.clone().altered_from(0);
        assert_eq!(text(&altered), r#"{"token":"0/1A","order":26,"lag_ms":0,"altered_from":0}"#);
        let long = checkpoint.halted(Halt::Outdated("€".repeat(200)));
        assert_eq!(long.halt, Some(Halt::Outdated("€".repeat(133))));
    }
}
