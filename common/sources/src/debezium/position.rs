//! The position of a stream: the next offset of each partition.
use std::collections::BTreeMap;

use ancho_core::error::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::changes::Position;

/// How far one partition is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offset {
    pub(super) next: i64,
    /// The timestamp of the message before it, which tells a topic from a later one of the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_ms: Option<i64>,
}

impl Offset {
    pub(super) fn at(next: i64) -> Self {
        Self { next, last_ms: None }
    }
}

/// The offsets of both topics, by partition number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offsets {
    /// Nothing is committed yet.
    #[serde(rename = "new")]
    pub(super) is_new: bool,
    pub(super) changes: Vec<Offset>,
    pub(super) transactions: Vec<Offset>,
    /// Retention had removed messages before the initial copy.
    #[serde(rename = "partial", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_partial: bool,
    /// See [`Defaults`](super::defaults::Defaults).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) defaults: BTreeMap<String, bool>,
}

impl Offsets {
    pub(super) fn of(position: &Position) -> Result<Self> {
        serde_json::from_str(&position.token).map_err(|_| Error::corrupt("the stored position has no Kafka offsets"))
    }

    pub(super) fn position(&self) -> Result<Position> {
        let token = serde_json::to_string(self).map_err(|e| Error::internal(format!("encoding offsets: {e}")))?;
        Ok(Position { token, order: Some(order(&self.changes)) })
    }
}

/// A number that grows with each message.
pub(super) fn order(offsets: &[Offset]) -> u64 {
    offsets.iter().fold(0, |sum, offset| sum.saturating_add_signed(offset.next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_positions_are_read_and_written_alike() {
        for token in include_str!("../../../../integration/golden/v4/positions/debezium.jsonl").lines() {
            let position = Position { token: token.to_owned(), order: Some(12) };
            assert_eq!(Offsets::of(&position).unwrap().position().unwrap(), position);
        }
    }
}
