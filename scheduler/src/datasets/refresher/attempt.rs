//! One attempt at refreshing a dataset, from its entry in the cluster state to the record of its end.
use std::sync::Arc;

use ancho_control::{
    raft::{
        RaftNode,
        submit::{in_early_refresh, in_refresh},
    },
    refresh::Policy,
    state::{ClusterState, RefreshAttempt, RefreshEnd, RefreshState, RefreshStep, TableName, Trigger},
};
use ancho_core::error::{Error, ErrorKind, Result};
use futures::{
    FutureExt,
    future::{BoxFuture, pending},
};
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{claim::Claim, for_refresh, is_transient, metrics, read_definition, step, succeeded};
use crate::{context::StatementContext, datasets::apply::Applier};

/// Runs an attempt that has begun. `None` if it was cancelled, or something else took its place.
pub(super) async fn run(engine: &StatementContext, name: &str, attempt: RefreshAttempt) -> Option<Result<Value>> {
    finish(engine.node(), name, attempt.id, work(engine, name, attempt)).await
}

fn work<'a>(engine: &'a StatementContext, name: &'a str, attempt: RefreshAttempt) -> BoxFuture<'a, Result<Value>> {
    in_refresh(name.to_owned(), attempt.id, Box::pin(load(engine, name, attempt.trigger))).boxed()
}

/// Begins a manual attempt, and returns its work for [`finish`]. That of a query, which has no effect before it proposes
/// something, starts while the beginning is still being committed. `before` is a state that was read for this request.
pub(super) async fn begin_manual<'a>(
    engine: &'a StatementContext,
    name: &'a str,
    before: &ClusterState,
    is_query: bool,
) -> Result<(Claim, BoxFuture<'a, Result<Value>>)> {
    let (node, attempt) = (engine.node(), RefreshAttempt { id: Uuid::new_v4(), trigger: Trigger::Manual, number: 1 });
    if !is_query || before.refresh_state(name).is_some_and(|known| known.run.is_some()) {
        return Ok((Claim::begin_as(node, name, attempt).await?, work(engine, name, attempt)));
    }
    let begun = CancellationToken::new();
    let early =
        in_early_refresh(name.to_owned(), attempt.id, begun.clone(), load(engine, name, attempt.trigger).boxed());
    let early = early.shared();
    let begin = async {
        let claim = Claim::begin_as(node, name, attempt).await?;
        Ok::<_, Error>((claim, node.linearizable().await?))
    };
    let (claim, after) = tokio::select! {
        biased;
        outcome = begin => outcome?,
        never = early.clone().then(|_| pending()) => never,
    };
    // Whoever came between expects this attempt to read the source after their request.
    if is_disturbed(name, before, &after) {
        return Ok((claim, work(engine, name, attempt)));
    }
    begun.cancel();
    Ok((claim, early.boxed()))
}

/// Whether another attempt has ended between two states, or the dataset is to load something else.
fn is_disturbed(name: &str, before: &ClusterState, after: &ClusterState) -> bool {
    let latest = |state: &ClusterState| state.refresh_state(name).and_then(RefreshState::latest);
    latest(before) != latest(after)
        || before.definition_of(name) != after.definition_of(name)
        || before.refresh_sql_override(name) != after.refresh_sql_override(name)
}

/// Runs the work of an attempt that has begun, and records its end. Returns as [`run`] does.
pub(super) async fn finish(
    node: &RaftNode,
    name: &str,
    id: Uuid,
    work: BoxFuture<'_, Result<Value>>,
) -> Option<Result<Value>> {
    let result = tokio::select! {
        biased;
        result = work => Some(result),
        () = replaced(node, name, id) => None,
    };
    // The commit of an incremental refresh has ended it.
    if matches!(result, Some(Ok(_))) && node.state().has_refreshed(name, id) {
        return result;
    }
    let is_fenced = |error: &Error| error.kind == ErrorKind::Cancelled && !node.state().is_refreshing(name, id);
    let result = result.filter(|result| !result.as_ref().is_err_and(is_fenced));
    let end = match &result {
        None => RefreshEnd::Superseded,
        Some(Ok(done)) => succeeded(done),
        Some(Err(error)) => {
            metrics::failed(name, error);
            RefreshEnd::Failed { kind: error.kind, message: error.message.clone(), transient: is_transient(error) }
        }
    };
    // Without this entry the leader finds the attempt abandoned, and judges it by its commit.
    if let Err(error) = step(node, name, RefreshStep::End { id, end }).await {
        tracing::debug!(dataset = name, %error, "the end of a refresh could not be recorded");
    }
    result
}

async fn load(engine: &StatementContext, name: &str, trigger: Trigger) -> Result<Value> {
    let state = engine.node().linearizable().await?;
    let dropped = || Error::not_found(format!("dataset {name} does not exist"));
    let spec = read_definition(name, state.definition_of(name).ok_or_else(dropped)?)?;
    // For the others this only repeats an apply that did not reach the source.
    let reloads = Policy::of(&spec).is_refreshed && state.table(&TableName::of_dataset(name)).is_some();
    drop(state);
    let spec = for_refresh(spec);
    Box::pin(Applier::new(engine).dataset(&spec, reloads || trigger == Trigger::Manual)).await
}

/// Returns when the attempt may no longer change its dataset, unless its own commit has ended it.
async fn replaced(node: &RaftNode, name: &str, id: Uuid) {
    let mut states = node.watch();
    // The local state may not have the beginning of the attempt yet.
    let _ = node.linearizable().await;
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let goes_on = state.is_refreshing(name, id) || state.has_refreshed(name, id);
        drop(state);
        if !goes_on || states.changed().await.is_err() {
            return;
        }
    }
}
