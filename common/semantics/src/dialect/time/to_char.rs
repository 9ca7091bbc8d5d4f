//! `to_char` with PostgreSQL's templates.
//!
//! DataFusion knows `strftime` formats only, and returns any other format as it is. A format with `%` is still one of
//! those. No upstream report is known.
use std::{slice, sync::Arc};

use ancho_core::{
    calendar::{
        instants::{SECOND, datetime, nanoseconds, on_arrays, ticks, zone_of},
        offsets::{offset_at, parse_zone},
    },
    error::Error,
    storable::value_type,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, StringBuilder, new_null_array},
    compute::{CastOptions, cast_with_options, nullif},
    datatypes::{DataType, Int64Type, TimeUnit},
};
use datafusion::{
    common::{Result, plan_err, utils::take_function_args},
    functions::datetime,
    logical_expr::{
        ColumnarValue, Documentation, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
};

use super::{
    extract::infinite_as_null,
    template::{Moment, Template},
    zones::UTC,
};

const TO_CHAR: &str = "to_char";

/// `to_char`, and DataFusion's alias of it. In other systems `date_format` has other templates, so it takes none.
pub(super) fn functions() -> [Arc<ScalarUDF>; 2] {
    [TO_CHAR, "date_format"].map(|name| {
        let signature = Signature::user_defined(Volatility::Immutable);
        Arc::new(ScalarUDF::from(ToChar { name, signature, builtin: datetime::to_char() }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ToChar {
    name: &'static str,
    signature: Signature,
    builtin: Arc<ScalarUDF>,
}

impl ScalarUDFImpl for ToChar {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        if self.name == TO_CHAR {
            return self.builtin.schema_name(arguments);
        }
        // As DataFusion names a call by an alias.
        Ok(format!("{}({})", self.name, arguments.iter().map(Expr::to_string).collect::<Vec<_>>().join(",")))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        let [value, _] = take_function_args(self.name, arguments)?;
        let value = value_type(value);
        let value = match value {
            _ if value.is_string() || value.is_null() => DataType::Timestamp(TimeUnit::Nanosecond, Some(UTC.into())),
            _ if value.is_temporal() && !matches!(value, DataType::Interval(_)) => value.clone(),
            _ if value.is_numeric() && self.name == TO_CHAR => value.clone(),
            other => return plan_err!("{} takes a date, time or timestamp, not {other}", self.name),
        };
        Ok(vec![value, DataType::Utf8])
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.builtin.documentation()
    }

    fn invoke_with_args(&self, mut arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(times) = arguments.args.first_mut().filter(|value| value.data_type().is_temporal()) {
            *times = on_arrays(slice::from_ref(times), |times| infinite_as_null(&times[0]))?;
        }
        let [value, format] = take_function_args(self.name, &arguments.args)?;
        if self.name != TO_CHAR {
            format.to_array(1)?.as_string::<i32>().iter().flatten().try_for_each(refuse_mysql)?;
        }
        let data_type = value.data_type();
        if data_type.is_numeric() {
            return on_arrays(&arguments.args, crate::dialect::number_template::to_char);
        }
        if let ColumnarValue::Scalar(format) = format
            && format.try_as_str().flatten().is_none_or(|format| is_builtin(format, &data_type))
        {
            return self.builtin.invoke_with_args(arguments);
        }
        on_arrays(&arguments.args, |arrays| {
            let [values, formats] = take_function_args(self.name, arrays)?;
            let formats = formats.as_string::<i32>();
            let is_template = BooleanArray::from_unary(formats, |format| !is_builtin(format, &data_type));
            let others = if is_template.false_count() == 0 {
                new_null_array(&DataType::Utf8, values.len())
            } else {
                let args = vec![Arc::clone(values).into(), nullif(formats, &is_template)?.into()];
                self.builtin
                    .invoke_with_args(ScalarFunctionArgs { args, ..arguments.clone() })?
                    .into_array(values.len())?
            };
            if is_template.true_count() == 0 {
                return Ok(others);
            }
            let moments = self.moments(values)?;
            let has_date = !matches!(data_type, DataType::Time32(_) | DataType::Time64(_));
            let mut last: Option<(&str, Template)> = None;
            let (mut results, mut text) = (StringBuilder::new(), String::new());
            for ((format, moment), other) in formats.iter().zip(moments).zip(others.as_string::<i32>()) {
                let (Some(format), Some(moment), None) = (format, moment, other) else {
                    results.append_option(other);
                    continue;
                };
                if last.as_ref().is_none_or(|(known, _)| *known != format) {
                    last = Some((format, Template::parse(format, has_date)?));
                }
                text.clear();
                last.iter().for_each(|(_, template)| template.write(moment, &mut text));
                results.append_value(&text);
            }
            Ok(Arc::new(results.finish()))
        })
    }
}

/// Refuses a format that makes sense only as MySQL's or Trino's: with `%i`, or with `%M` where a date lacks its month.
fn refuse_mysql(format: &str) -> Result<()> {
    let has = |letters: &str| {
        let mut specifiers = format.split("%%").flat_map(|part| part.split('%').skip(1));
        specifiers.any(|rest| rest.trim_start_matches(['-', '_', '0']).starts_with(|c: char| letters.contains(c)))
    };
    if has("i") || (has("M") && has("deDYy") && !has("HIklSRXmbBF")) {
        let message = "date_format takes a strftime format, not MySQL's: %M is the minutes, %B the month";
        return Err(Error::unsupported(message).into());
    }
    Ok(())
}

/// Whether DataFusion gives the format a meaning.
fn is_builtin(format: &str, value: &DataType) -> bool {
    let of_durations = ["pretty", "iso8601"].iter().any(|name| name.eq_ignore_ascii_case(format));
    format.contains('%') || of_durations && matches!(value, DataType::Duration(_))
}

impl ToChar {
    /// The values as a template sees them.
    fn moments(&self, values: &ArrayRef) -> Result<Vec<Option<Moment>>> {
        let refused = |message: &str| Err(Error::unsupported(message).into());
        let strict = CastOptions { safe: false, ..CastOptions::default() };
        let (ticks, resolution) = match values.data_type() {
            _ if self.name != TO_CHAR => {
                return refused("date_format takes a format with %, like '%Y-%m-%d'; to_char takes 'YYYY-MM-DD'");
            }
            DataType::Duration(_) => {
                return refused("to_char of an interval with a template is not supported; use extract");
            }
            DataType::Time32(_) | DataType::Time64(_) => {
                let times = cast_with_options(values, &DataType::Time64(TimeUnit::Nanosecond), &strict)?;
                (cast_with_options(&times, &DataType::Int64, &strict)?.as_primitive::<Int64Type>().clone(), 1)
            }
            _ => ticks(values)?,
        };
        // PostgreSQL reads a date as a timestamp with a zone.
        let is_date = matches!(values.data_type(), DataType::Date32 | DataType::Date64);
        let zone = zone_of(values.data_type()).as_deref().or(is_date.then_some(UTC)).map(parse_zone).transpose()?;
        let moment = |ticks: i64| {
            let instant = nanoseconds(ticks, resolution);
            let utc = datetime(instant)?;
            let offset = zone.as_ref().map(|zone| offset_at(zone, utc));
            Ok(Moment { local: datetime(instant + nanoseconds(offset.unwrap_or(0).into(), SECOND))?, offset })
        };
        ticks.iter().map(|ticks| ticks.map(moment).transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn datafusion_returns_the_template() {
        still_wrong(&["SELECT to_char(DATE '2024-01-31', 'YYYY-MM')"], &["2024-01"], Rows(&["YYYY-MM"])).await;
    }
}
