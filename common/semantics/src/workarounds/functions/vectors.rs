//! Functions of lists of numbers.
//!
//! In `cosine_distance` and `array_normalize`, sums of squares overflow or underflow for extreme elements
//! (apache/datafusion#25289), although neither result depends on a vector's length. Rounding also makes the distance of
//! equal vectors negative (#25744).
use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    error::{Condition, Error},
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Float64Array, GenericListArray, OffsetSizeTrait},
    datatypes::{DataType, Float64Type},
};
use datafusion::{
    common::DFSchema,
    error::Result,
    functions_nested::{array_normalize::array_normalize_udf, cosine_distance::cosine_distance_udf},
    logical_expr::{ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF},
};

use super::patched::Patch;

/// Magnitudes whose squares can be added up safely.
const SAFE: std::ops::RangeInclusive<f64> = 1e-100..=1e100;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Direction.on(cosine_distance_udf()), Direction.on(array_normalize_udf())]
}

/// Refuses a list of lists, for which these functions give an internal error. No report is known.
pub(super) fn check_flat(expr: &Expr, schema: &DFSchema) -> Result<()> {
    #[rustfmt::skip]
    const OF_NUMBERS: [&str; 9] = [
        "array_add", "array_avg", "array_normalize", "array_product", "array_scale", "array_subtract", "array_sum",
        "cosine_distance", "inner_product",
    ];
    let Expr::ScalarFunction(call) = expr else { return Ok(()) };
    if !OF_NUMBERS.contains(&call.name()) {
        return Ok(());
    }
    let mut types = call.args.iter().filter_map(|argument| argument.get_type(schema).ok());
    let Some(nested) = types.find(|given| item_of(given).is_some_and(|item| item.data_type().is_nested())) else {
        return Ok(());
    };
    let message = format!("{} takes an array of numbers, not {}", call.name(), type_name(&nested));
    Err(Error::invalid(message).with(Condition::UnknownFunction).into())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Direction;

impl Patch for Direction {
    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        for vectors in &mut args.args {
            let array = vectors.to_array(args.number_rows)?;
            *vectors = ColumnarValue::Array(match array.data_type() {
                DataType::List(_) => rescale(array.as_list::<i32>())?,
                DataType::LargeList(_) => rescale(array.as_list::<i64>())?,
                _ => Arc::clone(&array),
            });
        }
        let rows = args.number_rows;
        let result = builtin.inner().invoke_with_args(args)?.into_array(rows)?;
        let distances = result.as_primitive_opt::<Float64Type>();
        let clamped = distances.map(|distances| distances.unary::<_, Float64Type>(|distance| distance.clamp(0.0, 2.0)));
        Ok(ColumnarValue::Array(clamped.map_or(result, |clamped| Arc::new(clamped) as ArrayRef)))
    }
}

/// Divides each vector whose largest element is outside [`SAFE`] by that element.
fn rescale<O: OffsetSizeTrait>(vectors: &GenericListArray<O>) -> Result<ArrayRef> {
    let (field, offsets, elements, nulls) = vectors.clone().into_parts();
    let Some(elements) = elements.as_primitive_opt::<Float64Type>() else { return Ok(Arc::new(vectors.clone())) };
    let mut scaled: Option<Vec<f64>> = None;
    for bounds in offsets.windows(2) {
        let range = bounds[0].as_usize()..bounds[1].as_usize();
        let largest = elements.values()[range.clone()].iter().fold(0.0, |largest: f64, x| largest.max(x.abs()));
        if largest > 0.0 && largest.is_finite() && !SAFE.contains(&largest) {
            let scaled = scaled.get_or_insert_with(|| elements.values().to_vec());
            scaled[range].iter_mut().for_each(|x| *x /= largest);
        }
    }
    let Some(scaled) = scaled else { return Ok(Arc::new(vectors.clone())) };
    let elements = Arc::new(Float64Array::new(scaled.into(), elements.nulls().cloned()));
    Ok(Arc::new(GenericListArray::try_new(field, offsets, elements, nulls)?))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_cosine_distance_is_negative() {
        still_wrong(&["SELECT cosine_distance([1, 1, 1], [1, 1, 1]) < 0"], &["false"], Rows(&["true"])).await;
    }

    #[tokio::test]
    async fn canary_squares_overflow() {
        still_wrong(&["SELECT array_normalize(['1e200'::DOUBLE])"], &["[1.0]"], Rows(&["[0.0]"])).await;
    }
}
