//! One attempt at refreshing a dataset, from its entry in the cluster state to the record of its end.
use ancho_common::error::{Error, ErrorKind, Result};
use ancho_control::{
    raft::{RaftNode, submit::in_refresh},
    refresh::Policy,
    state::{RefreshAttempt, RefreshEnd, RefreshStep, TableName, Trigger},
};
use serde_json::Value;
use uuid::Uuid;

use super::{for_refresh, is_transient, metrics, read_definition, step, succeeded};
use crate::{context::StatementContext, datasets::apply::Applier};

/// Runs an attempt that has begun. `None` if it was cancelled, or something else took its place.
pub(super) async fn run(engine: &StatementContext, name: &str, attempt: RefreshAttempt) -> Option<Result<Value>> {
    let (node, id) = (engine.node(), attempt.id);
    let work = in_refresh(name.to_owned(), id, Box::pin(load(engine, name, attempt.trigger)));
    let result = tokio::select! {
        biased;
        result = work => Some(result),
        () = replaced(node, name, id) => None,
    };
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

/// Returns when the attempt may no longer change its dataset.
async fn replaced(node: &RaftNode, name: &str, id: Uuid) {
    let mut states = node.watch();
    // The local state may not have the beginning of the attempt yet.
    let _ = node.linearizable().await;
    loop {
        let goes_on = states.borrow_and_update().is_refreshing(name, id);
        if !goes_on || states.changed().await.is_err() {
            return;
        }
    }
}
