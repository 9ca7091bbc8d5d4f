//! Builds an Arrow array from values of the binary protocol. Each is checked, since the table may have been altered.
use std::mem;

use ancho_core::{
    error::{Error, Result},
    source::remote::mysql::ZeroDates,
};
use arrow::{
    array::{ArrayData, ArrayRef, NullBufferBuilder, make_array},
    buffer::{Buffer, MutableBuffer},
    datatypes::{ArrowNativeTypeOp, DataType, Date32Type, FieldRef, i256},
};
use chrono::NaiveDate;
use mysql_async::Value;

const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Why a value has no exact Arrow form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BadValue {
    /// It is not of the column's type.
    Mismatch,
    ZeroDate,
    NoTimeOfDay,
    NotUnicode,
}

/// The values of one column. After an error it must not be used.
pub(super) struct ColumnBuilder {
    field: FieldRef,
    zero_dates: ZeroDates,
    sets_null: bool,
    /// The bytes of a value; `None` for the types that have offsets.
    width: Option<usize>,
    nulls: NullBufferBuilder,
    values: MutableBuffer,
    offsets: Vec<i32>,
}

impl ColumnBuilder {
    pub(super) fn new(field: FieldRef, zero_dates: ZeroDates) -> Self {
        let width = field.data_type().primitive_width();
        let (nulls, values) = (NullBufferBuilder::new(0), MutableBuffer::new(0));
        Self { field, zero_dates, sets_null: false, width, nulls, values, offsets: vec![0] }
    }

    /// Whether a value that the column cannot hold is read as NULL.
    pub(super) fn misfits_as_null(self, sets_null: bool) -> Self {
        Self { sets_null, ..self }
    }

    /// # Errors
    /// `OutOfRange`, naming the column, if the Arrow type cannot hold the value exactly.
    pub(super) fn append(&mut self, value: &Value) -> Result<()> {
        let present = match value {
            Value::NULL => false,
            Value::Bytes(text)
                if self.sets_null && self.field.data_type().is_string() && std::str::from_utf8(text).is_err() =>
            {
                false
            }
            _ => match decode(self.field.data_type(), value, &mut self.values) {
                Ok(()) => true,
                Err(BadValue::ZeroDate) if self.zero_dates == ZeroDates::Null => false,
                Err(BadValue::ZeroDate | BadValue::NoTimeOfDay) if self.sets_null => false,
                Err(cause) => return Err(self.refused(cause)),
            },
        };
        self.nulls.append(present);
        match self.width {
            Some(_) if present => {}
            Some(width) => self.values.extend_zeros(width),
            // A batch is far smaller: the server's values have at most 1 GiB.
            None => {
                let end = i32::try_from(self.values.len()).map_err(|_| self.refused(BadValue::Mismatch))?;
                self.offsets.push(end);
            }
        }
        Ok(())
    }

    /// The values since the last call.
    pub(super) fn finish(&mut self) -> Result<ArrayRef> {
        let rows = self.nulls.len();
        let mut data = ArrayData::builder(self.field.data_type().clone()).len(rows).nulls(self.nulls.finish());
        if self.width.is_none() {
            data = data.add_buffer(Buffer::from_slice_ref(&self.offsets));
            self.offsets.truncate(1);
        }
        // The next batch is probably as large.
        let next = MutableBuffer::with_capacity(self.values.len());
        let values = Buffer::from(mem::replace(&mut self.values, next));
        // This validates the text as UTF-8, all at once. Nothing else can be wrong.
        data.add_buffer(values).build().map(make_array).map_err(|_| self.refused(BadValue::NotUnicode))
    }

    #[cold]
    fn refused(&self, cause: BadValue) -> Error {
        const CONVERT: &str = "set `unsupported_value_action: set_null`, leave the column out with `refresh_sql`, or \
            convert it in a view of the source";
        let name = self.field.name();
        Error::out_of_range(match cause {
            BadValue::Mismatch => format!("column `{name}` has a value that is not a {}", self.field.data_type()),
            BadValue::ZeroDate => format!(
                "column `{name}` has a zero or invalid date; set `mysql_zero_date_behavior: 'null'` to read it as NULL"
            ),
            BadValue::NoTimeOfDay => format!("column `{name}` has a TIME below 0 or of 24 hours or more; {CONVERT}"),
            BadValue::NotUnicode => format!("column `{name}` has a character that Unicode lacks; {CONVERT}"),
        })
    }
}

