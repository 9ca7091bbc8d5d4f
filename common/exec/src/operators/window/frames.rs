//! Finds the frames of all rows of a batch, in one pass for each bound.
use std::{ops::Range, sync::Arc};

use ancho_core::{
    calendar::{
        instants::{nanoseconds, ticks},
        offsets::{add_in_zone, changing_zone},
    },
    error::Error,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::{
        cast,
        kernels::numeric::{add, sub},
    },
    datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, Schema, TimeUnit, UInt64Type},
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{WindowFrameBound, WindowFrameUnits},
    physical_expr::PhysicalSortExpr,
    physical_plan::WindowExpr,
};

use super::boundaries::Boundaries;

const DAY_NANOS: i128 = 86_400_000_000_000;
/// More rows than a partition has, and safe to add to a position.
const FAR: i64 = 1 << 62;

/// Distances are negative before the current row.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Bound {
    Unbounded,
    Rows(i64),
    /// In peer groups.
    Groups(i64),
    /// In the unit that the key is stored in.
    Distance(i128),
    /// A float, or an interval whose length depends on the calendar.
    Offset {
        offset: ScalarValue,
        precedes: bool,
    },
}

impl Bound {
    pub(super) fn rows(distance: i64) -> Self {
        Self::Rows(distance.clamp(-FAR, FAR))
    }

    fn of(bound: &WindowFrameBound, window: &dyn WindowExpr, input: &Schema) -> Option<Self> {
        let units = window.get_window_frame().units;
        let steps = if units == WindowFrameUnits::Rows { Self::Rows } else { Self::Groups };
        let (offset, sign) = match bound {
            _ if bound.is_unbounded() => return Some(Self::Unbounded),
            WindowFrameBound::CurrentRow => return Some(steps(0)),
            WindowFrameBound::Preceding(offset) => (offset, -1_i64),
            WindowFrameBound::Following(offset) => (offset, 1),
        };
        if units != WindowFrameUnits::Range {
            let ScalarValue::UInt64(Some(count)) = offset else { return None };
            return Some(steps(sign * (*count).min(FAR as u64) as i64));
        }
        let [key] = window.order_by() else { return None };
        let distance = match key.expr.data_type(input).ok()? {
            key @ (DataType::Date32 | DataType::Date64 | DataType::Timestamp(..)) => {
                let ScalarValue::IntervalMonthDayNano(Some(span)) = offset else { return None };
                fixed_length(&key, span.days, span.nanoseconds).filter(|_| span.months == 0)
            }
            key if key != offset.data_type() => return None,
            DataType::Float32 | DataType::Float64 => None,
            key if key.is_integer() || matches!(key, DataType::Decimal128(..)) => {
                Some(numbers(&offset.to_array().ok()?).ok()?[0])
            }
            _ => return None,
        };
        Some(match distance {
            Some(distance) => Self::Distance(distance * i128::from(sign)),
            None => Self::Offset { offset: offset.clone(), precedes: sign < 0 },
        })
    }
}

/// An interval in the unit of a date or timestamp, if that is the same whole number at all times.
fn fixed_length(key: &DataType, days: i32, nanos: i64) -> Option<i128> {
    let unit = match key {
        _ if days != 0 && changing_zone(key).is_some() => return None,
        DataType::Date32 => DAY_NANOS,
        DataType::Timestamp(TimeUnit::Second, _) => 1_000_000_000,
        DataType::Timestamp(TimeUnit::Millisecond, _) => 1_000_000,
        DataType::Timestamp(TimeUnit::Microsecond, _) => 1_000,
        DataType::Timestamp(TimeUnit::Nanosecond, _) => 1,
        _ => return None,
    };
    let length = i128::from(days) * DAY_NANOS + i128::from(nanos);
    (length % unit == 0).then_some(length / unit)
}

/// Integers of the same order.
fn numbers(keys: &ArrayRef) -> Result<Vec<i128>> {
    Ok(match keys.data_type() {
        DataType::Decimal128(..) => keys.as_primitive::<Decimal128Type>().values().to_vec(),
        DataType::UInt64 => keys.as_primitive::<UInt64Type>().values().iter().map(|key| i128::from(*key)).collect(),
        DataType::Float32 | DataType::Float64 => {
            let floats = cast(keys, &DataType::Float64)?;
            let bits = floats.as_primitive::<Float64Type>().values().iter().map(|key| key.to_bits() as i64);
            bits.map(|bits| i128::from(bits ^ ((bits >> 63) & i64::MAX))).collect()
        }
        _ => {
            let integers = cast(keys, &DataType::Int64)?;
            integers.as_primitive::<Int64Type>().values().iter().map(|key| i128::from(*key)).collect()
        }
    })
}

