//! The keys of a small build side, which a scan looks up in its primary key or a secondary index.
use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
};

use ancho_core::{ids::TableId, storable::is_index_type};
use ancho_types::digits::digits;
use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    buffer::NullBuffer,
    compute::concat,
    datatypes::DataType,
    row::{RowConverter, Rows, SortField},
};
use datafusion::{
    physical_expr::{PhysicalExpr, utils::collect_columns},
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::joins::HashJoinExec,
};
use serde::{Deserialize, Serialize};

use super::targets::{self, Target};
use crate::plan::scan::CayenneScanExec;

/// Most distinct keys that are looked up, however many rows have them.
pub const MAX_INDEX_KEYS: usize = 2048;
/// Most bytes of them, which are not charged to the memory pool.
const MAX_BYTES: usize = 1 << 20;
/// Most rows of a build side that are searched for them.
const MAX_ROWS: usize = 1 << 20;
/// Most rows of a build side with more distinct keys. These are passed on as they are, since the scan may well decline them.
pub const MAX_LOOKUP_ROWS: usize = 1 << 17;
/// Most bytes of them, which the join holds too.
const MAX_LOOKUP_BYTES: usize = 32 << 20;

/// The primary key or a secondary index of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableIndex {
    /// Its table.
    pub table: TableId,
    /// The names of its columns.
    pub columns: Vec<String>,
}

/// The keys of a build side once it is complete: one array for each column, or `None` if there are too many.
pub type PublishedKeys = OnceLock<Option<Vec<ArrayRef>>>;

/// A join's keys for some columns of a scan. Rows with other values may be left out.
#[derive(Debug, Clone)]
pub struct IndexLookup {
    /// The columns, by their index in the table.
    pub columns: Vec<usize>,
    /// The only stream that it holds for, in a scan whose streams read fixed partitions; `None` for all streams.
    pub stream: Option<usize>,
    /// The keys, in the types that the join compares.
    pub keys: Arc<PublishedKeys>,
}

/// An index of a scan, and the columns of it that a join has keys for.
pub(super) struct IndexTarget<'a> {
    pub(super) index: &'a TableIndex,
    pub(super) scan: &'a CayenneScanExec,
    pub(super) columns: Vec<usize>,
    /// One for each column, over the build side.
    pub(super) keys: Vec<Arc<dyn PhysicalExpr>>,
}

/// The indexes that a join may use: each column is a key of the join, or has a predicate that may fix it.
pub(super) fn targets<'a>(join: &'a HashJoinExec, indexes: &'a [TableIndex]) -> Vec<IndexTarget<'a>> {
    if indexes.is_empty() {
        return Vec::new();
    }
    let mut reached = targets::by_position(join, keeps_values);
    reached.retain(|target| !is_volatile(&join.on()[target.build].0));
    let mut found = Vec::new();
    for (at, first) in reached.iter().enumerate() {
        let is_same_scan = |other: &&Target<'_>| std::ptr::eq(other.scan, first.scan);
        if reached[..at].iter().any(|other| is_same_scan(&other)) {
            continue;
        }
        let of_scan: Vec<&Target<'_>> = reached.iter().filter(is_same_scan).collect();
        let of_table = indexes.iter().filter(|index| index.table == first.scan.source().table_id);
        found.extend(of_table.filter_map(|index| covered(join, index, first.scan, &of_scan)));
    }
    found
}

fn covered<'a>(
    join: &HashJoinExec,
    index: &'a TableIndex,
    scan: &'a CayenneScanExec,
    reached: &[&Target<'_>],
) -> Option<IndexTarget<'a>> {
    let (mut columns, mut keys) = (Vec::new(), Vec::new());
    for name in &index.columns {
        let column = scan.source().schema.index_of(name).ok()?;
        if let Some(target) = reached.iter().find(|target| target.table_column == column) {
            columns.push(column);
            keys.push(Arc::clone(&join.on()[target.build].0));
        } else if !scan.predicates().iter().flat_map(collect_columns).any(|tested| tested.index() == column) {
            return None;
        }
    }
    (!columns.is_empty()).then_some(IndexTarget { index, scan, columns, keys })
}

