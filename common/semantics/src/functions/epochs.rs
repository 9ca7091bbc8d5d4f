//! `epoch_ms`, `epoch_us` and `epoch_ns`, with DuckDB's meanings.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity::is_infinite,
        instants::{DAY, nanoseconds, ticks},
    },
    error::Error,
};
use arrow::{
    array::{Array, ArrayRef, Int64Array, TimestampMicrosecondArray},
    datatypes::{DataType, TimeUnit},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    row::map_rows,
    scalar::{
        Scalar,
        Takes::{self, Integer, Interval, OneOf, Time},
    },
};
use crate::dialect::time::intervals::to_intervals;

const MICROSECOND: i64 = 1_000;
const MILLISECOND: i64 = 1_000_000;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const TIME: &[Takes] = &[OneOf(&[Time, Interval], "a date, a timestamp or an interval")];
    const EITHER: &[Takes] = &[OneOf(&[Time, Interval, Integer], "a date, a timestamp, an interval or an integer")];
    let all = [
        Scalar::new("epoch_ms", EITHER, DataType::Int64, |a, n| match a[0].data_type() {
            DataType::Int64 => of_milliseconds(a, n),
            _ => count(a, n, MILLISECOND),
        })
        .returning(|given| {
            Ok(match given {
                [DataType::Int64] => DataType::Timestamp(TimeUnit::Microsecond, None),
                _ => DataType::Int64,
            })
        }),
        Scalar::new("epoch_us", TIME, DataType::Int64, |a, n| count(a, n, MICROSECOND)),
        Scalar::new("epoch_ns", TIME, DataType::Int64, |a, n| count(a, n, 1)),
    ];
    all.map(Scalar::function).into()
}

fn of_milliseconds(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    map_rows::<TimestampMicrosecondArray, i64>(arguments, rows, |row| {
        let time = row.integer(0, 0).checked_mul(MILLISECOND / MICROSECOND);
        Ok(Some(time.ok_or_else(|| Error::out_of_range("timestamp out of range"))?))
    })
}

/// The units since 1970, or in an interval. An infinite time has none.
fn count(arguments: &[ArrayRef], rows: usize, unit: i64) -> Result<ArrayRef> {
    let (data_type, unit) = (arguments[0].data_type(), i128::from(unit));
    let fitted = |units: i128| -> Result<Option<i64>> {
        Ok(Some(i64::try_from(units).map_err(|_| Error::out_of_range("the epoch is out of range for BIGINT"))?))
    };
    if matches!(data_type, DataType::Interval(_) | DataType::Duration(_)) {
        let intervals = to_intervals(&arguments[0])?;
        return map_rows::<Int64Array, i64>(arguments, rows, |row| {
            let interval = intervals.value(row.index);
            let days = i64::from(interval.months) * 30 + i64::from(interval.days);
            fitted(nanoseconds(days, DAY) / unit + i128::from(interval.nanoseconds) / unit)
        });
    }
    let (times, resolution) = ticks(&arguments[0])?;
    map_rows::<Int64Array, i64>(arguments, rows, |row| {
        if is_infinite(times.value(row.index), data_type) {
            return Ok(None);
        }
        let time = nanoseconds(times.value(row.index), resolution);
        // Only milliseconds are rounded.
        let half = if unit == i128::from(MILLISECOND) { time.signum() * unit / 2 } else { 0 };
        fitted((time + half) / unit)
    })
}
