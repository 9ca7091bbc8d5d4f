//! Makes a scan return the change between two versions of its partitions, and the node call that counts it beforehand.
//!
//! The scan's source has the table's columns and then [`WEIGHT`]: negative for removed rows, and positive for added ones.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::ids::{PartitionId, WriteId};
use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch, RecordBatchOptions},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::error::{DataFusionError, Result};
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};

/// The column that says how often a row was added, or removed if it is negative.
pub const WEIGHT: &str = "__ancho_weight";
/// Takes a list of [`VersionPair`]. Answers the changed rows of each, or null if the older version is not there.
pub const COUNT_CALL: &str = "CountChanges";

/// Rows, and the weight of each.
pub type WeightedRows = BoxStream<'static, Result<(RecordBatch, Int64Array)>>;

/// Two versions of a partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct VersionPair {
    pub partition: PartitionId,
    pub epoch: u64,
    /// 0 is empty.
    pub before: u64,
    pub after: u64,
    /// The write that made `after`.
    pub write: Option<WriteId>,
}

/// What a scan of changes has besides any scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeScan {
    /// The older version of each partition.
    pub since: BTreeMap<PartitionId, u64>,
    /// The columns of the table by which rows are netted. They stay when the scan is narrowed, so that all copies of it
    /// agree on which rows have changed.
    pub columns: Vec<usize>,
}

impl ChangeScan {
    /// Rows in the netted columns as the scan returns them. `projection` is over the table's columns and the weight.
    pub(super) fn project(
        &self,
        (rows, weights): (RecordBatch, Int64Array),
        projection: &[usize],
        schema: &SchemaRef,
    ) -> Result<RecordBatch> {
        let weights: ArrayRef = Arc::new(weights);
        let column = |(column, field): (&usize, &Arc<Field>)| match self.columns.iter().position(|own| own == column) {
            Some(at) => Ok(Arc::clone(rows.column(at))),
            None if field.name() == WEIGHT => Ok(Arc::clone(&weights)),
            None => Err(DataFusionError::Internal(format!("a scan of changes lacks column {}", field.name()))),
        };
        let columns = projection.iter().zip(schema.fields().iter()).map(column).collect::<Result<Vec<_>>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
    }
}

/// These columns, and then the weight.
#[must_use]
pub fn with_weight(schema: &Schema) -> SchemaRef {
    let weight = Arc::new(Field::new(WEIGHT, DataType::Int64, false));
    let fields: Vec<Arc<Field>> = schema.fields().iter().cloned().chain([weight]).collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

/// The inverse of [`with_weight`].
pub(super) fn without_weight(schema: &Schema) -> SchemaRef {
    let fields: Vec<Arc<Field>> = schema.fields().iter().filter(|field| field.name() != WEIGHT).cloned().collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}
