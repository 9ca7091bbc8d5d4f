//! What clients ask of refreshes. Any scheduler serves these.
use std::sync::Arc;

use ancho_common::{
    error::{Error, ErrorKind, Result},
    release::ClusterVersion,
    spec::DatasetSpec,
};
use ancho_control::{
    raft::RaftNode,
    refresh::Policy,
    state::{ClusterState, RefreshAttempt, RefreshEnd, RefreshStep, Table, TableName, Trigger, lookup::existing},
};
use ancho_planner::options::PlanOptions;
use arrow::datatypes::DataType;
use datafusion::{common::DFSchema, logical_expr::ExprSchemable};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{attempt, read_definition, step};
use crate::{
    context::QueryEngine,
    datasets::{
        apply::{Applier, done},
        note,
    },
};

/// Longest `refresh_sql` that can be set at run time, in bytes.
const MAX_SQL_BYTES: usize = 64 * 1024;

/// Refreshes a dataset now and on this scheduler, in place of the refresh that runs. A mirror looks for a newer snapshot.
///
/// # Errors
/// `NotFound`; `Invalid` for a table that is no dataset; those of the load, after which it has the rows that it had.
pub(crate) async fn refresh(engine: &QueryEngine, name: &str) -> Result<Value> {
    let node = engine.node();
    let state = node.linearizable().await?;
    let spec = declared(&state, name)?;
    let is_recorded = state.cluster_version() >= ClusterVersion::V2 && Policy::of(&spec).is_refreshed;
    drop(state);
    if !is_recorded {
        // Other columns are for whoever applies the spec to decide on.
        let spec = DatasetSpec { keeps_columns: true, ..spec };
        let result = Box::pin(Applier::new(engine).dataset(&spec, true)).await;
        note(node, name, result.as_ref().err()).await;
        return result;
    }
    let attempt = RefreshAttempt { id: Uuid::new_v4(), trigger: Trigger::Manual, number: 1 };
    let mut guard = CancelOnDrop { node: node.clone(), name: name.to_owned(), id: Some(attempt.id) };
    step(node, name, RefreshStep::Begin { attempt, after: None }).await?;
    let result = tokio::select! {
        result = attempt::run(engine, name, attempt) => result,
        () = renew(engine, name, attempt.id) => None,
    };
    guard.id = None;
    match result {
        Some(result) => result,
        None => successor(node, &spec).await,
    }
}

/// Ends the refresh that runs, and drops a pending retry. Returns whether one ran.
///
/// # Errors
/// `NotFound`; `Invalid` for a table that is no dataset; `Unsupported` at cluster version 1.
pub(crate) async fn cancel(engine: &QueryEngine, name: &str) -> Result<bool> {
    let state = engine.node().linearizable().await?;
    declared(&state, name)?;
    state.require(ClusterVersion::V2, "cancelling a refresh")?;
    let before = state.refresh_state(name).and_then(|known| known.latest());
    step(engine.node(), name, RefreshStep::Cancel).await?;
    let state = engine.node().state();
    let last = state.refresh_state(name).and_then(|known| known.history.back());
    Ok(last.is_some_and(|last| Some(last.attempt.id) != before && last.end == RefreshEnd::Cancelled))
}

/// Replaces the `refresh_sql` of a dataset until its next apply or the cluster's next start-up, and asks for a refresh.
///
/// # Errors
/// `NotFound`; `Invalid` for SQL that the spec could not have, or that selects other columns; `Unsupported` at cluster
/// version 1.
pub(crate) async fn override_sql(engine: &QueryEngine, name: &str, sql: String) -> Result<()> {
    let state = engine.node().linearizable().await?;
    let spec = declared(&state, name)?;
    state.require(ClusterVersion::V2, "changing refresh_sql")?;
    if !Policy::of(&spec).is_refreshed {
        return Err(Error::invalid(format!(
            "refresh_sql can be changed only for accelerated datasets with refresh_mode full or append, and {name} is none"
        )));
    }
    if sql.len() > MAX_SQL_BYTES {
        return Err(Error::invalid(format!(
            "refresh_sql has {} bytes; at most {MAX_SQL_BYTES} are allowed",
            sql.len()
        )));
    }
    let parts = |spec: &DatasetSpec| spec.refresh().sql.map_or((None, None), |sql| (sql.columns, sql.filter));
    let (columns, filter) = parts(&spec.with_refresh_sql(&sql)?);
    if columns != parts(&spec).0 {
        return Err(Error::invalid(format!(
            "refresh_sql must select the same columns as the spec of dataset {name}; apply the spec to change them"
        )));
    }
    // With a list of columns the filter may name others, which only the source knows.
    if let (None, Some(filter), Some(table)) = (columns, filter, state.table(&TableName::public(name))) {
        check_filter(engine, &state, table, &filter)?;
    }
    step(engine.node(), name, RefreshStep::Override { refresh_sql: sql }).await
}

