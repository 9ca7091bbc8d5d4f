//! The first row of each group in some order.
//!
//! A group is the code of its row's key and the row's place. The rows of a batch that win are copied as one chunk, and
//! chunks are merged once most of their rows have lost.
use std::{cmp::Ordering, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, StructArray, UInt32Array, new_null_array},
    buffer::BooleanBuffer,
    compute::{interleave, take},
    datatypes::DataType,
};
use datafusion::error::Result;

use super::{
    accumulator::{State, as_type, select},
    function::{Call, Method},
    order::{Codes, Comparator},
    views::compact,
};

/// Chunks of fewer bytes are not worth merging.
const MIN_MERGE_BYTES: usize = if cfg!(test) { 1 } else { 256 << 10 };

#[derive(Clone, Copy)]
struct Slot {
    code: u64,
    chunk: u32,
    row: u32,
}

const EMPTY: Slot = Slot { code: u64::MAX, chunk: 0, row: 0 };

pub(super) struct Best {
    call: Arc<Call>,
    slots: Vec<Slot>,
    /// The first is one row of NULLs, for empty groups.
    chunks: Vec<Vec<ArrayRef>>,
    /// Groups that have a row.
    filled: usize,
    /// Of the chunks.
    rows: usize,
    bytes: usize,
    /// Scratch space for the rows of a batch that may win.
    candidates: Vec<u32>,
}

impl Best {
    pub(super) fn new(call: &Arc<Call>) -> Self {
        let chunks = vec![call.columns.iter().map(|(_, held)| new_null_array(held, 1)).collect()];
        Self { call: Arc::clone(call), slots: Vec::new(), chunks, filled: 0, rows: 0, bytes: 0, candidates: Vec::new() }
    }

    /// Points the slots that the batch wins at the next chunk, and returns the rows of that chunk.
    fn winners(&mut self, keys: &[ArrayRef], groups: &[usize]) -> Result<Vec<u32>> {
        let Self { call, slots, chunks, filled, candidates, .. } = self;
        let codes = Codes::new(keys, &call.options.order, groups.len(), false);
        // Without a branch, the cache misses of many rows overlap.
        candidates.resize(groups.len(), 0);
        let mut count = 0;
        for (row, (group, code)) in groups.iter().zip(&codes.values).enumerate() {
            candidates[count] = row as u32;
            count += usize::from(*code <= slots[*group].code);
        }
        let (next, later_wins) = (chunks.len(), call.method == Method::Last);
        let mut winners: Vec<u32> = Vec::new();
        let mut comparators: Vec<Option<Comparator>> = Vec::new();
        for &row in &candidates[..count] {
            let (slot, code) = (&mut slots[groups[row as usize]], codes.values[row as usize]);
            let chunk = slot.chunk as usize;
            let order = if chunk == 0 {
                *filled += 1;
                Ordering::Less
            } else if code != slot.code || codes.decides(code) {
                code.cmp(&slot.code)
            } else {
                let (others, other) = if chunk == next {
                    (keys, winners[slot.row as usize])
                } else {
                    (call.keys(&chunks[chunk]), slot.row)
                };
                comparators.resize_with(next + 1, || None);
                let comparator = match &mut comparators[chunk] {
                    Some(known) => known,
                    unknown => unknown.insert(Comparator::new(keys, others, &call.options.order)?),
                };
                comparator.compare(row as usize, other as usize)
            };
            if order.is_gt() || (order.is_eq() && !later_wins) {
                continue;
            }
            if chunk == next {
                slot.code = code;
                winners[slot.row as usize] = row;
            } else {
                *slot = Slot { code, chunk: next as u32, row: winners.len() as u32 };
                winners.push(row);
            }
        }
        Ok(winners)
    }

    fn push(&mut self, chunk: Vec<ArrayRef>) -> Result<()> {
        let chunk = chunk.into_iter().map(compact).collect::<Result<Vec<_>>>()?;
        self.rows += chunk[0].len();
        self.bytes += chunk.iter().map(|column| column.get_array_memory_size()).sum::<usize>();
        self.chunks.push(chunk);
        Ok(())
    }

    /// The first `width` columns of each group's row.
    fn gather(&mut self, width: usize, total: usize) -> Result<Vec<ArrayRef>> {
        self.slots.resize(total, EMPTY);
        // Arrow is faster if no input has a NULL.
        let skipped = usize::from(total > 0 && self.filled == total);
        let places: Vec<_> = self.slots.iter().map(|slot| (slot.chunk as usize - skipped, slot.row as usize)).collect();
        let mut columns = Vec::new();
        for column in 0..width {
            let arrays: Vec<&dyn Array> = self.chunks[skipped..].iter().map(|chunk| chunk[column].as_ref()).collect();
            columns.push(interleave(&arrays, &places)?);
        }
        Ok(columns)
    }

    fn merge_chunks(&mut self) -> Result<()> {
        let merged = self.gather(self.call.columns.len(), self.slots.len())?;
        self.chunks.truncate(1);
        (self.rows, self.bytes) = (0, 0);
        for (row, slot) in self.slots.iter_mut().enumerate().filter(|(_, slot)| slot.chunk > 0) {
            (slot.chunk, slot.row) = (1, row as u32);
        }
        self.push(merged)
    }
}

impl State for Best {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.slots.resize(total, EMPTY);
        let keys = self.call.keys(columns);
        let winners = UInt32Array::from(self.winners(keys, groups)?);
        if winners.is_empty() {
            return Ok(());
        }
        self.push(columns.iter().map(|column| take(column, &winners, None)).collect::<Result<_, _>>()?)?;
        if self.rows > 3 * total && self.bytes > MIN_MERGE_BYTES {
            self.merge_chunks()?;
        }
        Ok(())
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        let width = self.call.columns.len();
        let (columns, groups) = select(&states[..width], groups, states[width].as_boolean())?;
        self.update(&columns, &groups, total)
    }

    fn partial(&mut self, total: usize) -> Result<Vec<ArrayRef>> {
        let mut states = self.gather(self.call.columns.len(), total)?;
        let filled = BooleanBuffer::collect_bool(total, |group| self.slots[group].chunk > 0);
        states.push(Arc::new(BooleanArray::new(filled, None)));
        Ok(states)
    }

    fn finish(&mut self, total: usize) -> Result<ArrayRef> {
        if let (Method::FirstRow, DataType::Struct(fields)) = (self.call.method, self.call.result_type.clone()) {
            let columns = self.gather(fields.len(), total)?;
            let columns = columns.iter().zip(fields.iter()).map(|(column, field)| as_type(column, field.data_type()));
            let columns = columns.collect::<Result<Vec<_>>>()?;
            return Ok(Arc::new(StructArray::try_new(fields, columns, None)?));
        }
        Ok(self.gather(1, total)?.remove(0))
    }

    fn size(&self) -> usize {
        self.bytes + self.slots.capacity() * size_of::<Slot>()
    }

    fn of_rows(&self, columns: &[ArrayRef], kept: &BooleanArray) -> Result<Option<Vec<ArrayRef>>> {
        Ok(Some(columns.iter().cloned().chain([Arc::new(kept.clone()) as ArrayRef]).collect()))
    }
}
