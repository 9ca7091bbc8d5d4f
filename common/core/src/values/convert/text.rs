//! Parses text fields into an array.
use std::sync::Arc;

use arrow::{
    array::{
        ArrayRef, BinaryBuilder, BooleanBuilder, PrimitiveBuilder, StringBuilder, StringViewBuilder, new_null_array,
    },
    compute::{
        CastOptions, cast_with_options,
        kernels::{
            cast::cast_single_string_to_boolean_default,
            cast_utils::{Parser, string_to_time_nanoseconds},
        },
    },
    datatypes::*,
};

use super::{
    BadValue, TextRules,
    epoch::EpochUnit,
    lossless::keeps,
    message::{Problem, first_value, quoted, type_name},
    number::{MAX_COMMA_NUMBER, Number, is_comma_number, plain, short_integer, with_point},
    spelling::{format_advice, number_advice},
    time::{Written, local_zone},
    types::decimal_digits,
};
use crate::values::{
    calendar::{
        infinity,
        instants::{DAY, tick},
        written_intervals,
    },
    parameters::{CSV_DATE_FORMAT, CSV_DECIMAL_SEPARATOR, CSV_TIMESTAMP_FORMAT},
};

/// Most bytes of the strings of one array.
const MAX_BYTES: usize = i32::MAX as usize;

/// Text fields (CSV, Hive directory values) as `to`. Except for strings and binaries, spaces around a value are ignored
/// and an empty one is NULL.
///
/// # Errors
/// The first value that `to` cannot hold.
pub fn parse<'a>(
    values: impl ExactSizeIterator<Item = Option<&'a str>>,
    to: &DataType,
    rules: &TextRules,
) -> Result<ArrayRef, BadValue> {
    Column { values, to, rules, has_options: true, doubts_points: false, epochs: None }.parse()
}

/// As [`parse`], for a file whose points may separate thousands, as its semicolons suggest.
///
/// # Errors
/// Also a value such as `1.000` for an integer type, unless the decimal separator is stated.
pub fn parse_doubting_points<'a>(
    values: impl ExactSizeIterator<Item = Option<&'a str>>,
    to: &DataType,
    rules: &TextRules,
) -> Result<ArrayRef, BadValue> {
    Column { values, to, rules, has_options: true, doubts_points: rules.decimal_comma.is_none(), epochs: None }.parse()
}

/// As [`parse`], for a source to which the CSV options do not apply.
pub(crate) fn parse_strings<'a>(
    values: impl ExactSizeIterator<Item = Option<&'a str>>,
    to: &DataType,
) -> Result<ArrayRef, BadValue> {
    Column { values, to, rules: &TextRules::default(), has_options: false, doubts_points: false, epochs: None }.parse()
}

/// As [`parse`], for the messages of a topic. They have no CSV options, a timestamp may be a number, and a decimal
/// type must keep all digits: it may be inferred from a sample.
pub fn parse_message_fields<'a>(
    values: impl ExactSizeIterator<Item = Option<&'a str>>,
    to: &DataType,
    epochs: EpochUnit,
) -> Result<ArrayRef, BadValue> {
    let rules =
        TextRules { decimal_comma: Some(false), lossless: decimal_digits(to).is_some(), ..TextRules::default() };
    Column { values, to, rules: &rules, has_options: false, doubts_points: false, epochs: Some(epochs) }.parse()
}

struct Column<'c, I> {
    values: I,
    to: &'c DataType,
    rules: &'c TextRules,
    /// Whether errors may advise a CSV option.
    has_options: bool,
    /// Whether `1.000` is refused as an integer.
    doubts_points: bool,
    /// Of timestamps, if they may be numbers.
    epochs: Option<EpochUnit>,
}

