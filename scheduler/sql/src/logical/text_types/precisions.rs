//! Traces `TIME(p)` and `TIMESTAMP(p)` through a plan.
use ancho_core::calendar::precision::Precision;
use ancho_semantics::{exact::named_cast, functions::dates::ROUNDING};
use arrow::datatypes::Field;
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, ExprSchemable, expr::ScalarFunction},
};

use super::{Scope, Traced};

impl Traced for Precision {
    fn of_field(field: &Field) -> Option<Self> {
        Self::of(field)
    }

    /// A cast to such a type is a call that rounds.
    fn of_call(call: &ScalarFunction, scope: &Scope<Self>) -> Option<Self> {
        match (call.name(), call.args.as_slice()) {
            (named_cast::NAME, [value, ..]) => scope.type_of(value),
            (ROUNDING, [value, Expr::Literal(ScalarValue::Int64(Some(digits @ 0..=6)), _)]) => {
                Self::new(*digits as u8, &value.get_type(&scope.schema).ok()?)
            }
            _ => None,
        }
    }
}
