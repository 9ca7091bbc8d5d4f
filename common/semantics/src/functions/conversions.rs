//! Snowflake's conversions, such as `try_to_date` and `to_varchar`.
//!
//! Without a format they are casts. The functions here prepare the values that Snowflake converts in another way.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity::around,
        instants::{SECOND, datetime, nanoseconds, nanoseconds_of, to_ticks},
        offsets::without_offset,
    },
    convert::type_name,
};
use arrow::{
    array::{Array, ArrayRef, StringViewArray, TimestampMicrosecondArray},
    datatypes::{DataType, TimeUnit},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    date_formats::{read_all, write_all},
    dates::moments,
    foreign_formats::{snowflake_reader, snowflake_writer},
    postgresql::text_form,
    row::{map_rows, map_to_texts},
    scalar::{
        Scalar,
        Takes::{self, Any, Double, Integer, OneOf, Text, TextOrInteger, Time},
        bad_argument, strict_cast,
    },
};
use crate::workarounds::functions::upper_hex;

const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
const MICROSECOND: i64 = 1_000;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const VALUE: Takes = OneOf(&[Text, Time, Integer, Double], "a string, a date, a timestamp or a number");
    let all = [
        Scalar::new("ancho_local_time", &[VALUE], TIMESTAMP, local_time)
            .returning(|given| Ok(if matches!(given, [DataType::Utf8View]) { DataType::Utf8View } else { TIMESTAMP })),
        Scalar::new("ancho_to_timestamp_ntz", &[TextOrInteger, TextOrInteger], TIMESTAMP, by_format_or_scale),
        Scalar::new("ancho_try_to_timestamp", &[Text, Text], TIMESTAMP, |a, _| read_all(a, snowflake_reader, false)),
        Scalar::new("ancho_to_varchar", &[Any, Text], DataType::Utf8View, to_varchar).optional(1).returning(|given| {
            Ok(match given {
                [own] if !has_other_text(own) => own.clone(),
                _ => DataType::Utf8View,
            })
        }),
    ];
    all.map(Scalar::function).into()
}

/// A timestamp without a zone, or for a string the text to cast to one.
fn local_time(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    match arguments[0].data_type() {
        DataType::Utf8View => map_to_texts(arguments, rows, |row| {
            let text = without_offset(row.text(0).trim());
            Ok(Some(respelled(text).unwrap_or_else(|| text.to_owned())))
        }),
        DataType::Int64 => map_rows::<TimestampMicrosecondArray, i64>(arguments, rows, |row| {
            at(nanoseconds(row.integer(0, 0), SECOND))
        }),
        DataType::Float64 => map_rows::<TimestampMicrosecondArray, i64>(arguments, rows, |row| {
            let seconds = row.double(0);
            at(nanoseconds(if seconds.is_nan() { i64::MAX } else { (seconds * 1e6).round() as i64 }, MICROSECOND))
        }),
        _ => around(&arguments[0], |finite: &ArrayRef| -> Result<ArrayRef> {
            let moments = moments(finite)?;
            map_rows::<TimestampMicrosecondArray, i64>(arguments, rows, |row| {
                moments[row.index].map_or(Ok(None), |moment| at(nanoseconds_of(moment.local)))
            })
        }),
    }
}

/// The timestamp so many nanoseconds after 1970, if the calendar has it.
fn at(time: i128) -> Result<Option<i64>> {
    datetime(time)?;
    to_ticks(time, MICROSECOND).map(Some)
}

/// The ISO spelling of an integer that counts from 1970.
fn respelled(text: &str) -> Option<String> {
    /// An integer counts the largest unit in which it is less than 1,000 years.
    const SECONDS_OF_1000_YEARS: i128 = 31_536_000_000;
    let count = text.parse::<i64>().ok()?;
    let mut readings = [SECOND, 1_000_000, MICROSECOND, 1].into_iter().map(|unit| nanoseconds(count, unit));
    let time = readings.find(|time| *time < SECONDS_OF_1000_YEARS * i128::from(SECOND))?;
    datetime(time).ok().map(|time| time.to_string())
}

fn by_format_or_scale(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    if arguments.iter().all(|argument| *argument.data_type() == DataType::Utf8View) {
        return read_all(arguments, snowflake_reader, true);
    }
    let are_integers = arguments.iter().all(|argument| *argument.data_type() == DataType::Int64);
    map_rows::<TimestampMicrosecondArray, i64>(arguments, rows, |row| match are_integers.then(|| row.integer(1, 0)) {
        Some(scale @ 0..=9) => at(nanoseconds(row.integer(0, 0), 10_i64.pow(9 - scale as u32))),
        _ => Err(bad_argument(
            "to_timestamp_ntz takes a string and a format, or an integer and a scale from 0 to 9".to_owned(),
        )),
    })
}

/// Whether Snowflake writes it otherwise than a cast does.
fn has_other_text(data_type: &DataType) -> bool {
    data_type.is_binary() || data_type.is_floating() || matches!(data_type, DataType::Timestamp(..))
}

/// A string, or without a format a value to cast to one.
fn to_varchar(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let values = &arguments[0];
    let write = |arguments: &[ArrayRef]| write_all(arguments, rows, |format, _| snowflake_writer(format));
    match (values.data_type(), arguments.len()) {
        (DataType::Timestamp(_, zone), 1) => {
            let format = if zone.is_some() { "YYYY-MM-DD HH24:MI:SS.FF3 TZHTZM" } else { "YYYY-MM-DD HH24:MI:SS.FF3" };
            let formats: ArrayRef = Arc::new(StringViewArray::from(vec![format; rows]));
            around(values, |finite: &ArrayRef| write(&[Arc::clone(finite), formats]))
        }
        (own, 1) if own.is_floating() => text_form(arguments, rows),
        (own, 1) if own.is_binary() => {
            map_to_texts(&[strict_cast(values, &DataType::Binary)?], rows, |row| Ok(Some(upper_hex(row.bytes(0)))))
        }
        (_, 1) => Ok(Arc::clone(values)),
        (DataType::Date32 | DataType::Date64 | DataType::Timestamp(..), _) => write(arguments),
        (own, _) => map_to_texts(arguments, rows, |_| {
            let name = type_name(own);
            Err(bad_argument(format!("to_varchar takes a format for a date or timestamp, not for {name}; use to_char")))
        }),
    }
}
