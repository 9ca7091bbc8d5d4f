//! A scan of the rows that a secondary index finds for the keys of a join.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::error::ArrowError;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DFResult;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;

use super::Predicates;
use super::by_index::{self, Asked, LookupFacts, MAX_KEYS, MAX_ROWS};
use super::reader::PinnedFile;
use crate::error::{Error, Result};
use crate::lookup_index::definition::Definition;
use crate::lookup_index::hasher::Hasher;
use crate::lookup_index::values::{as_type, asked};
use crate::schema::TableSchema;

/// So many candidate rows are cheap to read by position, whatever the size of the table.
const FEW_ROWS: u64 = 4096;
/// Reading a row by position costs about as much as scanning this many.
const SCANNED_PER_CANDIDATE: u64 = 32;

/// A value, or why no index is used.
type OrReason<T> = std::result::Result<T, &'static str>;

/// A hint for [`ScanRequest::predicates`](super::ScanRequest::predicates): rows whose values in `columns` (by index in the
/// table) are not among `keys` may be left out. `keys` has one array for each column, and is `None` if the join has too many.
///
/// The hint is used with a secondary index over these columns, and possibly others that the predicates fix. Keys are cast to
/// the columns' types; one that is NULL or does not fit matches no row. The index is read while the scan is planned.
#[must_use]
pub fn index_keys_hint(columns: Vec<usize>, keys: Option<Vec<ArrayRef>>) -> Arc<dyn PhysicalExpr> {
    Arc::new(IndexKeysHint { columns, keys })
}

/// See [`index_keys_hint`].
#[derive(Debug, Clone, PartialEq)]
pub(super) struct IndexKeysHint {
    columns: Vec<usize>,
    keys: Option<Vec<ArrayRef>>,
}

impl Eq for IndexKeysHint {}

impl std::hash::Hash for IndexKeysHint {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        std::hash::Hash::hash(&self.columns, state);
    }
}

impl Display for IndexKeysHint {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "columns {:?} IN join keys", self.columns)
    }
}

impl PhysicalExpr for IndexKeysHint {
    fn return_field(&self, _: &Schema) -> DFResult<FieldRef> {
        Ok(Arc::new(Field::new("in_join_keys", DataType::Boolean, false)))
    }

    /// The join itself tests the rows.
    fn evaluate(&self, _: &RecordBatch) -> DFResult<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn PhysicalExpr>>) -> DFResult<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn fmt_sql(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

/// As [`by_index::narrow`], but by the keys of a join where the exact predicates alone leave many rows.
pub(super) fn narrow(
    files: Vec<PinnedFile>,
    predicates: &Predicates,
    table: &TableSchema,
) -> Result<(Vec<PinnedFile>, Option<LookupFacts>)> {
    let Some(first) = files.first().filter(|_| !predicates.index_keys.is_empty()) else {
        return by_index::narrow(files, &predicates.exact, table);
    };
    let (left, facts) = by_index::narrow(files.clone(), &predicates.exact, table)?;
    let Some(mut facts) = facts else { return Ok((left, None)) };
    let rows = files.iter().map(|file| file.entry.rows()).sum::<u64>();
    let mut budget = (rows / SCANNED_PER_CANDIDATE).clamp(FEW_ROWS, MAX_ROWS);
    if facts.index.is_some() {
        if facts.candidate_rows <= FEW_ROWS && facts.uncovered_files == 0 {
            return Ok((left, Some(facts)));
        }
        budget = budget.min(facts.candidate_rows.max(FEW_ROWS));
    }
    let tuning = first.pin.inner().tuning();
    let found = choose(&tuning.indexes, predicates, table)?.and_then(|asked| {
        let (files, found) = by_index::look_up(&files, &asked, budget).ok_or("too_many_candidates")?;
        Ok((files, LookupFacts { join_keys: Some(asked.hashes.len()), ..found }))
    });
    match found {
        Ok((files, found)) => return Ok((files, Some(found))),
        Err(reason) if facts.index.is_none() => facts.reason = Some(reason),
        Err(_) => {}
    }
    Ok((left, Some(facts)))
}

/// Of the indexes that a join's keys can be looked up in, the one with the most columns, and then with the fewest keys.
fn choose<'a>(indexes: &'a [Vec<String>], predicates: &Predicates, table: &TableSchema) -> Result<OrReason<Asked<'a>>> {
    let mut reason = "no_key_pinned";
    let mut usable = Vec::new();
    for columns in indexes {
        let Some(definition) = Definition::of(columns, table) else { continue };
        for hint in &predicates.index_keys {
            match hashes(&definition, hint, &predicates.exact, table)? {
                Some(Ok(hashes)) => usable.push(Asked { columns, definition: definition.clone(), hashes }),
                Some(Err(why)) => reason = why,
                None => {}
            }
        }
    }
    let best = usable.into_iter().min_by_key(|asked| (std::cmp::Reverse(asked.columns.len()), asked.hashes.len()));
    Ok(best.ok_or(reason))
}

