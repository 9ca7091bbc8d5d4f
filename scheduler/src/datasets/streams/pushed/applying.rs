//! What `apply` and `refresh` do to a `cdc:` or `sink` dataset. Neither discards rows.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Command, Dataset, Table, TableName, fixed_difference};
use ancho_core::{
    alter::ColumnChange,
    clock::now_ms,
    durability::DURABILITY,
    error::{Error, Result},
    release::ClusterVersion,
    source::remote::mapping,
    spec::DatasetSpec,
};
use ancho_frontend::caller::Caller;
use ancho_sources::changes::Position;
use arrow::datatypes::Schema;
use serde_json::Value;

use super::{
    super::{checkpoint::Checkpoint, columns, evolution, remote_of},
    decoder,
};
use crate::{
    context::StatementContext,
    datasets::{
        aggregates,
        apply::{Applier, dataset_of, declared, done, loadable, table_of},
        column_types, retention,
    },
};

/// Refuses to give a dataset the source `cdc:` or `sink` instead of another one, or the reverse.
pub(crate) fn check_source(state: &ClusterState, spec: &DatasetSpec) -> Result<()> {
    if spec.is_sink() {
        state.require(ClusterVersion::V5, "a `sink` dataset")?;
    }
    match state.table(&TableName::of_dataset(&spec.name)).filter(|table| table.dataset.is_some()) {
        Some(table) if (table.is_pushed(), table.is_sink()) != (spec.is_pushed(), spec.is_sink()) => {
            Err(would_discard(table, "another kind of source"))
        }
        _ => Ok(()),
    }
}

/// Creates the table, or changes what can change in place.
pub(crate) async fn apply(engine: &StatementContext, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
    let (state, name) = (engine.node().linearizable().await?, TableName::of_dataset(&spec.name));
    check_source(&state, spec)?;
    if let Some(table) = state.table(&name).filter(|_| refresh) {
        if spec.is_sink() {
            return Err(Error::invalid(format!("dataset {name} is a sink, so there is nothing to refresh")));
        }
        return Ok(done(spec, "followed", table.rows()));
    }
    let fields = mapping::declared_fields(remote_of(spec)?);
    let schema =
        columns::stored(column_types::stored(spec, &Schema::new(fields))?.as_ref(), &spec.acceleration.primary_key);
    if spec.is_pushed() {
        decoder(spec, &schema)?;
    }
    aggregates::check(engine, spec, &schema)?;
    retention::check(engine, spec, &schema)?;
    let restored = Box::pin(Applier::new(engine).bootstrap(spec)).await?;
    let state = if restored.is_some() { engine.node().linearizable().await? } else { state };
    let Some(table) = state.table(&name) else {
        let table = table_of(spec, name, schema, Dataset { refreshed_at_ms: Some(now_ms()), ..dataset_of(spec) })?;
        engine.define(Command::CreateTable(Box::new(table)), &Caller::default()).await?;
        return Ok(done(spec, "created", 0));
    };
    // A snapshot may have other columns than the definition that it was restored with.
    if declared(table)?.definition == spec.definition() && column_changes(table, &schema)?.is_empty() {
        return Ok(restored.unwrap_or_else(|| done(spec, "unchanged", table.rows())));
    }
    Box::pin(adjust(engine, (&state, table), spec, &schema)).await?;
    Ok(restored.unwrap_or_else(|| done(spec, "adjusted", table.rows())))
}

async fn adjust(
    engine: &StatementContext,
    (state, table): (&ClusterState, &Arc<Table>),
    spec: &DatasetSpec,
    schema: &Schema,
) -> Result<()> {
    let (former, mut kept) = (declared(table)?.spec()?.acceleration, spec.clone());
    // The cluster may have given it a journal, as it does an ordinary table.
    if let Some(durability) = table.params.get(DURABILITY) {
        kept.acceleration.params.entry(DURABILITY.to_owned()).or_insert_with(|| durability.clone());
    }
    if former.primary_key != spec.acceleration.primary_key
        || former.partition_by != spec.acceleration.partition_by
        || fixed_difference(&table.params, &kept.table_params_for(schema)).is_some()
    {
        return Err(would_discard(table, "another key, partitioning or fixed parameter"));
    }
    let changes = column_changes(table, schema)?;
    if !changes.is_empty() {
        let token = Checkpoint::of(state, table.id).map(|stored| stored.position().token).unwrap_or_default();
        Box::pin(evolution::alter(engine, (state, table), changes, &Position { token, order: None })).await?;
    }
    let table = loadable(&*engine.node().linearizable().await?, table.id)?;
    Applier::new(engine).adjust(&table, &kept, Some(spec.definition())).await
}

fn column_changes(table: &Table, wanted: &Schema) -> Result<Vec<ColumnChange>> {
    let stored = &table.schema.0;
    if let Some(gone) = stored.fields().iter().find(|field| wanted.fields().find(field.name()).is_none()) {
        return Err(would_discard(table, &format!("leaving out column {}", gone.name())));
    }
    let changes = wanted.fields().iter().filter_map(|field| match stored.fields().find(field.name()) {
        None => Some(ColumnChange::Add { column: field.as_ref().clone() }),
        Some((_, old)) if old.data_type() == field.data_type() => None,
        Some(_) => Some(ColumnChange::Widen { column: field.as_ref().clone() }),
    });
    Ok(changes.collect())
}

fn would_discard(table: &Table, what: &str) -> Error {
    let name = &table.name;
    Error::invalid(format!(
        "{what} would discard data of dataset {name} that cannot be loaded again; to start over, DROP TABLE {name} first"
    ))
}
