//! How long an interval is, to compare it with others.
use std::sync::Arc;

use ancho_core::{calendar::instants::on_arrays, schema::item_of, storable::INTERVAL};
use arrow::{
    array::{Array, ArrayRef, AsArray, make_array},
    compute::cast,
    datatypes::{DataType, Decimal256Type, FieldRef, IntervalMonthDayNano, IntervalMonthDayNanoType, i256},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use crate::{
    dialect::time::{
        interval_choices::{DAY, MONTH, length, lengths},
        intervals::to_intervals,
    },
    udf::Udf,
};

const SORTABLE: DataType = DataType::Decimal256(76, 0);

/// The function: the nanoseconds of an interval or a duration, with 30 days for a month and 24 hours for a day.
/// In a list or a struct, they replace each of these.
#[must_use]
pub fn interval_length() -> Arc<ScalarUDF> {
    // The widest length has 25 digits.
    Leaves { are: is_span, become_type: DataType::Decimal128(26, 0), convert: lengths }
        .function("ancho_interval_length")
}

/// The function that makes intervals numbers in the order of their lengths, for functions that sort and return them.
#[must_use]
pub fn sortable() -> Arc<ScalarUDF> {
    Leaves { are: is_span, become_type: SORTABLE, convert: encode }.function("ancho_sortable_interval")
}

/// The inverse of [`sortable`].
#[must_use]
pub fn from_sortable() -> Arc<ScalarUDF> {
    Leaves { are: |own| *own == SORTABLE, become_type: INTERVAL, convert: decode }.function("ancho_sorted_interval")
}

/// The name of [`by_fields`].
pub const BY_FIELDS: &str = "ancho_by_fields";

/// Returns its argument. It marks intervals that go by months, then days, as they do in SQL that 0.3.0 stored.
#[must_use]
pub fn by_fields() -> Arc<ScalarUDF> {
    let same = Udf::of_any(BY_FIELDS, 1, |types| Ok(types[0].clone()), |mut call| Ok(call.args.swap_remove(0)));
    same.adding_no_nulls().named_as_argument().function()
}

/// Whether values of a type are intervals, or contain some.
#[must_use]
pub fn has_intervals(data_type: &DataType) -> bool {
    match data_type {
        DataType::Interval(_) => true,
        DataType::Struct(fields) => fields.iter().any(|field| has_intervals(field.data_type())),
        other => item_of(other).is_some_and(|item| has_intervals(item.data_type())),
    }
}

fn is_span(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

/// The length, then the months and the days in the low 64 bits.
fn encode(intervals: &ArrayRef) -> Result<ArrayRef> {
    let numbers = to_intervals(intervals)?.unary::<_, Decimal256Type>(|interval| {
        let parts = (u128::from(interval.months as u32) << 32) | u128::from(interval.days as u32);
        i256::from_parts(((length(interval) as u128) << 64) | parts, length(interval) >> 64)
    });
    Ok(Arc::new(numbers.with_data_type(SORTABLE)))
}

fn decode(numbers: &ArrayRef) -> Result<ArrayRef> {
    Ok(Arc::new(numbers.as_primitive::<Decimal256Type>().unary::<_, IntervalMonthDayNanoType>(|number| {
        let (low, high) = number.to_parts();
        let (length, months, days) = ((high << 64) | (low >> 64) as i128, (low >> 32) as i32, low as i32);
        let whole_days = i128::from(months) * MONTH + i128::from(days) * DAY;
        IntervalMonthDayNano::new(months, days, length.wrapping_sub(whole_days) as i64)
    })))
}

/// A conversion of the values of some types, at any depth of lists and structs.
#[derive(Clone)]
struct Leaves {
    are: fn(&DataType) -> bool,
    become_type: DataType,
    convert: fn(&ArrayRef) -> Result<ArrayRef>,
}

impl Leaves {
    fn function(self, name: &'static str) -> Arc<ScalarUDF> {
        let types = self.clone();
        let returns = move |given: &[DataType]| Ok(types.of_type(&given[0]));
        Udf::of_any(name, 1, returns, move |call| on_arrays(&call.args, |given| self.of_array(&given[0]))).function()
    }

    fn of_type(&self, own: &DataType) -> DataType {
        let inner = |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(self.of_type(field.data_type())));
        match own {
            _ if (self.are)(own) => self.become_type.clone(),
            DataType::List(item) => DataType::List(inner(item)),
            DataType::LargeList(item) => DataType::LargeList(inner(item)),
            DataType::FixedSizeList(item, size) => DataType::FixedSizeList(inner(item), *size),
            DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
            DataType::Dictionary(_, values) if self.of_type(values) != **values => self.of_type(values),
            other => other.clone(),
        }
    }

    fn of_array(&self, values: &ArrayRef) -> Result<ArrayRef> {
        if (self.are)(values.data_type()) {
            return (self.convert)(values);
        }
        let to = self.of_type(values.data_type());
        if to == *values.data_type() {
            return Ok(Arc::clone(values));
        }
        if let DataType::Dictionary(_, own) = values.data_type() {
            return self.of_array(&cast(values, own)?);
        }
        let data = values.to_data();
        let children = data.child_data().iter().map(|child| Ok(self.of_array(&make_array(child.clone()))?.to_data()));
        let children = children.collect::<Result<_>>()?;
        Ok(make_array(data.into_builder().data_type(to).child_data(children).build()?))
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{DurationSecondArray, IntervalDayTimeArray, IntervalMonthDayNanoArray, IntervalYearMonthArray},
        datatypes::{Decimal128Type, IntervalDayTime},
    };

    use super::*;

    #[test]
    fn sortable_intervals_go_by_length_and_come_back_whole() {
        let ascending: ArrayRef = Arc::new(IntervalMonthDayNanoArray::from(vec![
            IntervalMonthDayNano::MIN,
            IntervalMonthDayNano::new(1, -31, 0),
            IntervalMonthDayNano::new(0, 0, -1),
            IntervalMonthDayNano::new(0, 1, 0),
            IntervalMonthDayNano::new(-1, 31, 1),
            IntervalMonthDayNano::MAX,
        ]));
        let numbers = encode(&ascending).unwrap();
        assert!(numbers.as_primitive::<Decimal256Type>().values().is_sorted());
        assert_eq!(&decode(&numbers).unwrap(), &ascending);
    }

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
