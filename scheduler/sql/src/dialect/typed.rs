//! Rewrites a bound node, whose operands have their types.
use datafusion::{common::DFSchema, error::Result, logical_expr::Expr};

use super::{
    aggregates, arrays, bytes, calls, casts, comparisons, intervals, jsonb, numbers, operators, quoted_numbers, texts,
    times,
};

pub(crate) fn adapt(mut expr: Expr, schema: &DFSchema, zone: &str) -> Result<Expr> {
    quoted_numbers::adapt(&mut expr, schema);
    for rewrite in [intervals::adapt, jsonb::adapt, texts::adapt, bytes::adapt, times::adapt, arrays::adapt] {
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
