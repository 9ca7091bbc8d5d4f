//! Where the rows of a key go. Partitions that a write meets for the first time are created through the log.
use std::collections::HashSet;

use ancho_core::{
    error::{Condition, Error, Result},
    ids::{ExecutorId, RequestId, TableId},
    partition::{PartitionKey, limit::check_new_partitions, route::Route},
};

use super::node::RaftNode;
use crate::state::{
    ClusterState, Command, Liveness, NewPartition, Partition, Request, Table, relayout::RelayoutChange,
};

/// New partitions in one entry of the log, so that applying it holds up neither heartbeats nor other statements.
const PER_ENTRY: usize = 500;
/// Most partitions that one stream of a plan may create at once. It does not see the keys of the other streams.
const PER_STREAM: usize = 256;

impl RaftNode {
    /// The partitions of these keys and who takes their writes, in the order of the keys. Missing ones are created, and
    /// placed by the leader.
    ///
    /// # Errors
    /// `NotFound`: the table is gone. `Unavailable`: a partition takes no writes, or the log cannot be reached. `Invalid`,
    /// before any is created: the table would have too many. `StaleRoute`: the keys were computed at another
    /// `schema_version`, so they may belong to another layout.
    pub async fn ensure_partitions(
        &self,
        table: TableId,
        schema_version: Option<u64>,
        keys: Vec<PartitionKey>,
    ) -> Result<Vec<Route>> {
        let mut state = self.linearizable().await?;
        let missing = missing_keys(table_of(&state, table, schema_version)?, &keys);
        for (entry, keys) in missing.chunks(PER_ENTRY).enumerate() {
            // Again for each entry: other writes create partitions meanwhile, and maybe the same.
            let known = table_of(&state, table, schema_version)?;
            let left = missing[entry * PER_ENTRY..].iter().filter(|key| known.partition(key).is_none()).count();
            check_new_partitions(&known.name.shown(), known.partitions.len(), left)?;
            let partitions = keys.iter().map(|key| NewPartition { key: key.clone(), owners: Vec::new() }).collect();
            let command = match schema_version {
                Some(schema_version) => {
                    Command::Relayout(Box::new(RelayoutChange::AddPartitions { table, schema_version, partitions }))
                }
                None => Command::EnsurePartitions { table, partitions },
            };
            self.propose(Request { id: RequestId::new(), now_ms: 0, command }).await?.outcome.map_err(Error::from)?;
            state = self.linearizable().await?;
        }
        let table = table_of(&state, table, schema_version)?;
        keys.iter().map(|key| route(&state, table, key)).collect()
    }

    /// As [`ensure_partitions`](Self::ensure_partitions), for one of the streams of a plan.
    ///
    /// # Errors
    /// Also [`Condition::ManyNewPartitions`]: the scheduler of the write is to count the keys of all streams first.
    pub async fn ensure_few_partitions(
        &self,
        table: TableId,
        schema_version: Option<u64>,
        keys: Vec<PartitionKey>,
    ) -> Result<Vec<Route>> {
        if keys.len() > PER_STREAM {
            let state = self.linearizable().await?;
            let known = table_of(&state, table, schema_version)?;
            let new = missing_keys(known, &keys).len();
            check_new_partitions(&known.name.shown(), known.partitions.len(), new)?;
            if new > PER_STREAM {
                let text = format!("table {}: one task needs {new} new partitions", known.name);
                return Err(Error::invalid(text).with(Condition::ManyNewPartitions));
            }
        }
        self.ensure_partitions(table, schema_version, keys).await
    }
}

impl ClusterState {
    /// Whether all owners of a partition can stage a write. One that is still creating an empty partition lets the rows wait.
    #[must_use]
    pub fn owners_are_ready(&self, partition: &Partition) -> bool {
        let creates = |id: &ExecutorId| {
            let owner = self.executors.get(id);
            owner.is_some_and(|owner| owner.liveness == Liveness::Up && !owner.hindered.contains_key(&partition.id))
        };
        let is_ready =
            |id: &ExecutorId| self.serving(id, partition).is_some() || (partition.version == 0 && creates(id));
        !partition.owners.is_empty() && partition.owners.iter().all(is_ready)
    }

    /// The route to the primary of a partition, whether that is up or not.
    #[must_use]
    pub fn route_to(&self, partition: &Partition) -> Option<Route> {
        let primary = self.executors.get(partition.owners.first()?)?;
        Some(Route {
            key: partition.key.clone(),
            partition: partition.id,
            epoch: partition.epoch,
            executor: primary.id.clone(),
            url: primary.url.clone(),
        })
    }
}

fn table_of(state: &ClusterState, id: TableId, schema_version: Option<u64>) -> Result<&Table> {
    match state.tables.get(&id) {
        Some(table) => table.check_routed_at(schema_version.unwrap_or(table.schema_version)).map(|()| table.as_ref()),
        None => Err(Error::not_found(format!("table with id {id} does not exist; it was dropped or replaced"))),
    }
}

/// The keys that have no partition, each once.
fn missing_keys(table: &Table, keys: &[PartitionKey]) -> Vec<PartitionKey> {
    let mut seen = HashSet::new();
    keys.iter().filter(|key| table.partition(key).is_none() && seen.insert(*key)).cloned().collect()
}

fn route(state: &ClusterState, table: &Table, key: &PartitionKey) -> Result<Route> {
    let name = &table.name;
    let Some(partition) = table.partition(key) else {
        return Err(Error::stale_route(format!("table {name}: the new partition {key} was removed meanwhile")));
    };
    let Some(route) = state.route_to(partition) else {
        let text = format!("table {name}: no executor is up to take the new partition {key}; try again");
        return Err(Error::unavailable(text));
    };
    if !state.owners_are_ready(partition) {
        let text =
            format!("table {name}: partition {} cannot be served now by all its owners; try again", partition.id);
        return Err(Error::unavailable(text));
    }
    Ok(route)
}
