//! Gives a `numeric` without a precision 76 digits when its values need them. The stored definition records that.
use std::time::Duration;

use ancho_control::state::{ClusterState, Table, TableName, check_layout};
use ancho_core::{
    alter::ColumnChange,
    error::{ErrorKind, Result},
    source::{
        Location,
        remote::mapping::{has_native_types, wide_columns, widen},
    },
    spec::{DatasetSpec, settings::keeps_repeats},
};
use ancho_sources::table::OutgrownColumn;
use arrow::datatypes::{DataType, Field, Schema};

use super::{
    alteration::Alteration,
    apply::Applier,
    checkpoint::Checkpoint,
    decision::was_never_loaded,
    source::{Source, mismatch},
};

/// How long the source may search for such values: after a load has failed, and without that sign.
const SEARCH_LIMIT: Duration = Duration::from_secs(30 * 60);
const GLANCE_LIMIT: Duration = Duration::from_secs(2);

/// The spec to try next, if such a value has failed a load.
pub(super) async fn after<T>(state: &ClusterState, spec: &DatasetSpec, loaded: &Result<T>) -> Option<DatasetSpec> {
    loaded.as_ref().err().filter(|error| error.kind == ErrorKind::OutOfRange)?;
    Box::pin(widened(state, spec, SEARCH_LIMIT)).await
}

/// The spec to apply in place of one whose load would not fail on such a value.
pub(super) async fn before(state: &ClusterState, spec: &DatasetSpec) -> Option<DatasetSpec> {
    spec.source.remote().filter(|_| !spec.refresh().stores_rows())?;
    Box::pin(widened(state, spec, GLANCE_LIMIT)).await
}

async fn widened(state: &ClusterState, spec: &DatasetSpec, limit: Duration) -> Option<DatasetSpec> {
    spec.source.remote().filter(|remote| has_native_types(remote))?;
    // As declared: a refresh keeps the columns whatever the spec says.
    let mut wider = DatasetSpec::from_definition(&spec.definition()).ok()?;
    let table = state.table(&TableName::of_dataset(&spec.name)).filter(|_| !spec.acceleration.recreate);
    let compares_rows = spec.appends()
        && table
            .is_some_and(|table| table.version > 0 && (table.primary_key.is_empty() || keeps_repeats(&table.params)));
    wider.acceleration.recreate = spec.acceleration.recreate;
    let Location::Remote(remote) = &mut wider.source.from else { return None };
    let source = ancho_sources::open(remote).await.ok()?;
    let columns = source.outgrown_columns(limit).await.ok().filter(|columns| !columns.is_empty())?;
    // With more decimal places, a stored row would differ from its source's and be appended again.
    if compares_rows && columns.iter().any(|column| column.is_rounded) {
        return None;
    }
    for OutgrownColumn { name, .. } in &columns {
        tracing::info!(dataset = spec.name, column = name, "widening a numeric column to DECIMAL(76, 24)");
        widen(remote, name);
    }
    Some(wider)
}

/// Whether `spec` reads what `former` did, perhaps with more columns widened.
pub(super) fn has_same_source(former: &DatasetSpec, spec: &DatasetSpec) -> bool {
    let mut from = former.source.from.clone();
    if let (Location::Remote(was), Some(now)) = (&mut from, spec.source.remote()) {
        wide_columns(now).for_each(|column| widen(was, column));
    }
    from == spec.source.from
}

/// The `stored` columns, with the wider type of `source` where `spec` has widened them.
pub(super) fn columns(spec: &DatasetSpec, stored: &Schema, source: &Schema) -> Schema {
    let mut fields: Vec<Field> = Vec::new();
    for field in stored.fields() {
        let mut field = field.as_ref().clone();
        if let Some(remote) = spec.source.remote()
            && wide_columns(remote).any(|name| name == field.name().as_str())
            && let Ok(found) = source.field_with_name(field.name())
            && is_widened(field.data_type(), found.data_type())
        {
            field = field.with_data_type(found.data_type().clone());
        }
        fields.push(field);
    }
    Schema::new(fields)
}

fn is_widened(stored: &DataType, found: &DataType) -> bool {
    match (stored, found) {
        (DataType::List(stored), DataType::List(found)) => is_widened(stored.data_type(), found.data_type()),
        (DataType::Decimal128(38, 20), DataType::Decimal256(76, 24)) => true,
        _ => false,
    }
}

/// Alters the table of a dataset that appends, since a new copy would lose the rows that its source has no more.
/// If that is not possible, the append is refused as after any change of columns.
pub(super) async fn in_place(applier: &Applier<'_>, spec: &DatasetSpec, source: &Source) -> Result<()> {
    let has_wide_columns = spec.source.remote().is_some_and(|remote| wide_columns(remote).next().is_some());
    if !has_wide_columns || !spec.appends() || spec.acceleration.recreate {
        return Ok(());
    }
    let engine = applier.engine();
    let state = engine.node().linearizable().await?;
    let Some(table) = state.table(&TableName::of_dataset(&spec.name)) else { return Ok(()) };
    let stored = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    let Some(mut stored) = stored.filter(DatasetSpec::appends) else { return Ok(()) };
    let found = source.columns(spec, Some(table))?;
    let Some(changes) = alterations(spec, table, &found) else { return Ok(()) };
    let Location::Remote(remote) = &mut stored.source.from else { return Ok(()) };
    for change in &changes {
        widen(remote, change.name());
    }
    let alteration = match Alteration::checked(engine, table, changes) {
        Err(error) if error.kind == ErrorKind::Invalid => return Ok(()),
        checked => checked?,
    };
    // The definition goes first, so that the next append finishes an interrupted widening.
    Box::pin(applier.adjust(table, &stored, Some(stored.definition()))).await?;
    alteration.commit(engine, Checkpoint::of(&state, table).update(&state, table)?).await
}

/// The steps to the columns of `source`, if they only widen and the table's layout allows them.
fn alterations(spec: &DatasetSpec, table: &Table, source: &Schema) -> Option<Vec<ColumnChange>> {
    let wanted = columns(spec, &table.schema.0, source);
    let mut changes = Vec::new();
    for (stored, column) in table.schema.0.fields().iter().zip(wanted.fields().iter()) {
        if stored.data_type() != column.data_type() {
            changes.push(ColumnChange::Widen { column: column.as_ref().clone() });
        }
    }
    if changes.is_empty() || was_never_loaded(table) {
        return None;
    }
    // `altered` refuses every dataset.
    let plain = Table { dataset: None, ..table.clone() };
    let fits = changes.iter().all(|change| plain.altered(change).is_ok())
        && mismatch(&wanted, source).is_none()
        && check_layout(&table.name, &wanted, &table.params).is_ok();
    fits.then_some(changes)
}
