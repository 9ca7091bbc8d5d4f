//! `date_trunc` and `date_bin` for timestamps beyond the range of nanoseconds.
//!
//! DataFusion computes both in nanoseconds whatever the unit: `date_trunc` fails for the year 9999 and `date_bin` returns
//! NULL. Such rows are computed here, all others by DataFusion. No upstream report is known.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, BooleanArray, Int64Array, new_null_array, timezone::Tz},
    compute::{cast, concat, nullif, partition},
    datatypes::{DataType, Field, FieldRef, IntervalMonthDayNano, IntervalUnit, TimeUnit},
};
use chrono::{Datelike, Days, Months, NaiveDateTime, NaiveTime};
use datafusion::{
    common::{Result, ScalarValue},
    functions::datetime,
    logical_expr::{
        ColumnarValue, Documentation, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        Volatility,
        sort_properties::{ExprProperties, SortProperties},
        type_coercion::functions::fields_with_udf,
    },
};

use super::{
    infinity::is_infinite,
    instants::{DAY, SECOND, datetime, nanoseconds, nanoseconds_of, on_arrays, tick, ticks, to_ticks, zone_of},
    offsets::{LISTED_UNTIL, listed_offset_at, listed_offset_at_local, offset_at, offset_at_local, parse_zone},
};
use crate::runtime::error::{Condition, Error};

/// `date_trunc`.
#[must_use]
pub fn date_trunc() -> Arc<ScalarUDF> {
    let builtin = datetime::date_trunc();
    Arc::new(ScalarUDF::from(Truncation { kind: Kind::Trunc, signature: builtin.signature().clone(), builtin }))
}

