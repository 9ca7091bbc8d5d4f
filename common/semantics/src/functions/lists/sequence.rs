//! `sequence`, as in Trino. Unlike `generate_series`, it counts down by itself, and months do not drift after a short one.
use std::sync::Arc;

use ancho_core::{calendar::offsets::add_in_zone, convert::type_name, limits::memory};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, ListArray, timezone::Tz},
    buffer::{NullBuffer, OffsetBuffer},
    datatypes::{DataType, Field, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::wrong_arguments;
use crate::functions::scalar::{Scalar, Takes::Any, bad_argument, strict_cast};

const NANOS_PER_DAY: i128 = 86_400_000_000_000;

pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new("sequence", &[Any, Any, Any], DataType::Null, sequence)
        .optional(1)
        .returning(|types| Ok(DataType::new_list(element_type(types)?, true)))
        .function()
}

/// Strings and NULLs take the type that the other arguments imply.
fn element_type(types: &[DataType]) -> Result<DataType> {
    let bounds = || types.iter().take(2).filter(|bound| !bound.is_string());
    let step = types.get(2).filter(|step| !step.is_string());
    if bounds().chain(step).all(DataType::is_integer) {
        return Ok(DataType::Int64);
    }
    let are_times = bounds().all(|bound| matches!(bound, DataType::Date32 | DataType::Timestamp(..)));
    let widest = bounds().max_by_key(|bound| match bound {
        DataType::Timestamp(unit, zone) => Some((zone.is_some(), *unit)),
        _ => None,
    });
    match widest {
        Some(widest) if are_times && matches!(step, None | Some(DataType::Interval(_) | DataType::Duration(_))) => {
            Ok(widest.clone())
        }
        _ => {
            let given = types.iter().map(type_name).collect::<Vec<_>>().join(", ");
            Err(wrong_arguments(format!(
                "sequence takes integers, or two dates or timestamps and an interval, not {given}"
            )))
        }
    }
}

#[derive(Clone, Copy)]
enum Step {
    Number(i64),
    Interval(IntervalMonthDayNano),
}

/// What the elements are, which are all computed as `i64`.
struct Scale {
    element: DataType,
    zone: Tz,
}

impl Scale {
    fn default_step(&self, rises: bool) -> Result<Step> {
        let sign: i32 = if rises { 1 } else { -1 };
        match self.element {
            DataType::Int64 => Ok(Step::Number(sign.into())),
            DataType::Date32 => Ok(Step::Interval(IntervalMonthDayNano::new(0, sign, 0))),
            _ => Err(wrong_arguments("a sequence of timestamps needs an interval as its step".to_owned())),
        }
    }

    /// The signed length of a step in units of the element, with the shortest month. It is never 0.
    fn length(&self, step: Step) -> Result<i128> {
        let length = match step {
            Step::Number(number) => number.into(),
            Step::Interval(step) => {
                let signs = [step.months.signum().into(), step.days.signum().into(), step.nanoseconds.signum()];
                if signs.contains(&1) && signs.contains(&-1) {
                    return Err(bad_argument("the parts of the step of sequence must have the same sign".to_owned()));
                }
                let unit = self.unit();
                let days = i128::from(step.months) * 28 + i128::from(step.days);
                let nanoseconds = days * NANOS_PER_DAY + i128::from(step.nanoseconds);
                if nanoseconds % unit != 0 {
                    return Err(bad_argument(format!(
                        "the step of sequence is finer than {}",
                        type_name(&self.element)
                    )));
                }
                nanoseconds / unit
            }
        };
        if length == 0 { Err(bad_argument("the step of sequence cannot be 0".to_owned())) } else { Ok(length) }
    }

