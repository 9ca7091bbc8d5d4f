//! Where a parameter means the same as a literal of its type, whatever its value.
use ancho_core::tree::{PlanTree, Tree};
use arrow::datatypes::Schema;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, Volatility, expr::Placeholder, utils::merge_schema},
};

use crate::uuid_values::operand;

/// The position of a parameter among `parameters`.
pub(crate) fn position(placeholder: &Placeholder, parameters: &Schema) -> Option<usize> {
    let position = placeholder.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
    (position < parameters.fields().len()).then_some(position)
}

/// The positions of the parameters that are cast to `UUID`.
pub(super) fn cast_to_uuid(plan: &LogicalPlan, parameters: &Schema) -> Result<Vec<usize>> {
    let mut positions = Vec::new();
    plan.apply(|node| {
        node.apply_expressions(|root| {
            root.apply(|expr| {
                if let Some((placeholder, true)) = operand(expr) {
                    positions.extend(position(placeholder, parameters));
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(positions)
}

pub(crate) fn is_comparison(op: Operator) -> bool {
    matches!(op, Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
}

/// Whether the plan is a chain of simple nodes with immutable functions, in which each parameter is compared with a
/// column of its own type by a filter.
pub(crate) fn are_only_compared(plan: &LogicalPlan, parameters: &Schema) -> bool {
    are_compared_in(plan, parameters, is_simple, compared_by)
}

pub(crate) fn is_simple(node: &LogicalPlan) -> bool {
    matches!(
        node,
        LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Aggregate(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::TableScan(_)
            | LogicalPlan::EmptyRelation(_)
    )
}

/// As [`are_only_compared`], for a plan of the nodes that are `allowed`, and the comparisons that `count` finds.
pub(crate) fn are_compared_in(
    plan: &LogicalPlan,
    parameters: &Schema,
    allowed: fn(&LogicalPlan) -> bool,
    count: fn(&Expr, &DFSchema, &Schema) -> usize,
) -> bool {
    let (mut all, mut compared, mut fits) = (0, 0, true);
    let walk = plan.apply_plans(|node| {
        fits &= allowed(node);
        let columns = matches!(node, LogicalPlan::Filter(_)).then(|| merge_schema(&node.inputs()));
        node.apply_expressions(|root| {
            root.apply(|expr| {
                all += usize::from(matches!(expr, Expr::Placeholder(_)));
                compared += columns.as_ref().map_or(0, |columns| count(expr, columns, parameters));
                if let Expr::ScalarFunction(call) = expr {
                    fits &= call.func.signature().volatility == Volatility::Immutable;
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    walk.is_ok() && fits && all == compared
}

/// How many parameters the topmost operator compares with a column of their type.
pub(crate) fn compared_by(expr: &Expr, columns: &DFSchema, parameters: &Schema) -> usize {
    let count = |column: &Expr, other: &Expr| {
        let (Expr::Column(_), Some((placeholder, _))) = (column, operand(other)) else { return 0 };
        let wanted = position(placeholder, parameters).map(|position| parameters.field(position).data_type());
        usize::from(column.get_type(columns).is_ok_and(|found| Some(&found) == wanted))
    };
    // Another operand could change the type in which all are compared.
    let is_neutral = |item: &Expr| match item {
        Expr::Literal(value, _) => value.data_type().is_null(),
        other => operand(other).is_some(),
    };
    match expr {
        Expr::BinaryExpr(binary) if is_comparison(binary.op) => {
            count(&binary.left, &binary.right) + count(&binary.right, &binary.left)
        }
        Expr::Between(between) if is_neutral(&between.low) && is_neutral(&between.high) => {
            count(&between.expr, &between.low) + count(&between.expr, &between.high)
        }
        Expr::InList(list) if list.list.iter().all(is_neutral) => {
            list.list.iter().map(|item| count(&list.expr, item)).sum()
        }
        _ => 0,
    }
}

/// The plan with equalities for lists of parameters. The optimizer combines lists as if different items had different
/// values.
pub(crate) fn without_lists(plan: LogicalPlan) -> Result<LogicalPlan> {
    let expand = |expr: Expr| -> Result<Transformed<Expr>> {
        Ok(match expr {
            Expr::InList(list) if list.list.iter().any(|item| operand(item).is_some()) => {
                let any = any_of(&list.expr, &list.list);
                Transformed::yes(if list.negated { !any } else { any })
            }
            other => Transformed::no(other),
        })
    };
    plan.transform_plans_up(|node| node.map_exprs(|root| root.transform_up(expand))).data()
}

/// A balanced tree, so that a long list is not a deep one. `items` is not empty.
fn any_of(column: &Expr, items: &[Expr]) -> Expr {
    if let [item] = items {
        return column.clone().eq(item.clone());
    }
    let (left, right) = items.split_at(items.len() / 2);
    any_of(column, left).or(any_of(column, right))
}
