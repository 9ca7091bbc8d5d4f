//! Keeps filters from being pushed down where that changes the rows, and from being merged wrongly.
//!
//! DataFusion pushes a condition that reads no column below an aggregate without groups, which then yields its row for
//! no input. It pushes volatile conditions below aggregates, windows and joins, so that they are drawn for other rows.
//! And it takes `5 = k AND k = 5` for a contradiction and drops `k > NULL` beside `k > 5`. Only the volatile
//! group key has a report (apache/datafusion#25416).
use std::sync::Arc;

use datafusion::{
    common::{ScalarValue, tree_node::Transformed},
    logical_expr::{
        BinaryExpr, Expr, Filter, LogicalPlan, Operator, lit,
        utils::{conjunction, split_conjunction_owned},
    },
};

use super::{Apply, Rewritten};

pub(super) fn push_down_filter(node: LogicalPlan, push_down: Apply<'_>) -> Rewritten {
    let LogicalPlan::Filter(filter) = node else { return push_down(node) };
    // The rule would merge stacked filters and push the result without coming through here.
    let (conditions, input, merged) = merge(filter);
    let (kept, pushed): (Vec<_>, Vec<_>) =
        conditions.into_iter().map(normalize).partition(|condition| must_stay_above(condition, &input));
    let below = match conjunction(pushed) {
        Some(pushed) => push_down(LogicalPlan::Filter(Filter::new(pushed, input)))?,
        None => Transformed::no(Arc::unwrap_or_clone(input)),
    };
    let plan = match conjunction(kept) {
        Some(kept) => LogicalPlan::Filter(Filter::new(kept, Arc::new(below.data))),
        None => below.data,
    };
    Ok(Transformed::new_transformed(plan, merged || below.transformed))
}

/// The conditions of stacked filters, innermost first; their input; and whether there was more than one filter.
fn merge(filter: Filter) -> (Vec<Expr>, Arc<LogicalPlan>, bool) {
    let (mut conditions, mut input, mut merged) = (split_conjunction_owned(filter.predicate), filter.input, false);
    while let LogicalPlan::Filter(below) = input.as_ref() {
        let mut inner = split_conjunction_owned(below.predicate.clone());
        conditions.retain(|condition| condition.is_volatile() || !inner.contains(condition));
        inner.append(&mut conditions);
        (conditions, input, merged) = (inner, Arc::clone(&below.input), true);
    }
    (conditions, input, merged)
}

/// Brings a comparison with a constant into the form that the simplifier would have left, had the constant been
/// written there and not been substituted on the way down.
fn normalize(condition: Expr) -> Expr {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | Gt | GtEq | Lt | LtEq), right }) = condition else {
        return condition;
    };
    if [&left, &right].iter().any(|side| side.as_literal().is_some_and(ScalarValue::is_null)) {
        return lit(ScalarValue::Boolean(None));
    }
    match (left.as_ref(), right.as_ref(), op.swap()) {
        (Expr::Literal(..), Expr::Column(_), Some(swapped)) => Expr::BinaryExpr(BinaryExpr::new(right, swapped, left)),
        _ => Expr::BinaryExpr(BinaryExpr::new(left, op, right)),
    }
}

fn must_stay_above(condition: &Expr, input: &LogicalPlan) -> bool {
    match input {
        LogicalPlan::Aggregate(aggregate) => {
            let mut keys = aggregate.group_expr.iter();
            aggregate.group_expr.is_empty()
                || keys.any(|key| matches!(key, Expr::GroupingSet(_)) || key.is_volatile())
                || condition.is_volatile()
        }
        LogicalPlan::Window(window) => condition.is_volatile() || window.window_expr.iter().any(partitions_by_cast),
        // From `a.k = b.k` and `a.k > b.v` the rule would infer a filter of `b`, which changes the nearest row.
        LogicalPlan::Join(join) if crate::asof::is_asof(join) => {
            condition.is_volatile() || condition.column_refs().iter().any(|own| join.right.schema().has_column(own))
        }
        LogicalPlan::Join(_) | LogicalPlan::Distinct(_) | LogicalPlan::Unnest(_) => condition.is_volatile(),
        _ => false,
    }
}

/// A cast has the name of its operand, and the rule finds partition keys by name.
fn partitions_by_cast(function: &Expr) -> bool {
    match function {
        Expr::Alias(alias) => partitions_by_cast(&alias.expr),
        Expr::WindowFunction(window) => {
            window.params.partition_by.iter().any(|key| matches!(key, Expr::Cast(_) | Expr::TryCast(_)))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_constant_filter_sinks_below_an_aggregate() {
        let query =
            "SELECT * FROM (SELECT 't' n, count(*) c FROM t UNION ALL SELECT 'u', count(*) FROM u) a WHERE n = 'u'";
        still_wrong_on_tables(query, &["u|4"], Rows(&["t|0", "u|4"])).await;
    }

    #[tokio::test]
    async fn canary_comparison_with_null_is_dropped() {
        let query = "SELECT id FROM (SELECT id, k, CAST(NULL AS INT) n FROM t) a WHERE k > n AND k > 1";
        still_wrong_on_tables(query, &[], Rows(&["3", "5"])).await;
    }
}
