//! The state of `median` and `percentile_cont`. Values are appended as they come, and arranged by group once, at the end.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray},
    buffer::OffsetBuffer,
    compute::filter,
    datatypes::{DataType, Decimal128Type, Float64Type},
};
use datafusion::common::{Result, resources_err};

use super::{
    accumulator::{State, items, lists},
    function::Call,
    progress::Progress,
};
use crate::workarounds::functions::interpolate;

pub(super) fn state(call: &Call) -> Box<dyn State> {
    match call.columns[0].1 {
        DataType::Float64 => Percentiles::<Float64Type>::boxed(call, interpolate),
        _ => Percentiles::<Decimal128Type>::boxed(call, |a, b, _| i128::midpoint(a, b)),
    }
}

/// The value between two neighbours, given the weight of the second.
type Between<V> = fn(V, V, f64) -> V;

struct Chunk<V> {
    values: Vec<V>,
    groups: Vec<u32>,
    /// How many of the values each of `groups` has; empty if each has one.
    lengths: Vec<u32>,
}

struct Percentiles<T: ArrowPrimitiveType> {
    data_type: DataType,
    fraction: f64,
    between: Between<T::Native>,
    chunks: Vec<Chunk<T::Native>>,
    /// Of each group.
    counts: Vec<u32>,
    rows: usize,
    bytes: usize,
}

impl<T: ArrowPrimitiveType> Percentiles<T> {
    fn boxed(call: &Call, between: Between<T::Native>) -> Box<dyn State> {
        let (data_type, fraction) = (call.columns[0].1.clone(), call.fraction());
        Box::new(Self { data_type, fraction, between, chunks: Vec::new(), counts: Vec::new(), rows: 0, bytes: 0 })
    }

    fn push(&mut self, values: &ArrayRef, groups: &[usize], lengths: Vec<u32>, total: usize) -> Result<()> {
        if values.is_empty() {
            return Ok(());
        }
        self.rows += values.len();
        if self.rows > i32::MAX as usize {
            return resources_err!("a percentile has too many rows");
        }
        self.counts.resize(total, 0);
        let counts = self.counts.as_mut_slice();
        if lengths.is_empty() {
            groups.iter().for_each(|group| counts[*group] += 1);
        } else {
            groups.iter().zip(&lengths).for_each(|(group, length)| counts[*group] += length);
        }
        let values = values.as_primitive::<T>().values().to_vec();
        // With the copy that is made at the end.
        self.bytes += 2 * size_of_val(values.as_slice()) + (groups.len() + lengths.len()) * size_of::<u32>();
        self.chunks.push(Chunk { values, groups: groups.iter().map(|group| *group as u32).collect(), lengths });
        Ok(())
    }

    /// Removes the values, and returns them by group, with the end of each.
    fn arrange(&mut self, total: usize) -> Result<(Vec<T::Native>, Vec<u32>)> {
        let (mut next, mut start) = (std::mem::take(&mut self.counts), 0);
        next.resize(total, 0);
        for count in &mut next {
            start += std::mem::replace(count, start);
        }
        let (mut arranged, mut progress) = (vec![T::default_value(); self.rows], Progress::default());
        for Chunk { values, groups, lengths } in self.chunks.drain(..) {
            progress.add(values.len())?;
            if lengths.is_empty() {
                for (group, value) in groups.into_iter().zip(values) {
                    let next = &mut next[group as usize];
                    arranged[*next as usize] = value;
                    *next += 1;
                }
                continue;
            }
            let mut rest = values.as_slice();
            for (group, length) in groups.into_iter().zip(lengths) {
                let (next, (own, later)) = (&mut next[group as usize], rest.split_at(length as usize));
                arranged[*next as usize..][..own.len()].copy_from_slice(own);
                *next += length;
                rest = later;
            }
        }
        Ok((arranged, next))
    }

    fn percentile(&self, values: &mut [T::Native]) -> Option<T::Native> {
        let position = self.fraction * values.len().checked_sub(1)? as f64;
        let (rank, compare) = (position as usize, |a: &T::Native, b: &T::Native| a.compare(*b));
        let (_, &mut lower, above) = values.select_nth_unstable_by(rank, compare);
        let weight = position - rank as f64;
        let upper = if weight > 0.0 { above.iter().copied().min_by(compare) } else { None };
        Some(upper.map_or(lower, |upper| (self.between)(lower, upper, weight)))
    }
}

impl<T: ArrowPrimitiveType> State for Percentiles<T> {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.push(&columns[0], groups, Vec::new(), total)
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        let lengths = states[0].as_list::<i32>().offsets().lengths().map(|length| length as u32).collect();
        self.push(&items(&states[0]), groups, lengths, total)
    }

    fn partial(&mut self, total: usize) -> Result<Vec<ArrayRef>> {
        let (values, ends) = self.arrange(total)?;
        let offsets = OffsetBuffer::new([0].into_iter().chain(ends).map(u32::cast_signed).collect());
        let values = PrimitiveArray::<T>::new(values.into(), None).with_data_type(self.data_type.clone());
        Ok(vec![lists(offsets, Arc::new(values))?])
    }

    fn finish(&mut self, total: usize) -> Result<ArrayRef> {
        let ((mut values, ends), mut progress) = (self.arrange(total)?, Progress::default());
        let (mut results, mut start) = (PrimitiveArray::<T>::builder(total), 0);
        for end in ends.into_iter().map(|end| end as usize) {
            progress.add(end - start)?;
            results.append_option(self.percentile(&mut values[start..end]));
            start = end;
        }
        Ok(Arc::new(results.finish().with_data_type(self.data_type.clone())))
    }

    fn size(&self) -> usize {
        self.bytes + self.counts.capacity() * size_of::<u32>() + size_of_val(self.chunks.as_slice())
    }

    fn of_rows(&self, columns: &[ArrayRef], kept: &BooleanArray) -> Result<Option<Vec<ArrayRef>>> {
        let offsets = OffsetBuffer::<i32>::from_lengths(kept.values().iter().map(usize::from));
        Ok(Some(vec![lists(offsets, filter(&columns[0], kept)?)?]))
    }
}
