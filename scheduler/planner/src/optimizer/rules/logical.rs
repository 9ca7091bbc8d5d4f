//! Runs the analysis and the logical phase, without the rules for nodes that a plan does not have.
use ancho_core::tree::PlanTree;
use ancho_semantics::workarounds::logical::simplify_expressions;
use ancho_sql::logical::result_types;
use datafusion::{
    common::tree_node::TreeNodeRecursion, error::Result, execution::SessionState, logical_expr::LogicalPlan,
    optimizer::Optimizer,
};

use crate::optimizer::long_lists::{has_long_array, set_aside};

/// No rule makes a subquery in a plan that has none.
const FOR_SUBQUERIES: [&str; 4] =
    ["rewrite_set_comparison", "decorrelate_predicate_subquery", "scalar_subquery_to_join", "decorrelate_lateral_join"];
/// Only subqueries become joins.
const FOR_JOINS: [&str; 6] = [
    "eliminate_join",
    "extract_equijoin_predicate",
    "eliminate_cross_join",
    "filter_null_join_keys",
    "eliminate_outer_join",
    "ancho_restore_join_keys",
];

pub(crate) fn analyze(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    set_aside(plan, |plan| session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {}))
}

/// The plan with its constants folded, whose schema has the types of its rows.
pub(crate) fn fold(analyzed: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    set_aside(analyzed, |plan| result_types::fold(plan, session))
}

pub(crate) fn optimize(mut analyzed: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let (mut has_subqueries, mut has_joins) = (false, false);
    analyzed.apply_plans(|node| {
        has_subqueries |= matches!(node, LogicalPlan::Subquery(_));
        has_joins |= matches!(node, LogicalPlan::Join(_));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let mut rules = session.optimizers().to_vec();
    if !has_subqueries {
        rules.retain(|rule| !FOR_SUBQUERIES.contains(&rule.name()) && (has_joins || !FOR_JOINS.contains(&rule.name())));
    }
    if has_long_array(&analyzed)? {
        analyzed = Optimizer::with_rules(vec![simplify_expressions()]).optimize(analyzed, session, |_, _| {})?;
    }
    set_aside(analyzed, |plan| Optimizer::with_rules(rules).optimize(plan, session, |_, _| {}))
}
