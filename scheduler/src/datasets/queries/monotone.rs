//! Whether a query only gains rows while its inputs do, so that a dataset can append them.
use ancho_core::tree::PlanTree;
use ancho_planner::incremental::is_immutable;
use ancho_semantics::workarounds::correlated::has_subquery;
use datafusion::{
    common::{JoinType, tree_node::TreeNodeRecursion},
    logical_expr::{Distinct, Expr, LogicalPlan, Operator},
};

/// Whether a new row of its input may change or remove a row that the query has given before. Removing counts, since
/// `LIMIT 1` and `NOT EXISTS` are ways to choose the newest version of a row.
pub(super) fn revises_rows(plan: &LogicalPlan) -> bool {
    let mut revises = false;
    let walked = plan.apply_plans(|node| {
        revises |= !is_monotone(node);
        Ok(TreeNodeRecursion::Continue)
    });
    revises || walked.is_err()
}

/// Whether this operator is known to only gain rows as long as its inputs and subqueries do.
fn is_monotone(node: &LogicalPlan) -> bool {
    let only_gains = match node {
        LogicalPlan::Filter(filter) => return stays_true(&filter.predicate),
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.aggr_expr.is_empty() && aggregate.group_expr.iter().all(is_immutable)
        }
        // With another value of `now()`, a stored row would count as a new one.
        LogicalPlan::Projection(_) | LogicalPlan::Values(_) => node.expressions().iter().all(is_immutable),
        // An ASOF join is an outer one here, and EXCEPT an anti join.
        LogicalPlan::Join(join) => matches!(join.join_type, JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi),
        LogicalPlan::TableScan(scan) => scan.source.get_logical_plan().is_none_or(|view| !revises_rows(&view)),
        LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::EmptyRelation(_)
        | LogicalPlan::RecursiveQuery(_)
        | LogicalPlan::Subquery(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Unnest(_) => true,
        LogicalPlan::Sort(sort) => sort.fetch.is_none(),
        _ => false,
    };
    only_gains && !node.expressions().iter().any(has_subquery)
}

/// Whether a condition that holds still does after its subqueries have gained rows.
fn stays_true(condition: &Expr) -> bool {
    match condition {
        Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
            stays_true(&both.left) && stays_true(&both.right)
        }
        Expr::Exists(exists) => !exists.negated,
        Expr::InSubquery(within) => !within.negated && !has_subquery(&within.expr),
        other => !has_subquery(other),
    }
}
