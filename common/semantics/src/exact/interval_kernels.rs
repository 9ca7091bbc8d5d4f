//! Adds intervals to dates, and to timestamps in UTC, by integer arithmetic. A batch with a distant value is left to Arrow.
use ancho_core::calendar::instants::{DAY, is_utc};
use arrow::{
    array::{Array, ArrayData, ArrayRef, AsArray, make_array},
    buffer::{Buffer, NullBuffer},
    datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit},
};
use datafusion::{common::ScalarValue, logical_expr::ColumnarValue};

use super::date_kernels::{civil, is_near};

/// Whether [`shift`] takes times of this type.
pub(super) fn is_shifted(times: &DataType) -> bool {
    *times == DataType::Date32 || matches!(times, DataType::Timestamp(_, zone) if is_utc(zone.as_deref()))
}

/// `times + sign * intervals` as Arrow computes it, if at least one is an array.
pub(super) fn shift(times: &ColumnarValue, intervals: &ColumnarValue, sign: i64) -> Option<ArrayRef> {
    let (intervals, nulls, rows) = match (times, intervals) {
        (ColumnarValue::Array(times), ColumnarValue::Scalar(ScalarValue::IntervalMonthDayNano(Some(interval)))) => {
            (std::slice::from_ref(interval), None, times.len())
        }
        (_, ColumnarValue::Array(array)) => {
            (&array.as_primitive_opt::<IntervalMonthDayNanoType>()?.values()[..], array.nulls(), array.len())
        }
        _ => return None,
    };
    let times =
        times.to_array(rows).ok().filter(|times| times.len() == rows && is_shifted(times.data_type()))?.to_data();
    let values = if let DataType::Timestamp(unit, _) = times.data_type() {
        let mut ticks = times.buffer::<i64>(0)[..rows].to_vec();
        match unit {
            TimeUnit::Second => add::<86_400>(&mut ticks, intervals, sign)?,
            TimeUnit::Millisecond => add::<86_400_000>(&mut ticks, intervals, sign)?,
            TimeUnit::Microsecond => add::<86_400_000_000>(&mut ticks, intervals, sign)?,
            TimeUnit::Nanosecond => add::<86_400_000_000_000>(&mut ticks, intervals, sign)?,
        }
        Buffer::from_vec(ticks)
    } else {
        let mut days: Vec<i64> = times.buffer::<i32>(0)[..rows].iter().map(|day| i64::from(*day)).collect();
        add::<1>(&mut days, intervals, sign)?;
        Buffer::from_vec(days.iter().map(|day| *day as i32).collect::<Vec<i32>>())
    };
    let shifted = ArrayData::builder(times.data_type().clone()).len(rows).add_buffer(values);
    shifted.nulls(NullBuffer::union(times.nulls(), nulls)).build().ok().map(make_array)
}

/// There is one interval, or one for each row. Every step stays within a few times the near days, which Arrow accepts.
fn add<const PER_DAY: i64>(ticks: &mut [i64], intervals: &[IntervalMonthDayNano], sign: i64) -> Option<()> {
    let rows = if intervals.len() == 1 { ticks.len().max(1) } else { 1 };
    for (ticks, interval) in ticks.chunks_mut(rows).zip(intervals) {
        let (months, days, tick) = (sign * i64::from(interval.months), i64::from(interval.days), DAY / PER_DAY);
        if !is_near(31 * months) || !is_near(days) || interval.nanoseconds % tick != 0 {
            return None;
        }
        let offset = days.checked_mul(PER_DAY)?.checked_add(interval.nanoseconds / tick)?.checked_mul(sign)?;
        // Neighboring rows mostly share their day.
        let (mut last_day, mut of_months) = (i64::MIN, 0_i64);
        for time in ticks {
            let day = Some(time.div_euclid(PER_DAY)).filter(|day| is_near(*day))?;
            if months != 0 && day != last_day {
                (last_day, of_months) = (day, (months_later(day as i32, months as i32) - day).checked_mul(PER_DAY)?);
            }
            *time = time.checked_add(of_months)?.checked_add(offset)?;
        }
    }
    Some(())
}

/// The same day of another month, or its last day.
#[inline]
fn months_later(day: i32, months: i32) -> i64 {
    // Months and days count from March of the year -48000, so that nothing is negative and leap days end a year.
    let start_of = |month: u32| {
        let year = month / 12;
        i64::from(365 * year + year / 4 - year / 100 + year / 400 + (153 * (month % 12) + 2) / 5)
    };
    let (year, month, day_of_month) = civil(day);
    let month = ((year + 48_000) * 12 + month - 3 + months) as u32;
    (start_of(month) + i64::from(day_of_month)).min(start_of(month + 1)) - 1 - start_of((1970 + 48_000) * 12 - 2)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::{
        array::{Int64Array, IntervalMonthDayNanoArray},
        compute::{cast, kernels::numeric},
    };
    use datafusion::physical_expr_common::datum::apply;

    use super::*;

    fn constant(months: i32, days: i32, nanoseconds: i64) -> ColumnarValue {
        ColumnarValue::Scalar(ScalarValue::new_interval_mdn(months, days, nanoseconds))
    }

    #[test]
    fn sums_and_differences_equal_arrows() {
        for (data_type, per_day, edge) in [
            (DataType::Date32, 1, (1_i64 << 23) - 1),
            (DataType::Timestamp(TimeUnit::Second, None), 86_400, (1 << 23) - 1),
            (DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())), 86_400_000_000, 200_000),
            (DataType::Timestamp(TimeUnit::Nanosecond, None), DAY, 40_000),
        ] {
            let days = (-70..70).chain(10_950..11_100).chain([-edge, edge, edge]);
            let ticks: Int64Array = days.map(|day| (day != 5).then_some(day * per_day + per_day / 3)).collect();
            let times = cast(&ticks, &data_type).unwrap().slice(1, ticks.len() - 1);
            let (rows, tick) = (times.len(), DAY / per_day);
            let interval = |n: i32| (n != 9).then(|| IntervalMonthDayNano::new(n % 29 - 9, -n, i64::from(n) * tick));
            let column = (0..rows as i32).map(interval).collect::<IntervalMonthDayNanoArray>();
            let (times, column) = (ColumnarValue::Array(times), ColumnarValue::Array(Arc::new(column)));
            for intervals in [column, constant(1, 0, 0), constant(1200, -1, 0), constant(0, 3, -7 * tick)] {
                let sum = apply(&times, &intervals, numeric::add).unwrap();
                let difference = apply(&times, &intervals, numeric::sub).unwrap();
                for (sign, expected) in [(1, sum), (-1, difference)] {
                    let found = shift(&times, &intervals, sign).unwrap();
                    assert_eq!(found.to_data(), expected.into_array(rows).unwrap().to_data());
                }
            }
            for distant in [constant(i32::MIN, 0, 0), constant(0, i32::MAX, 0), constant(0, 0, i64::MAX)] {
                assert!(shift(&times, &distant, 1).is_none());
            }
        }
    }
}
