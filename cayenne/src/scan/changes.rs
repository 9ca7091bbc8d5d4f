//! The change between two versions of a partition, as rows with weights: negative for removed rows, 1 for added ones.
//!
//! Rows that compaction or an update has only moved are not read, as long as this process knows where they went. All others
//! are netted by value.

use std::collections::HashMap;
use std::future::ready;
use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray, Int64Array, RecordBatch};
use arrow::compute::{filter, filter_record_batch};
use arrow::datatypes::{Int64Type, Schema};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::error::Result as DFResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::compare::read;
use super::reader::PinnedFile;
use super::{Predicates, ScanRequest};
use crate::error::Result;
use crate::partition::pin::PinnedVersion;
use crate::state::moved::lineage::{FileRows, RowDifference};

/// Memory for a removed row besides two copies of its values.
const ROW_OVERHEAD: usize = 64;

/// Rows, and the weight of each.
type Weighted = (RecordBatch, Int64Array);

/// The removed and added rows between two versions, before they are netted by value. It reads no file. `None` stands for a
/// version without rows.
///
/// It is an estimate if a compaction lies between them that this process has not made, and 0 only if nothing has changed.
#[must_use]
pub fn count_changed_rows(before: Option<&PinnedVersion>, after: &PinnedVersion) -> u64 {
    let RowDifference { removed, added } = difference(before, after);
    let all: u64 = removed.iter().chain(&added).map(FileRows::count).sum();
    let vanished: u64 = removed.iter().filter(|rows| rows.positions.is_none()).map(FileRows::count).sum();
    if vanished == 0 {
        return all;
    }
    let untraced = after.inner().state.lock().untraced_rewrites();
    let rewritten: u64 = added.iter().filter(|rows| untraced.contains(&rows.entry.file.id)).map(FileRows::count).sum();
    (all - 2 * vanished.min(rewritten)).max(1)
}

/// The change of the rows that pass the request's predicates, in its projection. No value has weights of both signs, and none
/// has the weight 0. Hints are ignored. Removed rows are held in the request's memory pool until the added ones are read.
///
/// # Errors
/// As [`scan`](crate::scan).
pub fn changed_rows(
    before: Option<&PinnedVersion>,
    after: &PinnedVersion,
    request: &ScanRequest,
) -> Result<BoxStream<'static, DFResult<Weighted>>> {
    // A hint could drop a row on one side only.
    let predicates = Predicates::split(&request.predicates).exact;
    let request = ScanRequest { predicates, streams: 1, limit: None, row_ids: false, ..request.clone() };
    let RowDifference { removed, added } = difference(before, after);
    let removed = before.map(|pin| read(pin, pinned(pin, removed), &request)).transpose()?.flatten();
    let changes = match (removed, read(after, pinned(after, added), &request)?) {
        (Some(removed), Some(added)) if RowConverter::supports_fields(&fields(&added.schema())) => {
            netted(removed, added, &request)?
        }
        (removed, added) => weighted(removed, -1).chain(weighted(added, 1)).boxed(),
    };
    // Cached files never make the scan wait.
    let changes = changes.then(|rows| async move {
        tokio::task::coop::consume_budget().await;
        rows
    });
    Ok(changes.try_filter_map(|rows| ready(Ok(rows.filter(|(rows, _)| rows.num_rows() > 0)))).boxed())
}

fn difference<'a>(before: Option<&'a PinnedVersion>, after: &'a PinnedVersion) -> RowDifference<'a> {
    let former = before.map(PinnedVersion::files).unwrap_or_default();
    let moves = after.inner().state.lock().moved.between(former, after.files());
    moves.difference(former, after.files())
}

fn pinned(pin: &PinnedVersion, files: Vec<FileRows<'_>>) -> Vec<PinnedFile> {
    let file = |rows: FileRows<'_>| match rows.positions {
        Some(positions) => PinnedFile::rows(pin, rows.entry, positions),
        None => PinnedFile::new(pin, rows.entry),
    };
    files.into_iter().map(file).collect()
}

