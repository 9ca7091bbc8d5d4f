//! Reads a column of values that a client sent in PostgreSQL's text or binary form.
use std::{
    borrow::Cow,
    num::{IntErrorKind, ParseIntError},
    str::FromStr,
    sync::Arc,
};

use arrow::{
    array::{
        Array, ArrayRef, AsArray, BinaryArray, BinaryBuilder, BooleanArray, PrimitiveArray, PrimitiveBuilder,
        StringArray, StringViewBuilder,
    },
    compute::cast,
    datatypes::*,
};

use super::{
    Base, Format, PgType, arrays,
    binary::{self, BadValue, Decoded, exactly, take},
};
use crate::{
    runtime::error::{Condition, Error, Result, beyond_nanoseconds},
    values::{
        calendar::{
            infinity,
            instants::{DAY, SECOND, datetime, is_utc, nanoseconds, nearest_steps, tick},
            offsets::{offset_at_local, parse_zone},
            written_intervals,
        },
        convert::{
            convert, decimal_extent, parse_strings, quoted,
            time::{wire_time, wire_timestamp},
        },
        literals,
        text_types::TextType,
    },
};

/// A value as it was sent; `None` is NULL.
pub type Value<'a> = Option<Cow<'a, [u8]>>;

/// How values are read.
#[derive(Debug, Clone, Copy)]
pub struct Decoder<'a> {
    pub pg_type: PgType,
    pub format: Format,
    /// The type of the column that they are for, which rounds them. Without one they keep all their digits.
    pub to: Option<&'a DataType>,
    /// The session's time zone; `None` is UTC.
    pub zone: Option<&'a str>,
}

