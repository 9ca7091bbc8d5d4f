//! Intervals that are compared, sorted or grouped by.
//!
//! The engine compares them month by month, then day by day: 40 days come before one month, and 24 hours are no day. So
//! their lengths are compared instead, where a month has 30 days and a day 24 hours.
//!
//! This precedes decorrelation and the optimizer, whose own joins and groups must tell a month from 30 days.
mod calls;
pub(crate) mod former;
mod groups;

use std::{mem::take, sync::Arc};

use ancho_core::{error::Error, expressions::try_changed, tree::PlanTree};
use ancho_semantics::exact::interval_length::{has_intervals, interval_length};
use datafusion::{
    common::{
        DFSchema, JoinConstraint,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{
        Aggregate, Distinct, Expr, LogicalPlan, WindowFrame, WindowFrameBound, WindowFrameUnits, utils::merge_schema,
    },
};

use self::{
    calls::{interval_type, measure_as},
    former::type_of,
};

/// The plan with lengths in place of such intervals. Output names stay.
///
/// # Errors
/// `Unsupported` for an operation that cannot go by length.
pub fn measure(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut is_regrouped = false;
    plan.transform_plans_up(|node| {
        let node = if is_regrouped { node.recompute_schema()? } else { node };
        let Transformed { data: node, transformed: has_volatile, .. } = groups::computed_once(node)?;
        let schema = merge_schema(&node.inputs());
        let mut node = try_changed(node, |mut expr| {
            let is_changed = calls::measure(&mut expr, &schema)?;
            Ok(Transformed::new_transformed(expr, is_changed))
        })?;
        node.transformed |= in_keys(&mut node.data, &schema)?;
        if let Some(grouped) = regrouped(&node.data)? {
            (node.data, is_regrouped) = (grouped, true);
        }
        node.transformed |= is_regrouped || has_volatile;
        Ok(node)
    })
    .data()
}

/// Measures the keys that a node compares and does not return. Returns whether there were any.
fn in_keys(node: &mut LogicalPlan, schema: &DFSchema) -> Result<bool> {
    Ok(match node {
        LogicalPlan::Sort(sort) => measure_keys(sort.expr.iter_mut().map(|key| &mut key.expr), schema),
        LogicalPlan::Distinct(Distinct::On(rows)) => {
            let order = rows.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
            measure_keys(rows.on_expr.iter_mut().chain(order), schema)
        }
        LogicalPlan::Join(join) => {
            let (first, second, mut is_changed) = (join.left.schema(), join.right.schema(), false);
            for (left, right) in &mut join.on {
                if let Some(common) = interval_type(left, first).or_else(|| interval_type(right, second)) {
                    measure_as(left, &common, first);
                    measure_as(right, &common, second);
                    (join.join_constraint, is_changed) = (JoinConstraint::On, true);
                }
                // DataFusion would compute the call in a column with the name of its argument.
                is_changed |= former::unmark(left) | former::unmark(right);
            }
            is_changed
        }
        LogicalPlan::RecursiveQuery(query)
            if query.is_distinct
                && returns_intervals(&query.static_term)
                && !former::are_marked(&query.static_term) =>
        {
            return Err(not_by_length("a recursive UNION", "write UNION ALL, or carry extract(epoch FROM …)").into());
        }
        _ => false,
    })
}

fn regrouped(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    match node {
        LogicalPlan::Aggregate(aggregate) => groups::by_length(aggregate),
        LogicalPlan::Distinct(Distinct::All(rows)) if returns_intervals(rows) => {
            let keys = rows.schema().columns().into_iter().map(Expr::Column).collect();
            groups::by_length(&Aggregate::try_new(Arc::clone(rows), keys, Vec::new())?)
        }
        _ => Ok(None),
    }
}

fn returns_intervals(plan: &LogicalPlan) -> bool {
    plan.schema().fields().iter().any(|field| has_intervals(field.data_type()))
}

/// Replaces those keys that have intervals by their lengths. Returns whether there were any.
fn measure_keys<'k>(keys: impl IntoIterator<Item = &'k mut Expr>, schema: &DFSchema) -> bool {
    let mut is_changed = false;
    for key in keys.into_iter().filter(|key| has_intervals(&type_of(key, schema))) {
        (*key, is_changed) = (interval_length().call(vec![take(key)]), true);
    }
    is_changed
}

fn has_range_offset(frame: &WindowFrame) -> bool {
    let is_offset = |bound: &WindowFrameBound| !bound.is_unbounded() && *bound != WindowFrameBound::CurrentRow;
    frame.units == WindowFrameUnits::Range && (is_offset(&frame.start_bound) || is_offset(&frame.end_bound))
}

fn not_by_length(what: &str, remedy: &str) -> Error {
    Error::unsupported(format!(
        "{what} is not supported for intervals, since it would tell 1 day from 24 hours; {remedy}"
    ))
}
