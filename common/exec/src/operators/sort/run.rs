//! The rows that a sort holds in memory.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use datafusion::{
    error::Result,
    physical_expr::{LexOrdering, expressions::Column},
};

use super::{
    columns::Chunks,
    keys::{Key, is_copied, sorted_rows},
    permutation::MAX_ROWS,
};
use crate::operators::spill::{Timer, compact, used_bytes};

/// What sorting takes for each row at most: its entry, the code of one key, and its share of ties and ranks.
const SCRATCH_BYTES_PER_ROW: usize = 40;
/// What an array takes beside its values, which matters for tiny batches.
const ARRAY_BYTES: usize = 192;
/// One row in this many has its batch noted, so that the table stays in the processor's cache.
const STRIDE: usize = 256;

/// A batch with its evaluated sort keys.
#[derive(Debug)]
pub(super) struct Keyed {
    batch: RecordBatch,
    keys: Vec<ArrayRef>,
    /// The memory to hold and to sort it.
    pub(super) bytes: usize,
}

impl Keyed {
    pub(super) fn new(batch: &RecordBatch, order: &LexOrdering) -> Result<Self> {
        let batch = compact(batch)?;
        let rows = batch.num_rows();
        let mut bytes = used_bytes(&batch) + rows * SCRATCH_BYTES_PER_ROW + batch.num_columns() * ARRAY_BYTES;
        let mut keys = Vec::with_capacity(order.len());
        for key in order {
            let values = key.expr.evaluate(&batch)?.into_array(rows)?;
            let copies = usize::from(!key.expr.is::<Column>()) + usize::from(is_copied(values.data_type()));
            if copies > 0 {
                bytes += copies * used_bytes(&RecordBatch::try_from_iter([("key", Arc::clone(&values))])?);
            }
            keys.push(values);
        }
        Ok(Self { batch, keys, bytes })
    }
}

/// Rows in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct Run {
    batches: Vec<Keyed>,
    rows: usize,
    bytes: usize,
}

impl Run {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    /// Whether the rows of `next` can still be numbered.
    pub(super) fn has_room_for(&self, next: &Keyed) -> bool {
        self.rows + next.batch.num_rows() <= MAX_ROWS
    }

    pub(super) fn push(&mut self, next: Keyed) {
        self.rows += next.batch.num_rows();
        self.bytes += next.bytes;
        self.batches.push(next);
    }

    pub(super) async fn sort(
        self,
        schema: SchemaRef,
        order: &LexOrdering,
        limit: usize,
        timer: &mut Timer,
    ) -> Result<Sorted> {
        let keys = self.keys(order);
        let rows = sorted_rows(keys, self.rows as u32, limit.min(self.rows) as u32, timer).await?;
        let (mut batches, mut starts, mut strides) = (Vec::new(), vec![0_usize], Vec::new());
        for keyed in self.batches {
            let end = starts[batches.len()] + keyed.batch.num_rows();
            starts.push(end);
            strides.resize(end.div_ceil(STRIDE), batches.len() as u32);
            batches.push(keyed.batch);
        }
        let bytes = self.bytes - self.rows * SCRATCH_BYTES_PER_ROW;
        let column = |index| Chunks::new(batches.iter().map(|batch| Arc::clone(batch.column(index))).collect());
        let columns = (0..schema.fields().len()).map(column).collect();
        Ok(Sorted { schema, columns, starts, strides, rows, returned: 0, bytes })
    }

    fn keys(&self, order: &LexOrdering) -> Vec<Key> {
        let chunks = |index: usize| self.batches.iter().map(|keyed| Arc::clone(&keyed.keys[index])).collect();
        order.iter().enumerate().map(|(index, key)| Key { chunks: chunks(index), options: key.options }).collect()
    }
}

/// A run that is being read in order.
#[derive(Debug)]
pub(super) struct Sorted {
    schema: SchemaRef,
    columns: Vec<Chunks>,
    /// The number of each batch's first row, and of all rows.
    starts: Vec<usize>,
    /// The batch of every [`STRIDE`]th row.
    strides: Vec<u32>,
    /// The row numbers in order, up to the limit.
    rows: Vec<u32>,
    returned: usize,
    bytes: usize,
}

impl Sorted {
    /// The size of its rows.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn returned(&self) -> usize {
        self.returned
    }

    fn held_rows(&self) -> usize {
        self.starts[self.starts.len() - 1]
    }

    /// The part of the run's reservation that is not needed after sorting.
    pub(super) fn released_bytes(&self) -> usize {
        self.held_rows() * (SCRATCH_BYTES_PER_ROW - size_of::<u32>())
    }

    /// How many average rows make a batch of this size.
    pub(super) fn rows_within(&self, bytes: usize) -> usize {
        (bytes / (self.bytes / self.held_rows().max(1)).max(1)).max(1)
    }

    /// The next rows. Their view arrays do not keep the whole run alive.
    pub(super) fn next_batch(&mut self, most: usize) -> Result<Option<RecordBatch>> {
        let locate = |row: &u32| {
            let row = *row as usize;
            let mut batch = self.strides[row / STRIDE] as usize;
            while self.starts[batch + 1] <= row {
                batch += 1;
            }
            (batch, row - self.starts[batch])
        };
        let rows: Vec<(usize, usize)> = self.rows[self.returned..].iter().take(most).map(locate).collect();
        if rows.is_empty() {
            return Ok(None);
        }
        self.returned += rows.len();
        let columns = self.columns.iter().map(|column| column.gather(&rows)).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        compact(&RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?).map(Some)
    }
}
