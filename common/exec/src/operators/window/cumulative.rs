//! `sum`, `count`, `min` and `max` of exact values, from the start of a partition to each row.
use std::sync::Arc;

use ancho_core::error::Error;
use arrow::{
    array::{Array, ArrayData, ArrayRef, Decimal128Array, RecordBatch, make_array},
    buffer::{BooleanBuffer, Buffer, NullBuffer},
    datatypes::{DataType, Schema},
};
use datafusion::{
    error::{DataFusionError, Result},
    logical_expr::{WindowFrameBound, WindowFrameUnits},
    physical_expr::{PhysicalExpr, aggregate::AggregateFunctionExpr},
    physical_plan::{WindowExpr, windows::PlainAggregateWindowExpr},
};

use super::functions::is_unfiltered;

/// Stands for NULL. No value of a supported type is this small.
pub(crate) const NULL: i128 = i128::MIN;
/// Stands for a sum that fits no type.
const TOO_LARGE: i128 = i128::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Sum,
    Count,
    Min,
    Max,
}

/// Computes one aggregate for consecutive batches.
#[derive(Debug)]
pub(super) struct Cumulative {
    kind: Kind,
    aggregate: AggregateFunctionExpr,
    argument: Arc<dyn PhysicalExpr>,
    data_type: DataType,
    /// Whether the frame ends with the current row's last peer.
    pub(super) includes_peers: bool,
    state: State,
}

/// The partition so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct State {
    /// Values that are not NULL.
    count: i64,
    value: i128,
    /// A sum is `wraps * 2^128 + value`. Among peers it may leave its range and come back.
    wraps: i64,
}

impl State {
    #[inline]
    pub(crate) fn add(&mut self, kind: Kind, value: i128) {
        self.value = match kind {
            Kind::Sum => {
                let (sum, wrapped) = self.value.overflowing_add(value);
                if wrapped {
                    self.wraps += if value < 0 { -1 } else { 1 };
                }
                sum
            }
            Kind::Min if self.count > 0 => self.value.min(value),
            Kind::Max if self.count > 0 => self.value.max(value),
            Kind::Min | Kind::Max | Kind::Count => value,
        };
        self.count += 1;
    }

    #[inline]
    pub(crate) fn result(&self, kind: Kind) -> i128 {
        if kind == Kind::Count {
            i128::from(self.count)
        } else if self.count == 0 {
            NULL
        } else if self.wraps != 0 || self.value == NULL {
            TOO_LARGE
        } else {
            self.value
        }
    }
}

impl Cumulative {
    /// `None` for any other function, frame or type.
    pub(super) fn of(window: &dyn WindowExpr, input: &Schema) -> Option<Self> {
        let plain = window.as_any().downcast_ref::<PlainAggregateWindowExpr>()?;
        let (aggregate, frame) = (plain.get_aggregate_expr(), window.get_window_frame());
        let includes_peers = frame.units != WindowFrameUnits::Rows;
        let is_running = frame.start_bound.is_unbounded() && frame.end_bound == WindowFrameBound::CurrentRow;
        let is_plain = !aggregate.is_distinct() && aggregate.order_bys().is_empty() && is_unfiltered(plain);
        if !is_running || !is_plain || (includes_peers && !has_simple_peers(window, input)) {
            return None;
        }
        let [argument] = <[Arc<dyn PhysicalExpr>; 1]>::try_from(aggregate.expressions()).ok()?;
        let (from, data_type) = (argument.data_type(input).ok()?, aggregate.field().data_type().clone());
        let kind = match (aggregate.fun().name(), &from, &data_type) {
            ("count", _, DataType::Int64) => Kind::Count,
            ("sum", DataType::Int64, DataType::Int64) => Kind::Sum,
            ("sum", DataType::Decimal128(_, from), DataType::Decimal128(_, to)) if from == to => Kind::Sum,
            ("min", from, to) if from == to && is_signed(to) => Kind::Min,
            ("max", from, to) if from == to && is_signed(to) => Kind::Max,
            _ => return None,
        };
        Some(Self { kind, aggregate: aggregate.clone(), argument, data_type, includes_peers, state: State::default() })
    }

    /// The result at the last row so far.
    pub(super) fn current(&self) -> i128 {
        self.state.result(self.kind)
    }

