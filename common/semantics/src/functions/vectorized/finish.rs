//! Computes results from collected rows, which are arranged as one slice for each group.
use std::{ops::Range, sync::Arc};

use ancho_core::limits::memory;
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, LargeStringArray, ListArray, UInt32Array, new_null_array},
    buffer::{Buffer, NullBuffer, OffsetBuffer},
    compute::take,
    datatypes::DataType,
};
use datafusion::{
    common::{Result, ScalarValue, internal_err},
    logical_expr::{EmitTo, GroupsAccumulator},
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::GroupsAccumulatorAdapter;

use super::{
    accumulator::as_type,
    function::{Call, Method},
    order::{Entry, Order},
    progress::Progress,
};
use crate::functions::ordered::quantile_rank;

/// Of `string_agg`; empty for other functions.
pub(super) fn delimiter(call: &Call) -> &str {
    call.constants.first().and_then(ScalarValue::try_as_str).flatten().unwrap_or_default()
}

pub(super) struct Arranged {
    call: Arc<Call>,
    pub(super) columns: Vec<ArrayRef>,
    /// How many rows each stands for, if the method counts.
    pub(super) counts: Vec<u64>,
    /// Where each group starts in `rows`, and where the last ends.
    pub(super) offsets: Vec<u32>,
    pub(super) rows: Vec<u32>,
}

fn slices(offsets: &[u32]) -> impl Iterator<Item = Range<usize>> {
    offsets.windows(2).map(|ends| ends[0] as usize..ends[1] as usize)
}

impl Arranged {
    /// The rows of a group keep their order.
    pub(super) fn new(
        call: Arc<Call>,
        columns: Vec<ArrayRef>,
        counts: Vec<u64>,
        groups: &[u32],
        total: usize,
    ) -> Result<Self> {
        let mut offsets = vec![0_u32; total + 1];
        for group in groups {
            offsets[*group as usize + 1] += 1;
        }
        let mut start = 0;
        for offset in &mut offsets {
            start += std::mem::replace(offset, start);
        }
        let (mut rows, mut progress) = (vec![0; groups.len()], Progress::default());
        for (row, group) in groups.iter().enumerate() {
            progress.add(1)?;
            let next = &mut offsets[*group as usize + 1];
            rows[*next as usize] = row as u32;
            *next += 1;
        }
        Ok(Self { call, columns, counts, offsets, rows })
    }

    pub(super) fn finish(self) -> Result<ArrayRef> {
        match self.call.method {
            Method::List => self.lists(),
            Method::Text => self.texts(),
            Method::Nth => self.nth_values(),
            Method::Mode => self.modes(),
            Method::Quantile => self.quantiles(),
            Method::Distinct => self.by_original(),
            Method::CountDistinct => {
                Ok(Arc::new(Int64Array::from_iter_values(slices(&self.offsets).map(|group| group.len() as i64))))
            }
            other => internal_err!("{other:?} collects no rows"),
        }
    }

    fn order(&self) -> Result<Order> {
        Order::new(self.call.keys(&self.columns), &self.call.options.order, self.columns[0].len())
    }

    fn sort(&mut self) -> Result<()> {
        if !self.call.options.order.is_empty() {
            let mut order = self.order()?;
            for group in slices(&self.offsets) {
                order.sort(&mut self.rows[group])?;
            }
        }
        Ok(())
    }

    /// The values in order. Frees the rows.
    fn take_values(&mut self) -> Result<ArrayRef> {
        self.sort()?;
        let values = std::mem::take(&mut self.columns).swap_remove(0);
        Ok(take(&values, &UInt32Array::from(std::mem::take(&mut self.rows)), None)?)
    }

    fn empty_as_null(&self) -> Option<NullBuffer> {
        let nulls: NullBuffer = slices(&self.offsets).map(|group| !group.is_empty()).collect();
        (nulls.null_count() > 0).then_some(nulls)
    }

    fn choose(&self, mut row: impl FnMut(&[u32]) -> Option<u32>) -> Result<ArrayRef> {
        if self.rows.is_empty() {
            return Ok(new_null_array(&self.call.result_type, self.offsets.len() - 1));
        }
        let (mut rows, mut progress) = (UInt32Array::builder(self.offsets.len()), Progress::default());
        for group in slices(&self.offsets) {
            progress.add(group.len())?;
            rows.append_option(row(&self.rows[group]));
        }
        Ok(take(&self.columns[0], &rows.finish(), None)?)
    }

    fn lists(mut self) -> Result<ArrayRef> {
        let DataType::List(item) = self.call.result_type.clone() else { return internal_err!("array_agg is no list") };
        let values = self.take_values()?;
        let bytes = values.get_buffer_memory_size() as u64;
        if bytes > memory::value_limit() {
            let ends = values.as_string_opt::<i64>().map(|texts| texts.value_offsets());
            let size = |group: Range<usize>| match ends {
                Some(ends) => (ends[group.end] - ends[group.start]) as u64,
                None => bytes / values.len() as u64 * group.len() as u64,
            };
            memory::check("array_agg", slices(&self.offsets).map(size).max().unwrap_or(0), 1)?;
        }
        let offsets = OffsetBuffer::new(self.offsets.iter().map(|offset| *offset as i32).collect());
        let values = as_type(&values, item.data_type())?;
        Ok(Arc::new(ListArray::try_new(item, offsets, values, self.empty_as_null())?))
    }

    fn texts(mut self) -> Result<ArrayRef> {
        self.sort()?;
        let (values, delimiter) = (self.columns[0].as_string::<i64>(), delimiter(&self.call).as_bytes());
        // The strings are joined from where they are, so that each is copied once.
        let values: Vec<&str> = self.rows.iter().map(|row| values.value(*row as usize)).collect();
        let length = |group: Range<usize>| {
            let delimiters = group.len().saturating_sub(1) * delimiter.len();
            values[group].iter().map(|value| value.len()).sum::<usize>() + delimiters
        };
        let offsets = OffsetBuffer::<i64>::from_lengths(slices(&self.offsets).map(length));
        memory::check("string_agg", offsets.lengths().max().unwrap_or(0) as u64, 1)?;
        let mut text: Vec<u8> = Vec::with_capacity(offsets[offsets.len() - 1] as usize);
        for group in slices(&self.offsets) {
            for row in group.clone() {
                match delimiter {
                    _ if row == group.start => {}
                    [byte] => text.push(*byte),
                    bytes => text.extend_from_slice(bytes),
                }
                text.extend_from_slice(values[row].as_bytes());
            }
        }
        Ok(Arc::new(LargeStringArray::try_new(offsets, Buffer::from_vec(text), self.empty_as_null())?))
    }

    /// The position of `nth_value`, from 1, and whether it counts from the end.
    fn position(&self) -> Result<(usize, bool)> {
        match self.call.constants.as_slice() {
            [ScalarValue::Int64(Some(n))] if *n != 0 => Ok((n.unsigned_abs() as usize, *n < 0)),
            other => internal_err!("nth_value at {other:?}"),
        }
    }

    /// Drops the rows that `nth_value` cannot return, whatever follows.
    pub(super) fn keep_up_to_nth(&mut self) -> Result<()> {
        self.sort()?;
        let (n, from_end) = self.position()?;
        let (mut rows, mut offsets) = (Vec::new(), vec![0]);
        for group in slices(&self.offsets) {
            let kept = n.min(group.len());
            let start = if from_end { group.end - kept } else { group.start };
            rows.extend_from_slice(&self.rows[start..start + kept]);
            offsets.push(rows.len() as u32);
        }
        (self.rows, self.offsets) = (rows, offsets);
        Ok(())
    }

    fn nth_values(mut self) -> Result<ArrayRef> {
        self.sort()?;
        let (n, from_end) = self.position()?;
        self.choose(|rows| rows.get(if from_end { rows.len().checked_sub(n)? } else { n - 1 }).copied())
    }

    fn modes(self) -> Result<ArrayRef> {
        let order = self.order()?;
        let compare = |a: &u32, b: &u32| {
            let by_count = self.counts[*b as usize].cmp(&self.counts[*a as usize]);
            by_count.then_with(|| order.compare(order.entry(*a), order.entry(*b)))
        };
        self.choose(|rows| rows.iter().copied().min_by(compare))
    }

    fn quantiles(self) -> Result<ArrayRef> {
        let (order, fraction) = (self.order()?, self.call.fraction());
        // With their counts, which then need no random access.
        let mut entries: Vec<(Entry, u64)> = Vec::new();
        let weight = |entries: &[(Entry, u64)]| entries.iter().map(|(_, count)| *count).sum::<u64>();
        self.choose(|rows| {
            entries.clear();
            entries.extend(rows.iter().map(|row| (order.entry(*row), self.counts[*row as usize])));
            let mut rank = quantile_rank(fraction, weight(&entries));
            let mut rest = entries.as_mut_slice();
            while rest.len() > 1 {
                let middle = rest.len() / 2;
                rest.select_nth_unstable_by(middle, |a, b| order.compare(a.0, b.0));
                let (low, high) = rest.split_at_mut(middle);
                (rest, rank) = match rank.checked_sub(weight(low)) {
                    Some(beyond) => (high, beyond),
                    None => (low, rank),
                };
            }
            rest.first().map(|((_, row), _)| *row)
        })
    }

    fn by_original(mut self) -> Result<ArrayRef> {
        if self.rows.is_empty() {
            return self.choose(|_| None);
        }
        // Accumulators may assume that each of their groups has a row.
        let (mut groups, mut total) = (Vec::with_capacity(self.rows.len()), 0_usize);
        let mut numbers = Vec::new();
        for group in slices(&self.offsets) {
            numbers.push((!group.is_empty()).then_some(total as u32));
            groups.resize(group.end, total);
            total += usize::from(!group.is_empty());
        }
        let plain = self.call.plain()?;
        let mut accumulator: Box<dyn GroupsAccumulator> = if plain.groups_accumulator_supported() {
            plain.create_groups_accumulator()?
        } else {
            Box::new(GroupsAccumulatorAdapter::new(move || plain.create_accumulator()))
        };
        accumulator.update_batch(&[self.take_values()?], &groups, None, total)?;
        Ok(take(&accumulator.evaluate(EmitTo::All)?, &UInt32Array::from(numbers), None)?)
    }
}
