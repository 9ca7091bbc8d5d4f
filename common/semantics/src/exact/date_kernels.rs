//! Dates of timestamps and fields of both by integer arithmetic. A batch with a distant value is left to Arrow.
use std::sync::Arc;

use ancho_core::calendar::instants::is_utc;
use arrow::{
    array::{Array, ArrayRef, AsArray, Date32Array, Int32Array},
    datatypes::{DataType, Date32Type, TimeUnit},
};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};

/// Days before and after 1970 that are computed here, about 23,000 years. Arrow accepts all of them.
const NEAR_DAYS: i64 = 1 << 23;

#[inline]
pub(super) fn is_near(day: i64) -> bool {
    (-NEAR_DAYS..NEAR_DAYS).contains(&day)
}

/// `CAST(timestamps AS DATE)`, for timestamps without a time zone.
pub(super) fn dates(timestamps: &dyn Array) -> Option<ArrayRef> {
    fn days<const PER_DAY: i64>(ticks: &[i64]) -> Option<Vec<i32>> {
        // A distant day must not wrap around to a near one.
        let day = |ticks: &i64| ticks.div_euclid(PER_DAY).clamp(i32::MIN.into(), i32::MAX.into()) as i32;
        if let Some(first) = ticks.first().filter(|_| is_one_day(ticks, PER_DAY) == Some(true)) {
            return all_near(&[day(first)]).then(|| vec![day(first); ticks.len()]);
        }
        Some(ticks.iter().map(day).collect::<Vec<_>>()).filter(|days| all_near(days))
    }
    let DataType::Timestamp(unit, None) = timestamps.data_type() else { return None };
    let data = timestamps.to_data();
    let ticks = &data.buffer::<i64>(0)[..data.len()];
    let days = match unit {
        TimeUnit::Second => days::<86_400>(ticks),
        TimeUnit::Millisecond => days::<86_400_000>(ticks),
        TimeUnit::Microsecond => days::<86_400_000_000>(ticks),
        TimeUnit::Nanosecond => days::<86_400_000_000_000>(ticks),
    };
    Some(Arc::new(Date32Array::new(days?.into(), timestamps.nulls().cloned())))
}

/// True for most batches of a table in order of time. Unlike a division, the test vectorizes.
fn is_one_day(ticks: &[i64], per_day: i64) -> Option<bool> {
    let start = ticks.first()?.div_euclid(per_day).checked_mul(per_day)?;
    let end = start.checked_add(per_day - 1)?;
    let signs = || ticks.iter().fold(0_i64, |signs, &tick| signs | tick.wrapping_sub(start) | end.wrapping_sub(tick));
    Some((start..=end).contains(ticks.last()?) && signs() >= 0)
}

/// The loop has no early exit, so that it vectorises.
fn all_near(days: &[i32]) -> bool {
    days.iter().map(|day| u32::from(!is_near((*day).into()))).fold(0, |any, distant| any | distant) == 0
}

/// The result of a call of `date_part`, if it asks for a usual field of a column of dates, or of timestamps in UTC.
pub(super) fn parts(call: &ScalarFunctionArgs) -> Option<ColumnarValue> {
    let [ColumnarValue::Scalar(field), ColumnarValue::Array(times)] = call.args.as_slice() else { return None };
    let parts = field_of(&field.try_as_str()??.to_ascii_lowercase(), times)?;
    Some(ColumnarValue::Array(Arc::new(Int32Array::new(parts.into(), times.nulls().cloned()))))
}

fn field_of(field: &str, times: &dyn Array) -> Option<Vec<i32>> {
    fn each(mut values: Vec<i32>, part: impl Fn(i32) -> i32) -> Vec<i32> {
        values.iter_mut().for_each(|value| *value = part(*value));
        values
    }
    let days = || match times.as_primitive_opt::<Date32Type>() {
        Some(dates) => all_near(dates.values()).then(|| dates.values().to_vec()),
        None => of_seconds(times, |seconds| (seconds / 86_400) as i32 - NEAR_DAYS as i32),
    };
    let seconds = || of_seconds(times, |seconds| (seconds % 86_400) as i32);
    Some(match field {
        "year" => each(days()?, |day| civil(day).0),
        "quarter" => each(days()?, |day| (civil(day).1 + 2) / 3),
        "month" => each(days()?, |day| civil(day).1),
        "day" => each(days()?, |day| civil(day).2),
        "dow" => each(days()?, |day| (day + 4).rem_euclid(7)),
        "isodow" => each(days()?, |day| (day + 3).rem_euclid(7) + 1),
        "hour" => each(seconds()?, |second| (second as u32 / 3600) as i32),
        "minute" => each(seconds()?, |second| (second as u32 / 60 % 60) as i32),
        "second" => each(seconds()?, |second| (second as u32 % 60) as i32),
        _ => return None,
    })
}

