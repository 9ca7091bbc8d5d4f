//! Rewrites the expressions that `marks` has found, once their operands have types.
use std::sync::Arc;

use datafusion::{
    common::{DFSchema, ScalarValue},
    error::Result,
    logical_expr::{
        Expr,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::ast::BinaryOperator,
    },
};

use super::{
    aggregates, arrays, calls, casts, comparisons, intervals, jsonb, numbers, operators, quoted_numbers, relations,
    texts, times,
};

pub(super) const ADAPT: &str = "__ancho_postgresql";
/// `extract` is planned as `date_part`, whose result has another type.
pub(super) const EXTRACT: &str = "__ancho_postgresql_extract";
/// Table functions take only 64-bit integers.
pub(super) const WIDEN: &str = "__ancho_postgresql_widen";
/// A column of the first term of a recursion.
pub(super) const START: &str = "__ancho_postgresql_start";
/// The engine cannot negate a difference of timestamps.
pub(super) const NEGATE: &str = "__ancho_postgresql_negate";
/// The condition of a `WHERE`.
pub(super) const FILTER: &str = "__ancho_postgresql_filter";

/// Plans the marked expressions.
#[must_use]
pub fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(Marked)
}

#[derive(Debug)]
struct Marked;

impl ExprPlanner for Marked {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let BinaryOperator::Custom(operator) = &raw.op else { return Ok(PlannerResult::Original(raw)) };
        let zone = raw.right.as_literal().and_then(ScalarValue::try_as_str).flatten().unwrap_or_default();
        Ok(PlannerResult::Planned(match operator.as_str() {
            ADAPT => adapt(raw.left, schema, zone)?,
            EXTRACT => calls::extract(raw.left, schema),
            FILTER => comparisons::without_text_casts(raw.left, schema)?,
            NEGATE => numbers::negated(raw.left, schema),
            START => numbers::unconstrained(raw.left, schema),
            WIDEN => numbers::widened(raw.left, schema),
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }
}

pub(crate) fn adapt(mut expr: Expr, schema: &DFSchema, zone: &str) -> Result<Expr> {
    quoted_numbers::adapt(&mut expr, schema);
    for rewrite in [intervals::adapt, jsonb::adapt, texts::adapt, times::adapt, arrays::adapt] {
        rewrite(&mut expr, schema)?;
    }
    Ok(match expr {
        // A function that was called by another of its names.
        Expr::Alias(mut alias) => {
            *alias.expr = adapt(std::mem::take(&mut *alias.expr), schema, zone)?;
            Expr::Alias(alias)
        }
        Expr::BinaryExpr(binary) => operators::binary(binary, schema)?,
        Expr::Between(mut range) => {
            comparisons::prepare(&mut range.expr, vec![range.low.as_mut(), range.high.as_mut()], schema);
            Expr::Between(range)
        }
        Expr::ScalarSubquery(mut rows) => {
            rows.subquery = Arc::new(relations::type_set_operations(Arc::unwrap_or_clone(rows.subquery))?.data);
            Expr::ScalarSubquery(rows)
        }
        Expr::InList(mut list) => {
            comparisons::prepare_list(&mut list.expr, &mut list.list, schema);
            operators::compare(&mut list.expr, &mut list.list, schema)?;
            Expr::InList(list)
        }
        Expr::Case(mut case) => {
            let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
            numbers::unify(results.chain(case.else_expr.as_deref_mut()).collect(), schema);
            Expr::Case(case)
        }
        Expr::Cast(cast) => casts::explicit(cast, schema),
        Expr::TryCast(cast) => casts::attempted(cast, schema),
        Expr::ScalarFunction(call) => calls::scalar(call, schema, zone)?,
        call @ (Expr::AggregateFunction(_) | Expr::WindowFunction(_)) => aggregates::adapt(call, schema)?,
        mut other => {
            numbers::narrow(&mut other);
            other
        }
    })
}
