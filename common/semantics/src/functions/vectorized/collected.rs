//! The rows of all groups in shared columns, which are arranged by group once, at the end.
//!
//! Where repeated values do not matter or are only counted, one hash table holds the pairs of group and value.
use std::sync::Arc;

use ancho_core::limits::memory;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array, UInt64Array, make_array, new_empty_array},
    buffer::OffsetBuffer,
    compute::{concat, filter, take},
    datatypes::{DataType, Field, Schema, UInt32Type, UInt64Type},
};
use datafusion::{
    common::{Result, resources_err, scalar::copy_array_data},
    logical_expr::EmitTo,
    physical_plan::aggregates::{
        group_values::{GroupValues, new_group_values},
        order::GroupOrdering,
    },
};

use super::{
    accumulator::{State, items, lists},
    finish::{Arranged, delimiter},
    function::{Call, Method},
    progress::Progress,
    views::compact,
};

/// A table of so many pairs stays in the processor's cache. `nth_value` also holds this many needless rows.
const FEW_ROWS: usize = if cfg!(test) { 16 } else { 1 << 15 };
/// A row's group, and its number and code at the end.
const ROW_BYTES: usize = 16;

/// Numbers the distinct rows of columns of these types.
pub(super) fn numbering(types: &[DataType]) -> Result<Box<dyn GroupValues>> {
    let fields: Vec<Field> = types.iter().map(|data_type| Field::new("key", data_type.clone(), true)).collect();
    new_group_values(Arc::new(Schema::new(fields)), &GroupOrdering::None)
}

pub(super) struct Collected {
    call: Arc<Call>,
    /// For each column, its chunks.
    chunks: Vec<Vec<ArrayRef>>,
    bytes: usize,
    /// Of each row of the chunks.
    groups: Vec<u32>,
    counts: Vec<u64>,
    pairs: Option<Box<dyn GroupValues>>,
    pair_counts: Vec<u64>,
    /// The rows that `nth_value` kept when it last dropped some.
    kept: usize,
}

impl Collected {
    pub(super) fn new(call: &Arc<Call>) -> Self {
        Self {
            call: Arc::clone(call),
            chunks: vec![Vec::new(); call.columns.len()],
            bytes: 0,
            groups: Vec::new(),
            counts: Vec::new(),
            pairs: None,
            pair_counts: Vec::new(),
            kept: 0,
        }
    }

    fn pair_count(&self) -> usize {
        self.pairs.as_ref().map_or(0, |pairs| pairs.len())
    }

    fn add(&mut self, columns: &[ArrayRef], groups: Vec<u32>, counts: Option<&[u64]>, total: usize) -> Result<()> {
        if groups.is_empty() {
            return Ok(());
        }
        if self.groups.len() + self.pair_count() + groups.len() > i32::MAX as usize {
            return resources_err!("{} has too many rows", self.call.original.name());
        }
        let hashes = match self.call.method {
            _ if self.call.options.is_distinct => true,
            // Appending is faster than a large table, but may take far more memory.
            Method::Quantile => self.pair_count() < FEW_ROWS || self.bytes as u64 > memory::value_limit() / 16,
            method => method == Method::Mode,
        };
        if hashes {
            return self.count(&columns[0], groups, counts);
        }
        self.append(columns, &groups)?;
        if self.call.method.counts() {
            self.counts.extend_from_slice(counts.unwrap_or_default());
            self.counts.resize(self.groups.len(), 1);
        }
        if self.call.method == Method::Nth && self.groups.len() > 2 * self.kept + total + FEW_ROWS {
            let states = self.partial(total)?;
            self.kept = states[0].as_list::<i32>().values().len();
            self.merge(&states, &Vec::from_iter(0..total), total)?;
        }
        Ok(())
    }

    fn append(&mut self, columns: &[ArrayRef], groups: &[u32]) -> Result<()> {
        for (chunks, column) in self.chunks.iter_mut().zip(columns) {
            // A column may be a small part of its buffer.
            let chunk = compact(make_array(copy_array_data(&column.to_data())))?;
            self.bytes += chunk.get_array_memory_size();
            chunks.push(chunk);
        }
        self.groups.extend_from_slice(groups);
        Ok(())
    }

