//! The rows of PostgreSQL's `generate_series` as a list. DataFusion's list function takes no decimals or strings, and
//! steps through dates by whole days.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity::is_infinite,
        instants::{DAY, nanoseconds, ticks, to_ticks, zone_of},
        offsets::{add_in_zone, parse_zone},
    },
    convert::type_name,
    limits::memory,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Decimal128Array, ListArray},
    buffer::OffsetBuffer,
    datatypes::{DataType, Decimal128Type, Field, TimeUnit},
};
use datafusion::{
    common::{Result, plan_err},
    logical_expr::ScalarUDF,
};

use super::{
    row::Row,
    scalar::{Scalar, Takes::Any, bad_argument, strict_cast},
};
use crate::dialect::time::intervals::to_intervals;

const NAME: &str = "generate_series";
const VALUE_BYTES: u64 = 16;

pub(super) fn function() -> Arc<ScalarUDF> {
    let series = Scalar::new("ancho_series", &[Any, Any, Any], DataType::Null, run).optional(1);
    series.returning(|types| Ok(DataType::new_list(element_type(types)?, true))).function()
}

fn element_type(types: &[DataType]) -> Result<DataType> {
    if types.len() == 3 && types.iter().any(DataType::is_temporal) && !types.iter().any(DataType::is_numeric) {
        return Ok(DataType::Timestamp(TimeUnit::Microsecond, types.iter().find_map(zone_of)));
    }
    let mut scale = None;
    for given in types {
        match given {
            DataType::Decimal128(_, own) | DataType::Decimal256(_, own) => scale = scale.max(Some((*own).max(0))),
            _ if given.is_integer() || given.is_string() || given.is_null() => {}
            _ => return plan_err!("{NAME} takes integers, decimals, or times and a step, not {}", type_name(given)),
        }
    }
    Ok(scale.map_or(DataType::Int64, |scale| DataType::Decimal128(38, scale)))
}

/// The unscaled values of all rows, and how many each row has.
type Series = (Vec<i128>, Vec<usize>);

fn run(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let element = element_type(&arguments.iter().map(|a| a.data_type().clone()).collect::<Vec<_>>())?;
    let scale = if let DataType::Decimal128(_, scale) = element { scale } else { 0 };
    let cast = |argument: &ArrayRef| strict_cast(argument, &element);
    let (values, lengths) = match element.is_temporal() {
        true => times(&[cast(&arguments[0])?, cast(&arguments[1])?, Arc::clone(&arguments[2])], rows)?,
        false => numbers(&arguments.iter().map(cast).collect::<Result<Vec<_>>>()?, rows, scale)?,
    };
    memory::check_slice(NAME, values.len() as u64 * VALUE_BYTES, rows)?;
    let mut values: ArrayRef = Arc::new(Decimal128Array::from(values).with_precision_and_scale(38, scale)?);
    if !element.is_decimal() {
        values = cast(&strict_cast(&values, &DataType::Int64)?)?;
    }
    let field = Arc::new(Field::new_list_field(element, true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), values, None)?))
}

fn numbers(arguments: &[ArrayRef], rows: usize, scale: i8) -> Result<Series> {
    let unscaled = arguments.iter().map(|argument| strict_cast(argument, &DataType::Decimal128(38, scale)));
    let unscaled = unscaled.collect::<Result<Vec<_>>>()?;
    let (mut values, mut lengths) = (Vec::new(), vec![0; rows]);
    for row in (0..rows).filter_map(|index| Row::new(arguments, index)) {
        let value = |column: &ArrayRef| column.as_primitive::<Decimal128Type>().value(row.index);
        let (start, stop) = (value(&unscaled[0]), value(&unscaled[1]));
        let step = unscaled.get(2).map_or(10_i128.pow(scale.unsigned_abs().into()), value);
        if step == 0 {
            return Err(bad_argument(format!("the step of {NAME} must not be zero")));
        }
        if start == stop || (start < stop) == (step > 0) {
            let count = u64::try_from(start.abs_diff(stop) / step.unsigned_abs() + 1).unwrap_or(u64::MAX);
            memory::check(NAME, count.saturating_add(values.len() as u64).saturating_mul(VALUE_BYTES), rows)?;
            values.extend((0..count).map(|at| start.wrapping_add(step.wrapping_mul(at.into()))));
            lengths[row.index] = count as usize;
        }
    }
    Ok((values, lengths))
}

fn times(arguments: &[ArrayRef], rows: usize) -> Result<Series> {
    let zone = parse_zone(zone_of(arguments[0].data_type()).as_deref().unwrap_or("+00:00"))?;
    let ((starts, tick), (stops, _)) = (ticks(&arguments[0])?, ticks(&arguments[1])?);
    let steps = to_intervals(&arguments[2])?;
    let (mut values, mut lengths) = (Vec::new(), vec![0; rows]);
    for row in (0..rows).filter_map(|index| Row::new(arguments, index)) {
        let [mut time, stop] = [&starts, &stops].map(|times| nanoseconds(times.value(row.index), tick));
        let step = steps.value(row.index);
        let days = i64::from(step.months) * 30 + i64::from(step.days);
        let length = nanoseconds(days, DAY) + i128::from(step.nanoseconds);
        if is_infinite(stops.value(row.index), arguments[1].data_type()) && (stop - time) * length.signum() > 0 {
            return Err(bad_argument(format!("{NAME} cannot run to infinity, also with LIMIT; give it a finite end")));
        }
        // An estimate first, so that an endless series is refused at once.
        let estimate = (stop - time).checked_div(length).unwrap_or(0).clamp(0, u32::MAX.into());
        memory::check(NAME, estimate as u64 * VALUE_BYTES, 1)?;
        while (stop - time) * length.signum() >= 0 {
            values.push(i128::from(to_ticks(time, tick)?));
            lengths[row.index] += 1;
            memory::check(NAME, values.len() as u64 * VALUE_BYTES, rows)?;
            let next = add_in_zone(&zone, time, step, 1)?;
            if (next - time) * length.signum() <= 0 {
                return Err(bad_argument(format!("the step of {NAME} must not be zero or change direction")));
            }
            time = next;
        }
    }
    Ok((values, lengths))
}
