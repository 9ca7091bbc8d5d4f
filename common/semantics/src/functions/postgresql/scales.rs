//! `scale`, `min_scale`, `trim_scale` and `div` of exact numbers.
use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    dialect::{NUMERIC, NUMERIC_SCALE},
    error::Error,
};
use arrow::{
    array::{Array, ArrayRef, Int32Array},
    datatypes::DataType,
};
use datafusion::{
    common::{Result, plan_err},
    logical_expr::ScalarUDF,
};

use super::numeric::{Number, each, numbers, whole_quotient};
use crate::functions::scalar::{Scalar, Takes::Any, strict_cast};

const WHOLE: DataType = DataType::Decimal128(38, 0);

pub(super) fn functions() -> [Arc<ScalarUDF>; 4] {
    [
        Scalar::new("scale", &[Any], DataType::Int32, |all, _| scale(&all[0])),
        Scalar::new("min_scale", &[Any], DataType::Int32, |all, _| scales(&all[0], |own| own.trimmed(0).scale))
            .returning(|given| of_exact("min_scale", given, DataType::Int32)),
        Scalar::new("trim_scale", &[Any], NUMERIC, |all, _| each(all, NUMERIC, trimmed))
            .returning(|given| of_exact("trim_scale", given, NUMERIC)),
        Scalar::new("div", &[Any, Any], WHOLE, |all, _| strict_cast(&each(all, NUMERIC, whole_quotient)?, &WHOLE))
            .returning(|given| of_exact("div", given, WHOLE)),
    ]
    .map(Scalar::function)
}

fn of_exact(name: &str, given: &[DataType], result: DataType) -> Result<DataType> {
    match given.iter().find(|own| !(own.is_integer() || own.is_decimal() || own.is_string())) {
        Some(other) => plan_err!("{name} takes integers and decimals, not {}", type_name(other)),
        None => Ok(result),
    }
}

fn scales(values: &ArrayRef, scale: fn(Number) -> i32) -> Result<ArrayRef> {
    Ok(Arc::new(numbers(values)?.into_iter().map(|number| number.map(scale)).collect::<Int32Array>()))
}

/// A `NUMERIC` without a precision does not keep the scale that a value was given with.
fn scale(values: &ArrayRef) -> Result<ArrayRef> {
    let is_known = match values.data_type() {
        DataType::Decimal256(_, NUMERIC_SCALE..) => false,
        other => other.is_integer() || other.is_decimal(),
    };
    if !is_known && values.null_count() < values.len() {
        let message = "scale of a value whose type has no fixed scale is not supported; use min_scale";
        return Err(Error::unsupported(message).into());
    }
    scales(values, |own| own.scale)
}

fn trimmed([value]: [Number; 1]) -> Result<Number> {
    if value.trimmed(0).scale > i32::from(NUMERIC_SCALE) {
        let message = format!("trim_scale of a number with over {NUMERIC_SCALE} decimal places is not supported");
        return Err(Error::unsupported(message).into());
    }
    Ok(value)
}
