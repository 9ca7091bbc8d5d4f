//! The timestamps and times of day that a table holds. Storage refuses the others too, but cannot name their row.
use std::{ops::RangeInclusive, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, OffsetSizeTrait},
    datatypes::{DataType, Int64Type, TimeUnit},
};

use super::{
    BadValue,
    message::{quoted, type_name},
    text::encoded,
};
use crate::values::calendar::{
    infinity::is_infinite,
    instants::{DAY, SECOND, tick},
};

/// From -9999-01-02 01:59:59 to the end of the year 99999, since 1970. Cayenne has the same limits.
pub(super) const SECONDS: RangeInclusive<i64> = -377_705_023_201..=3_093_527_980_799;

/// The timestamps that a table holds, in `unit` since 1970.
pub fn timestamp_range(unit: TimeUnit) -> RangeInclusive<i64> {
    if unit == TimeUnit::Nanosecond {
        return i64::MIN + 1..=i64::MAX;
    }
    let per_second = SECOND / tick(unit);
    *SECONDS.start() * per_second..=(*SECONDS.end() + 1) * per_second - 1
}

/// Reports the first value that is out of range, at any depth.
pub(super) fn check(array: &ArrayRef) -> Result<(), BadValue> {
    match array.data_type() {
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            within(array, timestamp_range(TimeUnit::Nanosecond), "ns from 1970")
        }
        DataType::Timestamp(unit, _) => {
            within(array, timestamp_range(*unit), &format!("{unit} from 1970")).map_err(|bad| BadValue {
                row: bad.row,
                message: format!("{}, which holds the years -9999 to 99999", bad.message),
            })
        }
        DataType::Time32(unit) | DataType::Time64(unit) => {
            within(array, 0..=DAY / tick(*unit) - 1, &format!("{unit} from midnight"))
        }
        DataType::Struct(fields) => fields.iter().zip(array.as_struct().columns()).try_for_each(|(field, column)| {
            check(column).map_err(|bad| BadValue {
                row: bad.row,
                message: format!("field {}: {}", quoted(field.name()), bad.message),
            })
        }),
        DataType::List(_) => items::<i32>(array),
        DataType::LargeList(_) => items::<i64>(array),
        DataType::FixedSizeList(_, length) => check(array.as_fixed_size_list().values())
            .map_err(|bad| BadValue { row: bad.row / (*length).max(1) as usize, message: bad.message }),
        _ => Ok(()),
    }
}

fn items<O: OffsetSizeTrait>(array: &ArrayRef) -> Result<(), BadValue> {
    let list = array.as_list::<O>();
    let offsets = list.value_offsets();
    let (start, end) = (offsets[0].as_usize(), offsets[list.len()].as_usize());
    check(&list.values().slice(start, end - start)).map_err(|bad| {
        let after = offsets.partition_point(|offset| offset.as_usize() <= start + bad.row);
        BadValue { row: after.saturating_sub(1), message: bad.message }
    })
}

/// `counted` says what the stored integers count.
fn within(array: &ArrayRef, range: RangeInclusive<i64>, counted: &str) -> Result<(), BadValue> {
    let ticks = encoded(Arc::clone(array), &DataType::Int64)?;
    let ticks = ticks.as_primitive::<Int64Type>();
    let mut values = ticks.values().iter().enumerate();
    match values.find(|(row, value)| {
        !range.contains(*value) && ticks.is_valid(*row) && !is_infinite(**value, array.data_type())
    }) {
        Some((row, value)) => {
            let message = format!("{value} {counted} is out of range for {}", type_name(array.data_type()));
            Err(BadValue { row, message })
        }
        None => Ok(()),
    }
}