/// Writes nothing if it fails.
fn decode(data_type: &DataType, value: &Value, out: &mut MutableBuffer) -> Result<(), BadValue> {
    match (data_type, value) {
        (DataType::Int8, _) => out.push(integer::<i8>(value)?),
        (DataType::Int16, _) => out.push(integer::<i16>(value)?),
        (DataType::Int32, _) => out.push(integer::<i32>(value)?),
        (DataType::Int64, _) => out.push(integer::<i64>(value)?),
        (DataType::UInt8, _) => out.push(integer::<u8>(value)?),
        (DataType::UInt16, _) => out.push(integer::<u16>(value)?),
        (DataType::UInt32, _) => out.push(integer::<u32>(value)?),
        (DataType::UInt64, _) => out.push(integer::<u64>(value)?),
        (DataType::Float32, Value::Float(value)) => out.push(*value),
        (DataType::Float64, Value::Float(value)) => out.push(f64::from(*value)),
        (DataType::Float64, Value::Double(value)) => out.push(*value),
        (DataType::Decimal128(precision, scale), Value::Bytes(text)) => {
            out.push(decimal::<i128>(text, *precision, *scale).ok_or(BadValue::Mismatch)?);
        }
        (DataType::Decimal256(precision, scale), Value::Bytes(text)) => {
            out.push(decimal::<i256>(text, *precision, *scale).ok_or(BadValue::Mismatch)?);
        }
        (DataType::Utf8 | DataType::Binary, Value::Bytes(bytes)) => out.extend_from_slice(bytes.as_slice()),
        (DataType::Date32, &Value::Date(year, month, day, 0, 0, 0, 0)) => out.push(days(year, month, day)?),
        (DataType::Timestamp(..), &Value::Date(year, month, day, hour, minute, second, micros)) => {
            out.push(i64::from(days(year, month, day)?) * MICROS_PER_DAY + time_of_day(hour, minute, second, micros));
        }
        (DataType::Time64(_), &Value::Time(false, 0, hour @ 0..24, minute, second, micros)) => {
            out.push(time_of_day(hour, minute, second, micros));
        }
        (DataType::Time64(_), Value::Time(..)) => return Err(BadValue::NoTimeOfDay),
        _ => return Err(BadValue::Mismatch),
    }
    Ok(())
}

fn integer<T: TryFrom<i128>>(value: &Value) -> Result<T, BadValue> {
    let wide = match value {
        Value::Int(value) => i128::from(*value),
        Value::UInt(value) => i128::from(*value),
        _ => return Err(BadValue::Mismatch),
    };
    T::try_from(wide).map_err(|_| BadValue::Mismatch)
}

/// A number such as `-012.50` in units of its scale; `None` if that would lose a digit.
fn decimal<T: ArrowNativeTypeOp + From<i32>>(text: &[u8], precision: u8, scale: i8) -> Option<T> {
    crate::decimal::parse(std::str::from_utf8(text).ok()?, precision, scale, false).ok()
}

/// Days since 1970.
fn days(year: u16, month: u8, day: u8) -> Result<i32, BadValue> {
    let date = NaiveDate::from_ymd_opt(year.into(), month.into(), day.into()).ok_or(BadValue::ZeroDate)?;
    Ok(Date32Type::from_naive_date(date))
}

/// In microseconds.
fn time_of_day(hour: u8, minute: u8, second: u8, micros: u32) -> i64 {
    ((i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second)) * 1_000_000 + i64::from(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_never_rounded() {
        for (text, expected) in [
            ("-999.99", Some(-99_999)),
            ("0001.5000", Some(150)),
            ("0", Some(0)),
            ("0.001", None),
            ("1000", None),
            ("1e1", None),
        ] {
            assert_eq!(decimal::<i128>(text.as_bytes(), 5, 2), expected, "{text}");
        }
    }

    #[test]
    fn a_value_of_an_altered_column_is_refused() {
        for (data_type, value) in [
            (DataType::Int8, Value::Int(128)),
            (DataType::UInt64, Value::Int(-1)),
            (DataType::Float32, Value::Double(0.1)),
            (DataType::Date32, Value::Date(2026, 1, 1, 12, 0, 0, 0)),
        ] {
            assert_eq!(decode(&data_type, &value, &mut MutableBuffer::new(0)), Err(BadValue::Mismatch), "{data_type}");
        }
    }
}