/// The [`numbers`] of the keys plus or minus an offset. One that overflows lies beyond all keys.
fn moved(keys: &ArrayRef, offset: &ScalarValue, subtracts: bool) -> Result<Vec<i128>> {
    if let (Some(zone), ScalarValue::IntervalMonthDayNano(Some(span))) = (changing_zone(keys.data_type()), offset) {
        let ((keys, tick), sign) = (ticks(keys)?, if subtracts { -1 } else { 1 });
        let target = |key: &i64| match add_in_zone(&zone, nanoseconds(*key, tick), *span, sign) {
            Ok(instant) => instant.div_euclid(tick.into()),
            Err(_) => i128::from(sign) * i128::MAX,
        };
        return Ok(keys.values().iter().map(target).collect());
    }
    let scalar = offset.to_scalar()?;
    let outcome = if subtracts { sub(keys, &scalar) } else { add(keys, &scalar) };
    let half = keys.len() / 2;
    match outcome {
        Ok(targets) => numbers(&targets),
        Err(_) if half == 0 => Ok(vec![if subtracts { i128::MIN } else { i128::MAX }]),
        Err(_) => {
            let (first, second) = (keys.slice(0, half), keys.slice(half, keys.len() - half));
            Ok([moved(&first, offset, subtracts)?, moved(&second, offset, subtracts)?].concat())
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Exclusion {
    CurrentRow,
    Group,
    Ties,
}

/// The parts that an exclusion leaves of the frames, in order. Each has a range for every row.
pub(super) type Parts = Vec<Vec<Range<usize>>>;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Frame {
    pub(super) start: Bound,
    pub(super) end: Bound,
    pub(super) order: Vec<PhysicalSortExpr>,
    pub(super) exclusion: Option<Exclusion>,
}

impl Frame {
    pub(super) fn new(start: Bound, end: Bound, order: &[PhysicalSortExpr]) -> Self {
        Self { start, end, order: order.to_vec(), exclusion: None }
    }

    /// `None` for an offset over a key that is not supported.
    pub(super) fn of(window: &dyn WindowExpr, input: &Schema) -> Option<Self> {
        let frame = window.get_window_frame();
        let (start, end) = (Bound::of(&frame.start_bound, window, input)?, Bound::of(&frame.end_bound, window, input)?);
        Some(Self::new(start, end, window.order_by()))
    }

    /// The offsets that move a local time in a zone whose offset changes, and whether each is subtracted.
    pub(super) fn local_offsets(&self, input: &Schema) -> Vec<(&ScalarValue, bool)> {
        let is_local =
            |key: &&PhysicalSortExpr| key.expr.data_type(input).is_ok_and(|time| changing_zone(&time).is_some());
        let Some(key) = self.order.first().filter(is_local) else { return Vec::new() };
        let offsets = [&self.start, &self.end].into_iter().filter_map(|bound| match bound {
            Bound::Offset { offset, precedes } => Some((offset, *precedes != key.options.descending)),
            _ => None,
        });
        offsets.collect()
    }

    /// Fails where DataFusion would misplace a bound: it takes a skipped or repeated local time for an overflow.
    pub(super) fn check_local_times(&self, batch: &RecordBatch) -> Result<()> {
        for (offset, subtracts) in self.local_offsets(batch.schema_ref()) {
            let (keys, offset) =
                (self.order[0].expr.evaluate(batch)?.into_array(batch.num_rows())?, offset.to_scalar()?);
            let targets = if subtracts { sub(&keys, &offset) } else { add(&keys, &offset) };
            targets.map_err(|_| {
                Error::unsupported(
                    "with this window function, a RANGE frame cannot end at a local time that is skipped or repeated; \
                     give its offset in hours",
                )
            })?;
        }
        Ok(())
    }

    /// The frame of each row. `edges` are the starts of the batch's partitions, and its length.
    pub(super) fn ranges(&self, batch: &RecordBatch, edges: &[usize]) -> Result<Vec<Range<usize>>> {
        let starts = self.positions(&self.start, false, batch, edges)?;
        let ends = self.positions(&self.end, true, batch, edges)?;
        Ok(starts.into_iter().zip(ends).map(|(start, end)| start.min(end)..end).collect())
    }

    /// The same without the excluded rows.
    pub(super) fn parts(&self, batch: &RecordBatch, edges: &[usize]) -> Result<Parts> {
        let mut frames = self.ranges(batch, edges)?;
        let Some(exclusion) = self.exclusion else { return Ok(vec![frames]) };
        let bound = if exclusion == Exclusion::CurrentRow { Bound::Rows(0) } else { Bound::Groups(0) };
        let (mut holes, mut own) = (Self::new(bound.clone(), bound, &self.order).ranges(batch, edges)?, Vec::new());
        for (row, (frame, hole)) in frames.iter_mut().zip(&mut holes).enumerate() {
            let Range { start, end } = *frame;
            if exclusion == Exclusion::Ties {
                own.push(row.clamp(start, end)..(row + 1).clamp(start, end));
            }
            // What comes before the hole and what comes after it take the places of both.
            (*frame, *hole) = (start..hole.start.clamp(start, end), hole.end.clamp(start, end)..end);
        }
        Ok(if exclusion == Exclusion::Ties { vec![frames, own, holes] } else { vec![frames, holes] })
    }

    fn positions(&self, bound: &Bound, is_end: bool, batch: &RecordBatch, edges: &[usize]) -> Result<Vec<usize>> {
        let mut positions = Vec::with_capacity(batch.num_rows());
        let step = |from: usize, by: i64, within: &[usize]| {
            (from as i64 + by + i64::from(is_end)).clamp(within[0] as i64, within[1] as i64) as usize
        };
        match bound {
            Bound::Unbounded => edges.windows(2).for_each(|ends| positions.resize(ends[1], ends[usize::from(is_end)])),
            Bound::Rows(by) => {
                edges.windows(2).for_each(|ends| positions.extend((ends[0]..ends[1]).map(|row| step(row, *by, ends))));
            }
            Bound::Groups(by) => {
                let keys = self.order.iter().map(|key| Arc::clone(&key.expr)).collect();
                let mut changes = Boundaries::new(keys).starts(batch)?.into_iter().peekable();
                let mut peers = Vec::new();
                for ends in edges.windows(2) {
                    peers.clear();
                    peers.push(ends[0]);
                    changes.next_if_eq(&ends[0]);
                    peers.extend(std::iter::from_fn(|| changes.next_if(|row| *row < ends[1])));
                    peers.push(ends[1]);
                    for (group, end) in peers[1..].iter().enumerate() {
                        positions.resize(*end, peers[step(group, *by, &[0, peers.len() - 1])]);
                    }
                }
            }
            Bound::Distance(_) | Bound::Offset { .. } => {
                let (keys, targets) = self.keys_and_targets(bound, batch)?;
                for ends in edges.windows(2) {
                    let (keys, mut position) = (&keys[..ends[1]], ends[0]);
                    for target in &targets[ends[0]..ends[1]] {
                        let beyond = target + i128::from(is_end);
                        while keys.get(position).is_some_and(|key| *key < beyond) {
                            position += 1;
                        }
                        positions.push(position);
                    }
                }
            }
        }
        Ok(positions)
    }

    /// Each row's key and the key at its bound, both ascending. Only a NULL reaches other NULLs.
    fn keys_and_targets(&self, bound: &Bound, batch: &RecordBatch) -> Result<(Vec<i128>, Vec<i128>)> {
        const NULL: i128 = i128::MAX - 1;
        let options = self.order[0].options;
        let array = self.order[0].expr.evaluate(batch)?.into_array(batch.num_rows())?;
        let ascending = |mut numbers: Vec<i128>| {
            if options.descending {
                numbers.iter_mut().for_each(|number| *number = !*number);
            }
            numbers
        };
        let mut keys = ascending(numbers(&array)?);
        let mut targets = match bound {
            Bound::Offset { offset, precedes } => ascending(moved(&array, offset, *precedes != options.descending)?),
            Bound::Distance(distance) => keys.iter().map(|key| key.saturating_add(*distance)).collect(),
            Bound::Unbounded | Bound::Rows(_) | Bound::Groups(_) => keys.clone(),
        };
        targets.iter_mut().for_each(|target| *target = (*target).clamp(1 - NULL, NULL - 1));
        if let Some(nulls) = array.nulls() {
            for row in (!nulls.inner()).set_indices() {
                keys[row] = if options.nulls_first { -NULL } else { NULL };
                targets[row] = keys[row];
            }
        }
        Ok((keys, targets))
    }
}
