//! `AT TIME ZONE` as in PostgreSQL.
//!
//! A timestamp with a zone becomes the local time there, without a zone; one without a zone is read as local time there.
//! DataFusion only relabels the former (<https://github.com/apache/datafusion/pull/25165>).
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity::is_infinite,
        instants::{DAY, SECOND, datetime, nanoseconds, on_arrays, ticks, to_ticks},
        offsets::{listed_offset_at, listed_offset_at_local, offset_at, offset_at_local, parse_zone},
        truncation::truncated,
    },
    error::{Condition, Error},
};
use arrow::{
    array::{ArrayRef, AsArray, Int64Array, timezone::Tz},
    compute::cast,
    datatypes::{DataType, IntervalMonthDayNanoType, IntervalUnit, TimeUnit},
};
use datafusion::{
    common::{Result, plan_err, utils::take_function_args},
    config::ConfigOptions,
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
};

use crate::udf::Udf;

/// The name of the function that `value AT TIME ZONE zone` is planned as.
pub const NAME: &str = "ancho_at_time_zone";

/// The same as in 0.3.0, where summer time ends with 2099.
pub const FORMER: &str = "ancho_at_listed_time_zone";
/// `date_trunc` to a unit below a day, of an instant in a zone. It keeps the instant's offset, also in a repeated hour.
pub const TRUNCATION: &str = "ancho_truncate_in_zone";

/// The zone of `TIMESTAMP WITH TIME ZONE`.
pub(super) const UTC: &str = "+00:00";

/// The function.
#[must_use]
pub fn function() -> Arc<ScalarUDF> {
    named(NAME)
}

pub(super) fn former_function() -> Arc<ScalarUDF> {
    named(FORMER)
}

fn named(name: &'static str) -> Arc<ScalarUDF> {
    let signature = Signature::user_defined(Volatility::Immutable);
    Arc::new(ScalarUDF::from(AtTimeZone { name, signature, session_zone: UTC.into() }))
}

pub(super) fn truncation() -> Arc<ScalarUDF> {
    let invoke = |call: ScalarFunctionArgs| {
        on_arrays(&call.args, |arrays| {
            let [units, values, zones] = take_function_args(TRUNCATION, arrays)?;
            let (units, zones) = (cast(units, &DataType::Utf8View)?, cast(zones, &zone_type(zones.data_type()))?);
            let (ticks, resolution) = ticks(values)?;
            let starts = ticks.iter().zip(units.as_string_view()).zip(parse_zones(&zones)?).map(|row| match row {
                ((Some(value), Some(_)), Some(_)) if is_infinite(value, values.data_type()) => Ok(Some(value)),
                ((Some(value), Some(unit)), Some(zone)) => {
                    to_ticks(truncated(nanoseconds(value, resolution), unit, &zone)?, resolution).map(Some)
                }
                _ => Ok(None),
            });
            Ok(cast(&starts.collect::<Result<Int64Array>>()?, values.data_type())?)
        })
    };
    Udf::of_any(TRUNCATION, 3, |types| Ok(types[1].clone()), invoke).function()
}

