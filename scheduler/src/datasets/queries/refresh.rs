//! An incremental refresh of a view: one write that commits the inputs' versions with the rows that changed.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{ClusterState, PositionUpdate, RefreshReport, Table, TableName};
use ancho_core::{
    alter::visible,
    error::{ErrorKind, Result},
    ids::TableId,
    spec::DatasetSpec,
};
use ancho_frontend::caller::Caller;
use ancho_planner::{
    attempt::Attempt,
    catalog::changes::TableChanges,
    incremental::Inputs,
    refusal::{PlanError, PlanResult},
};
use datafusion::execution::SendableRecordBatchStream;
use futures::future::{BoxFuture, join_all};

use super::{
    graph, input_indexes, plan,
    state::{Maintenance, basis_of, fit, has_uncommitted, obstacle, reason, report_of, unexpired},
};
use crate::{
    context::StatementContext,
    datasets::{
        apply::dataset_of,
        checkpoint::{Basis, Checkpoint},
    },
    retry::passes,
    write::WriteKind,
};

/// A full refresh is cheaper once this share of the inputs' rows has changed.
const MAX_CHANGED_SHARE: u64 = 10;
/// So few changed rows are cheap whatever their share.
const FEW_ROWS: u64 = 10_000;

/// How a try ended.
pub(crate) enum Outcome {
    /// The view has so many rows now.
    Refreshed(u64),
    /// Nothing was written, and the refresh must be a full one for this reason.
    Declined(String),
}

/// What brings a view up to date.
pub(super) struct Change {
    pub(super) view: Arc<Table>,
    /// In the form `Changes`.
    pub(super) edits: SendableRecordBatchStream,
    /// How many rows the view has afterwards.
    pub(super) rows: u64,
    /// It also keeps two refreshes from applying the same change.
    pub(super) position: PositionUpdate,
}

/// # Errors
/// Only those that a full refresh would not get around.
pub(crate) fn incrementally<'a>(engine: &'a StatementContext, spec: &'a DatasetSpec) -> BoxFuture<'a, Result<Outcome>> {
    Box::pin(async move {
        let reader = &plan::reader(engine, spec);
        let refreshed = reader.write_attempts(|state, attempt| async move {
            Ok(match declining(Box::pin(commit(reader, &state, attempt, spec)).await)? {
                Ok(rows) => Outcome::Refreshed(rows),
                Err(reason) => Outcome::Declined(reason),
            })
        });
        tried(spec, Box::pin(refreshed)).await
    })
}

/// Runs an incremental refresh, unless the dataset never has one.
pub(super) async fn tried(spec: &DatasetSpec, refresh: BoxFuture<'_, Result<Outcome>>) -> Result<Outcome> {
    if let Some(reason) = obstacle(spec) {
        return Ok(Outcome::Declined(reason.to_owned()));
    }
    refresh.await.map_err(|error| error.context(&format!("loading {}", spec.source.from)))
}

/// Turns a failure that a full refresh may get around into the reason for one.
pub(super) fn declining<T>(outcome: PlanResult<Result<T, String>>) -> PlanResult<Result<T, String>> {
    match outcome {
        Err(failure) if needs_full_refresh(&failure) => Ok(Err(reason(&failure))),
        outcome => outcome,
    }
}

/// Removed rows of one table meet new rows of another, so an expression can fail where the query does not.
fn needs_full_refresh(failure: &PlanError) -> bool {
    let is_of_cluster = matches!(failure.error.kind, ErrorKind::Cancelled | ErrorKind::Conflict | ErrorKind::Unknown);
    failure.replan.is_none() && !is_of_cluster && !passes(&failure.error)
}

/// The view's table and what its rows were computed from, or why that is not known.
fn stored<'a>(
    reader: &StatementContext,
    state: &'a ClusterState,
    spec: &DatasetSpec,
) -> Result<(&'a Arc<Table>, Basis), &'static str> {
    let table = state.table(&TableName::of_dataset(&spec.name)).filter(|table| table.load.is_none());
    let found = table.and_then(|table| Some((table, table.dataset.as_ref()?)));
    let (table, dataset) =
        found.filter(|(_, dataset)| dataset.refreshed_at_ms.is_some()).ok_or("it is the first load")?;
    if dataset.definition != spec.definition() || spec.acceleration.recreate {
        return Err("the definition changed");
    }
    if reader.writer().check_owners(state, table).is_err() {
        return Err("a partition of the view is unavailable");
    }
    let is_intact = |basis: &Basis| basis.view == table.id && dataset.loaded_version == table.version;
    let basis = Checkpoint::of(state, table).basis.filter(is_intact);
    Ok((table, basis.ok_or("the versions that the stored rows come from are not known")?))
}

/// Why the reader's transaction keeps a view's change from being derived or applied.
fn obstacle_in_transaction(
    reader: &StatementContext,
    state: &ClusterState,
    view: &Table,
    inputs: &[Arc<Table>],
) -> Option<String> {
    let transaction = reader.transaction()?;
    let mut tables = inputs.iter().map(Arc::as_ref).chain([view]);
    if let Some(table) = tables.find(|table| has_uncommitted(reader, state, table) || transaction.redefines(table.id)) {
        return Some(format!("the transaction has changed {}", table.name));
    }
    // A snapshot has the newest positions, which describe the newest rows.
    let is_newest = reader.node().state().tables.get(&view.id).is_some_and(|now| now.version == view.version);
    (!is_newest).then(|| "the view was refreshed after the transaction began".to_owned())
}

/// Commits a view's change, and returns its number of rows, or else the reason for a full refresh.
async fn commit(
    reader: &StatementContext,
    state: &ClusterState,
    attempt: Attempt,
    spec: &DatasetSpec,
) -> PlanResult<Result<u64, String>> {
    let Change { view, edits, rows, position } = match change(reader, state, attempt, spec).await? {
        Ok(change) => change,
        Err(reason) => return Ok(Err(reason)),
    };
    let (writer, dataset, caller) =
        (reader.writer().with_positions(vec![position]), dataset_of(spec), Caller::default());
    Box::pin(writer.write_changes((state, view.as_ref()), WriteKind::Follow(&dataset), edits, &caller)).await?;
    Ok(Ok(rows))
}

/// A view's change since its last refresh, or the reason for a full one.
pub(super) fn change<'a>(
    reader: &'a StatementContext,
    state: &'a ClusterState,
    attempt: Attempt,
    spec: &'a DatasetSpec,
) -> BoxFuture<'a, PlanResult<Result<Change, String>>> {
    Box::pin(derive(reader, state, attempt, spec))
}