impl Decoder<'_> {
    /// The values as an array, or the error of one of them.
    pub fn decode(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        let array = match (self.pg_type.element(), self.format) {
            (Some(element), _) => arrays::decode(self, element, values)?,
            (None, _) if self.to.is_some_and(DataType::is_nested) && values.iter().any(Option::is_some) => {
                return Err(Error::unsupported("reading a struct from a PostgreSQL client is not supported"));
            }
            (None, Format::Text) => self.texts(values)?,
            (None, Format::Binary) => self.binaries(values)?,
        };
        let Some(to) = self.to else { return Ok(array) };
        convert(&array, &Field::new("", array.data_type().clone(), true), to)
            .map_err(|bad| Error::out_of_range(bad.message))
    }

    fn texts(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        match self.pg_type.base {
            Base::Int2 => self.integers::<Int16Type>(values),
            Base::Int4 => self.integers::<Int32Type>(values),
            Base::Int8 if self.to == Some(&DataType::UInt64) => self.integers::<UInt64Type>(values),
            Base::Int8 => self.integers::<Int64Type>(values),
            Base::Oid | Base::Xid => self.integers::<UInt32Type>(values),
            Base::Bool | Base::Float4 | Base::Float8 | Base::Numeric => self.parsed(values),
            Base::Bytea => {
                let texts: ArrayRef = Arc::new(all_utf8(values)?);
                literals::read(&texts, &DataType::Binary, false, |_, _| None)
            }
            Base::Date => self.times::<Date32Type>(values, |text| match infinity::parse(text) {
                Some(sign) => Some(sign as i32 * i32::MAX),
                None => wire_timestamp(text, false)?.0.div_euclid(DAY.into()).try_into().ok(),
            }),
            Base::Time => self.times::<Time64MicrosecondType>(values, |text| {
                rounded(wire_time(text)?.into(), 1000).filter(|micros| *micros < binary::DAY)
            }),
            Base::Timestamp | Base::TimestampTz => self.timestamps(values),
            Base::Interval => self.times::<IntervalMonthDayNanoType>(values, written_intervals::parse),
            _ => self.strings(values),
        }
    }

    fn binaries(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        match self.pg_type.base {
            Base::Bool => {
                let read = |value: &Value<'_>| {
                    value.as_deref().map(|bytes| exactly::<1>(bytes).map(|byte| byte != [0])).transpose()
                };
                Ok(Arc::new(
                    values.iter().map(read).collect::<Decoded<BooleanArray>>().map_err(|cause| self.refused(cause))?,
                ))
            }
            Base::Int2 => self.fixed::<Int16Type>(values, |bytes| exactly(bytes).map(i16::from_be_bytes)),
            Base::Int4 => self.fixed::<Int32Type>(values, |bytes| exactly(bytes).map(i32::from_be_bytes)),
            Base::Int8 => self.fixed::<Int64Type>(values, |bytes| exactly(bytes).map(i64::from_be_bytes)),
            Base::Float4 => self.fixed::<Float32Type>(values, |bytes| exactly(bytes).map(f32::from_be_bytes)),
            Base::Float8 => self.fixed::<Float64Type>(values, |bytes| exactly(bytes).map(f64::from_be_bytes)),
            Base::Numeric => self.binary_decimals(values),
            Base::Bytea => Ok(Arc::new(gathered(values)?)),
            Base::Date => self.fixed::<Date32Type>(values, |bytes| match i32::from_be_bytes(exactly(bytes)?) {
                end @ (i32::MIN | i32::MAX) => Ok(end.signum() * i32::MAX),
                _ => binary::date(bytes),
            }),
            Base::Time => self.fixed::<Time64MicrosecondType>(values, binary::time),
            Base::Timestamp | Base::TimestampTz => self.timestamps(values),
            Base::Interval => self.fixed::<IntervalMonthDayNanoType>(values, binary_interval),
            _ if self.pg_type.data_type() == Some(DataType::UInt32) => {
                self.fixed::<UInt32Type>(values, |bytes| exactly(bytes).map(u32::from_be_bytes))
            }
            _ => self.strings(values),
        }
    }

    fn strings(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        if !matches!(self.pg_type.base, Base::Uuid | Base::Json | Base::Jsonb) {
            return Ok(Arc::new(all_utf8(values)?));
        }
        let mut strings = StringViewBuilder::with_capacity(values.len());
        for value in values {
            strings.append_option(value.as_deref().map(|bytes| self.uuid_or_json(bytes)).transpose()?);
        }
        if self.to.is_some() { Ok(Arc::new(strings.finish())) } else { Ok(cast(&strings.finish(), &DataType::Utf8)?) }
    }

    fn uuid_or_json(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        match (self.pg_type.base, self.format) {
            (Base::Uuid, Format::Binary) => {
                let mut text = String::with_capacity(36);
                binary::uuid(bytes, &mut text).map_err(|cause| self.refused(cause))?;
                Ok(Cow::Owned(text))
            }
            (Base::Uuid, Format::Text) => TextType::Uuid.parse(utf8(bytes)?),
            (_, format) => {
                // Only `jsonb` has this version byte, but a `JSONB` column of the dialect `ancho` is announced as `json`.
                let text = bytes.strip_prefix(b"\x01").filter(|_| format == Format::Binary).unwrap_or(bytes);
                TextType::Json.parse(utf8(text)?)
            }
        }
    }

    fn integers<T: ArrowPrimitiveType<Native: FromStr<Err = ParseIntError>>>(
        self,
        values: &[Value<'_>],
    ) -> Result<ArrayRef> {
        // A parameter is a single value, for which an array of strings and a builder cost more than parsing.
        if let [Some(only)] = values
            && let Ok(number) = utf8(only)?.trim_ascii().parse::<T::Native>()
        {
            return Ok(Arc::new(PrimitiveArray::<T>::new(vec![number].into(), None)));
        }
        primitives::<T, _>(all_utf8(values)?.iter(), T::DATA_TYPE, |text| {
            text.trim_ascii().parse::<T::Native>().map_err(|cause| match cause.kind() {
                IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => self.out_of_range(&quoted(text)),
                _ => self.invalid(text),
            })
        })
    }

    /// Read as the fields of a file are, but an empty one is not NULL.
    fn parsed(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        let texts = all_utf8(values)?;
        if let Some(blank) = texts.iter().flatten().find(|text| text.trim_ascii().is_empty()) {
            return Err(self.invalid(blank));
        }
        let to = match self.to.cloned().or_else(|| self.pg_type.data_type()) {
            Some(to) => to,
            None => decimal_type(texts.iter().flatten().filter_map(|text| decimal_extent(text.trim_ascii())))?,
        };
        let parsed = parse_strings(texts.iter(), &to).map_err(|bad| {
            let text = texts.iter().nth(bad.row).flatten().unwrap_or_default();
            let is_number = to.is_numeric() && text.trim_ascii().parse::<f64>().is_ok();
            if is_number { Error::out_of_range(bad.message) } else { self.invalid(text) }
        })?;
        if to.is_floating() {
            let floats = cast(&parsed, &DataType::Float64)?;
            let floats = floats.as_primitive::<Float64Type>().values().iter().enumerate();
            let mut zeros = floats.filter(|(_, float)| **float == 0.0).map(|(row, _)| texts.value(row).trim_ascii());
            if let Some(tiny) = zeros.find(|text| decimal_extent(text).is_some_and(|(whole, _)| whole < 0)) {
                return Err(self.out_of_range(&quoted(tiny)));
            }
        }
        Ok(parsed)
    }

    fn times<T: ArrowPrimitiveType>(
        self,
        values: &[Value<'_>],
        read: impl Fn(&str) -> Option<T::Native>,
    ) -> Result<ArrayRef> {
        primitives::<T, _>(all_utf8(values)?.iter(), T::DATA_TYPE, |text| {
            read(text.trim_ascii()).ok_or_else(|| self.invalid(text))
        })
    }

    fn timestamps(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        let has_zone = self.pg_type.base == Base::TimestampTz;
        let zone = self.zone.filter(|_| has_zone && !is_utc(self.zone)).map(parse_zone).transpose()?;
        let (unit, label) = match self.to {
            Some(DataType::Timestamp(unit, label)) => (*unit, label.clone()),
            _ => (TimeUnit::Microsecond, has_zone.then(|| Arc::from("+00:00"))),
        };
        let instant = |text: &str| -> Result<i128> {
            let (local, offset) = wire_timestamp(text.trim_ascii(), has_zone).ok_or_else(|| self.invalid(text))?;
            let offset = match (offset.filter(|_| has_zone), &zone) {
                (Some(offset), _) => offset,
                (None, Some(zone)) => offset_at_local(zone, datetime(local)?),
                (None, None) => 0,
            };
            Ok(local - nanoseconds(offset.into(), SECOND))
        };
        let step = tick(unit);
        let too_far = || if step == 1 { beyond_nanoseconds() } else { self.out_of_range("the value") };
        let infinite = |sign: i64| (step > 1).then_some(sign * i64::MAX).ok_or_else(too_far);
        let ticks = match self.format {
            Format::Text => primitives::<Int64Type, _>(all_utf8(values)?.iter(), DataType::Int64, |text| {
                if let Some(sign) = infinity::parse(text) {
                    return infinite(sign);
                }
                rounded(instant(text)?, step).ok_or_else(too_far)
            })?,
            Format::Binary => primitives::<Int64Type, _>(slices(values), DataType::Int64, |bytes| {
                if let Ok(end @ (i64::MIN | i64::MAX)) = exactly(bytes).map(i64::from_be_bytes) {
                    return infinite(end.signum());
                }
                let micros = binary::timestamp(bytes).map_err(|cause| self.refused(cause))?;
                rounded(nanoseconds(micros, 1000), step).ok_or_else(too_far)
            })?,
        };
        Ok(cast(&ticks, &DataType::Timestamp(unit, label))?)
    }

    fn fixed<T: ArrowPrimitiveType>(
        self,
        values: &[Value<'_>],
        read: impl Fn(&[u8]) -> Decoded<T::Native>,
    ) -> Result<ArrayRef> {
        primitives::<T, _>(slices(values), T::DATA_TYPE, |bytes| read(bytes).map_err(|cause| self.refused(cause)))
    }

    fn binary_decimals(self, values: &[Value<'_>]) -> Result<ArrayRef> {
        // Most values fit their column without rounding.
        if let Some(Ok(exact)) = self.to.map(|to| self.exact_decimals(values, to.clone())) {
            return Ok(exact);
        }
        self.exact_decimals(
            values,
            decimal_type(values.iter().flatten().filter_map(|bytes| binary_extent(bytes).ok()))?,
        )
    }

    fn exact_decimals(self, values: &[Value<'_>], to: DataType) -> Result<ArrayRef> {
        match to {
            DataType::Decimal128(precision, scale) => primitives::<Decimal128Type, _>(slices(values), to, |bytes| {
                binary::numeric::<i128>(bytes, precision, scale).map_err(|cause| self.refused(cause))
            }),
            DataType::Decimal256(precision, scale) => primitives::<Decimal256Type, _>(slices(values), to, |bytes| {
                binary::numeric::<i256>(bytes, precision, scale).map_err(|cause| self.refused(cause))
            }),
            other => Err(Error::internal(format!("{other} is not a decimal"))),
        }
    }

    #[cold]
    fn invalid(self, text: &str) -> Error {
        let has_only_numbers =
            text.contains(['-', ':']) && text.split(['-', ':', ' ', '.']).all(|part| part.parse::<u32>().is_ok());
        let condition = match self.pg_type.category() {
            'D' if has_only_numbers => Condition::DateTimeOverflow,
            'D' | 'T' => Condition::BadDateTime,
            _ => Condition::BadCast,
        };
        Error::invalid(format!("{} is not a valid {}", quoted(text), self.pg_type.sql_name(-1))).with(condition)
    }

    #[cold]
    fn out_of_range(self, what: &str) -> Error {
        Error::out_of_range(format!("{what} is out of range for {}", self.pg_type.sql_name(-1)))
    }

    #[cold]
    pub(super) fn refused(self, cause: BadValue) -> Error {
        match cause {
            BadValue::Unrepresentable(what) => self.out_of_range(what),
            BadValue::Malformed => {
                Error::invalid(format!("the bytes are not the binary form of {}", self.pg_type.sql_name(-1)))
                    .with(Condition::BadBinary)
            }
        }
    }
}

fn primitives<T: ArrowPrimitiveType, V>(
    values: impl ExactSizeIterator<Item = Option<V>>,
    to: DataType,
    read: impl Fn(V) -> Result<T::Native>,
) -> Result<ArrayRef> {
    let mut builder = PrimitiveBuilder::<T>::with_capacity(values.len());
    for value in values {
        match value {
            Some(value) => builder.append_value(read(value)?),
            None => builder.append_null(),
        }
    }
    Ok(Arc::new(builder.finish().with_data_type(to)))
}

fn slices<'a>(values: &'a [Value<'a>]) -> impl ExactSizeIterator<Item = Option<&'a [u8]>> {
    values.iter().map(Option::as_deref)
}

fn gathered(values: &[Value<'_>]) -> Result<BinaryArray> {
    let bytes: usize = values.iter().flatten().map(|value| value.len()).sum();
    if i32::try_from(bytes).is_err() {
        return Err(Error::invalid("the values of one batch exceed the limit of 2 GiB").with(Condition::LimitExceeded));
    }
    let mut builder = BinaryBuilder::with_capacity(values.len(), bytes);
    slices(values).for_each(|value| builder.append_option(value));
    Ok(builder.finish())
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).ok().filter(|_| !bytes.contains(&0)).ok_or_else(bad_encoding)
}

/// Copying short values and checking them at once is faster than checking each.
fn all_utf8(values: &[Value<'_>]) -> Result<StringArray> {
    let texts = StringArray::try_from_binary(gathered(values)?).ok();
    texts.filter(|texts| !texts.value_data().contains(&0)).ok_or_else(bad_encoding)
}

fn bad_encoding() -> Error {
    Error::invalid("the text is not UTF-8, or has a zero byte").with(Condition::BadEncoding)
}

/// Nanoseconds as ticks of `step`. PostgreSQL rounds the fraction to microseconds as a double, and then rounds ties
/// away from the year 2000.
#[inline]
fn rounded(nanos: i128, step: i64) -> Option<i64> {
    // Dividing 128 bits is slow.
    let near = i64::try_from(nanos).ok();
    if step == 1 || near.is_some_and(|near| near % step == 0) {
        return Some(near? / step);
    }
    let (seconds, fraction) = (nanos.div_euclid(SECOND.into()), nanos.rem_euclid(SECOND.into()) as f64 / 1e9);
    let micros = seconds * 1_000_000 + (fraction * 1e6).round_ties_even() as i128;
    nearest_steps(micros * 1000, step).try_into().ok()
}

/// The narrowest type for numbers with so many digits before and after the point.
fn decimal_type(extents: impl Iterator<Item = (i64, i64)>) -> Result<DataType> {
    let (whole, scale) = extents.fold((0_i64, 0_i64), |most, one| (most.0.max(one.0), most.1.max(one.1)));
    match whole.saturating_add(scale).max(1) {
        precision @ ..=38 => Ok(DataType::Decimal128(precision as u8, scale as i8)),
        precision @ 39..=76 => Ok(DataType::Decimal256(precision as u8, scale as i8)),
        _ => Err(Error::out_of_range("a numeric value may have at most 76 digits")),
    }
}

fn binary_extent(mut bytes: &[u8]) -> Decoded<(i64, i64)> {
    let mut word = || take(&mut bytes).map(|word| i64::from(i16::from_be_bytes(word)));
    let (_count, weight, _sign, scale) = (word()?, word()?, word()?, word()?);
    let first = word().unwrap_or(0).checked_ilog10().map_or(0, |log| i64::from(log) + 1);
    Ok((4 * weight + first, scale))
}

fn binary_interval(mut bytes: &[u8]) -> Decoded<IntervalMonthDayNano> {
    let nanos = i64::from_be_bytes(take(&mut bytes)?).checked_mul(1000);
    let (days, months) = (i32::from_be_bytes(take(&mut bytes)?), i32::from_be_bytes(exactly(bytes)?));
    Ok(IntervalMonthDayNano::new(months, days, nanos.ok_or(BadValue::Unrepresentable("a time of over 292 years"))?))
}