impl<'a, I: ExactSizeIterator<Item = Option<&'a str>>> Column<'_, I> {
    fn parse(self) -> Result<ArrayRef, BadValue> {
        use DataType::*;
        use TimeUnit::*;
        let (to, rules) = (self.to, self.rules);
        match to {
            Utf8 | LargeUtf8 => encoded(self.strings()?, to),
            Utf8View => self.views(),
            Binary | LargeBinary | BinaryView | FixedSizeBinary(_) => encoded(self.binaries()?, to),
            Dictionary(_, values) => encoded(Column { to: values.as_ref(), ..self }.parse()?, to),
            Boolean => self.booleans(),
            Int8 => self.integers::<Int8Type>(),
            Int16 => self.integers::<Int16Type>(),
            Int32 => self.integers::<Int32Type>(),
            Int64 => self.integers::<Int64Type>(),
            UInt8 => self.integers::<UInt8Type>(),
            UInt16 => self.integers::<UInt16Type>(),
            UInt32 => self.integers::<UInt32Type>(),
            UInt64 => self.integers::<UInt64Type>(),
            Float16 => self.floats::<Float16Type>(|value| value.is_infinite()),
            Float32 => self.floats::<Float32Type>(f32::is_infinite),
            Float64 => self.floats::<Float64Type>(f64::is_infinite),
            Decimal32(precision, scale) => self.decimals::<Decimal32Type>(*precision, *scale),
            Decimal64(precision, scale) => self.decimals::<Decimal64Type>(*precision, *scale),
            Decimal128(precision, scale) => self.decimals::<Decimal128Type>(*precision, *scale),
            Decimal256(precision, scale) => self.decimals::<Decimal256Type>(*precision, *scale),
            Date32 | Date64 => {
                let days = |text: &str| match Written::read_leniently(text, rules) {
                    Ok(written) => written.days(),
                    Err(_) => infinite(text, to).map(|days| days as i32),
                };
                encoded(Column { to: &Date32, ..self }.primitives::<Date32Type>(days)?, to)
            }
            Time32(Second) => self.primitives::<Time32SecondType>(|text| time(text, Second)),
            Time32(Millisecond) => self.primitives::<Time32MillisecondType>(|text| time(text, Millisecond)),
            Time64(Microsecond) => self.primitives::<Time64MicrosecondType>(|text| time(text, Microsecond)),
            Time64(Nanosecond) => self.primitives::<Time64NanosecondType>(|text| time(text, Nanosecond)),
            Timestamp(Second, zone) => self.timestamps::<TimestampSecondType>(zone.as_deref()),
            Timestamp(Millisecond, zone) => self.timestamps::<TimestampMillisecondType>(zone.as_deref()),
            Timestamp(Microsecond, zone) => self.timestamps::<TimestampMicrosecondType>(zone.as_deref()),
            Timestamp(Nanosecond, zone) => self.timestamps::<TimestampNanosecondType>(zone.as_deref()),
            Interval(IntervalUnit::MonthDayNano) => self
                .primitives::<IntervalMonthDayNanoType>(|text| written_intervals::parse(text).ok_or(Problem::Invalid)),
            _ => self.nulls(),
        }
    }

    /// Calls `append` with each value; its error is the message.
    #[inline]
    fn each(self, mut append: impl FnMut(Option<&'a str>) -> Result<(), String>) -> Result<(), BadValue> {
        self.values.enumerate().try_for_each(|(row, value)| append(value).map_err(|message| BadValue { row, message }))
    }

    fn strings(self) -> Result<ArrayRef, BadValue> {
        let mut builder = StringBuilder::with_capacity(self.values.len(), self.values.len() * 8);
        self.each(|value| {
            check_room(builder.values_slice().len() + value.map_or(0, str::len))?;
            builder.append_option(value);
            Ok(())
        })?;
        Ok(Arc::new(builder.finish()))
    }

    fn views(self) -> Result<ArrayRef, BadValue> {
        let mut builder = StringViewBuilder::with_capacity(self.values.len());
        self.each(|value| {
            check_room(value.map_or(0, str::len))?;
            builder.append_option(value);
            Ok(())
        })?;
        Ok(Arc::new(builder.finish()))
    }

    /// Hexadecimal digits, bare as `COPY … TO` writes them or after `\x` as PostgreSQL does.
    fn binaries(self) -> Result<ArrayRef, BadValue> {
        let (mut builder, mut bytes) = (BinaryBuilder::with_capacity(self.values.len(), 0), Vec::<u8>::new());
        self.each(|value| {
            let Some(text) = value.map(str::trim_ascii) else {
                builder.append_null();
                return Ok(());
            };
            let digits = text.strip_prefix("\\x").unwrap_or(text);
            bytes.resize(digits.len() / 2, 0);
            hex::decode_to_slice(digits, &mut bytes)
                .map_err(|_| format!("{} is not a BYTEA: write two hexadecimal digits per byte", quoted(text)))?;
            check_room(builder.values_slice().len() + bytes.len())?;
            builder.append_value(&bytes);
            Ok(())
        })?;
        Ok(Arc::new(builder.finish()))
    }

    fn booleans(self) -> Result<ArrayRef, BadValue> {
        let (mut builder, to) = (BooleanBuilder::with_capacity(self.values.len()), self.to);
        self.each(|value| {
            let parsed = present(value).map(|text| boolean(text).ok_or_else(|| Problem::Invalid.describe(text, to)));
            builder.append_option(parsed.transpose()?);
            Ok(())
        })?;
        Ok(Arc::new(builder.finish()))
    }

    /// A type that has no text form.
    fn nulls(self) -> Result<ArrayRef, BadValue> {
        let (rows, to) = (self.values.len(), self.to);
        self.each(|value| match present(value) {
            None => Ok(()),
            Some(text) => Err(format!("{} is a string, which cannot be stored as {}", quoted(text), type_name(to))),
        })?;
        Ok(new_null_array(to, rows))
    }

    fn primitives<T: ArrowPrimitiveType>(
        self,
        mut read: impl FnMut(&str) -> Result<T::Native, Problem>,
    ) -> Result<ArrayRef, BadValue> {
        let (to, rules, options) = (self.to, self.rules, self.has_options.then_some(self.rules));
        let mut builder = PrimitiveBuilder::<T>::with_capacity(self.values.len());
        self.each(|value| {
            match present(value) {
                None => builder.append_null(),
                Some(text) => {
                    builder.append_value(read(text).map_err(|problem| explain(problem, text, to, options))?);
                    if rules.lossless && !keeps(text, to, rules) {
                        return Err(explain(Problem::Changed, text, to, options));
                    }
                }
            }
            Ok(())
        })?;
        Ok(Arc::new(builder.finish().with_data_type(to.clone())))
    }

    fn numbers<T: ArrowPrimitiveType>(
        self,
        read: impl Fn(&str) -> Result<T::Native, Problem>,
    ) -> Result<ArrayRef, BadValue> {
        let (comma, has_options, mut buffer) = (self.rules.decimal_comma, self.has_options, [0; MAX_COMMA_NUMBER]);
        self.primitives::<T>(|text| {
            match read(if comma == Some(true) { with_point(text, &mut buffer).ok_or(Problem::Invalid)? } else { text })
            {
                Err(Problem::Invalid) if has_options => read(plain(text, comma, &mut buffer).ok_or(Problem::Invalid)?),
                number => number,
            }
        })
    }

    fn integers<T: ArrowPrimitiveType<Native: TryFrom<i128>>>(self) -> Result<ArrayRef, BadValue> {
        let doubts_points = self.doubts_points;
        self.numbers::<T>(|text| integer(text, doubts_points))
    }

    fn floats<T: Parser>(self, is_infinite: impl Fn(T::Native) -> bool) -> Result<ArrayRef, BadValue> {
        self.numbers::<T>(|text| {
            let value = T::parse(text).ok_or(Problem::Invalid)?;
            let overflows = is_infinite(value) && text.bytes().any(|byte| byte.is_ascii_digit());
            if overflows { Err(Problem::OutOfRange) } else { Ok(value) }
        })
    }

    fn decimals<T: DecimalType>(self, precision: u8, scale: i8) -> Result<ArrayRef, BadValue> {
        self.numbers::<T>(|text| Number::scan(text).ok_or(Problem::Invalid)?.decimal::<T>(precision, scale))
    }

    fn timestamps<T: ArrowTimestampType>(self, zone: Option<&str>) -> Result<ArrayRef, BadValue> {
        let (zone, rules) = (local_zone(zone).map_err(|message| BadValue { row: 0, message })?, self.rules);
        let epochs = self.epochs;
        self.primitives::<T>(|text| match epochs.and_then(|unit| unit.ticks(text, T::UNIT)) {
            Some(Ok(ticks)) => Ok(ticks),
            number => match Written::read_leniently(text, rules) {
                Ok(written) => written.ticks(T::UNIT, zone.as_ref()),
                Err(_) => number.unwrap_or_else(|| infinite(text, &T::DATA_TYPE)),
            },
        })
    }
}

