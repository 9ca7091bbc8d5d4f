//! The value of a document in the type of its column.
use arrow::{
    compute::kernels::cast_utils::string_to_datetime,
    datatypes::{DataType, TimeUnit},
};
use datafusion::common::ScalarValue;

use super::value::Value;

const MICROS_PER_DAY: i64 = 86_400_000_000;

/// `None` if that would change the value.
pub(crate) fn convert(value: &Value, to: &DataType) -> Option<ScalarValue> {
    let scalar = match (value, to) {
        (Value::Null, _) => return ScalarValue::try_from(to).ok(),
        (_, DataType::Utf8View) => ScalarValue::Utf8View(Some(value.text().into_owned())),
        _ if to.is_string() => ScalarValue::Utf8(Some(value.text().into_owned())),
        (Value::Bool(value), DataType::Boolean) => ScalarValue::Boolean(Some(*value)),
        (Value::Int(value), _) if to.is_integer() => ScalarValue::Int64(Some(*value)),
        _ if to.is_integer() => ScalarValue::Decimal128(Some(units(value, 38, 0)?), 38, 0),
        (_, DataType::Float64) => ScalarValue::Float64(Some(value.float()?)),
        (_, DataType::Float32) => {
            let (double, single) = value.float().map(|double| (double, double as f32))?;
            let is_same = f64::from(single) == double || single.to_string() == double.to_string();
            ScalarValue::Float32(Some(is_same.then_some(single)?))
        }
        (_, DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)) => {
            let precision = (*precision).min(38);
            ScalarValue::Decimal128(Some(units(value, precision, *scale)?), precision, *scale)
        }
        (Value::Binary(bytes), DataType::Binary | DataType::LargeBinary | DataType::BinaryView) => {
            ScalarValue::Binary(Some(bytes.clone()))
        }
        (_, DataType::Date32) => ScalarValue::Date32(Some(ticks(value, MICROS_PER_DAY)?.try_into().ok()?)),
        (_, DataType::Timestamp(unit, zone)) => match unit {
            TimeUnit::Second => ScalarValue::TimestampSecond(Some(ticks(value, 1_000_000)?), zone.clone()),
            TimeUnit::Millisecond => ScalarValue::TimestampMillisecond(Some(ticks(value, 1000)?), zone.clone()),
            _ => ScalarValue::TimestampMicrosecond(Some(ticks(value, 1)?), zone.clone()),
        },
        (Value::Array(items), DataType::List(item)) => {
            let items: Vec<_> = items.iter().map(|value| convert(value, item.data_type())).collect::<Option<_>>()?;
            ScalarValue::List(ScalarValue::new_list_nullable(&items, item.data_type()))
        }
        _ => return None,
    };
    if scalar.data_type() == *to { Some(scalar) } else { scalar.cast_to(to).ok() }
}

fn units(value: &Value, precision: u8, scale: i8) -> Option<i128> {
    let (units, own) = value.decimal()?;
    let units = units.checked_mul(10_i128.checked_pow(u32::try_from(scale).ok()?.checked_sub(own)?)?)?;
    (units.unsigned_abs() < 10_u128.pow(precision.into())).then_some(units)
}

/// A time in units of `micros`. JSON has times as strings.
fn ticks(value: &Value, micros: i64) -> Option<i64> {
    let time = match value {
        Value::Timestamp(time) => *time,
        Value::Text(text) => {
            let time = string_to_datetime(&chrono::Utc, text).ok()?;
            time.timestamp_subsec_nanos().is_multiple_of(1000).then(|| time.timestamp_micros())?
        }
        _ => return None,
    };
    (time % micros == 0).then_some(time / micros)
}