async fn derive(
    reader: &StatementContext,
    state: &ClusterState,
    mut attempt: Attempt,
    spec: &DatasetSpec,
) -> PlanResult<Result<Change, String>> {
    let declined = |reason: &str| Ok(Err(reason.to_owned()));
    let (view, former) = match stored(reader, state, spec) {
        Ok(found) => found,
        Err(reason) => return declined(reason),
    };
    let planned = plan::plan(reader, state, &attempt, spec).await?;
    let maintenance = Maintenance::of(&attempt, spec, &planned)?;
    let changed_meaning =
        "the definition of a table, view, function or policy that the query uses changed, or the release did";
    let incremental = match maintenance.of_table(view) {
        Ok(found) if visible(&view.schema.0).fields() == planned.columns.fields() => found,
        _ => return declined(changed_meaning),
    };
    if let Some(reason) = obstacle_in_transaction(reader, state, view, incremental.tables()) {
        return declined(&reason);
    }
    let basis = basis_of(&attempt, incremental, view)?;
    if basis.meaning != former.meaning {
        return declined(changed_meaning);
    }
    input_indexes::ensure(reader, (state, &attempt), view.id, Some(incremental)).await;
    let changes = match changes_since(&attempt, incremental.tables(), &former).await? {
        Ok(changes) => changes,
        Err(reason) => return declined(&reason),
    };
    if former.inputs.iter().map(|input| input.table).ne(basis.inputs.iter().map(|input| input.table)) {
        return declined(changed_meaning);
    }
    let changed: u64 = changes.values().map(TableChanges::rows).sum();
    let all: u64 = incremental.tables().iter().map(|table| table.rows()).sum();
    if changed > FEW_ROWS.max(all / MAX_CHANGED_SHARE) {
        return declined("over a tenth of the rows changed");
    }
    let (then, now) = (unexpired(incremental, former.at_micros)?, unexpired(incremental, basis.at_micros)?);
    if !now.is_empty() && basis.at_micros < former.at_micros {
        return declined("the clock went back, so expired rows return");
    }
    if let Some(transaction) = reader.transaction() {
        incremental.record_reads(transaction.reads())?;
    }
    let unexpired = then.into_iter().zip(now.into_values()).map(|((id, then), now)| (id, (then, now))).collect();
    let done = incremental.refresh(&mut attempt, view, &Inputs { changes, unexpired }, &fit).await?;
    if let Some(cached) = &planned.cached {
        cached.store();
    }
    let report =
        RefreshReport { rows_changed: Some(changed), rows_read: Some(done.rows_read), ..report_of(incremental) };
    let (inputs, basis, report) = (Some(graph::versions(state, spec)), Some(basis), Some(report));
    let position = Checkpoint { inputs, basis, report, ..Checkpoint::default() }.update(state, view)?;
    Ok(Ok(Change { view: Arc::clone(view), edits: done.changes, rows: done.rows, position }))
}

/// The change of each table that has one, or why that of one cannot be read. Their owners are asked at once.
async fn changes_since(
    attempt: &Attempt,
    tables: &[Arc<Table>],
    former: &Basis,
) -> Result<Result<BTreeMap<TableId, TableChanges>, String>> {
    let mut calls = Vec::new();
    for table in tables {
        let Some(since) = former.inputs.iter().find(|input| input.table == table.id) else {
            return Ok(Err(format!("table {} was replaced", table.name)));
        };
        calls.push(TableChanges::since(attempt.session(), table, since));
    }
    let mut changes = BTreeMap::new();
    for (table, answer) in tables.iter().zip(join_all(calls).await) {
        match answer? {
            Ok(found) => changes.extend(found.map(|found| (table.id, found))),
            Err(gap) => return Ok(Err(format!("table {} {gap}", table.name))),
        }
    }
    Ok(Ok(changes))
}
