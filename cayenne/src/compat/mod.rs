//! Released items that the product no longer uses.

pub(crate) mod type_conversion;

use arrow::datatypes::Schema;

use crate::error::{Error, Result};
use crate::manifest::partition::PartitionManifest;
use crate::options::PartitionIdentity;
use crate::row_order::RowOrder;

impl Error {
    /// Whether the rows or the schema that were given are at fault.
    pub fn is_invalid_input(&self) -> bool {
        matches!(
            self,
            Error::UnsupportedType { .. }
                | Error::BadSchema { .. }
                | Error::BadOption { .. }
                | Error::SchemaChangeRefused { .. }
                | Error::SchemaMismatch { .. }
                | Error::NoKey { .. }
                | Error::BadKey { .. }
                | Error::NullInKey { .. }
                | Error::DuplicateKey { .. }
                | Error::NullInColumn { .. }
                | Error::ValueOutOfRange { .. }
                | Error::InvalidDelete { .. }
                | Error::MixedSchemas { .. }
                | Error::NoPartition
        )
    }
}

impl PartitionManifest {
    /// The same rows as another partition, at a version of its own.
    #[must_use]
    pub fn with_identity(self, identity: &PartitionIdentity, version: u64) -> Self {
        Self {
            table: identity.table.clone(),
            partition: identity.partition.clone(),
            partition_id: identity.partition_id,
            version,
            ..self
        }
    }
}

impl RowOrder {
    /// The order that two lists of column names ask for; an empty list asks for nothing.
    ///
    /// # Errors
    /// [`Error::BadOption`] when both are given, when a column is named twice or does not exist, and when its type has no
    /// order (for `sort_columns`) or no place on the curve (for `cluster_by`).
    pub fn from_columns(schema: &Schema, sort_columns: &[String], cluster_by: &[String]) -> Result<Self> {
        let order = match (sort_columns.is_empty(), cluster_by.is_empty()) {
            (true, true) => RowOrder::Arrival,
            (false, true) => RowOrder::Sorted(sort_columns.to_vec()),
            (true, false) => RowOrder::Clustered(cluster_by.to_vec()),
            (false, false) => {
                return Err(Error::BadOption {
                    option: "cluster_by",
                    detail: "it cannot be combined with sort_columns; remove one of them".to_owned(),
                });
            }
        };
        order.check(schema)?;
        Ok(order)
    }
}