    /// The nanoseconds in one unit of a date or timestamp.
    fn unit(&self) -> i128 {
        match self.element {
            DataType::Timestamp(TimeUnit::Second, _) => 1_000_000_000,
            DataType::Timestamp(TimeUnit::Millisecond, _) => 1_000_000,
            DataType::Timestamp(TimeUnit::Microsecond, _) => 1_000,
            DataType::Timestamp(TimeUnit::Nanosecond, _) => 1,
            _ => NANOS_PER_DAY,
        }
    }

    /// `start + count * step`.
    fn advance(&self, start: i64, step: Step, count: i64) -> Result<i128> {
        Ok(match step {
            Step::Number(step) => i128::from(start) + i128::from(step) * i128::from(count),
            Step::Interval(step) => {
                add_in_zone(&self.zone, i128::from(start) * self.unit(), step, count)? / self.unit()
            }
        })
    }

    /// Appends one sequence to those of a batch of `rows`.
    fn extend(&self, values: &mut Vec<i64>, (start, stop): (i64, i64), step: Step, rows: usize) -> Result<()> {
        let (distance, length) = (i128::from(stop) - i128::from(start), self.length(step)?);
        if distance.signum() * length.signum() < 0 {
            return Err(bad_argument("the step of sequence leads away from its end".to_owned()));
        }
        let steps = i64::try_from(distance / length).unwrap_or(i64::MAX);
        memory::check("sequence", (values.len() as u64 + 1 + steps.unsigned_abs()).saturating_mul(8), rows)?;
        // A local day may be shorter than `length` assumes.
        let spare = i64::from(matches!(self.element, DataType::Timestamp(_, Some(_))));
        for count in 0..=steps + spare {
            match i64::try_from(self.advance(start, step, count)?) {
                Ok(value) if (start.min(stop)..=start.max(stop)).contains(&value) => values.push(value),
                _ => break,
            }
        }
        Ok(())
    }
}

fn steps(given: &ArrayRef, element: &DataType) -> Result<Vec<Option<Step>>> {
    Ok(if element.is_integer() {
        let numbers = strict_cast(given, &DataType::Int64)?;
        numbers.as_primitive::<Int64Type>().iter().map(|step| step.map(Step::Number)).collect()
    } else {
        let intervals = strict_cast(given, &DataType::Interval(IntervalUnit::MonthDayNano))?;
        intervals.as_primitive::<IntervalMonthDayNanoType>().iter().map(|step| step.map(Step::Interval)).collect()
    })
}

fn sequence(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let types: Vec<DataType> = arguments.iter().map(|argument| argument.data_type().clone()).collect();
    let element = element_type(&types)?;
    let zone: Tz = match &element {
        DataType::Timestamp(_, Some(zone)) => zone.parse()?,
        _ => "+00:00".parse()?,
    };
    let bound = |at: usize| -> Result<Int64Array> {
        let numbers = strict_cast(&strict_cast(&arguments[at], &element)?, &DataType::Int64)?;
        Ok(numbers.as_primitive::<Int64Type>().clone())
    };
    let (starts, stops) = (bound(0)?, bound(1)?);
    let given = arguments.get(2).map(|given| steps(given, &element)).transpose()?;
    let scale = Scale { element, zone };
    let (mut values, mut lengths, mut valid) = (Vec::new(), Vec::new(), Vec::new());
    for (row, (start, stop)) in starts.iter().zip(&stops).enumerate() {
        let step = match &given {
            Some(given) => given[row],
            None => Some(scale.default_step(start <= stop)?),
        };
        let (before, call) = (values.len(), start.zip(stop).zip(step));
        if let Some((bounds, step)) = call {
            scale.extend(&mut values, bounds, step, rows)?;
        }
        lengths.push(values.len() - before);
        valid.push(call.is_some());
    }
    memory::check_slice("sequence", values.len() as u64 * 8, rows)?;
    let values: ArrayRef = Arc::new(Int64Array::from(values));
    let values = strict_cast(&values, &scale.element)?;
    let field = Arc::new(Field::new_list_field(scale.element, true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), values, Some(NullBuffer::from(valid)))?))
}
