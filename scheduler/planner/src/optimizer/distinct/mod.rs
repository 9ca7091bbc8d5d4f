//! Computes `DISTINCT` aggregates by two levels of grouping, which run in parallel and spill. DataFusion keeps a set of
//! values for each group instead, and merges all of them in one place.
//!
//! The lower level groups by the keys and a distinct argument, and the upper level aggregates what is left. With several
//! distinct arguments, a table is read once for each; any other input is read once, with a grouping set for each.
//! The rule needs no estimates, and runs after the cost-based phase.
mod calls;
mod plans;

use ancho_core::tree::Tree;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    error::Result,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{Aggregate, Expr, LogicalPlan, Projection},
    optimizer::Optimizer,
};

use self::calls::{Call, has_simple_values};
use super::hints::is_enabled;
use crate::catalog::table::scanned_table;

/// Its name for `disable_rules`.
pub const NAME: &str = "ancho_distinct_as_grouping";

/// The input is processed once for each distinct argument.
const MAX_ARGUMENTS: usize = 16;
/// A grouping ID has a bit for each key and argument.
const MAX_KEYS: usize = 32;
/// Of the filters and projections over a table that is read again.
const MAX_SCAN_DEPTH: usize = 16;

/// The plan with the same output columns. It was valid before, so a rewrite that fails is left out.
#[must_use]
pub fn as_grouping(plan: LogicalPlan, session: &SessionState) -> LogicalPlan {
    let has = |found: fn(&LogicalPlan) -> bool| plan.exists(|node| Ok(found(node))).unwrap_or(true);
    if !is_enabled(session, NAME)
        || !has(has_distinct_call)
        || has(|node| matches!(node, LogicalPlan::RecursiveQuery(_)))
    {
        return plan;
    }
    rewrite(plan.clone(), session).unwrap_or_else(|error| {
        tracing::warn!(rule = NAME, %error, "an optimizer rule failed and is skipped");
        plan
    })
}

fn has_distinct_call(node: &LogicalPlan) -> bool {
    let is_distinct = |expr: &Expr| calls::function_of(expr).is_some_and(|call| call.params.distinct);
    matches!(node, LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(is_distinct))
}

fn rewrite(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up(|node| {
        let replacement = match &node {
            LogicalPlan::Aggregate(aggregate) if has_distinct_call(&node) => regroup(aggregate, session)?,
            _ => None,
        };
        Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
    });
    let pruning = session.optimizers().iter().filter(|rule| rule.name() == "optimize_projections");
    Optimizer::with_rules(pruning.cloned().collect()).optimize(rewritten.data()?, session, |_, _| {})
}

fn regroup(aggregate: &Aggregate, session: &SessionState) -> Result<Option<LogicalPlan>> {
    let (keys, input) = (&aggregate.group_expr, &aggregate.input);
    if keys.len() > MAX_KEYS
        || keys.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
        || keys.iter().chain(&aggregate.aggr_expr).any(Expr::is_volatile)
    {
        return Ok(None);
    }
    let mut calls = Vec::new();
    for (index, expr) in aggregate.aggr_expr.iter().enumerate() {
        calls.push(Call::new(index, expr, aggregate)?);
    }
    let Some(arguments) = calls::distinct_arguments(&calls, MAX_ARGUMENTS) else { return Ok(None) };
    let splits = calls.iter().all(Call::has_two_levels);
    let rereads = is_table_scan(input) && calls.iter().all(|call| has_simple_values(&call.data_type));
    let regrouped = if splits && (arguments.len() == 1 || !rereads) {
        plans::two_levels(input, keys, &calls.iter().collect::<Vec<_>>(), &arguments)?
    } else if rereads {
        plans::branches(input, keys, &calls, &arguments, &*session.udaf("max")?)?
    } else {
        return Ok(None);
    };
    with_names_of(aggregate, regrouped)
}

/// Whether it is cheap to read again, and gives the same rows. All scans of stored tables see the same commits.
fn is_table_scan(mut plan: &LogicalPlan) -> bool {
    for _ in 0..MAX_SCAN_DEPTH {
        if plan.expressions().iter().any(Expr::is_volatile) {
            return false;
        }
        plan = match plan {
            LogicalPlan::Filter(filter) => filter.input.as_ref(),
            LogicalPlan::Projection(projection) => projection.input.as_ref(),
            LogicalPlan::SubqueryAlias(alias) => alias.input.as_ref(),
            LogicalPlan::TableScan(scan) => return scan.fetch.is_none() && scanned_table(scan).is_some(),
            _ => return false,
        };
    }
    false
}

/// `None` if the types differ.
fn with_names_of(original: &Aggregate, plan: LogicalPlan) -> Result<Option<LogicalPlan>> {
    let (wanted, found) = (original.schema.fields(), plan.schema().fields());
    if !wanted.iter().map(|field| field.data_type()).eq(found.iter().map(|field| field.data_type())) {
        return Ok(None);
    }
    let mut outputs = Vec::new();
    for (column, (qualifier, field)) in plan.schema().columns().into_iter().zip(original.schema.iter()) {
        outputs.push(Expr::Column(column).alias_qualified(qualifier.cloned(), field.name()));
    }
    Ok(Some(LogicalPlan::Projection(Projection::try_new(outputs, plan.into())?)))
}
