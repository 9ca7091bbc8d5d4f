//! The stored place of a collection in the oplog.
use ancho_core::error::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::{changes::Position, mongo::values::Ids};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OplogToken {
    /// A cluster time. Unlike a resume token, it lies between transactions, names a snapshot, and fits any filter.
    pub(super) time: u64,
    /// The collection's UUID, which another one of its name does not have.
    pub(super) collection: String,
    pub(super) ids: Ids,
    /// How often the table has got new columns. Each time needs another position.
    pub(super) alterations: u64,
}

impl OplogToken {
    pub(super) fn of(position: &Position) -> Result<Self> {
        serde_json::from_str(&position.token)
            .map_err(|error| Error::corrupt(format!("the position is not one of MongoDB: {error}")))
    }

    pub(super) fn position(&self) -> Position {
        Position { token: serde_json::to_string(self).unwrap_or_default(), order: Some(self.time) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_positions_are_read_and_written_alike() {
        let stored = include_str!("../../../../../integration/golden/v3/positions/mongodb.jsonl");
        for (token, ids) in stored.lines().zip([Ids::OBJECT_ID, Ids::MIXED]) {
            let position = Position { token: token.to_owned(), order: Some((1_798_000_000 << 32) + 5) };
            let read = OplogToken::of(&position).unwrap();
            assert_eq!((read.position(), read.ids), (position, ids));
        }
    }
}
