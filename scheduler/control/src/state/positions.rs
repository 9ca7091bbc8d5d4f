//! How far each table has read its change stream, and what Ancho holds open at sources.
//!
//! A position describes the table's rows. Whatever replaces or loses rows without giving a new position removes it, so
//! that the stream starts over with a full copy. The position of a table with identity columns is their counters.
use std::collections::BTreeMap;

use ancho_core::{
    error::{Error, Result},
    ids::{TableId, WriteId},
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::ClusterState,
    command::{Command, Outcome, StagedPart, WriteRequest},
};

/// Longest position, in bytes: it is in every copy of the state.
const MAX_TOKEN_BYTES: usize = 256 * 1024;

/// The parameter that holds the position at which the table of a topic began. It is part of the table's definition, so it
/// outlasts the rows and their position. From cluster version 4 on.
pub const FIRST_POSITION: &str = "__ancho_first_position";

/// Moves a table's position, as a compare-and-swap.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionUpdate {
    /// Which.
    pub table: TableId,
    /// The stored position; `None` if there is none.
    pub expected: Option<String>,
    /// The new one. Only the connector reads it.
    pub token: String,
}

/// Something at a source that must be released, such as a replication slot. It outlives the dataset's table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The dataset that it was made for.
    pub dataset: String,
    /// The remote source as JSON, with references in place of secrets.
    pub source: String,
}

impl ClusterState {
    /// The position in its change stream that a table's rows correspond to.
    #[must_use]
    pub fn position(&self, table: TableId) -> Option<&str> {
        self.positions.get(&table).map(String::as_str)
    }

    /// The subscriptions, by subscriber.
    #[must_use]
    pub fn subscriptions(&self) -> &BTreeMap<String, Subscription> {
        &self.subscriptions
    }

    /// The scheduler that follows each dataset's change stream, from cluster version 3 on.
    #[must_use]
    pub fn stream_schedulers(&self) -> &BTreeMap<String, u64> {
        &self.stream_schedulers
    }

    pub(super) fn set_positions(&mut self, positions: Vec<PositionUpdate>) -> Applied {
        self.check_positions(&positions)?;
        self.store_positions(positions);
        Ok(Outcome::Done)
    }

    pub(super) fn commit_with_positions(
        &mut self,
        command: Command,
        positions: Vec<PositionUpdate>,
        now_ms: u64,
    ) -> Applied {
        // A commit that is sent again has moved the positions already, and must get its first answer.
        if self.is_repeated_commit(&command)? {
            return self.execute(command, now_ms);
        }
        self.check_positions(&positions)?;
        let outcome = self.execute(command, now_ms)?;
        if matches!(outcome, Outcome::Committed { .. }) {
            self.store_positions(positions);
        }
        Ok(outcome)
    }

    pub(super) fn is_repeated_commit(&self, command: &Command) -> Result<bool> {
        let committed = |table: &TableId, write: WriteId, parts: &[StagedPart]| {
            self.tables.get(table).is_some_and(|table| self.committed_before(table, write, parts).is_some())
        };
        let known =
            |request: Option<&WriteRequest>| request.is_some_and(|request| self.written.find(&request.id).is_some());
        match command {
            Command::CommitWrite { table, write_id, parts, request, .. } => {
                Ok(known(request.as_ref()) || committed(table, *write_id, parts))
            }
            Command::CommitTransaction { parts, request } => Ok(known(request.as_ref())
                || parts.iter().any(|part| committed(&part.table, part.write_id, std::slice::from_ref(&part.staged)))),
            Command::CommitDefinitions { request, .. } => Ok(known(Some(request))),
            Command::WithReads { command, .. } => self.is_repeated_commit(command),
            Command::CommitGroup { requests, command } => {
                Ok(requests.iter().any(|request| known(Some(request))) || self.is_repeated_commit(command)?)
            }
            _ => Err(Error::internal("positions and reads can only be committed with a write or a transaction")),
        }
    }

    fn check_positions(&self, positions: &[PositionUpdate]) -> Result<()> {
        for PositionUpdate { table, expected, token } in positions {
            let name = &self.existing_table(*table)?.name;
            if token.len() > MAX_TOKEN_BYTES {
                return Err(Error::invalid(format!(
                    "the source position of table {name} has {} bytes; at most {MAX_TOKEN_BYTES} are allowed",
                    token.len()
                )));
            }
            if self.position(*table) != expected.as_deref() {
                return Err(Error::conflict(format!(
                    "the source position of table {name} changed meanwhile; nothing was written"
                )));
            }
        }
        Ok(())
    }

    fn store_positions(&mut self, positions: Vec<PositionUpdate>) {
        // The commit may have replaced one of the tables.
        for update in positions.into_iter().filter(|update| self.tables.contains_key(&update.table)) {
            self.positions.insert(update.table, update.token);
        }
    }
}
