//! Casts and operators that keep `infinity`, or fail. Arrow's take it for a number.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity,
        instants::{SECOND, nanoseconds, nearest_steps, on_arrays, resolution, ticks},
    },
    error::beyond_nanoseconds,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray},
    compute::{cast, kernels::numeric, nullif},
    datatypes::{DataType, Field, TimeUnit},
};
use datafusion::{
    common::{Result, ScalarValue, utils::take_function_args},
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, Signature, Volatility, lit},
};

use crate::udf::Udf;

/// What is done with the first argument. The second is an interval, or else a NULL of the result's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operation {
    Add,
    Subtract,
    Cast,
    TryCast,
    /// To a coarser unit. As in PostgreSQL, a tie is rounded away from the year 2000.
    Round,
    /// Returns a finite value, and fails for an infinite one.
    Finite,
}

impl Operation {
    fn name(self) -> &'static str {
        match self {
            Self::Add => "ancho_add_to_time",
            Self::Subtract => "ancho_subtract_from_time",
            Self::Cast => "ancho_cast_time",
            Self::TryCast => "ancho_try_cast_time",
            Self::Round => "ancho_round_time",
            Self::Finite => "ancho_finite_time",
        }
    }

    fn shifts(self) -> bool {
        matches!(self, Self::Add | Self::Subtract)
    }

    pub(super) fn function(self) -> Arc<ScalarUDF> {
        let signature = Signature::variadic_any(Volatility::Immutable);
        let adds_nulls = move |other: &Field| self == Self::TryCast || (self.shifts() && other.is_nullable());
        Udf::new(self.name(), signature, move |types| return_type(self, types), move |call| invoke(self, call))
            .nullable_if(move |fields| fields[0].is_nullable() || adds_nulls(fields[1].as_ref()))
            .function()
    }

    /// The call with a result of this type.
    #[must_use]
    pub fn call(self, value: Expr, to: &DataType) -> Expr {
        // NULLs that differ only in their zone are equal, so without the type's name such calls would be merged.
        self.function().call(vec![
            value,
            lit(ScalarValue::try_from(to).unwrap_or(ScalarValue::Null)),
            lit(to.to_string()),
        ])
    }
}

pub(super) fn functions() -> [Arc<ScalarUDF>; 6] {
    use Operation::{Add, Cast, Finite, Round, Subtract, TryCast};
    [Add, Subtract, Cast, TryCast, Round, Finite].map(Operation::function)
}

fn return_type(operation: Operation, arguments: &[DataType]) -> Result<DataType> {
    let [value, other] = take_function_args(operation.name(), arguments.iter().take(2))?;
    Ok(if operation.shifts() { value.clone() } else { other.clone() })
}

fn invoke(operation: Operation, arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let to = arguments.return_type();
    on_arrays(arguments.args.get(..2).unwrap_or_default(), |arrays| {
        let [values, other] = take_function_args(operation.name(), arrays)?;
        match operation {
            Operation::Add => Ok(infinity::around(values, |finite| numeric::add(finite, other))?),
            Operation::Subtract => Ok(infinity::around(values, |finite| numeric::sub(finite, other))?),
            Operation::Cast => strict(values, to),
            Operation::TryCast => lenient(values, to),
            Operation::Round => infinity::around(values, |finite| rounded(finite, to)),
            Operation::Finite => Ok(infinity::refuse(values).map(|()| Arc::clone(values))?),
        }
    })
}

fn holds_infinity(data_type: &DataType) -> bool {
    data_type.is_string() || infinity::of(data_type).is_some()
}

fn strict(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if let (Some(list), DataType::List(item), true) = (values.as_list_opt::<i32>(), to, infinity::occurs_in(values)) {
        let items = strict(list.values(), item.data_type())?;
        return Ok(Arc::new(ListArray::try_new(
            Arc::clone(item),
            list.offsets().clone(),
            items,
            list.nulls().cloned(),
        )?));
    }
    if matches!(values.data_type(), DataType::List(_)) && to.is_string() && infinity::occurs_in(values) {
        return strict(&strict(values, &DataType::new_list(DataType::Utf8, true))?, to);
    }
    let is_nanoseconds = matches!(to, DataType::Timestamp(TimeUnit::Nanosecond, _));
    if values.data_type().is_nested() || !(holds_infinity(to) || is_nanoseconds) {
        infinity::refuse(values)?;
    }
    infinity::around(values, |finite| {
        if is_nanoseconds && !Arc::ptr_eq(finite, values) {
            return Err(beyond_nanoseconds().into());
        }
        ColumnarValue::Array(Arc::clone(finite)).cast_to(to, None)?.into_array(values.len())
    })
}

fn lenient(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    Ok(match infinity::signs(values).filter(|_| !holds_infinity(to)) {
        Some(signs) => {
            let infinite: BooleanArray = signs.iter().map(|sign| Some(*sign != 0)).collect();
            nullif(&cast(&infinity::without(values), to)?, &infinite)?
        }
        None => infinity::around(values, |finite| cast(finite, to))?,
    })
}

fn rounded(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    let ((ticks, own), step) = (ticks(values)?, resolution(to).unwrap_or(SECOND));
    let rounded: Int64Array = ticks.unary(|ticks| nearest_steps(nanoseconds(ticks, own), step) as i64);
    Ok(cast(&rounded, to)?)
}