/// Whether casting a value and casting it back gives the same value, so that a key can be looked up in the column's type.
fn keeps_values(from: &DataType, to: &DataType) -> bool {
    use DataType::{Decimal128, Dictionary, Float32, Float64, Timestamp};
    match (from, to) {
        _ if from == to => is_index_type(from),
        (Dictionary(_, values), _) => keeps_values(values, to),
        (Timestamp(from, Some(_)), Timestamp(to, Some(_))) => from == to,
        (Float32, Float64) => true,
        (_, Decimal128(..)) if from.is_integer() || matches!(from, Decimal128(..)) => {
            digits(from).zip(digits(to)).is_some_and(|(from, to)| to.scale >= from.scale && to.always >= from.at_most)
        }
        _ if from.is_integer() && to.is_integer() => {
            to.primitive_width() > from.primitive_width() && (to.is_signed_integer() || from.is_unsigned_integer())
        }
        _ => (from.is_string() && to.is_string()) || (from.is_binary() && to.is_binary()),
    }
}

/// A look-up that is to get the keys of one stream.
#[derive(Debug, Clone)]
pub(super) struct IndexSubscription {
    pub(super) stream: usize,
    pub(super) keys: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) published: Arc<PublishedKeys>,
}

/// The keys of one stream so far.
pub(super) struct DistinctKeys {
    subscription: IndexSubscription,
    nulls_match: bool,
    /// `None` once there are too many.
    few: Option<FewKeys>,
    /// The keys of each batch; `None` once there are too many.
    all: Option<Vec<Vec<ArrayRef>>>,
    bytes: usize,
    rows: usize,
}

impl DistinctKeys {
    pub(super) fn new(subscription: IndexSubscription, nulls_match: bool) -> Self {
        Self { subscription, nulls_match, few: Some(FewKeys::default()), all: Some(Vec::new()), bytes: 0, rows: 0 }
    }

    /// False if it has given up, and told the scan so.
    pub(super) fn add(&mut self, batch: &RecordBatch) -> bool {
        let fits = self.try_add(batch).is_some();
        if !fits {
            self.subscription.published.get_or_init(|| None);
        }
        fits
    }

    /// A key that cannot be computed fails the join itself.
    fn try_add(&mut self, batch: &RecordBatch) -> Option<()> {
        let evaluate = |key: &Arc<dyn PhysicalExpr>| key.evaluate(batch).ok()?.into_array(batch.num_rows()).ok();
        let keys: Vec<ArrayRef> = self.subscription.keys.iter().map(evaluate).collect::<Option<_>>()?;
        if self.nulls_match && keys.iter().any(|key| key.logical_null_count() > 0) {
            return None;
        }
        let bytes = |key: &ArrayRef| match key.data_type().primitive_width() {
            Some(width) => width * key.len(),
            None => key.get_buffer_memory_size(),
        };
        self.rows += batch.num_rows();
        self.bytes += keys.iter().map(bytes).sum::<usize>();
        if self.rows > MAX_ROWS || self.few.as_mut().is_some_and(|few| few.add(&keys).is_none()) {
            self.few = None;
        }
        if self.rows > MAX_LOOKUP_ROWS || self.bytes > MAX_LOOKUP_BYTES {
            self.all = None;
        }
        if let Some(all) = &mut self.all {
            all.push(keys);
        }
        (self.few.is_some() || self.all.is_some()).then_some(())
    }

    /// To be called when the build side has ended. Without a batch there is nothing to publish: the join reads no probe row.
    pub(super) fn publish(self) {
        let published = &self.subscription.published;
        match (self.few, self.all) {
            (Some(FewKeys { encoded: Some((converter, kept)), .. }), _) => {
                published.get_or_init(|| converter.convert_rows(kept.iter()).ok());
            }
            (None, Some(batches)) => {
                let column = |number: usize| {
                    let parts: Vec<&dyn Array> = batches.iter().map(|keys| keys[number].as_ref()).collect();
                    concat(&parts).ok()
                };
                published.get_or_init(|| (0..self.subscription.keys.len()).map(column).collect());
            }
            _ => {}
        }
    }
}

/// Distinct keys without NULLs.
#[derive(Default)]
struct FewKeys {
    /// `None` before the first batch.
    encoded: Option<(RowConverter, Rows)>,
    seen: HashSet<Vec<u8>>,
    bytes: usize,
}

