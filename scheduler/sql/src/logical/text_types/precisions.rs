//! Traces `TIME(p)` and `TIMESTAMP(p)` through a plan.
use ancho_core::calendar::precision::Precision;
use ancho_semantics::{exact::named_cast, functions::dates::rounded_to};
use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::ScalarValue,
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan,
        expr::ScalarFunction,
        sqlparser::ast::{DataType as SqlType, TimezoneInfo},
    },
};

use super::{Scope, Traced, traced_columns};

impl Traced for Precision {
    fn of_field(field: &Field) -> Option<Self> {
        Self::of(field)
    }

    /// A cast to such a type is a call that rounds.
    fn of_call(call: &ScalarFunction, scope: &Scope<Self>) -> Option<Self> {
        if call.name() == named_cast::NAME {
            return scope.type_of(call.args.first()?);
        }
        let [value, Expr::Literal(ScalarValue::Int64(Some(digits)), _)] = call.args.as_slice() else { return None };
        let digits = u64::try_from(*digits).ok();
        let own = Self::from_sql(&match value.get_type(&scope.schema).ok()? {
            DataType::Timestamp(_, None) => SqlType::Timestamp(digits, TimezoneInfo::None),
            DataType::Timestamp(_, Some(_)) => SqlType::Timestamp(digits, TimezoneInfo::WithTimeZone),
            DataType::Time64(_) => SqlType::Time(digits, TimezoneInfo::None),
            _ => return None,
        });
        let rounding = rounded_to(Expr::default(), own);
        own.filter(|_| matches!(&rounding, Expr::ScalarFunction(other) if other.name() == call.name()))
    }

    fn is_listed_by(self, _: &str) -> bool {
        false
    }

    fn is_listed_in(self, _: &Field) -> bool {
        false
    }

    fn admits(self, _: &str) -> bool {
        false
    }

    fn is_kept_by(self, _: &str) -> bool {
        false
    }
}

/// For each column of a plan, the precision that its values are rounded to.
#[must_use]
pub fn of_columns(plan: &LogicalPlan) -> Vec<Option<Precision>> {
    traced_columns(plan)
}
