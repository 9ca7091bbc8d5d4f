//! `infinity` and `-infinity` of dates and timestamps: as in DuckDB, the type's greatest value and its negation.
//!
//! Timestamps in nanoseconds have none, since their greatest value is an instant in 2262.
use std::{fmt::Write, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, StringViewArray, make_array},
    compute::{self, CastOptions},
    datatypes::{DataType, Date32Type, Field, Int64Type, TimeUnit},
    error::ArrowError,
    util::display::{ArrayFormatter, ArrayFormatterFactory, DisplayIndex, FormatOptions, FormatResult},
};

/// The stored integer of `infinity`, if the type has one.
#[inline]
pub fn of(data_type: &DataType) -> Option<i64> {
    match data_type {
        DataType::Date32 => Some(i32::MAX.into()),
        DataType::Timestamp(unit, _) if *unit != TimeUnit::Nanosecond => Some(i64::MAX),
        _ => None,
    }
}

/// Whether the stored integer of a value of this type is one of the two.
#[inline]
pub fn is_infinite(ticks: i64, data_type: &DataType) -> bool {
    of(data_type) == Some(ticks.wrapping_abs())
}

/// 1 for `infinity`, -1 for `-infinity`.
#[inline]
pub fn parse(text: &str) -> Option<i64> {
    let text = text.trim_ascii();
    let (sign, word) = text.strip_prefix('-').map_or((1, text.strip_prefix('+').unwrap_or(text)), |word| (-1, word));
    word.eq_ignore_ascii_case("infinity").then_some(sign)
}

/// The text of the one with this sign.
pub fn text(sign: i64) -> &'static str {
    if sign < 0 { "-infinity" } else { "infinity" }
}

/// The sign of each infinite value, and 0 for the other rows. `None` if there is none.
pub fn signs(values: &dyn Array) -> Option<Vec<i64>> {
    fn each<T: Copy + Into<i64>>(ticks: &[T], end: i64, values: &dyn Array) -> Option<Vec<i64>> {
        let sign = |ticks: T| i64::from(end == Into::<i64>::into(ticks)) - i64::from(-end == Into::<i64>::into(ticks));
        // No early exit, so that it vectorizes.
        (ticks.iter().fold(0_i64, |any, ticks| any | sign(*ticks)) != 0).then_some(())?;
        let signs = ticks.iter().enumerate().map(|(row, ticks)| if values.is_valid(row) { sign(*ticks) } else { 0 });
        Some(signs.collect::<Vec<i64>>()).filter(|signs| signs.iter().any(|sign| *sign != 0))
    }
    let end = of(values.data_type())?;
    match values.as_primitive_opt::<Date32Type>() {
        Some(dates) => each::<i32>(dates.values(), end, values),
        None => each::<i64>(&values.to_data().buffer::<i64>(0)[..values.len()], end, values),
    }
}

/// Whether there is an infinite value at any depth.
pub fn occurs_in(values: &dyn Array) -> bool {
    if values.data_type().is_nested() {
        return values.to_data().child_data().iter().any(|child| occurs_in(&make_array(child.clone())));
    }
    signs(values).is_some()
}

/// The dates, timestamps or strings with 1970-01-01 in place of infinite values, and their [`signs`].
fn split(values: &ArrayRef) -> Result<Option<(ArrayRef, Vec<i64>)>, ArrowError> {
    if values.data_type().is_string() {
        let texts = compute::cast(values, &DataType::Utf8View)?;
        let signs: Vec<i64> = texts.as_string_view().iter().map(|text| text.and_then(parse).unwrap_or(0)).collect();
        if signs.iter().all(|sign| *sign == 0) {
            return Ok(None);
        }
        return Ok(Some((with_texts(values, &signs, |_| "1970-01-01")?, signs)));
    }
    let Some(signs) = signs(values) else { return Ok(None) };
    Ok(Some((with_ticks(values, &signs, 0)?, signs)))
}

fn with_texts(values: &ArrayRef, signs: &[i64], new: fn(i64) -> &'static str) -> Result<ArrayRef, ArrowError> {
    let old = compute::cast(values, &DataType::Utf8View)?;
    let rows = old.as_string_view().iter().zip(signs);
    let rows: StringViewArray =
        rows.map(|(old, sign)| old.map(|old| if *sign == 0 { old } else { new(*sign) })).collect();
    compute::cast(&rows, values.data_type())
}

fn with_ticks(values: &ArrayRef, signs: &[i64], end: i64) -> Result<ArrayRef, ArrowError> {
    let old = compute::cast(values, &DataType::Int64)?;
    let rows = old.as_primitive::<Int64Type>().values().iter().zip(signs);
    let rows = rows.map(|(old, sign)| if *sign == 0 { *old } else { sign * end });
    compute::cast(&Int64Array::new(rows.collect(), old.nulls().cloned()), values.data_type())
}

/// The values with 1970-01-01 in place of infinite ones.
pub fn without(values: &ArrayRef) -> ArrayRef {
    split(values).ok().flatten().map_or_else(|| Arc::clone(values), |(finite, _)| finite)
}

/// A function that knows only finite values, with results that are infinite where `values` are.
///
/// # Errors
/// Those of the function, or the type of its result has no infinity.
pub fn around<E: From<ArrowError>>(
    values: &ArrayRef,
    function: impl FnOnce(&ArrayRef) -> Result<ArrayRef, E>,
) -> Result<ArrayRef, E> {
    let Some((finite, signs)) = split(values)? else { return function(values) };
    let results = function(&finite)?;
    Ok(match of(results.data_type()) {
        Some(end) => with_ticks(&results, &signs, end)?,
        None if results.data_type().is_string() => with_texts(&results, &signs, text)?,
        None => return Err(ArrowError::CastError("only DATE and TIMESTAMP(6) or coarser hold infinity".into()).into()),
    })
}

/// Arrow's strict cast, which keeps infinite values.
///
/// # Errors
/// A value does not fit.
pub fn cast(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    if of(values.data_type()).is_none() && !matches!(to, DataType::Date32 | DataType::Timestamp(..)) {
        return compute::cast_with_options(values, to, &strict);
    }
    around(values, |finite| compute::cast_with_options(finite, to, &strict))
}

/// Arrow's formatter, which also writes infinite values.
///
/// # Errors
/// The type has no text form.
pub fn formatter<'a>(values: &'a dyn Array, options: &FormatOptions<'a>) -> Result<ArrayFormatter<'a>, ArrowError> {
    let finite = ArrayFormatter::try_new(values, &options.clone().with_formatter_factory(Some(&Nested)))?;
    Ok(match signs(values) {
        Some(signs) => ArrayFormatter::new(Box::new(Texts { signs, finite }), options.safe()),
        None => finite,
    })
}

struct Texts<'a> {
    signs: Vec<i64>,
    finite: ArrayFormatter<'a>,
}

impl DisplayIndex for Texts<'_> {
    fn write(&self, row: usize, out: &mut dyn Write) -> FormatResult {
        match self.signs[row] {
            0 => Ok(self.finite.value(row).write(out)?),
            sign => Ok(out.write_str(text(sign))?),
        }
    }
}

#[derive(Debug)]
struct Nested;

impl ArrayFormatterFactory for Nested {
    fn create_array_formatter<'a>(
        &self,
        values: &'a dyn Array,
        options: &FormatOptions<'a>,
        _: Option<&'a Field>,
    ) -> Result<Option<ArrayFormatter<'a>>, ArrowError> {
        formatter(values, options).map(Some)
    }
}
