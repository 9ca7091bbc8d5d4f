//! Compares the columns of a partition with those of its table.
use arrow::datatypes::SchemaRef;
use cayenne::Partition;

use super::Assignment;

/// Metadata follows the changes of columns. A partition without a version takes no part in those, so it must have the
/// table's: partitions are only scanned together if they agree on it.
pub(super) fn same_columns(partition: &Partition, stored: &SchemaRef, assignment: &Assignment) -> bool {
    let mut pairs = stored.fields().iter().zip(assignment.schema.fields());
    same(stored, &assignment.schema) && (partition.version() > 0 || pairs.all(|(a, b)| a.metadata() == b.metadata()))
}

fn same(stored: &SchemaRef, assigned: &SchemaRef) -> bool {
    stored.fields().len() == assigned.fields().len()
        && stored.fields().iter().zip(assigned.fields()).all(|(a, b)| {
            a.name() == b.name() && a.is_nullable() == b.is_nullable() && a.data_type().equals_datatype(b.data_type())
        })
}
