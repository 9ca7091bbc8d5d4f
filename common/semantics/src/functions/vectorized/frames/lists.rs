//! `string_agg` and `array_agg` over frames, in a time that depends only on the size of the results.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::limits::memory;
use arrow::{
    array::{Array, ArrayRef, AsArray, LargeStringArray, ListArray, UInt32Array},
    buffer::{Buffer, NullBuffer, OffsetBuffer},
    compute::take,
    datatypes::{DataType, Field},
};
use datafusion::common::{Result, resources_err};

use super::{Frames, Valid, ranked::Ranks};
use crate::functions::vectorized::{accumulator::as_type, progress::Progress};

/// The limit on the size of values is meant for a batch of so many rows.
const BATCH_ROWS: usize = 8192;
/// Results up to this size are no more than what every operator holds outside of the pool.
const UNCOUNTED_BYTES: usize = 4 << 20;

/// The rows whose values are collected.
pub(super) struct Items<'a> {
    pub(super) frames: &'a Frames<'a>,
    pub(super) valid: &'a Valid,
    /// With `DISTINCT`, whose values come in ascending order.
    pub(super) ranks: Option<&'a Ranks>,
}

impl Items<'_> {
    /// Gives `add` the rows of each frame, if the results are not too large. `sizes` has the bytes that each row adds.
    /// Returns which frames have rows.
    fn collect(&self, function: &str, sizes: &[usize], add: &mut dyn FnMut(&[u32])) -> Result<NullBuffer> {
        let (mut filled, mut progress) = (Vec::new(), Progress::default());
        let (mut total, mut capacity) = (0_usize, UNCOUNTED_BYTES);
        let mut checked = |rows: &[u32]| -> Result<()> {
            let bytes = rows.iter().map(|row| sizes[*row as usize]).sum::<usize>();
            let copies = rows.len().min(BATCH_ROWS);
            memory::check(function, bytes as u64 * copies as u64, copies)?;
            total += bytes + size_of_val(rows);
            // The buffers double as they grow.
            while total > capacity {
                self.frames.memory.try_grow(capacity)?;
                capacity *= 2;
            }
            filled.push(!rows.is_empty());
            add(rows);
            progress.add(1 + rows.len())
        };
        let mut rows: Vec<u32> = Vec::new();
        if let Some(ranks) = self.ranks {
            let change = |present: &mut BTreeSet<usize>, rank: usize, enters: bool| {
                let _ = if enters { present.insert(rank) } else { present.remove(&rank) };
            };
            ranks.walk(self.frames, true, BTreeSet::new(), change, |present| {
                rows.clear();
                rows.extend(present.iter().map(|rank| ranks.rows[*rank]));
                checked(&rows)
            })?;
        } else {
            let valid = self.valid.listed(sizes.len());
            for frame in 0..self.frames.count() {
                rows.clear();
                self.frames.parts.iter().for_each(|part| rows.extend_from_slice(valid.within(&part[frame])));
                checked(&rows)?;
            }
        }
        Ok(NullBuffer::from(filled))
    }

    pub(super) fn texts(&self, values: &ArrayRef, delimiter: &str) -> Result<ArrayRef> {
        let values = as_type(values, &DataType::Utf8View)?;
        let values: Vec<&str> = values.as_string_view().iter().map(Option::unwrap_or_default).collect();
        let sizes: Vec<usize> = values.iter().map(|value| value.len() + delimiter.len()).collect();
        let (mut text, mut ends) = (Vec::<u8>::new(), vec![0_i64]);
        let nulls = self.collect("string_agg", &sizes, &mut |rows| {
            for (position, row) in rows.iter().enumerate() {
                if position > 0 {
                    text.extend_from_slice(delimiter.as_bytes());
                }
                text.extend_from_slice(values[*row as usize].as_bytes());
            }
            ends.push(text.len() as i64);
        })?;
        Ok(Arc::new(LargeStringArray::try_new(OffsetBuffer::new(ends.into()), Buffer::from_vec(text), Some(nulls))?))
    }

    pub(super) fn lists(&self, values: &ArrayRef) -> Result<ArrayRef> {
        let (mut items, mut ends) = (Vec::<u32>::new(), vec![0_i32]);
        let nulls = self.collect("array_agg", &sizes(values)?, &mut |rows| {
            items.extend_from_slice(rows);
            ends.push(items.len() as i32);
        })?;
        if items.len() > i32::MAX as usize {
            return resources_err!("the frames of array_agg have too many rows");
        }
        let item = Arc::new(Field::new_list_field(values.data_type().clone(), true));
        let items = take(values, &UInt32Array::from(items), None)?;
        Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::new(ends.into()), items, Some(nulls))?))
    }
}

/// What each value takes in a list; the average for nested ones.
fn sizes(values: &ArrayRef) -> Result<Vec<usize>> {
    let least = size_of::<u32>();
    if values.data_type().is_string() {
        let texts = as_type(values, &DataType::Utf8View)?;
        return Ok(texts.as_string_view().iter().map(|text| least.max(text.map_or(0, str::len))).collect());
    }
    Ok(vec![least.max(values.to_data().get_slice_memory_size()? / values.len().max(1)); values.len()])
}
