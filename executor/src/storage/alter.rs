//! Applies a table's column change to a partition.
use ancho_common::{
    alter::{ColumnChange, added_field, without_initial_value},
    ids::WriteId,
};
use arrow::datatypes::{Field, SchemaRef};
use cayenne::{Partition, RowOrder, SchemaChange, Tuning};

/// Stages a change of columns.
pub(crate) async fn alter(partition: &Partition, write: WriteId, change: &ColumnChange) -> cayenne::Result<()> {
    // The order of rows comes with the parameters, after all changes. A former one must not stand in the way.
    partition.tune(Tuning { row_order: RowOrder::Arrival, ..partition.tuning().as_ref().clone() })?;
    let mut staged = schema_change(&partition.schema(), change);
    if let SchemaChange::Add { default, .. } = &mut staged {
        *default = change.initial_value().map_err(|error| cayenne::Error::SchemaChangeRefused {
            column: change.name().to_owned(),
            detail: error.message,
        })?;
    }
    partition.alter(write.0, staged).await
}

/// A change as the storage engine takes it, of a partition with these columns, without its initial value.
pub(crate) fn schema_change(schema: &SchemaRef, change: &ColumnChange) -> SchemaChange {
    let added = |column: &Field| {
        let before = schema.field_with_name(column.name()).ok()?;
        let (path, field) = added_field(before.data_type(), column.data_type())?;
        let parent = [column.name().clone()].into_iter().chain(path).collect();
        Some(SchemaChange::Add { parent, field, default: None })
    };
    match change {
        ColumnChange::Add { column } => {
            SchemaChange::Add { parent: Vec::new(), field: without_initial_value(column), default: None }
        }
        ColumnChange::Drop { name } => SchemaChange::Drop { path: vec![name.clone()] },
        ColumnChange::Rename { name, to } => SchemaChange::Rename { path: vec![name.clone()], to: to.clone() },
        ColumnChange::Widen { column } => added(column).unwrap_or_else(|| SchemaChange::Widen {
            path: vec![column.name().clone()],
            to: column.data_type().clone(),
        }),
    }
}