#[cold]
fn infinite(text: &str, to: &DataType) -> Result<i64, Problem> {
    Ok(infinity::parse(text).ok_or(Problem::Invalid)? * infinity::of(to).ok_or(Problem::OutOfRange)?)
}

#[inline]
fn present(value: Option<&str>) -> Option<&str> {
    value.map(str::trim_ascii).filter(|text| !text.is_empty())
}

#[inline]
fn integer<N: TryFrom<i128>>(text: &str, doubts_points: bool) -> Result<N, Problem> {
    let value = match short_integer(text) {
        Some(value) => i128::from(value),
        None if doubts_points && is_grouped(text) => return Err(Problem::Grouped),
        None => Number::scan(text).ok_or(Problem::Invalid)?.integer()?,
    };
    N::try_from(value).map_err(|_| Problem::OutOfRange)
}

/// Whether the text has points, all of which may separate thousands.
fn is_grouped(text: &str) -> bool {
    text.contains('.') && is_comma_number(text.strip_prefix('+').unwrap_or(text))
}

fn boolean(text: &str) -> Option<bool> {
    let among = |words: [&str; 5]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if among(["true", "t", "1", "yes", "y"]) {
        Some(true)
    } else if among(["false", "f", "0", "no", "n"]) {
        Some(false)
    } else {
        // Allocates, so it gets only the rare spellings.
        cast_single_string_to_boolean_default(text)
    }
}

