//! The keys of a join as a hint to look rows up, and which of them each partition may hold.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DFResult;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;

use super::reader::PinnedFile;
use crate::partition::pin::PinnedVersion;
use crate::schema::TableSchema;

/// Looking up a key costs about as much as passing this many rows through a join filter …
const FILTERED_PER_KEY: u64 = 256;
/// … or through the join itself, if no key column is of a type that has such a filter.
const JOINED_PER_KEY: u64 = 16;

/// A hint for [`ScanRequest::predicates`](super::ScanRequest::predicates): rows whose values in `columns` (by index in the
/// table) are not among `keys` may be left out. `keys` has one array for each column, and is `None` if the join has too many.
///
/// The hint is used with a primary key of these columns, or a secondary index over them and possibly others that the predicates
/// fix. Keys are cast to the columns' types; one that is NULL or does not fit matches no row. The index is read while the scan
/// is planned.
#[must_use]
pub fn index_keys_hint(columns: Vec<usize>, keys: Option<Vec<ArrayRef>>) -> Arc<dyn PhysicalExpr> {
    Arc::new(IndexKeysHint { columns, keys, routes: HashMap::new() })
}

/// As [`index_keys_hint`], where the partitions of these pins can hold only the keys with the given numbers.
#[must_use]
pub fn routed_keys_hint(
    columns: Vec<usize>,
    keys: Vec<ArrayRef>,
    routes: Vec<(&PinnedVersion, Arc<[u32]>)>,
) -> Arc<dyn PhysicalExpr> {
    let routes = routes.into_iter().map(|(pin, numbers)| (address(pin), numbers)).collect();
    Arc::new(IndexKeysHint { columns, keys: Some(keys), routes })
}

/// Identifies a partition while it is pinned.
fn address(pin: &PinnedVersion) -> usize {
    Arc::as_ptr(pin.inner()).addr()
}

/// The files of each partition. None of the slices is empty.
pub(super) fn by_partition(files: &[PinnedFile]) -> impl Iterator<Item = &[PinnedFile]> {
    files.chunk_by(|a, b| std::ptr::eq(a.pin.view(), b.pin.view()))
}

/// See [`index_keys_hint`].
#[derive(Debug, Clone, PartialEq)]
pub(super) struct IndexKeysHint {
    pub(super) columns: Vec<usize>,
    pub(super) keys: Option<Vec<ArrayRef>>,
    routes: HashMap<usize, Arc<[u32]>>,
}

impl IndexKeysHint {
    /// The number of keys.
    pub(super) fn count(&self) -> usize {
        self.keys.iter().flatten().next().map_or(0, |values| values.len())
    }

    /// The keys' values in a column of the table.
    pub(super) fn values(&self, column: usize) -> Option<&ArrayRef> {
        let values = self.keys.as_ref()?.get(self.columns.iter().position(|own| *own == column)?)?;
        (values.len() == self.count()).then_some(values)
    }

    /// The numbers of the keys that a partition may hold.
    pub(super) fn numbers_in(&self, pin: &PinnedVersion) -> Cow<'_, [u32]> {
        match self.routes.get(&address(pin)) {
            Some(numbers) => Cow::Borrowed(&numbers[..]),
            None => Cow::Owned((0..self.count() as u32).collect()),
        }
    }

    /// How many keys the partitions of these files are asked for together.
    pub(super) fn probes(&self, files: &[PinnedFile]) -> u64 {
        let asked = |own: &[PinnedFile]| self.routes.get(&address(&own[0].pin)).map_or(self.count(), |keys| keys.len());
        by_partition(files).map(asked).sum::<usize>() as u64
    }

    /// How many rows a scan passes in the time that a look-up takes.
    pub(super) fn rows_per_key(&self, table: &TableSchema) -> u64 {
        let mut types = self.columns.iter().filter_map(|column| table.logical.fields().get(*column));
        let has_filter = types.any(|field| field.data_type().is_integer() || field.data_type().is_temporal());
        if has_filter { FILTERED_PER_KEY } else { JOINED_PER_KEY }
    }

    /// Whether it is, even if each key is looked up only once.
    pub(super) fn is_cheaper_than_scan(&self, files: &[PinnedFile], table: &TableSchema) -> bool {
        let rows: u64 = files.iter().map(|file| file.entry.rows()).sum();
        self.probes(files).min(self.count() as u64) * self.rows_per_key(table) <= rows
    }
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