    /// The result at each row of the next batch, in which partitions start at the rows `partitions`. Peers do not count.
    pub(super) fn next(&mut self, batch: &RecordBatch, partitions: &[usize]) -> Result<Vec<i128>> {
        let array = self.argument.evaluate(batch)?.into_array(batch.num_rows())?;
        let (kind, nulls) = (self.kind, array.logical_nulls());
        let mut values = if kind == Kind::Count { vec![0; array.len()] } else { widened(&array.to_data()) };
        let (mut state, mut partitions) = (self.state, partitions.iter().copied().peekable());
        for (row, value) in values.iter_mut().enumerate() {
            if partitions.next_if_eq(&row).is_some() {
                state = State::default();
            }
            if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                state.add(kind, *value);
            }
            *value = state.result(kind);
        }
        self.state = state;
        Ok(values)
    }

    /// Results in the function's type.
    pub(super) fn column(&self, results: &[i128]) -> Result<ArrayRef> {
        if self.kind == Kind::Sum {
            let fitting = match self.data_type {
                DataType::Int64 => i128::from(i64::MIN)..=i128::from(i64::MAX),
                _ => 1 - 10_i128.pow(38)..=10_i128.pow(38) - 1,
            };
            if let Some(total) = results.iter().find(|total| **total != NULL && !fitting.contains(*total)) {
                return Err(self.overflow(*total));
            }
        }
        narrowed(results, &self.data_type)
    }

    /// The error that `sum` itself raises for this total.
    fn overflow(&self, total: i128) -> DataFusionError {
        let partial: ArrayRef = Arc::new(Decimal128Array::from(vec![total]));
        let outcome = self.aggregate.create_accumulator().and_then(|mut sum| {
            sum.merge_batch(&[partial])?;
            sum.evaluate()
        });
        outcome.err().unwrap_or_else(|| Error::internal("a running sum does not fit its type").into())
    }
}

pub(crate) fn is_signed(data_type: &DataType) -> bool {
    use DataType::{Date32, Date64, Decimal128, Timestamp};
    data_type.is_signed_integer() || matches!(data_type, Date32 | Date64 | Timestamp(..) | Decimal128(..))
}

/// Whether there are order keys, and Arrow and DataFusion surely agree on which of their values are equal.
fn has_simple_peers(window: &dyn WindowExpr, input: &Schema) -> bool {
    let is_simple = |key: DataType| is_signed(&key) || matches!(key, DataType::Utf8 | DataType::Utf8View);
    !window.order_by().is_empty() && window.order_by().iter().all(|key| key.expr.data_type(input).is_ok_and(is_simple))
}

/// For a type that [`is_signed`].
pub(crate) fn widened(data: &ArrayData) -> Vec<i128> {
    let rows = data.len();
    match data.data_type().primitive_width() {
        Some(1) => data.buffer::<i8>(0)[..rows].iter().map(|value| i128::from(*value)).collect(),
        Some(2) => data.buffer::<i16>(0)[..rows].iter().map(|value| i128::from(*value)).collect(),
        Some(4) => data.buffer::<i32>(0)[..rows].iter().map(|value| i128::from(*value)).collect(),
        Some(8) => data.buffer::<i64>(0)[..rows].iter().map(|value| i128::from(*value)).collect(),
        _ => data.buffer::<i128>(0)[..rows].to_vec(),
    }
}

/// The reverse of [`widened`], with NULLs. The values must fit the type.
pub(crate) fn narrowed(results: &[i128], data_type: &DataType) -> Result<ArrayRef> {
    let valid = BooleanBuffer::collect_bool(results.len(), |row| results[row] != NULL);
    let nulls = Some(NullBuffer::new(valid)).filter(|nulls| nulls.null_count() > 0);
    let values = results.iter().map(|value| if *value == NULL { 0 } else { *value });
    let values = match data_type.primitive_width() {
        Some(1) => Buffer::from_vec(values.map(|value| value as i8).collect::<Vec<_>>()),
        Some(2) => Buffer::from_vec(values.map(|value| value as i16).collect::<Vec<_>>()),
        Some(4) => Buffer::from_vec(values.map(|value| value as i32).collect::<Vec<_>>()),
        Some(8) => Buffer::from_vec(values.map(|value| value as i64).collect::<Vec<_>>()),
        _ => Buffer::from_vec(values.collect::<Vec<_>>()),
    };
    let data = ArrayData::builder(data_type.clone()).len(results.len()).add_buffer(values).nulls(nulls);
    Ok(make_array(data.build()?))
}