fn time<N: TryFrom<i64>>(text: &str, unit: TimeUnit) -> Result<N, Problem> {
    let nanoseconds = string_to_time_nanoseconds(text).map_err(|_| Problem::Invalid)?;
    N::try_from(nanoseconds / tick(unit)).ok().filter(|_| nanoseconds < DAY).ok_or(Problem::OutOfRange)
}

#[inline]
fn check_room(bytes: usize) -> Result<(), String> {
    if bytes <= MAX_BYTES { Ok(()) } else { Err("the values of one batch exceed the limit of 2 GiB".into()) }
}

/// The same values in another of Arrow's layouts.
pub(super) fn encoded(array: ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    if array.data_type() == to {
        return Ok(array);
    }
    cast_with_options(&array, to, &CastOptions { safe: false, ..CastOptions::default() }).map_err(|error| BadValue {
        row: first_value(&array),
        message: format!("the values cannot be stored as {}: {error}", type_name(to)),
    })
}

#[cold]
fn explain(problem: Problem, text: &str, to: &DataType, options: Option<&TextRules>) -> String {
    let message = problem.describe(text, to);
    if let (Problem::Changed, DataType::Timestamp(_, zone)) = (problem, to)
        && let Some(value) = Written::read(text, options.unwrap_or(&TextRules::default()))
        && (if zone.is_some() { value.offset.is_none() } else { value.offset.is_some_and(|offset| offset != 0) })
    {
        return format!("{message}, since a column has times either with or without an offset");
    }
    match options
        .filter(|_| matches!(problem, Problem::Invalid | Problem::Grouped))
        .and_then(|rules| advice(text, to, rules))
    {
        Some(advice) => format!("{message}; {advice}"),
        None => message,
    }
}

/// The option that may make the text a value.
fn advice(text: &str, to: &DataType, rules: &TextRules) -> Option<String> {
    let (option, stated) = match to {
        DataType::Timestamp(..) if text.contains(':') => (CSV_TIMESTAMP_FORMAT, &rules.timestamp_format),
        DataType::Date32 | DataType::Timestamp(..) => (CSV_DATE_FORMAT, &rules.date_format),
        _ if !to.is_numeric() => return None,
        _ if rules.decimal_comma == Some(true) => {
            return text.contains('.').then(|| format!("{CSV_DECIMAL_SEPARATOR} is ','"));
        }
        _ => return number_advice(text.trim_start_matches('+')),
    };
    if let Some(advice) = format_advice(text, rules).filter(|_| stated.is_none() || option.0 == CSV_DATE_FORMAT.0) {
        return Some(advice);
    }
    text.bytes().any(|byte| byte.is_ascii_digit()).then(|| match stated {
        Some(format) => format!("{option} is {}", quoted(format)),
        None => format!("for another format than ISO 8601, set {option} to its strftime format"),
    })
}
