//! The rule `ancho_plan_anti_joins`: `LEFT JOIN … WHERE right.key IS NULL` becomes an anti join, which forms no pairs.
use std::sync::Arc;

use ancho_semantics::asof::is_asof;
use datafusion::{
    common::{JoinType, NullEquality, ScalarValue},
    error::Result,
    logical_expr::{
        Expr, Filter, Join, LogicalPlan, Operator, Projection, lit,
        utils::{conjunction, split_conjunction},
    },
};

use super::{
    lineage::{Place, below_selections, is_scan, names_clash, replace_below},
    rewrite_candidates,
};

/// The rule. It runs before semi and anti joins are moved.
pub(crate) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_candidate = |node: &LogicalPlan| matches!(node, LogicalPlan::Filter(filter) if matches!(below_selections(&filter.input), LogicalPlan::Join(_)));
    rewrite_candidates(plan, is_candidate, unmatched_rows)
}

fn unmatched_rows(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = plan else { return Ok(None) };
    let node = below_selections(&filter.input);
    let LogicalPlan::Join(join) = node else { return Ok(None) };
    if join.join_type != JoinType::Left || is_asof(join) {
        return Ok(None);
    }
    let (tests, others): (Vec<&Expr>, Vec<&Expr>) = split_conjunction(&filter.predicate)
        .into_iter()
        .partition(|condition| matches!(condition, Expr::IsNull(value) if is_set_in_matches(value, join)));
    let right = join.right.schema();
    if tests.is_empty()
        || names_clash(join.left.schema(), right)
        || right.fields().iter().any(|field| field.data_type().is_nested())
    {
        return Ok(None);
    }
    let mut columns: Vec<Expr> = join.left.schema().columns().into_iter().map(Expr::Column).collect();
    for (qualifier, field) in right.iter() {
        columns.push(lit(ScalarValue::try_from(field.data_type())?).alias_qualified(qualifier.cloned(), field.name()));
    }
    let Join { left, right, on, filter: residual, join_constraint, null_equality, .. } = join.clone();
    let unmatched =
        Join::try_new(left, right, on, residual, JoinType::LeftAnti, join_constraint, null_equality, false)?;
    let unmatched = Arc::new(LogicalPlan::Join(unmatched));
    let rows = replace_below(&filter.input, node, &LogicalPlan::Projection(Projection::try_new(columns, unmatched)?))?;
    Ok(Some(match conjunction(others.into_iter().cloned()) {
        Some(rest) => LogicalPlan::Filter(Filter::try_new(rest, Arc::new(rows))?),
        None => rows,
    }))
}

/// Whether it is a column of the right input that the join compares, or that its table declares `NOT NULL`.
fn is_set_in_matches(value: &Expr, join: &Join) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Some(index) = value.try_as_col().and_then(|name| join.right.schema().maybe_index_of_column(name)) else {
        return false;
    };
    let is_value = |operand: &Expr| operand == value || matches!(operand, Expr::Cast(cast) if *cast.expr == *value);
    let compares = |condition: &Expr| {
        matches!(condition, Expr::BinaryExpr(binary)
            if matches!(binary.op, Eq | NotEq | Lt | LtEq | Gt | GtEq) && (is_value(&binary.left) || is_value(&binary.right)))
    };
    let is_declared = |origin: Place<'_>| {
        is_scan(origin.node) && origin.columns.iter().all(|column| !origin.node.schema().field(*column).is_nullable())
    };
    (join.null_equality == NullEquality::NullEqualsNothing && join.on.iter().any(|(_, key)| is_value(key)))
        || join.filter.iter().flat_map(split_conjunction).any(compares)
        || Place::new(&join.right, vec![index]).descent().last().is_some_and(is_declared)
}