    fn count(&mut self, values: &ArrayRef, groups: Vec<u32>, counts: Option<&[u64]>) -> Result<()> {
        let pairs = match &mut self.pairs {
            Some(pairs) => pairs,
            none => none.insert(numbering(&[DataType::UInt32, values.data_type().clone()])?),
        };
        let mut numbers = Vec::new();
        pairs.intern(&[Arc::new(UInt32Array::from(groups)) as ArrayRef, Arc::clone(values)], &mut numbers)?;
        if self.call.method.counts() {
            self.pair_counts.resize(pairs.len(), u64::from(self.call.options.is_distinct));
            if !self.call.options.is_distinct {
                for (row, number) in numbers.into_iter().enumerate() {
                    self.pair_counts[number] += counts.map_or(1, |counts| counts[row]);
                }
            }
        }
        Ok(())
    }

    /// Removes all rows.
    fn arrange(&mut self, total: usize) -> Result<Arranged> {
        let empty = Self::new(&self.call);
        let Self { call, mut chunks, mut groups, mut counts, pairs, pair_counts, .. } = std::mem::replace(self, empty);
        if let Some(mut pairs) = pairs {
            let pairs = pairs.emit(EmitTo::All)?;
            groups.extend_from_slice(pairs[0].as_primitive::<UInt32Type>().values());
            chunks[0].push(Arc::clone(&pairs[1]));
            counts.extend(pair_counts);
        }
        let mut columns = Vec::new();
        for (chunks, (_, held)) in chunks.into_iter().zip(&call.columns) {
            let arrays: Vec<&dyn Array> = chunks.iter().map(|chunk| chunk.as_ref()).collect();
            columns.push(if arrays.is_empty() { new_empty_array(held) } else { concat(&arrays)? });
        }
        Arranged::new(call, columns, counts, &groups, total)
    }
}

impl State for Collected {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.add(columns, groups.iter().map(|group| *group as u32).collect(), None, total)
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        let items: Vec<ArrayRef> = states.iter().map(items).collect();
        let (columns, counts) = items.split_at(self.chunks.len());
        let mut repeated: Vec<u32> = Vec::with_capacity(columns[0].len());
        for (group, length) in groups.iter().zip(states[0].as_list::<i32>().offsets().lengths()) {
            repeated.extend(std::iter::repeat_n(*group as u32, length));
        }
        let counts = counts.first().map(|counts| &counts.as_primitive::<UInt64Type>().values()[..]);
        let mut progress = Progress::default();
        // The table finds repeated values faster in short steps, and the choice of it is made for each.
        for (step, groups) in repeated.chunks(FEW_ROWS).enumerate() {
            progress.add(groups.len())?;
            let start = step * FEW_ROWS;
            let columns: Vec<_> = columns.iter().map(|column| column.slice(start, groups.len())).collect();
            self.add(&columns, groups.to_vec(), counts.map(|counts| &counts[start..start + groups.len()]), total)?;
        }
        Ok(())
    }

    fn partial(&mut self, total: usize) -> Result<Vec<ArrayRef>> {
        let mut arranged = self.arrange(total)?;
        if self.call.method == Method::Nth {
            arranged.keep_up_to_nth()?;
        }
        let Arranged { mut columns, counts, offsets, rows, .. } = arranged;
        if self.call.method.counts() {
            columns.push(Arc::new(UInt64Array::from(counts)));
        }
        let offsets = OffsetBuffer::new(offsets.into_iter().map(|offset| offset as i32).collect());
        let rows = UInt32Array::from(rows);
        columns.into_iter().map(|column| lists(offsets.clone(), take(&column, &rows, None)?)).collect()
    }

    fn finish(&mut self, total: usize) -> Result<ArrayRef> {
        self.arrange(total)?.finish()
    }

    /// Includes the copy that is made at the end.
    fn size(&self) -> usize {
        let rows = self.groups.len() + self.pair_count();
        let counts = (self.counts.capacity() + self.pair_counts.capacity()) * size_of::<u64>();
        let pairs = self.pairs.as_ref().map_or(0, |pairs| pairs.size());
        2 * self.bytes + pairs + counts + rows * (ROW_BYTES + delimiter(&self.call).len())
    }

    fn of_rows(&self, columns: &[ArrayRef], kept: &BooleanArray) -> Result<Option<Vec<ArrayRef>>> {
        let offsets = OffsetBuffer::<i32>::from_lengths(kept.values().iter().map(usize::from));
        let mut states = Vec::new();
        for column in columns {
            states.push(lists(offsets.clone(), filter(column, kept)?)?);
        }
        if self.call.method.counts() {
            states.push(lists(offsets, Arc::new(UInt64Array::from_value(1, kept.true_count())))?);
        }
        Ok(Some(states))
    }
}
