//! Tells which conditions may run before a row policy: those in which no part can raise an error.
//!
//! That includes parts which would fail for any row, since `CASE WHEN pay > 8000 THEN … END` decides whether they get one.
use std::sync::Arc;

use ancho_core::{expressions::compares, tree::Tree};
use ancho_semantics::dialect::floats::is_key_function;
use arrow::datatypes::Schema;
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{Expr, ExprSchemable},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{
            BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr,
            Literal, NotExpr,
        },
    },
};

use super::cost::infallible::{always_fits, is_infallible_step};
use crate::uuid_values::operand;

/// The regular expression for a much longer `LIKE` pattern is too large to compile.
const MAX_PATTERN_BYTES: usize = 256;

pub(crate) fn is_short_pattern(pattern: &ScalarValue) -> bool {
    pattern.try_as_str().flatten().is_some_and(|text| text.len() <= MAX_PATTERN_BYTES)
}

/// For a condition of a logical plan.
pub(super) fn is_leakproof(condition: &Expr, schema: &DFSchema) -> bool {
    let is_safe = |part: &Expr| match part {
        // Not all nested types can be compared.
        Expr::Column(_) | Expr::Literal(..) => part.get_type(schema).is_ok_and(|own| !own.is_nested()),
        // A generic plan takes only short patterns.
        Expr::Like(like) => {
            matches!(*like.pattern, Expr::Placeholder(_)) || like.pattern.as_literal().is_some_and(is_short_pattern)
        }
        // The items that a long list has set aside.
        Expr::ScalarVariable(..) => true,
        // A look-up checks a parameter that it casts to `UUID` before it reads a row.
        _ => operand(part).is_some() || is_infallible_step(part, schema),
    };
    condition.exists(|part| Ok(!is_safe(part))).is_ok_and(|fails| !fails)
}

/// For a condition of a physical plan.
pub(super) fn cannot_fail(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    let is_safe = |part: &Arc<dyn PhysicalExpr>| {
        if let Some(binary) = part.downcast_ref::<BinaryExpr>() {
            return compares(*binary.op()) || binary.op().is_logic_operator();
        }
        if let Some(cast) = part.downcast_ref::<CastExpr>() {
            return cast.expr().data_type(schema).is_ok_and(|from| always_fits(&from, cast.cast_type()));
        }
        if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() {
            return is_key_function(call.name())
                || matches!(call.name(), "lower" | "upper" | "starts_with" | "contains");
        }
        if let Some(like) = part.downcast_ref::<LikeExpr>() {
            return like.pattern().downcast_ref::<Literal>().is_some_and(|pattern| is_short_pattern(pattern.value()));
        }
        if part.is::<Column>() || part.is::<Literal>() {
            return part.data_type(schema).is_ok_and(|own| !own.is_nested());
        }
        part.is::<InListExpr>()
            || part.is::<IsNullExpr>()
            || part.is::<IsNotNullExpr>()
            || part.is::<NotExpr>()
            || part.is::<DynamicFilterPhysicalExpr>()
    };
    condition.exists(|part| Ok(!is_safe(part))).is_ok_and(|fails| !fails)
}
