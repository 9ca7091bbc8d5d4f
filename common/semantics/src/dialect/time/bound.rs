//! `ancho_timestamp_bound(value, rounding, NULL::type)`: the value of a timestamp type that compares like `value`.
//!
//! Unlike a cast it never overflows, and it rounds as the comparison needs. [`super::comparisons`] calls it.
use std::sync::Arc;

use ancho_core::calendar::{
    infinity,
    instants::{SECOND, nanoseconds, on_arrays, resolution, ticks},
};
use arrow::{
    array::{ArrayRef, AsArray, PrimitiveArray},
    compute::cast,
    datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Int64Type},
};
use datafusion::{
    common::{Result, ScalarValue, internal_err, utils::take_function_args},
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, lit},
};

use super::distant::{INFINITY, parse};
use crate::udf::Udf;

const NAME: &str = "ancho_timestamp_bound";

/// Nanoseconds since 1970, in a type that holds every date and timestamp exactly.
pub(super) const EXACT: DataType = DataType::Decimal128(38, 0);

/// Which value of the type stands for one that it does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rounding {
    /// The greatest that is not greater.
    Floor,
    /// The least that is not less.
    Ceiling,
    /// The greatest that is less, even if the type has the value itself.
    Below,
    /// One that no column holds, so that nothing equals it.
    Equal,
}

impl Rounding {
    const ALL: [Self; 4] = [Self::Floor, Self::Ceiling, Self::Below, Self::Equal];

    fn name(self) -> &'static str {
        match self {
            Self::Floor => "floor",
            Self::Ceiling => "ceiling",
            Self::Below => "below",
            Self::Equal => "equal",
        }
    }

    /// In units of `resolution` nanoseconds. Values beyond the type's range become its ends; the lower end cannot be stored.
    fn apply(self, value: i128, resolution: i64) -> i64 {
        if resolution > 1 && value.abs() == INFINITY {
            return value.signum() as i64 * i64::MAX;
        }
        let value = value - i128::from(self == Self::Below);
        let (floor, rest) = match i128::from(resolution) {
            1 => (value, 0),
            unit => (value.div_euclid(unit), value.rem_euclid(unit)),
        };
        let saturated = |ticks: i128| ticks.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        match self {
            Self::Floor | Self::Below => saturated(floor),
            Self::Ceiling => saturated(floor + i128::from(rest != 0)),
            Self::Equal => i64::try_from(floor).ok().filter(|_| rest == 0).unwrap_or_else(|| unstorable(resolution)),
        }
    }
}

/// Some 30,000 years ago, where calendar functions still work; for nanoseconds the least integer.
fn unstorable(resolution: i64) -> i64 {
    (SECOND / resolution).saturating_mul(-1_000_000_000_000)
}

/// The function.
pub(super) fn function() -> Arc<ScalarUDF> {
    Udf::of_any(NAME, 3, return_type, invoke).nullable_if(|fields| fields[0].is_nullable()).function()
}

/// A date, timestamp or string as a value of `target`, which is a timestamp type or [`EXACT`].
pub(super) fn bound(value: Expr, rounding: Rounding, target: &DataType) -> Result<Expr> {
    Ok(function().call(vec![value, lit(rounding.name()), lit(ScalarValue::try_from(target)?)]))
}

/// The value inside a call of the function.
pub(super) fn argument(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == NAME => call.args.first(),
        _ => None,
    }
}

fn return_type(arguments: &[DataType]) -> Result<DataType> {
    let [_, _, target] = take_function_args(NAME, arguments)?;
    Ok(target.clone())
}

fn invoke(arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let [_, ColumnarValue::Scalar(name), target] = arguments.args.as_slice() else {
        return internal_err!("{NAME} takes a value, a constant rounding and a type");
    };
    let Some(rounding) = Rounding::ALL.into_iter().find(|r| name.try_as_str() == Some(Some(r.name()))) else {
        return internal_err!("{NAME} has no rounding {name}");
    };
    let target = target.data_type();
    on_arrays(&arguments.args[..1], |values| match resolution(&target) {
        Some(resolution) => {
            let bounds = mapped::<Int64Type>(&values[0], |value| rounding.apply(value, resolution))?;
            Ok(cast(&bounds, &target)?)
        }
        None => Ok(Arc::new(mapped::<Decimal128Type>(&values[0], |value| value)?.with_precision_and_scale(38, 0)?)),
    })
}

/// Maps the nanoseconds since 1970 of dates, timestamps or strings.
fn mapped<T: ArrowPrimitiveType>(values: &ArrayRef, map: impl Fn(i128) -> T::Native) -> Result<PrimitiveArray<T>> {
    if resolution(values.data_type()).is_some() {
        let (ticks, resolution) = ticks(values)?;
        let end = infinity::of(values.data_type());
        return Ok(ticks.unary(|value| {
            map(match end == Some(value.wrapping_abs()) {
                true => i128::from(value.signum()) * INFINITY,
                false => nanoseconds(value, resolution),
            })
        }));
    }
    let strings = cast(values, &DataType::Utf8View)?;
    let parsed = strings.as_string_view().iter().map(|string| Ok(string.map(parse).transpose()?.map(&map)));
    Ok(parsed.collect::<Result<Vec<Option<T::Native>>>>()?.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_compare_like_the_value() {
        let beyond = i128::from(i64::MAX) + 193;
        let nanos = [i64::MIN + 1, -1_000, -1, 0, 1, i64::MAX].map(|ticks| (ticks, 1));
        let micros = [-2, -1, 0, 1, 2, 253_402_300_799_999_999].map(|ticks| (ticks, 1_000));
        for value in [-beyond, -1_001, -1_000, -1, 0, 1, 999, 1_000, beyond] {
            for (ticks, resolution) in nanos.into_iter().chain(micros) {
                let exact = nanoseconds(ticks, resolution);
                let bound = |rounding: Rounding| rounding.apply(value, resolution);
                assert_eq!(ticks == bound(Rounding::Equal), exact == value, "{ticks} = {value}");
                assert_eq!(ticks <= bound(Rounding::Floor), exact <= value, "{ticks} <= {value}");
                assert_eq!(ticks <= bound(Rounding::Below), exact < value, "{ticks} < {value}");
                if value != beyond {
                    assert_eq!(ticks < bound(Rounding::Ceiling), exact < value, "{ticks} < {value}");
                }
            }
        }
    }
}
