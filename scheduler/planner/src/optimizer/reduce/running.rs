//! The rule `ancho_running_aggregates`: a [`Sweep`] replaces a join on an inequality whose pairs are only aggregated,
//! or of which only the nearest is kept. Correlated subqueries have these forms.
use std::sync::Arc;

use ancho_semantics::workarounds::logical::unaliased;
use datafusion::{
    common::{JoinType, ScalarValue},
    error::Result,
    functions_aggregate::min_max::{max_udaf, min_udaf},
    logical_expr::{
        Aggregate, Expr, ExprSchemable, Filter, Join, LogicalPlan, Operator, Projection, expr::WindowFunctionParams,
        utils::split_conjunction,
    },
};

use super::{
    copies::is_repeatable,
    expressions::{has_plain_equality, is_deterministic, is_safe_value},
    lineage::{below_selections, replace_below},
    partials::{Calls, Conditions, Partial, column, partial_name},
    rewrite_candidates,
    sweep::Sweep,
};
use crate::statistics::Estimator;

/// The rule. It runs before joins are ordered, which would mix the tables of the two inputs.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
    rewrite_candidates(plan, |node| filtered_join(node).is_some(), |node| without_pairs(node, estimator))
}

/// The join below an aggregate, or below a filter on a window, if it has a filter.
fn filtered_join(node: &LogicalPlan) -> Option<&LogicalPlan> {
    let input = below_selections(match node {
        LogicalPlan::Aggregate(aggregate) => aggregate.input.as_ref(),
        LogicalPlan::Filter(filter) => match below_selections(&filter.input) {
            LogicalPlan::Window(window) => window.input.as_ref(),
            _ => return None,
        },
        _ => return None,
    });
    matches!(input, LogicalPlan::Join(join) if join.filter.is_some()).then_some(input)
}

fn without_pairs(node: &LogicalPlan, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let Some(join) = filtered_join(node).filter(|_| is_deterministic(node)) else { return Ok(None) };
    for sweep in (0..2).filter_map(|inner| Sweep::of(join, inner)) {
        let new = match node {
            LogicalPlan::Aggregate(aggregate) => aggregated(aggregate, &sweep, estimator)?,
            LogicalPlan::Filter(filter) => {
                nearest(filter, &sweep, estimator)?.map(|pairs| replace_below(node, join, &pairs)).transpose()?
            }
            _ => None,
        };
        if new.is_some() {
            return Ok(new);
        }
    }
    Ok(None)
}

/// For groups of outer rows, and arguments of inner rows.
fn aggregated(aggregate: &Aggregate, sweep: &Sweep<'_>, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let Some(calls) = Calls::of(aggregate, Conditions::InArguments) else { return Ok(None) };
    let outer = sweep.outer.plan.schema();
    let columns = calls.other_columns().into_iter().map(|name| outer.maybe_index_of_column(name));
    let Some(mut columns) = columns.collect::<Option<Vec<usize>>>() else { return Ok(None) };
    if !calls.read_only(sweep.inner.plan.schema()) || (sweep.padded && !calls.allows_padding) || !sweep.pays(estimator)
    {
        return Ok(None);
    }
    columns.sort_unstable();
    columns.dedup();
    sweep.results(&columns, &calls.partials)?.map(|rows| calls.combined(rows, sweep.padded)).transpose()
}

/// The pairs that can have rank 1, if they are ranked by the inner operand. The window stays, and breaks ties.
fn nearest(filter: &Filter, sweep: &Sweep<'_>, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let Some(window) = first_rank(filter) else { return Ok(None) };
    let Some(order) = window.order_by.first() else { return Ok(None) };
    let (inner, outer) = (sweep.inner.plan.schema(), sweep.outer.plan.schema());
    // No match then has NULL in the sort key, which `min` and `max` would ignore.
    let is_compared = order.expr.try_as_col().is_some()
        && sweep.inner.operand.column_refs() == order.expr.column_refs()
        && is_safe_value(sweep.inner.operand, inner);
    let applies = is_compared
        && !sweep.padded
        && has_plain_equality(&order.expr.get_type(inner.as_ref())?)
        && window.partition_by.iter().all(|key| key.try_as_col().is_some_and(|name| outer.has_column(name)))
        && is_repeatable(sweep.inner.plan)
        && sweep.pays(estimator);
    if !applies {
        return Ok(None);
    }
    let first = Partial { function: if order.asc { min_udaf() } else { max_udaf() }, argument: order.expr.clone() };
    let columns: Vec<usize> = (0..outer.fields().len()).collect();
    let Some(firsts) = sweep.results(&columns, &[first])? else { return Ok(None) };
    let keys = sweep.inner.keys.iter().cloned().zip(sweep.outer.keys.iter().cloned());
    let on = keys.chain([(order.expr.clone(), column(partial_name(0)))]).collect();
    let (left, right, join) = (Arc::clone(sweep.inner.plan), Arc::new(firsts), sweep.join);
    let pairs = Join::try_new(left, right, on, None, JoinType::Inner, join.join_constraint, join.null_equality, false)?;
    let columns = join.schema.columns().into_iter().map(Expr::Column).collect();
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(LogicalPlan::Join(pairs)))?)))
}

/// The window below a filter, if its only function is a rank that must be 1.
fn first_rank(filter: &Filter) -> Option<&WindowFunctionParams> {
    let LogicalPlan::Window(window) = below_selections(&filter.input) else { return None };
    let [call] = window.window_expr.as_slice() else { return None };
    let Expr::WindowFunction(call) = unaliased(call) else { return None };
    let rank = Expr::Column(window.schema.columns().pop()?);
    let is_first = |condition: &Expr| {
        matches!(condition, Expr::BinaryExpr(bound) if *bound.left == rank
            && matches!(bound.op, Operator::Eq | Operator::LtEq)
            && matches!(*bound.right, Expr::Literal(ScalarValue::Int64(Some(1)) | ScalarValue::UInt64(Some(1)), _)))
    };
    let is_rank = matches!(call.fun.name(), "row_number" | "rank" | "dense_rank");
    (is_rank && split_conjunction(&filter.predicate).into_iter().any(is_first)).then_some(&call.params)
}
