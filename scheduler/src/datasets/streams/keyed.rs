//! The keys of a table as bytes, and its stored rows by key.
use std::{collections::HashSet, sync::Arc};

use ancho_control::state::Table;
use ancho_core::{
    error::{Error, Result},
    row_ids,
};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch},
    compute::{cast, concat_batches, filter_record_batch},
    datatypes::{FieldRef, SchemaRef},
    error::ArrowError,
    row::{RowConverter, Rows, SortField},
};
use futures::{FutureExt, TryStreamExt};

use super::stage::{LOOKUP_KEYS, SCAN_SHARE, key_filter, stored_rows};
use crate::write::{expressions::nullable, outbox::key_columns};

/// Converts between the key columns of a table and Arrow's row format.
#[derive(Debug)]
pub(crate) struct Keys {
    columns: Vec<usize>,
    schema: SchemaRef,
    converter: RowConverter,
}

impl Keys {
    pub(crate) fn of(table: &Table) -> Result<Self> {
        let columns = key_columns(table)?;
        let fields: Vec<FieldRef> =
            columns.iter().map(|column| Arc::clone(&table.schema.0.fields()[*column])).collect();
        let sorted = fields.iter().map(|field| SortField::new(field.data_type().clone())).collect();
        Ok(Self { columns, schema: nullable(&fields), converter: RowConverter::new(sorted).map_err(failed)? })
    }

    /// The positions of the key columns in the table.
    pub(crate) fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Of the key columns alone.
    pub(super) fn encode(&self, columns: &[ArrayRef]) -> Result<Rows> {
        self.converter.convert_columns(typed(&self.schema, columns)?.columns()).map_err(failed)
    }

    /// Of rows that begin with the table's columns.
    pub(crate) fn of_rows(&self, rows: &RecordBatch) -> Result<Rows> {
        self.encode(rows.project(&self.columns).map_err(failed)?.columns())
    }

    /// The key columns of encoded keys.
    pub(super) fn decode(&self, keys: &[&[u8]]) -> Result<RecordBatch> {
        let parser = self.converter.parser();
        typed(&self.schema, &self.converter.convert_rows(keys.iter().map(|key| parser.parse(key))).map_err(failed)?)
    }

    /// The stored keys among these, and perhaps others.
    pub(super) async fn stored(
        &self,
        attempt: &Attempt,
        table: &Arc<Table>,
        keys: &[&[u8]],
    ) -> PlanResult<Vec<Vec<u8>>> {
        let mut found = Vec::new();
        for keys in keys.chunks(LOOKUP_KEYS) {
            let plan = stored_rows(table, &self.columns, key_filter(&self.decode(keys)?)?)?;
            let mut rows = attempt.stream(plan).boxed().await?;
            while let Some(batch) = rows.try_next().await? {
                found
                    .extend(self.encode(&batch.columns()[..self.columns.len()])?.iter().map(|key| key.data().to_vec()));
            }
        }
        Ok(found)
    }

    /// The stored rows that have one of these keys: the table's columns, and then the row IDs.
    pub(crate) async fn look_up(
        &self,
        attempt: &Attempt,
        table: &Arc<Table>,
        keys: &[&[u8]],
    ) -> PlanResult<RecordBatch> {
        let own = table.schema.0.fields();
        let schema = nullable(&own.iter().chain(row_ids::fields()).cloned().collect::<Vec<_>>());
        let columns: Vec<usize> = (0..own.len()).collect();
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        keys.dedup();
        let scans = keys.len() > LOOKUP_KEYS && keys.len() as u64 > table.rows() / SCAN_SHARE;
        let mut found = Vec::new();
        for keys in keys.chunks(if scans { keys.len() } else { LOOKUP_KEYS }) {
            let plan = stored_rows(table, &columns, key_filter(&self.decode(keys)?)?)?;
            let wanted: HashSet<&[u8]> = keys.iter().copied().collect();
            let mut rows = attempt.stream(plan).boxed().await?;
            while let Some(batch) = rows.try_next().await? {
                let is_wanted: Vec<bool> =
                    self.of_rows(&batch)?.iter().map(|key| wanted.contains(key.data())).collect();
                found.push(typed(&schema, filtered(&batch, is_wanted)?.columns())?);
            }
        }
        Ok(concat_batches(&schema, &found).map_err(failed)?)
    }
}

/// Each of the encoded keys.
pub(crate) fn listed(keys: &Rows) -> Vec<&[u8]> {
    keys.iter().map(|key| key.data()).collect()
}

/// The rows that are marked.
pub(crate) fn filtered(rows: &RecordBatch, is_kept: Vec<bool>) -> Result<RecordBatch> {
    filter_record_batch(rows, &BooleanArray::from(is_kept)).map_err(failed)
}

/// Scans may return texts as views.
pub(crate) fn typed(schema: &SchemaRef, columns: &[ArrayRef]) -> Result<RecordBatch> {
    let columns = columns.iter().zip(schema.fields()).map(|(column, field)| cast(column, field.data_type()));
    RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_, _>>().map_err(failed)?).map_err(failed)
}

pub(crate) fn failed(error: ArrowError) -> Error {
    Error::internal(format!("comparing rows by key: {error}"))
}
