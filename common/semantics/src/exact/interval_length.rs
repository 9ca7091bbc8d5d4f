//! How long an interval is, to compare it with others.
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, plan_err},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF},
};

use crate::{dialect::time::interval_choices::lengths, udf::Udf};

/// The function: the nanoseconds of an interval or a duration, with 30 days for a month and 24 hours for a day.
#[must_use]
pub fn interval_length() -> Arc<ScalarUDF> {
    Udf::of_any("ancho_interval_length", 1, return_type, invoke).function()
}

fn return_type(args: &[DataType]) -> Result<DataType> {
    match args {
        // The widest length has 25 digits.
        [DataType::Interval(_) | DataType::Duration(_)] => Ok(DataType::Decimal128(26, 0)),
        other => plan_err!("ancho_interval_length takes one interval, not {other:?}"),
    }
}

fn invoke(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let [interval] = args.args.as_slice() else { return plan_err!("ancho_interval_length takes one interval") };
    let intervals = interval.to_array(args.number_rows)?;
    Ok(ColumnarValue::Array(lengths(&intervals)?))
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{
            ArrayRef, AsArray, DurationSecondArray, IntervalDayTimeArray, IntervalMonthDayNanoArray,
            IntervalYearMonthArray,
        },
        datatypes::{Decimal128Type, IntervalDayTime, IntervalMonthDayNano},
    };

    use super::*;
    use crate::dialect::time::interval_choices::{DAY, MONTH};

    #[test]
    fn intervals_of_all_kinds_have_a_length() {
        let values = |intervals: ArrayRef| -> Vec<Option<i128>> {
            lengths(&intervals).unwrap().as_primitive::<Decimal128Type>().iter().collect()
        };
        let intervals = IntervalMonthDayNanoArray::from(vec![
            Some(IntervalMonthDayNano::new(1, -30, 5)),
            None,
            Some(IntervalMonthDayNano::new(0, 1, -24 * 3_600_000_000_000)),
            Some(IntervalMonthDayNano::new(i32::MIN, i32::MIN, i64::MIN)),
        ]);
        let least = i128::from(i32::MIN) * (MONTH + DAY) + i128::from(i64::MIN);
        assert_eq!(values(Arc::new(intervals)), [Some(5), None, Some(0), Some(least)]);
        assert_eq!(values(Arc::new(IntervalYearMonthArray::from(vec![12]))), [Some(360 * DAY)]);
        let day = IntervalDayTime::new(1, 1);
        assert_eq!(values(Arc::new(IntervalDayTimeArray::from(vec![day]))), [Some(DAY + 1_000_000)]);
        assert_eq!(values(Arc::new(DurationSecondArray::from(vec![86_400]))), [Some(DAY)]);
    }
}
