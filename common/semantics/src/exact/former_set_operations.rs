//! In SQL that 0.3.0 stored, a column of `INTERSECT` or `EXCEPT` has the type of the left input, unless it is computed with.
use std::collections::HashSet;

use ancho_core::{
    expressions::compares,
    tree::{PlanTree, Tree},
};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::Result,
    logical_expr::{Expr, Join, LogicalPlan, lit},
};

use super::set_operations::{is_set_operation, result_type};

/// Marks such a set operation by a filter that always holds, if its inputs differ in type or `may_widen` until they do.
pub fn mark(join: &mut Join, may_widen: bool) {
    let mut columns = join.left.schema().fields().iter().zip(join.right.schema().fields());
    let widens = columns.any(|(own, other)| {
        result_type(own.data_type(), other.data_type()).is_some_and(|result| result != *own.data_type())
    });
    if widens || may_widen {
        join.filter = Some(lit(true));
    }
}

pub(super) fn is_former(join: &Join) -> bool {
    join.filter.is_some() && is_set_operation(join)
}

/// The names of those columns of such set operations whose values reach an expression that depends on their type.
pub(super) fn computed_columns(plan: &LogicalPlan) -> Result<HashSet<String>> {
    let (mut names, mut computed) = (HashSet::new(), HashSet::new());
    let end = plan.apply_plans(|node| match node {
        LogicalPlan::Join(join) if is_former(join) => Ok(TreeNodeRecursion::Stop),
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    if end != TreeNodeRecursion::Stop {
        return Ok(computed);
    }
    plan.apply_plans(|node| {
        let is_by_position = match node {
            LogicalPlan::Join(join) if is_set_operation(join) => {
                // Now, since the operators below may add the same names.
                computed.extend(
                    join.schema.fields().iter().map(|own| own.name().clone()).filter(|own| names.contains(own)),
                );
                true
            }
            LogicalPlan::RecursiveQuery(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => true,
            _ => false,
        };
        for input in node.inputs().into_iter().filter(|_| is_by_position) {
            for (own, source) in node.schema().fields().iter().zip(input.schema().fields()) {
                if names.contains(own.name()) {
                    names.insert(source.name().clone());
                }
            }
        }
        node.apply_expressions(|expr| expr.apply(|part| add_operands(part, &mut names)))
    })?;
    Ok(computed)
}

fn add_operands(expr: &Expr, names: &mut HashSet<String>) -> Result<TreeNodeRecursion> {
    let is_computed = match expr {
        Expr::Alias(alias) => names.contains(&alias.name),
        Expr::BinaryExpr(pair) => !compares(pair.op),
        Expr::Between(_) | Expr::GroupingSet(_) | Expr::InList(_) | Expr::InSubquery(_) => false,
        Expr::IsNotNull(_) | Expr::IsNull(_) | Expr::SetComparison(_) => false,
        _ => true,
    };
    if !is_computed {
        return Ok(TreeNodeRecursion::Continue);
    }
    expr.apply_children(|operand| {
        match operand {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => _ = names.insert(column.name.clone()),
            Expr::ScalarSubquery(query) => {
                names.extend(query.subquery.schema().fields().iter().map(|own| own.name().clone()));
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })
}