fn zone_type(given: &DataType) -> DataType {
    match given {
        DataType::Interval(_) => DataType::Interval(IntervalUnit::MonthDayNano),
        _ => DataType::Utf8View,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct AtTimeZone {
    name: &'static str,
    signature: Signature,
    /// The zone of results that have one.
    session_zone: Arc<str>,
}

impl ScalarUDFImpl for AtTimeZone {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        let [value, zone] = take_function_args(NAME, arguments)?;
        Ok(format!("{} AT TIME ZONE {}", value.schema_name(), zone.schema_name()))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn with_updated_config(&self, config: &ConfigOptions) -> Option<ScalarUDF> {
        let session_zone = config.execution.time_zone.as_deref()?.into();
        Some(ScalarUDF::from(Self { name: self.name, signature: self.signature.clone(), session_zone }))
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        let [value, zone] = take_function_args(NAME, arguments)?;
        let value = match value {
            DataType::Timestamp(..) => value.clone(),
            DataType::Dictionary(_, values) if matches!(**values, DataType::Timestamp(..)) => values.as_ref().clone(),
            // PostgreSQL reads these as timestamps with a zone.
            other if other.is_string() || matches!(other, DataType::Null | DataType::Date32 | DataType::Date64) => {
                DataType::Timestamp(TimeUnit::Nanosecond, Some(Arc::clone(&self.session_zone)))
            }
            other => return plan_err!("AT TIME ZONE takes a timestamp, not {other}"),
        };
        Ok(vec![value, zone_type(zone)])
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        match arguments {
            [DataType::Timestamp(unit, zone), _] => {
                Ok(DataType::Timestamp(*unit, zone.is_none().then(|| Arc::clone(&self.session_zone))))
            }
            other => plan_err!("AT TIME ZONE takes a timestamp and a zone, not {other:?}"),
        }
    }

    fn invoke_with_args(&self, arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // A constant zone is parsed once.
        let [_, zone] = take_function_args(NAME, &arguments.args)?;
        let (zones, is_constant) = match zone {
            ColumnarValue::Scalar(zone) => (parse_zones(&zone.to_array()?)?, true),
            ColumnarValue::Array(zones) => (parse_zones(zones)?, false),
        };
        let is_former = self.name == FORMER;
        on_arrays(&arguments.args[..if is_constant { 1 } else { 2 }], |arrays| {
            let values = &arrays[0];
            let to_local = matches!(values.data_type(), DataType::Timestamp(_, Some(_)));
            let (ticks, resolution) = ticks(values)?;
            let shifted = ticks.iter().zip(zones.iter().cycle()).map(|(value, zone)| {
                let (Some(value), Some(zone)) = (value, zone) else { return Ok(None) };
                if is_infinite(value, values.data_type()) {
                    return Ok(Some(value));
                }
                let value = nanoseconds(value, resolution);
                let time = datetime(value)?;
                let offset = match (to_local, is_former) {
                    (true, false) => offset_at(zone, time),
                    (true, true) => listed_offset_at(zone, time),
                    (false, false) => -offset_at_local(zone, time),
                    (false, true) => -listed_offset_at_local(zone, time),
                };
                to_ticks(value + nanoseconds(offset.into(), SECOND), resolution).map(Some)
            });
            Ok(cast(&shifted.collect::<Result<Int64Array>>()?, arguments.return_type())?)
        })
    }
}

/// The zone of each row, from names or intervals.
fn parse_zones(zones: &ArrayRef) -> Result<Vec<Option<Tz>>> {
    if let Some(intervals) = zones.as_primitive_opt::<IntervalMonthDayNanoType>() {
        let zone = |months: i32, days: i32, nanoseconds: i64| {
            let minutes = nanoseconds / (60 * SECOND);
            if months != 0 || days != 0 || minutes * 60 * SECOND != nanoseconds || nanoseconds.abs() >= DAY {
                let message = "the interval of AT TIME ZONE must be hours and minutes, less than a day";
                return Err(Error::invalid(message).with(Condition::BadArgument).into());
            }
            let sign = if minutes < 0 { '-' } else { '+' };
            parse_zone(&format!("{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60))
        };
        return intervals.iter().map(|i| i.map(|i| zone(i.months, i.days, i.nanoseconds)).transpose()).collect();
    }
    let mut last: Option<(&str, Tz)> = None;
    let mut parsed = Vec::with_capacity(zones.len());
    for name in zones.as_string_view() {
        if let Some(name) = name.filter(|name| last.is_none_or(|(known, _)| known != *name)) {
            last = Some((name, parse_zone(name)?));
        }
        parsed.push(name.and(last).map(|(_, zone)| zone));
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn datafusion_only_relabels_the_zone() {
        let instant = "arrow_cast('2024-02-01T20:00:00Z', 'Timestamp(Nanosecond, Some(\"+00:00\"))')";
        let query = format!("SELECT CAST({instant} AT TIME ZONE 'Asia/Tokyo' AS TIMESTAMP)");
        still_wrong(&[&query], &["2024-02-02T05:00:00"], Rows(&["2024-02-01T20:00:00"])).await;
    }
}