/// `date_bin`.
pub fn date_bin() -> Arc<ScalarUDF> {
    let signature = Signature::user_defined(Volatility::Immutable);
    Arc::new(ScalarUDF::from(Truncation { kind: Kind::Bin, signature, builtin: datetime::date_bin() }))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    Trunc,
    Bin,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Truncation {
    kind: Kind,
    signature: Signature,
    builtin: Arc<ScalarUDF>,
}

impl ScalarUDFImpl for Truncation {
    fn name(&self) -> &str {
        self.builtin.name()
    }

    fn aliases(&self) -> &[String] {
        self.builtin.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Of `date_bin`, which would cast its value to nanoseconds unless the origin has them.
    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        if let [DataType::Interval(_), value @ DataType::Timestamp(..), origin @ DataType::Timestamp(..)] = arguments {
            return Ok(vec![DataType::Interval(IntervalUnit::MonthDayNano), value.clone(), origin.clone()]);
        }
        let field = |data_type: &DataType| Arc::new(Field::new("", data_type.clone(), true));
        let fields = fields_with_udf(&arguments.iter().map(field).collect::<Vec<_>>(), self.builtin.as_ref())?;
        Ok(fields.iter().map(|field| field.data_type().clone()).collect())
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.builtin.return_type(arguments)
    }

    fn return_field_from_args(&self, arguments: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let may_lack_step = arguments.arg_fields.first().is_some_and(|step| step.is_nullable());
        let field = self.builtin.return_field_from_args(arguments)?;
        Ok(if may_lack_step { Arc::new(field.as_ref().clone().with_nullable(true)) } else { field })
    }

    fn output_ordering(&self, arguments: &[ExprProperties]) -> Result<SortProperties> {
        self.builtin.output_ordering(arguments)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.builtin.documentation()
    }

    fn invoke_with_args(&self, mut arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if arguments.args.iter().step_by(2).any(|setting| matches!(setting, ColumnarValue::Array(_))) {
            return self.by_runs(&arguments).map(ColumnarValue::Array);
        }
        let (Some(ColumnarValue::Scalar(step)), Some(value)) = (arguments.args.first(), arguments.args.get(1)) else {
            return self.builtin.invoke_with_args(arguments);
        };
        let (step, value, data_type) = (step.clone(), value.clone(), value.data_type());
        if !matches!(data_type, DataType::Timestamp(..)) {
            return self.builtin.invoke_with_args(arguments);
        }
        if self.kind == Kind::Bin && stride(&step).is_ok_and(|s| s.months < 0 || length(s) < 0) {
            return Err(Error::invalid("the stride of date_bin must be positive").with(Condition::BadArgument).into());
        }
        let origin = take_origin(&mut arguments.args)?;
        // Only an expression that 0.3.0 stored truncates in another zone than the session's, and it keeps its values.
        let own = zone_of(&data_type);
        let is_in_session = own.is_some() && own.as_deref() == arguments.config_options.execution.time_zone.as_deref();
        let zone = || parse_zone(own.as_deref().unwrap_or("UTC"));
        let is_near = |value: i128| match self.kind {
            Kind::Trunc if is_in_session && value >= nanoseconds(LISTED_UNTIL, SECOND) => false,
            Kind::Trunc => value.abs() < NEAR,
            Kind::Bin => value.abs() < NEAR && origin.abs() < NEAR && (value - origin).abs() < NEAR,
        };
        on_arrays(&[value], |values| {
            let (given, resolution) = ticks(&values[0])?;
            let distant = BooleanArray::from_unary(&given, |value| !is_near(nanoseconds(value, resolution)));
            let builtin = |values: ArrayRef| {
                arguments.args[1] = ColumnarValue::Array(values);
                self.builtin.invoke_with_args(arguments)?.into_array(given.len())
            };
            if distant.true_count() == 0 {
                return builtin(Arc::clone(&values[0]));
            }
            // Zeros under the NULLs: DataFusion computes with what is there. It also checks the other arguments.
            let near: Int64Array = given.unary(|value| if is_near(nanoseconds(value, resolution)) { value } else { 0 });
            let (near, _) = ticks(&builtin(cast(&nullif(&near, &distant)?, &data_type)?)?)?;
            let merged = given.iter().zip(&distant).zip(&near).map(|row| match row {
                ((Some(value), _), _) if !step.is_null() && is_infinite(value, &data_type) => Ok(Some(value)),
                ((Some(value), Some(true)), _) if !step.is_null() => {
                    let value = nanoseconds(value, resolution);
                    let start = match self.kind {
                        Kind::Trunc if is_in_session => truncated(value, &step.to_string().to_lowercase(), &zone()?)?,
                        Kind::Trunc => {
                            let offsets = (listed_offset_at as Offset, listed_offset_at_local as Offset);
                            truncated_by(value, &step.to_string().to_lowercase(), &zone()?, offsets)?
                        }
                        Kind::Bin => binned(value, stride(&step)?, origin)?,
                    };
                    to_ticks(start, resolution).map(Some)
                }
                (_, near) => Ok(near),
            });
            Ok(cast(&merged.collect::<Result<Int64Array>>()?, &data_type)?)
        })
    }
}

impl Truncation {
    /// DataFusion takes only constants for the unit, the stride and the origin, so it gets the rows that share them.
    fn by_runs(&self, call: &ScalarFunctionArgs) -> Result<ArrayRef> {
        let arrays = ColumnarValue::values_to_arrays(&call.args)?;
        let settings = Vec::from_iter(arrays.iter().step_by(2).cloned());
        let mut results = vec![new_null_array(call.return_type(), 0)];
        for run in partition(&settings)?.ranges() {
            if settings.iter().any(|setting| setting.is_null(run.start)) {
                results.push(new_null_array(call.return_type(), run.len()));
                continue;
            }
            let argument = |(at, array): (usize, &ArrayRef)| match at {
                1 => Ok(ColumnarValue::Array(array.slice(run.start, run.len()))),
                _ => ScalarValue::try_from_array(array, run.start).map(ColumnarValue::Scalar),
            };
            let args = arrays.iter().enumerate().map(argument).collect::<Result<Vec<_>>>()?;
            let part = self.invoke_with_args(ScalarFunctionArgs { args, number_rows: run.len(), ..call.clone() })?;
            results.push(part.into_array(run.len())?);
        }
        Ok(concat(&results.iter().map(|part| part.as_ref()).collect::<Vec<&dyn Array>>())?)
    }
}

/// Nanoseconds from 1970 within which DataFusion's arithmetic does not overflow, with two years to round down in.
const NEAR: i128 = (i64::MAX - 2 * 366 * DAY) as i128;

/// The origin of `date_bin` in nanoseconds. It is left among the arguments in the one unit that DataFusion takes.
fn take_origin(arguments: &mut [ColumnarValue]) -> Result<i128> {
    let Some(ColumnarValue::Scalar(origin)) = arguments.get_mut(2) else { return Ok(0) };
    if origin.is_null() {
        return Ok(0);
    }
    let (ticks, resolution) = ticks(&origin.to_array()?)?;
    let exact = nanoseconds(ticks.value(0), resolution);
    *origin = ScalarValue::TimestampNanosecond(Some(i64::try_from(exact).unwrap_or(0)), None);
    Ok(exact)
}

fn stride(step: &ScalarValue) -> Result<IntervalMonthDayNano> {
    match step.cast_to(&DataType::Interval(IntervalUnit::MonthDayNano))? {
        ScalarValue::IntervalMonthDayNano(Some(stride)) => Ok(stride),
        other => Err(Error::internal(format!("date_bin has the stride {other}")).into()),
    }
}

/// Nanoseconds of the days and the time.
fn length(stride: IntervalMonthDayNano) -> i128 {
    nanoseconds(stride.days.into(), DAY) + i128::from(stride.nanoseconds)
}

fn floor(value: i128, step: i128) -> i128 {
    value - value.rem_euclid(step)
}

fn out_of_range() -> datafusion::error::DataFusionError {
    Error::out_of_range("timestamp out of range").into()
}

type Offset = fn(&Tz, NaiveDateTime) -> i32;

/// The start of the `unit` that an instant is in, by the calendar of `zone`.
pub fn truncated(value: i128, unit: &str, zone: &Tz) -> Result<i128> {
    truncated_by(value, unit, zone, (offset_at, offset_at_local))
}

fn truncated_by(value: i128, unit: &str, zone: &Tz, (at_instant, at_local): (Offset, Offset)) -> Result<i128> {
    let step = match unit {
        "microsecond" => tick(TimeUnit::Microsecond),
        "millisecond" => tick(TimeUnit::Millisecond),
        "second" => SECOND,
        "minute" => 60 * SECOND,
        _ => 0,
    };
    if step > 0 {
        return Ok(floor(value, step.into()));
    }
    let offset = nanoseconds(at_instant(zone, datetime(value)?).into(), SECOND);
    if unit == "hour" {
        return Ok(floor(value + offset, (3_600 * SECOND).into()) - offset);
    }
    let day = datetime(value + offset)?.date();
    let start = match unit {
        "week" => day.checked_sub_days(Days::new(day.weekday().num_days_from_monday().into())),
        "month" => day.with_day(1),
        "quarter" => day.with_day(1).and_then(|day| day.with_month0(day.month0() / 3 * 3)),
        "year" => day.with_ordinal(1),
        _ => Some(day),
    };
    let start = start.ok_or_else(out_of_range)?.and_time(NaiveTime::MIN);
    Ok(nanoseconds_of(start) - nanoseconds(at_local(zone, start).into(), SECOND))
}

/// The last multiple of `stride` from `origin` that is not after `value`. A stride has either months or days and time.
fn binned(value: i128, stride: IntervalMonthDayNano, origin: i128) -> Result<i128> {
    if stride.months == 0 {
        return Ok(origin + floor(value - origin, length(stride)));
    }
    let (time, origin) = (datetime(value)?, datetime(origin)?);
    let month = |time: NaiveDateTime| i128::from(time.year()) * 12 + i128::from(time.month0());
    let after = |months: i128| {
        let distance = Months::new(u32::try_from(months.abs()).ok()?);
        if months < 0 { origin.checked_sub_months(distance) } else { origin.checked_add_months(distance) }
    };
    let step = i128::from(stride.months);
    let months = floor(month(time) - month(origin), step);
    let start = after(months).filter(|start| *start <= time).or_else(|| after(months - step));
    start.map(nanoseconds_of).ok_or_else(out_of_range)
}
