//! Compares the columns of a partition with those of its table.
use arrow::datatypes::SchemaRef;
use cayenne::Partition;

use super::Assignment;

/// Metadata is no part of a table's definition; names, types and nullability are.
pub(super) fn same_columns(partition: &Partition, assignment: &Assignment) -> bool {
    same(&partition.schema(), &assignment.schema)
}

fn same(stored: &SchemaRef, assigned: &SchemaRef) -> bool {
    stored.fields().len() == assigned.fields().len()
        && stored.fields().iter().zip(assigned.fields()).all(|(a, b)| {
            a.name() == b.name() && a.is_nullable() == b.is_nullable() && a.data_type().equals_datatype(b.data_type())
        })
}