fn check_filter(engine: &QueryEngine, state: &Arc<ClusterState>, table: &Table, filter: &str) -> Result<()> {
    let attempt = engine.attempt(state, PlanOptions::default())?;
    let schema = DFSchema::try_from(Arc::clone(&table.schema.0))?;
    let planned = attempt.session().create_logical_expr(filter, &schema).and_then(|filter| filter.get_type(&schema));
    match planned {
        Ok(DataType::Boolean | DataType::Null) => Ok(()),
        Ok(other) => Err(Error::invalid(format!("the WHERE clause of refresh_sql has type {other}, not BOOLEAN"))),
        Err(error) => Err(Error::invalid(format!("refresh_sql: {}", Error::from(error).message))),
    }
}

fn declared(state: &ClusterState, name: &str) -> Result<DatasetSpec> {
    if let Some(definition) = state.definition_of(name) {
        return read_definition(name, definition);
    }
    let name = TableName::public(name);
    existing(state, &name)?;
    Err(Error::invalid(format!("table {name} was made by CREATE TABLE, and has no source to be refreshed from")))
}

/// Tells the leader that this scheduler is alive, for as long as it is polled.
async fn renew(engine: &QueryEngine, name: &str, id: Uuid) {
    loop {
        tokio::time::sleep(engine.load_renewal()).await;
        if let Err(error) = step(engine.node(), name, RefreshStep::Renew { id }).await {
            tracing::debug!(dataset = name, %error, "a refresh could not be renewed yet");
        }
    }
}

/// The result for a request that was superseded: that of the refresh in its place, which read the source later.
async fn successor(node: &RaftNode, spec: &DatasetSpec) -> Result<Value> {
    let name = spec.name.as_str();
    let mut states = node.watch();
    let end = loop {
        let state = Arc::clone(&states.borrow_and_update());
        let known = state.refresh_state(name).ok_or_else(|| Error::not_found(format!("dataset {name} was dropped")))?;
        if known.run.is_none() {
            break known.history.back().map(|last| last.end.clone());
        }
        states.changed().await.map_err(|_| Error::unavailable("this scheduler is stopping; try again"))?;
    };
    match end {
        Some(RefreshEnd::Succeeded { action, rows }) => Ok(done(spec, &action, rows.unwrap_or(0))),
        Some(RefreshEnd::Failed { kind, message, .. }) => Err(Error::new(kind, message)),
        Some(RefreshEnd::Cancelled) => {
            Err(Error::new(ErrorKind::Cancelled, format!("the refresh of dataset {name} was cancelled")))
        }
        Some(RefreshEnd::Interrupted) => {
            Err(Error::unavailable(format!("the refresh of dataset {name} was interrupted; try again")))
        }
        Some(RefreshEnd::Superseded) | None => {
            Err(Error::conflict(format!("dataset {name} was changed while it was refreshed; try again")))
        }
    }
}

/// Ends a manual attempt whose client went away.
struct CancelOnDrop {
    node: RaftNode,
    name: String,
    id: Option<Uuid>,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let (Some(id), Ok(runtime)) = (self.id, tokio::runtime::Handle::try_current()) else { return };
        let (node, name) = (self.node.clone(), std::mem::take(&mut self.name));
        runtime.spawn(async move {
            if let Err(error) = step(&node, &name, RefreshStep::End { id, end: RefreshEnd::Cancelled }).await {
                tracing::debug!(dataset = name, %error, "a refresh without a client could not be ended");
            }
        });
    }
}