/// Sorted hashes of each key combined with the values that `conditions` leave the index's other columns. `None` if the hint
/// is not for this index.
fn hashes(
    definition: &Definition,
    hint: &IndexKeysHint,
    conditions: &[Arc<dyn PhysicalExpr>],
    table: &TableSchema,
) -> Result<Option<OrReason<Vec<u64>>>> {
    if hint.columns.is_empty() || !hint.columns.iter().all(|column| definition.columns.contains(column)) {
        return Ok(None);
    }
    let mut constants = Vec::new();
    for column in definition.columns.iter().filter(|column| !hint.columns.contains(column)) {
        let values = conditions.iter().filter_map(|condition| asked(condition, *column)).min_by_key(Vec::len);
        let Some(values) = values else { return Ok(None) };
        constants.push(values);
    }
    let Some(keys) = &hint.keys else { return Ok(Some(Err("too_many_keys"))) };
    let rows = keys.first().map_or(0, |key| key.len());
    if keys.len() != hint.columns.len() || keys.iter().any(|key| key.len() != rows) {
        return Ok(None);
    }
    let total = constants.iter().fold(rows, |total, values| total.saturating_mul(values.len()));
    if total == 0 || total > MAX_KEYS {
        return Ok(Some(if total == 0 { Ok(Vec::new()) } else { Err("too_many_keys") }));
    }
    let hasher = Hasher::new(definition.columns.iter().map(|&column| table.logical.field(column).data_type()))?;
    // Combinations are numbered in mixed radix, with the join's key as the lowest digit.
    let (mut constants, mut next_step) = (constants.into_iter(), rows);
    let mut columns = Vec::with_capacity(definition.columns.len());
    for (column, data_type) in definition.columns.iter().zip(hasher.types()) {
        let (values, step) = match hint.columns.iter().position(|key| key == column) {
            Some(key) => (cast(&keys[key], data_type).ok(), 1),
            None => {
                let (values, step) = (constants.next().unwrap_or_default(), next_step);
                next_step *= values.len();
                let values = values.iter().map(|value| as_type(value, data_type)).collect::<Option<Vec<_>>>();
                (values.map(ScalarValue::iter_to_array).transpose()?, step)
            }
        };
        let Some(values) = values else { return Ok(Some(Err("value_not_indexable"))) };
        let picked = UInt64Array::from_iter_values((0..total).map(|number| (number / step % values.len()) as u64));
        columns.push(take(&values, &picked, None).map_err(cannot_combine)?);
    }
    let mut hashes: Vec<u64> = hasher.hash(&columns)?.into_iter().flatten().collect();
    hashes.sort_unstable();
    hashes.dedup();
    Ok(Some(Ok(hashes)))
}

fn cannot_combine(source: ArrowError) -> Error {
    Error::Arrow { action: "cannot combine the keys of a join", source }
}
