//! Keeps what can fail from running on rows that a policy hides: its error would tell of them.
//!
//! The binder puts a *barrier* above the policies of a table: a filter whose condition no rule can evaluate. Conditions pass
//! it only here, and only if they are [leakproof](super::leakproof) in the form in which they arrive. It never runs: in a
//! physical plan, each filter and join is such a barrier (see [`super::pushdown`]).
use std::sync::Arc;

use ancho_core::tree::{PlanTree, Tree};
use ancho_sql::passes::is_barrier;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    error::Result,
    logical_expr::{
        Expr, Filter, LogicalPlan,
        utils::{conjunction, split_conjunction},
    },
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule},
};

use super::leakproof::is_leakproof;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// A rule of DataFusion's, kept from the barriers if it would merge them with other filters.
pub(super) fn guarded(rule: Rule) -> Rule {
    if rule.name() == "push_down_filter" { Arc::new(Guarded(rule)) } else { rule }
}

#[derive(Debug)]
struct Guarded(Rule);

impl OptimizerRule for Guarded {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let (mut above, mut node) = (Vec::new(), &plan);
        while let LogicalPlan::Filter(filter) = node {
            if is_barrier(node) {
                return Ok(pass(&above, filter).map_or_else(|| Transformed::no(plan.clone()), Transformed::yes));
            }
            above.push(&filter.predicate);
            node = filter.input.as_ref();
        }
        self.0.rewrite(plan, config)
    }
}

/// The predicates of the filters `above` a barrier, outermost first, with their leakproof conditions below it. `None` if
/// that changes nothing.
fn pass(above: &[&Expr], barrier: &Filter) -> Option<LogicalPlan> {
    let (mut passing, mut kept) = (Vec::new(), Vec::new());
    for condition in above.iter().rev().copied().flat_map(split_conjunction) {
        if is_leakproof(condition, barrier.input.schema()) {
            passing.push(condition.clone());
        } else if condition.is_volatile() || !kept.contains(condition) {
            kept.push(condition.clone());
        }
    }
    if passing.is_empty() && above.len() <= 1 {
        return None;
    }
    let rows = filtered(barrier.input.as_ref().clone(), passing);
    Some(filtered(filtered(rows, vec![barrier.predicate.clone()]), kept))
}

fn filtered(rows: LogicalPlan, conditions: Vec<Expr>) -> LogicalPlan {
    match conjunction(conditions) {
        Some(predicate) => LogicalPlan::Filter(Filter::new(predicate, Arc::new(rows))),
        None => rows,
    }
}

/// The plan without barriers. No logical rule may move its filters any more.
pub(crate) fn lift(plan: LogicalPlan) -> Result<LogicalPlan> {
    lift_above(plan, &|_| Ok(true))
}

/// The plan with only the barriers that keep a policy's joins apart from the statement's. The cost-based rules leave a
/// filter next to its scan.
pub(super) fn lift_above_scans(plan: LogicalPlan) -> Result<LogicalPlan> {
    lift_above(plan, &|rows| Ok(!rows.exists(|node| Ok(matches!(node, LogicalPlan::Join(_))))?))
}

fn lift_above(plan: LogicalPlan, is_lifted: &dyn Fn(&LogicalPlan) -> Result<bool>) -> Result<LogicalPlan> {
    use TreeNodeRecursion::{Continue, Stop};
    if plan.apply_plans(|node| Ok(if is_barrier(node) { Stop } else { Continue }))? != Stop {
        return Ok(plan);
    }
    let lifted = plan.transform_plans_up(|node| {
        if let LogicalPlan::Filter(filter) = &node
            && is_barrier(&node)
            && is_lifted(filter.input.as_ref())?
        {
            return Ok(Transformed::yes(filter.input.as_ref().clone()));
        }
        Ok(Transformed::no(node))
    });
    lifted.data()
}
