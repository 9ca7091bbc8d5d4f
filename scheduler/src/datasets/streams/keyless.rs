//! Changes of a table without a key. Its rows may repeat, and a delete removes one row that equals it in all columns.
use std::{collections::HashMap, sync::Arc};

use ancho_control::state::Table;
use ancho_core::{
    error::{Error, Result},
    spec::DatasetSpec,
    storable::is_key_type,
};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use ancho_sources::changes::{Changes, Operation};
use arrow::{
    array::{Array, RecordBatch},
    datatypes::Schema,
    row::{RowConverter, SortField},
};
use datafusion::logical_expr::Expr;
use futures::{FutureExt, TryStreamExt};

use super::{
    keyed::{failed, filtered, typed},
    stage::{LOOKUP_KEYS, key_filter, stored_rows},
};
use crate::write::transaction::ChangeWrite;

/// The most columns by which a scan for deleted rows is filtered, and the most bytes of their values.
const FILTERED_COLUMNS: usize = 3;
const FILTER_BYTES: usize = 256 << 10;

/// Checks that a dataset can do without a key. `has_old_rows` says whether its source sends deleted rows whole.
pub(super) fn check(spec: &DatasetSpec, has_old_rows: bool, columns: &Schema) -> Result<()> {
    if has_old_rows && !spec.writes().reach_source() && RowConverter::supports_fields(&sort_fields(columns)) {
        return Ok(());
    }
    let from = &spec.source.from;
    Err(Error::invalid(format!("`refresh_mode: changes` needs a key, and {from} has none; set `primary_key`")))
}

/// Adds and deletes what the changes come to. Says whether all rows to delete were found.
pub(super) async fn apply(
    write: &mut ChangeWrite<'_>,
    attempt: &Attempt,
    table: &Arc<Table>,
    changes: &Changes,
) -> PlanResult<bool> {
    let (rows, width) = (&changes.rows, changes.rows.num_columns());
    let converter = RowConverter::new(sort_fields(rows.schema_ref())).map_err(failed)?;
    let encoded = converter.convert_columns(rows.columns()).map_err(failed)?;
    // By how many copies each row changes.
    let mut counts: HashMap<&[u8], i64> = HashMap::new();
    for (row, operation) in encoded.iter().zip(&changes.operations) {
        *counts.entry(row.data()).or_default() += if *operation == Operation::Delete { -1 } else { 1 };
    }
    let is_added = encoded.iter().map(|row| settle(&mut counts, row.data(), 1)).collect();
    write.upsert(&filtered(rows, is_added)?).await?;
    let deleted = filtered(rows, encoded.iter().map(|row| counts[row.data()] < 0).collect())?;
    let mut missing = counts.values().sum::<i64>().unsigned_abs();
    if missing == 0 {
        return Ok(true);
    }
    let plan = stored_rows(table, &Vec::from_iter(0..width), filter(&deleted)?)?;
    let mut stored = attempt.stream(plan).boxed().await?;
    while missing > 0 {
        let Some(batch) = stored.try_next().await? else { return Ok(false) };
        let values = typed(rows.schema_ref(), &batch.columns()[..width])?;
        let values = converter.convert_columns(values.columns()).map_err(failed)?;
        let found = filtered(&batch, values.iter().map(|row| settle(&mut counts, row.data(), -1)).collect())?;
        missing -= found.num_rows() as u64;
        write.delete(&found).await?;
    }
    Ok(true)
}

/// Takes one copy off the count of a row, if that has this sign.
fn settle(counts: &mut HashMap<&[u8], i64>, row: &[u8], sign: i64) -> bool {
    let Some(count) = counts.get_mut(row).filter(|count| count.signum() == sign) else { return false };
    *count -= sign;
    true
}

/// A condition that these rows satisfy, and perhaps others.
fn filter(rows: &RecordBatch) -> Result<Option<Expr>> {
    let is_useful = |index: &usize| {
        let column = rows.column(*index);
        column.len() <= LOOKUP_KEYS
            && is_key_type(column.data_type())
            && column.logical_null_count() == 0
            && column.get_array_memory_size() <= FILTER_BYTES
    };
    let columns: Vec<usize> = (0..rows.num_columns()).filter(is_useful).take(FILTERED_COLUMNS).collect();
    key_filter(&rows.project(&columns).map_err(failed)?)
}

fn sort_fields(columns: &Schema) -> Vec<SortField> {
    columns.fields().iter().map(|field| SortField::new(field.data_type().clone())).collect()
}
