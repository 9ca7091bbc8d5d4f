//! The collected statistics of one table, and what the cluster state says about its columns.
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::Table;
use ancho_core::partition::key;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::{common::ScalarValue, logical_expr::TableScan};

use super::{paths::PathCounts, sample::Sample};

/// A change of the row count by more than this fraction makes statistics stale.
const ROW_CHANGE: f64 = 0.2;
/// So do this many commits, at this age. The age keeps a busy table from being scanned all the time.
const COMMITS: [(u64, Duration); 2] = [(100, Duration::from_secs(60)), (1, Duration::from_secs(3600))];
/// An approximate distinct count above this fraction of the rows is taken for that of a unique column.
const UNIQUE: f64 = 0.97;

/// Columns are identified by position, which holds for one schema version.
#[derive(Debug, Clone)]
pub(super) struct TableStatistics {
    schema: SchemaRef,
    schema_version: u64,
    /// The table version of the oldest part.
    pub(super) version: u64,
    rows: f64,
    pub(super) collected: Instant,
    /// Distinct counts over all rows.
    pub(super) distinct: BTreeMap<usize, f64>,
    pub(super) sample: Option<Arc<Sample>>,
    pub(super) paths: Arc<PathCounts>,
}

impl TableStatistics {
    pub(super) fn empty(table: &Table, now: Instant) -> Self {
        Self {
            schema: Arc::clone(&table.schema.0),
            schema_version: table.schema_version,
            version: table.version,
            rows: row_count(table),
            collected: now,
            distinct: BTreeMap::new(),
            sample: None,
            paths: Arc::default(),
        }
    }

    /// Whether `table` has the columns that these statistics describe.
    pub(super) fn fits(&self, table: &Table) -> bool {
        self.schema_version == table.schema_version && self.schema == table.schema.0
    }

    pub(super) fn is_stale(&self, table: &Table, now: Instant) -> bool {
        let (commits, age) =
            (table.version.saturating_sub(self.version), now.saturating_duration_since(self.collected));
        !self.has_size_of(table) || COMMITS.iter().any(|limit| commits >= limit.0 && age >= limit.1)
    }

    /// Whether `table` has about as many rows as these statistics describe.
    pub(super) fn has_size_of(&self, table: &Table) -> bool {
        (row_count(table) - self.rows).abs() <= ROW_CHANGE * self.rows
    }

    /// The distinct values of a column, now that the table has `rows` rows.
    pub(super) fn distinct_values(&self, column: usize, rows: f64) -> Option<f64> {
        let distinct = *self.distinct.get(&column).or_else(|| self.sample.as_ref()?.distinct.get(&column))?;
        Some(if distinct >= UNIQUE * self.rows { rows } else { distinct.min(rows) })
    }

    pub(super) fn sampled_columns(&self) -> impl Iterator<Item = usize> {
        self.sample.iter().flat_map(|sample| sample.distinct.keys().copied())
    }

    pub(super) fn bytes(&self) -> usize {
        let sample = self.sample.as_ref().map_or(0, |sample| sample.batch.get_array_memory_size());
        self.distinct.len() * 32 + sample + self.paths.bytes()
    }
}

/// The position in the table of a scan's output column.
pub(super) fn scanned_column(scan: &TableScan, output: usize) -> usize {
    scan.projection.as_ref().and_then(|projection| projection.get(output).copied()).unwrap_or(output)
}

pub(crate) fn row_count(table: &Table) -> f64 {
    table.rows() as f64
}

/// `None` for the row ID columns, which follow those of the table.
pub(super) fn column_type(table: &Table, column: usize) -> Option<&DataType> {
    table.schema.0.fields().get(column).map(|field| field.data_type())
}

/// Whether all values are whole numbers on the scale of [`number`].
pub(super) fn is_discrete(data_type: &DataType) -> bool {
    data_type.is_integer() || *data_type == DataType::Date32
}

/// The minimum and maximum of a numeric or temporal column.
pub(super) fn bounds(table: &Table, column: usize) -> Option<(f64, f64)> {
    let (summary, data_type) = (table.columns.get(column)?, column_type(table, column)?);
    let array = key::values(&[summary.min.as_deref(), summary.max.as_deref()], data_type).ok()?;
    let bound = |index| number(&ScalarValue::try_from_array(&array, index).ok()?);
    Some((bound(0)?, bound(1)?)).filter(|(min, max)| min <= max)
}

/// A numeric or temporal value as a finite number.
pub(super) fn number(value: &ScalarValue) -> Option<f64> {
    let cast = match value.data_type() {
        data_type if data_type.is_numeric() => value.cast_to(&DataType::Float64),
        data_type if data_type.is_temporal() => value.cast_to(&DataType::Int64),
        _ => return None,
    };
    match cast.ok()? {
        ScalarValue::Float64(number) => number.filter(|number| number.is_finite()),
        ScalarValue::Int64(number) => number.map(|number| number as f64),
        _ => None,
    }
}
