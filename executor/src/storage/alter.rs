//! Applies a table's column change to a partition.
use ancho_core::{
    alter::{ColumnChange, added_field, without_initial_value},
    error::Error,
    ids::WriteId,
};
use arrow::datatypes::{Field, SchemaRef};
use cayenne::{Partition, RowOrder, SchemaChange, SchemaEdit, Tuning};

/// Stages a change of columns.
pub(crate) async fn alter(partition: &Partition, write: WriteId, change: &ColumnChange) -> cayenne::Result<()> {
    // The order of rows comes with the parameters, after all changes. A former one must not stand in the way.
    partition.tune(Tuning { row_order: RowOrder::Arrival, ..partition.tuning().as_ref().clone() })?;
    let edits = edits(partition.committed_schema().await?, change)?;
    partition.alter_all(write.0, edits).await
}

/// A change of these columns as the storage engine takes it.
pub(crate) fn edits(mut schema: SchemaRef, change: &ColumnChange) -> cayenne::Result<Vec<SchemaEdit>> {
    let mut edits = Vec::new();
    for part in change.parts() {
        let refused = |error: Error| cayenne::Error::SchemaChangeRefused {
            column: part.name().to_owned(),
            detail: error.message,
        };
        if let Some(mut staged) = schema_change(&schema, &part) {
            if let SchemaChange::Add { default, .. } = &mut staged {
                *default = part.initial_value().map_err(refused)?;
            }
            edits.push(SchemaEdit::Change(staged));
        }
        if let ColumnChange::Redeclare { column } = &part {
            edits.push(SchemaEdit::Redeclare(column.clone()));
        }
        // Only the next part needs it. Whether a change is possible is for the storage engine to say.
        schema = part.apply(&schema).unwrap_or(schema);
    }
    Ok(edits)
}

/// A change as the storage engine takes it, of a partition with these columns, without its initial value.
/// `None` for a list, and for a column that is declared anew in its type.
pub(crate) fn schema_change(schema: &SchemaRef, change: &ColumnChange) -> Option<SchemaChange> {
    let keeps_type = |column: &Field| {
        schema.field_with_name(column.name()).is_ok_and(|before| before.data_type().equals_datatype(column.data_type()))
    };
    let added = |column: &Field| {
        let before = schema.field_with_name(column.name()).ok()?;
        let (path, field) = added_field(before.data_type(), column.data_type())?;
        let parent = [column.name().clone()].into_iter().chain(path).collect();
        Some(SchemaChange::Add { parent, field, default: None })
    };
    Some(match change {
        ColumnChange::List(_) => return None,
        ColumnChange::Redeclare { column } if keeps_type(column) => return None,
        ColumnChange::Add { column } => {
            SchemaChange::Add { parent: Vec::new(), field: without_initial_value(column), default: None }
        }
        ColumnChange::Drop { name } => SchemaChange::Drop { path: vec![name.clone()] },
        ColumnChange::Rename { name, to } => SchemaChange::Rename { path: vec![name.clone()], to: to.clone() },
        ColumnChange::Widen { column } | ColumnChange::Redeclare { column } => added(column).unwrap_or_else(|| {
            SchemaChange::Widen { path: vec![column.name().clone()], to: column.data_type().clone() }
        }),
    })
}
