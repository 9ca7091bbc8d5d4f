//! How far each shard of a stream has been read. The changes of an item are in order if parents are read before children.
use std::collections::{BTreeMap, HashSet};

use ancho_core::error::{Error, Result};
use serde::{Deserialize, Serialize};

/// The token of a position.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Shards {
    pub stream_arn: String,
    /// Those of the copy, also if the dataset does not select them. They never go to `_extra`.
    pub columns: Vec<String>,
    pub progress: BTreeMap<String, ShardProgress>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ShardProgress {
    Start,
    /// A sequence number.
    After(String),
    Done,
}

/// A shard as DynamoDB lists it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Listed {
    shard_id: String,
    parent_shard_id: Option<String>,
    #[serde(default)]
    sequence_number_range: serde_json::Value,
}

impl Shards {
    /// Before a copy, which has the changes of the closed shards.
    pub(super) fn new(stream_arn: &str, columns: Vec<String>, listed: &[Listed]) -> Self {
        // A shard can close between two pages of the listing.
        let parents: HashSet<&String> = listed.iter().filter_map(|shard| shard.parent_shard_id.as_ref()).collect();
        let mut progress: BTreeMap<_, _> = parents.iter().map(|id| (String::clone(id), ShardProgress::Done)).collect();
        for shard in listed.iter().filter(|shard| !parents.contains(&shard.shard_id)) {
            let is_closed = shard.sequence_number_range["EndingSequenceNumber"].is_string();
            progress.insert(shard.shard_id.clone(), if is_closed { ShardProgress::Done } else { ShardProgress::Start });
        }
        Self { stream_arn: stream_arn.to_owned(), columns, progress }
    }

    pub(super) fn parse(token: &str) -> Result<Self> {
        serde_json::from_str(token).map_err(|_| Error::corrupt("the stored position is not one of a DynamoDB stream"))
    }

    pub(super) fn token(&self) -> Result<String> {
        serde_json::to_string(self).map_err(|error| Error::internal(format!("encode a position: {error}")))
    }

    pub(super) fn open(&self) -> Vec<String> {
        self.progress
            .iter()
            .filter(|(_, progress)| **progress != ShardProgress::Done)
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Starts the shards whose parents are done, and forgets expired ones. Returns whether the open shards cover the table.
    pub(super) fn update(&mut self, listed: &[Listed]) -> bool {
        for shard in listed {
            if let Some(parent) = shard.parent_shard_id.as_ref().filter(|_| self.progress.contains_key(&shard.shard_id))
            {
                self.progress.entry(parent.clone()).or_insert(ShardProgress::Done);
            }
        }
        for shard in listed {
            if shard
                .parent_shard_id
                .as_ref()
                .is_none_or(|parent| self.progress.get(parent) == Some(&ShardProgress::Done))
            {
                self.progress.entry(shard.shard_id.clone()).or_insert(ShardProgress::Start);
            }
        }
        let parents: HashSet<&String> = listed.iter().filter_map(|shard| shard.parent_shard_id.as_ref()).collect();
        let present: HashSet<&String> = listed.iter().map(|shard| &shard.shard_id).collect();
        self.progress
            .retain(|id, progress| *progress != ShardProgress::Done || present.contains(id) || parents.contains(id));
        let is_covered =
            |id: &&String| self.progress.get(*id).is_some_and(|at| *at != ShardProgress::Done || parents.contains(id));
        !present.is_empty() && present.iter().all(is_covered)
    }
}

#[cfg(test)]
mod tests {
    use super::{ShardProgress, Shards};

    #[test]
    fn stored_positions_are_read_and_written_alike() {
        let mut stored = include_str!("../../../../integration/fixtures/ca846580/dynamodb_positions.jsonl").lines();
        for parent in [ShardProgress::Start, ShardProgress::After("1".to_owned())] {
            let token = stored.next().unwrap();
            let read = Shards::parse(token).unwrap();
            assert_eq!(read.progress["old"], ShardProgress::Done);
            assert_eq!(read.progress["parent"], parent);
            assert_eq!(read.token().unwrap(), token);
        }
    }
}
