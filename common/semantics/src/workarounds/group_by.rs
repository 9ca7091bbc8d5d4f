//! Keeps type coercion from aliasing a whole grouping set. No report is known.
use ancho_core::tree::{PlanTree, Tree};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    config::ConfigOptions,
    error::Result,
    logical_expr::{Expr, LogicalPlan},
    optimizer::AnalyzerRule,
};

/// Gives the computed members of grouping sets their names as aliases. It must run just before type coercion, which
/// would alias the whole set where a member's name changes.
#[derive(Debug)]
pub struct NameSetMembers;

impl AnalyzerRule for NameSetMembers {
    fn name(&self) -> &'static str {
        "ancho_name_set_members"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let named = |member: Expr| match member {
            Expr::Column(_) | Expr::Alias(_) => Ok(Transformed::no(member)),
            member => Ok(Transformed::yes(member.clone().alias(member.schema_name().to_string()))),
        };
        let in_sets = |expr: Expr| match expr {
            Expr::GroupingSet(_) => expr.map_children(named),
            expr => Ok(Transformed::no(expr)),
        };
        plan.transform_plans_up(|node| node.map_exprs(in_sets)).data()
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_coercion_aliases_a_whole_set() {
        let query = "SELECT DATE '2024-01-02' - k FROM t WHERE k = 1 GROUP BY ROLLUP (DATE '2024-01-02' - k)";
        still_wrong_on_tables(query, &["2024-01-01", "NULL"], Fails("Did you mean '\"ROLLUP")).await;
    }
}
