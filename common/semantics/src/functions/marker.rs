//! Functions that compute nothing and only steer the planner.
use std::{fmt::Write as _, sync::Arc};

use ancho_core::limits::{memory, watch::checkpoint};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::{ScalarValue, plan_err},
    error::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        expr::ScalarFunction, interval_arithmetic::Interval,
    },
};

/// Which function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Marker {
    /// Its argument, which the optimizer does not split into conjuncts.
    Opaque,
    /// Its argument, a CASE that is named without its first branch.
    Case,
    /// False, which the SQL planner does not know.
    Never,
    /// Its argument. It is volatile, so that no filter is pushed through it.
    Fence,
    /// True. It is volatile, so that the filter it stands in stays.
    Keep,
    /// Its first argument, if the second, a number of bytes for each row, is within the limit on value size.
    Broadcast,
}

impl Marker {
    /// All of them.
    pub const ALL: [Self; 6] = [Self::Opaque, Self::Case, Self::Never, Self::Fence, Self::Keep, Self::Broadcast];

    /// Its name in SQL and in plans.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Opaque => "ancho_opaque",
            Self::Case => "ancho_case",
            Self::Never => "ancho_never",
            Self::Fence => "ancho_fence",
            Self::Keep => "ancho_keep",
            Self::Broadcast => "ancho_broadcast",
        }
    }

    pub(super) fn function(self) -> Arc<ScalarUDF> {
        let signature = match self {
            Self::Opaque | Self::Case => Signature::any(1, Volatility::Immutable),
            Self::Never => Signature::nullary(Volatility::Immutable),
            Self::Fence => Signature::any(1, Volatility::Volatile),
            Self::Keep => Signature::variadic_any(Volatility::Volatile),
            Self::Broadcast => Signature::any(2, Volatility::Volatile),
        };
        Arc::new(ScalarUDF::from(MarkerFunction { marker: self, signature }))
    }

    /// A call of it.
    #[must_use]
    pub fn call(self, args: Vec<Expr>) -> Expr {
        Expr::ScalarFunction(ScalarFunction::new_udf(self.function(), args))
    }

    fn constant(self) -> Option<bool> {
        match self {
            Self::Never => Some(false),
            Self::Keep => Some(true),
            _ => None,
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct MarkerFunction {
    marker: Marker,
    signature: Signature,
}

impl ScalarUDFImpl for MarkerFunction {
    fn name(&self) -> &str {
        self.marker.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(match (self.marker, args.first()) {
            (Marker::Case, Some(Expr::Case(case))) => {
                let mut name = String::from("CASE ");
                if let Some(operand) = &case.expr {
                    write!(name, "{} ", operand.schema_name())?;
                }
                for (when, then) in case.when_then_expr.iter().skip(1) {
                    write!(name, "WHEN {} THEN {} ", when.schema_name(), then.schema_name())?;
                }
                if let Some(otherwise) = &case.else_expr {
                    write!(name, "ELSE {} ", otherwise.schema_name())?;
                }
                name + "END"
            }
            (marker, Some(value)) if marker.constant().is_none() => value.schema_name().to_string(),
            _ => format!("{}()", self.name()),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types.first().filter(|_| self.marker.constant().is_none()).cloned().unwrap_or(DataType::Boolean))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        checkpoint()?;
        Ok(Arc::new(match args.arg_fields.first().filter(|_| self.marker.constant().is_none()) {
            Some(field) => Field::new(self.name(), field.data_type().clone(), field.is_nullable())
                .with_metadata(field.metadata().clone()),
            None => Field::new(self.name(), DataType::Boolean, false),
        }))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(constant) = self.marker.constant() {
            return Ok(ColumnarValue::Scalar(constant.into()));
        }
        if let Some(ColumnarValue::Scalar(ScalarValue::UInt64(Some(bytes)))) = args.args.get(1) {
            let rows = args.number_rows;
            memory::check_slice("a constant that is repeated for each row", bytes.saturating_mul(rows as u64), rows)?;
        }
        match args.args.into_iter().next() {
            Some(value) => Ok(value),
            None => plan_err!("{} needs an argument", self.name()),
        }
    }

    fn evaluate_bounds(&self, inputs: &[&Interval]) -> Result<Interval> {
        match inputs.first().filter(|_| self.marker.constant().is_none()) {
            Some(input) => Ok((*input).clone()),
            None => Interval::make_unbounded(&DataType::Boolean),
        }
    }
}