fn fields(schema: &Schema) -> Vec<SortField> {
    schema.fields().iter().map(|field| SortField::new(field.data_type().clone())).collect()
}

/// An item without rows is a chance to yield.
type Steps = BoxStream<'static, DFResult<Option<Weighted>>>;

fn weighted(rows: Option<SendableRecordBatchStream>, weight: i64) -> Steps {
    let with_weights = move |rows: RecordBatch| {
        let weights = Int64Array::from_value(weight, rows.num_rows());
        Some((rows, weights))
    };
    stream::iter(rows).flatten().map_ok(with_weights).boxed()
}

fn netted(
    removed: SendableRecordBatchStream,
    added: SendableRecordBatchStream,
    request: &ScanRequest,
) -> DFResult<Steps> {
    let held = Arc::new(Mutex::new(RemovedRows {
        converter: RowConverter::new(fields(&added.schema()))?,
        first: HashMap::new(),
        batches: Vec::new(),
        memory: request.memory_pool.as_ref().map(|pool| MemoryConsumer::new("removed rows").register(pool)),
    }));
    let (holding, cancelling) = (Arc::clone(&held), Arc::clone(&held));
    let hold = removed.and_then(move |rows| ready(holding.lock().hold(rows).map(|()| None::<Weighted>)));
    let cancel = added.and_then(move |rows| ready(cancelling.lock().cancel(&rows).map(Some)));
    let rest = stream::once(ready(held)).flat_map(|held| {
        let batches = std::mem::take(&mut held.lock().batches);
        stream::iter(batches).map(|(rows, weights)| without_zeros(&rows, weights).map(Some))
    });
    Ok(hold.chain(cancel).chain(rest).boxed())
}

/// The removed rows that no added row has cancelled yet.
struct RemovedRows {
    converter: RowConverter,
    /// The batch and row of each value's first occurrence, which has the weight of all.
    first: HashMap<Box<[u8]>, (usize, usize)>,
    batches: Vec<(RecordBatch, Vec<i64>)>,
    memory: Option<MemoryReservation>,
}

impl RemovedRows {
    /// `None` without columns: then all rows are equal.
    fn encode(&self, rows: &RecordBatch) -> DFResult<Option<Rows>> {
        Ok((rows.num_columns() > 0).then(|| self.converter.convert_columns(rows.columns())).transpose()?)
    }

    fn hold(&mut self, rows: RecordBatch) -> DFResult<()> {
        let (values, count, number) = (self.encode(&rows)?, rows.num_rows(), self.batches.len());
        if let Some(memory) = &self.memory {
            memory.try_grow(2 * values.as_ref().map_or(0, Rows::size) + count * ROW_OVERHEAD)?;
        }
        self.batches.push((rows, vec![0; count]));
        for row in 0..count {
            let (batch, at) = *self.first.entry(value(values.as_ref(), row).into()).or_insert((number, row));
            self.batches[batch].1[at] -= 1;
        }
        Ok(())
    }

    /// The added rows that equal no removed one.
    fn cancel(&mut self, rows: &RecordBatch) -> DFResult<Weighted> {
        let (values, mut weights) = (self.encode(rows)?, vec![1; rows.num_rows()]);
        for (row, weight) in weights.iter_mut().enumerate() {
            if let Some(&(batch, at)) = self.first.get(value(values.as_ref(), row))
                && self.batches[batch].1[at] < 0
            {
                self.batches[batch].1[at] += 1;
                *weight = 0;
            }
        }
        without_zeros(rows, weights)
    }
}

fn value(values: Option<&Rows>, row: usize) -> &[u8] {
    values.map(|values| values.row(row).data()).unwrap_or_default()
}

fn without_zeros(rows: &RecordBatch, weights: Vec<i64>) -> DFResult<Weighted> {
    let weights = Int64Array::from(weights);
    let kept = BooleanArray::from_unary(&weights, |weight| weight != 0);
    Ok((filter_record_batch(rows, &kept)?, filter(&weights, &kept)?.as_primitive::<Int64Type>().clone()))
}
