//! An incremental refresh of a view: one write that commits the inputs' versions with the rows that changed.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::{
    alter::visible,
    error::{ErrorKind, Result},
    spec::DatasetSpec,
};
use ancho_control::state::{ClusterState, RefreshReport, Table, TableName};
use ancho_frontend::caller::Caller;
use ancho_planner::{
    attempt::Attempt,
    catalog::changes::TableChanges,
    incremental::Inputs,
    refusal::{PlanError, PlanResult},
};
use futures::future::BoxFuture;

use super::{
    graph, input_indexes, plan,
    state::{Maintenance, basis_of, fit, obstacle, reason, report_of, unexpired},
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

/// # Errors
/// Only those that a full refresh would not get around.
pub(crate) fn incrementally<'a>(engine: &'a StatementContext, spec: &'a DatasetSpec) -> BoxFuture<'a, Result<Outcome>> {
    Box::pin(async move {
        if let Some(reason) = obstacle(&engine.node().state(), spec) {
            return Ok(Outcome::Declined(reason.to_owned()));
        }
        let reader = &plan::reader(engine, spec);
        let refreshed = reader.write_attempts(|state, attempt| async move {
            match Box::pin(refresh(reader, &state, &attempt, spec)).await {
                Err(failure) if needs_full_refresh(&failure) => Ok(Outcome::Declined(reason(&failure))),
                outcome => outcome,
            }
        });
        Box::pin(refreshed).await.map_err(|error| error.context(&format!("loading {}", spec.source.from)))
    })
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

async fn refresh(
    reader: &StatementContext,
    state: &ClusterState,
    attempt: &Attempt,
    spec: &DatasetSpec,
) -> PlanResult<Outcome> {
    let declined = |reason: &str| Ok(Outcome::Declined(reason.to_owned()));
    let (view, former) = match stored(reader, state, spec) {
        Ok(found) => found,
        Err(reason) => return declined(reason),
    };
    let planned = plan::plan(reader, state, attempt, spec).await?;
    let maintenance = Maintenance::of(state, attempt, spec, &planned)?;
    let changed_meaning = "a view, column, function or policy that the query uses changed, or the release did";
    let incremental = match maintenance.of_table(view) {
        Ok(found) if visible(&view.schema.0).fields() == planned.columns.fields() => found,
        _ => return declined(changed_meaning),
    };
    let basis = basis_of(attempt, incremental, view)?;
    if basis.meaning != former.meaning {
        return declined(changed_meaning);
    }
    input_indexes::ensure(reader, (state, attempt), view.id, Some(incremental)).await;
    let mut changes = BTreeMap::new();
    for table in incremental.tables() {
        let Some(since) = former.inputs.iter().find(|input| input.table == table.id) else {
            return declined(&format!("table {} was replaced", table.name));
        };
        match TableChanges::since(attempt.session(), table, since).await? {
            Ok(found) => changes.extend(found.map(|found| (table.id, found))),
            Err(gap) => return declined(&format!("table {} {gap}", table.name)),
        }
    }
    if former.inputs.len() != basis.inputs.len() {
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
    let unexpired = then.into_iter().zip(now.into_values()).map(|((id, then), now)| (id, (then, now))).collect();
    let done = incremental.refresh(attempt, view, &Inputs { changes, unexpired }, &fit).await?;
    let report =
        RefreshReport { rows_changed: Some(changed), rows_read: Some(done.rows_read), ..report_of(incremental) };
    let (inputs, basis, report) = (Some(graph::versions(state, spec)), Some(basis), Some(report));
    // The position also keeps two refreshes from applying the same change.
    let position = Checkpoint { inputs, basis, report, ..Checkpoint::default() }.update(state, view)?;
    let (writer, dataset, caller) =
        (reader.writer().with_positions(vec![position]), dataset_of(spec), Caller::default());
    Box::pin(writer.ingest(state, view, done.changes, WriteKind::Follow(&dataset), &caller)).await?;
    Ok(Outcome::Refreshed(done.rows))
}