impl FewKeys {
    /// `None` if there are too many.
    fn add(&mut self, keys: &[ArrayRef]) -> Option<()> {
        if self.encoded.is_none() {
            let fields = keys.iter().map(|key| SortField::new(key.data_type().clone())).collect();
            let converter = RowConverter::new(fields).ok()?;
            let kept = converter.empty_rows(0, 0);
            self.encoded = Some((converter, kept));
        }
        let (converter, kept) = self.encoded.as_mut()?;
        let nulls = keys
            .iter()
            .fold(None, |all: Option<NullBuffer>, key| NullBuffer::union(all.as_ref(), key.logical_nulls().as_ref()));
        let rows = converter.convert_columns(keys).ok()?;
        for (at, row) in rows.iter().enumerate() {
            if nulls.as_ref().is_some_and(|nulls| nulls.is_null(at)) || self.seen.contains(row.data()) {
                continue;
            }
            self.bytes += row.data().len();
            if self.seen.len() == MAX_INDEX_KEYS || self.bytes > MAX_BYTES {
                return None;
            }
            self.seen.insert(row.data().to_vec());
            kept.push(row);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int64Array, StringViewArray};
    use datafusion::physical_expr::expressions::Column;

    use super::*;

    fn published(batches: &[Vec<(Option<i64>, &str)>]) -> Option<Vec<ArrayRef>> {
        let keys: Vec<Arc<dyn PhysicalExpr>> = vec![Arc::new(Column::new("a", 0)), Arc::new(Column::new("b", 1))];
        let published = Arc::<PublishedKeys>::default();
        let mut distinct =
            DistinctKeys::new(IndexSubscription { stream: 0, keys, published: Arc::clone(&published) }, false);
        let fits = batches.iter().all(|rows| {
            let a: ArrayRef = Arc::new(rows.iter().map(|row| row.0).collect::<Int64Array>());
            let b: ArrayRef = Arc::new(StringViewArray::from_iter_values(rows.iter().map(|row| row.1)));
            distinct.add(&RecordBatch::try_from_iter_with_nullable([("a", a, true), ("b", b, true)]).unwrap())
        });
        if fits {
            distinct.publish();
        }
        published.get().unwrap().clone()
    }

    #[test]
    fn keys_are_distinct_and_without_nulls() {
        let keys =
            published(&[vec![(Some(1), "x"), (None, "y"), (Some(1), "x")], vec![(Some(1), "z"), (Some(1), "x")]]);
        let expected: Vec<ArrayRef> =
            vec![Arc::new(Int64Array::from(vec![1, 1])), Arc::new(StringViewArray::from(vec!["x", "z"]))];
        assert_eq!(keys, Some(expected));
    }

    #[test]
    fn too_many_or_too_large_keys_are_given_up() {
        let numbered = |count: usize| -> Vec<_> { (0..count as i64).map(|key| (Some(key), "x")).collect() };
        assert_eq!(published(&[numbered(MAX_INDEX_KEYS), numbered(10)]).unwrap()[0].len(), MAX_INDEX_KEYS);
        assert_eq!(published(&[numbered(MAX_INDEX_KEYS + 1), numbered(10)]).unwrap()[0].len(), MAX_INDEX_KEYS + 11);
        assert_eq!(published(&[numbered(MAX_LOOKUP_ROWS + 1)]), None);
        let long = "x".repeat(MAX_LOOKUP_BYTES);
        assert_eq!(published(&[vec![(Some(1), long.as_str())]]), None);
    }

    #[test]
    fn only_casts_that_can_be_undone_are_followed() {
        use DataType::{Date32, Decimal128, Float64, Int32, Int64, UInt64, Utf8, Utf8View};
        for (from, to) in [(Int32, Int64), (Utf8, Utf8View), (Int32, Decimal128(12, 2)), (Float64, Float64)] {
            assert!(keeps_values(&from, &to), "{from} to {to}");
        }
        for (from, to) in
            [(Int64, Int32), (Int32, UInt64), (Int64, Float64), (Utf8, Date32), (Decimal128(9, 2), Decimal128(20, 1))]
        {
            assert!(!keeps_values(&from, &to), "{from} to {to}");
        }
    }
}
