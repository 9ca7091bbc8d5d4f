//! The stored place of a table in the binary log.
use ancho_core::error::{Error, Result};
use serde::{Deserialize, Serialize};

use super::gtid::GtidSet;
use crate::changes::Position;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BinlogToken {
    pub(super) executed: GtidSet,
    /// Those of `executed` that prepare an XA transaction which is still open. They have its rows, and are read again.
    #[serde(default, skip_serializing_if = "GtidSet::is_empty")]
    pub(super) prepared: GtidSet,
    /// A hash of the table's columns, which the log does not name.
    pub(super) definition: u32,
    /// How many of them exist here. Later statements of the log add the others.
    pub(super) columns: usize,
    /// A hash of the foreign keys, if the stream has their cascades.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cascades: Option<u32>,
}

impl BinlogToken {
    pub(super) fn of(position: &Position) -> Result<Self> {
        serde_json::from_str(&position.token)
            .map_err(|error| Error::corrupt(format!("the position is not one of a binary log: {error}")))
    }

    pub(super) fn position(&self) -> Position {
        Position { token: serde_json::to_string(self).unwrap_or_default(), order: Some(self.executed.count()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_positions_are_read_and_written_alike() {
        let stored = concat!(
            include_str!("../../../../../integration/golden/v3/positions/mysql.jsonl"),
            include_str!("../../../../../integration/golden/v4/positions/mysql.jsonl")
        );
        for token in stored.lines() {
            let position = Position { token: token.to_owned(), order: Some(12) };
            let read = BinlogToken::of(&position).unwrap();
            assert_eq!(read.position(), position);
            assert_eq!(read.definition, crate::mysql::binlog::definition::extend_hash(0, "id", "int", None));
        }
    }
}
