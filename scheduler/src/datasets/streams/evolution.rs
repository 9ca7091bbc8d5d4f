//! Gives a table the new columns of its source without a new copy, where the connector vouches for the stored rows.
use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    alter::ColumnChange,
    convert::convert,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    spec::DatasetSpec,
};
use ancho_sources::changes::{ChangeSource, Evolution, Position};
use arrow::datatypes::{Field, Schema};

use super::{checkpoint::Checkpoint, columns, copy::table_for, subscription};
use crate::{
    context::StatementContext,
    datasets::{alteration::Alteration, apply::loadable},
};

/// Says whether the stream can go on from the position that is stored afterwards. Otherwise it needs a new copy.
///
/// # Errors
/// Only transient ones.
pub(super) async fn evolve(
    engine: &StatementContext,
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    (state, id): (&ClusterState, TableId),
) -> Result<bool> {
    let Err(error) = Box::pin(try_evolve(engine, spec, source, (state, id))).await else { return Ok(true) };
    if engine.node().linearizable().await?.position(id) != state.position(id) {
        return Ok(true);
    }
    if error.kind.retryable() || error.kind == ErrorKind::Unknown {
        return Err(error);
    }
    tracing::info!(dataset = spec.name, cause = error.message, "the table cannot be altered in place");
    Ok(false)
}

async fn try_evolve(
    engine: &StatementContext,
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    (state, id): (&ClusterState, TableId),
) -> Result<()> {
    let unknown = || Error::invalid("the stored rows may differ from the source's");
    let stored = Checkpoint::of(state, id).filter(|stored| stored.halt.is_none()).ok_or_else(unknown)?;
    let (table, position) = (loadable(state, id)?, stored.position());
    if source.replays() {
        return Err(unknown());
    }
    let (wanted, followed) = {
        let described = source.describe_at(&position, &table.schema.0).await?;
        let new = table_for(engine, spec, source, &described, Some(&table))?;
        let wanted = Table { schema: new.schema, primary_key: new.primary_key, ..Table::clone(&table) };
        let followed = columns::followed(spec, &wanted, &described.schema()).map_err(Error::invalid)?;
        // The connector would take a column that cannot be stored for one that came just now.
        if followed.all_columns && followed.schema.fields().len() < described.schema().fields().len() {
            return Err(unknown());
        }
        (wanted, followed)
    };
    if table.primary_key != wanted.primary_key {
        return Err(Error::invalid("its key has changed"));
    }
    let subscriber = subscription::name(&state.cluster_id, id);
    let evolution = source.evolve(&subscriber, &position, &followed).await?.ok_or_else(unknown)?;
    let changes = changes(&table.schema.0, &wanted.schema.0, &evolution)?;
    if changes.is_empty() && evolution.position == position {
        return Err(unknown());
    }
    alter(engine, (state, &table), changes, &evolution.position).await
}

/// Changes the columns of a dataset together with its position.
pub(super) async fn alter(
    engine: &StatementContext,
    (state, table): (&ClusterState, &Table),
    changes: Vec<ColumnChange>,
    position: &Position,
) -> Result<()> {
    let alteration = Alteration::checked(engine, table, changes)?;
    let checkpoint = Checkpoint::at(position).altered_from(table.schema_version);
    let position = checkpoint.replacing(table.id, state.position(table.id).map(str::to_owned))?;
    alteration.commit(engine, position).await
}

/// The steps from the stored columns to the wanted ones. The state refuses a type that is not wider.
fn changes(stored: &Schema, wanted: &Schema, evolution: &Evolution) -> Result<Vec<ColumnChange>> {
    let (mut changes, mut columns) = (Vec::new(), wanted.fields().iter().map(|field| field.as_ref().clone()));
    for field in stored.fields() {
        let Some(column) = columns.next().filter(|column| column.name() == field.name()) else {
            return Err(Error::invalid(format!("column {} was dropped, renamed or moved", field.name())));
        };
        if column.data_type() != field.data_type() {
            changes.push(ColumnChange::Widen { column });
        }
    }
    for column in columns {
        changes.push(added(&column, evolution)?);
    }
    Ok(changes)
}

fn added(column: &Field, evolution: &Evolution) -> Result<ColumnChange> {
    let default = evolution.defaults.iter().find(|(name, _)| name == column.name());
    let Some((name, value)) = default else { return Ok(ColumnChange::Add { column: column.clone() }) };
    let value = convert(value, &Field::new(name, value.data_type().clone(), true), column.data_type()).ok();
    let change = value.and_then(|value| ColumnChange::add_with_value(column, &value));
    change.ok_or_else(|| Error::invalid(format!("the default of column {name} needs the rows to be written again")))
}
