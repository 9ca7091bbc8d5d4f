//! Dates of timestamps and years of dates by integer arithmetic. A batch with a distant value is left to Arrow.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, Date32Array, Int32Array},
    datatypes::{DataType, Date32Type, TimeUnit},
};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};

/// Days before and after 1970 that are computed here, about 23,000 years. Arrow accepts all of them.
const NEAR_DAYS: i64 = 1 << 23;

fn is_near(day: i64) -> bool {
    (-NEAR_DAYS..NEAR_DAYS).contains(&day)
}

/// `CAST(timestamps AS DATE)`, for timestamps without a time zone.
pub(super) fn dates(timestamps: &dyn Array) -> Option<ArrayRef> {
    fn days<const PER_DAY: i64>(ticks: &[i64]) -> Option<Vec<i32>> {
        // A distant day must not wrap around to a near one.
        let day = |ticks: &i64| ticks.div_euclid(PER_DAY).clamp(i32::MIN.into(), i32::MAX.into()) as i32;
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

/// The loop has no early exit, so that it vectorises.
fn all_near(days: &[i32]) -> bool {
    days.iter().map(|day| u32::from(!is_near((*day).into()))).fold(0, |any, distant| any | distant) == 0
}

/// The result of a call of `date_part`, if it asks for the years of a column of dates.
pub(super) fn years(call: &ScalarFunctionArgs) -> Option<ColumnarValue> {
    let [ColumnarValue::Scalar(field), ColumnarValue::Array(dates)] = call.args.as_slice() else { return None };
    let dates = dates.as_primitive_opt::<Date32Type>()?;
    if !field.try_as_str()??.eq_ignore_ascii_case("year") || !all_near(dates.values()) {
        return None;
    }
    let years: Int32Array = dates.unary(year);
    Some(ColumnarValue::Array(Arc::new(years)))
}

/// Howard Hinnant's `civil_from_days`. It counts from 1 March of the year -24000, so that nothing is negative.
fn year(day: i32) -> i32 {
    const ERA_DAYS: u32 = 146_097;
    let day = (day + 719_468 + 60 * ERA_DAYS as i32) as u32;
    let (era, day_of_era) = (day / ERA_DAYS, day % ERA_DAYS);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    (era * 400 + year_of_era + u32::from(day_of_year >= 306)) as i32 - 24_000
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
    fn years_equal_arrows() {
        let edge = NEAR_DAYS as i32;
        let days = Date32Array::from_iter_values((-edge..edge).step_by(997).chain(-800..12_000).chain([edge - 1]));
        let years: Int32Array = days.unary(year);
        assert_eq!(&years, date_part(&days, DatePart::Year).unwrap().as_primitive::<Int32Type>());
    }

    #[test]
    fn dates_equal_arrows_and_distant_ones_are_left_to_it() {
        let units = [TimeUnit::Second, TimeUnit::Millisecond, TimeUnit::Microsecond, TimeUnit::Nanosecond];
        for (unit, day) in units.into_iter().zip([86_400, 86_400_000, 86_400_000_000, 86_400_000_000_000_i64]) {
            let ticks = [9, 0, -1, day - 1, day, -day, -day - 1, 20_000 * day].map(Some).into_iter().chain([None]);
            let timestamps =
                cast(&ticks.collect::<Int64Array>(), &DataType::Timestamp(unit, None)).unwrap().slice(1, 8);
            let expected = cast(&timestamps, &DataType::Date32).unwrap();
            assert_eq!(dates(timestamps.as_ref()).unwrap().to_data(), expected.to_data());
        }
        let distant = cast(&Int64Array::from(vec![86_400_i64 << 32]), &DataType::Timestamp(TimeUnit::Second, None));
        assert!(dates(distant.unwrap().as_ref()).is_none());
    }
}
