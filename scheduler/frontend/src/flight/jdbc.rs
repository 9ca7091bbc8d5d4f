//! Parameter types for the JDBC driver, which converts each value to the declared type without checks.
//!
//! | wanted | what the driver would do | declared instead |
//! |---|---|---|
//! | integers | wrap a large number, and cut a fraction | `Float64` |
//! | `Float16`, `Float32` | make a large number infinite | `Float64` |
//! | dates and times | take a number for one, send a local time for an instant, cut microseconds | `Utf8` |
//! | `FixedSizeBinary`, `FixedSizeList` | cut or pad the value | any length |
//! | lists of what it cannot bind | write NULLs | `Utf8` |
//!
//! It throws if anything but a string is given for `Utf8`. Binding then fits the values to the planner's types, as it
//! does for every client. Older drivers cannot be told from other Java clients, which may still send any type.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    sql_text::significant,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::cast,
    datatypes::{DataType, Field, Float64Type, Schema, SchemaRef},
};

use crate::{
    binding::{announced_parameters, is_operand},
    handle::StatementHandle,
    named,
};

/// From here on, several integers are the same double.
const INEXACT: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// The parameters in types that the driver fills without loss. It binds nothing to `Null`, so untyped ones are strings.
pub(super) fn parameters(wanted: &Schema) -> SchemaRef {
    let announced = announced_parameters(wanted);
    let fields = announced.fields().iter().map(|field| {
        let data_type = lossless(field.data_type()).unwrap_or(DataType::Utf8);
        field.as_ref().clone().with_data_type(data_type)
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// `None` if only a string gives the value.
fn lossless(data_type: &DataType) -> Option<DataType> {
    Some(match data_type {
        number if number.is_integer() || number.is_floating() => DataType::Float64,
        time if time.is_temporal() => return None,
        DataType::FixedSizeBinary(_) => DataType::Binary,
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            DataType::List(Arc::new(item.as_ref().clone().with_data_type(lossless(item.data_type())?)))
        }
        DataType::Decimal256(..) | DataType::Struct(_) | DataType::Map(..) | DataType::Union(..) => return None,
        other => other.clone(),
    })
}

/// The bound rows with integers again for the doubles that stand for some.
pub(super) fn with_integers(given: &RecordBatch, handle: &StatementHandle) -> Result<RecordBatch> {
    let given = named::in_order(given, &handle.wanted)?;
    if given.num_columns() == 0 || given.num_columns() != handle.wanted.fields().len() {
        return Ok(given.into_owned());
    }
    let mut columns = Vec::with_capacity(given.num_columns());
    for ((column, field), wanted) in given.columns().iter().zip(given.schema_ref().fields()).zip(handle.wanted.fields())
    {
        let column = integers(column, wanted, &handle.sql)?;
        columns.push((field.as_ref().clone().with_data_type(column.data_type().clone()), column));
    }
    let (fields, columns): (Vec<Field>, Vec<ArrayRef>) = columns.into_iter().unzip();
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(|error| Error::internal(error.to_string()))
}

fn integers(given: &ArrayRef, wanted: &Field, sql: &str) -> Result<ArrayRef> {
    let (mut values, mut integer) = (given, wanted.data_type());
    while let Some(list) = values.as_list_opt::<i32>()
        && let DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) = integer
    {
        (values, integer) = (list.values(), item.data_type());
    }
    let Some(doubles) = values.as_primitive_opt::<Float64Type>().filter(|_| integer.is_integer()) else {
        return Ok(Arc::clone(given));
    };
    let refusal = |fault: &str, cast: &str| {
        let remedy = format!("write CAST(? AS {cast}) and use setString, or use pgjdbc on the PostgreSQL port");
        Err(Error::invalid(format!("parameter {}: the Flight SQL JDBC driver {fault}; {remedy}", wanted.name())))
    };
    let any = |test: fn(f64) -> bool| doubles.iter().flatten().any(test);
    let is_large = any(|value| value.is_finite() && value.abs() >= INEXACT);
    // A narrower integer compares alike with all such numbers, and holds none.
    if is_large && (is_operand(wanted) || matches!(integer, DataType::Int64 | DataType::UInt64)) {
        return refusal("may have rounded this number, as it does from 2^53 on", "BIGINT");
    }
    if is_operand(wanted) && any(|value| value.fract() == 0.0) && significant(sql).any(|token| token.is("/")) {
        return refusal("sends 2 and 2.0 alike, which a division tells apart", "BIGINT or DOUBLE");
    }
    if is_large || given.data_type().is_nested() || any(|value| value.fract() != 0.0) {
        return Ok(Arc::clone(given));
    }
    cast(given, &DataType::Int64).map_err(|error| Error::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::Float64Array,
        datatypes::{IntervalUnit, TimeUnit},
    };

    use super::*;
    use crate::binding::as_operand;

    #[test]
    fn declared_types_lose_nothing() {
        let list = |element: DataType| DataType::new_list(element, true);
        for (wanted, declared) in [
            (DataType::Timestamp(TimeUnit::Nanosecond, None), DataType::Utf8),
            (list(DataType::Date32), DataType::Utf8),
            (DataType::Interval(IntervalUnit::MonthDayNano), DataType::Utf8),
            (DataType::Int32, DataType::Float64),
            (DataType::Decimal128(9, 2), DataType::Decimal128(9, 2)),
            (DataType::FixedSizeBinary(2), DataType::Binary),
            (DataType::new_fixed_size_list(DataType::Float32, 3, true), list(DataType::Float64)),
            (DataType::Null, DataType::Utf8),
        ] {
            let found = parameters(&Schema::new(vec![Field::new("$1", wanted.clone(), true)]));
            assert_eq!(found.field(0), &Field::new("$1", declared, true), "{wanted}");
        }
    }

    #[test]
    fn a_double_is_an_integer_only_if_that_is_certain() {
        let (int, long) = (Field::new("$1", DataType::Int32, true), Field::new("$1", DataType::Int64, true));
        let operand = as_operand(int.clone(), false);
        for (value, wanted, sql, expected) in [
            (INEXACT - 1.0, &long, "k = $1", Some(DataType::Int64)),
            (-INEXACT, &long, "k = $1", None),
            (INEXACT, &int, "k < $1", Some(DataType::Float64)),
            (2.5, &int, "k = $1", Some(DataType::Float64)),
            (f64::NAN, &long, "k = $1", Some(DataType::Float64)),
            (2.0, &int, "k / 2 = $1", Some(DataType::Int64)),
            (2.0, &operand, "k * $1, '/'", Some(DataType::Int64)),
            (2.0, &operand, "k * $1/4", None),
            (2.5, &operand, "k * $1/4", Some(DataType::Float64)),
        ] {
            let given: ArrayRef = Arc::new(Float64Array::from(vec![Some(value), None]));
            let found = integers(&given, wanted, sql).ok().map(|values| values.data_type().clone());
            assert_eq!(found, expected, "{value} in {sql}");
        }
    }
}
