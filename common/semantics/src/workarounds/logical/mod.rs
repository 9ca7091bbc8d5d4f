//! DataFusion's logical optimizer rules, the faulty ones behind fences.
//!
//! A fence runs in place of its rule, under the same name, and decides what the rule gets to see.
mod computed_keys;
mod dependencies;
mod filters;
mod join_nulls;
mod limits;
mod marks;
mod projections;
mod shield;
mod simplify;
mod single_distinct;
mod unions;
mod windows;

use std::sync::Arc;

use datafusion::{
    common::tree_node::Transformed,
    error::Result,
    logical_expr::{Expr, LogicalPlan},
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule, simplify_expressions::SimplifyExpressions},
};

pub use self::dependencies::forget as forget_dependencies;
pub use self::{computed_keys::ComputeSortKeys, join_nulls::RestoreJoinKeys, limits::LimitBelowProjections};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;
type Rewritten = Result<Transformed<LogicalPlan>>;
/// Calls the fenced rule.
type Apply<'a> = &'a dyn Fn(LogicalPlan) -> Rewritten;
type Fence = fn(LogicalPlan, Apply<'_>) -> Rewritten;

/// The fences, by the names of their rules.
const FENCES: [(&str, Fence); 13] = [
    ("optimize_unions", unions::optimize_unions),
    ("simplify_expressions", simplify::simplify_expressions),
    ("replace_distinct_aggregate", dependencies::replace_distinct),
    ("eliminate_join", marks::eliminate_join),
    ("extract_equijoin_predicate", join_nulls::extract_equijoin),
    ("eliminate_duplicated_expr", dependencies::eliminate_duplicated_expr),
    ("eliminate_cross_join", join_nulls::eliminate_cross_join),
    ("propagate_empty_relation", unions::propagate_empty_relation),
    ("eliminate_outer_join", crate::asof::eliminate_outer_join),
    ("push_down_filter", filters::push_down_filter),
    ("single_distinct_aggregation_to_group_by", single_distinct::single_distinct),
    ("common_sub_expression_eliminate", windows::eliminate_common),
    ("optimize_projections", projections::optimize_projections),
];

/// A rule of DataFusion's behind its fence, if it has one.
#[must_use]
pub fn fenced(rule: Rule) -> Rule {
    match FENCES.iter().find(|(name, _)| *name == rule.name()) {
        Some((_, fence)) => Arc::new(Fenced { rule, fence: *fence }),
        None => rule,
    }
}

/// An expression without the aliases around it.
#[must_use]
pub fn unaliased(mut expr: &Expr) -> &Expr {
    while let Expr::Alias(alias) = expr {
        expr = alias.expr.as_ref();
    }
    expr
}

/// The rule that folds constants and simplifies expressions, for use by itself.
#[must_use]
pub fn simplify_expressions() -> Rule {
    Arc::new(Fenced { rule: Arc::new(SimplifyExpressions::new()), fence: simplify::simplify_expressions })
}

#[derive(Debug)]
struct Fenced {
    rule: Rule,
    fence: Fence,
}

impl OptimizerRule for Fenced {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Rewritten {
        (self.fence)(plan, &|plan| self.rule.rewrite(plan, config))
    }
}

#[cfg(test)]
mod tests {
    use datafusion::optimizer::Optimizer;

    use super::*;

    #[test]
    fn every_fence_has_its_rule() {
        let rules = Optimizer::new().rules;
        for (name, _) in FENCES {
            assert_eq!(rules.iter().filter(|rule| rule.name() == name).count(), 1, "{name}");
        }
    }
}
