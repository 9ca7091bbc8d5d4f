//! Functions that stand in for operators on decimals and times in a physical plan, with the same types, values and errors.
//!
//! They try [`kernels`] first, and leave a batch with a large value to Arrow.
use std::sync::{Arc, LazyLock};

use arrow::{
    array::AsArray,
    compute::kernels::numeric,
    datatypes::{DataType, Decimal128Type, Field, FieldRef, Int32Type, Int64Type, IntervalUnit},
};
use datafusion::{
    common::{internal_err, plan_err},
    error::Result,
    logical_expr::{
        ColumnarValue, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        type_coercion::binary::BinaryTypeCoercer,
    },
    physical_expr_common::datum::apply,
};

use super::{date_kernels, interval_kernels, kernels};

/// What a function computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kernel {
    Add,
    Subtract,
    Multiply,
    /// The cast of an `Int32` or `Int64` to the narrowest decimal that holds all its values.
    FromInteger,
    /// The cast of a timestamp without a time zone to a date.
    ToDate,
    /// To a date, or a timestamp in UTC.
    AddInterval,
    SubtractInterval,
}

impl Kernel {
    /// In the order of declaration.
    pub(crate) const ALL: [Self; 7] = [
        Self::Add,
        Self::Subtract,
        Self::Multiply,
        Self::FromInteger,
        Self::ToDate,
        Self::AddInterval,
        Self::SubtractInterval,
    ];
    pub(super) const OF_INTERVALS: [Self; 2] = [Self::AddInterval, Self::SubtractInterval];

    pub(crate) fn function(self) -> Arc<ScalarUDF> {
        static FUNCTIONS: LazyLock<[Arc<ScalarUDF>; 7]> = LazyLock::new(|| {
            Kernel::ALL.map(|kernel| {
                let operands = if kernel.operator().is_some() { 2 } else { 1 };
                let signature = Signature::any(operands, Volatility::Immutable);
                Arc::new(ScalarUDF::from(DecimalFunction { kernel, signature }))
            })
        });
        Arc::clone(&FUNCTIONS[self as usize])
    }

    pub(super) fn operator(self) -> Option<Operator> {
        match self {
            Self::Add | Self::AddInterval => Some(Operator::Plus),
            Self::Subtract | Self::SubtractInterval => Some(Operator::Minus),
            Self::Multiply => Some(Operator::Multiply),
            Self::FromInteger | Self::ToDate => None,
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct DecimalFunction {
    kernel: Kernel,
    signature: Signature,
}

impl ScalarUDFImpl for DecimalFunction {
    fn name(&self) -> &str {
        match self.kernel {
            Kernel::Add => "ancho_decimal_add",
            Kernel::Subtract => "ancho_decimal_subtract",
            Kernel::Multiply => "ancho_decimal_multiply",
            Kernel::FromInteger => "ancho_integer_to_decimal",
            Kernel::ToDate => "ancho_timestamp_to_date",
            Kernel::AddInterval => "ancho_add_interval",
            Kernel::SubtractInterval => "ancho_subtract_interval",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let shifts = Kernel::OF_INTERVALS.contains(&self.kernel);
        match (self.kernel.operator(), args) {
            (_, [time, DataType::Interval(IntervalUnit::MonthDayNano)])
                if shifts && interval_kernels::is_shifted(time) =>
            {
                Ok(time.clone())
            }
            (Some(op), [a @ DataType::Decimal128(..), b @ DataType::Decimal128(..)]) if !shifts => {
                BinaryTypeCoercer::new(a, &op, b).get_result_type()
            }
            (None, [DataType::Timestamp(_, None)]) if self.kernel == Kernel::ToDate => Ok(DataType::Date32),
            (None, [DataType::Int32]) if self.kernel == Kernel::FromInteger => Ok(DataType::Decimal128(10, 0)),
            (None, [DataType::Int64]) if self.kernel == Kernel::FromInteger => Ok(DataType::Decimal128(20, 0)),
            _ => plan_err!("{} does not take arguments of types {:?}", self.name(), args),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), self.return_type(&types)?, nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result = args.return_field.data_type();
        match (self.kernel.operator(), args.args.as_slice()) {
            (Some(op), [left, right]) => arithmetic(op, left, right, result),
            (None, [timestamps]) if self.kernel == Kernel::ToDate => to_dates(timestamps),
            (None, [integers]) => from_integers(integers, result),
            (_, other) => internal_err!("{} of {} operands", self.name(), other.len()),
        }
    }
}

fn arithmetic(op: Operator, left: &ColumnarValue, right: &ColumnarValue, result: &DataType) -> Result<ColumnarValue> {
    if matches!(result, DataType::Decimal128(..))
        && let Some(values) = kernels::decimals(op, left, right, result)
    {
        return Ok(ColumnarValue::Array(Arc::new(values)));
    }
    if let Some(times) = interval_kernels::shift(left, right, if op == Operator::Minus { -1 } else { 1 }) {
        return Ok(ColumnarValue::Array(times));
    }
    // What DataFusion calls. On decimals and times these fail rather than wrap.
    match op {
        Operator::Plus => apply(left, right, numeric::add_wrapping),
        Operator::Minus => apply(left, right, numeric::sub_wrapping),
        _ => apply(left, right, numeric::mul_wrapping),
    }
}

fn from_integers(integers: &ColumnarValue, result: &DataType) -> Result<ColumnarValue> {
    let ColumnarValue::Array(array) = integers else { return integers.cast_to(result, None) };
    let decimals = if let Some(values) = array.as_primitive_opt::<Int32Type>() {
        values.unary::<_, Decimal128Type>(i128::from)
    } else if let Some(values) = array.as_primitive_opt::<Int64Type>() {
        values.unary::<_, Decimal128Type>(i128::from)
    } else {
        return integers.cast_to(result, None);
    };
    Ok(ColumnarValue::Array(Arc::new(decimals.with_data_type(result.clone()))))
}

fn to_dates(timestamps: &ColumnarValue) -> Result<ColumnarValue> {
    if let ColumnarValue::Array(array) = timestamps
        && let Some(dates) = date_kernels::dates(array.as_ref())
    {
        return Ok(ColumnarValue::Array(dates));
    }
    timestamps.cast_to(&DataType::Date32, None)
}
