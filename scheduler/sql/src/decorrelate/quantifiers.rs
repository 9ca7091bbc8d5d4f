//! Cheaper forms of `ANY` and `ALL` over an uncorrelated subquery, which otherwise take two joins.
//!
//! An inequality needs only the subquery's minimum or maximum. That runs first, so the comparison can prune a scan.
use std::sync::Arc;

use ancho_core::{
    expressions::rewrite_expressions,
    tree::{PlanTree, Tree},
};
use ancho_semantics::workarounds::correlated::{has_subquery, outer_references};
use datafusion::{
    arrow::datatypes::DataType,
    common::{
        DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    functions_aggregate::expr_fn::{max, min},
    logical_expr::{
        BinaryExpr, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, col,
        expr::{InSubquery, SetComparison, SetQuantifier},
        lit, not,
    },
};

use super::exists_in::scalar;

const MEMBER: &str = "__ancho_member";

pub(crate) fn simplify(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains(&plan, is_quantified)? {
        return Ok(plan);
    }
    plan.transform_plans_down(|node| {
        let is_filter = matches!(node, LogicalPlan::Filter(_));
        rewrite_expressions(node, is_quantified, |expr, schema| {
            let expr = if is_filter { as_membership(expr, schema)? } else { Transformed::no(expr) };
            let compared = expr.data.transform_up(|part| with_extreme(part, schema))?;
            Ok(Transformed::new_transformed(compared.data, expr.transformed || compared.transformed))
        })
    })
    .data()
}

pub(super) fn is_quantified(expr: &Expr) -> bool {
    matches!(expr, Expr::SetComparison(_))
}

fn contains(plan: &LogicalPlan, is_wanted: fn(&Expr) -> bool) -> Result<bool> {
    use TreeNodeRecursion::{Continue, Stop};
    let search = |part: &Expr| Ok(if is_wanted(part) { Stop } else { Continue });
    Ok(plan.apply_plans(|node| node.apply_expressions(|expr| expr.apply(search)))? == Stop)
}

/// The type of an uncorrelated subquery's column, if converting it for the comparison keeps its order.
fn member_type(test: &SetComparison, schema: &DFSchema) -> Result<Option<DataType>> {
    let rows = &test.subquery.subquery;
    let (Ok(own), [field]) = (test.expr.get_type(schema), &rows.schema().fields()[..]) else { return Ok(None) };
    let member = field.data_type();
    let is_alike = own == *member || (own.is_numeric() && member.is_numeric());
    Ok((is_alike && !test.expr.contains_outer() && outer_references(rows)?.is_empty()).then(|| member.clone()))
}

/// Strings are left out: their comparison may ignore padding that `min` and `max` see.
fn is_ordered(member: &DataType) -> bool {
    member.is_numeric() || matches!(member, DataType::Date32 | DataType::Timestamp(..))
}

/// Among the conjuncts of a filter, `= ANY` becomes `IN` and `<> ALL` becomes `NOT IN`.
fn as_membership(condition: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    condition.transform_down(|part| match part {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => Ok(Transformed::no(part)),
        Expr::SetComparison(test) if is_membership(&test, schema)? => {
            let within = InSubquery::new(test.expr, test.subquery, test.op == Operator::NotEq);
            Ok(Transformed::new(Expr::InSubquery(within), true, TreeNodeRecursion::Jump))
        }
        other => Ok(Transformed::new(other, false, TreeNodeRecursion::Jump)),
    })
}

fn is_membership(test: &SetComparison, schema: &DFSchema) -> Result<bool> {
    let is_key = |member: DataType| is_ordered(&member) || matches!(member, DataType::Utf8 | DataType::Utf8View);
    Ok(matches!((test.op, test.quantifier), (Operator::Eq, SetQuantifier::Any) | (Operator::NotEq, SetQuantifier::All))
        && test.expr.any_column_refs()
        && !has_subquery(&test.expr)
        && member_type(test, schema)?.is_some_and(is_key))
}

/// `x < ANY (…)` is `x < max`, except that it is false without rows, and unknown instead of false if one is NULL.
fn with_extreme(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let Expr::SetComparison(test) = &expr else { return Ok(Transformed::no(expr)) };
    let rows = &test.subquery.subquery;
    // The subquery is copied, so nested ones would multiply, and volatile ones disagree.
    if !matches!(test.op, Lt | LtEq | Gt | GtEq)
        || !member_type(test, schema)?.is_some_and(|member| is_ordered(&member))
        || contains(rows, |part| is_quantified(part) || part.is_volatile_node())?
    {
        return Ok(Transformed::no(expr));
    }
    let is_any = test.quantifier == SetQuantifier::Any;
    let extreme = if matches!(test.op, Lt | LtEq) == is_any { max(col(MEMBER)) } else { min(col(MEMBER)) };
    let compared = binary_expr(test.expr.as_ref().clone(), test.op, aggregated(rows, extreme)?);
    // NULL without rows.
    let has_null = aggregated(rows, max(col(MEMBER).is_null()))?;
    let unknown_if_null = has_null.clone().and(lit(ScalarValue::Boolean(None)));
    Ok(Transformed::yes(match is_any {
        true => has_null.is_not_null().and(compared.or(unknown_if_null)),
        false => has_null.is_null().or(compared.and(not(unknown_if_null))),
    }))
}

fn aggregated(rows: &Arc<LogicalPlan>, call: Expr) -> Result<Expr> {
    let member = Expr::from(rows.schema().qualified_field(0)).alias(MEMBER);
    let plan = LogicalPlanBuilder::from(Arc::clone(rows)).project([member])?.aggregate(Vec::<Expr>::new(), [call])?;
    Ok(scalar(plan.build()?))
}
