//! What clients ask of refreshes. Any scheduler serves these.
use std::sync::Arc;

use ancho_connectors::filters::Predicate;
use ancho_control::{
    raft::RaftNode,
    refresh::{Policy, datasets},
    state::{ClusterState, RefreshEnd, RefreshStep, Table, TableName, lookup::existing},
};
use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    release::ClusterVersion,
    spec::{DatasetSpec, RefreshSql},
};
use ancho_planner::options::PlanOptions;
use serde_json::Value;

use super::{attempt, for_refresh, read_definition, step};
use crate::{
    context::StatementContext,
    datasets::{
        append,
        apply::{Applier, done},
        decision::{is_disabled, was_never_loaded},
        note,
        origin::Origin,
        retention,
        source::{Source, reselects},
    },
};

/// Longest `refresh_sql` that can be set at run time, in bytes.
const MAX_SQL_BYTES: usize = 64 * 1024;

/// Refreshes a dataset now and on this scheduler, in place of the refresh that runs. A mirror looks for a newer snapshot.
///
/// # Errors
/// `NotFound`; `Invalid` for a table that is no dataset; those of the load, after which it has the rows that it had.
pub(crate) async fn refresh(engine: &StatementContext, name: &str) -> Result<Value> {
    let node = engine.node();
    let state = node.linearizable().await?;
    let spec = declared(&state, name)?;
    if !Policy::of(&spec).is_refreshed {
        // That request is refused, which says nothing of the dataset's health.
        let has_nothing_to_load = is_disabled(&spec) && state.table(&TableName::of_dataset(name)).is_some();
        drop(state);
        let spec = for_refresh(spec);
        let result = Box::pin(Applier::new(engine).dataset(&spec, true)).await;
        if !has_nothing_to_load {
            note(node, name, result.as_ref().err()).await;
        }
        return result;
    }
    let (claim, work) = Box::pin(attempt::begin_manual(engine, name, &state, spec.is_query())).await?;
    drop(state);
    let finishing = Box::pin(attempt::finish(node, name, claim.attempt.id, work));
    let result = claim.keep_during(engine.load_renewal(), finishing).await;
    claim.release();
    match result {
        Some(result) => result,
        None => successor(node, &spec).await,
    }
}

/// What a cancel ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cancelled {
    Running,
    /// A retry or a request that had not begun.
    Pending,
}

/// Ends the refresh that runs, and drops a pending retry or request.
///
/// # Errors
/// `NotFound`; `Invalid` for a table that is no dataset.
pub(crate) async fn cancel(engine: &StatementContext, name: &str) -> Result<Option<Cancelled>> {
    let state = engine.node().linearizable().await?;
    let policy = Policy::of(&declared(&state, name)?);
    let before = state.refresh_state(name).and_then(|known| known.latest());
    let was_pending = datasets(&state).iter().any(|found| found.name == name && found.is_pending(&policy, now_ms()));
    step(engine.node(), name, RefreshStep::Cancel).await?;
    let state = engine.node().state();
    let last = state.refresh_state(name).and_then(|known| known.history.back());
    if last.is_some_and(|last| Some(last.attempt.id) != before && last.end == RefreshEnd::Cancelled) {
        return Ok(Some(Cancelled::Running));
    }
    Ok(was_pending.then_some(Cancelled::Pending))
}

/// Replaces the `refresh_sql` of a dataset until its next apply or the cluster's next start-up, and asks for a refresh.
///
/// # Errors
/// `NotFound`; `Invalid` for SQL that the spec could not have.
pub(crate) async fn override_sql(engine: &StatementContext, name: &str, sql: String) -> Result<()> {
    let state = engine.node().linearizable().await?;
    let spec = declared(&state, name)?;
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
    let mut patched = spec.with_refresh_sql(&sql)?;
    patched.settle_sql(&spec.stored_sql(), state.cluster_version() >= ClusterVersion::V5)?;
    let sql = patched.refresh_sql().unwrap_or_default().to_owned();
    let table = state.table(&TableName::of_dataset(name));
    if spec.appends() && table.is_some_and(|table| !was_never_loaded(table) && reselects(&state, table, &patched, None))
    {
        return Err(append::refusal(&spec, "refresh_sql would select other columns"));
    }
    if let (Some(selection), Some(table)) = (patched.refresh().sql, table) {
        let checked = check_names(engine, &state, table, &selection).map_err(|error| error.context("refresh_sql"));
        let is_narrower = state.effective_spec(table)?.refresh().sql.is_some_and(|sql| sql.columns.is_some());
        match checked {
            Err(_) if is_narrower => Box::pin(check_in_source(engine, &patched)).await?,
            checked => checked?,
        }
    }
    step(engine.node(), name, RefreshStep::Override { refresh_sql: sql }).await
}

/// Checks `refresh_sql` against the source, which may have columns that the table lacks.
async fn check_in_source(engine: &StatementContext, spec: &DatasetSpec) -> Result<()> {
    let origin = Box::pin(Origin::of(engine, spec)).await?;
    Box::pin(Source::open(engine, spec, &origin)).await.map(drop)
}

/// Checks the columns and the filter against those of a table.
fn check_names(engine: &StatementContext, state: &Arc<ClusterState>, table: &Table, sql: &RefreshSql) -> Result<()> {
    let schema = &table.schema.0;
    let exists = |name: &str| schema.fields().iter().any(|f| f.name() == name || f.name().to_lowercase() == name);
    if let Some(name) = sql.columns.iter().flatten().find(|name| !exists(name)) {
        return Err(Error::invalid(format!("dataset {} has no column {name:?}", table.name)));
    }
    let Some(filter) = &sql.filter else { return Ok(()) };
    let attempt = engine.attempt(state, PlanOptions::default())?;
    let planned = Predicate::plan(attempt.session(), filter, schema, retention::now());
    planned.map(drop).map_err(|error| Error::invalid(error.message))
}

fn declared(state: &ClusterState, name: &str) -> Result<DatasetSpec> {
    if let Some(definition) = state.definition_of(name) {
        return read_definition(name, definition);
    }
    let name = TableName::of_dataset(name);
    existing(state, &name)?;
    Err(Error::invalid(format!("table {name} was made by CREATE TABLE, and has no source to be refreshed from")))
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
