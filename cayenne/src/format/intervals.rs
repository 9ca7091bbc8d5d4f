//! Vortex has no interval type, so a file holds an `INTERVAL` column as a struct of three integers.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, StructArray};
use arrow::datatypes::{DataType, Field, Fields, Int32Type, Int64Type, IntervalMonthDayNano};

/// The fields of that struct.
pub(crate) fn fields() -> Fields {
    let parts = [("months", DataType::Int32), ("days", DataType::Int32), ("nanoseconds", DataType::Int64)];
    parts.into_iter().map(|(name, data_type)| Field::new(name, data_type, true)).collect()
}

pub(crate) fn to_structs(intervals: &IntervalMonthDayNanoArray) -> ArrayRef {
    let parts: Vec<ArrayRef> = vec![
        Arc::new(intervals.unary::<_, Int32Type>(|interval| interval.months)),
        Arc::new(intervals.unary::<_, Int32Type>(|interval| interval.days)),
        Arc::new(intervals.unary::<_, Int64Type>(|interval| interval.nanoseconds)),
    ];
    Arc::new(StructArray::new(fields(), parts, intervals.nulls().cloned()))
}

/// `None` for structs of another shape.
pub(crate) fn from_structs(structs: &StructArray) -> Option<ArrayRef> {
    let [months, days, nanoseconds] = structs.columns() else { return None };
    let (months, days) = (months.as_primitive_opt::<Int32Type>()?, days.as_primitive_opt::<Int32Type>()?);
    let nanoseconds = nanoseconds.as_primitive_opt::<Int64Type>()?;
    let interval = |row| IntervalMonthDayNano::new(months.value(row), days.value(row), nanoseconds.value(row));
    Some(Arc::new(IntervalMonthDayNanoArray::new((0..structs.len()).map(interval).collect(), structs.nulls().cloned())))
}
