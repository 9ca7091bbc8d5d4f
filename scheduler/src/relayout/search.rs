//! The filters with which executors find removed rows in the copy, and the column that is worth an index. Pure.
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

use ancho_control::state::Table;
use ancho_core::{error::Result, storable::is_key_type, table_options::parse_indexes};
use arrow::{
    array::{Array, ArrayRef, RecordBatch, UInt64Array},
    compute::take_record_batch,
    datatypes::DataType,
};
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, ident, lit},
};

use crate::datasets::streams::{keyed::failed, stage::LOOKUP_KEYS};

/// Rows by which columns are compared.
pub(super) const SAMPLE_ROWS: usize = 4096;
/// Limits of one filter.
const MAX_COLUMNS: usize = 16;
const MAX_VALUES: usize = 4 * LOOKUP_KEYS;
const MAX_BYTES: usize = 1 << 20;
/// Sending a row to the leader costs about as much as filtering it so many times.
const MAX_SCANS: usize = 32;
/// A value in a filter costs about as much as sending so many rows to the leader.
const ROWS_PER_VALUE: u64 = 16;

/// One query of the copy.
pub(super) struct Search {
    /// No other search has a row that equals one of these.
    pub(super) rows: RecordBatch,
    /// They pass it, and few others.
    pub(super) filter: Option<Expr>,
}

/// Splits removed rows into searches whose values fit a filter. `indexed` is the column of the copy's own index.
pub(super) fn searches(copy: &Table, indexed: Option<usize>, removed: &RecordBatch) -> Result<Vec<Search>> {
    if removed.num_rows() == 0 {
        return Ok(Vec::new());
    }
    let (key, mut columns) = (&copy.primary_key, by_selectivity(removed)?);
    columns.retain(|column| key.is_empty() || key.contains(removed.schema_ref().field(*column).name()));
    columns.sort_by_key(|column| Some(*column) != indexed);
    let search = |rows: RecordBatch| -> Result<Search> { Ok(Search { filter: filter(&rows, &columns)?, rows }) };

    let is_few = removed.num_rows() as u64 <= copy.rows() / ROWS_PER_VALUE;
    let groups = match columns.first() {
        Some(first) if is_few => groups(removed.column(*first))?,
        _ => Vec::new(),
    };
    if groups.len() < 2 || (groups.len() > MAX_SCANS && indexed.is_none()) {
        return Ok(vec![search(removed.clone())?]);
    }
    groups
        .into_iter()
        .map(|rows| search(take_record_batch(removed, &UInt64Array::from(rows)).map_err(failed)?))
        .collect()
}

/// The column that tells most of these rows apart, of those that the option `indexes` can name.
pub(super) fn index_column(sample: &RecordBatch) -> Result<Option<usize>> {
    Ok(by_selectivity(sample)?.into_iter().find(|column| {
        let name = sample.schema_ref().field(*column).name();
        parse_indexes(name) == Ok(vec![vec![name.clone()]])
    }))
}

/// The columns whose values a filter can list, those with more different ones first.
fn by_selectivity(rows: &RecordBatch) -> Result<Vec<usize>> {
    let mut ranked = Vec::new();
    for (position, column) in rows.slice(0, rows.num_rows().min(SAMPLE_ROWS)).columns().iter().enumerate() {
        if is_key_type(column.data_type()) || matches!(column.data_type(), DataType::Float32 | DataType::Float64) {
            let values = distinct(column, SAMPLE_ROWS)?;
            let size = bytes(&values);
            ranked.push((size > MAX_BYTES, Reverse(values.len()), size, position));
        }
    }
    ranked.sort_unstable();
    Ok(ranked.into_iter().map(|(.., position)| position).collect())
}

/// The values other than NULL. It stops once there are more than `most`.
fn distinct(column: &ArrayRef, most: usize) -> Result<Vec<ScalarValue>> {
    let mut values = HashSet::new();
    for row in 0..column.len() {
        let value = ScalarValue::try_from_array(column, row)?;
        if !value.is_null() && values.insert(value) && values.len() > most {
            break;
        }
    }
    Ok(values.into_iter().collect())
}

fn bytes(values: &[ScalarValue]) -> usize {
    values.iter().map(ScalarValue::size).sum()
}

/// Row numbers, in groups of as many values as an index looks up. It has no NULLs, so those are a group of their own.
fn groups(column: &ArrayRef) -> Result<Vec<Vec<u64>>> {
    let mut groups = vec![Vec::new(); column.len() / LOOKUP_KEYS + 2];
    let mut group_of: HashMap<ScalarValue, usize> = HashMap::new();
    for row in 0..column.len() {
        let (value, next) = (ScalarValue::try_from_array(column, row)?, 1 + group_of.len() / LOOKUP_KEYS);
        let group = if value.is_null() { 0 } else { *group_of.entry(value).or_insert(next) };
        groups[group].push(row as u64);
    }
    groups.retain(|rows| !rows.is_empty());
    Ok(groups)
}

fn filter(rows: &RecordBatch, columns: &[usize]) -> Result<Option<Expr>> {
    let (mut conditions, mut values_left, mut bytes_left) = (Vec::new(), MAX_VALUES, MAX_BYTES);
    for &position in columns.iter().take(MAX_COLUMNS) {
        let (column, name) = (rows.column(position), rows.schema_ref().field(position).name());
        let values = distinct(column, LOOKUP_KEYS)?;
        let size = bytes(&values);
        if values.len() > LOOKUP_KEYS.min(values_left) || size > bytes_left {
            continue;
        }
        values_left -= values.len();
        bytes_left -= size;
        let listed = (!values.is_empty()).then(|| ident(name).in_list(values.into_iter().map(lit).collect(), false));
        let null = (column.logical_null_count() > 0).then(|| ident(name).is_null());
        conditions.extend(listed.into_iter().chain(null).reduce(Expr::or));
    }
    Ok(conditions.into_iter().reduce(Expr::and))
}
