//! Gives the rows of one stream their pieces, and makes its copies from the rows at the edges of each piece.
use std::{iter, mem, ops::Range, sync::Arc};

use ancho_semantics::functions::vectorized::views::compact_batch;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, Int64Array, RecordBatch, UInt32Array},
    buffer::BooleanBuffer,
    compute::{concat_batches, take_record_batch},
    datatypes::{Int32Type, SchemaRef},
    row::Rows,
};
use datafusion::{
    common::utils::memory::get_record_batch_memory_size,
    error::Result,
    execution::{SendableRecordBatchStream, memory_pool::MemoryReservation},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{TryStreamExt, stream};

use super::{Cutting, encode_order};
use crate::{
    operators::cumulative::{Kind, NULL, State, narrowed, widened},
    plan::salt::encode_keys,
};

/// The edges of so many batches are reduced to those of all.
const MAX_BATCHES: usize = 4;

/// Which of all streams of all tasks this is.
pub(super) struct Sender {
    pub(super) number: usize,
    pub(super) of: usize,
}

/// A carried column.
struct Total {
    column: usize,
    kind: Kind,
    /// One for each piece.
    states: Vec<State>,
}

impl Total {
    fn add(&mut self, batch: &RecordBatch, pieces: &[i32]) {
        let column = batch.column(self.column);
        for (row, (value, piece)) in widened(&column.to_data()).into_iter().zip(pieces).enumerate() {
            if *piece > 0 && column.is_valid(row) {
                self.states[*piece as usize].add(self.kind, value);
            }
        }
    }

    /// [`NULL`] if these pieces have no value.
    fn of(&self, pieces: Range<usize>) -> i128 {
        let mut all = State::default();
        for value in self.states[pieces].iter().map(|state| state.result(self.kind)).filter(|value| *value != NULL) {
            all.add(self.kind, value);
        }
        all.result(self.kind)
    }
}

/// Some rows of a batch for each piece.
struct Edges {
    batch: RecordBatch,
    /// Its sort keys, unless there are none.
    keys: Option<Rows>,
    rows: Vec<Vec<u32>>,
}

impl Edges {
    /// The rows in the order of their arrival, which is that of their tie-breakers.
    fn taken(&self) -> Result<RecordBatch> {
        let mut rows = self.rows.concat();
        rows.sort_unstable();
        compact_batch(&take_record_batch(&self.batch, &UInt32Array::from(rows))?)
    }
}

/// Orders the rows of a batch as the window will.
fn sort_key(keys: Option<&Rows>, row: u32) -> (&[u8], u32) {
    (keys.map(|keys| keys.row(row as usize).data()).unwrap_or_default(), row)
}

pub(super) struct Cutter {
    cutting: Arc<Cutting>,
    schema: SchemaRef,
    sender: Sender,
    /// The first piece of each hot key, and the end of all pieces.
    starts: Vec<usize>,
    totals: Vec<Total>,
    /// The rows so far.
    rows: usize,
    /// Cut rows, among which are the first and last ones of each piece.
    held: Vec<RecordBatch>,
    memory: MemoryReservation,
}

impl Cutter {
    pub(super) fn new(cutting: Arc<Cutting>, schema: SchemaRef, sender: Sender, memory: MemoryReservation) -> Self {
        let (mut starts, mut end) = (vec![1], 1);
        for key in &cutting.hot_keys {
            end += key.bounds.len() + 1;
            starts.push(end);
        }
        let mut totals = Vec::new();
        for (columns, kind) in [(&cutting.sums, Kind::Sum), (&cutting.minima, Kind::Min), (&cutting.maxima, Kind::Max)]
        {
            let total = |column: &u32| Total { column: *column as usize, kind, states: vec![State::default(); end] };
            totals.extend(columns.iter().map(total));
        }
        Self { cutting, schema, sender, starts, totals, rows: 0, held: Vec::new(), memory }
    }

    /// The cut rows, and then one batch of copies.
    pub(super) fn stream(self, input: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = Arc::clone(&self.schema);
        Box::pin(RecordBatchStreamAdapter::new(schema, stream::try_unfold(Some((self, input)), Self::advance)))
    }

    async fn advance(
        open: Option<(Self, SendableRecordBatchStream)>,
    ) -> Result<Option<(RecordBatch, Option<(Self, SendableRecordBatchStream)>)>> {
        let Some((mut cutter, mut input)) = open else { return Ok(None) };
        Ok(Some(match input.try_next().await? {
            Some(batch) => (cutter.cut(&batch)?, Some((cutter, input))),
            None => (cutter.copies()?, None),
        }))
    }

    /// The index of the column with the pieces. That of the copies follows it.
    fn piece_column(&self) -> usize {
        self.schema.fields().len() - 2 - usize::from(self.cutting.breaks_ties)
    }

    fn pieces(&self, batch: &RecordBatch, sort_keys: Option<&Rows>) -> Result<Vec<i32>> {
        let Cutting { partition_by, hot_keys, .. } = self.cutting.as_ref();
        let columns: Vec<ArrayRef> = partition_by.iter().map(|key| Arc::clone(batch.column(*key as usize))).collect();
        let keys = (!columns.is_empty()).then(|| encode_keys(&columns)).transpose()?;
        let piece = |row: usize| {
            let key = keys.as_ref().map(|keys| keys.row(row).data()).unwrap_or_default();
            let Some(hot) = hot_keys.iter().position(|hot| hot.key == key) else { return 0 };
            let bounds = &hot_keys[hot].bounds;
            let within = match sort_keys.map(|keys| keys.row(row).data()) {
                Some(own) => bounds.partition_point(|bound| bound.as_slice() <= own),
                None => (self.rows + row) % (bounds.len() + 1),
            };
            (self.starts[hot] + within) as i32
        };
        Ok((0..batch.num_rows()).map(piece).collect())
    }

    fn cut(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let keys = encode_order(&self.cutting.order_by, batch.columns())?;
        let pieces = Int32Array::from(self.pieces(batch, keys.as_ref())?);
        for total in &mut self.totals {
            total.add(batch, pieces.values());
        }
        let mut columns = batch.columns().to_vec();
        columns.push(Arc::new(pieces.clone()));
        columns.push(Arc::new(BooleanArray::new(BooleanBuffer::new_unset(batch.num_rows()), None)));
        if self.cutting.breaks_ties {
            let Sender { number, of } = self.sender;
            let tie = |(piece, row): (&i32, usize)| if *piece > 0 { (row * of + number) as i64 } else { 0 };
            columns.push(Arc::new(Int64Array::from_iter_values(pieces.values().iter().zip(self.rows..).map(tie))));
        }
        self.rows += batch.num_rows();
        let cut = RecordBatch::try_new(Arc::clone(&self.schema), columns)?;
        let edges = self.edges(cut.clone(), keys).taken()?;
        self.held.push(edges);
        if self.held.len() > MAX_BATCHES {
            let edges = self.all_edges()?.taken()?;
            self.held.push(edges);
        }
        // It cannot spill, and the planner keeps the edges to half a batch.
        self.memory.resize(self.held.iter().map(get_record_batch_memory_size).sum());
        Ok(cut)
    }

    /// The rows that other pieces may need: the first and the last ones of each piece.
    fn edges(&self, batch: RecordBatch, keys: Option<Rows>) -> Edges {
        let mut rows: Vec<Vec<u32>> = vec![Vec::new(); self.starts[self.starts.len() - 1]];
        for (piece, row) in batch.column(self.piece_column()).as_primitive::<Int32Type>().values().iter().zip(0..) {
            let own = &mut rows[*piece as usize];
            if *piece > 0 && (self.cutting.breaks_ties || own.is_empty()) {
                own.push(row);
            }
        }
        let (first, last) = (self.cutting.after as usize, self.cutting.before as usize);
        for own in rows.iter_mut().filter(|own| own.len() > first + last) {
            let middle = own.len() - first - last;
            own.select_nth_unstable_by_key(first, |row| sort_key(keys.as_ref(), *row));
            own[first..].select_nth_unstable_by_key(middle - 1, |row| sort_key(keys.as_ref(), *row));
            own.drain(first..first + middle);
        }
        Edges { batch, keys, rows }
    }

    /// Takes the held rows.
    fn all_edges(&mut self) -> Result<Edges> {
        let batch = concat_batches(&self.schema, &mem::take(&mut self.held))?;
        let keys = encode_order(&self.cutting.order_by, batch.columns())?;
        Ok(self.edges(batch, keys))
    }

    fn copies(mut self) -> Result<RecordBatch> {
        let Edges { batch, keys, rows: mut edges } = self.all_edges()?;
        for own in &mut edges {
            own.sort_unstable_by_key(|row| sort_key(keys.as_ref(), *row));
        }
        let (before, after, ends) = (self.cutting.before as usize, self.cutting.after as usize, self.cutting.ends);
        // Each copy's row, its piece, and the pieces whose totals it carries.
        let mut copies: Vec<(u32, usize, Range<usize>)> = Vec::new();
        for key in self.starts.windows(2) {
            let (sorted, mut start) = (edges[key[0]..key[1]].concat(), 0);
            for (piece, own) in edges.iter().enumerate().take(key[1]).skip(key[0]) {
                let (earlier, later) = (&sorted[..start], &sorted[start + own.len()..]);
                start += own.len();
                let (far_before, near_before) = earlier.split_at(earlier.len().saturating_sub(before));
                let (near_after, far_after) = later.split_at(later.len().min(after));
                for (near, end, pieces) in [
                    (near_before, far_before.first(), key[0]..piece),
                    (near_after, far_after.last(), piece + 1..key[1]),
                ] {
                    let carried = iter::once(pieces).chain(iter::repeat(0..0));
                    let rows = near.iter().chain(end.filter(|_| ends));
                    copies.extend(rows.zip(carried).map(|(row, carried)| (*row, piece, carried)));
                }
            }
        }

        let rows = UInt32Array::from_iter_values(copies.iter().map(|(row, ..)| *row));
        let (mut columns, at) = (take_record_batch(&batch, &rows)?.columns().to_vec(), self.piece_column());
        columns[at] = Arc::new(Int32Array::from_iter_values(copies.iter().map(|(_, piece, _)| *piece as i32)));
        columns[at + 1] = Arc::new(BooleanArray::new(BooleanBuffer::new_set(copies.len()), None));
        for total in &self.totals {
            let values: Vec<i128> = copies.iter().map(|(.., carried)| total.of(carried.clone())).collect();
            columns[total.column] = narrowed(&values, self.schema.field(total.column).data_type())?;
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
