//! The exact `list_sum` of integers and decimals. DataFusion adds them as doubles.
use std::sync::Arc;

use ancho_core::{convert::type_name, error::Error, schema::item_of};
use arrow::{
    array::{Array, ArrayRef, AsArray, PrimitiveArray},
    compute::sum_checked,
    datatypes::{DataType, Decimal128Type, Decimal256Type, DecimalType},
};
use datafusion::{
    common::{Result, plan_err},
    logical_expr::ScalarUDF,
};

use crate::functions::scalar::{Scalar, Takes, strict_cast};

pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new("ancho_exact_list_sum", &[Takes::Any], DataType::Null, sum).returning(total_type).function()
}

fn total_type(types: &[DataType]) -> Result<DataType> {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256, Int64, UInt64};
    match item_of(&types[0]).map(|item| item.data_type()) {
        Some(Decimal256(_, scale)) => Ok(Decimal256(76, *scale)),
        Some(Decimal32(_, scale) | Decimal64(_, scale) | Decimal128(_, scale)) => Ok(Decimal128(38, *scale)),
        Some(UInt64) => Ok(UInt64),
        Some(integer) if integer.is_integer() => Ok(Int64),
        _ => plan_err!("list_sum takes lists of one type of numbers; cast them to {}", type_name(&types[0])),
    }
}

fn sum(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let to = total_type(&[arguments[0].data_type().clone()])?;
    let totals = match to {
        DataType::Decimal256(_, scale) => totals::<Decimal256Type>(&arguments[0], scale)?,
        DataType::Decimal128(_, scale) => totals::<Decimal128Type>(&arguments[0], scale)?,
        _ => totals::<Decimal128Type>(&arguments[0], 0)?,
    };
    strict_cast(&totals, &to).map_err(|_| overflow().into())
}

fn totals<T: DecimalType>(lists: &ArrayRef, scale: i8) -> Result<ArrayRef> {
    let wide = T::TYPE_CONSTRUCTOR(T::MAX_PRECISION, scale);
    let lists = strict_cast(lists, &DataType::new_list(wide.clone(), true))?;
    let lists = lists.as_list::<i32>();
    let (elements, offsets) = (lists.values().as_primitive::<T>(), lists.value_offsets());
    let total = |row: usize| match lists.is_valid(row) {
        true => sum_checked(&elements.slice(offsets[row] as usize, lists.value_length(row) as usize)),
        false => Ok(None),
    };
    let totals: PrimitiveArray<T> = (0..lists.len()).map(total).collect::<Result<_, _>>().map_err(|_| overflow())?;
    let totals = totals.with_data_type(wide);
    totals.validate_decimal_precision(T::MAX_PRECISION).map_err(|_| overflow())?;
    Ok(Arc::new(totals))
}

fn overflow() -> Error {
    Error::out_of_range("the result of list_sum is out of range for its type; cast the list to DOUBLE[]")
}