/// A function of each timestamp's seconds since the first near day.
fn of_seconds(timestamps: &dyn Array, part: impl Fn(u64) -> i32) -> Option<Vec<i32>> {
    fn each<const PER_SECOND: i64>(ticks: &[i64], part: impl Fn(u64) -> i32) -> Option<Vec<i32>> {
        const END: u64 = 2 * NEAR_DAYS as u64 * 86_400;
        let mut parts = vec![0; ticks.len()];
        for (out, ticks) in parts.iter_mut().zip(ticks) {
            let seconds = ticks.div_euclid(PER_SECOND).wrapping_add(NEAR_DAYS * 86_400) as u64;
            *out = part((seconds < END).then_some(seconds)?);
        }
        Some(parts)
    }
    let DataType::Timestamp(unit, zone) = timestamps.data_type() else { return None };
    let data = is_utc(zone.as_deref()).then(|| timestamps.to_data())?;
    let ticks = &data.buffer::<i64>(0)[..data.len()];
    match unit {
        TimeUnit::Second => each::<1>(ticks, part),
        TimeUnit::Millisecond => each::<1_000>(ticks, part),
        TimeUnit::Microsecond => each::<1_000_000>(ticks, part),
        TimeUnit::Nanosecond => each::<1_000_000_000>(ticks, part),
    }
}

/// Howard Hinnant's `civil_from_days`. It counts from 1 March of the year -24000, so that nothing is negative.
#[inline]
pub(super) fn civil(day: i32) -> (i32, i32, i32) {
    const ERA_DAYS: u32 = 146_097;
    let day = (day + 719_468 + 60 * ERA_DAYS as i32) as u32;
    let (era, day_of_era) = (day / ERA_DAYS, day % ERA_DAYS);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let year = (era * 400 + year_of_era + u32::from(day_of_year >= 306)) as i32 - 24_000;
    let after_march = (5 * day_of_year + 2) / 153;
    let month = if after_march < 10 { after_march + 3 } else { after_march - 9 };
    (year, month as i32, (day_of_year - (153 * after_march + 2) / 5 + 1) as i32)
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::Int64Array,
        compute::{DatePart, cast, date_part},
        datatypes::Int32Type,
    };

    use super::*;

    #[test]
    fn fields_equal_arrows() {
        let edge = NEAR_DAYS as i32;
        let days = Date32Array::from_iter_values((-edge..edge).step_by(997).chain(-800..12_000).chain([edge - 1]));
        let ticks: Int64Array =
            days.unary(|day| i64::from(day) * 86_400_000 + (i64::from(day) * 7_919_001).rem_euclid(86_400_000));
        let timestamps = cast(&ticks, &DataType::Timestamp(TimeUnit::Millisecond, Some("+00:00".into()))).unwrap();
        for (field, part, times) in [
            ("year", DatePart::Year, &days as &dyn Array),
            ("quarter", DatePart::Quarter, &days),
            ("month", DatePart::Month, &days),
            ("dow", DatePart::DayOfWeekSunday0, &days),
            ("isodow", DatePart::DayOfWeekMonday1, timestamps.as_ref()),
            ("day", DatePart::Day, timestamps.as_ref()),
            ("hour", DatePart::Hour, timestamps.as_ref()),
            ("minute", DatePart::Minute, timestamps.as_ref()),
            ("second", DatePart::Second, timestamps.as_ref()),
        ] {
            let expected = date_part(times, part).unwrap();
            assert!(field_of(field, times).unwrap() == expected.as_primitive::<Int32Type>().values()[..], "{field}");
        }
    }

    #[test]
    fn dates_equal_arrows_and_distant_ones_are_left_to_it() {
        let units = [TimeUnit::Second, TimeUnit::Millisecond, TimeUnit::Microsecond, TimeUnit::Nanosecond];
        for (unit, day) in units.into_iter().zip([86_400, 86_400_000, 86_400_000_000, 86_400_000_000_000_i64]) {
            let ticks = [9, 0, -1, day - 1, day, -day, -day - 1, 20_000 * day].map(Some).into_iter().chain([None]);
            let timestamps =
                cast(&ticks.collect::<Int64Array>(), &DataType::Timestamp(unit, None)).unwrap().slice(1, 8);
            let expected = cast(&timestamps, &DataType::Date32).unwrap();
            for (start, rows) in [(0, 8), (0, 3), (1, 4), (4, 1)] {
                let found = dates(timestamps.slice(start, rows).as_ref()).unwrap();
                assert_eq!(found.to_data(), expected.slice(start, rows).to_data());
            }
        }
        let distant = cast(&Int64Array::from(vec![86_400_i64 << 32]), &DataType::Timestamp(TimeUnit::Second, None));
        assert!(dates(distant.unwrap().as_ref()).is_none());
    }
}
