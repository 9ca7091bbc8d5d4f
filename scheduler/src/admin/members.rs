//! What operators do to executors: empty one, take it back, forget it, and make the cluster even.
use ancho_control::{
    placement::{PlacementPolicy, moves},
    raft::submit::propose,
    state::{ClusterState, Command, Executor},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::ExecutorId,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::read;
use crate::context::StatementContext;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct OfExecutor {
    /// Its id, the beginning of its id, or its URL.
    executor: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rebalance {
    /// Only say what would be moved.
    #[serde(default)]
    dry_run: bool,
}

/// The executor that somebody means.
fn find<'a>(state: &'a ClusterState, named: &str) -> Result<&'a Executor> {
    let exact = state.executors.values().find(|e| e.id.0 == named || e.url == named.trim_end_matches('/'));
    if let Some(executor) = exact {
        return Ok(executor);
    }
    let is_meant = |e: &&Executor| e.id.0.starts_with(named) || state.executor_name(&e.id) == Some(named);
    let mut alike = state.executors.values().filter(|e| !named.is_empty() && is_meant(e));
    match (alike.next(), alike.next()) {
        (Some(executor), None) => Ok(executor),
        (Some(_), Some(_)) => Err(Error::invalid(format!("several executors match {named:?}; give the whole id"))),
        (None, _) => Err(Error::not_found(format!(
            "executor {named} is not known; `ancho cluster status` lists ids and addresses"
        ))),
    }
}

/// Empties an executor, or stops emptying it.
///
/// # Errors
/// `NotFound` for an executor that is not known; `Conflict` when nobody is left to take its partitions.
pub(super) async fn drain(engine: &StatementContext, body: &[u8], draining: bool) -> Result<Value> {
    let wanted: OfExecutor = read("drain", body)?;
    let state = engine.node().linearizable().await?;
    let executor = find(&state, &wanted.executor)?;
    let others = state.executors.values().any(|e| e.id != executor.id && e.may_take());
    if draining && !others {
        return Err(Error::conflict(format!(
            "no other executor is up that could take the partitions of executor {}; start one first",
            executor.id
        )));
    }
    propose(engine.node(), Command::SetDraining { executor: executor.id.clone(), draining }).await?;
    Ok(json!({ "executor": executor.id, "draining": draining, "partitions": owned(&state, &executor.id) }))
}

fn owned(state: &ClusterState, executor: &ExecutorId) -> usize {
    let partitions = state.tables.values().flat_map(|t| t.partitions.values());
    partitions.filter(|p| p.owners.contains(executor)).count()
}

/// Forgets an executor that is down and owns nothing.
///
/// # Errors
/// `NotFound`, and `Conflict` saying what is to be done first.
pub(super) async fn remove(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let wanted: OfExecutor = read("remove", body)?;
    let state = engine.node().linearizable().await?;
    let named = wanted.executor.as_str();
    let expired = state.expired_executors().iter().rfind(|id| id.0 == named || state.executor_name(id) == Some(named));
    let executor = match (find(&state, named), expired) {
        (Err(error), Some(id)) if error.kind == ErrorKind::NotFound => id.clone(),
        (found, _) => found?.id.clone(),
    };
    propose(engine.node(), Command::RemoveExecutor { executor: executor.clone() }).await?;
    Ok(json!({ "executor": executor }))
}

/// Moves partitions until executors are even, or says what would be moved.
///
/// # Errors
/// `Conflict` while other moves go on.
pub(super) async fn rebalance(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let wanted: Rebalance = read("rebalance", body)?;
    let state = engine.node().linearizable().await?;
    if !wanted.dry_run && !state.moves.is_empty() {
        return Err(Error::conflict(format!(
            "{} partitions are on their way already; `ancho cluster status` shows them, try again when they have arrived",
            state.moves.len()
        )));
    }
    let plan = moves::rebalance(
        &state,
        &PlacementPolicy { tolerance: engine.balance_tolerance, ..PlacementPolicy::default() },
    );
    let listed: Vec<Value> = plan
        .moves
        .iter()
        .filter_map(|planned| {
            let (table, partition) = state.find_partition(planned.partition)?;
            Some(json!({
                "table": table.name.to_string(), "partition": planned.partition, "key": partition.key.display(),
                "from": planned.from, "to": planned.to, "bytes": planned.bytes,
            }))
        })
        .collect();
    let (bytes, empty) = (plan.bytes(), plan.is_empty());
    if !wanted.dry_run && !empty {
        propose(engine.node(), plan.into_command()).await?;
    }
    Ok(json!({ "dry_run": wanted.dry_run, "bytes": bytes, "moves": listed }))
}
